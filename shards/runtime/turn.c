/* turn.c: the budget of a turn, the queue of waiting connections, and the estimates of work on other shards.
 *
 * An owner cannot interrupt a batch to serve another client: that client may have seen a later command of the same
 * pipeline on another shard. So the sender limits what it has in flight, as TCP does, by what it has measured.
 *
 * The queue is one list per owner, so that passing over a full owner takes one step. Tickets give the order across the
 * lists. A connection that has only run out of time is on the list of its own shard.
 *
 * Others can therefore wait longer than a slice. If an estimate is far too low, or commands have waited for a
 * transaction's key, up to 1,024 of them run in a row. With io_uring, the first part of a large burst is copied in
 * one step. A replica applies its primary's rounds in batches of about four slices, and never splits a round.
 *
 * A new connection needs a few round trips before a long pipeline of remote commands runs at full speed.
 *
 * A batch cannot be stopped once it is sent. So the first short pipeline in which a connection sends slow commands on
 * single keys runs without a break, as in Redis.
 *
 * Connections with new input go before those with a backlog, as flows do in FQ-CoDel (RFC 8290). Better estimates
 * could not replace the exemption of short pipelines: the first command may really be slow, or the thread may be
 * preempted. The replies of a connection that waits for its turn are gathered (conn_write.c), so short turns do not
 * multiply the sends. */
#include "shards/runtime/turn.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/basalt.h"
#include "shards/runtime/batch.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"

enum {
    MINIMUM_PER_SLICE = 5,
    ESTIMATE_UNIT_WORK = 128,  /* the unit of turn_account.estimates, which can therefore reach 8 ms */
    ESTIMATE_WEIGHT = 4,       /* a measurement moves an estimate by this fraction of the difference */
    CHEAP_PART_KEYS = 4,       /* an MGET of this many keys takes about TURN_REQUEST_WORK */
    ALLOWANCES_PER_SLICE = 32, /* I6 */
    SLOW_COMMAND_SLICES = 7,
    SLOW_PIPELINE_SLICES = TURN_SLOW_COMMANDS * SLOW_COMMAND_SLICES,
    OVERLONG_PIPELINE_SLICES = 1000, /* I7 */
    OVERRUN_SLICES = 4,              /* see has_overrun */
    DOUBTFUL_US = 50, /* a longer duration is checked against the CPU clock, which takes a system call */
};

/* The thread's last reading of its CPU clock. It is not the shard's, because a visitor times commands too. */
static thread_local struct cpu_mark {
    int64_t wall_ns, cpu_ns;
} cpu_mark;

void turn_init(struct shard *shard) {
    const struct server *server = shard->server;
    struct turns *turns = &shard->turns;
    if (server->ticks_per_us > 0)
        turns->tick_work = (uint64_t)((double)(NS_PER_US << TURN_TICK_SHIFT) / server->ticks_per_us);
    turns->owners = mem_zalloc(server->shard_count * sizeof *turns->owners);
    for (unsigned i = 0; i < server->shard_count; i++)
        link_init_head(&turns->owners[i].waiting);
}

void turn_deinit(struct shard *shard) {
    mem_free(shard->turns.owners);
}

static inline int64_t slice_work(const struct shard *shard) {
    return (int64_t)config_basalt(shard->engine.config)->client_turn_us * NS_PER_US;
}

static inline int64_t minimum_work(const struct shard *shard) {
    return (int64_t)config_basalt(shard->engine.config)->client_turn_us * (NS_PER_US / MINIMUM_PER_SLICE);
}

static inline int64_t allowance_work(const struct shard *shard) {
    return slice_work(shard) / ALLOWANCES_PER_SLICE;
}

static inline int64_t work_of(const struct turns *turns, uint64_t ticks) {
    return (int64_t)(ticks * turns->tick_work >> TURN_TICK_SHIFT);
}

bool turn_is_slice_over(const struct shard *shard, uint64_t begun_ticks, uint64_t now_ticks) {
    return work_of(&shard->turns, now_ticks - begun_ticks) >= slice_work(shard);
}

int64_t turn_fit_into_slice(const struct shard *shard, int64_t amount, uint64_t ticks) {
    double fitting = (double)amount * (double)slice_work(shard) / (double)(work_of(&shard->turns, ticks) + 1);
    return (int64_t)MIN_OF(fitting, (double)INT32_MAX);
}

void turn_mark_cpu(void) {
    cpu_mark = (struct cpu_mark){io_clock_ns(CLOCK_MONOTONIC), io_clock_ns(CLOCK_THREAD_CPUTIME_ID)};
}

void turn_note_wait(int64_t wait_ns) {
    cpu_mark.cpu_ns -= wait_ns;
}

uint64_t turn_own_ticks(const struct shard *shard, uint64_t ticks) {
    double ticks_per_ns = shard->server->ticks_per_us / NS_PER_US;
    if (LIKELY((double)ticks < DOUBTFUL_US * shard->server->ticks_per_us))
        return ticks;
    struct cpu_mark before = cpu_mark;
    turn_mark_cpu();
    double used = (double)(cpu_mark.cpu_ns - before.cpu_ns) * ticks_per_ns;
    if (2 * used >= (double)ticks || cpu_mark.cpu_ns == 0) /* 0: there is no such clock */
        return ticks;
    double lost = (double)(cpu_mark.wall_ns - before.wall_ns) * ticks_per_ns - used;
    return (uint64_t)CLAMP((double)ticks - lost, 0.0, (double)ticks);
}

static inline int64_t excess_of(const struct shard *shard, int64_t work) {
    return CLAMP(work - allowance_work(shard), 0, SLOW_COMMAND_SLICES * slice_work(shard));
}

int64_t turn_excess_work(const struct shard *shard, uint64_t ticks) {
    return excess_of(shard, work_of(&shard->turns, ticks));
}

bool turn_is_slow(const struct shard *shard, int64_t excess_work) {
    return excess_work >= SLOW_PIPELINE_SLICES * slice_work(shard);
}

bool turn_is_long(const struct shard *shard, uint64_t ticks) {
    return turn_is_slow(shard, work_of(&shard->turns, ticks));
}

bool turn_is_overlong(const struct shard *shard, uint64_t ticks) {
    return work_of(&shard->turns, ticks) >= OVERLONG_PIPELINE_SLICES * slice_work(shard);
}

void turn_note_slow(struct shard *shard, struct turn_account *account) {
    account->is_cut = true;
    shard->engine.counters[COUNTER_interrupted_pipelines]++;
}

void turn_note_ticks(const struct shard *shard, struct conn *conn, uint64_t ticks) {
    shard_conn_of(conn)->turn.excess_work += turn_excess_work(shard, ticks);
}

/* ---- owners ---- */

static inline int64_t batch_work(const struct batch *batch) {
    return batch->estimated_work + (int64_t)batch->count * TURN_REQUEST_WORK;
}

/* All work that has ever been routed to the owner, including the batch that is being filled. */
static inline int64_t routed_work_of(const struct shard *shard, unsigned owner) {
    const struct batch *filling = shard->outbox.to[owner];
    return shard->turns.owners[owner].sent_work + (filling != NULL ? batch_work(filling) : 0);
}

/* True if the owner has at least a slice of this shard's work that has not come back (I2). */
static inline bool is_full(const struct shard *shard, unsigned owner) {
    return routed_work_of(shard, owner) - shard->turns.owners[owner].returned_work >= slice_work(shard);
}

/* I2 */
ATTR_LINK_INLINE bool turn_awaits_owner(const struct shard *shard, const struct conn *conn) {
    return UNLIKELY(shard_conn_of(conn)->turn.filled_owner != 0) &&
           shard_conn_of(conn)->turn.work_in_flight >= minimum_work(shard) &&
           is_full(shard, shard_conn_of(conn)->turn.filled_owner - 1U);
}

/* ---- turns ---- */

/* Begins a turn at shard->ticks (I1). */
static void begin_turn(struct shard *shard, const struct conn *conn, int64_t least_work) {
    struct turns *turns = &shard->turns;
    if (turns->iteration != shard->iteration) {
        turns->iteration = shard->iteration;
        turns->slice_ticks = shard->ticks;
        turns->routed_work = 0;
    }
    int64_t left = slice_work(shard) - work_of(turns, shard->ticks - turns->slice_ticks);
    turns->conn = conn;
    turns->charged_ticks = shard->ticks;
    turns->budget = budget_fixed(MAX_OF(left, least_work));
    turns->extra_commands = 0;
}

/* I7. Input that ends in the middle of a command is usually a piece of a long pipeline. */
static inline bool has_few_commands(const struct conn *conn) {
    return conn->host->window.count < CONN_WINDOW && !conn->host->window.pipeline->is_rest &&
           !resp_parser_is_midway(&conn->input.parser);
}

static inline void enter_turn(struct shard *shard, const struct conn *conn) {
    struct turns *turns = &shard->turns;
    if (turns->conn == conn && turns->iteration == shard->iteration)
        return;
    begin_turn(shard, conn, minimum_work(shard));
    if (has_few_commands(conn))
        turns->extra_commands = CONN_WINDOW - (int)reply_order_outstanding(&conn->order);
}

void turn_begin_stream(struct shard *shard, struct conn *conn) {
    shard->ticks = cycles_now();
    begin_turn(shard, conn, slice_work(shard));
}

/* Counts one command's work towards the slowness of the pipeline that is being routed, if any (I6). */
static inline void note_excess(const struct shard *shard, const struct conn *conn, int64_t work) {
    struct conn_pipeline *pipeline = conn->host->window.pipeline;
    if (LIKELY(work <= allowance_work(shard)) || pipeline == NULL)
        return;
    pipeline->excess_work += excess_of(shard, work >= slice_work(shard) ? INT64_MAX : work);
    if (turn_is_slow(shard, pipeline->excess_work) && shard->turns.extra_commands <= 0)
        pipeline->is_short = false;
}

ATTR_LINK_INLINE bool turn_may_continue(struct shard *shard, struct conn *conn) {
    struct turns *turns = &shard->turns;
    uint64_t ticks = shard->ticks - turns->charged_ticks;
    int64_t work = work_of(turns, ticks);
    turns->charged_ticks = shard->ticks;
    bool has_budget = budget_spend(&turns->budget, work);
    if (UNLIKELY(work > allowance_work(shard))) {
        work = work_of(turns, turn_own_ticks(shard, ticks));
        note_excess(shard, conn, work);
        shard_conn_of(conn)->turn.excess_work += excess_of(shard, work);
    }
    return turns->extra_commands-- > 0 || (has_budget && !turn_awaits_owner(shard, conn)) ||
           conn_is_in_short_pipeline(conn);
}

/* Appends the connection to the list of those that wait for `owner` (I3). */
static void join_queue(struct shard *shard, struct conn *conn, unsigned owner) {
    struct turns *turns = &shard->turns;
    struct turn_owner *awaited = &turns->owners[owner];
    if (link_is_empty(&awaited->waiting))
        awaited->round_trip_end = routed_work_of(shard, owner);
    link_remove(&conn->paused_link);
    link_push_back(&awaited->waiting, &conn->paused_link);
    conn->is_waiting_for_turn = true;
    shard_conn_of(conn)->turn.ticket = ++turns->tickets;
    shard_set_add(&turns->awaited, owner);
    turns->has_waiting = true;
}

ATTR_NOINLINE static void end_turn(struct shard *shard, struct conn *conn, unsigned owner) {
    shard_assert_own_thread(shard);
    join_queue(shard, conn, owner);
    turn_note_refusal(&shard_conn_of(conn)->turn, conn->host->window.pipeline);
    shard->engine.counters[COUNTER_interrupted_pipelines]++;
}

void turn_enqueue(struct shard *shard, struct conn *conn) {
    shard_assert_baton(shard);
    join_queue(shard, conn, shard->index);
}

bool turn_admit(struct shard *shard, struct conn *conn) {
    enter_turn(shard, conn);
    if (LIKELY(turn_may_continue(shard, conn)))
        return true;
    end_turn(shard, conn,
             turn_awaits_owner(shard, conn) ? shard_conn_of(conn)->turn.filled_owner - 1U : shard->index);
    return false;
}

/* Commands of constant cost are not counted one by one, so the owner of the window's last command stands for the whole
 * window (I2). */
bool turn_admit_window(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    const struct conn_window *window = &conn->host->window;
    if (window->pipeline->is_short) /* I6: each command has a constant cost, or is admitted by itself */
        return true;
    /* I7. A command with many arguments ends its window, and has been counted already. */
    if (window->is_timed && window->count != 0 && shard->turns.conn == conn &&
        shard->turns.extra_commands > 0)
        return true;
    const struct conn_request *last = &window->requests[window->count != 0 ? window->count - 1 : 0];
    if (window->count != 0 && last->has_hash && shard_conn_of(conn)->route.iteration == shard->iteration &&
        (int64_t)reply_order_outstanding(&conn->order) * TURN_REQUEST_WORK >= minimum_work(shard) &&
        is_full(shard, last->owner)) {
        end_turn(shard, conn, last->owner);
        return false;
    }
    shard->ticks = cycles_now();
    return turn_admit(shard, conn);
}

/* ---- the queue ---- */

/* The connection that has waited longest among those that may go on (I4), or NULL. */
static struct conn *find_next(const struct shard *shard, bool is_script_busy, unsigned *owner_out) {
    const struct turns *turns = &shard->turns;
    struct conn *oldest = NULL;
    *owner_out = 0;
    for (unsigned i = shard_set_next(&turns->awaited, 0); i < SHARDS_MAX;
         i = shard_set_next(&turns->awaited, i + 1)) {
        const struct turn_owner *owner = &turns->owners[i];
        if (link_is_empty(&owner->waiting) ||
            (is_full(shard, i) && owner->returned_work < owner->round_trip_end && !is_script_busy))
            continue;
        struct conn *first = LINK_FIRST(struct conn, &owner->waiting, paused_link);
        if (oldest == NULL || shard_conn_of(first)->turn.ticket < shard_conn_of(oldest)->turn.ticket) {
            oldest = first;
            *owner_out = i;
        }
    }
    return oldest;
}

bool turn_is_due(const struct shard *shard, bool is_script_busy) {
    unsigned owner;
    return find_next(shard, is_script_busy, &owner) != NULL;
}

/* Updates `awaited` and has_waiting. They can be out of date, because a connection that closes leaves its list without
 * notice. */
static void forget_empty_lists(struct turns *turns) {
    for (unsigned i = shard_set_next(&turns->awaited, 0); i < SHARDS_MAX;
         i = shard_set_next(&turns->awaited, i + 1))
        if (link_is_empty(&turns->owners[i].waiting))
            shard_set_remove(&turns->awaited, i);
    turns->has_waiting = !shard_set_is_empty(&turns->awaited);
}

/* True if the previous iteration served the queue and was long, usually because of one slow command. The input that
 * has arrived meanwhile is then answered in an iteration of its own, instead of waiting for a second such command. */
static bool has_overrun(const struct shard *shard) {
    const struct turns *turns = &shard->turns;
    return turns->served_iteration + 1 == shard->iteration &&
           work_of(turns, shard->ticks - turns->served_ticks) >= OVERRUN_SLICES * slice_work(shard);
}

void turn_serve_queue(struct shard *shard, bool is_script_busy) {
    struct turns *turns = &shard->turns;
    uint64_t iteration = shard->iteration, begun_ticks = shard->ticks = cycles_now();
    shard_assert_own_thread(shard);
    if (has_overrun(shard))
        return;
    struct conn *conn;
    unsigned owner;
    /* After a nested event loop, the waiting connections may have input that is newer than the last inbox run. */
    while (shard->iteration == iteration && (conn = find_next(shard, is_script_busy, &owner)) != NULL) {
        link_remove(&conn->paused_link);
        if (atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed))
            continue;
        turns->served_iteration = iteration;
        turns->served_ticks = begun_ticks;
        turns->conn = NULL; /* this line and the next ensure that the first command is not refused */
        shard_conn_of(conn)->turn.filled_owner = 0;
        conn_resume(conn);
        turns->owners[owner].round_trip_end = routed_work_of(shard, owner);
        shard->ticks = cycles_now();
        if (turn_is_slice_over(shard, begun_ticks, shard->ticks))
            break;
    }
    forget_empty_lists(turns);
}

/* ---- estimates ---- */

static inline uint16_t *estimate_of(struct conn *conn, unsigned command_id) {
    return &shard_conn_of(conn)->turn.estimates[TURN_CAUTIOUS][command_id % TURN_ESTIMATES];
}

static inline int64_t expected_work(const struct shard *shard, uint16_t estimate) {
    return estimate != 0 ? (int64_t)estimate * ESTIMATE_UNIT_WORK : slice_work(shard);
}

static inline uint16_t *usual_of(struct conn *conn, unsigned command_id) {
    return &shard_conn_of(conn)->turn.estimates[TURN_USUAL][command_id % TURN_ESTIMATES];
}

uint32_t turn_unmeasured_bit(const struct conn *conn, unsigned command_id) {
    static_assert(TURN_ESTIMATES <= 32, "each estimate has a bit");
    unsigned index = command_id % TURN_ESTIMATES;
    return shard_conn_of(conn)->turn.estimates[TURN_USUAL][index] == 0 ? UINT32_C(1) << index : 0;
}

void turn_note_trial(struct conn *conn, uint32_t unmeasured) {
    for (unsigned i = 0; i < TURN_ESTIMATES; i++)
        if ((unmeasured >> i & 1) && *usual_of(conn, i) == 0)
            *usual_of(conn, i) = 1;
}

static inline uint16_t moving_average(int64_t average_work, int64_t work) {
    uint64_t units =
        (uint64_t)(average_work * (ESTIMATE_WEIGHT - 1) + work) / ESTIMATE_WEIGHT / ESTIMATE_UNIT_WORK;
    return (uint16_t)CLAMP(units, 1, UINT16_MAX);
}

/* Updates both estimates. The cautious one starts from a slice, so that a few cheap commands do not let a thousand slow
 * ones through. The usual duration starts from zero, and it takes several slow calls to raise it far. */
static void learn(const struct shard *shard, struct conn *conn, unsigned command_id, uint64_t ticks) {
    int64_t work = work_of(&shard->turns, ticks);
    uint16_t *estimate = estimate_of(conn, command_id), *usual = usual_of(conn, command_id);
    *estimate = moving_average(expected_work(shard, *estimate), work);
    shard_conn_of(conn)->turn.excess_work += excess_of(shard, work);
    int64_t before = (int64_t)*usual * ESTIMATE_UNIT_WORK;
    *usual = moving_average(before, MIN_OF(work, ESTIMATE_WEIGHT * (before + allowance_work(shard))));
}

void turn_learn(const struct shard *shard, const struct request *request, uint64_t ticks) {
    if ((request->flags & REQUEST_IS_TIMED) && request->to.coordinator == shard->index)
        learn(shard, request->to.conn, request->command->id, ticks);
}

/* Adds the estimate of a request to the batch, and returns it. A visit is time on this thread, so once the iteration
 * has routed a slice, the owners of further work are woken instead. */
static int64_t add_estimate(struct shard *shard, struct batch *batch, const struct request *request) {
    struct conn *conn = request->to.conn;
    int64_t work = expected_work(shard, *estimate_of(conn, request->command->id));
    if (shard->turns.routed_work >= slice_work(shard))
        shard_set_add(&shard->outbox.to_wake, batch->to);
    shard->turns.routed_work += work;
    note_excess(shard, conn, (int64_t)*usual_of(conn, request->command->id) * ESTIMATE_UNIT_WORK);
    batch->estimated_work += work;
    conn->in_flight += shard_conn_of(conn)->turn.work_in_flight == 0; /* released by read_timings */
    shard_conn_of(conn)->turn.work_in_flight += work;
    if (is_full(shard, batch->to))
        shard_conn_of(conn)->turn.filled_owner = (uint16_t)(batch->to + 1);
    *DYNARRAY_EXTEND(&batch->timings, 1) =
        (struct batch_timing){.conn = conn, .item = batch->count - 1, .estimated_work = (uint32_t)work};
    return work;
}

void turn_note_request(struct shard *shard, struct batch *batch, const struct request *request) {
    (void)add_estimate(shard, batch, request);
}

void turn_note_split(struct shard *shard, const struct request *whole, const struct outbox_split *split) {
    bool is_constant = command_has(whole->command, TRAIT_CONSTANT_COST) &&
                       shard->engine.ops.on_event == NULL &&
                       !engine_call_may_be_slow(&shard->engine, whole->command, whole->argc, whole->argv);
    unsigned cheap_keys = is_constant ? CHEAP_PART_KEYS : 0;
    const struct turn_owner *owners = shard->turns.owners;
    struct batch *const *batches = shard->outbox.to;
    int64_t slice = slice_work(shard);
    for (const struct outbox_part *part = split->parts, *end = part + split->part_count; part != end;
         part++) {
        struct batch *batch = batches[part->owner];
        const struct turn_owner *owner = &owners[part->owner];
        if (LIKELY(part->key_count <= cheap_keys &&
                   owner->sent_work + batch_work(batch) - owner->returned_work < slice))
            continue;
        batch->items[batch->count - 1].flags |= REQUEST_IS_TIMED;
        (void)add_estimate(shard, batch, whole);
    }
}

void turn_note_txn(struct shard *shard, const struct request *request, unsigned owner) {
    struct batch *batch = shard->outbox.to[owner];
    struct conn *conn = request->to.conn;
    if (!(request->flags & REQUEST_IS_TIMED) || batch == NULL ||
        batch->items[batch->count - 1].kind != BATCH_CALLBACK)
        return;
    if (reply_order_outstanding(&conn->order) == 1)
        shard_conn_of(conn)->turn.txn_work = 0;
    shard_conn_of(conn)->turn.txn_work += add_estimate(shard, batch, request);
}

bool turn_take_txn_limit(const struct shard *shard, struct conn *conn) {
    if (LIKELY(shard_conn_of(conn)->turn.txn_work < slice_work(shard)) || conn_is_in_short_pipeline(conn))
        return false;
    shard_conn_of(conn)->turn.txn_work = 0;
    return true;
}

ATTR_LINK_INLINE void turn_note_pushed(struct shard *shard, const struct batch *batch) {
    shard->turns.owners[batch->to].sent_work += batch_work(batch);
}

/* Learns from the timings of a returned batch, and takes its estimates off their connections. An item without a reply
 * has not run, or not completely, so its time is ignored. */
ATTR_NOINLINE static void read_timings(struct shard *shard, const struct batch *batch) {
    const struct batch_timing *timing = batch->timings.items;
    for (size_t left = batch->timings.count; left != 0; left--, timing++) {
        struct conn *conn = timing->conn;
        if (timing->has_run)
            learn(shard, conn, batch->items[timing->item].command, timing->ticks);
        shard_conn_of(conn)->turn.work_in_flight -= timing->estimated_work;
        dcheck(shard_conn_of(conn)->turn.work_in_flight >= 0);
        if (shard_conn_of(conn)->turn.work_in_flight == 0) {
            shard_conn_of(conn)->turn.filled_owner = 0;
            conn_release(conn, 1);
        }
    }
}

ATTR_LINK_INLINE void turn_note_returned(struct shard *shard, const struct batch *batch) {
    shard->turns.owners[batch->to].returned_work += batch_work(batch);
    if (UNLIKELY(batch->estimated_work != 0))
        read_timings(shard, batch);
}

bool turn_is_long_batch(const struct shard *shard, const struct batch *batch) {
    return batch->estimated_work >= minimum_work(shard);
}
