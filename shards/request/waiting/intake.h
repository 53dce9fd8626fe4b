/* intake.h: how far a shard has taken in what its clients have sent, for other shards to see.
 *
 * Some input changes what later commands of other clients do, and nobody waits for its reply: a disconnect, a
 * SUBSCRIBE, or a command that blocks. The last two *announce* a waiting client. Such input is *taken in* once it has
 * its place in the serial order. A command that must not overtake it waits for that (intake_wait.h).
 *
 * A shard takes input in *passes*, from the start of a poll until the commands that it has received are sent to their
 * owners. It publishes two things:
 *
 *   - The last pass whose input is all taken in. A pass that begins after some input has arrived receives it.
 *   - Whether it is *quiet*: between two passes or asleep, with everything taken in. If it then has no input in the
 *     kernel either (io_has_input), nobody needs to wait for it or to wake it.
 *
 * Publishing has a price, also in each sleep (io_watch_sleep). So a shard publishes only while it is *watched*:
 * for some thousand passes without debts after a shard has asked. Otherwise it seems to be in the middle of a pass.
 *
 * A connection whose announcement cannot take effect in the same pass has a *debt* (intake_debt.h), which keeps that
 * pass unfinished. An announcing connection may itself wait for the intake of others. To prevent a cycle, it waits in
 * a lower *rank*, in which the debts of such waiting connections do not count. Instead it waits until no debt is *due*
 * before its own input arrived, so a shard also publishes when its first debt is due.
 *
 *   I1  A shard receives only within a pass. It raises `pass` before it asks the kernel, so an observer that finds no
 *       input in the kernel and then the same `pass` has missed none that io_has_input can show.
 *   I2  done[rank] never falls, and does not rise to the pass of a debt that counts in the rank.
 *   I3  A debt ends by a deadline, unless it waits for something that cannot depend on a client.
 *   I4  A waiter sets its bit and then looks again, and the shard publishes and then looks at the bits. Both use
 *       sequentially consistent operations, so one sees the other.
 *
 * Functions are for the shard's own thread unless noted. */
#pragma once

#include "shards/runtime/shard.h"

enum intake_rank { INTAKE_ANNOUNCER, INTAKE_OTHER, INTAKE_RANKS };

/* One per shard. The fields are private. */
struct intake {
    /* Any thread. */
    alignas(CACHE_LINE_BYTES) atomic_bool is_watched;
    atomic_uint conn_count; /* the shard's connections at the end of its last pass */
    _Atomic uint64_t pass;
    _Atomic uint64_t done[INTAKE_RANKS];
    _Atomic uint64_t quiet[INTAKE_RANKS]; /* equals `pass` while the shard is quiet */
    _Atomic int64_t due_ns;               /* intake_debt_due_ns; stored before `done` and `quiet` */
    alignas(
        CACHE_LINE_BYTES) _Atomic uint64_t waiters[SHARD_SET_WORDS]; /* shards to wake at the next change */

    /* The shard's own thread. Any holder of the baton may add or remove a debt. */
    alignas(CACHE_LINE_BYTES) struct shard *shard;
    unsigned passes_left;          /* until the watch ends; 0: the shard does not publish */
    uint64_t previous_pass;        /* the last of the previous iteration; a sleep begins a second pass */
    uint64_t received;             /* what `done` would be without debts */
    uint64_t limits[INTAKE_RANKS]; /* what the debts allowed `done` to be when a pass began or ended */
    bool has_news;                 /* something has been published since the waiters were last woken */
    bool has_deadlines;            /* some debt had one at the end of the last pass */
    bool awaits_replicas;          /* see intake_set_awaits_replicas */
    struct link held;              /* struct intake_conn that may need a debt */
    struct link debts;             /* those that have one */
    struct io_sleep_watcher watcher;
};

void intake_init(struct shard *shard);

/* Says whether replies wait for the acknowledgements of replicas, which may never come (I3). For the baton holder. */
static inline void intake_set_awaits_replicas(struct shard *shard, bool awaits) {
    shard->intake->awaits_replicas = awaits;
}

/* ---- the event loop ---- */

void intake__begin_pass(struct shard *shard);
void intake__end_pass(struct shard *shard);

/* Call before the iteration's poll. */
static inline void intake_begin_pass(struct shard *shard) {
    if (UNLIKELY(atomic_load_explicit(&shard->intake->is_watched, memory_order_relaxed)))
        intake__begin_pass(shard);
}

static inline bool intake_has_debts(const struct shard *shard) {
    return UNLIKELY(!link_is_empty(&shard->intake->debts));
}

/* True while a debt may end without any event, so that the shard must not sleep for long. */
static inline bool intake_has_deadlines(const struct shard *shard) {
    return intake_has_debts(shard) && shard->intake->has_deadlines;
}

/* Call when the commands that the poll has received are sent to their owners. */
static inline void intake_end_pass(struct shard *shard) {
    if (UNLIKELY(shard->intake->passes_left != 0) || intake_has_debts(shard))
        intake__end_pass(shard);
}

/* ---- other shards; on the observer's own thread ---- */

/* The first pass that is sure to receive all input that has reached the shard so far. */
uint64_t intake_next_pass(const struct shard *observed);

/* True if the shard has finished `pass`, or has nothing to take in. Otherwise it will get there. */
bool intake_has_reached(struct shard *observed, enum intake_rank rank, uint64_t pass);

/* When the shard's first debt is due, or INT64_MAX. It covers the passes for which intake_has_reached was true. */
static inline int64_t intake_due_ns(const struct shard *observed) {
    return atomic_load(&observed->intake->due_ns);
}

/* Has the observer woken once, when one of these two results may have changed. Ask again before sleeping. */
void intake_request_wake(const struct shard *observer, struct shard *observed);

/* True if the calling shard has itself nothing left to take in, apart from the input that it is dispatching. */
bool intake_is_up_to_date(struct shard *shard);
