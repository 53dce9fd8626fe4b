/* workload_registers.c: MSET writes a unique number to keys on several shards. Reads must be neither torn nor stale. */
#include "test/sim/harness/harness.h"

#include "core/base/mem.h"

/* The interval from sending a write until it is acknowledged or observed. */
struct registers_write {
    uint64_t begun, ended; /* step numbers; ended is 0 while the outcome is unknown */
};

struct registers {
    struct registers_write *writes; /* indexed by value; [0] is the initial state */
    unsigned count, cap;
};

struct registers_client {
    unsigned value; /* 0: it reads */
    int single;     /* which key a GET reads; -1: MGET */
};

static void registers_begin(struct harness *h, void *shared) {
    (void)h;
    struct registers *r = shared;
    r->count = 1;
    r->cap = 8192;
    r->writes = mem_zalloc(r->cap * sizeof *r->writes);
}

static void registers_write(struct client *c) {
    struct registers *r = c->shared;
    struct registers_client *own = c->own;
    char key[HARNESS_KEY_MAX];
    char text[512] = "MSET";
    must(r->count < r->cap);
    own->value = r->count++;
    r->writes[own->value].begun = c->begun;
    size_t at = strlen(text);
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        harness_key(c->harness, "r", k, key);
        at += (size_t)snprintf(text + at, sizeof text - at, " %s %u", key, own->value);
    }
    client_command(c, "%s", text);
}

static void registers_request(struct client *c) {
    struct registers_client *own = c->own;
    char keys[HARNESS_KEYS][HARNESS_KEY_MAX];
    if (c->role % 2 == 0) {
        registers_write(c);
        return;
    }
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        harness_key(c->harness, "r", k, keys[k]);
    own->single = client_pick(c, 4) == 0 ? (int)client_pick(c, HARNESS_KEYS) : -1;
    if (own->single >= 0)
        client_command(c, "GET %s", keys[own->single]);
    else
        client_command(c, "MGET %s %s %s %s", keys[0], keys[1], keys[2], keys[3]);
}

/* True if another write started after `value` completed and itself completed before step `read_begun`. */
static bool registers_is_overwritten(const struct registers *r, unsigned value, uint64_t read_begun) {
    uint64_t ended = r->writes[value].ended;
    if (value && !ended)
        return false;
    for (unsigned v = 1; v < r->count; v++) {
        const struct registers_write *other = &r->writes[v];
        if (v != value && other->ended && other->begun > ended && other->ended < read_begun)
            return true;
    }
    return false;
}

static void registers_check_read(struct client *c) {
    struct registers *r = c->shared;
    const struct registers_client *own = c->own;
    bool is_single = own->single >= 0;
    int64_t first = 0;
    for (unsigned k = 0; k < (is_single ? 1 : HARNESS_KEYS); k++) {
        struct bytes one = is_single ? client_reply(c, 0) : client_element(c, client_reply(c, 0), k);
        int64_t value = client_number(c, one);
        if (value == CLIENT_NULL)
            value = 0;
        if (k > 0 && value != first)
            harness_fail(c->harness, "a torn MGET: %.*s", (int)client_replies(c).len, client_replies(c).ptr);
        first = value;
    }
    if (first < 0 || first >= r->count) {
        harness_fail(c->harness, "a number that nobody wrote: %lld", (long long)first);
        return;
    }
    if (registers_is_overwritten(r, (unsigned)first, c->begun))
        harness_fail(c->harness, "a stale read: %lld", (long long)first);
    if (first && !r->writes[first].ended)
        r->writes[first].ended = c->harness->step; /* observed, so it has completed */
}

static void registers_check(struct client *c) {
    struct registers *r = c->shared;
    const struct registers_client *own = c->own;
    if (c->role % 2 != 0)
        registers_check_read(c);
    else if (!r->writes[own->value].ended)
        r->writes[own->value].ended = c->harness->step;
}

static void registers_free(void *shared) {
    struct registers *r = shared;
    mem_free(r->writes);
}

/* Checks the recovered value and marks all other writes as indeterminate. */
static void registers_crashed(struct harness *h, void *shared) {
    struct registers *r = shared;
    unsigned first = 0;
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        char key[HARNESS_KEY_MAX];
        harness_key(h, "r", k, key);
        unsigned value = (unsigned)harness_number(h, key, 0);
        if (k > 0 && value != first)
            harness_fail(h, "a torn MSET after recovery: %u %u", first, value);
        first = value;
    }
    if (first >= r->count) {
        harness_fail(h, "a number that nobody wrote after recovery: %u", first);
        return;
    }
    if (!harness_may_lose(h) && registers_is_overwritten(r, first, h->step))
        harness_fail(h, "an acknowledged write is lost: %u is there", first);
    for (unsigned v = 1; v < r->count; v++)
        r->writes[v].ended = 0;
    if (first)
        r->writes[first].ended = h->step;
}

const struct workload workload_registers = {
    .name = "registers",
    .shared_bytes = sizeof(struct registers),
    .client_bytes = sizeof(struct registers_client),
    .clients_min = 2,
    .clients_max = 5,
    .may_disconnect = true,
    .begin = registers_begin,
    .request = registers_request,
    .check = registers_check,
    .check_recovery = registers_crashed,
    .free_shared = registers_free,
};
