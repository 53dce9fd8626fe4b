/* counters.c: pipelines of transactions increment counters on several shards, by INCR, MULTI or a script.
 *
 * The replies give a transaction's place in the order of each of its counters. The checker replays the transactions in
 * a serial order that also respects pipeline order and real time. If none exists, some are left over when all clients
 * are idle. A GET must see the earlier replies, and so must the data after a crash.
 *
 * round->known[k] is the highest value that a reply has shown for counter k. */
#include "test/workloads/traffic.h"

#include <string.h>

enum { PIPELINE_MAX = 10, PENDING_MAX = 512, IN_FLIGHT_MAX = PIPELINE_MAX * TRAFFIC_CLIENTS_MAX };

enum form { FORM_GET, FORM_INCR, FORM_MULTI, FORM_SCRIPT, FORM_UNDECLARED };

struct increment {
    enum form form;
    unsigned first_key, key_count; /* the keys wrap around */
    long values[TRAFFIC_KEYS];
    unsigned role;
    int64_t begun, ended;
};

struct counters {
    long sent[TRAFFIC_KEYS], replayed[TRAFFIC_KEYS];
    struct increment pending[PENDING_MAX]; /* answered but not replayed, in order of reply */
    unsigned pending_count, in_flight;
};

struct counters_client {
    struct increment txns[PIPELINE_MAX];
    long floor[TRAFFIC_KEYS]; /* the lower bounds for the next reply of this pipeline */
};

static unsigned key_of(const struct increment *txn, unsigned n) {
    return (txn->first_key + n) % TRAFFIC_KEYS;
}

/* True if pending transaction `at` can be the next one in a serial order. */
static bool is_next(const struct counters *counters, unsigned at) {
    const struct increment *txn = &counters->pending[at];
    for (unsigned n = 0; n < txn->key_count; n++)
        if (txn->values[n] != counters->replayed[key_of(txn, n)] + 1)
            return false;
    for (unsigned i = 0; i < at; i++)
        if (counters->pending[i].role == txn->role || counters->pending[i].ended < txn->begun)
            return false;
    return true;
}

static void replay(struct counters *counters) {
    for (unsigned at = 0; at < counters->pending_count;) {
        struct increment *txn = &counters->pending[at];
        if (!is_next(counters, at++))
            continue;
        for (unsigned n = 0; n < txn->key_count; n++)
            counters->replayed[key_of(txn, n)]++;
        memmove(txn, txn + 1, (counters->pending_count-- - at) * sizeof *txn);
        at = 0;
    }
}

static void on_txn(struct traffic_client *client, const struct traffic_call *call) {
    struct counters *counters = client->round->shared;
    struct counters_client *own = client->own;
    struct increment *txn = &own->txns[call->tag];
    for (unsigned n = 0; n < txn->key_count; n++) {
        unsigned key = key_of(txn, n);
        long value = txn->values[n] = traffic_element(client, call, n);
        if (value < own->floor[key] + (txn->form != FORM_GET) || value > counters->sent[key])
            traffic_fail(client, "counter %u is %ld after %ld", key, value, own->floor[key]);
        own->floor[key] = value;
        traffic_raise(&client->round->known[key], value);
    }
    txn->ended = client->round->clock;
    if (txn->form != FORM_GET)
        counters->pending[counters->pending_count++] = *txn;
    replay(counters);
    if (--counters->in_flight == 0 && counters->pending_count != 0)
        traffic_fail(client, "no serial order explains the increment of counter %u to %ld",
                     counters->pending[0].first_key, counters->pending[0].values[0]);
}

/* Returns the call whose reply has the values. */
static struct traffic_call *add_txn(struct traffic_client *client, const struct increment *txn) {
    static const char script[] = "local r = {} for i, k in ipairs(#KEYS > 0 and KEYS or ARGV) do "
                                 "r[i] = redis.call('INCR', k) end return r";
    struct traffic_list keys = traffic_keys(client, "i", txn->first_key, txn->key_count, TRAFFIC_KEYS, "");
    if (txn->form <= FORM_INCR)
        return traffic_add(client, TRAFFIC_NO_ERROR, "%s%s", txn->form == FORM_GET ? "GET" : "INCR",
                           keys.text);
    if (txn->form != FORM_MULTI)
        return traffic_add(client, TRAFFIC_NO_ERROR, "EVAL \"%s\" %u%s", script,
                           txn->form == FORM_SCRIPT ? txn->key_count : 0, keys.text);
    traffic_add(client, TRAFFIC_ANY, "MULTI");
    for (unsigned n = 0; n < txn->key_count; n++)
        traffic_add(client, ":*", "INCR%s",
                    traffic_keys(client, "i", key_of(txn, n), 1, TRAFFIC_KEYS, "").text);
    return traffic_add(client, TRAFFIC_ANY, "EXEC");
}

static void counters_request(struct traffic_client *client) {
    static const enum form forms[] = {FORM_GET,   FORM_INCR,  FORM_INCR,   FORM_INCR,   FORM_MULTI,
                                      FORM_MULTI, FORM_MULTI, FORM_SCRIPT, FORM_SCRIPT, FORM_UNDECLARED};
    struct counters *counters = client->round->shared;
    struct counters_client *own = client->own;
    if (counters->pending_count + IN_FLIGHT_MAX > PENDING_MAX)
        return;
    bool has_transactions = traffic_variant(client, 2) == 0; /* without them, ordering alone is tested */
    unsigned count = 1 + traffic_pick(client, has_transactions || traffic_pick(client, 4) ? 4 : PIPELINE_MAX);
    memcpy(own->floor, client->round->known, sizeof own->floor);
    counters->in_flight += count;
    for (unsigned i = 0; i < count; i++) {
        struct increment *txn = &own->txns[i];
        *txn = (struct increment){.role = client->role, .begun = client->begun};
        txn->form = forms[traffic_pick(client, has_transactions ? TRAFFIC_COUNT(forms) : 4)];
        txn->first_key = traffic_pick(client, TRAFFIC_KEYS);
        txn->key_count = txn->form <= FORM_INCR ? 1 : 1 + traffic_pick(client, TRAFFIC_KEYS);
        for (unsigned n = 0; n < txn->key_count && txn->form != FORM_GET; n++)
            counters->sent[key_of(txn, n)]++;
        traffic_then(add_txn(client, txn), on_txn, i);
    }
}

static void on_totals(struct traffic_client *client, const struct traffic_call *call) {
    struct counters *counters = client->round->shared;
    for (unsigned k = 0; k < TRAFFIC_KEYS; k++) {
        long value = traffic_element(client, call, k);
        if (client->round->phase == TRAFFIC_RECOVERY)
            traffic_check_recovered(client, k, value, counters->sent[k]);
        else if (value != counters->sent[k])
            traffic_fail(client, "counter %u is %ld after %ld increments", k, value, counters->sent[k]);
        counters->sent[k] = counters->replayed[k] = value;
    }
    counters->pending_count = counters->in_flight = 0;
}

static void read_totals(struct traffic_client *client) {
    if (client->step == 0)
        traffic_add(client, TRAFFIC_NO_ERROR, "MGET i0$A i1$B i2$C i3$D")->on_reply = on_totals;
}

const struct traffic_workload traffic_counters = {
    .name = "counters",
    .shared_bytes = sizeof(struct counters),
    .client_bytes = sizeof(struct counters_client),
    .clients_min = 3,
    .may_crash = true,
    .recover = read_totals,
    .request = counters_request,
    .finish = read_totals,
};
