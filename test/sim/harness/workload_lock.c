/* workload_lock.c: a mutex built from a cross-shard MSETNX. Only one client holds it at a time, and both keys contain
 * its number until it sends DEL. */
#include "test/sim/harness/harness.h"

struct lock {
    int holder; /* client number + 1; 0: free, or about to be, or not known */
};

enum lock_op { LOCK_TRY, LOCK_INSPECT, LOCK_RELEASE };

struct lock_client {
    enum lock_op op;
    bool is_holder;
    bool must_inspect; /* ownership is unknown */
};

static enum lock_op lock_choose(struct client *c, const struct lock_client *own) {
    if (own->must_inspect)
        return LOCK_INSPECT;
    if (own->is_holder)
        return client_pick(c, 2) ? LOCK_INSPECT : LOCK_RELEASE;
    return client_pick(c, 4) ? LOCK_TRY : LOCK_INSPECT;
}

static void lock_request(struct client *c) {
    struct lock *shared = c->shared;
    struct lock_client *own = c->own;
    char a[HARNESS_KEY_MAX], b[HARNESS_KEY_MAX];
    harness_key(c->harness, "x", 0, a);
    harness_key(c->harness, "x", 1, b);
    own->op = lock_choose(c, own);
    switch (own->op) {
    case LOCK_TRY: client_command(c, "MSETNX %s %u %s %u", a, c->number, b, c->number); return;
    case LOCK_INSPECT: client_command(c, "MGET %s %s", b, a); return;
    case LOCK_RELEASE:
        shared->holder = 0;
        own->is_holder = false;
        client_command(c, "%s %s %s", client_pick(c, 2) ? "DEL" : "UNLINK", b, a);
        return;
    }
}

static void lock_get(struct client *c) {
    struct lock *shared = c->shared;
    struct lock_client *own = c->own;
    if (shared->holder && shared->holder != (int)c->number + 1)
        harness_fail(c->harness, "client %u holds the lock of %d", c->number, shared->holder - 1);
    shared->holder = (int)c->number + 1;
    own->is_holder = true;
}

static void lock_check_holder(struct client *c) {
    struct lock_client *own = c->own;
    int64_t b = client_number(c, client_element(c, client_reply(c, 0), 0));
    int64_t a = client_number(c, client_element(c, client_reply(c, 0), 1));
    if (a != b || (own->is_holder && a != (int64_t)c->number))
        harness_fail(c->harness, "a half lock, or somebody else's: %lld %lld", (long long)a, (long long)b);
    own->must_inspect = false;
    if (a == (int64_t)c->number)
        lock_get(c);
}

static void lock_check(struct client *c) {
    struct lock_client *own = c->own;
    if (own->op == LOCK_INSPECT) {
        lock_check_holder(c);
        return;
    }
    int64_t got = client_number(c, client_reply(c, 0));
    if (own->op == LOCK_RELEASE && got != 2)
        harness_fail(c->harness, "a lock of %lld keys was released", (long long)got);
    if (own->op == LOCK_TRY && got == 1)
        lock_get(c);
}

static void lock_lost(struct client *c) {
    struct lock_client *own = c->own;
    own->must_inspect = true;
}

static void lock_crashed(struct harness *h, void *shared) {
    struct lock *lock = shared;
    char key[HARNESS_KEY_MAX];
    harness_key(h, "x", 0, key);
    int64_t a = harness_number(h, key, CLIENT_NULL);
    harness_key(h, "x", 1, key);
    int64_t b = harness_number(h, key, CLIENT_NULL);
    if (a != b)
        harness_fail(h, "a half lock after recovery: %lld %lld", (long long)a, (long long)b);
    if (lock->holder && !harness_may_lose(h) && a != lock->holder - 1)
        harness_fail(h, "the lock of client %d is lost", lock->holder - 1);
    lock->holder = 0;
    for (unsigned i = 0; i < h->client_count; i++) {
        struct client *c = &h->clients[i];
        if (c->shared == shared)
            *(struct lock_client *)c->own = (struct lock_client){.must_inspect = true};
    }
}

const struct workload workload_lock = {
    .name = "lock",
    .shared_bytes = sizeof(struct lock),
    .client_bytes = sizeof(struct lock_client),
    .clients_min = 2,
    .clients_max = 4,
    .request = lock_request,
    .check = lock_check,
    .on_indeterminate = lock_lost,
    .check_recovery = lock_crashed,
};
