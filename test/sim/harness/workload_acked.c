/* workload_acked.c: under min-replicas-to-ack 1, the replica holds every value that a client of the primary sees.
 *
 * One client pauses the replica and cuts its link. Another demotes and promotes the primary, and ends the short
 * timeout. The others write and read until an operation has no error. */
#include "test/sim/harness/harness.h"

enum { ROLE_OPERATOR, ROLE_PAUSER = 4, COMMANDS_MAX = 4 };

enum form { FORM_INCR, FORM_GET, FORM_MGET, FORM_EXEC, FORM_LEND, FORM_GLOBAL, FORM_COUNT };

struct acked {
    unsigned role_changes; /* odd from the demotion until the promotion has been answered */
};

struct acked_client {
    unsigned role_changes; /* when the operation began */
    bool is_promoting;
    unsigned count;
    struct {
        enum form form;
        unsigned reply, keys[2];
    } commands[COMMANDS_MAX];
};

static void acked_on_connect(struct client *c) {
    if (c->role == ROLE_OPERATOR)
        client_command(c, "CONFIG SET hz 500 min-replicas-ack-timeout %d", client_pick(c, 2) ? 5 : 1000000);
    if (c->role == ROLE_PAUSER)
        client_command(c, "CONFIG SET hz 500");
    else
        client_command(c, "CONFIG SET min-replicas-to-ack 1");
}

static void put_command(struct client *c, enum form form, const char *first, const char *second) {
    switch (form) {
    case FORM_INCR: client_command(c, "INCR %s", first); break;
    case FORM_GET: client_command(c, "GET %s", first); break;
    case FORM_MGET: client_command(c, "MGET %s %s", first, second); break;
    case FORM_EXEC:
        client_command(c, "MULTI");
        client_command(c, "INCR %s", first);
        client_command(c, "GET %s", second);
        client_command(c, "EXEC");
        break;
    case FORM_LEND:
        client_command(c, "EVAL return{redis.call('incr',KEYS[1]),redis.call('get',KEYS[2])} 2 %s %s", first,
                       second);
        break;
    case FORM_GLOBAL:
    case FORM_COUNT:
        client_command(c, "EVAL return{redis.call('incr',ARGV[1]),redis.call('get',ARGV[2])} 0 %s %s", first,
                       second);
        break;
    }
}

static void request_user(struct client *c) {
    const struct acked *shared = c->shared;
    struct acked_client *own = c->own;
    own->role_changes = shared->role_changes;
    own->count = 1 + client_pick(c, 2) * client_pick(c, COMMANDS_MAX);
    for (unsigned i = 0; i < own->count; i++) {
        char names[2][HARNESS_KEY_MAX];
        for (unsigned k = 0; k < 2; k++) {
            own->commands[i].keys[k] = client_pick(c, HARNESS_KEYS);
            harness_key(c->harness, "ack", own->commands[i].keys[k], names[k]);
        }
        own->commands[i].form = client_pick(c, client_pick(c, 2) ? FORM_COUNT : FORM_MGET);
        put_command(c, own->commands[i].form, names[0], names[1]);
        own->commands[i].reply = c->due - 1;
    }
}

static void check_value(struct client *c, unsigned key, struct bytes reply) {
    char name[HARNESS_KEY_MAX];
    harness_key(c->harness, "ack", key, name);
    int64_t seen = client_number(c, reply), held = harness_replica_number(c->harness, name);
    if (seen > held)
        harness_fail(c->harness, "a client has seen %s at %lld, but the replica has %lld", name,
                     (long long)seen, (long long)held);
}

static void check_user(struct client *c) {
    const struct acked *shared = c->shared;
    const struct acked_client *own = c->own;
    bool is_primary = own->role_changes == shared->role_changes && own->role_changes % 2 == 0;
    bool has_error = false;
    for (unsigned i = 0; i < own->count; i++) {
        struct bytes reply = client_reply(c, own->commands[i].reply);
        enum form form = own->commands[i].form;
        has_error |= reply.ptr[0] == '-';
        if (reply.ptr[0] == '-' || (!is_primary && (form == FORM_GET || form == FORM_MGET)))
            continue;
        if (form == FORM_INCR || form == FORM_GET)
            check_value(c, own->commands[i].keys[0], reply);
        else
            for (unsigned k = 0; k < 2; k++)
                check_value(c, own->commands[i].keys[k], client_element(c, reply, k));
    }
    c->ops_left += c->ops_left == 0 && has_error;
}

static void request_operator(struct client *c) {
    struct acked *shared = c->shared;
    struct acked_client *own = c->own;
    if (shared->role_changes % 2 != 0) {
        own->is_promoting = true;
        client_command(c, "REPLICAOF NO ONE");
        c->ops_left++;
    } else if (c->ops_left == 0) {
        client_command(c, "CONFIG SET min-replicas-ack-timeout 1000000");
    } else if (shared->role_changes == 0 && client_pick(c, 40) == 0) {
        shared->role_changes++;
        client_command(c, "REPLICAOF 127.0.0.1 1");
    } else {
        client_command(c, "DBSIZE");
    }
}

static void acked_request(struct client *c) {
    if (c->role == ROLE_OPERATOR)
        request_operator(c);
    else if (c->role != ROLE_PAUSER)
        request_user(c);
    else if (client_pick(c, 10) == 0)
        client_command(c, "CLIENT KILL TYPE master");
    else
        client_command(c, "CLIENT PAUSE %u", client_pick(c, 20));
}

static void acked_check(struct client *c) {
    struct acked *shared = c->shared;
    struct acked_client *own = c->own;
    if (c->role != ROLE_OPERATOR && c->role != ROLE_PAUSER)
        check_user(c);
    shared->role_changes += own->is_promoting;
    own->is_promoting = false;
}

const struct workload workload_acked = {
    .name = "acked",
    .shared_bytes = sizeof(struct acked),
    .client_bytes = sizeof(struct acked_client),
    .clients_min = ROLE_PAUSER + 1,
    .clients_max = ROLE_PAUSER + 1,
    .first_replica_role = ROLE_PAUSER,
    .on_connect = acked_on_connect,
    .request = acked_request,
    .check = acked_check,
};
