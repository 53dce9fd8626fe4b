/* repl_commit.c: translates the replicas' offsets into rounds, and rounds into each shard's LSNs.
 *
 * The rule. A reply leaves only after the writes that it reveals have been handed to the kernel for every replica that
 * keeps up, and acknowledged by min-replicas-to-ack of them. A replica whose socket is full, or that is still syncing
 * or catching up, delays no reply. A shard stream is sent by the shard itself (repl_round_flush). The standard stream
 * and the acknowledgements go by rounds, which therefore follow each other without a pause while replies wait for them.
 *
 * Each shard remembers its cut at each marker, and shard 0 the offset at which each round ends. A round holds whole
 * transactions and all that precedes them, so it is acknowledged as a whole. Shard 0 publishes the last round that has
 * reached each goal, and sends a message only to the shards that hold replies for it.
 *
 * Example, with min-replicas-to-ack 1. A SET on shard 2 gets LSN 10, and its reply waits.
 *
 *   shard 2   at the marker of round 5, its cut is 11       cuts: {round 5, LSN 11}; awaited: 5
 *   shard 0   round 5 ends at offset 900                    ends: {round 5, offset 900}
 *   replica   REPLCONF ACK 900                              reached: 5, so shard 2 gets a message
 *   shard 2   raises the limit of COMMIT_REPLICAS to 11     the reply leaves
 *
 * A read waits for the last write to its key, and sometimes for those of a few other keys. After a start or a
 * promotion it waits for all keys, until enough replicas have synced. Tools and replicas of replicas never count.
 *
 *   I1  A shard stores `awaited` and then loads `reached`; shard 0 stores `reached` and then loads `awaited`. All four
 *       are sequentially consistent, so a shard cannot miss both the round and the message.
 *   I2  `ends` holds only offsets of the history that this server is writing. It is emptied before another can begin.
 *   I3  A full list replaces its last entry by a later one. That delays replies but releases none early.
 *   I4  A demotion lifts COMMIT_REPLICAS only by commit_abandon. That follows the round with the last writes, so none
 *       of them runs unchecked. A primary whose setting goes to 0 releases its replies instead.
 *
 * With min-replicas-to-ack, a replica counts if it is online, uses PSYNC and announces a port; of several connections
 * with one address, only the latest does. Messages and expiry do not wait: a message is not data, and a promoted
 * replica expires the key itself. An eviction counts as a write. After a promotion or a start, all reads wait until
 * enough replicas have reached the primary's offset, because it may hold writes that no other node has.
 *
 * A replica acknowledges only what it has applied and written to its AOF. Subscribers, MONITOR and a replica's readers
 * can see a write before that.
 *
 * The timeout is noticed at a tick, so UNCONFIRMED can come up to 0.2 seconds late at the default hz. At a shutdown, a
 * reply that still waits for either condition becomes that error, unless its connection closes first.
 *
 * If messages waited for acknowledgements, a primary without replicas would hold up a sentinel's PUBLISH, and the
 * PING behind it. */
#include "shards/replication/primary/repl_commit.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/config/sections/replication.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_sender.h"
#include "shards/replication/primary/repl_wait.h"
#include "shards/request/commit/commit.h"
#include "shards/request/waiting/intake.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/yield.h"

#include <limits.h>

enum { MARKS_MAX = 4096 };

enum goal { GOAL_SENT, GOAL_ACKED, GOAL_COUNT };

static const enum commit_condition goal_conditions[GOAL_COUNT] = {COMMIT_MERGED, COMMIT_REPLICAS};

/* What decides whether the conditions apply. Shard 0 broadcasts each change. */
struct duties {
    bool is_leading;  /* the server follows no other */
    bool has_readers; /* a replica reads the standard stream */
};

/* Where a round ends: at an LSN of one shard, or at an offset. */
struct mark {
    uint64_t round;
    uint64_t end;
    int64_t since_ns; /* of its merge; only with an offset */
};

struct mark_array DYNARRAY(struct mark);

/* Per shard. The arrays hold, oldest first, the rounds that have yet to reach a goal. */
struct repl_commit {
    alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t awaited[GOAL_COUNT]; /* a round; 0: none (I1) */
    alignas(CACHE_LINE_BYTES) struct mark_array cuts[GOAL_COUNT];
    const struct repl_goals *goals; /* a copy of the pointer, away from what shard 0 writes */
    uint64_t sealed_cut;
    struct duties duties;
};

/* Per server. Any thread reads `reached`; the rest belongs to shard 0. */
struct repl_goals {
    alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t reached[GOAL_COUNT];
    alignas(CACHE_LINE_BYTES) struct mark_array ends[GOAL_COUNT]; /* I2 */
    struct duties duties;
};

static void add_mark(struct mark_array *list, struct mark mark) {
    dcheck(list->count == 0 || list->items[list->count - 1].round <= mark.round); /* I3 */
    if (list->count == MARKS_MAX)
        mark.since_ns = DYNARRAY_POP(list).since_ns;
    DYNARRAY_PUSH(list, mark);
}

/* Removes the marks up to both bounds, and returns the last of them; all zero if there is none. */
static struct mark take_marks(struct mark_array *list, uint64_t round, uint64_t end) {
    const struct mark *marks = list->items;
    size_t count = 0;
    while (count < list->count && marks[count].round <= round && marks[count].end <= end)
        count++;
    if (count == 0)
        return (struct mark){0};
    struct mark last = marks[count - 1];
    DYNARRAY_DROP_FRONT(list, count);
    return last;
}

void repl_commit__init(struct shard *shard) {
    struct repl_commit *local = mem_zalloc_aligned(sizeof *local, CACHE_LINE_BYTES);
    shard->as_primary->commit = local;
    local->duties.is_leading = !shard->engine.is_replica;
    local->sealed_cut = 1;
}

struct repl_goals *repl_commit__new_goals(const struct shard *shard) {
    struct repl_goals *goals = mem_zalloc_aligned(sizeof *goals, CACHE_LINE_BYTES);
    goals->duties.is_leading = !shard->engine.is_replica;
    return goals;
}

void repl_commit__deinit(struct shard *shard) {
    for (unsigned goal = 0; goal < GOAL_COUNT; goal++) {
        DYNARRAY_DEINIT(&shard->as_primary->commit->cuts[goal]);
        if (shard->index == 0)
            DYNARRAY_DEINIT(&shard->server->repl.primary->goals->ends[goal]);
    }
    mem_free(shard->as_primary->commit);
    if (shard->index == 0)
        mem_free(shard->server->repl.primary->goals);
}

/* ---- every shard ---- */

static bool is_holding(const struct shard *shard, enum commit_condition condition) {
    return commit_get_limit(shard->commit, condition) != UINT64_MAX;
}

static bool is_stopping(const struct shard *shard) {
    return atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed);
}

/* Forgets the rounds that have reached the goal, raises its condition's limit to their end, and asks for a message
 * about the next round. */
static void catch_up(struct shard *shard, enum goal goal) {
    struct repl_commit *local = shard->as_primary->commit;
    const atomic_uint_fast64_t *reached = &local->goals->reached[goal];
    struct mark_array *cuts = &local->cuts[goal];
    uint64_t lsn = 0;
    while (cuts->count != 0) {
        uint64_t next = cuts->items[0].round;
        if (atomic_load(&local->awaited[goal]) != next)
            atomic_store(&local->awaited[goal], next); /* I1 */
        YIELD_POINT();
        uint64_t round = atomic_load(reached);
        if (round < next)
            break;
        lsn = take_marks(cuts, round, UINT64_MAX).end;
    }
    if (lsn != 0)
        commit_set_limit(shard, goal_conditions[goal], lsn);
}

static void update(struct shard *shard) {
    for (unsigned goal = 0; goal < GOAL_COUNT; goal++)
        catch_up(shard, goal);
}

/* The condition needs the log, so it also changes at the markers that turn that on and off. */
static void switch_sent(struct shard *shard) {
    struct repl_commit *local = shard->as_primary->commit;
    if (!local->duties.has_readers || !shard->repl_log->is_on || INJECTED(REPLY_BEFORE_MERGE)) {
        commit_set_limit(shard, COMMIT_MERGED, UINT64_MAX);
        DYNARRAY_DEINIT(&local->cuts[GOAL_SENT]);
    } else if (!is_holding(shard, COMMIT_MERGED)) {
        commit_set_limit(shard, COMMIT_MERGED, commit_cut(shard));
    }
}

void repl_commit__seal(struct shard *shard, uint64_t round) {
    struct repl_commit *local = shard->as_primary->commit;
    switch_sent(shard);
    struct mark mark = {.round = round, .end = commit_cut(shard)};
    if (mark.end == local->sealed_cut)
        return;
    local->sealed_cut = mark.end;
    for (unsigned goal = 0; goal < GOAL_COUNT; goal++)
        if (is_holding(shard, goal_conditions[goal]))
            add_mark(&local->cuts[goal], mark);
}

static int64_t now_ms_above_zero(const struct shard *shard) {
    return repl_now_ms(shard) + 1;
}

bool repl_commit__check(struct shard *shard) {
    if (LIKELY(!shard->repl_log->is_on && !is_holding(shard, COMMIT_REPLICAS)))
        return false;
    bool needs_round = shard->repl_log->is_on && commit_cut(shard) != shard->as_primary->commit->sealed_cut;
    update(shard);
    if (UNLIKELY(is_stopping(shard)) && commit_replicated_limit(shard->commit) != UINT64_MAX)
        pending_replies_expire(shard, now_ms_above_zero(shard), 0);
    return needs_round;
}

void repl_commit_tick(struct shard *shard) {
    if (is_holding(shard, COMMIT_REPLICAS))
        pending_replies_expire(shard, now_ms_above_zero(shard),
                               config_replication(shard->engine.config)->min_replicas_ack_timeout);
}

bool repl_commit_has_timeouts(const struct shard *shard) {
    return is_holding(shard, COMMIT_REPLICAS) && shard->conn_count != 0 &&
           pending_replies_count(shard->pending_replies) != 0;
}

/* `is_inherited`: the data may hold writes that were never acknowledged, and that the next failover would lose. */
static void switch_acks(struct shard *shard, bool is_inherited) {
    struct repl_commit *local = shard->as_primary->commit;
    bool is_wanted =
        local->duties.is_leading && config_replication(shard->engine.config)->min_replicas_to_ack != 0;
    intake_set_awaits_replicas(shard, is_wanted);
    if (is_wanted == is_holding(shard, COMMIT_REPLICAS))
        return;
    if (is_wanted) {
        commit_set_limit(shard, COMMIT_REPLICAS, commit_cut(shard));
        if (is_inherited)
            commit_note_unkeyed(shard, COMMIT_EFFECT_DATA);
        return;
    }
    catch_up(shard, GOAL_ACKED);
    if (!local->duties.is_leading || atomic_load(&shard->server->is_replica)) /* I4 */
        commit_abandon(shard);
    commit_set_limit(shard, COMMIT_REPLICAS, UINT64_MAX);
    DYNARRAY_DEINIT(&local->cuts[GOAL_ACKED]);
}

void repl_commit_configure(struct shard *shard) {
    struct repl_commit *local = shard->as_primary->commit;
    bool is_first = local->goals == NULL;
    local->goals = shard->server->repl.primary->goals;
    if (!shard->engine.config->is_sentinel)
        switch_acks(shard, is_first);
    if (!is_first && shard->index == 0)
        repl_wake(shard);
}

/* ---- shard 0: the role ---- */

struct duties_message {
    struct message message;
    struct duties duties;
};

static void on_duties(struct shard *shard, struct message *message) {
    shard->as_primary->commit->duties = CONTAINER_OF(message, struct duties_message, message)->duties;
    mem_free(message);
    switch_acks(shard, true);
    switch_sent(shard);
}

static void broadcast_duties(struct shard *shard) {
    struct message *messages[SHARDS_MAX];
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        struct duties_message *copy = mem_alloc(sizeof *copy);
        *copy = (struct duties_message){.message.run = on_duties,
                                        .duties = shard->server->repl.primary->goals->duties};
        messages[i] = &copy->message;
    }
    delivery_broadcast(shard, messages);
}

static void set_acking_replicas(struct server *server, int count) {
    if (count != atomic_load_explicit(&server->acking_replicas, memory_order_relaxed))
        atomic_store_explicit(&server->acking_replicas, count, memory_order_relaxed);
}

static void set_leading(struct shard *shard, bool is_leading) {
    struct duties *duties = &shard->server->repl.primary->goals->duties;
    if (is_leading == duties->is_leading)
        return;
    duties->is_leading = is_leading;
    set_acking_replicas(shard->server, 0);
    broadcast_duties(shard);
}

/* The message precedes every command that a client sends after it has learned of the role. */
void repl_commit_lead(struct shard *shard) {
    set_leading(shard, true);
}

/* ---- shard 0: the replicas ---- */

static void on_reached(struct shard *shard, struct message *message) {
    mem_free(message);
    update(shard);
}

static void publish(struct shard *shard, enum goal goal, uint64_t round) {
    struct server *server = shard->server;
    if (round == atomic_load_explicit(&server->repl.primary->goals->reached[goal], memory_order_relaxed))
        return;
    atomic_store(&server->repl.primary->goals->reached[goal], round);
    for (unsigned i = 0; i < server->shard_count; i++) {
        atomic_uint_fast64_t *awaited = &server->shards[i]->as_primary->commit->awaited[goal];
        YIELD_POINT();
        uint_fast64_t wanted = atomic_load(awaited); /* I1 */
        if (wanted == 0 || wanted > round || !atomic_compare_exchange_strong(awaited, &wanted, 0))
            continue;
        if (i == shard->index) {
            update(shard);
            continue;
        }
        struct message *message = mem_alloc(sizeof *message);
        *message = (struct message){.run = on_reached, .run_while_busy = shard_run_while_busy};
        shard_send(shard, i, message);
    }
}

static bool reads_standard_stream(const struct repl_session *session) {
    return repl_replica_is_streaming(&session->replica) && !repl_sender__have_taken_over(session);
}

static void update_readers(struct shard *shard) {
    struct repl_primary *primary = shard->server->repl.primary;
    bool has_readers = false;
    REPL_EACH_SESSION(session, primary) {
        has_readers |= reads_standard_stream(session) && !shard->server->repl.history->is_following;
    }
    if (has_readers == primary->goals->duties.has_readers || is_stopping(shard))
        return;
    primary->goals->duties.has_readers = has_readers;
    broadcast_duties(shard);
}

void repl_commit__advance_sent(struct shard *shard) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_primary *primary = shard->server->repl.primary;
    struct mark_array *ends = &primary->goals->ends[GOAL_SENT];
    int64_t offset = INT64_MAX;
    if (is_stopping(shard)) /* the replicas are dropped, but have not been sent the rest */
        return;
    REPL_EACH_SESSION(session, primary) {
        if (reads_standard_stream(session) && repl_replica_is_current(&session->replica, &history->backlog))
            offset = MIN_OF(session->replica.sent_offset, offset);
    }
    (void)take_marks(ends, UINT64_MAX, (uint64_t)offset);
    publish(shard, GOAL_SENT, ends->count != 0 ? ends->items[0].round - 1 : history->merged_round);
}

/* True for a server that a failover could promote. A connection that its replica has replaced may still be open. */
static bool counts(const struct server *server, const struct repl_session *session) {
    const struct repl_replica *replica = &session->replica;
    if (replica->state != REPL_STATE_ONLINE || !replica->is_psync || replica->is_tool ||
        replica->peer.port == 0 || !session->may_count)
        return false;
    const struct repl_session *later = session;
    while ((later = LINK_NEXT(const struct repl_session, later, &server->repl.primary->sessions, link)))
        if (later->replica.peer.port == replica->peer.port && !later->replica.peer.is_rdb_only &&
            strcmp(later->replica.peer.host, replica->peer.host) == 0)
            return false;
    return true;
}

int repl_commit__count_acks(const struct server *server, int64_t offset) {
    int count = 0;
    REPL_EACH_SESSION(session, server->repl.primary) {
        count += session->replica.ack.applied >= offset && counts(server, session);
    }
    return count;
}

static void advance_acked(struct shard *shard, int64_t limit) {
    struct server *server = shard->server;
    const struct config *config = shard->engine.config;
    struct repl_primary *primary = server->repl.primary;
    struct mark_array *ends = &primary->goals->ends[GOAL_ACKED];
    int needed = config_replication(config)->min_replicas_to_ack;
    uint64_t round = 0;
    while (ends->count != 0 && (int64_t)ends->items[0].end <= limit &&
           repl_commit__count_acks(server, (int64_t)ends->items[0].end) >= needed)
        round = take_marks(ends, UINT64_MAX, ends->items[0].end).round;
    if (round != 0)
        publish(shard, GOAL_ACKED, round);
    if (ends->count != 0)
        repl_wait__need_acks(server);
}

/* Further writes would only add to those with an unknown outcome. */
static bool is_overdue(const struct shard *shard) {
    const struct config *config = shard->engine.config;
    const struct mark_array *ends = &shard->server->repl.primary->goals->ends[GOAL_ACKED];
    return config_replication(config)->min_replicas_to_ack != 0 && ends->count != 0 &&
           io_now_ns(shard->io) - ends->items[0].since_ns >
               (int64_t)config_replication(config)->min_replicas_ack_timeout * NS_PER_MS;
}

void repl_commit__note_round(struct shard *shard) {
    struct repl_history *history = shard->server->repl.history;
    struct mark_array *ends = shard->server->repl.primary->goals->ends;
    if (!history->is_active || history->is_following || history->merged_round < history->first_round)
        return;
    struct mark mark = {history->merged_round, (uint64_t)history->backlog.write_end, io_fresh_ns(shard->io)};
    dcheck(ends[GOAL_ACKED].count == 0 || ends[GOAL_ACKED].items[0].end <= mark.end); /* I2 */
    add_mark(&ends[GOAL_SENT], mark);
    if (config_replication(shard->engine.config)->min_replicas_to_ack == 0)
        ends[GOAL_ACKED].count = 0; /* another shard may have the setting already, and wait for this round */
    else
        repl_wait__need_acks(shard->server);
    add_mark(&ends[GOAL_ACKED], mark);
}

void repl_commit_run(struct shard *shard, struct repl_commit_facts facts) {
    struct server *server = shard->server;
    struct repl_history *history = server->repl.history;
    struct repl_primary *primary = server->repl.primary;
    struct repl_goals *goals = primary->goals;
    bool needs_acks = config_replication(shard->engine.config)->min_replicas_to_ack != 0;
    update_readers(shard);
    if (needs_acks || goals->duties.has_readers) /* replies wait for the next round */
        primary->urgent_round = MAX_OF(atomic_load(&primary->reported_round), primary->urgent_round);
    if (needs_acks)
        advance_acked(shard, facts.count_limit);
    else if (goals->ends[GOAL_ACKED].count != 0) /* not overdue when the setting is turned on */
        goals->ends[GOAL_ACKED].items[0].since_ns = io_now_ns(shard->io);
    if (history->is_following && !facts.is_role_changing && atomic_load(&server->is_replica))
        set_leading(shard, false); /* I4 */
    if (!goals->duties.is_leading || !history->is_active)
        goals->ends[GOAL_SENT].count = goals->ends[GOAL_ACKED].count = 0; /* I2 */
    if (goals->ends[GOAL_SENT].count != 0 ||
        history->merged_round != atomic_load_explicit(&goals->reached[GOAL_SENT], memory_order_relaxed))
        repl_commit__advance_sent(shard);
    if (!goals->duties.is_leading)
        set_acking_replicas(server, INT_MAX); /* keeps a replica's reads on the fast path */
    else if (is_overdue(shard))
        set_acking_replicas(server, 0);
    else if (!facts.is_regrouping || atomic_load(&server->acking_replicas) <
                                         config_replication(shard->engine.config)->min_replicas_to_ack)
        set_acking_replicas(server, repl_commit__count_acks(server, INT64_MIN));
}
