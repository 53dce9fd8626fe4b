/* workload_ring.c: RENAME moves one token across shards; a multi-key read must find it exactly once. A pipelined COPY
 * and DEL move a second token, which must be found once or twice.
 *
 * Client 0 creates the tokens and moves the second. After an indeterminate operation it inspects and repairs them;
 * meanwhile only the upper bounds are checked. */
#include "test/sim/harness/harness.h"

enum ring_op { RING_COPY, RING_INSPECT, RING_MAKE, RING_RENAME, RING_EXISTS, RING_MGET, RING_COUNT_COPIES };

struct ring {
    bool is_known;    /* both tokens are there */
    unsigned copy_at; /* where the second one is */
};

struct ring_client {
    enum ring_op op;
    bool was_known; /* when the operation began */
    bool must_make_first, must_make_second;
};

static void ring_key(const struct harness *h, char prefix, unsigned n, char name[HARNESS_KEY_MAX]) {
    harness_key(h, (const char[]){prefix, '\0'}, n, name);
}

static void ring_query_all(struct client *c, const char *command, char prefix) {
    char keys[HARNESS_KEYS][HARNESS_KEY_MAX];
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        ring_key(c->harness, prefix, k, keys[k]);
    client_command(c, "%s %s %s %s %s", command, keys[0], keys[1], keys[2], keys[3]);
}

static void ring_make(struct client *c) {
    const struct ring *shared = c->shared;
    const struct ring_client *own = c->own;
    char key[HARNESS_KEY_MAX];
    if (own->must_make_first) {
        ring_key(c->harness, 't', 0, key);
        client_command(c, "SET %s token", key);
    }
    ring_key(c->harness, 'u', shared->copy_at, key);
    if (own->must_make_second)
        client_command(c, "SET %s token", key);
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        ring_key(c->harness, 'u', k, key);
        if (k != shared->copy_at)
            client_command(c, "DEL %s", key);
    }
}

static void ring_copy(struct client *c) {
    struct ring *shared = c->shared;
    char from[HARNESS_KEY_MAX], to[HARNESS_KEY_MAX];
    unsigned next = (shared->copy_at + 1 + client_pick(c, HARNESS_KEYS - 1)) % HARNESS_KEYS;
    ring_key(c->harness, 'u', shared->copy_at, from);
    ring_key(c->harness, 'u', next, to);
    client_command(c, "COPY %s %s", from, to);
    client_command(c, "DEL %s", from);
    shared->copy_at = next;
}

static enum ring_op ring_choose(struct client *c) {
    const struct ring *shared = c->shared;
    const struct ring_client *own = c->own;
    static const enum ring_op others[] = {RING_RENAME, RING_RENAME, RING_EXISTS, RING_MGET,
                                          RING_COUNT_COPIES};
    if (c->role != 0)
        return others[client_pick(c, COUNT_OF(others))];
    if (shared->is_known)
        return RING_COPY;
    return own->must_make_first || own->must_make_second || own->op == RING_INSPECT ? RING_MAKE
                                                                                    : RING_INSPECT;
}

static void ring_request(struct client *c) {
    const struct ring *shared = c->shared;
    struct ring_client *own = c->own;
    char from[HARNESS_KEY_MAX], to[HARNESS_KEY_MAX];
    own->op = ring_choose(c);
    own->was_known = shared->is_known;
    switch (own->op) {
    case RING_INSPECT:
        ring_query_all(c, "EXISTS", 't');
        ring_query_all(c, "MGET", 'u');
        return;
    case RING_MAKE: ring_make(c); return;
    case RING_COPY: ring_copy(c); return;
    case RING_RENAME:
        ring_key(c->harness, 't', client_pick(c, HARNESS_KEYS), from);
        ring_key(c->harness, 't', client_pick(c, HARNESS_KEYS), to);
        client_command(c, "%s %s %s", client_pick(c, 4) ? "RENAME" : "RENAMENX", from, to);
        return;
    case RING_EXISTS: ring_query_all(c, "EXISTS", 't'); return;
    case RING_MGET: ring_query_all(c, "MGET", 't'); return;
    case RING_COUNT_COPIES: ring_query_all(c, "EXISTS", 'u'); return;
    }
}

static int64_t ring_count_tokens(struct client *c, struct bytes reply, unsigned *last_out) {
    int64_t count = 0;
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        if (client_element(c, reply, k).len > 5) {
            count++;
            *last_out = k;
        }
    return count;
}

/* Records which tokens RING_MAKE must recreate. */
static void ring_learn(struct client *c) {
    struct ring *shared = c->shared;
    struct ring_client *own = c->own;
    unsigned at = shared->copy_at;
    own->must_make_first = client_number(c, client_reply(c, 0)) == 0;
    own->must_make_second = ring_count_tokens(c, client_reply(c, 1), &at) == 0;
    shared->copy_at = at;
}

static void ring_check_count(struct client *c, int64_t count, int64_t max) {
    const struct ring *shared = c->shared;
    const struct ring_client *own = c->own;
    int64_t min = shared->is_known && own->was_known ? 1 : 0;
    if (count < min || count > max)
        harness_fail(c->harness, "%lld tokens", (long long)count);
}

static void ring_check(struct client *c) {
    struct ring *shared = c->shared;
    struct ring_client *own = c->own;
    unsigned last = 0;
    switch (own->op) {
    case RING_RENAME: return;
    case RING_INSPECT: ring_learn(c); return;
    case RING_MAKE:
        own->must_make_first = own->must_make_second = false;
        shared->is_known = true;
        return;
    case RING_EXISTS: ring_check_count(c, client_number(c, client_reply(c, 0)), 1); return;
    case RING_MGET: ring_check_count(c, ring_count_tokens(c, client_reply(c, 0), &last), 1); return;
    case RING_COPY:
        if (client_number(c, client_reply(c, 0)) != 1 || client_number(c, client_reply(c, 1)) != 1)
            harness_fail(c->harness, "the copied token was not there, or its place was taken");
        return;
    case RING_COUNT_COPIES: ring_check_count(c, client_number(c, client_reply(c, 0)), 2); return;
    }
}

static void ring_lost(struct client *c) {
    struct ring *shared = c->shared;
    struct ring_client *own = c->own;
    if (c->role != 0)
        return;
    shared->is_known = false;
    own->must_make_first = own->must_make_second = false;
    own->op = RING_COPY; /* so that RING_INSPECT comes next */
}

/* The first token must survive unless the crash may lose acknowledged writes. */
static void ring_crashed(struct harness *h, void *shared) {
    struct ring *ring = shared;
    bool was_known = ring->is_known;
    unsigned tokens = 0;
    char key[HARNESS_KEY_MAX];
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        ring_key(h, 't', k, key);
        tokens += harness_value(h, 0, key, NULL);
    }
    if (tokens > 1 || (tokens == 0 && was_known && !harness_may_lose(h)))
        harness_fail(h, "%u tokens after recovery", tokens);
    ring->is_known = false;
    for (unsigned i = 0; i < h->client_count; i++)
        if (h->clients[i].shared == shared)
            ring_lost(&h->clients[i]);
}

const struct workload workload_ring = {
    .name = "ring",
    .shared_bytes = sizeof(struct ring),
    .client_bytes = sizeof(struct ring_client),
    .clients_min = 2,
    .clients_max = 5,
    .request = ring_request,
    .check = ring_check,
    .on_indeterminate = ring_lost,
    .check_recovery = ring_crashed,
};
