/* intake.c: publishes a shard's passes, and keeps the debts of its connections.
 *
 * A debt lasts while the connection waits for a turn, for its own earlier replies, or for the other shards to learn of
 * its subscription. Only the last is sure to end. The earlier replies may be those of WAIT, so the others have a
 * deadline. A debt also covers some commands beyond those that were parsed when it began: a client that subscribes
 * three times in a row has its third command in the buffer, unparsed, while the first is announced. Subscriptions
 * do not count towards those, up to as many as Redis would read at once. */
#include "shards/request/waiting/intake.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"
#include "shards/runtime/yield.h"

enum {
    INTAKE_WATCHED_PASSES = 8192, /* a watch that is still needed then costs one wake-up */
    INTAKE_DEBT_MS = 20,
    INTAKE_DEBT_EXTRA_COMMANDS = 32,
    INTAKE_DEBT_SUBSCRIPTIONS = 640, /* 16 KiB of the shortest */
};

/* ---- publishing ---- */

/* Call after a sequentially consistent store (I4). */
static void intake_wake_waiters(struct intake *intake) {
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
    for (int rank = 0; rank < INTAKE_RANKS; rank++)
        if (intake->limits[rank] >= pass)
            atomic_store(&intake->quiet[rank], pass);
    intake_wake_waiters(intake);
}

static void intake_on_wake(struct io_sleep_watcher *watcher) {
    intake_raise_pass(CONTAINER_OF(watcher, struct intake, watcher));
}

void intake_init(struct shard *shard) {
    struct intake *intake = shard->intake;
    intake->shard = shard;
    intake->pass = 1;
    intake->watcher = (struct io_sleep_watcher){intake_on_sleep, intake_on_wake};
    link_init_head(&intake->debts);
}

/* ---- debts ---- */

static bool intake_is_waiting_in(const struct intake_conn *c, enum intake_rank rank) {
    return link_is_linked(&c->wait_link) && c->rank == rank;
}

static bool intake_is_subscribing(const struct intake_conn *c) {
    return c->conn->order.head < c->subscribed_position;
}

/* Returns true if the debt is over. Its deadline runs only while it waits for something that may never end (I3). */
static bool intake_review_debt(struct intake_conn *c) {
    const struct conn *conn = c->conn;
    if (conn->activity.commands >= c->debt_commands)
        return true;
    if (intake_is_subscribing(c) || intake_is_waiting_in(c, INTAKE_ANNOUNCER)) {
        c->debt_deadline_ms = 0;
        return false;
    }
    if (!conn->is_blocked || intake_is_waiting_in(c, INTAKE_OTHER))
        return true; /* the announcement has been routed */
    if (conn->blocked_client != NULL || conn->postponement != CONN_NOT_POSTPONED)
        return true; /* it would wait in Redis too */
    if (c->debt_deadline_ms == 0)
        c->debt_deadline_ms = conn->host->now_ms + INTAKE_DEBT_MS;
    return conn->host->now_ms >= c->debt_deadline_ms;
}

static void intake_set_limits(struct intake *intake) {
    uint64_t *limits = intake->limits;
    limits[INTAKE_ANNOUNCER] = limits[INTAKE_OTHER] = UINT64_MAX;
    LINK_FOR_EACH (const struct intake_conn, c, &intake->debts, debt_link) {
        limits[INTAKE_OTHER] = MIN_OF(limits[INTAKE_OTHER], c->debt_pass - 1);
        if (intake_is_subscribing(c) || !intake_is_waiting_in(c, INTAKE_ANNOUNCER))
            limits[INTAKE_ANNOUNCER] = MIN_OF(limits[INTAKE_ANNOUNCER], c->debt_pass - 1);
    }
}

void intake__begin_pass(struct shard *shard) {
    struct intake *intake = shard->intake;
    if (intake->passes_left == 0)
        intake->passes_left = INTAKE_WATCHED_PASSES;
    intake_set_limits(intake); /* that of an ended debt would hide the sleep */
    intake_raise_pass(intake);
    io_watch_sleep(shard->io, &intake->watcher);
}

void intake__end_pass(struct shard *shard) {
    struct intake *intake = shard->intake;
    intake->has_deadlines = false;
    LINK_FOR_EACH_SAFE (struct intake_conn, c, &intake->debts, debt_link) {
        if (intake_review_debt(c))
            link_remove(&c->debt_link);
        else
            intake->has_deadlines |= c->debt_deadline_ms != 0;
    }
    if (intake->passes_left == 0)
        return;
    intake_set_limits(intake);
    uint64_t pass = atomic_load_explicit(&intake->pass, memory_order_relaxed);
    /* The input of a stream that has just begun to receive is left to the next pass. */
    intake->received = io_has_new_receiver(shard->io) ? pass - 1 : pass;
    atomic_store_explicit(&intake->conn_count, (unsigned)shard->conn_count, memory_order_relaxed);
    for (int rank = 0; rank < INTAKE_RANKS; rank++) {
        uint64_t done = MIN_OF(intake->received, intake->limits[rank]);
        if (done > atomic_load_explicit(&intake->done[rank], memory_order_relaxed))
            atomic_store_explicit(&intake->done[rank], done, memory_order_release); /* I2 */
        if (done == pass)
            atomic_store_explicit(&intake->quiet[rank], pass, memory_order_release);
    }
    if (--intake->passes_left == 0) {
        intake_raise_pass(intake);
        atomic_store(&intake->is_watched, false);
    }
    baton_fence(&shard->baton); /* I4 */
    intake_wake_waiters(intake);
}

struct intake_conn *intake_conn_get(struct conn *conn) {
    struct intake_conn **c = &shard_conn_of(conn)->intake;
    if (*c == NULL) {
        *c = mem_zalloc(sizeof **c);
        (*c)->conn = conn;
    }
    return *c;
}

void intake_owe(struct shard *shard, struct conn *conn, int commands) {
    struct intake_conn *c = intake_conn_get(conn);
    if (link_is_linked(&c->debt_link))
        return;
    c->debt_pass = shard->intake->received + 1;
    c->debt_commands = conn->activity.commands + (uint64_t)commands + INTAKE_DEBT_EXTRA_COMMANDS;
    c->debt_subscriptions = 0;
    c->debt_deadline_ms = 0;
    link_push_back(&shard->intake->debts, &c->debt_link);
}

void intake_note_blocking(struct conn *conn) {
    if (shard_conn_of(conn)->intake != NULL)
        link_remove(&shard_conn_of(conn)->intake->debt_link);
}

void intake_note_subscribing(struct conn *conn) {
    struct intake_conn *c = shard_conn_of(conn)->intake;
    if (c == NULL)
        return;
    c->subscribed_position = conn->order.next;
    if (c->debt_subscriptions++ < INTAKE_DEBT_SUBSCRIPTIONS)
        c->debt_commands++;
}

void intake_note_moving(struct shard *shard, struct conn *conn) {
    link_remove(&intake_conn_get(conn)->wait_link);
    intake_owe(shard, conn, 0);
}

void intake_forget(struct conn *conn) {
    struct intake_conn *c = shard_conn_of(conn)->intake;
    if (c == NULL)
        return;
    link_remove(&c->debt_link);
    link_remove(&c->wait_link);
    mem_free(c);
    shard_conn_of(conn)->intake = NULL;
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

bool intake_is_up_to_date(const struct shard *shard) {
    return !intake_has_debts(shard) && shard->conn_count == intake_assigned_conns(shard) &&
           !io_has_new_receiver(shard->io);
}
