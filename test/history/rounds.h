/* rounds.h: splits a workload into short histories that are checked separately.
 *
 * The check is cubic, so a round has about 1000 transactions on a few new keys. Threads start each round at a
 * barrier. Thread i owns transaction IDs i * n + 1 to i * n + n, so they need no other coordination. */
#pragma once

#include "test/history/check.h"
#include "test/history/wire.h"
#include "test/history/workload.h"

enum { ROUND_TXNS = 960, ROUND_KEYS_MAX = 6 };

struct rounds {
    const struct workload_options *options;
    /* Runs and records transactions first..first+count-1 on a worker thread. `conn` is preset. sent_ns is 0 until
     * just before the send, replied_ns until the whole reply is read. */
    void (*run)(struct rounds *rounds, struct wire *wire, int first, int count, uint64_t *random);
    /* Completes the history before the check; may be NULL. On an anomaly, writes to `why` and returns false. */
    bool (*finish)(struct rounds *rounds, struct wire *wire, FILE *why);
    /* After a crash, returns the ID of the key's last writer, 0 if it is absent, or -1 after writing an anomaly to
     * `why`. */
    int (*observe)(struct rounds *rounds, struct wire *wire, int key, FILE *why);
    void *context;

    struct txn *txns; /* [1 .. txn_count-1], plus one slot for the recovered state */
    int txn_count;
    int keys;       /* number of keys in this round */
    long number;    /* round number; keys are named <letter><number>:<index> */
    bool has_crash; /* the server crashed during this round */
};

/* Runs rounds until the time limit or an anomaly. The caller sets options, context and the callbacks. */
struct workload_result rounds_run(struct rounds *rounds, FILE *why);

/* Picks `wanted` distinct key indexes. */
void rounds_pick_keys(const struct rounds *rounds, uint64_t *random, int wanted, int *out);
