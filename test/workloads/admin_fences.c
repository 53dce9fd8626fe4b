/* admin_fences.c: nothing that a command forbids takes effect after it.
 *
 * Clients of one user write in every way, block and subscribe. Client 0 repeatedly raises a fence, which is a command
 * that forbids some of this, observes the server several times and lowers the fence. The observations must be equal,
 * starting with one in the fence's own pipeline or MULTI. No fence may cut a transaction in two. */
#include "test/workloads/traffic.h"

#include <string.h>

enum { OBSERVATIONS = 3, PIPELINE_MAX = 3, VALUE_MAX = 160 };

enum role { ROLE_ADMIN, ROLE_NOISE, ROLE_MOVER, ROLE_SUBSCRIBER, ROLE_FIRST_WRITER };

enum effect {
    STOPS_WRITES = 1 << 0,        /* of the user */
    STOPS_ALL_WRITES = 1 << 1,    /* of client 0 too */
    STOPS_REPLICATION = 1 << 2,   /* the offset is final */
    STOPS_SUBSCRIPTIONS = 1 << 3, /* of the user */
    STOPS_CONNECTIONS = 1 << 4,   /* of the user */
    /* Writes that have their place in the order may end after the reply. Reads wait for them, but INFO does not. */
    SKIPS_DRAIN = 1 << 5,
    STOPS_USER = STOPS_WRITES | STOPS_SUBSCRIPTIONS | STOPS_CONNECTIONS,
};

#define CREATE_USER "ACL SETUSER fenced reset on nopass ~* &* +@all"

static const struct fence {
    const char *raise, *lower;
    unsigned effects;
    const char *refusal; /* the reply to a write of client 0; NULL: not tried */
} fences[] = {
    {"CLIENT PAUSE 100000000 WRITE", "CLIENT UNPAUSE", STOPS_WRITES | STOPS_ALL_WRITES | STOPS_REPLICATION,
     NULL},
    {"REPLICAOF 127.0.0.1 1", "REPLICAOF NO ONE", STOPS_WRITES | STOPS_ALL_WRITES, "-READONLY *"},
    {"CONFIG SET min-replicas-to-write 9", "CONFIG SET min-replicas-to-write 0",
     STOPS_WRITES | STOPS_ALL_WRITES, "-NOREPLICAS *"},
    {"ACL SETUSER fenced -@write", CREATE_USER, STOPS_WRITES, NULL},
    {"ACL SETUSER fenced resetkeys", CREATE_USER, STOPS_WRITES, NULL},
    {"ACL SETUSER fenced resetchannels", CREATE_USER, STOPS_SUBSCRIPTIONS, NULL},
    {"ACL DELUSER fenced", CREATE_USER, STOPS_USER, NULL},
    {"ACL SETUSER fenced off; CLIENT KILL USER fenced", CREATE_USER, STOPS_USER | SKIPS_DRAIN, NULL},
};

/* $0 and $1 are always written together, and so are $2 and $3. Elements move from list $6 to list $7. */
enum gauge { GAUGE_STRINGS, GAUGE_LIST, GAUGE_CHANGES, GAUGE_OFFSET, GAUGE_COUNT };

struct fenced {
    const struct fence *fence; /* raised; NULL: none */
    bool is_in_multi;          /* how it was raised */
    unsigned observations, raised_count;
    char strings[VALUE_MAX];
    long seen[GAUGE_COUNT]; /* the first observation behind this fence; -1: none */
    long last_value;
    bool is_over;
};

struct fenced_client {
    bool is_logged_in, is_subscribed;
    unsigned subscribed_at; /* raised_count */
};

/* ---- client 0 ---- */

static void report(struct traffic_client *client, const char *what) {
    const struct fenced *fenced = client->round->shared;
    traffic_fail(client, "%s after %s%s", what, fenced->fence->raise, fenced->is_in_multi ? " in MULTI" : "");
}

static void on_strings(struct traffic_client *client, const struct traffic_call *call) {
    struct fenced *fenced = client->round->shared;
    char values[TRAFFIC_KEYS][VALUE_MAX];
    if (sscanf(call->reply, "%*s %*s %20s %*s %20s %*s %20s %*s %20s", values[0], values[1], values[2],
               values[3]) != TRAFFIC_KEYS ||
        strcmp(values[0], values[1]) != 0 || strcmp(values[2], values[3]) != 0)
        report(client, "a part of a transaction");
    if (fenced->seen[GAUGE_STRINGS]++ < 0)
        snprintf(fenced->strings, sizeof fenced->strings, "%s", call->reply);
    else if (strcmp(fenced->strings, call->reply) != 0)
        report(client, "a write");
}

static void on_gauge(struct traffic_client *client, const struct traffic_call *call) {
    static const char *const markers[GAUGE_COUNT] = {[GAUGE_CHANGES] = "rdb_changes_since_last_save:",
                                                     [GAUGE_OFFSET] = "master_repl_offset:"};
    struct fenced *fenced = client->round->shared;
    long value = traffic_number(client, call, markers[call->tag]), *seen = &fenced->seen[call->tag];
    if (*seen >= 0 && value > *seen)
        report(client, call->tag == GAUGE_LIST ? "a move by a blocked client" : markers[call->tag]);
    *seen = value;
}

static void on_own_write(struct traffic_client *client, const struct traffic_call *call) {
    struct fenced *fenced = client->round->shared;
    (void)call;
    fenced->seen[GAUGE_CHANGES] = -1;
}

static void add_gauge(struct traffic_client *client, enum gauge gauge, const char *command) {
    struct traffic_call *call = traffic_add(client, TRAFFIC_NO_ERROR, "%s", command);
    call->on_reply = gauge == GAUGE_STRINGS ? on_strings : on_gauge;
    call->tag = gauge;
}

/* The counters come first, because a read of the keys may wait for the writes that they would expose. */
static void add_observation(struct traffic_client *client, const struct fence *fence) {
    if ((fence->effects & STOPS_REPLICATION) && !client->is_in_multi)
        add_gauge(client, GAUGE_OFFSET, "INFO replication");
    if (!(fence->effects & STOPS_WRITES))
        return;
    if (!(fence->effects & SKIPS_DRAIN))
        add_gauge(client, GAUGE_CHANGES, "INFO persistence");
    add_gauge(client, GAUGE_STRINGS, "MGET $0 $1 $2 $3 $4 $5");
    add_gauge(client, GAUGE_LIST, "LLEN $7");
}

static void raise_fence(struct traffic_client *client, struct fenced *fenced) {
    const struct fence *fence;
    do
        fence = fenced->fence = &fences[traffic_pick(client, TRAFFIC_COUNT(fences))];
    while (client->round->options.keeps_role && strstr(fence->raise, "REPLICAOF"));
    fenced->is_in_multi = traffic_pick(client, 3) == 0;
    fenced->observations = 0;
    fenced->raised_count++;
    memset(fenced->seen, -1, sizeof fenced->seen);
    client->a = 8;
    client->b = 9;
    if (traffic_pick(client, 2))
        traffic_add_write(client, TRAFFIC_NO_ERROR, "x");
    if (traffic_pick(client, 2))
        traffic_add(client, TRAFFIC_NO_ERROR, "RPUSH $6 x");
    if (fenced->is_in_multi)
        traffic_add(client, TRAFFIC_ANY, "MULTI");
    traffic_add(client, TRAFFIC_NO_ERROR, "%s", fence->raise);
    if (traffic_pick(client, 2))
        add_observation(client, fence);
    if (fenced->is_in_multi)
        traffic_add(client, TRAFFIC_ANY, "EXEC");
    if (fence->refusal && traffic_pick(client, 2))
        traffic_add(client, fence->refusal, "SET $a x");
}

/* Redis frees a killed client after the pipeline that killed it, so these checks start with the next one. */
static void observe(struct traffic_client *client, struct fenced *fenced) {
    const struct fence *fence = fenced->fence;
    add_observation(client, fence);
    if (fence->effects & STOPS_SUBSCRIPTIONS)
        traffic_add(client, "* :0", "PUBSUB NUMSUB fenced%u", fenced->raised_count - 1);
    if (fence->effects & STOPS_CONNECTIONS)
        traffic_add(client, "!* user=fenced *", "CLIENT LIST");
    if (!(fence->effects & STOPS_ALL_WRITES) && fenced->observations == 0)
        traffic_add(client, TRAFFIC_NO_ERROR, "RPUSH $6 x")->on_reply = on_own_write;
    fenced->observations++;
}

/* It outlasts the others, so that none stays paused or blocked. */
static void request_of_admin(struct traffic_client *client, struct fenced *fenced) {
    if (fenced->fence && fenced->observations < OBSERVATIONS) {
        observe(client, fenced);
    } else if (fenced->fence) {
        traffic_add(client, TRAFFIC_NO_ERROR, "%s; DEL $6", fenced->fence->lower);
        fenced->fence = NULL;
    } else if (client->step >= client->round->options.pipelines) {
        fenced->is_over = true;
        traffic_add(client, TRAFFIC_NO_ERROR, "RPUSH $6 x");
    } else if (traffic_pick(client, 3) != 0) { /* lets the others resume */
        traffic_add(client, TRAFFIC_NO_ERROR, traffic_pick(client, 2) ? "RPUSH $6 x" : "MGET $0 $1 $2 $3");
    } else {
        raise_fence(client, fenced);
    }
    client->pipelines_left = fenced->is_over && traffic_is_last(client) ? 0 : 2;
}

/* ---- the others ---- */

static void on_login(struct traffic_client *client, const struct traffic_call *call) {
    struct fenced_client *own = client->own;
    own->is_logged_in = call->reply[0] == '+';
}

static void on_subscribe(struct traffic_client *client, const struct traffic_call *call) {
    struct fenced_client *own = client->own;
    own->is_subscribed = call->reply[0] == '*';
}

/* Mostly stays subscribed until the next fence has been observed. */
static void request_of_subscriber(struct traffic_client *client, const struct fenced *fenced) {
    struct fenced_client *own = client->own;
    unsigned next_fence = fenced->raised_count - (fenced->fence != NULL);
    if (!own->is_subscribed) {
        own->subscribed_at = next_fence;
        traffic_add(client, TRAFFIC_ANY, "SUBSCRIBE fenced%u", next_fence)->on_reply = on_subscribe;
    } else if (own->subscribed_at != next_fence || !fenced->fence) {
        traffic_add(client, TRAFFIC_ANY, "UNSUBSCRIBE fenced%u", own->subscribed_at);
        own->is_subscribed = false;
    }
}

static void add_write(struct traffic_client *client, struct fenced *fenced) {
    unsigned choice = traffic_pick(client, 8);
    client->number = ++fenced->last_value;
    client->a = traffic_pick(client, TRAFFIC_KEYS);
    client->b = client->a ^ 1;
    if (choice < 2)
        traffic_add(client, TRAFFIC_ANY, choice ? "SET $4 $n" : "COPY $a $5 REPLACE");
    else
        traffic_add_write(client, TRAFFIC_ANY, "$n");
}

static void fences_request(struct traffic_client *client) {
    struct fenced *fenced = client->round->shared;
    struct fenced_client *own = client->own;
    if (client->role == ROLE_ADMIN) {
        request_of_admin(client, fenced);
        return;
    }
    client->pipelines_left = fenced->is_over ? 0 : 2;
    if (client->is_new)
        *own = (struct fenced_client){0};
    if (fenced->is_over)
        return;
    if (client->role == ROLE_NOISE)
        admin_noise_add(client, true);
    else if (!own->is_logged_in)
        traffic_add(client, TRAFFIC_ANY, "AUTH fenced any")->on_reply = on_login;
    else if (client->role == ROLE_MOVER)
        traffic_add(client, TRAFFIC_ANY, "BLMOVE $6 $7 LEFT RIGHT 0");
    else if (client->role == ROLE_SUBSCRIBER)
        request_of_subscriber(client, fenced);
    else
        for (unsigned left = 1 + traffic_pick(client, PIPELINE_MAX); left > 0; left--)
            add_write(client, fenced);
}

/* A primary's pings to its replicas would advance the offset. */
static void fences_setup(struct traffic_client *client) {
    if (client->step == 0)
        traffic_add(
            client, TRAFFIC_OK,
            "FLUSHALL; MSET $0 0 $1 0 $2 0 $3 0; CONFIG SET repl-ping-replica-period 3600;" CREATE_USER);
}

static void fences_finish(struct traffic_client *client) {
    if (client->step == 0)
        traffic_add(client, TRAFFIC_OK, "FLUSHALL; CONFIG SET repl-ping-replica-period 10");
}

const struct traffic_workload admin_fences = {
    .name = "admin-fences",
    .shared_bytes = sizeof(struct fenced),
    .client_bytes = sizeof(struct fenced_client),
    .clients_min = ROLE_FIRST_WRITER + 3,
    .may_close = true,
    .setup = fences_setup,
    .request = fences_request,
    .finish = fences_finish,
};
