/* workload_causal.c: one pipeline writes an increasing number to keys 0, 1, 2 ... on different shards. Once any client
 * sees a number in a key, all earlier keys must have at least that number. Readers use reverse-order pipelines, MGET
 * or GET. */
#include "test/sim/harness/harness.h"

enum causal_op { CAUSAL_WRITE, CAUSAL_PIPELINE, CAUSAL_MGET, CAUSAL_SINGLE };

struct cause {
    int64_t next;
    int64_t loose;                  /* values up to this one are exempt from cross-key ordering */
    int64_t floor[HARNESS_KEYS];    /* known lower bound per key */
    int64_t observed[HARNESS_KEYS]; /* lower bound from replies about that key alone */
};

struct causal_client {
    enum causal_op op;
    int64_t value;
    unsigned rounds;
    unsigned key;
    int64_t floor[HARNESS_KEYS]; /* when the operation began */
};

static void causal_write(struct client *c) {
    struct cause *shared = c->shared;
    struct causal_client *own = c->own;
    char key[HARNESS_KEY_MAX];
    own->rounds = 1 + client_pick(c, 3);
    for (unsigned round = 0; round < own->rounds; round++) {
        shared->next++;
        for (unsigned k = 0; k < HARNESS_KEYS; k++) {
            harness_key(c->harness, "c", k, key);
            client_command(c, "SET %s %lld", key, (long long)shared->next);
        }
    }
    own->value = shared->next;
}

static void causal_request(struct client *c) {
    const struct cause *shared = c->shared;
    struct causal_client *own = c->own;
    char keys[HARNESS_KEYS][HARNESS_KEY_MAX];
    own->op = c->role == 0 ? CAUSAL_WRITE : CAUSAL_PIPELINE + client_pick(c, 3);
    memcpy(own->floor, shared->floor, sizeof own->floor);
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        harness_key(c->harness, "c", k, keys[k]);
    switch (own->op) {
    case CAUSAL_WRITE: causal_write(c); return;
    case CAUSAL_PIPELINE:
        for (unsigned k = HARNESS_KEYS; k-- > 0;)
            client_command(c, "GET %s", keys[k]);
        return;
    case CAUSAL_MGET: client_command(c, "MGET %s %s %s %s", keys[3], keys[2], keys[1], keys[0]); return;
    case CAUSAL_SINGLE:
        own->key = own->key && client_pick(c, 2) ? own->key - 1 : client_pick(c, HARNESS_KEYS);
        client_command(c, "GET %s", keys[own->key]);
        return;
    }
}

/* True if `value` implies nothing about earlier keys. With disk faults, part of a pipeline may have been rejected. */
static bool causal_is_loose(const struct client *c, int64_t value) {
    const struct cause *shared = c->shared;
    return c->harness->is_disk_broken || value <= shared->loose;
}

/* Key `key` has at least `value`. */
static void causal_learn(struct client *c, unsigned key, int64_t value) {
    struct cause *shared = c->shared;
    unsigned from = causal_is_loose(c, value) ? key : 0;
    for (unsigned k = from; k <= key; k++)
        if (value > shared->floor[k])
            shared->floor[k] = value;
    if (value > shared->observed[key])
        shared->observed[key] = value;
}

static int64_t causal_number(struct client *c, struct bytes reply) {
    int64_t value = client_number(c, reply);
    return value == CLIENT_NULL ? 0 : value;
}

static void causal_check_one(struct client *c, unsigned key, int64_t value) {
    const struct causal_client *own = c->own;
    if (value < own->floor[key])
        harness_fail(c->harness, "key %u has %lld, it was known to have %lld", key, (long long)value,
                     (long long)own->floor[key]);
    causal_learn(c, key, value);
}

static void causal_check(struct client *c) {
    const struct causal_client *own = c->own;
    int64_t before = 0;
    if (own->op == CAUSAL_WRITE) {
        for (unsigned k = 0; k < HARNESS_KEYS; k++)
            causal_learn(c, k, own->value);
        return;
    }
    if (own->op == CAUSAL_SINGLE) {
        causal_check_one(c, own->key, causal_number(c, client_reply(c, 0)));
        return;
    }
    for (unsigned n = 0; n < HARNESS_KEYS; n++) {
        struct bytes reply =
            own->op == CAUSAL_MGET ? client_element(c, client_reply(c, 0), n) : client_reply(c, n);
        int64_t value = causal_number(c, reply);
        if (value < before && !causal_is_loose(c, before))
            harness_fail(c->harness, "an effect before its cause: %.*s", (int)client_replies(c).len,
                         client_replies(c).ptr);
        causal_check_one(c, HARNESS_KEYS - 1 - n, value);
        before = value;
    }
}

static void causal_lost(struct client *c) {
    struct cause *shared = c->shared;
    if (c->is_refused)
        shared->loose = shared->next;
}

static void causal_crashed(struct harness *h, void *shared) {
    struct cause *cause = shared;
    int64_t before = 0;
    for (unsigned k = HARNESS_KEYS; k-- > 0;) {
        char key[HARNESS_KEY_MAX];
        harness_key(h, "c", k, key);
        int64_t value = harness_number(h, key, 0);
        if (value > cause->next || (value < cause->observed[k] && !harness_may_lose(h)))
            harness_fail(h, "key %u has %lld after recovery, it was known to have %lld", k, (long long)value,
                         (long long)cause->observed[k]);
        if (value < before && harness_keeps_prefix(h) && before > cause->loose && !h->is_disk_broken)
            harness_fail(h, "after recovery an effect without its cause: %lld %lld", (long long)value,
                         (long long)before);
        before = value;
        cause->floor[k] = cause->observed[k] = value;
    }
    if (!harness_keeps_prefix(h) || h->is_disk_broken)
        cause->loose = cause->next;
}

const struct workload workload_causal = {
    .name = "causal",
    .shared_bytes = sizeof(struct cause),
    .client_bytes = sizeof(struct causal_client),
    .clients_min = 2,
    .clients_max = 4,
    .request = causal_request,
    .check = causal_check,
    .on_indeterminate = causal_lost,
    .check_recovery = causal_crashed,
};
