/* run.h: the *run*, which says what a shard is working for, and under which conditions.
 *
 * Code far below a handler must know whose push it sends, where an effect goes and whether it may evict. It reads
 * shard->run, which is never NULL. Between requests, and for a plain command, that is shard->base_run.
 *
 * Each other way to run a request (plan.h) enters a run of its own, which begins as a copy of the current one. It sets
 * the fields that differ, and leaving the run restores them all. A request on several stopped shards enters a run on
 * each of them.
 *
 *   I1  Runs nest, and only the functions of this file assign shard->run.
 *   I2  Only the innermost run is read or changed. A change ends with that run, so results do not belong here.
 *
 * A run borrows all that it points to, and must not move while it is entered. The caller holds the shard's baton. */
#pragma once

#include "core/base/attr.h"
#include "shards/runtime/request.h"

/* Where a handler finds its keys. call_run passes that on in its struct exec. */
enum run_keys : uint8_t {
    RUN_KEYS_LOCAL,    /* in the shard's own databases */
    RUN_KEYS_READY,    /* there too, but a woken command sees only lent->only_key */
    RUN_KEYS_LENT,     /* in `lent` */
    RUN_KEYS_BORROWED, /* in `lent`, which grows on demand; `undo` covers the whole request */
    RUN_KEYS_ALL,      /* in the `engines` of their owners, whose batons this thread holds */
};

struct run {
    struct run *outer; /* private */
    /* The request whose handler is running, or NULL. call_run sets it in place, to spare each command a run. While it
     * is set, no other key's value leaves RAM to make room (eviction_must_keep_values). */
    const struct request *request;
    const struct blob_list *arg_blobs; /* of the arguments that are being routed or run; may be NULL */
    enum run_keys keys;
    struct lent_set *lent;
    struct engine *const *engines; /* by shard index */
    /* The key locks of a request that had to wait for them, or NULL. Later requests have then overtaken it, so it may
     * neither use, expire nor evict other keys, unless this is the shard lock. */
    const struct lock_waiter *holder;
    struct effect_reservation *reservation; /* where effects go; NULL: to the end of the logs */
    /* The undo log of an attempt, a guard, or NULL. While it is set, nothing is evicted, compressed or indexed, and
     * events, invalidations, changes of watched keys and an attempt's log lines are held (undo_log.h). */
    struct undo *undo;
    struct stats_undo *stats_undo;       /* if set, receives an entry for each command that is counted */
    struct nested_memory *nested_memory; /* what the running script or EXEC may add, or NULL */
    /* The coordinator of the global transaction that holds the baton, or NULL. Pushes then go straight to other shards'
     * connections. `request`, `undo` and `nested_memory` are in the coordinator's run (shard_runner). */
    struct shard *stopped_by;
    struct push_cause cause; /* the command that the shard works for, if not `request`; else all zero */
    /* The command at whose place blocked clients are served, or all zero (event_order.h). */
    struct push_cause waker;
    bool is_waker_pipelined;
    /* The shards of a transaction that serves them, or NULL. It hands events to those directly, because the events of a
     * chain of moves come from several, and those of the subscribers' own shard would overtake its inbox. */
    const struct shard_set *serving_shards;
};

/* Makes `run` a copy of the innermost run, and then the innermost. `innermost` is &shard->run. */
static inline void run_enter(struct run **innermost, struct run *run) {
    *run = **innermost;
    run->outer = *innermost;
    *innermost = run;
}

static inline void run_leave(struct run **innermost, const struct run *run) {
    dcheck(*innermost == run); /* I1 */
    *innermost = run->outer;
}

/* Exchanges all the shard's runs with those of a fiber, which has a base run of its own. Returns the previous ones. */
static inline struct run *run_switch(struct run **innermost, struct run *next) {
    struct run *previous = *innermost;
    *innermost = next;
    return previous;
}
