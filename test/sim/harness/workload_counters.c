/* workload_counters.c: pipelines of transactions increment counters on several shards, by INCR, MULTI or a script.
 *
 * The replies give a transaction's place in the order of each of its counters. The checker replays the transactions in
 * a serial order that also respects pipeline order and real time. If none exists, some are left over when all clients
 * are idle. */
#include "test/sim/harness/harness.h"

enum { COUNTERS_PIPELINE_MAX = 4, COUNTERS_TXNS_MAX = 2048 };

enum counters_form { COUNTERS_INCR, COUNTERS_MULTI, COUNTERS_SCRIPT, COUNTERS_UNDECLARED };

struct counters_txn {
    enum counters_form form;
    unsigned key_count;
    unsigned keys[HARNESS_KEYS];
    int64_t values[HARNESS_KEYS];
    unsigned client;
    uint64_t begun, ended; /* steps of its pipeline */
};

struct counters {
    int64_t replayed[HARNESS_KEYS];
    struct counters_txn pending[COUNTERS_TXNS_MAX]; /* answered but not replayed, in order of reply */
    unsigned pending_count;
    unsigned busy_clients;
    bool has_transactions; /* if false, only INCR is used, and ordering alone is tested */
};

struct counters_client {
    struct counters_txn txns[COUNTERS_PIPELINE_MAX];
    unsigned count;
};

static void counters_begin(struct harness *h, void *shared) {
    ((struct counters *)shared)->has_transactions = rng_below(&h->rng, 2) == 0;
}

static void counters_put_script(struct client *c, const struct counters_txn *txn,
                                char names[][HARNESS_KEY_MAX]) {
    static const char *const counts[] = {"0", "1", "2", "3", "4"};
    const char *argv[3 + HARNESS_KEYS] = {
        "EVAL", "local r = {} for i = 1, #KEYS do r[i] = redis.call('INCR', KEYS[i]) end return r",
        counts[txn->key_count]};
    if (txn->form == COUNTERS_UNDECLARED) {
        argv[1] = "local r = {} for i = 1, #ARGV do r[i] = redis.call('INCR', ARGV[i]) end return r";
        argv[2] = "0";
    }
    for (unsigned k = 0; k < txn->key_count; k++)
        argv[3 + k] = names[k];
    client_put(c, 3 + (int)txn->key_count, argv);
}

static void counters_put(struct client *c, struct counters_txn *txn) {
    static const enum counters_form forms[] = {COUNTERS_INCR,   COUNTERS_INCR,   COUNTERS_INCR,
                                               COUNTERS_MULTI,  COUNTERS_MULTI,  COUNTERS_MULTI,
                                               COUNTERS_SCRIPT, COUNTERS_SCRIPT, COUNTERS_UNDECLARED};
    const struct counters *shared = c->shared;
    char names[HARNESS_KEYS][HARNESS_KEY_MAX];
    *txn = (struct counters_txn){.client = c->number, .begun = c->begun};
    txn->form = shared->has_transactions ? forms[client_pick(c, COUNT_OF(forms))] : COUNTERS_INCR;
    txn->key_count = txn->form == COUNTERS_INCR ? 1 : 1 + client_pick(c, HARNESS_KEYS);
    for (unsigned k = 0, first = client_pick(c, HARNESS_KEYS); k < txn->key_count; k++) {
        txn->keys[k] = (first + k) % HARNESS_KEYS;
        harness_key(c->harness, "i", txn->keys[k], names[k]);
    }
    if (txn->form == COUNTERS_SCRIPT || txn->form == COUNTERS_UNDECLARED) {
        counters_put_script(c, txn, names);
        return;
    }
    if (txn->form == COUNTERS_MULTI)
        client_command(c, "MULTI");
    for (unsigned k = 0; k < txn->key_count; k++)
        client_command(c, "INCR %s", names[k]);
    if (txn->form == COUNTERS_MULTI)
        client_command(c, "EXEC");
}

static void counters_request(struct client *c) {
    struct counters *shared = c->shared;
    struct counters_client *own = c->own;
    shared->busy_clients++;
    own->count = 1 + client_pick(c, COUNTERS_PIPELINE_MAX);
    for (unsigned i = 0; i < own->count; i++)
        counters_put(c, &own->txns[i]);
}

/* True if pending transaction `at` can be the next one in a serial order. */
static bool counters_is_next(const struct counters *shared, unsigned at) {
    const struct counters_txn *txn = &shared->pending[at];
    for (unsigned k = 0; k < txn->key_count; k++)
        if (txn->values[k] != shared->replayed[txn->keys[k]] + 1)
            return false;
    for (unsigned i = 0; i < at; i++)
        if (shared->pending[i].client == txn->client || shared->pending[i].ended < txn->begun)
            return false;
    return true;
}

static void counters_replay(struct counters *shared) {
    for (unsigned at = 0; at < shared->pending_count;) {
        struct counters_txn *txn = &shared->pending[at];
        if (!counters_is_next(shared, at++))
            continue;
        for (unsigned k = 0; k < txn->key_count; k++)
            shared->replayed[txn->keys[k]]++;
        memmove(txn, txn + 1, (shared->pending_count-- - at) * sizeof *txn);
        at = 0;
    }
}

static void counters_check(struct client *c) {
    struct counters *shared = c->shared;
    struct counters_client *own = c->own;
    for (unsigned i = 0, n = 0; i < own->count; i++) {
        struct counters_txn *txn = &own->txns[i];
        n += txn->form == COUNTERS_MULTI ? 1 + txn->key_count : 0;
        struct bytes reply = client_reply(c, n++);
        for (unsigned k = 0; k < txn->key_count; k++)
            txn->values[k] =
                client_number(c, txn->form == COUNTERS_INCR ? reply : client_element(c, reply, k));
        txn->ended = c->harness->step;
        must(shared->pending_count < COUNTERS_TXNS_MAX);
        shared->pending[shared->pending_count++] = *txn;
    }
    counters_replay(shared);
    if (--shared->busy_clients == 0 && shared->pending_count != 0)
        harness_fail(c->harness, "no serial order explains the increment of key %u to %lld",
                     shared->pending[0].keys[0], (long long)shared->pending[0].values[0]);
}

const struct workload workload_counters = {
    .name = "counters",
    .shared_bytes = sizeof(struct counters),
    .client_bytes = sizeof(struct counters_client),
    .clients_min = 3,
    .clients_max = 6,
    .begin = counters_begin,
    .request = counters_request,
    .check = counters_check,
};
