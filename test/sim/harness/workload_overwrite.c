/* workload_overwrite.c: one client alternates between volatile and persistent values while others lock the keys in
 * cross-shard reads, so keys expire while a write is waiting. An acknowledged persistent value must survive, also
 * across a crash: the old value's expiry DEL must not follow it in the AOF. */
#include "test/sim/harness/harness.h"

enum { OVERWRITE_TTL_MS_MAX = 6 };

struct overwrite_key {
    int64_t value;     /* acknowledged persistent value; 0: none */
    bool is_in_flight; /* a write is in flight */
};

struct overwrite {
    struct overwrite_key keys[HARNESS_KEYS];
    int64_t last;
};

struct overwrite_client {
    unsigned key;
    int64_t value; /* persistent value being written, else 0 */
    bool is_read;
};

static void overwrite_write(struct client *c) {
    struct overwrite *m = c->shared;
    struct overwrite_client *own = c->own;
    char key[HARNESS_KEY_MAX];
    own->key = client_pick(c, HARNESS_KEYS);
    own->value = 0;
    harness_key(c->harness, "m", own->key, key);
    own->is_read = client_pick(c, 6) == 0;
    if (own->is_read) {
        client_command(c, "GET %s", key);
        return;
    }
    m->keys[own->key].is_in_flight = true;
    if (client_pick(c, 2))
        client_command(c, "SET %s 77 PX %u", key, 1 + client_pick(c, OVERWRITE_TTL_MS_MAX));
    else
        client_command(c, "SET %s %lld", key, (long long)(own->value = 1000 + ++m->last));
}

/* Reads of several keys: a key that has come to the head of its queue is locked, and still in its table, while the
 * transaction waits for another key of the same shard. */
static void overwrite_borrow(struct client *c) {
    char to[HARNESS_KEY_MAX], from[3][HARNESS_KEY_MAX];
    for (unsigned i = 1 + client_pick(c, 4); i > 0; i--) {
        harness_key(c->harness, "n", client_pick(c, HARNESS_KEYS), to);
        for (unsigned k = 0; k < COUNT_OF(from); k++)
            harness_key(c->harness, "m", client_pick(c, HARNESS_KEYS), from[k]);
        client_command(c, "BITOP OR %s %s %s %s", to, from[0], from[1], from[2]);
    }
}

static void overwrite_request(struct client *c) {
    if (c->role == 0)
        overwrite_write(c);
    else
        overwrite_borrow(c);
}

static void overwrite_check(struct client *c) {
    struct overwrite *m = c->shared;
    const struct overwrite_client *own = c->own;
    if (c->role != 0)
        return;
    struct overwrite_key *key = &m->keys[own->key];
    if (!own->is_read) {
        *key = (struct overwrite_key){.value = own->value};
        return;
    }
    int64_t found = client_number(c, client_reply(c, 0));
    if (key->value && found != key->value)
        harness_fail(c->harness, "%lld was written without a TTL, and %lld is there", (long long)key->value,
                     (long long)found);
}

/* Stops checking keys whose last write has an unknown outcome. */
static void overwrite_forget(struct overwrite *m) {
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        if (m->keys[k].is_in_flight)
            m->keys[k] = (struct overwrite_key){0};
}

static void overwrite_lost(struct client *c) {
    if (c->role == 0)
        overwrite_forget(c->shared);
}

static void overwrite_crashed(struct harness *h, void *shared) {
    struct overwrite *m = shared;
    overwrite_forget(m);
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        char key[HARNESS_KEY_MAX];
        harness_key(h, "m", k, key);
        int64_t found = harness_number(h, key, 0);
        if (m->keys[k].value && found != m->keys[k].value && !harness_may_lose(h))
            harness_fail(h, "%lld was written without a TTL, and %lld is there after recovery",
                         (long long)m->keys[k].value, (long long)found);
        m->keys[k].value = found >= 1000 ? found : 0;
    }
}

const struct workload workload_overwrite = {
    .name = "overwrite",
    .shared_bytes = sizeof(struct overwrite),
    .client_bytes = sizeof(struct overwrite_client),
    .clients_min = 5,
    .clients_max = 9,
    .request = overwrite_request,
    .check = overwrite_check,
    .on_indeterminate = overwrite_lost,
    .check_recovery = overwrite_crashed,
};
