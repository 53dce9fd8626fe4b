/* repl_round.c: collects one log segment from every shard and merges them.
 *
 *   I1  markers are broadcast in the order of their numbers, each at one point of the serial order.
 *   I2  rounds are merged in that order, although a later one may be complete first.
 *   I3  between the broadcast and its return a part belongs to its shard; the fields before `pending` are constant.
 *   I4  the logs are turned on and off only at a marker, so all participants of a group log it, or none. */
#include "cluster/replication/repl_merge.h"
#include "cluster/replication/repl_rewrite.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "shards/durability/aof_state.h"
#include "shards/durability/commit.h"
#include "shards/replication/repl_commit.h"
#include "shards/replication/repl_internal.h"
#include "shards/runtime/delivery.h"
#include "shards/slots/slot_stats.h"
#include "shards/stats/stats.h"

/* The minimum time between rounds bounds what a crash loses. It grows with the cost of a round: 1 ms at 64 shards. */
enum { ROUND_INTERVAL_NS = 200000, ROUND_INTERVAL_PER_SHARD_NS = 12500 };

/* Writes wait when a shard's log exceeds its share. This bounds a round, during whose merge shard 0 serves nobody. */
enum { LOG_PROCESS_BYTES = 64 << 20, LOG_BYTES_MIN = 2 << 20 };

struct round_part {
    struct message message;
    struct repl_round *round;
    struct shard *shard;
    struct repl_segment *segment;
};

struct repl_round {
    struct link link;
    uint64_t number;
    bool is_logging; /* after the marker */
    enum repl_level oldest_reader;
    unsigned pending;
    void (*on_merged)(struct shard *shard); /* may be NULL */
    struct round_part parts[];
};

/* ---- shard 0: merging ---- */

static void merge_round(struct shard *shard, struct repl_round *round) {
    struct repl_primary *primary = shard->server->primary;
    struct repl_segment *segments[SHARDS_MAX] = {0};
    unsigned count = shard->server->shard_count;
    for (unsigned i = 0; i < count; i++)
        segments[i] = round->parts[i].segment;
    int64_t offset = primary->backlog.end;
    if (primary->is_active && !repl_merge(&primary->backlog, segments, count))
        repl_primary__deactivate(shard, "the shards' logs are inconsistent; please report this bug");
    for (unsigned i = 0; i < count; i++)
        repl_log_free_segment(segments[i]);
    REPL_EACH_SESSION(session, primary) {
        repl_replica_note_round(&session->replica, primary->backlog.end - offset, repl_now_ms(shard));
    }
    primary->merged_round = round->number;
    primary->has_news = true;
    repl_commit__note_round(shard);
    if (round->on_merged != NULL)
        round->on_merged(shard);
    repl_wake(shard);
}

static void on_segment(struct shard *shard, struct message *message) {
    struct link *rounds = &shard->server->primary->rounds;
    CONTAINER_OF(message, struct round_part, message)->round->pending--;
    while (!link_is_empty(rounds)) {
        struct repl_round *oldest = CONTAINER_OF(rounds->next, struct repl_round, link);
        if (oldest->pending != 0) /* I2 */
            return;
        link_remove(&oldest->link);
        merge_round(shard, oldest);
        mem_free(oldest);
    }
}

static void keep_segment(void *ctx, struct repl_segment *segment) {
    *(struct repl_segment **)ctx = segment;
}

bool repl_round__merge_rest(struct server *server) {
    struct repl_segment *segments[SHARDS_MAX] = {0};
    for (unsigned i = 0; i < server->shard_count; i++) {
        const struct repl_segment *open = server->shards[i]->repl_log->segment;
        if (open != NULL && open->open_reservations != 0)
            return false;
    }
    for (unsigned i = 0; i < server->shard_count; i++)
        repl_log_seal(server->shards[i]->repl_log, keep_segment, &segments[i]);
    bool is_merged = repl_merge(&server->primary->backlog, segments, server->shard_count);
    for (unsigned i = 0; i < server->shard_count; i++)
        repl_log_free_segment(segments[i]);
    return is_merged;
}

/* ---- every shard ---- */

void repl_round__pause_writes(struct server *server) {
    atomic_fetch_add(&server->aof->repl_pause_count, 1);
    atomic_fetch_add(&server->aof->full_count, 1);
}

void repl_round__resume_writes(struct server *server) {
    atomic_fetch_sub(&server->aof->full_count, 1);
    atomic_fetch_sub(&server->aof->repl_pause_count, 1);
}

static void on_effect(void *ctx, const struct effect *effect) {
    struct shard *shard = ctx;
    shard->replication->written_round = shard->replication->sealed_round + 1;
    commit_note_effect(shard, effect->is_incidental ? COMMIT_EFFECT_INCIDENTAL : COMMIT_EFFECT_DATA);
    repl_rewrite(shard->repl_log, &shard->engine, effect);
    if (slot_stats_is_on(shard) && effect->key.ptr != NULL) {
        uint64_t copies = (uint64_t)atomic_load_explicit(&shard->server->good_replicas, memory_order_relaxed);
        uint64_t bytes = copies * stats_command_bytes(effect->argc, effect->argv);
        slot_stats_add(shard, keyhash_slot(effect->key), (struct slot_counters){.out_bytes = bytes});
    }
}

static void return_segment(void *ctx, struct repl_segment *segment) {
    struct round_part *part = ctx;
    part->segment = segment;
    part->message.run = on_segment;
    shard_send(part->shard, 0, &part->message);
}

void repl_round__seal(struct shard *shard, struct repl_round *round) {
    struct replication *local = shard->replication;
    must(round->number == local->sealed_round + 1); /* I1 */
    local->sealed_round = round->number;
    if (local->is_full)
        repl_round__resume_writes(shard->server);
    local->is_full = local->is_reported = false;
    local->log.is_on = shard->outbox.is_timestamping = round->is_logging; /* I4 */
    local->log.oldest_reader = round->oldest_reader;
    shard->engine.ops.on_effect = round->is_logging ? on_effect : NULL;
    commit_set_replicated(shard, round->is_logging);
    repl_commit__seal(shard, round->number);
    repl_log_seal(&local->log, return_segment, &round->parts[shard->index]);
}

static void on_marker(struct shard *shard, struct message *message) {
    repl_round__seal(shard, CONTAINER_OF(message, struct round_part, message)->round);
}

struct log_report {
    struct message message;
    uint64_t round;
};

static void on_log_report(struct shard *shard, struct message *message) {
    struct log_report *report = CONTAINER_OF(message, struct log_report, message);
    struct repl_primary *primary = shard->server->primary;
    if (report->round > primary->wanted_round) {
        primary->wanted_round = report->round;
        if (shard->engine.config->min_replicas_to_ack != 0 && report->round > primary->urgent_round)
            primary->urgent_round = report->round;
        repl_wake(shard);
    }
    mem_free(report);
}

void replication_report_log(struct shard *shard) {
    struct replication *local = shard->replication;
    bool has_new_lsns = repl_commit__check(shard);
    if (LIKELY(!has_new_lsns && local->log.segment == NULL && local->written_round <= local->sealed_round) ||
        atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed))
        return;
    if (local->log.bytes > LOG_BYTES_MIN && !local->is_full &&
        local->log.bytes > server_budget_share(shard->server, LOG_PROCESS_BYTES, LOG_BYTES_MIN)) {
        local->is_full = true;
        repl_round__pause_writes(shard->server);
    }
    if (local->is_reported)
        return;
    local->is_reported = true;
    struct log_report *report = mem_alloc(sizeof *report);
    *report = (struct log_report){.message.run = on_log_report, .round = local->sealed_round + 1};
    shard_send(shard, 0, &report->message);
}

/* ---- shard 0: starting ---- */

struct repl_round *repl_round__new(struct shard *shard, void (*on_merged)(struct shard *shard)) {
    struct server *server = shard->server;
    struct repl_primary *primary = server->primary;
    struct repl_round *round = mem_zalloc(sizeof *round + server->shard_count * sizeof round->parts[0]);
    round->number = ++primary->started_round;
    primary->may_save_state = false;
    round->is_logging = primary->is_active && !primary->is_following;
    if (primary->has_tap) /* its reader may be Redis 8.8 */
        repl_backlog_note_reader(&primary->backlog, REPL_LEVEL_REDIS_8);
    round->oldest_reader = repl_backlog_oldest_reader(&primary->backlog, REPL_LEVEL_REDIS_7);
    round->pending = server->shard_count;
    round->on_merged = on_merged;
    for (unsigned i = 0; i < server->shard_count; i++)
        round->parts[i] =
            (struct round_part){.message.run = on_marker, .round = round, .shard = server->shards[i]};
    link_push_back(&primary->rounds, &round->link);
    primary->next_round_ns = io_fresh_ns(shard->io) + ROUND_INTERVAL_NS +
                             (int64_t)server->shard_count * ROUND_INTERVAL_PER_SHARD_NS;
    return round;
}

void repl_round__start(struct shard *shard) {
    repl_round__start_then(shard, NULL);
}

void repl_round__start_then(struct shard *shard, void (*on_merged)(struct shard *shard)) {
    struct repl_round *round = repl_round__new(shard, on_merged);
    struct message *markers[SHARDS_MAX];
    for (unsigned i = 0; i < shard->server->shard_count; i++)
        markers[i] = &round->parts[i].message;
    delivery_broadcast(shard, markers);
}

void replication_collect(struct shard *shard) {
    dcheck(shard->index == 0);
    const struct repl_primary *primary = shard->server->primary;
    if (primary->is_active && primary->drain_round == 0) /* the rounds of a drain must not overlap */
        repl_round__start(shard);
}

int64_t replication_next_ns(const struct shard *shard) {
    const struct repl_primary *primary = shard->server->primary;
    if (shard->index != 0 || !primary->is_active || !link_is_empty(&primary->rounds))
        return INT64_MAX;
    bool is_urgent =
        primary->urgent_round > primary->started_round || primary->drain_round > primary->started_round;
    if (!is_urgent && primary->wanted_round <= primary->started_round)
        return INT64_MAX;
    int64_t at_ns = is_urgent ? 0 : primary->next_round_ns;
    REPL_EACH_SESSION(session, primary) {
        int64_t paced_ns = repl_replica_next_round_ms(&session->replica) * NS_PER_MS;
        at_ns = paced_ns > at_ns ? paced_ns : at_ns;
    }
    return at_ns;
}
