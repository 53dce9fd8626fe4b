/* recovery_check.c: resolves indeterminate transactions, identifies the recovered round and checks its history.
 *
 * A transaction without a reply may or may not have run. If its write was observed, it stays in the history with no
 * end time; otherwise it is dropped.
 *
 * FLUSHALL separates rounds, so the recovered keys belong to one round, whose number is in their names. An empty
 * database counts as the start of the last round, unless a FLUSHALL was in flight. */
#include "test/history/recovery_check.h"

#include "test/history/crash.h"

#include <stdlib.h>

struct past {
    struct txn *txns;
    int keys;
    int64_t flushed_ns; /* when its FLUSHALL was acknowledged */
};

static struct txn *new_txns(const struct rounds *rounds) {
    struct txn *txns = calloc((size_t)rounds->txn_count + 1, sizeof *txns);
    if (!txns)
        wire_fail("out of memory");
    return txns;
}

void recovery_check_archive(struct recovery_check *recovery_check) {
    struct rounds *rounds = recovery_check->rounds;
    recovery_check->past =
        realloc(recovery_check->past, sizeof *recovery_check->past * (size_t)(recovery_check->count + 1));
    if (!recovery_check->past)
        wire_fail("out of memory");
    recovery_check->past[recovery_check->count++] = (struct past){rounds->txns, rounds->keys, wire_now_ns()};
    rounds->txns = new_txns(rounds);
    recovery_check->is_finished = false;
}

void recovery_check_deinit(struct recovery_check *recovery_check) {
    for (long i = 0; i < recovery_check->count; i++)
        free(recovery_check->past[i].txns);
    free(recovery_check->past);
}

/* Marks transactions without a reply as indeterminate and drops their reads. */
static void mark_indeterminate(struct rounds *rounds) {
    for (int i = 1; i < rounds->txn_count; i++)
        if (rounds->txns[i].replied_ns == 0) {
            rounds->txns[i].replied_ns = INT64_MAX;
            rounds->txns[i].reads = 0;
        }
}

static void drop_unobserved(struct txn *txns, int count) {
    bool *is_seen = calloc((size_t)count, sizeof *is_seen);
    for (int i = 1; i < count; i++)
        for (int r = 0; r < txns[i].reads; r++)
            if (txns[i].read[r].value >= 0 && txns[i].read[r].value < count)
                is_seen[txns[i].read[r].value] = true;
    for (int i = 1; i < count; i++)
        if (txns[i].replied_ns == INT64_MAX && txns[i].conn != 0 && !is_seen[i])
            txns[i].reads = txns[i].writes = 0;
    free(is_seen);
}

/* Adds the recovered state as a read ordered after every reply before safe_ns. Returns false if it is impossible. */
static bool add_state(struct rounds *rounds, struct wire *wire, int64_t safe_ns, FILE *why) {
    struct txn *state = &rounds->txns[rounds->txn_count];
    int found = 0;
    *state = (struct txn){.sent_ns = safe_ns, .replied_ns = INT64_MAX};
    for (int key = 0; key < rounds->keys; key++) {
        int value = rounds->observe(rounds, wire, key, why);
        if (value < 0)
            return false;
        state->read[state->reads++] = (struct access){key, value};
        found += value > 0;
    }
    int64_t size = wire_call(wire, "DBSIZE").integer;
    if (size != found)
        fprintf(why, "the server holds %lld keys, of round %ld only %d\n", (long long)size, rounds->number,
                found);
    return size == found;
}

/* Returns the round that the server's keys belong to, or -1 if it has none. */
static long find_round(struct wire *wire) {
    struct reply name = wire_call(wire, "RANDOMKEY");
    return name.kind == REPLY_BULK ? strtol(name.text + 1, NULL, 10) : -1;
}

/* Switches to the history of an earlier round. Returns false if recovering that round violates durability. */
static bool restore_round(struct recovery_check *recovery_check, long number, int64_t safe_ns, FILE *why) {
    struct rounds *rounds = recovery_check->rounds;
    if (number >= recovery_check->count) {
        fprintf(why, "the server holds keys of round %ld of %ld\n", number, recovery_check->count);
        return false;
    }
    struct past *past = &recovery_check->past[number];
    if (past->flushed_ns < safe_ns) {
        fprintf(why, "the server holds keys of round %ld of %ld, although its FLUSHALL was durable\n", number,
                recovery_check->count);
        return false;
    }
    free(rounds->txns);
    rounds->txns = past->txns;
    past->txns = NULL;
    rounds->keys = past->keys;
    rounds->number = number;
    return true;
}

bool recovery_check_run(struct recovery_check *recovery_check, struct wire *wire, FILE *why) {
    struct rounds *rounds = recovery_check->rounds;
    int64_t safe_ns = crash_end(rounds->options, wire);
    long number = find_round(wire);
    int count = rounds->txn_count;
    rounds->has_crash = true;
    mark_indeterminate(rounds);
    if (!recovery_check->is_finished && rounds->finish && !rounds->finish(rounds, wire, why))
        return false;
    if (number != rounds->number && (number >= 0 || recovery_check->is_flushing)) {
        drop_unobserved(rounds->txns, count);
        if (!check_history(rounds->txns, count, why))
            return false;
        if (number < 0)
            return true;
        if (!restore_round(recovery_check, number, safe_ns, why))
            return false;
    }
    if (!add_state(rounds, wire, safe_ns, why))
        return false;
    drop_unobserved(rounds->txns, count + 1);
    return check_history(rounds->txns, count + 1, why);
}
