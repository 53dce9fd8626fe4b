/* solo.c: the queue of solos on each shard. solo.h has the steps.
 *
 * A request that was admitted before the gate closed may still need a new place in the serial order (txn_retry.h). The
 * gate postpones such retries too, but only from the grant on, and a shard grants only when it runs no borrower.
 * Otherwise a series of solos could make one borrower fail for ever.
 *
 * In a round of a shared solo, each shard makes a whole pass over its input. The rounds end with one that changes
 * nothing. So a subscription that has arrived before another takes effect no later, and no write comes between them in
 * the wrong order.
 *
 *   I1  A shard's gate is closed only for the first part of its queue.
 *   I2  A shard grants only with an empty outbox. The last grant's message thus follows every command that any shard
 *       has routed before it closed its gate (delivery.h).
 *   I3  The coordinator alone uses the connection, and holds an in_flight reference until all shards have let go.
 *   I4  Between two solos, each waiting client has one turn. While other shards wait for this one's intake, its clients
 *       get as much time as the last solo had. A pipeline of many waits would otherwise take one step per solo.
 *   I5  A solo does not end while its barrier or a round is under way. */
#include "shards/frontend/route/solo.h"

#include "core/base/mem.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/command/txn_counters.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/txn/txn_borrow.h"
#include "shards/frontend/route/event_topics.h"
#include "shards/frontend/route/route.h"
#include "shards/pubsub/event_order.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/request/waiting/intake.h"
#include "shards/runtime/barrier.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"

enum { SOLO_ROUNDS_MAX = 4 }; /* bounds a shared solo while clients subscribe all the time */

enum solo_step { SOLO_ASKED, SOLO_AWAITS_SHARDS, SOLO_RUNNING, SOLO_ENDING };

/* The state of a solo on one shard. */
struct solo_part {
    struct callback arrival, release;
    struct message round;
    struct link link; /* in solo_queue.parts */
    struct solo *solo;
    bool is_granted;
};

struct solo {
    unsigned coordinator;
    unsigned first_shard, part_count; /* all shards, or only the coordinator */
    bool is_shared;
    atomic_uint ungranted, in_round, unreleased; /* parts; the shard that takes one to 0 sends the message */
    struct message granted, round_ended, released;
    atomic_bool has_changes; /* in the current round */
    uint64_t run_ticks;      /* how long it has run; constant from SOLO_ENDING on */

    /* The coordinator's (I3). A connection's solo has been given up unless shard_conn.solo points to it. */
    struct conn *conn;
    struct shard_conn_stretch stretch;
    bool is_throttled; /* conn_pipeline.is_throttled */
    enum solo_step step;
    uint64_t granted_ticks; /* 0: it has not begun to run */
    unsigned round_count;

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

static void solo_stay_awake(struct shard *shard) {
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* True if some connection will go on soon without a solo. */
static bool solo_has_rival(const struct shard *shard) {
    return shard->outbox.outstanding != 0 || !link_is_empty(&shard->resume) ||
           turn_has_waiting(&shard->turns) || !link_is_empty(&shard->pubsub->announcing);
}

/* True while the clients that have waited for the last solo go first (I4). */
static bool solo_yields(struct shard *shard, uint64_t finished_iteration) {
    if (finished_iteration < shard->solos->waiters_iteration) {
        solo_stay_awake(shard);
        return true;
    }
    uint64_t now_ticks = intake_has_debts(shard) && solo_has_rival(shard) ? cycles_now() : UINT64_MAX;
    if (now_ticks >= shard->solos->rest_end_ticks)
        return false;
    if (!turn_is_slice_over(shard, now_ticks, shard->solos->rest_end_ticks))
        solo_stay_awake(shard);
    return true;
}

/* A subscription that is being announced would take effect in the middle of the solo. */
static bool solo_may_grant(const struct shard *shard) {
    return shard->borrowers->active_count == 0 && link_is_empty(&shard->pubsub->announcing) &&
           !client_pause_delays_solos(shard);
}

/* Step 2. `finished_iteration` is the last one in which this shard has resumed its connections. */
static void solo_try_grant(struct shard *shard, uint64_t finished_iteration) {
    if (!solo_has_work(shard) || solo_first_part(shard)->is_granted || solo_yields(shard, finished_iteration))
        return;
    struct solo_part *part = solo_first_part(shard);
    shard->solos->rest_end_ticks = 0;
    part->is_granted = solo_may_grant(shard);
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
    struct solo_part *part = CONTAINER_OF(arrival, struct solo_part, arrival);
    link_push_back(&shard->solos->parts, &part->link);
    shard->solos->shared_count += part->solo->is_shared && part->solo->coordinator != shard->index;
    solo_try_grant_early(shard);
}

static void solo_on_round(struct shard *shard, [[maybe_unused]] struct message *round) {
    event_order_flush(shard);
    shard->solos->round_end = shard->iteration + 2; /* the next poll may be over already */
    shard->pubsub->is_still = true;
    conn_suspend_end(shard, SUSPEND_SOLOIST);
    solo_stay_awake(shard);
}

static void solo_try_leave_round(struct shard *shard) {
    if (shard->iteration < shard->solos->round_end) {
        solo_stay_awake(shard);
        return;
    }
    struct solo *solo = solo_first_part(shard)->solo;
    shard->solos->round_end = 0;
    shard->pubsub->is_still = false;
    if (solo_count_down(shard, &solo->in_round))
        shard_send(shard, solo->coordinator, &solo->round_ended);
}

static void solo_open_gate(struct shard *shard, const struct solo *solo) {
    if (conn_suspend_has_any(shard, SUSPEND_SOLO) || txn_retry_has_postponed(shard) ||
        shard->primary_conn != NULL || shard->engine.is_replica) {
        shard->solos->waiters_iteration = shard->iteration + 1;
        shard->solos->rest_end_ticks = cycles_now() + solo->run_ticks;
        client_pause_recheck_retries(shard); /* wakes the shard */
    }
    client_pause_set_solo(shard, CLIENT_PAUSE_NO_SOLO);
}

static void solo_on_release(struct shard *shard, struct callback *release) {
    struct solo_part *part = CONTAINER_OF(release, struct solo_part, release);
    struct solo *solo = part->solo;
    if (part == solo_first_part(shard)) /* I1 */
        solo_open_gate(shard, solo);
    if (solo->is_shared && --shard->solos->shared_count == 0 &&
        conn_suspend_has_any(shard, SUSPEND_SOLOIST)) {
        conn_suspend_end(shard, SUSPEND_SOLOIST); /* those that have come too late ask again */
        solo_stay_awake(shard);
    }
    link_remove(&part->link);
    if (solo_count_down(shard, &solo->unreleased))
        shard_send(shard, solo->coordinator, &solo->released);
    solo_try_grant_early(shard);
}

/* ---- on the coordinator ---- */

static bool solo_is_wanted(const struct solo *solo) {
    return shard_conn_of(solo->conn)->solo == solo;
}

/* Suspends the connection until a solo runs. That depends on no client, so its debts do not expire (intake_debt.h). */
static void solo_suspend(struct conn *conn) {
    conn_suspend(conn, SUSPEND_SOLOIST);
    conn->is_waiting_for_turn = true;
}

static void solo_begin_round(struct shard *shard, struct solo *solo) {
    struct message *messages[SHARDS_MAX];
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        solo->parts[i].round = (struct message){.run = solo_on_round};
        messages[i] = &solo->parts[i].round;
    }
    solo->round_count++;
    atomic_store(&solo->in_round, shard->server->shard_count);
    delivery_broadcast(shard, messages);
}

static void solo_on_round_ended(struct shard *shard, struct message *message) {
    struct solo *solo = CONTAINER_OF(message, struct solo, round_ended);
    if (atomic_exchange(&solo->has_changes, false) && solo->round_count < SOLO_ROUNDS_MAX) {
        solo_begin_round(shard, solo);
        return;
    }
    solo->step = SOLO_RUNNING;
    solo_stay_awake(shard);
}

/* barrier_ops.on_done */
static void solo_start(struct shard *shard, void *ctx) {
    struct solo *solo = ctx;
    solo->granted_ticks = cycles_now();
    if (solo->is_shared) {
        solo_begin_round(shard, solo);
        return;
    }
    if (solo->step == SOLO_AWAITS_SHARDS)
        event_order_flush(shard);
    solo->step = SOLO_RUNNING;
    solo_stay_awake(shard);
    if (!solo_is_wanted(solo) || solo->conn->close_asap)
        return;
    turn_reset_excess(&shard_conn_of(solo->conn)->turn);
    link_remove(&solo->conn->paused_link);
    conn_resume_soon(solo->conn);
}

static void solo_on_granted(struct shard *shard, struct message *message) {
    static const struct barrier_ops ops = {.on_done = solo_start, .passing = LOCK_PASS_TO_LIST};
    struct solo *solo = CONTAINER_OF(message, struct solo, granted);
    if (solo->step == SOLO_ENDING)
        return;
    if (!solo->is_shared && !event_topics_matter(shard)) {
        solo_start(shard, solo);
        return;
    }
    solo->step = SOLO_AWAITS_SHARDS;
    barrier_broadcast(shard, &ops, solo);
}

static void solo_on_released([[maybe_unused]] struct shard *shard, struct message *message) {
    struct solo *solo = CONTAINER_OF(message, struct solo, released);
    conn_release(solo->conn, 1); /* I3 */
    mem_free(solo);
}

static struct solo *solo_new(struct shard *shard, struct conn *conn, unsigned first_shard, unsigned count) {
    struct solo *solo = mem_zalloc_uncounted(sizeof *solo + count * sizeof *solo->parts);
    solo->coordinator = shard->index;
    solo->first_shard = first_shard;
    solo->part_count = count;
    solo->is_throttled = conn->host->window.pipeline->is_throttled;
    atomic_init(&solo->ungranted, count);
    atomic_init(&solo->unreleased, count);
    solo->granted.run = solo_on_granted;
    solo->round_ended.run = solo_on_round_ended;
    solo->released.run = solo_on_released;
    solo->conn = conn;
    for (unsigned i = 0; i < count; i++)
        solo->parts[i] =
            (struct solo_part){.arrival = {solo_on_arrival}, .release = {solo_on_release}, .solo = solo};
    conn->in_flight++; /* I3; for a shared solo too, so that a shutdown waits for it */
    shard->engine.counters[COUNTER_solo_pipelines]++;
    return solo;
}

/* Step 1. */
static struct solo *solo_ask(struct shard *shard, struct conn *conn, bool is_shared) {
    struct solo *solo = solo_new(shard, conn, 0, shard->server->shard_count);
    solo->is_shared = is_shared;
    for (unsigned i = 0; i < solo->part_count; i++)
        outbox_add_callback(shard, i, &solo->parts[i].arrival, i, 0);
    shard->solos->shared_count += is_shared;
    return solo;
}

void solo_begin(struct shard *shard, struct conn *conn, const struct shard_conn_stretch *stretch) {
    struct solo *solo = shard_conn_of(conn)->solo = solo_ask(shard, conn, false);
    solo->stretch = *stretch;
    solo_suspend(conn);
}

/* The open gate shows that this shard has granted no solo, so none of those in its queue is running. */
void solo_begin_local(struct shard *shard, struct conn *conn, const struct shard_conn_stretch *stretch) {
    if (!client_pause_try_grant_solo(shard))
        return;
    struct solo *solo = shard_conn_of(conn)->solo = solo_new(shard, conn, shard->index, 1);
    solo->stretch = *stretch;
    solo->step = SOLO_RUNNING;
    solo->granted_ticks = cycles_now();
    solo->parts->is_granted = true;
    link_push_front(&shard->solos->parts, &solo->parts->link); /* I1 */
    turn_reset_excess(&shard_conn_of(conn)->turn);
}

bool solo_is_throttled(const struct conn *conn) {
    return shard_conn_of(conn)->solo->is_throttled;
}

bool solo_includes(const struct conn *conn, const struct conn_request *parsed) {
    const struct solo *solo = shard_conn_of(conn)->solo;
    return UNLIKELY(solo != NULL) && conn_input_offset_after(conn, parsed) <= solo->stretch.last_offset;
}

/* A trial can prove slow only by what has come back. Returns true after making it wait for a full owner. */
static bool solo_awaits_timings(const struct shard *shard, struct conn *conn) {
    if (!turn_awaits_owner(shard, conn) || reply_order_is_idle(&conn->order))
        return false;
    conn->wait_position = conn->order.next;
    return true;
}

bool solo_postpone(const struct shard *shard, struct conn *conn) {
    const struct solo *solo = shard_conn_of(conn)->solo;
    if (solo->step == SOLO_RUNNING)
        return solo->stretch.unmeasured != 0 && solo_awaits_timings(shard, conn);
    if (busy_is_any(shard->server)) { /* the command gets BUSY */
        shard_conn_of(conn)->solo = NULL;
        return false;
    }
    solo_suspend(conn);
    return true;
}

void solo_note_late(struct conn *conn, const struct conn_request *parsed) {
    struct solo *solo = shard_conn_of(conn)->solo;
    if (solo != NULL && conn_input_offset_after(conn, parsed) == solo->stretch.last_offset)
        solo->stretch.is_last_late = true;
}

/* A round takes all subscriptions, so that it does not divide a pipeline of them. */
bool solo_exempts(const struct shard *shard, const struct conn *conn, const struct conn_request *parsed) {
    return solo_includes(conn, parsed) || event_topics_may_change(shard, conn, parsed) ||
           (shard->solos->round_end != 0 && route_is_push(parsed->command));
}

bool solo_postpone_change(struct shard *shard, struct conn *conn, const struct conn_request *parsed) {
    if (!event_topics_may_change(shard, conn, parsed) || busy_is_any(shard->server))
        return false;
    if (!reply_order_is_idle(&conn->order)) {
        conn->wait_position = conn->order.next;
        return true;
    }
    if (solo_includes(conn, parsed))
        return false;
    if (parsed->command->scope == SCOPE_MULTI) { /* it may also write */
        uint64_t offset = conn_input_offset_after(conn, parsed);
        solo_begin(shard, conn,
                   &(struct shard_conn_stretch){
                       .last_offset = offset, .has_few_commands = true, .is_last_late = true});
        return true;
    }
    if (shard->solos->round_end != 0) {
        atomic_store(&solo_first_part(shard)->solo->has_changes, true);
        return false;
    }
    if (shard->solos->shared_count == 0)
        (void)solo_ask(shard, conn, true);
    solo_suspend(conn);
    return true;
}

bool solo_postpone_leaving(const struct shard *shard, struct conn *conn) {
    if (!solo_has_work(shard) || !solo_first_part(shard)->is_granted || busy_is_any(shard->server))
        return false;
    conn_suspend(conn, SUSPEND_SOLO);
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
    if (solo->step != SOLO_RUNNING)
        return false;
    uint64_t ticks = cycles_now() - solo->granted_ticks;
    if (solo->stretch.has_few_commands)
        return turn_is_overlong(shard, ticks);
    if (solo->conn->blocked_client != NULL && turn_is_long(shard, ticks)) /* brief WAITs add up */
        return true;
    return turn_is_overlong(shard, ticks) || turn_has_proved_slow(shard, &shard_conn_of(solo->conn)->turn);
}

/* A WAIT that Redis answers at once must ask for the stream's offset here, and for the acknowledgement of other
 * clients' writes. The solo outlasts that, unless a replica is slow to answer. */
static bool solo_is_blocked(const struct shard *shard, const struct solo *solo) {
    const struct blocked_client *w = solo->conn->blocked_client;
    if (w == NULL)
        return false;
    return w->ack_ops == NULL || !w->ack_ops->is_brief(shard, w) ||
           (w->repl_round == 0 && turn_is_long(shard, cycles_now() - solo->granted_ticks));
}

static bool solo_is_over(const struct shard *shard, const struct solo *solo) {
    const struct conn *conn = solo->conn;
    if (solo->step == SOLO_AWAITS_SHARDS || solo->step == SOLO_ENDING) /* I5 */
        return false;
    if (solo->is_shared) /* an earlier one may have served its clients */
        return solo->step == SOLO_RUNNING ||
               (!conn_suspend_has_any(shard, SUSPEND_SOLOIST) && link_is_empty(&shard->resume));
    return !solo_is_wanted(solo) || conn_is_closing(conn) || solo_is_blocked(shard, solo) ||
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
    solo->step = SOLO_ENDING;
    solo->run_ticks = solo->granted_ticks != 0 ? cycles_now() - solo->granted_ticks : 0;
    for (unsigned i = 0; i < solo->part_count; i++)
        outbox_add_callback(shard, solo->first_shard + i, &solo->parts[i].release, i, 0);
    outbox_push(shard);
    outbox_notify(shard);
}

bool solo_needs_polling(const struct shard *shard) {
    const struct solo_part *part = solo_first_part(shard);
    return !part->is_granted || (part->solo->coordinator == shard->index && part->solo->step == SOLO_RUNNING);
}

void solo_run(struct shard *shard) {
    shard_assert_own_thread(shard);
    dcheck(shard_set_is_empty(&shard->outbox.filled)); /* I2 */
    turn_mark_cpu();
    solo_try_grant(shard, shard->iteration);
    if (shard->solos->round_end != 0)
        solo_try_leave_round(shard);
    struct solo *solo = solo_first_part(shard)->solo;
    if (solo->coordinator == shard->index && solo_is_over(shard, solo))
        solo_end(shard, solo);
}
