/* solo.c: the queue of solos on each shard. solo.h has the steps.
 *
 * A request that was admitted before the gate closed may still need a new place in the serial order (txn_retry.h). The
 * gate postpones such retries too, but only from the grant on, and a shard grants only when it runs no borrower.
 * Otherwise a series of solos could make one borrower fail for ever.
 *
 *   I1  A shard's gate is closed only for the first part of its queue.
 *   I2  A shard grants only with an empty outbox. The last grant's message thus follows every command that any shard
 *       has routed before it closed its gate (delivery.h).
 *   I3  The coordinator alone uses the connection, and holds an in_flight reference until all shards have let go.
 *   I4  Between two solos, each waiting client has one turn. */
#include "shards/frontend/route/solo.h"

#include "core/base/mem.h"
#include "shards/execute/txn/txn_borrow.h"
#include "shards/execute/txn/txn_counters.h"
#include "shards/execute/txn/txn_retry.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"

/* The state of a solo on one shard. */
struct solo_part {
    struct callback arrival, release;
    struct link link; /* in solo_queue.parts */
    struct solo *solo;
    bool is_granted;
};

struct solo {
    unsigned coordinator;
    atomic_uint ungranted, unreleased; /* parts; the shard that takes one to 0 sends the message */
    struct message granted, released;

    /* The coordinator's (I3). The solo has been given up unless shard_conn.solo points to it. */
    struct conn *conn;
    struct shard_conn_stretch stretch;
    uint64_t granted_ticks; /* with is_running */
    bool is_running;        /* all shards have granted */
    bool is_ending;

    struct solo_part parts[];
};

/* ---- on each shard ---- */

static struct solo_part *solo_first_part(const struct shard *shard) {
    return LINK_FIRST(struct solo_part, &shard->solos->parts, link);
}

/* Returns true if this shard is the last to count down. */
static bool solo_count_down(struct shard *shard, atomic_uint *count) {
    shard_send_collected(shard);
    YIELD_POINT();
    return atomic_fetch_sub(count, 1) == 1;
}

/* Step 2. `finished_iteration` is the last one in which this shard has resumed its connections. */
static void solo_try_grant(struct shard *shard, uint64_t finished_iteration) {
    if (!solo_has_work(shard) || solo_first_part(shard)->is_granted)
        return;
    if (finished_iteration < shard->solos->waiters_iteration) { /* I4 */
        atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
        return;
    }
    struct solo_part *part = solo_first_part(shard);
    part->is_granted = shard->borrowers->active_count == 0 && !client_pause_delays_solos(shard);
    client_pause_set_solo(shard, part->is_granted ? CLIENT_PAUSE_SOLO_GRANTED : CLIENT_PAUSE_SOLO_ASKED);
    if (part->is_granted && solo_count_down(shard, &part->solo->ungranted))
        shard_send(shard, part->solo->coordinator, &part->solo->granted);
}

/* Like solo_try_grant, from a message. The current iteration may not have resumed the connections yet. */
static void solo_try_grant_early(struct shard *shard) {
    if (shard_set_is_empty(&shard->outbox.filled)) /* I2; otherwise solo_run follows */
        solo_try_grant(shard, shard->iteration - (shard->iteration != 0));
}

static void solo_on_arrival(struct shard *shard, struct callback *arrival) {
    link_push_back(&shard->solos->parts, &CONTAINER_OF(arrival, struct solo_part, arrival)->link);
    solo_try_grant_early(shard);
}

static void solo_open_gate(struct shard *shard) {
    if (conn_suspend_has_any(shard, SUSPEND_SOLO) || txn_retry_has_postponed(shard) ||
        shard->primary_conn != NULL || shard->engine.is_replica) {
        shard->solos->waiters_iteration = shard->iteration + 1;
        client_pause_recheck_retries(shard); /* wakes the shard */
    }
    client_pause_set_solo(shard, CLIENT_PAUSE_NO_SOLO);
}

static void solo_on_release(struct shard *shard, struct callback *release) {
    struct solo_part *part = CONTAINER_OF(release, struct solo_part, release);
    struct solo *solo = part->solo;
    if (part == solo_first_part(shard)) /* I1 */
        solo_open_gate(shard);
    link_remove(&part->link);
    if (solo_count_down(shard, &solo->unreleased))
        shard_send(shard, solo->coordinator, &solo->released);
    solo_try_grant_early(shard);
}

/* ---- on the coordinator ---- */

static bool solo_is_wanted(const struct solo *solo) {
    return shard_conn_of(solo->conn)->solo == solo;
}

static void solo_on_granted(struct shard *shard, struct message *message) {
    struct solo *solo = CONTAINER_OF(message, struct solo, granted);
    solo->is_running = true;
    solo->granted_ticks = cycles_now();
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
    if (!solo_is_wanted(solo) || solo->conn->close_asap)
        return;
    turn_reset_excess(&shard_conn_of(solo->conn)->turn);
    link_remove(&solo->conn->paused_link);
    conn_resume_soon(solo->conn);
}

static void solo_on_released([[maybe_unused]] struct shard *shard, struct message *message) {
    struct solo *solo = CONTAINER_OF(message, struct solo, released);
    conn_release(solo->conn, 1); /* I3 */
    mem_free(solo);
}

void solo_begin(struct shard *shard, struct conn *conn, const struct shard_conn_stretch *stretch) {
    dcheck(shard_conn_of(conn)->solo == NULL);
    unsigned count = shard->server->shard_count;
    struct solo *solo = mem_zalloc_uncounted(sizeof *solo + count * sizeof *solo->parts);
    solo->coordinator = shard->index;
    atomic_init(&solo->ungranted, count);
    atomic_init(&solo->unreleased, count);
    solo->granted.run = solo_on_granted;
    solo->released.run = solo_on_released;
    solo->conn = conn;
    solo->stretch = *stretch;
    for (unsigned i = 0; i < count; i++) {
        solo->parts[i] =
            (struct solo_part){.arrival = {solo_on_arrival}, .release = {solo_on_release}, .solo = solo};
        outbox_add_callback(shard, i, &solo->parts[i].arrival, i, 0);
    }
    conn->in_flight++; /* I3 */
    shard_conn_of(conn)->solo = solo;
    shard->engine.counters[COUNTER_solo_pipelines]++;
    conn_suspend(conn, SUSPEND_SOLOIST);
}

bool solo_includes(const struct conn *conn, const struct conn_request *parsed) {
    const struct solo *solo = shard_conn_of(conn)->solo;
    return UNLIKELY(solo != NULL) && conn_input_offset_after(conn, parsed) <= solo->stretch.last_offset;
}

bool solo_postpone(const struct shard *shard, struct conn *conn) {
    if (shard_conn_of(conn)->solo->is_running)
        return false;
    if (busy_is_any(shard->server)) { /* the command gets BUSY */
        shard_conn_of(conn)->solo = NULL;
        return false;
    }
    conn_suspend(conn, SUSPEND_SOLOIST);
    return true;
}

/* True if the last command has its place in the serial order. */
static bool solo_is_complete(const struct solo *solo) {
    const struct conn *conn = solo->conn;
    return conn_input_offset(conn) >= solo->stretch.last_offset &&
           (!solo->stretch.is_last_late || !conn_is_before_wait_position(conn) ||
            reply_order_is_filled(&conn->order, conn->wait_position - 1));
}

static bool solo_is_slow(const struct shard *shard, const struct solo *solo) {
    if (!solo->is_running)
        return false;
    return turn_is_overlong(shard, cycles_now() - solo->granted_ticks) ||
           (!solo->stretch.has_few_commands && turn_has_proved_slow(shard, &shard_conn_of(solo->conn)->turn));
}

static bool solo_is_over(const struct shard *shard, const struct solo *solo) {
    const struct conn *conn = solo->conn;
    return !solo_is_wanted(solo) || conn_is_closing(conn) || conn->blocked_client != NULL ||
           conn->postponement != CONN_NOT_POSTPONED || solo_is_complete(solo) || solo_is_slow(shard, solo);
}

/* Step 3. */
static void solo_end(struct shard *shard, struct solo *solo) {
    struct shard_conn *state = shard_conn_of(solo->conn);
    if (solo_is_wanted(solo)) {
        state->solo = NULL;
        if (solo_is_slow(shard, solo) && conn_input_offset(solo->conn) < solo->stretch.last_offset)
            turn_note_slow(shard, &state->turn);
    }
    solo->is_ending = true;
    for (unsigned i = 0; i < shard->server->shard_count; i++)
        outbox_add_callback(shard, i, &solo->parts[i].release, i, 0);
    outbox_push(shard);
    outbox_notify(shard);
}

bool solo_needs_polling(const struct shard *shard) {
    const struct solo_part *part = solo_first_part(shard);
    return !part->is_granted || (part->solo->coordinator == shard->index && part->solo->is_running);
}

void solo_run(struct shard *shard) {
    shard_assert_own_thread(shard);
    dcheck(shard_set_is_empty(&shard->outbox.filled)); /* I2 */
    solo_try_grant(shard, shard->iteration);
    struct solo *solo = solo_first_part(shard)->solo;
    if (solo->coordinator == shard->index && !solo->is_ending && solo_is_over(shard, solo))
        solo_end(shard, solo);
}
