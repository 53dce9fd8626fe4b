/* workload_busy.c: scripts run for longer than busy-reply-threshold, while one client keeps sending SCRIPT KILL.
 *
 * Each other client owns a pair of counters, which a slow script or transaction increments one after the other, and a
 * single counter, which a plain INCR increments in the same pipeline.
 *   - A request that gets -BUSY or is killed has changed nothing, and any other is applied once.
 *   - The counters of a pair are equal for every reader, and after a crash.
 *   - A crash loses only what appendfsync permits.
 *   - SCRIPT KILL ends a script that does not write, on whichever thread that runs. */
#include "test/sim/harness/harness.h"

enum {
    BUSY_KILLER_ROLE = 0,
    BUSY_REQUEST_ONE_IN = 40,
    BUSY_STEP_NS = 500000,
    BUSY_CALLS_MAX = 400,
    BUSY_ENDLESS_CALLS = 100000, /* far more than run before a kill arrives, under any schedule */
};

enum busy_key { BUSY_SINGLE, BUSY_FIRST, BUSY_SECOND, BUSY_KEYS };

enum busy_op { BUSY_OP_DECLARED, BUSY_OP_UNDECLARED, BUSY_OP_EXEC, BUSY_OP_ENDLESS, BUSY_OP_READ, BUSY_OPS };

struct busy_counter {
    int64_t known;   /* its value in the last reply */
    int64_t unknown; /* later increments whose outcome is unknown */
};

struct busy_client {
    enum busy_op op;
    struct busy_counter single, pair;
};

/* The scripts have tabs, because client_command splits at spaces. */
#define BUSY_SPIN(calls) "for\ti=1," calls "\tdo\tredis.call('exists',KEYS[1])end;"
#define BUSY_INCREMENT(second)                                                                               \
    BUSY_SPIN("ARGV[1]")                                                                                     \
    "redis.call('incr',KEYS[1]);" BUSY_SPIN("ARGV[2]") "return\tredis.call('incr'," second ")"

/* The pair of an even role is on two shards, if there are several. */
static void busy_name_keys(const struct client *c, char keys[BUSY_KEYS][HARNESS_KEY_MAX]) {
    for (unsigned k = 0; k < BUSY_KEYS; k++) {
        char prefix[] = {(char)('a' + k), (char)('0' + c->role), '\0'};
        harness_key(c->harness, prefix, (c->role + (k == BUSY_SECOND && c->role % 2 == 0)) % HARNESS_KEYS,
                    keys[k]);
    }
}

static void busy_begin(struct harness *h, [[maybe_unused]] void *shared) {
    must(h->options.has_slow_scripts && h->client_count == 0);
    h->step_ns_max = BUSY_STEP_NS;
}

/* The killer goes on for as long as any other client does. */
static void busy_request_kill(struct client *c) {
    const struct harness *h = c->harness;
    c->ops_left = 0;
    for (const struct client *other = h->clients; other < h->clients + h->client_count; other++)
        c->ops_left |= other->ops_left != 0 || other->due != 0;
    client_command(c, "SCRIPT KILL");
}

static void busy_request(struct client *c) {
    struct busy_client *own = c->own;
    char keys[BUSY_KEYS][HARNESS_KEY_MAX];
    const char *first = keys[BUSY_FIRST], *second = keys[BUSY_SECOND];
    if (client_pick(c, BUSY_REQUEST_ONE_IN) != 0) { /* a pause, so that shards sleep and are visited */
        c->ops_left++;
        return;
    }
    if (c->role == BUSY_KILLER_ROLE) {
        busy_request_kill(c);
        return;
    }
    unsigned before = client_pick(c, BUSY_CALLS_MAX), between = client_pick(c, BUSY_CALLS_MAX);
    busy_name_keys(c, keys);
    client_command(c, "INCR %s", keys[BUSY_SINGLE]);
    own->op = (enum busy_op)client_pick(c, BUSY_OPS);
    switch (own->op) {
    case BUSY_OP_DECLARED:
        client_command(c, "EVAL " BUSY_INCREMENT("KEYS[2]") " 2 %s %s %u %u", first, second, before, between);
        break;
    case BUSY_OP_UNDECLARED:
        client_command(c, "EVAL " BUSY_INCREMENT("ARGV[3]") " 1 %s %u %u %s", first, before, between, second);
        break;
    case BUSY_OP_EXEC:
        client_command(c, "MULTI");
        client_command(c, "INCR %s", first);
        client_command(c, "EVAL " BUSY_SPIN("ARGV[1]") " 1 %s %u", first, between);
        client_command(c, "INCR %s", second);
        client_command(c, "EXEC");
        break;
    case BUSY_OP_ENDLESS:
        busy_name_keys(&c->harness->clients[client_pick(c, c->harness->client_count)], keys);
        client_command(c, "EVAL " BUSY_SPIN("ARGV[1]") " 2 %s %s %d", first, second, BUSY_ENDLESS_CALLS);
        break;
    case BUSY_OP_READ:
    case BUSY_OPS:
        busy_name_keys(&c->harness->clients[client_pick(c, c->harness->client_count)], keys);
        client_command(c, "MGET %s %s", first, second);
        break;
    }
}

static bool busy_has(struct bytes reply, const char *text) {
    return memmem(reply.ptr, reply.len, text, strlen(text)) != NULL;
}

static bool busy_is_refusal(struct bytes reply) {
    return reply.ptr[0] == '-' &&
           (busy_has(reply, "-BUSY ") || busy_has(reply, "-EXECABORT ") || busy_has(reply, "killed by user"));
}

static void busy_check_increment(struct client *c, struct busy_counter *counter, struct bytes reply) {
    int64_t value = client_number(c, reply);
    if (value <= counter->known || value > counter->known + counter->unknown + 1)
        harness_fail(c->harness, "busy: client %u has incremented %lld to %lld", c->number,
                     (long long)counter->known, (long long)value);
    *counter = (struct busy_counter){.known = value};
}

static void busy_check(struct client *c) {
    struct busy_client *own = c->own;
    struct bytes reply = client_reply(c, c->got - 1);
    if (c->role == BUSY_KILLER_ROLE)
        return;
    if (!busy_is_refusal(client_reply(c, 0)))
        busy_check_increment(c, &own->single, client_reply(c, 0));
    c->ops_left += busy_has(reply, "-BUSY "); /* or one script would use up the operations of all clients */
    if (busy_is_refusal(reply))
        return;
    if (own->op == BUSY_OP_ENDLESS)
        harness_fail(c->harness, "busy: an endless script was not killed: %.*s", (int)reply.len, reply.ptr);
    else if (own->op != BUSY_OP_READ)
        busy_check_increment(c, &own->pair, own->op == BUSY_OP_EXEC ? client_element(c, reply, 2) : reply);
    else if (!bytes_equal(client_element(c, reply, 0), client_element(c, reply, 1)))
        harness_fail(c->harness, "busy: a reader sees half of a script: %.*s", (int)reply.len, reply.ptr);
}

static void busy_note_unknown(struct client *c) {
    struct busy_client *own = c->own;
    own->single.unknown++;
    own->pair.unknown += own->op <= BUSY_OP_EXEC;
}

static void busy_check_recovered(struct harness *h, struct busy_counter *counter, const char *key) {
    int64_t value = harness_number(h, key, 0);
    if ((value < counter->known && !harness_may_lose(h)) || value > counter->known + counter->unknown)
        harness_fail(h, "busy: %s was %lld, and is %lld after the crash", key, (long long)counter->known,
                     (long long)value);
    *counter = (struct busy_counter){.known = value};
}

static void busy_check_recovery(struct harness *h, [[maybe_unused]] void *shared) {
    for (const struct client *c = h->clients; c < h->clients + h->client_count; c++) {
        struct busy_client *own = c->own;
        char keys[BUSY_KEYS][HARNESS_KEY_MAX];
        busy_name_keys(c, keys);
        if (harness_number(h, keys[BUSY_FIRST], 0) != harness_number(h, keys[BUSY_SECOND], 0))
            harness_fail(h, "busy: half of a script of client %u has survived the crash", c->number);
        busy_check_recovered(h, &own->single, keys[BUSY_SINGLE]);
        busy_check_recovered(h, &own->pair, keys[BUSY_FIRST]);
    }
}

const struct workload workload_busy = {
    .name = "busy",
    .client_bytes = sizeof(struct busy_client),
    .clients_min = 3,
    .clients_max = 6,
    .begin = busy_begin,
    .request = busy_request,
    .check = busy_check,
    .on_indeterminate = busy_note_unknown,
    .check_recovery = busy_check_recovery,
};
