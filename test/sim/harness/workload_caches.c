/* workload_caches.c: once any client has seen a write, no cache has an older value (shards/pubsub/receipt.h).
 *
 * Every client caches, and increments counters in each way that the server can run a write. So the clients invalidate
 * each other while their own replies are outstanding. At each step, all of them read all that the server has handed to
 * the network. A cached value below the highest that any reply has shown is then a failure, unless the client's own
 * pipeline is changing or reading that key. At the end one client flushes, and a missing key counts as the highest
 * value. */
#include "core/resp/resp_read.h"
#include "test/sim/harness/harness.h"

#include <stdlib.h>

enum { CACHES_CLIENTS_MAX = 5, CACHES_CALLS_MAX = 16, CACHES_NO_KEY = HARNESS_KEYS };

enum caches_mode { CACHES_DEFAULT, CACHES_OPTIN, CACHES_BCAST, CACHES_MODE_COUNT };

struct caches {
    struct client *clients[CACHES_CLIENTS_MAX];
    int64_t seen[HARNESS_KEYS];
    unsigned writers; /* the clients with a write in flight */
    bool is_ending;   /* no further write begins */
    bool has_flush;
};

/* What a reply shows: the value of a key, or an array with those of two. */
struct caches_call {
    unsigned keys[2];
    bool is_cached;
    bool is_flush;
};

struct caches_client {
    enum caches_mode mode;
    bool is_tracking;
    bool is_redirected;
    struct client target; /* the connection that REDIRECT names */
    int64_t target_id;
    int64_t cached[HARNESS_KEYS]; /* the value plus 1; 0: none */
    /* The pipeline in flight. */
    struct caches_call calls[CACHES_CALLS_MAX];
    bool is_writing;
    bool may_see_flush;
    bool is_in_use[HARNESS_KEYS];      /* it writes the key, or has read it */
    bool is_invalidated[HARNESS_KEYS]; /* REDIRECT has brought an invalidation since it began */
};

static const int64_t CACHES_FLUSHED = INT64_MAX - 1;

/* ---- receiving ---- */

static void caches_on_push(struct client *c, struct bytes push) {
    struct caches_client *own = c->own;
    bool is_null = memmem(push.ptr, push.len, "\n_\r\n", 4) != NULL;
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        const char *tag = c->harness->keys[k];
        if (!is_null && memmem(push.ptr, push.len, tag, strlen(tag)) == NULL)
            continue;
        own->cached[k] = 0;
        own->is_invalidated[k] = own->is_redirected;
    }
}

static void caches_on_value(struct client *c, const struct caches_call *call, unsigned key,
                            struct bytes reply) {
    struct caches *shared = c->shared;
    struct caches_client *own = c->own;
    int64_t missing = own->may_see_flush ? CACHES_FLUSHED : 0;
    int64_t value = reply.ptr[0] == '_' ? missing : client_number(c, reply);
    if (value > shared->seen[key])
        shared->seen[key] = value;
    own->is_in_use[key] = true;
    if (call->is_cached && !own->is_invalidated[key])
        own->cached[key] = value + 1;
}

static void caches_on_reply(struct client *c, struct bytes reply) {
    struct caches *shared = c->shared;
    struct caches_client *own = c->own;
    must(c->got < c->due);
    const struct caches_call *call = &own->calls[c->got++];
    if (resp_reply_is_error(reply))
        harness_fail(c->harness, "caches: %.*s", (int)reply.len, reply.ptr);
    for (unsigned k = 0; call->is_flush && k < HARNESS_KEYS; k++)
        shared->seen[k] = CACHES_FLUSHED;
    if (call->keys[1] != CACHES_NO_KEY) {
        for (unsigned i = 0; i < 2; i++)
            caches_on_value(c, call, call->keys[i], client_element(c, reply, i));
    } else if (call->keys[0] != CACHES_NO_KEY) {
        caches_on_value(c, call, call->keys[0], reply);
    }
    if (c->got < c->due)
        return;
    c->due = c->got = 0;
    shared->writers -= own->is_writing;
    own->is_writing = false;
    memset(own->is_in_use, 0, sizeof own->is_in_use);
}

/* Processes all that has been sent to one of the client's connections. */
static void caches_receive(struct client *c, struct client *connection) {
    struct caches_client *own = c->own;
    io_sim_read_sent(c->harness->sim, connection->fd, &connection->received);
    for (size_t len; (len = resp_reply_skip(buf_bytes(&connection->received))) != 0;) {
        must(len != RESP_REPLY_BROKEN);
        struct bytes reply = bytes_of(connection->received.ptr, len);
        if (reply.ptr[0] == '>')
            caches_on_push(c, reply);
        else if (connection == c)
            caches_on_reply(c, reply);
        else if (reply.ptr[0] == ':')
            own->target_id = client_number(c, reply);
        buf_consume(&connection->received, len);
    }
}

static void caches_check(struct caches *shared) {
    for (unsigned i = 0; i < CACHES_CLIENTS_MAX; i++) {
        struct client *c = shared->clients[i];
        if (c == NULL)
            continue;
        struct caches_client *own = c->own;
        caches_receive(c, c);
        if (own->is_redirected)
            caches_receive(c, &own->target);
    }
    for (unsigned i = 0; i < CACHES_CLIENTS_MAX; i++) {
        const struct client *c = shared->clients[i];
        if (c == NULL || c->harness->has_small_window) /* a full socket delays no writer */
            continue;
        const struct caches_client *own = c->own;
        for (unsigned k = 0; k < HARNESS_KEYS; k++)
            if (own->cached[k] != 0 && own->cached[k] <= shared->seen[k] && !own->is_in_use[k])
                harness_fail(c->harness,
                             "caches: client %u (mode %d, redirect %d) keeps %lld of key %u after %lld", i,
                             own->mode, own->is_redirected, (long long)own->cached[k] - 1, k,
                             (long long)shared->seen[k]);
    }
}

/* ---- sending ---- */

/* Says what the reply of the command that has just been added shows. */
static void caches_expect(struct client *c, struct caches_call call) {
    struct caches_client *own = c->own;
    must(c->due <= CACHES_CALLS_MAX);
    own->calls[c->due - 1] = call;
}

static void caches_add_write(struct client *c, const unsigned keys[2], const char *a, const char *b) {
    static const char script[] = "return{redis.call('incr',KEYS[1]),redis.call('incr',ARGV[1])}";
    struct caches_client *own = c->own;
    unsigned style = client_pick(c, 6);
    ((struct caches *)c->shared)->writers += !own->is_writing;
    own->is_writing = own->is_in_use[keys[0]] = true;
    if (style < 2) {
        client_command(c, "INCR %s", a);
        caches_expect(c, (struct caches_call){.keys = {keys[0], CACHES_NO_KEY}});
        return;
    }
    own->is_in_use[keys[1]] = true;
    if (style == 2) { /* it borrows its second key */
        client_command(c, "EVAL %s 1 %s %s", script, a, b);
    } else { /* one phase, lent keys, or global */
        client_command(c, "MULTI");
        client_command(c, "INCR %s", a);
        client_command(c, "INCR %s", b);
        if (style != 3)
            client_command(c, "%s", style == 4 ? "CLIENT GETREDIR" : "DBSIZE");
        client_command(c, "EXEC");
    }
    caches_expect(c, (struct caches_call){.keys = {keys[0], keys[1]}});
}

static void caches_add_command(struct client *c) {
    const struct caches *shared = c->shared;
    const struct caches_client *own = c->own;
    unsigned first = client_pick(c, HARNESS_KEYS);
    unsigned keys[2] = {first, (first + 1 + client_pick(c, HARNESS_KEYS - 1)) % HARNESS_KEYS};
    char names[2][HARNESS_KEY_MAX];
    for (unsigned i = 0; i < 2; i++)
        harness_key(c->harness, "cache:", keys[i], names[i]);
    if (!shared->is_ending && client_pick(c, 3) == 0) {
        caches_add_write(c, keys, names[0], names[1]);
        return;
    }
    bool is_cached = own->mode != CACHES_OPTIN || client_pick(c, 2) == 0;
    if (is_cached && own->mode == CACHES_OPTIN)
        client_command(c, "CLIENT CACHING YES");
    if (client_pick(c, 2) == 0) {
        client_command(c, "MGET %s %s", names[0], names[1]);
    } else {
        client_command(c, "GET %s", names[0]);
        keys[1] = CACHES_NO_KEY;
    }
    caches_expect(c, (struct caches_call){.keys = {keys[0], keys[1]}, .is_cached = is_cached});
}

static void caches_start_tracking(struct client *c) {
    static const char *const options[CACHES_MODE_COUNT] = {"", "OPTIN", "BCAST PREFIX cache:"};
    struct caches_client *own = c->own;
    client_command(c, "HELLO 3");
    if (own->is_redirected)
        client_command(c, "CLIENT TRACKING ON %s REDIRECT %lld", options[own->mode],
                       (long long)own->target_id);
    else
        client_command(c, "CLIENT TRACKING ON %s", options[own->mode]);
    own->is_tracking = true;
}

static void caches_request(struct client *c) {
    struct caches *shared = c->shared;
    struct caches_client *own = c->own;
    for (unsigned i = 0; i < CACHES_CALLS_MAX; i++)
        own->calls[i] = (struct caches_call){.keys = {CACHES_NO_KEY, CACHES_NO_KEY}};
    own->may_see_flush = true;
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        own->may_see_flush &= shared->seen[k] != 0;
        own->is_invalidated[k] = false;
    }
    shared->is_ending |= own->may_see_flush && c->ops_left < 8;
    if (!own->is_tracking) {
        caches_start_tracking(c);
    } else if (shared->is_ending && shared->writers == 0 && !shared->has_flush) {
        shared->has_flush = own->calls[0].is_flush = true;
        memset(own->is_in_use, true, sizeof own->is_in_use);
        client_command(c, "FLUSHDB");
    } else {
        for (unsigned left = 1 + client_pick(c, 3); left > 0; left--)
            caches_add_command(c);
    }
}

static void caches_connect(struct client *c) {
    struct caches *shared = c->shared;
    struct caches_client *own = c->own;
    c->fd = io_sim_connect(c->harness->sim, NODE_PORT);
    must(c->fd >= 0);
    shared->clients[c->role] = c;
    own->mode = client_pick(c, CACHES_MODE_COUNT);
    own->is_redirected = client_pick(c, 3) == 0;
    if (!own->is_redirected)
        return;
    own->target = client_of_port(c->harness, NODE_PORT);
    client_command(&own->target, "HELLO 3");
    client_command(&own->target, "CLIENT ID");
}

static void caches_send(struct client *c) {
    ssize_t sent = c->to_send.len != 0 ? io_sim_write(c->harness->sim, c->fd, buf_bytes(&c->to_send)) : 0;
    if (sent > 0)
        buf_consume(&c->to_send, (size_t)sent);
}

static void caches_step(struct client *c) {
    struct caches_client *own = c->own;
    if (c->fd < 0)
        caches_connect(c);
    caches_check(c->shared);
    if (own->is_redirected && own->target_id == 0) {
        caches_send(&own->target);
        return;
    }
    if (c->due == 0 && c->ops_left != 0 && --c->ops_left != 0)
        caches_request(c);
    caches_send(c);
}

static void caches_free_client(struct client *c) {
    struct caches_client *own = c->own;
    if (own->is_redirected)
        client_free(&own->target);
}

const struct workload workload_caches = {
    .name = "caches",
    .shared_bytes = sizeof(struct caches),
    .client_bytes = sizeof(struct caches_client),
    .clients_min = 3,
    .clients_max = CACHES_CLIENTS_MAX,
    .step = caches_step,
    .free_client = caches_free_client,
};
