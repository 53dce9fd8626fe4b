/* workload_history.c: which writes may a crash lose? Each client writes its operation number to its own keys and reads
 * those of the others, so the recovered values identify the surviving operations.
 *   - With appendfsync always, or after a process crash, every acknowledged or observed write survives.
 *   - With everysec after power loss, a prefix of the serial order survives, including all but the last few seconds. */
#include "test/sim/harness/harness.h"

enum { HISTORY_OPS = 600 };

/* Well above the everysec window, because the scheduler can repeatedly stall a shard for half a second. */
static const int64_t HISTORY_LOSS_NS = 6000000000;

struct history_op {
    uint64_t begun, ended; /* step numbers; ended is 0 while the outcome is unknown */
    int64_t ended_ns;
    bool is_pair; /* it wrote the second key, too */
};

struct history_client {
    unsigned count; /* operations begun: numbers 1 ... count */
    bool is_read;
    struct history_op ops[HISTORY_OPS];
};

static void history_key(const struct client *c, char which, char name[HARNESS_KEY_MAX]) {
    snprintf(name, HARNESS_KEY_MAX, "%c{%c%u}", which, which, c->number * 7);
}

static void history_request(struct client *c) {
    struct history_client *own = c->own;
    char key[HARNESS_KEY_MAX], second[HARNESS_KEY_MAX];
    own->is_read = client_pick(c, 3) == 0 || own->count + 1 == HISTORY_OPS;
    if (own->is_read) {
        char text[512] = "MGET";
        size_t at = strlen(text);
        for (unsigned i = 0; i < c->harness->client_count; i++)
            if (c->harness->clients[i].workload == c->workload) {
                history_key(&c->harness->clients[i], 'h', key);
                at += (size_t)snprintf(text + at, sizeof text - at, " %s", key);
            }
        client_command(c, "%s", text);
        return;
    }
    struct history_op *op = &own->ops[++own->count];
    *op = (struct history_op){.begun = c->begun, .is_pair = client_pick(c, 2)};
    history_key(c, 'h', key);
    history_key(c, 'g', second);
    if (op->is_pair)
        client_command(c, "MSET %s %u %s %u", second, own->count, key, own->count);
    else
        client_command(c, "SET %s %u", key, own->count);
}

/* Operation `number` of this client is known to have happened. */
static void history_note(struct client *c, unsigned number) {
    struct history_client *own = c->own;
    if (number == 0 || own->ops[number].ended)
        return;
    own->ops[number].ended = c->harness->step;
    own->ops[number].ended_ns = io_sim_now_ns(c->harness->sim);
}

static void history_check(struct client *c) {
    const struct history_client *own = c->own;
    if (!own->is_read) {
        history_note(c, own->count);
        return;
    }
    if (c->harness->is_disk_broken && c->harness->options.appendfsync != APPENDFSYNC_ALWAYS)
        return; /* reads do not wait for an AOF that fails */
    unsigned n = 0;
    for (unsigned i = 0; i < c->harness->client_count; i++) {
        struct client *other = &c->harness->clients[i];
        if (other->workload != c->workload)
            continue;
        int64_t number = client_number(c, client_element(c, client_reply(c, 0), n++));
        if (number != CLIENT_NULL && number <= ((struct history_client *)other->own)->count)
            history_note(other, (unsigned)number);
        else if (number != CLIENT_NULL)
            harness_fail(c->harness, "a number that was never written: %lld", (long long)number);
    }
}

static void history_lost(struct client *c) {
    struct history_client *own = c->own;
    if (c->is_refused && !c->was_executed && !own->is_read)
        own->ops[own->count].is_pair = false; /* it did not happen */
}

static unsigned history_value(const struct client *c, char which) {
    char key[HARNESS_KEY_MAX];
    history_key(c, which, key);
    return (unsigned)harness_number(c->harness, key, 0);
}

/* Checks one client's lost operations. `begun` is the latest start step of any surviving operation. */
static void history_check_client(const struct client *c, unsigned survived, uint64_t begun,
                                 int64_t crashed_ns) {
    const struct history_client *own = c->own;
    struct harness *h = c->harness;
    unsigned pair = survived; /* the last that wrote both keys */
    while (pair && !own->ops[pair].is_pair)
        pair--;
    if (history_value(c, 'g') != pair)
        harness_fail(h, "client %u: operation %u has survived, the second key has %u instead of %u",
                     c->number, survived, history_value(c, 'g'), pair);
    for (unsigned n = survived + 1; n <= own->count; n++) {
        const struct history_op *op = &own->ops[n];
        if (!op->ended)
            continue;
        if (!harness_may_lose(h) || !h->was_power_cut)
            harness_fail(h, "client %u: only %u operations of %u have survived, which were answered or seen",
                         c->number, survived, n);
        if (op->ended < begun)
            harness_fail(h, "client %u: operation %u was lost, but a later one of another client was not",
                         c->number, n);
        if (!h->is_disk_broken && op->ended_ns < crashed_ns - HISTORY_LOSS_NS)
            harness_fail(h, "client %u: operation %u was lost after %lld ms", c->number, n,
                         (long long)(crashed_ns - op->ended_ns) / 1000000);
    }
}

static void history_crashed(struct harness *h, void *shared) {
    unsigned survived[HARNESS_CLIENTS_MAX] = {0};
    uint64_t begun = 0;
    for (unsigned i = 0; i < h->client_count; i++) {
        const struct client *c = &h->clients[i];
        if (c->shared != shared)
            continue;
        const struct history_client *own = c->own;
        survived[i] = history_value(c, 'h');
        if (survived[i] > own->count) {
            harness_fail(h, "client %u: operation %u has survived, %u were begun", c->number, survived[i],
                         own->count);
            return;
        }
        if (survived[i] && own->ops[survived[i]].begun > begun)
            begun = own->ops[survived[i]].begun;
    }
    for (unsigned i = 0; i < h->client_count; i++) {
        struct client *c = &h->clients[i];
        if (c->shared != shared)
            continue;
        struct history_client *own = c->own;
        history_check_client(c, survived[i], begun, h->crashed_ns);
        history_note(c, survived[i]);
        own->count = survived[i]; /* discard the lost operations */
    }
}

const struct workload workload_history = {
    .name = "history",
    .shared_bytes = 1,
    .client_bytes = sizeof(struct history_client),
    .clients_min = 3,
    .clients_max = 6,
    .request = history_request,
    .check = history_check,
    .on_indeterminate = history_lost,
    .check_recovery = history_crashed,
};
