/* turn.h: connections take turns, so that a long pipeline cannot stall the other clients.
 *
 * Suppose one client pipelines 10,000 LRANGEs of 100 microseconds each. If the shard ran all input as it arrives,
 * another client's GET would wait a second. Instead, the first client's *turn* ends after a few of them, and the rest
 * stays in its input until a later event loop iteration.
 *
 * A *turn* is the commands of one connection that the shard routes in a row. The *slice* is client-turn-us (250 by
 * default), and the *minimum* is a fifth of it. Work is in nanoseconds of CPU time, as in budget.h. The rules:
 *
 *   I1  The turns of one event loop iteration share one slice. When it is used up, a turn ends after the minimum.
 *   I2  A turn also ends when it has sent to an owner that is *full*: the owner has a slice of this shard's work to do.
 *       A connection with less than the minimum in flight is exempt.
 *   I3  A connection whose turn ends with input left waits in a queue. The queue is served oldest first, and only while
 *       the slice lasts. Any other connection gets a turn in the iteration in which its input arrives.
 *   I4  Connections that wait for a full owner are passed over, but one of them gets a turn in each round trip to that
 *       owner.
 *   I5  A turn ends only between two commands, before the second is admitted. What has been routed is never reordered.
 *   I6  A short pipeline (conn.h) that has begun is exempt from I1 and I2 until it proves *slow*: its commands have
 *       taken 21 slices more than their allowance, a 32nd of a slice each. One command counts only with its own time
 *       (turn_own_ticks), and for at most seven slices. Within a turn, any that takes a slice counts for seven, because
 *       an estimate may be far too low. The rest of a long or slow pipeline is not exempt.
 *   I7  A pipeline of fewer than CONN_WINDOW commands is exempt, however slow it is. Only if all clients or all its
 *       keys wait for it (route_stretch.h), it is cut after a thousand slices.
 *
 * So however many connections have a backlog, a new command is behind one slice on its own shard, and one slice from
 * each sender on its owner. Each of these may be longer by one command or one short pipeline.
 *
 * Commands that run here are measured. A command for another shard is estimated from the connection's earlier commands
 * of the same name, and the first one counts as a whole slice. A command with TRAIT_CONSTANT_COST, such as GET, is
 * neither measured nor estimated. A window of such commands (conn.h) on the fast path is not interrupted, and each
 * counts as TURN_REQUEST_WORK. So does a small part of a split command with that trait, such as MGET.
 *
 * Those estimates err on the high side, which would break up harmless pipelines. So I6 uses a second one, the command's
 * *usual* duration, which errs on the low side.
 *
 * Call these functions only on the shard's own thread, unless their comment allows any holder of the baton. */
#pragma once

#include "core/base/budget.h"
#include "core/base/shard_set.h"
#include "net/conn.h"

struct batch;
struct outbox_split;
struct request;
struct shard;

enum { TURN_REQUEST_WORK = 250 }; /* the work of any request in a batch, in addition to its estimate */
enum { TURN_TICK_SHIFT = 16 };
enum { TURN_SLOW_COMMANDS = 3 }; /* the fewest commands that can make a pipeline slow (I6) */

enum { TURN_ESTIMATES = 32 };
enum turn_estimate_kind { TURN_CAUTIOUS, TURN_USUAL, TURN_ESTIMATE_KINDS };

/* What one connection's commands cost, and its place in the queue for a turn. Only this module changes it. */
struct turn_account {
    bool is_cut;           /* the input begins with the rest of a long or slow pipeline */
    uint16_t filled_owner; /* one more than the shard on which its command has left no room; 0: none */
    /* The estimated work of the connection's commands in batches that have not returned. Unless it is 0, it holds one
     * in_flight reference. */
    int64_t work_in_flight;
    int64_t txn_work;    /* the estimated work of cross-shard transactions since the last wait for them */
    int64_t excess_work; /* the measured work beyond the allowances (I6) since turn_reset_excess */
    uint64_t ticket;     /* the connection's order of arrival in the queue */
    /* Recent durations, by a hash of the command; 0: unknown. */
    uint16_t estimates[TURN_ESTIMATE_KINDS][TURN_ESTIMATES];
};

/* What one shard knows about an owner, which may be itself. The amounts of work only grow. */
struct turn_owner {
    struct link waiting;    /* connections that wait for this owner, by paused_link, oldest first */
    int64_t sent_work;      /* the work of all batches that have been pushed to the owner */
    int64_t returned_work;  /* the work of the batches that have come back */
    int64_t round_trip_end; /* the returned_work at which the first waiting connection is due (I4) */
};

/* One per shard. Fields are private, except that a simulator replaces `tick_work`. */
struct turns {
    bool has_waiting;          /* `awaited` is not empty */
    const struct conn *conn;   /* the connection whose turn it is in `iteration`; only compared */
    uint64_t iteration;        /* the event loop iteration of the latest turn */
    struct budget budget;      /* the work that the latest turn may still do */
    int extra_commands;        /* how many it may still route beyond its limits (I7) */
    uint64_t charged_ticks;    /* the time until which `budget` has been charged (cycles.h) */
    uint64_t tick_work;        /* the work of 2^TURN_TICK_SHIFT ticks */
    uint64_t slice_ticks;      /* when the iteration's first turn began */
    int64_t routed_work;       /* estimates of what the iteration's turns have put into batches */
    struct turn_owner *owners; /* by shard index */
    struct shard_set awaited;  /* owners whose list may have connections */
    uint64_t tickets;          /* connections that have ever joined the queue */
    uint64_t served_iteration; /* the latest iteration in which the queue was served */
    uint64_t served_ticks;     /* when serving began in served_iteration */
};

void turn_init(struct shard *shard);
void turn_deinit(struct shard *shard);

/* True if at least a slice has passed from `begun_ticks` to `now_ticks` (cycles.h). For the baton holder. */
bool turn_is_slice_over(const struct shard *shard, uint64_t begun_ticks, uint64_t now_ticks);

/* Returns how many units of some work fit into a slice, given that `amount` units have taken `ticks`. The result is at
 * most INT32_MAX. Any holder of the baton may call it. */
int64_t turn_fit_into_slice(const struct shard *shard, int64_t amount, uint64_t ticks);

/* For a command that has just taken `ticks` on this thread: leaves out the time for which the thread was descheduled.
 * That shows if the thread has used much less CPU time since the last long command or turn_mark_cpu. Any thread. */
uint64_t turn_own_ticks(const struct shard *shard, uint64_t ticks);
void turn_mark_cpu(void);

/* Call after this thread has blocked for `wait_ns` on behalf of a command. turn_own_ticks keeps that time. */
void turn_note_wait(int64_t wait_ns);

/* For a pipeline that runs outside a turn: what a command of this duration adds to its excess, and whether a sum of
 * those makes it slow (I6). Any holder of the baton may call these. */
int64_t turn_excess_work(const struct shard *shard, uint64_t ticks);
bool turn_is_slow(const struct shard *shard, int64_t excess_work);

/* True if such a pipeline must be cut after this time, however few its commands are (I7). For the baton holder. */
bool turn_is_overlong(const struct shard *shard, uint64_t ticks);

/* True if a wait of `ticks` holds up the other clients as long as a slow pipeline does (I6). */
bool turn_is_long(const struct shard *shard, uint64_t ticks);

/* ---- clients ---- */

/* Like turn_is_slow, for the commands that have been measured since turn_reset_excess. For the baton holder. */
static inline bool turn_has_proved_slow(const struct shard *shard, const struct turn_account *account) {
    return turn_is_slow(shard, account->excess_work);
}

static inline void turn_reset_excess(struct turn_account *account) {
    account->excess_work = 0;
}

/* Call when a pipeline outside a turn has been cut. Its rest does not count as short. For the baton holder. */
void turn_note_slow(struct shard *shard, struct turn_account *account);

/* Returns the command's bit in a set of commands, or 0 if the connection has a usual duration for it. */
uint32_t turn_unmeasured_bit(const struct conn *conn, unsigned command_id);

/* Call when a trial (route_stretch.h) of these commands begins. They count as quick from now on. If the trial is cut,
 * the rest of its pipeline corrects that. */
void turn_note_trial(struct conn *conn, uint32_t unmeasured);

/* Call when the rest of a pipeline must stay in the input. That of a long or slow one does not count as short (I6). */
static inline void turn_note_refusal(struct turn_account *account, const struct conn_pipeline *pipeline) {
    account->is_cut = !pipeline->is_short;
}

/* Call before routing each window of a pipeline. */
static inline void turn_note_window(struct turn_account *account, struct conn_pipeline *pipeline) {
    if (LIKELY(!account->is_cut))
        return;
    account->is_cut = pipeline->is_short = false;
    pipeline->is_rest = true;
}

/* Call before routing a command; it begins a turn if necessary. Returns false if the turn is over: the connection is
 * then in the queue, and the command must stay in its input. */
bool turn_admit(struct shard *shard, struct conn *conn);

/* After turn_admit or turn_begin_stream: true if the connection may route one more command. The turn is charged up to
 * shard->ticks, so any work that a command causes before shard->ticks advances counts against its connection. */
bool turn_may_continue(struct shard *shard, struct conn *conn);

/* conn_host.on_more_input: like turn_admit, between two windows of a pipeline. */
bool turn_admit_window(struct conn *conn);

/* Moves a suspended connection (conn_suspend.h) to the end of the queue, which resumes it. For the baton holder, who
 * must also wake the shard. */
void turn_enqueue(struct shard *shard, struct conn *conn);

/* Gives turns to the waiting connections. Call it once per iteration, after the inbox. With `is_script_busy`, no
 * connection is passed over (I4): an owner that runs a busy script stays full, and the next command may be SCRIPT
 * KILL. */
void turn_serve_queue(struct shard *shard, bool is_script_busy);

/* True if a waiting connection could have its turn, so the shard must not sleep. For the baton holder. */
bool turn_is_due(const struct shard *shard, bool is_script_busy);

/* False if no connection waits, so that turn_serve_queue and turn_is_due need not be called. */
static inline bool turn_has_waiting(const struct turns *turns) {
    return UNLIKELY(turns->has_waiting);
}

/* ---- the stream from a primary or a migrating node, which is polled and never joins the queue ---- */

/* Begins a turn of a whole slice, so that clients cannot make the stream fall behind. */
void turn_begin_stream(struct shard *shard, struct conn *conn);

/* True if this command of the stream is charged individually, so that turn_may_continue must be asked after it.
 * Otherwise it is enough to ask after its window. */
static inline bool turn_is_timed(const struct conn *conn, const struct conn_request *request) {
    return conn->host->window.is_timed || !request->is_simple;
}

/* True while I2 stops the connection. It then has commands in flight, so their replies will wake the shard. */
bool turn_awaits_owner(const struct shard *shard, const struct conn *conn);

/* ---- work on other shards; for the baton holder of the connection's shard ---- */

/* Adds the estimate of a request to the batch whose last item it is. The batch keeps the connection alive. */
void turn_note_request(struct shard *shard, struct batch *batch, const struct request *request);

/* Like turn_note_request, for the parts of a split command. A part with a few keys of constant cost needs no estimate,
 * and counts like a GET, unless its owner is full: only an estimate then ends the turn (I2). With keyspace
 * notifications, no cost is constant, because each event is matched against all patterns. */
void turn_note_split(struct shard *shard, const struct request *whole, const struct outbox_split *split);

/* Adds the estimate of a transaction that has just been started with callbacks (outbox.h), the first of them in the
 * batch for `owner`. The transaction itself will run after that batch has returned. */
void turn_note_txn(struct shard *shard, const struct request *request, unsigned owner);

/* True if the transactions that turn_note_txn has counted for the connection add up to a slice, outside a short
 * pipeline. The connection must then wait until they have run. Resets the count when it returns true. */
bool turn_take_txn_limit(const struct shard *shard, struct conn *conn);

/* Improves an estimate with the time that a request has taken outside a batch. Ignores a request without
 * REQUEST_IS_TIMED, or from another shard. */
void turn_learn(const struct shard *shard, const struct request *request, uint64_t ticks);

/* Adds the time that a command of the connection has taken to turn_account.excess_work, without learning from it. */
void turn_note_ticks(const struct shard *shard, struct conn *conn, uint64_t ticks);

/* Count a batch that is being pushed, and one that has returned. turn_note_returned drops the batch's references to
 * connections, which may free them. */
void turn_note_pushed(struct shard *shard, const struct batch *batch);
void turn_note_returned(struct shard *shard, const struct batch *batch);

/* True if the batch is expected to take at least the minimum. For the owner's baton holder. */
bool turn_is_long_batch(const struct shard *shard, const struct batch *batch);
