/* txn_borrow.h: runs a request that finds out its keys as it goes, and borrows each when it first needs it.
 *
 *   EVAL "local id = redis.call('INCR', KEYS[1]) return redis.call('SET', 'job:' .. id, ARGV[1])" 1 ids text
 *
 *   owner of ids      coordinator        owner of job:7
 *       <---- ask ----------+                              the declared keys that earlier calls have used
 *       ----- grant ------> INCR
 *                           +------- ask ------>           the script is suspended; the shard serves other clients
 *                       SET <------ grant ------
 *       <---- place --------+------- place ---->           one multicast: the request's place in the serial order
 *                           +<--- all are placed
 *       <-- entry, effects -+-- entry, effects ->          as after any lending (txn_lend.h)
 *
 * The request, a *borrower*, runs on its coordinator, on a fiber and under an undo log. Other requests run on all
 * shards meanwhile. It commits unless one of them has recalled a key that it has used (loan.h). Otherwise it is rolled
 * back and retried (txn_retry.h).
 *
 * A borrower is a script, a function, a SORT with patterns, or an EXEC with one of these. Its connection must not route
 * a later command until it has a reply. The caller holds the coordinator's baton. */
#pragma once

#include "core/base/dynarray.h"
#include "core/base/link.h"
#include "shards/execute/txn/borrow_hints.h"
#include "shards/runtime/request.h"
#include "shards/runtime/task.h"

struct fiber;
struct key_list;
struct retry_needs;
struct shard;
struct txn_borrow;

enum {
    TXN_BORROW_KEYS_MAX = 4096, /* a request that needs more stops all shards, which is cheaper then */
    TXN_BORROW_ACTIVE_MAX = 32, /* further borrowers of one coordinator wait, without any key */
};

/* The borrowers that a shard coordinates. */
struct txn_borrowers {
    struct link charging;  /* borrowers that wait for their charge (borrow_budget.h) */
    struct task poll;      /* checks those, since other shards give back their charges silently */
    struct link starting;  /* borrowers without a fiber */
    struct link ready;     /* borrowers that can continue */
    unsigned active_count; /* borrowers with a fiber */
    uint64_t last_age;
    uint64_t config_version; /* counts the configurations that the shard has had */
    int64_t told_us;         /* the latest time that told_times.h needs from a request that does not borrow */
    struct DYNARRAY(struct fiber *) idle_fibers;
    struct borrow_hints hints;
};

void txn_borrow_init(struct txn_borrowers *all);
void txn_borrow_deinit(struct txn_borrowers *all);

/* Call when the shard gets a new configuration. The borrowers that have begun under the old one are then retried. */
void txn_borrow_configure(struct txn_borrowers *all);

/* Frees the idle fibers, except for one. */
void txn_borrow_trim(struct txn_borrowers *all);

static inline bool txn_borrow_has_spare_fibers(const struct txn_borrowers *all) {
    return all->idle_fibers.count > 1;
}

struct txn_borrow_options {
    uint64_t subject;          /* see escalations.h */
    uint64_t hint_id;          /* see borrow_hints.h */
    struct retry_needs *needs; /* of a retry, whose keys are taken; else NULL */
    /* Calls fiber_suspend, and keeps the state of the running script from other commands meanwhile. Returns false if
     * the request cannot go on, whether or not it has been suspended. */
    bool (*suspend)(struct shard *shard, struct fiber *fiber);
    size_t (*script_bytes)(
        const struct shard *shard); /* what the running script would keep meanwhile, if any */
};

/* Copies the request, which starts in txn_borrow_run_due. */
void txn_borrow_begin(struct shard *shard, const struct request *request, struct txn_borrow_options options);

/* True if txn_borrow_run_due has work. */
static inline bool txn_borrow_is_due(const struct txn_borrowers *all) {
    return !link_is_empty(&all->ready);
}

/* Continues the borrowers that are ready, for one slice (turn.h). Call it on the shard's own thread, with an empty
 * outbox. Push the outbox afterwards, before the inbox is processed. */
void txn_borrow_run_due(struct shard *shard);

/* ---- from inside the borrower, whose attempt has failed if these return false ---- */

/* Returns once the borrower has all these keys, and marks them as used. */
bool txn_borrow_use_keys(struct txn_borrow *borrower, const struct key_list *keys) ATTR_MUST_USE;

/* Checks for recalls. A long script calls it regularly, because it holds up other requests, and may be looping because
 * of what it has seen ahead of them. */
bool txn_borrow_check(struct txn_borrow *borrower) ATTR_MUST_USE;

/* Call before TIME runs. */
void txn_borrow_note_time(struct txn_borrow *borrower);

/* Call between two commands that need not have the same time, before the clock advances. The attempt may fail. */
void txn_borrow_release_time(struct txn_borrow *borrower);
