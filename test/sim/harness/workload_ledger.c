/* workload_ledger.c: see the header. A value is a number, and 0 stands for a missing key. */
#include "test/sim/harness/workload_ledger.h"

enum {
    WRITERS_MAX = 3,
    REQUESTS_MAX = 600,
    PIPELINE_MAX = 4,
    VALUES = 2 * HARNESS_KEYS,
};

enum role {
    ROLE_MOVER = WRITERS_MAX,
    ROLE_POPPER,
    ROLE_PRIMARY_READER,
    ROLE_SUBSCRIBER,
    ROLE_READER,
    ROLE_OTHER_READER
};

enum ledger_form {
    LEDGER_SET,
    LEDGER_INCRBY,
    LEDGER_MSET,
    LEDGER_DEL,
    LEDGER_EXEC,
    LEDGER_EXEC_DATABASES,
    LEDGER_EXEC_LENT,
    LEDGER_EXEC_PUBLISH,
    LEDGER_RENAME,
    LEDGER_COPY_DATABASE,
    LEDGER_STORE,
    LEDGER_SCRIPT,
    LEDGER_GLOBAL_SCRIPT,
    LEDGER_PUBLISH,
    LEDGER_FLUSHDB,
    LEDGER_FLUSHALL,
};

/* $a and $b are two keys, $n is the request's number and $w its writer. */
static const char *const forms[] = {
    [LEDGER_SET] = "SET $a $n",
    [LEDGER_INCRBY] = "INCRBY $a $n",
    [LEDGER_MSET] = "MSET $a $n $b $n",
    [LEDGER_DEL] = "DEL $a $b",
    [LEDGER_EXEC] = "MULTI;INCRBY $a $n;INCRBY $b $n;EXEC",
    [LEDGER_EXEC_DATABASES] = "MULTI;SELECT 1;INCRBY $a $n;SELECT 0;INCRBY $b $n;EXEC",
    [LEDGER_EXEC_LENT] = "MULTI;INCRBY $a $n;COPY $a $b REPLACE;INCRBY $a $n;EXEC",
    [LEDGER_EXEC_PUBLISH] = "MULTI;INCRBY $a $n;PUBLISH $b $w$n;EXEC",
    [LEDGER_RENAME] = "RENAME $a $b",
    [LEDGER_COPY_DATABASE] = "COPY $a $b DB 1 REPLACE",
    [LEDGER_STORE] = "BITOP OR $b $a",
    [LEDGER_SCRIPT] = "EVAL redis.call('set',KEYS[2],redis.call('incrby',KEYS[1],$n)) 2 $a $b",
    [LEDGER_GLOBAL_SCRIPT] = "EVAL redis.call('set',ARGV[2],redis.call('incrby',ARGV[1],$n)) 0 $a $b",
    [LEDGER_PUBLISH] = "PUBLISH $a $w$n",
    [LEDGER_FLUSHDB] = "MULTI;SELECT 2;FLUSHDB;SELECT 0;INCRBY $a $n;INCRBY $b $n;EXEC",
    [LEDGER_FLUSHALL] = "FLUSHALL",
};

/* The keys in database 0, and then those in database 1. */
struct state {
    int64_t values[VALUES];
};

struct write {
    enum ledger_form form;
    unsigned a, b;
    struct state after;
};

enum view { VIEW_PRIMARY, VIEW_REPLICA, VIEW_OTHER, VIEW_COUNT };

struct writer {
    unsigned sent, published;
    unsigned seen[VIEW_COUNT]; /* the last request that each server has acknowledged or shown */
    struct write writes[REQUESTS_MAX + PIPELINE_MAX + 1]; /* numbered from 1 */
};

struct ledger {
    struct ledger_options options;
    struct writer writers[WRITERS_MAX];
};

struct reader {
    unsigned writer, floor;
};

static void apply(const struct write *write, int64_t n, struct state *state) {
    int64_t *a = &state->values[write->a], *b = &state->values[write->b];
    switch (write->form) {
    case LEDGER_SET: *a = n; break;
    case LEDGER_INCRBY:
    case LEDGER_EXEC_PUBLISH: *a += n; break;
    case LEDGER_MSET: *a = *b = n; break;
    case LEDGER_DEL: *a = *b = 0; break;
    case LEDGER_EXEC:
    case LEDGER_FLUSHDB: *a += n, *b += n; break;
    case LEDGER_EXEC_DATABASES: a[HARNESS_KEYS] += n, *b += n; break;
    case LEDGER_EXEC_LENT: *b = *a + n, *a += 2 * n; break;
    case LEDGER_RENAME: *b = *a ? *a : *b, *a = 0; break;
    case LEDGER_COPY_DATABASE: b[HARNESS_KEYS] = *a ? *a : b[HARNESS_KEYS]; break;
    case LEDGER_STORE: *b = *a; break;
    case LEDGER_SCRIPT:
    case LEDGER_GLOBAL_SCRIPT: *b = *a += n; break;
    case LEDGER_PUBLISH: break;
    case LEDGER_FLUSHALL: *state = (struct state){{0}}; break;
    }
}

static void put_write(struct client *c, const struct write *write, unsigned n) {
    const struct harness *h = c->harness;
    struct buf text = {0};
    for (const char *at = forms[write->form];; at++) {
        if (*at == '$' && (*++at == 'a' || *at == 'b')) {
            buf_printf(&text, "w%u%s", c->role, h->keys[*at == 'a' ? write->a : write->b]);
        } else if (at > forms[write->form] && at[-1] == '$') {
            buf_printf(&text, *at == 'n' ? "%u" : "@%u", *at == 'n' ? n : c->role);
        } else if (*at != ';' && *at != '\0') {
            buf_put_char(&text, *at);
        } else {
            client_command(c, "%.*s", (int)text.len, text.ptr);
            buf_deinit(&text);
            if (*at == '\0')
                return;
        }
    }
}

static void request_writes(struct client *c) {
    struct ledger *ledger = c->shared;
    struct writer *writer = &ledger->writers[c->role];
    unsigned form_count =
        (unsigned)LEDGER_FLUSHDB + ledger->options.has_keyless + ledger->options.has_flushall;
    for (unsigned count = 1 + client_pick(c, 2) * client_pick(c, PIPELINE_MAX); count > 0; count--) {
        struct write *write = &writer->writes[++writer->sent];
        write->form = client_pick(c, client_pick(c, 3) ? form_count : LEDGER_DEL);
        write->a = client_pick(c, HARNESS_KEYS);
        write->b = (write->a + 1 + client_pick(c, HARNESS_KEYS - 1)) % HARNESS_KEYS;
        write->after = write[-1].after;
        apply(write, writer->sent, &write->after);
        put_write(c, write, writer->sent);
    }
    c->ops_left = writer->sent < REQUESTS_MAX;
}

/* ---- reading ---- */

static void put_read(struct client *c, unsigned writer) {
    const struct harness *h = c->harness;
    client_command(c, "MULTI");
    for (int db = 1; db >= 0; db--) {
        client_command(c, "SELECT %d", db);
        client_command(c, "MGET w%u%s w%u%s w%u%s w%u%s", writer, h->keys[0], writer, h->keys[1], writer,
                       h->keys[2], writer, h->keys[3]);
    }
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        client_command(c, "LLEN tok%s", h->keys[k]);
    client_command(c, "EXEC");
}

/* Also counts the tokens. */
static struct state parse_read(struct client *c, const struct ledger *ledger) {
    struct bytes reply = client_reply(c, c->got - 1);
    struct state state;
    int64_t tokens = 0;
    for (unsigned i = 0; i < VALUES; i++) {
        struct bytes values = client_element(c, reply, i < HARNESS_KEYS ? 3 : 1);
        int64_t value = client_number(c, client_element(c, values, i % HARNESS_KEYS));
        state.values[i] = value == CLIENT_NULL ? 0 : value;
    }
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        tokens += client_number(c, client_element(c, reply, 4 + k));
    if (tokens != LEDGER_TOKENS && !ledger->options.has_flushall)
        harness_fail(c->harness, "port %d has %lld tokens", c->port, (long long)tokens);
    return state;
}

static bool is_equal(const struct state *a, const struct state *b) {
    return memcmp(a, b, sizeof *a) == 0;
}

static void report(struct client *c, const struct writer *writer, unsigned floor, const char *what) {
    struct bytes reply = client_reply(c, c->got - 1);
    harness_fail(c->harness, "port %d has no %s from request %u to %u: %.*s", c->port, what, floor,
                 writer->sent, (int)reply.len, reply.ptr);
}

/* Returns the first request from `floor` on that gives this state. */
static unsigned find_prefix(struct client *c, const struct writer *writer, unsigned floor,
                            struct state state) {
    for (unsigned n = floor; n <= writer->sent; n++)
        if (is_equal(&writer->writes[n].after, &state))
            return n;
    report(c, writer, floor, "prefix");
    return floor;
}

void workload_ledger_check(struct harness *h, struct ledger *ledger, int port, enum ledger_promise promise) {
    for (unsigned w = 0; w < WRITERS_MAX && !h->has_failed; w++) {
        const struct writer *writer = &ledger->writers[w];
        unsigned floor = promise == LEDGER_PREFIX ? 0 : writer->seen[VIEW_REPLICA];
        struct client c = client_of_port(h, port);
        if (promise == LEDGER_ACKNOWLEDGED && writer->seen[VIEW_PRIMARY] > floor)
            floor = writer->seen[VIEW_PRIMARY];
        put_read(&c, w);
        if (client_await(&c))
            (void)find_prefix(&c, writer, floor, parse_read(&c, ledger));
        client_drop(&c);
        client_free(&c);
    }
}

/* ---- the clients ---- */

static enum view view_of(const struct client *c) {
    return c->role == ROLE_READER ? VIEW_REPLICA : c->role == ROLE_OTHER_READER ? VIEW_OTHER : VIEW_PRIMARY;
}

static void ledger_request(struct client *c) {
    const struct ledger *ledger = c->shared;
    struct reader *reader = c->own;
    const char *from = c->harness->keys[client_pick(c, HARNESS_KEYS)];
    const char *to = c->harness->keys[client_pick(c, HARNESS_KEYS)];
    c->ops_left = c->role != ROLE_SUBSCRIBER;
    if (c->role < WRITERS_MAX) {
        request_writes(c);
    } else if (c->role == ROLE_MOVER) {
        client_command(c, "LMOVE tok%s tok%s LEFT RIGHT", from, to);
    } else if (c->role == ROLE_POPPER) {
        client_command(c, "BLMOVE tok%s tok%s LEFT RIGHT 0", from, to);
    } else if (c->role == ROLE_SUBSCRIBER) {
        client_command(c, "PSUBSCRIBE *");
    } else {
        reader->writer = client_pick(c, WRITERS_MAX);
        reader->floor = ledger->writers[reader->writer].seen[view_of(c)];
        put_read(c, reader->writer);
    }
}

static void ledger_check(struct client *c) {
    struct ledger *ledger = c->shared;
    const struct reader *reader = c->own;
    if (c->role < WRITERS_MAX)
        ledger->writers[c->role].seen[VIEW_PRIMARY] = ledger->writers[c->role].sent;
    if (c->role < ROLE_PRIMARY_READER || c->role == ROLE_SUBSCRIBER)
        return;
    struct writer *writer = &ledger->writers[reader->writer];
    unsigned n = find_prefix(c, writer, reader->floor, parse_read(c, ledger));
    if (n > writer->seen[view_of(c)])
        writer->seen[view_of(c)] = n;
}

/* A message is "@", the writer's digit and the request's number. */
static void ledger_on_message(struct client *c, struct bytes message) {
    struct ledger *ledger = c->shared;
    const char *at = memchr(message.ptr, '@', message.len);
    struct writer *writer = &ledger->writers[at[1] - '0'];
    unsigned n = 0;
    for (at += 2; *at != '\r'; at++)
        n = n * 10 + (unsigned)(*at - '0');
    if (n <= writer->published)
        harness_fail(c->harness, "the replica has published message %u after %u", n, writer->published);
    writer->published = n;
}

static const struct workload workload_ledger = {
    .name = "ledger",
    .shared_bytes = sizeof(struct ledger),
    .client_bytes = sizeof(struct reader),
    .may_receive_pushes = true,
    .request = ledger_request,
    .check = ledger_check,
    .on_message = ledger_on_message,
};

struct ledger *workload_ledger_add(struct harness *h, const struct ledger_options *options) {
    struct client *clients = &h->clients[h->client_count];
    struct ledger *ledger =
        harness_add_clients(h, &workload_ledger, ROLE_OTHER_READER + options->has_other, 1);
    ledger->options = *options;
    for (struct client *c = clients; c < h->clients + h->client_count; c++) {
        c->port = c->role < ROLE_SUBSCRIBER ? NODE_PORT
                  : c->role <= ROLE_READER  ? NODE_REPLICA_PORT
                                            : NODE_OTHER_PORT;
        c->is_slow = false;
        if (options->has_flushall && c->role != 0 && c->role < WRITERS_MAX)
            c->ops_left = 0;
    }
    return ledger;
}
