/* repl_round.c: turns the logs of all shards into one replication stream, in rounds.
 *
 * The problem. Redis's protocol has one stream with one offset, but here the shards write in parallel. A shared counter
 * for each write would not scale. So each shard logs its effects by itself, and writes get their offsets afterwards.
 *
 * Shard 0 broadcasts a *marker*, which reaches all shards at one point of the global order. What a shard has logged
 * since the last marker is its *log batch*, and the batches of all shards are a *round*. No transaction crosses a
 * marker, so the end of a round is a state that the whole server has had. Offsets, snapshots, changes of role and
 * acknowledgements all refer to such points.
 *
 * Example, with two shards and the offset at 100:
 *
 *   shard 0   | SET a 1   MSET a 2 (part)            | SET a 3
 *   shard 1   |           MSET b 2 (part)   DEL b    |
 *          marker 4                               marker 5
 *
 * Both shards leave their batches for shard 0. If a replica reads the standard stream, shard 0 *merges* round 5 into
 * the backlog: SET a 1, both parts of the MSET as one transaction, and DEL b. Otherwise it *holds* the batches as they
 * are, and only computes how many bytes the merge can take. Either way the offset advances by the round's size. A
 * replica with shard streams has the records already (repl_sender.h), and gets only the round's descriptor.
 *
 * A request that waits for a key has reserved its place in the log. Its shard leaves the batch only after that request
 * has run, while later commands go on into the next batch.
 *
 * Each message may cost shard 0 a wake-up, so it gets two per round, whatever the shard count. The first shard that has
 * records asks for the round, and the last one that leaves its batch says that the round is complete.
 * While many shards are writing, the other shards also take turns at waking the sleeping ones for the marker.
 * That delays a round by one message, so it is not done if a client or the standard stream waits for the round.
 *
 * A lone write must not involve every shard. A shard is *quiet* if it is asleep, has no messages, and has logged
 * nothing since its last marker. A marker would only make it leave an empty batch, so a *sparse* round skips it. But
 * the shard may get a message while the markers are being sent:
 *
 *   shard 0   finds shard 2 quiet                                    sends the marker to shard 1
 *   a client                        sends an MSET to shards 1 and 2
 *
 * The round would hold half of the MSET. So the markers of a sparse round are *tentative*: they count only if the
 * skipped shards are found quiet again afterwards. Otherwise they are ignored, and shard 0 broadcasts ordinary ones.
 *
 *   I1  Markers are sent in the order of their numbers, each at one point of the global order.
 *   I2  Rounds are merged in that order, although a later one may be complete first.
 *   I3  A part belongs to its shard from the broadcast until that shard decrements `pending`. The round may then be
 *       freed at any time, unless that was the last decrement. The fields before `pending` are constant.
 *   I4  The logs are turned on and off only at a marker, so all participants of a multicast log it, or none.
 *   I5  A skipped shard was quiet at some moment after the marker had its place in the global order, and before any
 *       shard acted on it. That is the same as if it had run the marker at that moment.
 *   I6  A round that changes the shards' settings or starts senders skips no shard.
 *
 * A long command on any shard stops the offset, so WAIT waits, and it stops that shard's heartbeats. A lone write wakes
 * up to three threads: its coordinator, shard 0, and the shard of the replication link. With cross-shard writes or
 * several databases, the size of a held round is only an upper bound. Offsets then grow faster than in Redis, and a
 * backlog covers fewer commands.
 *
 * Fewer rounds under load would relieve shard 0, but a replica's readers would lag more. A frontier that each shard
 * publishes would need a protocol for sleeping and visited shards, and a snapshot would still need a marker. With
 * acknowledgements for each shard, a stuck one would not delay the others, but no single offset would say which replica
 * to promote. */
#include "shards/replication/primary/repl_round.h"

#include "cluster/replication/repl_rewrite.h"
#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/optimization.h"
#include "core/base/sync.h"
#include "core/base/time_units.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_commit.h"
#include "shards/replication/primary/repl_export.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_sender.h"
#include "shards/replication/primary/repl_sender_internal.h"
#include "shards/request/commit/commit.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/request/slots/slot_stats.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/yield.h"
#include "shards/storage/persistence/snapshot.h"

/* The minimum time between rounds grows with their cost. It applies only if no reply waits for them, so it delays just
 * what readers of a replica or of an export stream see. Held rounds are 1.2 ms apart with 4 shards, and 4.2 ms with
 * 64. */
static const struct interval {
    int64_t base_ns, per_shard_ns;
} merged_interval = {200000, 12500}, held_interval = {1000000, 50000};

/* Writes wait when the logs together exceed this. This bounds a round, during whose merge shard 0 serves nobody. */
enum { LOGS_BYTES_MAX = 64 << 20, LOG_STEP_BYTES = 256 << 10 };

/* After a round with records of this many shards, the next is not sparse, and another shard may do its wake-ups. */
enum { MANY_PARTS = 4 };

/* Whether the tentative markers of a sparse round count. */
enum verdict { VERDICT_OPEN, VERDICT_CONFIRMED, VERDICT_CANCELED };

struct round_part {
    struct message message;
    struct message tentative; /* the marker of a sparse round */
    struct repl_round *round;
    struct repl_log_batch *batch; /* stays NULL if the shard is skipped */
    atomic_bool
        is_sealed; /* the shard has seen the marker, and need not be woken for it; any shard may read this */
};

struct repl_round {
    struct link link;
    uint64_t number;
    bool was_logging;                                   /* before the marker */
    struct repl_log_settings settings;                  /* after the marker */
    struct shard_set skipped;                           /* the shards without a tentative marker */
    struct DYNARRAY(struct repl_senders *) new_senders; /* the senders that start after the marker */
    atomic_uint pending;                                /* shards that have not left their batch */
    _Atomic enum verdict verdict;                       /* changes once */
    bool is_complete;                                   /* shard 0 has been told that `pending` is 0 */
    void (*on_merged)(struct shard *shard);             /* may be NULL */
    struct round_part parts[];
};

/* ---- shard 0: merging ---- */

/* Otherwise shard 0 does not look at the records. */
static bool needs_merge(const struct server *server) {
    const struct repl_history *history = server->repl.history;
    const struct repl_primary *primary = server->repl.primary;
    REPL_EACH_SESSION(session, primary) {
        if (repl_replica_needs_stream(&session->replica) && !repl_sender__carries(session, UINT64_MAX))
            return true;
    }
    return !link_is_empty(&primary->exports) ||
           repl_backlog_oldest_reader(&history->backlog, REPL_LEVEL_BASALT) != REPL_LEVEL_BASALT;
}

/* Takes the log batches, one per shard. That of a skipped shard is NULL. */
static void add_to_backlog(struct shard *shard, uint64_t number, struct repl_log_batch *const *batches) {
    struct repl_history *history = shard->server->repl.history;
    struct buf parts[SHARDS_MAX];
    struct repl_summary sum = {0};
    struct repl_descriptor descriptor;
    descriptor.count = 0;
    descriptor.value_bytes = 0;
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        if (batches[i] == NULL)
            continue;
        struct buf *records = &batches[i]->head.records;
        if (records->len != 0 && history->is_active) {
            descriptor.parts[descriptor.count] = (struct repl_descriptor_part){i, records->len};
            descriptor.value_bytes += buf_size(records) - records->len;
            parts[descriptor.count++] = *records;
            buf_init(records);
            repl_summary_add(&sum, &batches[i]->summary);
        }
        repl_log_free_batch(batches[i]);
    }
    shard->server->repl.primary->last_part_count = descriptor.count;
    if (descriptor.count == 0)
        return;
    struct repl_round_records round = {parts, descriptor.count, sum.levels};
    int64_t start = history->backlog.end;
    if (needs_merge(shard->server)) {
        descriptor.extent = repl_backlog_merge(&history->backlog, round);
    } else {
        descriptor.extent = repl_merge_estimate(&sum, repl_backlog_db(&history->backlog));
        repl_backlog_hold(&history->backlog, round, &descriptor.extent);
    }
    repl_sender_describe(shard, number, start, &descriptor);
}

static void merge_round(struct shard *shard, struct repl_round *round) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_primary *primary = shard->server->repl.primary;
    struct repl_log_batch *batches[SHARDS_MAX] = {0};
    for (unsigned i = 0; i < shard->server->shard_count; i++)
        batches[i] = round->parts[i].batch;
    int64_t offset = history->backlog.end;
    add_to_backlog(shard, round->number, batches);
    REPL_EACH_SESSION(session, primary) {
        if (!repl_sender__carries(session, round->number))
            repl_replica_note_round(&session->replica, history->backlog.end - offset, repl_now_ms(shard));
    }
    dcheck(round->number > history->merged_round); /* I2 */
    dcheck(atomic_load(&round->pending) == 0);     /* I3 */
    history->merged_round = round->number;
    primary->has_news = true;
    repl_export__note_round(shard);
    repl_commit__note_round(shard);
    if (round->on_merged != NULL)
        round->on_merged(shard);
    repl_sender__announce(shard, round->number);
    DYNARRAY_DEINIT(&round->new_senders);
    repl_wake(shard);
}

static void on_round_complete(struct shard *shard, struct message *message) {
    struct link *rounds = &shard->server->repl.primary->rounds;
    CONTAINER_OF(message, struct round_part, message)->round->is_complete = true;
    for (struct repl_round *oldest; (oldest = LINK_FIRST(struct repl_round, rounds, link)) != NULL;) {
        if (!oldest->is_complete) /* I2 */
            return;
        link_remove(&oldest->link);
        merge_round(shard, oldest);
        mem_free(oldest);
    }
}

bool repl_round_merge_rest(struct server *server) {
    struct repl_log_batch *batches[SHARDS_MAX] = {0};
    unsigned count = 0;
    for (; count < server->shard_count; count++) {
        struct repl_log *log = server->shards[count]->repl_log;
        repl_log_seal(log, server);
        (void)repl_log_take_records(log, false);
        if ((batches[count] = repl_log_take_batch(log)) == NULL)
            break;
    }
    server->repl.history->is_active = count == server->shard_count;
    if (server->repl.history->is_active)
        add_to_backlog(server->shards[0], 0, batches);
    for (unsigned i = 0; i < count && !server->repl.history->is_active; i++)
        repl_log_free_batch(batches[i]);
    return server->repl.history->is_active;
}

/* ---- every shard ---- */

static enum repl_record_kind kind_of(const struct effect *effect) {
    if (LIKELY(effect->key.ptr != NULL))
        return REPL_RECORD_KEYED;
    const struct command *command = command_find(effect->argc, effect->argv);
    return command != NULL && command->scope == SCOPE_SUBSCRIBERS ? REPL_RECORD_MESSAGE : REPL_RECORD_GLOBAL;
}

static void on_effect(void *ctx, const struct effect *effect) {
    struct shard *shard = ctx;
    commit_note_effect(shard, effect->is_incidental ? COMMIT_EFFECT_INCIDENTAL : COMMIT_EFFECT_DATA);
    shard->repl_log->record.kind = kind_of(effect);
    shard->repl_log->arg_blobs = shard->run->arg_blobs;
    repl_rewrite(shard->repl_log, &shard->engine, effect);
    if (UNLIKELY(shard->repl_log->name_conflicts != 0)) {
        repl_history_note_conflicts(shard->server->repl.history, shard->repl_log->name_conflicts);
        shard->repl_log->name_conflicts = 0;
    }
    if (slot_stats_is_on(shard) && effect->key.ptr != NULL) {
        uint64_t copies = (uint64_t)atomic_load_explicit(&shard->server->good_replicas, memory_order_relaxed);
        uint64_t bytes = copies * stats_command_bytes(effect->argc, effect->argv);
        slot_stats_add(shard, keyhash_slot(effect->key), (struct slot_counters){.out_bytes = bytes});
    }
}

/* Passes on the complete records of the oldest log batch. Returns true if that was all of it. */
static bool take_oldest(struct shard *shard, bool is_in_request) {
    struct repl_primary_shard *local = shard->as_primary;
    struct buf_span records = repl_log_take_records(&local->log, is_in_request);
    if (records.text.len != 0)
        repl_sender_put(shard, local->taken_round + 1, records);
    struct repl_log_batch *batch = repl_log_take_batch(&local->log);
    if (batch == NULL)
        return false;
    struct round_part *part = batch->ctx;
    local->has_unsent =
        !repl_sender__send(shard); /* a long command may follow, and replicas would wait for it */
    local->taken_round = part->round->number;
    part->batch = batch;
    if (atomic_fetch_sub_explicit(&part->round->pending, 1, memory_order_acq_rel) == 1) { /* I3 */
        part->message.run = on_round_complete;
        shard_send(shard, 0, &part->message);
    }
    return true;
}

void repl_round__take_sealed(void *ctx) {
    struct shard *shard = ctx;
    while (repl_log_has_sealed(shard->repl_log) && take_oldest(shard, false))
        continue;
}

ATTR_NOINLINE static bool flush_to_senders(struct shard *shard, bool is_in_request) {
    struct repl_primary_shard *local = shard->as_primary;
    while (take_oldest(shard, is_in_request))
        continue;
    local->has_unsent = !repl_sender__send(shard);
    uint64_t limit = UINT64_MAX;
    if (local->log.is_on && !link_is_empty(&local->senders) &&
        (limit = repl_log_taken_lsn(&local->log)) == UINT64_MAX)
        limit = commit_cut(shard);
    if (limit != commit_get_limit(shard->commit, COMMIT_STREAMS))
        commit_set_limit(shard, COMMIT_STREAMS, limit);
    return local->has_unsent;
}

bool repl_round_flush(struct shard *shard, bool is_in_request) {
    const struct repl_primary_shard *local = shard->as_primary;
    return UNLIKELY(local->log.is_on || !link_is_empty(&local->senders)) &&
           flush_to_senders(shard, is_in_request);
}

/* Ends the shard's part of the round, at its marker. */
static void seal_round(struct shard *shard, struct repl_round *round) {
    struct repl_primary_shard *local = shard->as_primary;
    must(round->number > local->sealed_round); /* I1 */
    local->log.written_round = MIN_OF(round->number, local->log.written_round);
    local->sealed_round = round->number;
    atomic_store_explicit(&round->parts[shard->index].is_sealed, true, memory_order_relaxed);
    shared_budget_return(&shard->server->repl.primary->unsealed, &local->unsealed);
    if (local->is_full)
        gate_cause_set(shard->server, GATE_CAUSE_REPL_LOG, false);
    local->is_full = local->is_reported = false;
    dcheck(local->log.is_on == round->was_logging); /* I4 */
    local->log.is_on = shard->outbox.is_timestamping = round->settings.is_logging;
    local->log.oldest_reader = round->settings.oldest_reader;
    local->log.has_only_basalt_replicas = round->settings.has_only_basalt_replicas;
    shard->engine.ops.on_effect = round->settings.is_logging ? on_effect : NULL;
    commit_set_replicated(shard, round->settings.is_logging);
    repl_commit__seal(shard, round->number);
    for (size_t i = 0; i < round->new_senders.count; i++)
        repl_sender__adopt(shard, round->new_senders.items[i]);
    if (round->settings.is_logging && round->new_senders.count != 0 &&
        commit_get_limit(shard->commit, COMMIT_STREAMS) == UINT64_MAX)
        commit_set_limit(shard, COMMIT_STREAMS, commit_cut(shard));
    repl_log_seal(&local->log, &round->parts[shard->index]);
    repl_round__take_sealed(shard);
}

static void on_marker(struct shard *shard, struct message *message) {
    seal_round(shard, CONTAINER_OF(message, struct round_part, message)->round);
}

/* The marker of the shard that wakes the others in place of shard 0. */
static void on_waking_marker(struct shard *shard, struct message *message) {
    struct repl_round *round = CONTAINER_OF(message, struct round_part, message)->round;
    for (unsigned i = 1; i < shard->server->shard_count; i++)
        if (!atomic_load_explicit(&round->parts[i].is_sealed, memory_order_relaxed))
            shard_set_add(&shard->outbox.to_notify, i);
    seal_round(shard, round);
}

/* Any thread. The order of the reads matters: whoever has emptied the inbox holds the baton, and updates
 * `may_be_skipped` before it releases that. */
static bool is_quiet(struct shard *other) {
    if (!inbox_is_empty(other->inbox))
        return false;
    YIELD_POINT();
    sync_order_loads();
    if (sync_is_locked(&other->baton.lock, memory_order_acquire))
        return false;
    YIELD_POINT();
    return atomic_load_explicit(&other->as_primary->may_be_skipped, memory_order_acquire);
}

/* I5. Call it after the tentative markers have been sent. Whichever shard is first decides, so none has to wait. */
static bool confirm_sparse(struct shard *shard, struct repl_round *round) {
    enum verdict verdict = atomic_load(&round->verdict), own = VERDICT_CONFIRMED;
    if (verdict != VERDICT_OPEN)
        return verdict == VERDICT_CONFIRMED;
    baton_fence(&shard->baton);
    SHARD_SET_FOR_EACH (i, &round->skipped) {
        if (!is_quiet(shard->server->shards[i]))
            own = VERDICT_CANCELED;
    }
    YIELD_POINT();
    return (atomic_compare_exchange_strong(&round->verdict, &verdict, own) ? own : verdict) ==
           VERDICT_CONFIRMED;
}

static void on_tentative_marker(struct shard *shard, struct message *message) {
    struct repl_round *round = CONTAINER_OF(message, struct round_part, tentative)->round;
    if (confirm_sparse(shard, round))
        seal_round(shard, round);
}

/* Returns true if no shard has asked for this round or a later one. The caller must then wake shard 0. */
static bool claim_report(struct repl_primary *primary, uint64_t round) {
    uint_fast64_t reported = atomic_load(&primary->reported_round);
    while (reported < round)
        if (atomic_compare_exchange_weak(&primary->reported_round, &reported, round))
            return true;
    return false;
}

void repl_round_assert_reported(const struct shard *shard) {
    [[maybe_unused]] const struct repl_primary_shard *local = shard->as_primary;
    dcheck(shard->index == 0 || !local->log.is_on || !atomic_load(&local->may_be_skipped) ||
           (local->log.batch == NULL && local->log.written_round <= local->sealed_round &&
            !sequencer_has_kept(&shard->sequencer))); /* I5 */
}

void repl_round_report_log(struct shard *shard) {
    struct repl_primary_shard *local = shard->as_primary;
    bool has_writes = repl_commit__check(shard) || local->log.batch != NULL ||
                      local->log.written_round > local->sealed_round;
    if (UNLIKELY(local->log.is_on)) {
        bool may_be_skipped = !has_writes && !sequencer_has_kept(&shard->sequencer);
        if (may_be_skipped != atomic_load_explicit(&local->may_be_skipped, memory_order_relaxed))
            atomic_store_explicit(&local->may_be_skipped, may_be_skipped, memory_order_release);
    }
    if (LIKELY(!has_writes) || atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed))
        return;
    struct shared_budget *budget = &shard->server->repl.primary->unsealed;
    shared_budget_borrow(budget, &local->unsealed, (int64_t)local->log.bytes, LOG_STEP_BYTES);
    if (shared_budget_is_exceeded(budget, &local->unsealed, LOGS_BYTES_MAX) && !local->is_full) {
        local->is_full = true;
        gate_cause_set(shard->server, GATE_CAUSE_REPL_LOG, true);
    }
    if (local->is_reported)
        return;
    local->is_reported = true;
    if (claim_report(shard->server->repl.primary, repl_primary__open_round(shard)))
        repl_wake_shard(shard, 0);
}

/* ---- shard 0: starting ---- */

/* The caller sends the markers at once. */
static struct repl_round *new_round(struct shard *shard, void (*on_merged)(struct shard *shard)) {
    struct server *server = shard->server;
    struct repl_history *history = server->repl.history;
    struct repl_primary *primary = server->repl.primary;
    struct repl_round *round =
        mem_zalloc_uncounted(sizeof *round + server->shard_count * sizeof round->parts[0]);
    round->number = ++history->started_round;
    primary->may_save_state = false;
    round->settings.is_logging = history->is_active && !history->is_following;
    bool has_export = !link_is_empty(&primary->exports);
    /* The reader of an export stream may be Redis 8.8. */
    enum repl_level export_level = has_export ? REPL_LEVEL_REDIS_8 : REPL_LEVEL_BASALT;
    enum repl_level level =
        repl_backlog_oldest_reader(&history->backlog, has_export ? export_level : REPL_LEVEL_REDIS_7);
    round->settings.has_only_basalt_replicas = level == REPL_LEVEL_BASALT;
    round->settings.oldest_reader = MIN_OF(level, export_level);
    round->was_logging = primary->settings.is_logging;
    primary->settings = round->settings;
    atomic_init(&round->pending, server->shard_count);
    round->on_merged = on_merged;
    for (unsigned i = 0; i < server->shard_count; i++)
        round->parts[i] = (struct round_part){.message.run = on_marker, .round = round};
    link_push_back(&primary->rounds, &round->link);
    struct interval interval = needs_merge(shard->server) ? merged_interval : held_interval;
    primary->next_round_ns =
        io_fresh_ns(shard->io) + interval.base_ns + server->shard_count * interval.per_shard_ns;
    REPL_EACH_SESSION(session, primary) {
        if (repl_sender__can_start(shard, session))
            repl_round__add_senders(shard, round, session);
    }
    return round;
}

void repl_round__add_senders(struct shard *shard, struct repl_round *round, struct repl_session *session) {
    if (!repl_sender__is_waiting(session))
        return;
    session->senders->first_round = round->number;
    shard->server->repl.primary->sender_count++;
    DYNARRAY_PUSH(&round->new_senders, session->senders);
}

static void on_snapshot_marker(struct shard *shard, [[maybe_unused]] struct snapshot *snapshot) {
    seal_round(shard, shard->server->repl.primary->snapshot_round);
}

void repl_round_at_snapshot(struct shard *shard, struct snapshot *snapshot,
                            void (*on_merged)(struct shard *shard)) {
    snapshot->on_snapshot_point = on_snapshot_marker;
    shard->server->repl.primary->snapshot_round = new_round(shard, on_merged);
}

static void broadcast_markers(struct shard *shard, struct repl_round *round) {
    struct message *markers[SHARDS_MAX];
    for (unsigned i = 0; i < shard->server->shard_count; i++)
        markers[i] = &round->parts[i].message;
    delivery_broadcast(shard, markers);
}

void repl_round_start(struct shard *shard, void (*on_merged)(struct shard *shard)) {
    broadcast_markers(shard, new_round(shard, on_merged));
}

/* Starts a round, but notifies only one other shard, which notifies the rest. If that shard is busy, sleeping shards
 * see their markers late, but the round could not be complete without it anyway. */
static void start_with_waker(struct shard *shard) {
    struct repl_round *round = new_round(shard, NULL);
    unsigned waker = 1 + (unsigned)(round->number % (shard->server->shard_count - 1));
    round->parts[waker].message.run = on_waking_marker;
    shard_send_collected(shard); /* the destinations of all other messages stay in `to_notify` */
    struct shard_set to_notify = shard->outbox.to_notify;
    shard_set_add(&to_notify, waker);
    broadcast_markers(shard, round);
    shard->outbox.to_notify = to_notify;
}

/* Sends tentative markers to the shards that are not quiet. Returns false if the round still needs a broadcast. While
 * most shards are in use, the others are unlikely to stay quiet, so it is not tried. */
static bool try_sparse(struct shard *shard, struct repl_round *round) {
    struct server *server = shard->server;
    struct message *markers[SHARDS_MAX];
    struct shard_set members = {{0}};
    for (unsigned i = 0; i < server->shard_count; i++)
        shard_set_add(is_quiet(server->shards[i]) ? &round->skipped : &members, i);
    unsigned count = shard_set_count(&members);
    if (count == server->shard_count || count > server->shard_count / 2 + 1)
        return false;
    dcheck(round->new_senders.count == 0); /* I6 */
    SHARD_SET_FOR_EACH (i, &members) {
        markers[i] = &round->parts[i].tentative;
        markers[i]->run = on_tentative_marker;
    }
    atomic_store(&round->pending, count);
    atomic_store(&server->repl.primary->sparse_round, round->number);
    delivery_multicast(shard, &members, markers);
    if (confirm_sparse(shard, round))
        return true;
    atomic_store(&round->pending, server->shard_count);
    return false;
}

/* Starts a round that skips the quiet shards, if it can. */
static void start_sparse(struct shard *shard, void (*on_merged)(struct shard *shard)) {
    const struct repl_primary *primary = shard->server->repl.primary;
    struct repl_log_settings old = primary->settings;
    struct repl_round *round = new_round(shard, on_merged);
    bool is_plain = old.is_logging && round->settings.is_logging &&
                    old.oldest_reader == round->settings.oldest_reader &&
                    old.has_only_basalt_replicas == round->settings.has_only_basalt_replicas &&
                    round->new_senders.count == 0 && primary->drain_round == 0; /* I6 */
    if (!OPTIMIZATION(sparse_rounds) || !is_plain || !try_sparse(shard, round))
        broadcast_markers(shard, round);
}

static bool is_next_round_urgent(const struct server *server) {
    const struct repl_primary *primary = server->repl.primary;
    return MAX_OF(primary->urgent_round, primary->drain_round) > server->repl.history->started_round;
}

void repl_round_start_due(struct shard *shard) {
    const struct server *server = shard->server;
    if (repl_round_next_ns(shard) > io_now_ns(shard->io))
        return;
    if (server->repl.primary->last_part_count < MANY_PARTS)
        start_sparse(shard, NULL);
    else if (!is_next_round_urgent(server) && !needs_merge(server))
        start_with_waker(shard);
    else
        repl_round_start(shard, NULL);
}

void repl_round_collect(struct shard *shard) {
    dcheck(shard->index == 0);
    const struct repl_history *history = shard->server->repl.history;
    const struct repl_primary *primary = shard->server->repl.primary;
    if (history->is_active && primary->drain_round == 0) /* the rounds of a drain must not overlap */
        repl_round_start(shard, NULL);
}

bool repl_round_collect_then(struct shard *shard, void (*on_merged)(struct shard *shard)) {
    const struct repl_history *history = shard->server->repl.history;
    const struct repl_primary *primary = shard->server->repl.primary;
    if (!history->is_active || history->is_following || primary->drain_round != 0)
        return false;
    if (link_is_empty(&primary->rounds))
        start_sparse(shard, on_merged);
    else
        repl_round_start(shard, on_merged);
    return true;
}

int64_t repl_round_next_ns(const struct shard *shard) {
    const struct repl_history *history = shard->server->repl.history;
    const struct repl_primary *primary = shard->server->repl.primary;
    if (shard->index != 0 || !history->is_active || !link_is_empty(&primary->rounds))
        return INT64_MAX;
    bool is_urgent = is_next_round_urgent(shard->server);
    if (!is_urgent && atomic_load(&primary->reported_round) <= history->started_round)
        return INT64_MAX;
    int64_t at_ns = is_urgent ? 0 : primary->next_round_ns;
    REPL_EACH_SESSION(session, primary) {
        int64_t paced_ns = repl_replica_next_round_ms(&session->replica) * NS_PER_MS;
        at_ns = MAX_OF(paced_ns, at_ns);
    }
    return at_ns;
}
