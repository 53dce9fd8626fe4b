/* intake.c: publishes a shard's passes, and reads those of others. */
#include "shards/request/waiting/intake.h"

#include "core/base/min_max.h"
#include "shards/request/waiting/intake_debt.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"
#include "shards/runtime/yield.h"

enum { INTAKE_WATCHED_PASSES = 8192 }; /* a watch that is still needed then costs one wake-up */

/* ---- publishing ---- */

/* Call after a sequentially consistent store (I4). Without news, two shards with debts would keep waking each other. */
static void intake_wake_waiters(struct intake *intake) {
    if (!intake->has_news)
        return;
    intake->has_news = false;
    const struct server *server = intake->shard->server;
    struct shard_set waiters = {{0}};
    for (unsigned word = 0; word * 64 < server->shard_count; word++)
        if (atomic_load(&intake->waiters[word]) != 0)
            waiters.words[word] = atomic_exchange(&intake->waiters[word], 0);
    SHARD_SET_FOR_EACH (index, &waiters)
        io_wake(server->shards[index]->io);
}

static void intake_raise_pass(struct intake *intake) {
    atomic_fetch_add(&intake->pass, 1); /* I1 */
    YIELD_POINT();
}

/* The shard's thread does not hold the baton in these two. */
static void intake_on_sleep(struct io_sleep_watcher *watcher) {
    struct intake *intake = CONTAINER_OF(watcher, struct intake, watcher);
    uint64_t pass = atomic_load_explicit(&intake->pass, memory_order_relaxed);
    for (int rank = 0; rank < INTAKE_RANKS; rank++) {
        if (intake->limits[rank] >= pass)
            atomic_store(&intake->quiet[rank], pass);
        intake->has_news |= intake->limits[rank] >= pass;
    }
    intake_wake_waiters(intake);
}

static void intake_on_wake(struct io_sleep_watcher *watcher) {
    intake_raise_pass(CONTAINER_OF(watcher, struct intake, watcher));
}

void intake_init(struct shard *shard) {
    struct intake *intake = shard->intake;
    intake->shard = shard;
    intake->pass = 1;
    intake->due_ns = INT64_MAX;
    intake->watcher = (struct io_sleep_watcher){intake_on_sleep, intake_on_wake};
    link_init_head(&intake->held);
    link_init_head(&intake->debts);
}

static void intake_set_limits(struct intake *intake) {
    for (enum intake_rank rank = 0; rank < INTAKE_RANKS; rank++)
        intake->limits[rank] = intake_debt_limit(intake->shard, rank);
    int64_t due_ns = intake_debt_due_ns(intake->shard);
    intake->has_news |= due_ns != atomic_load_explicit(&intake->due_ns, memory_order_relaxed);
    atomic_store_explicit(&intake->due_ns, due_ns, memory_order_release);
}

void intake__begin_pass(struct shard *shard) {
    struct intake *intake = shard->intake;
    if (intake->passes_left == 0)
        intake->passes_left = INTAKE_WATCHED_PASSES;
    intake_debt_find(shard);
    intake_set_limits(intake); /* that of an ended debt would hide the sleep */
    intake->previous_pass = atomic_load_explicit(&intake->pass, memory_order_relaxed);
    intake_raise_pass(intake);
    io_watch_sleep(shard->io, &intake->watcher);
}

void intake__end_pass(struct shard *shard) {
    struct intake *intake = shard->intake;
    intake_debt_find(shard);
    intake_debt_review(shard);
    if (intake->passes_left == 0)
        return;
    intake_set_limits(intake);
    uint64_t pass = atomic_load_explicit(&intake->pass, memory_order_relaxed);
    /* The input of a stream that has just begun to receive is left to the next iteration. */
    intake->received = io_has_new_receiver(shard->io) ? intake->previous_pass : pass;
    atomic_store_explicit(&intake->conn_count, (unsigned)shard->conn_count, memory_order_relaxed);
    for (int rank = 0; rank < INTAKE_RANKS; rank++) {
        uint64_t done = MIN_OF(intake->received, intake->limits[rank]);
        if (done > atomic_load_explicit(&intake->done[rank], memory_order_relaxed)) {
            atomic_store_explicit(&intake->done[rank], done, memory_order_release); /* I2 */
            intake->has_news = true;
        }
        if (done == pass)
            atomic_store_explicit(&intake->quiet[rank], pass, memory_order_release);
    }
    if (!intake_has_debts(shard) && --intake->passes_left == 0) {
        intake_raise_pass(intake);
        atomic_store(&intake->is_watched, false);
        intake->has_news = true;
    }
    baton_fence(&shard->baton); /* I4 */
    intake_wake_waiters(intake);
}

/* ---- observers ---- */

uint64_t intake_next_pass(const struct shard *observed) {
    return atomic_load(&observed->intake->pass) + 1;
}

/* The connections that a shard has or is about to get. */
static unsigned intake_assigned_conns(const struct shard *shard) {
    return atomic_load_explicit(&shard->server->loads->conns[shard->index], memory_order_relaxed);
}

bool intake_has_reached(struct shard *observed, enum intake_rank rank, uint64_t pass) {
    struct intake *intake = observed->intake;
    if (atomic_load(&intake->done[rank]) >= pass)
        return true;
    uint64_t quiet = atomic_load(&intake->quiet[rank]);
    YIELD_POINT();
    if (quiet != atomic_load(&intake->pass)) {
        if (!atomic_load(&intake->is_watched) && !atomic_exchange(&intake->is_watched, true))
            io_wake(observed->io);
        return false;
    }
    if (atomic_load_explicit(&intake->conn_count, memory_order_relaxed) != intake_assigned_conns(observed)) {
        io_wake(observed->io); /* a visitor may have freed a connection, which wakes nobody */
        return false;
    }
    if (io_has_input(observed->io))
        return false;
    YIELD_POINT();
    return quiet == atomic_load(&intake->pass); /* I1 */
}

void intake_request_wake(const struct shard *observer, struct shard *observed) {
    atomic_fetch_or(&observed->intake->waiters[observer->index / 64], UINT64_C(1) << observer->index % 64);
}

bool intake_is_up_to_date(struct shard *shard) {
    intake_debt_find(shard);
    return !intake_has_debts(shard) && shard->conn_count == intake_assigned_conns(shard) &&
           !io_has_new_receiver(shard->io);
}
