/* repl_primary.c: shard 0's list of replicas: attaching, serving and dropping them.
 *
 *   I1  the backlog holds every byte that a listed replica still needs. The output limit bounds that.
 *   I2  at most one piece of output per replica is on its way to the socket. Only the next round may wait for it
 *       (repl_replica.h, "pacing").
 *   I3  a replication ID names one gapless stream: it changes whenever the logs are turned on.
 *   I4  a replica that is only assumed to be Redis 8.0 gets nothing beyond versions.newer_from.
 *
 * A replica's output limit also applies during its full sync, and the writes that it has missed count towards it.
 * After repl-backlog-ttl without replicas, the backlog is freed and the shards stop logging their writes. */
#include "shards/replication/primary/repl_primary.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/replication.h"
#include "shards/replication/history/repl_counters.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_commit.h"
#include "shards/replication/primary/repl_export.h"
#include "shards/replication/primary/repl_link.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_round.h"
#include "shards/replication/primary/repl_sender.h"
#include "shards/replication/primary/repl_sender_internal.h"
#include "shards/replication/primary/repl_sync.h"
#include "shards/replication/primary/repl_wait.h"
#include "shards/request/gate/gate.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/storage/memory/output_limit.h"
#include "shards/storage/persistence/rdb_save.h"

void repl_primary_init(struct shard *shard) {
    struct repl_primary_shard *local = shard->as_primary =
        mem_zalloc_aligned(sizeof *local, CACHE_LINE_BYTES);
    shard->repl_log = &local->log;
    repl_log_init(&local->log);
    local->log.on_closed = repl_round__take_sealed;
    local->log.ctx = shard;
    link_init_head(&local->links);
    link_init_head(&local->senders);
    link_init_head(&local->blocks);
    repl_commit__init(shard);
    if (shard->index != 0)
        return;
    struct repl_primary *primary = mem_zalloc_aligned(sizeof *primary, CACHE_LINE_BYTES);
    link_init_head(&primary->sessions);
    link_init_head(&primary->parked);
    link_init_head(&primary->exports);
    link_init_head(&primary->rounds);
    link_init_head(&primary->in_round);
    link_init_head(&primary->after_round);
    primary->final_offset = INT64_MAX;
    primary->goals = repl_commit__new_goals(shard);
    shard->server->repl.primary = primary;
}

void repl_primary_deinit(struct shard *shard) {
    repl_commit__deinit(shard);
    repl_log_deinit(shard->repl_log);
    DYNARRAY_DEINIT(&shard->as_primary->acks);
    mem_free(shard->as_primary);
    if (shard->index == 0)
        mem_free(shard->server->repl.primary);
}

void repl_primary__activate(struct shard *shard) {
    struct repl_history *history = shard->server->repl.history;
    history->is_active = true;
    history->previous_id_end = -1;
    repl_history_make_id(history); /* I3 */
    repl_round_start(shard, NULL);
    history->first_round = history->started_round;
}

void repl_primary_drop_all(struct shard *shard, const char *reason) {
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        repl_primary_drop(shard, session, reason);
    }
}

void repl_primary_deactivate(struct shard *shard, const char *reason) {
    struct repl_history *history = shard->server->repl.history;
    repl_primary_drop_all(shard, reason);
    repl_export__cancel_all(shard);
    atomic_store(&shard->server->good_replicas, 0);
    gate_set_reader_levels(shard->server, 0);
    history->is_active = false;
    repl_backlog_clear(&history->backlog);
    repl_round_start(shard, NULL);
}

void repl_primary__raise_level(struct shard *shard, struct repl_session *session, int64_t offset) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_primary *primary = shard->server->repl.primary;
    enum repl_level next = repl_version_note_too_old(&history->versions, session->replica.peer.level, offset);
    primary->prefers_file[next] = true; /* which starts without repl-diskless-sync-delay */
    repl_primary_drop(
        shard, session,
        "the data needs a newer version than it was taken for, so a full sync will check that; set "
        "repl-redis8-version or repl-unidentified-version to avoid this");
}

/* A tool must get nothing that Redis 8.8 would not send. A replica may relay to any version. */
static void note_reader(struct repl_history *history, const struct repl_replica *replica) {
    enum repl_level newest = replica->is_tool ? REPL_LEVEL_REDIS_8 : REPL_LEVEL_BASALT;
    if (replica->ack.is_relaying)
        repl_backlog_note_reader(&history->backlog, REPL_LEVEL_REDIS_7);
    else if (!replica->peer.is_rdb_only)
        repl_backlog_note_reader(&history->backlog, MIN_OF(newest, replica->peer.level));
}

void repl_primary_free_session(struct repl_session *session) {
    repl_sender__free(session->senders);
    repl_replica_deinit(&session->replica);
    buf_deinit(&session->out);
    mem_free(session);
}

void repl_primary_refuse(struct shard *shard, struct repl_session *session, const char *refusal) {
    buf_printf(&session->out, "-%s\r\n", refusal);
    session->replica.state = REPL_STATE_CLOSING;
    repl_link__send(shard, session);
    repl_primary_free_session(session);
}

void repl_primary_attach(struct shard *shard, struct repl_session *session) {
    struct server *server = shard->server;
    struct repl_history *history = server->repl.history;
    struct repl_primary *primary = server->repl.primary;
    if (!history->is_active)
        repl_primary__activate(shard);
    primary->last_replica_ms = repl_now_ms(shard);
    if (link_is_empty(&primary->sessions))
        primary->last_ping_ms = primary->last_replica_ms;
    link_push_back(&primary->sessions, &session->link);
    bool is_known = repl_history_is_known(history, session->wanted_id, session->wanted_byte);
    bool may_continue = repl_version_choose(&history->versions, server->config, &session->replica,
                                            is_known ? session->wanted_byte : -1);
    note_reader(history, &session->replica);
    bool is_partial = is_known && may_continue &&
                      repl_replica_continue(&session->replica, &history->backlog, history->id,
                                            session->wanted_byte, &session->out);
    server_counters(shard->server)[COUNTER_sync_partial_ok] += is_partial;
    server_counters(shard->server)[COUNTER_sync_full] += !is_partial;
    server_counters(shard->server)[COUNTER_sync_partial_err] += !is_partial && session->wanted_id[0] != '?';
    if (primary->drain_round == 0)
        primary->getack_end = -1;
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Replica %s:%d asks for synchronization: %s",
               session->replica.peer.host, session->replica.peer.port,
               is_partial ? "partial resynchronization accepted" : "a full sync is needed");
    repl_wake(shard);
}

void repl_primary_drop(struct shard *shard, struct repl_session *session, const char *reason) {
    if (reason != NULL)
        logger_log(&shard->server->logger, LOGLEVEL_WARNING, "Disconnecting replica %s:%d: %s",
                   session->replica.peer.host, session->replica.peer.port, reason);
    link_remove(&session->link);
    session->is_dropped = true;
    shard->server->repl.primary->has_news = true;
    repl_link__send(shard, session);
    repl_sender__stop(shard, session);
    repl_sync__free_session(shard, session);
    repl_wake(shard);
}

/* ---- each event loop iteration ---- */

/* As in Redis 8.12, bytes that the backlog keeps anyway reach neither limit. */
/* A replica whose lag is within repl-backlog-size is dropped at neither the hard nor the soft output limit. */
static bool is_over_limit(const struct shard *shard, struct repl_session *session, int64_t now_ms) {
    const struct config *config = shard->engine.config;
    struct config_output_limit limit =
        config_clients(config)->client_output_buffer_limit.of[CONFIG_CLASS_REPLICA];
    if (!repl_replica_needs_stream(&session->replica))
        return false;
    if (limit.hard_bytes != 0 && limit.hard_bytes <= config_replication(config)->repl_backlog_size)
        limit.hard_bytes = config_replication(config)->repl_backlog_size + 1;
    if (limit.soft_bytes != 0 && limit.soft_bytes <= config_replication(config)->repl_backlog_size)
        limit.soft_bytes = config_replication(config)->repl_backlog_size + 1;
    int64_t lag_bytes =
        repl_replica_lag_bytes(&session->replica, &shard->server->repl.history->backlog, now_ms);
    size_t unsent_bytes = repl_sender_unsent_bytes(session);
    return output_limit_is_over(&limit, MAX_OF(unsent_bytes, (size_t)lag_bytes), now_ms,
                                &session->soft_limit_since_ms);
}

/* Any other level is raised only for the data: after a command that it lacks, a full sync at the same level will do.
 * The same goes for a relayed store, which the primary stops sending after the next acknowledgement. */
static bool needs_redis_8_8(const struct repl_history *history, const struct repl_replica *replica) {
    if (!replica->is_level_assumed || replica->peer.level != REPL_LEVEL_REDIS_8_0)
        return false;
    return history->versions.newer_from[REPL_LEVEL_REDIS_8_0] != 0 || /* I4 */
           (!repl_replica_can_follow(replica, &history->backlog) &&
            history->backlog.store_end <= replica->offset &&
            repl_backlog_is_compatible(&history->backlog, replica->offset, REPL_LEVEL_REDIS_8));
}

/* The offset beyond which nothing is sent, so that no replica gets ahead of the final RDB file; or INT64_MAX. */
static int64_t stream_limit(struct server *server) {
    if (rdb_save_can_stop(server) &&
        !atomic_load(&server->is_stopping)) /* no final save, or it was aborted */
        server->repl.primary->final_offset = INT64_MAX;
    return server->repl.primary->final_offset;
}

static void serve(struct shard *shard, struct repl_session *session, bool is_stale, int64_t now_ms) {
    struct repl_history *history = shard->server->repl.history;
    int64_t timeout_ms = (int64_t)config_replication(shard->engine.config)->repl_timeout * MS_PER_S;
    if (needs_redis_8_8(history, &session->replica)) {
        repl_primary__raise_level(shard, session, history->backlog.end + 1);
        return;
    }
    note_reader(history, &session->replica);
    const char *fault = repl_replica_find_fault(&session->replica, &history->backlog, now_ms, timeout_ms);
    if (fault == NULL && session->replica.state == REPL_STATE_ONLINE && is_stale && !session->replica.is_tool)
        fault = "this server has stopped applying the writes of its own primary";
    if (fault == NULL && session->senders != NULL)
        fault = atomic_load(&session->senders->fault);
    if (fault == NULL && is_over_limit(shard, session, now_ms)) {
        shard->engine.counters[COUNTER_output_limit_closes]++;
        fault = "its unsent stream exceeds client-output-buffer-limit";
    }
    if (fault != NULL) {
        repl_primary_drop(shard, session, fault);
        return;
    }
    if (repl_sender__can_start(shard, session)) {
        shard->server->repl.primary->urgent_round = history->started_round + 1; /* in case of a drain */
        repl_round_collect(shard);
    }
    if (session->is_sending) /* I2 */
        return;
    int64_t end = stream_limit(shard->server);
    repl_replica_poll(&session->replica, &history->backlog, MIN_OF(end, history->backlog.end), now_ms,
                      &session->out);
    server_counters(shard->server)[COUNTER_repl_output_bytes] += session->out.len;
    if (session->out.len != 0)
        repl_link__send(shard, session);
    if (session->replica.state == REPL_STATE_SENDING && !session->is_reading)
        repl_sync__read(shard, session);
}

static void trim_backlog(struct server *server, const struct config *config) {
    struct repl_history *history = server->repl.history;
    int64_t keep_from = history->backlog.end - (int64_t)config_replication(config)->repl_backlog_size;
    REPL_EACH_SESSION(session, server->repl.primary) {
        const struct repl_replica *replica = &session->replica;
        if (repl_replica_needs_stream(replica) && replica->offset < keep_from)
            keep_from = replica->offset; /* I1 */
    }
    keep_from = MIN_OF(keep_from, repl_export__kept_offset(server));
    repl_backlog_trim(&history->backlog, keep_from);
}

static void count_good_replicas(struct shard *shard, int64_t now_ms) {
    int count = 0;
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        count += session->replica.state == REPL_STATE_ONLINE &&
                 (now_ms - session->replica.alive_ms) / MS_PER_S <=
                     config_replication(shard->engine.config)->min_replicas_max_lag;
    }
    if (count != atomic_load_explicit(&shard->server->good_replicas, memory_order_relaxed))
        atomic_store_explicit(&shard->server->good_replicas, count, memory_order_relaxed);
}

/* A replica counts from the start of its snapshot. If the data is known to be too new, it counts only once it is
 * online, or each of its attempts would stop writes. */
static void publish_reader_levels(struct server *server) {
    const struct repl_primary *primary = server->repl.primary;
    unsigned levels = repl_export__levels(server);
    REPL_EACH_SESSION(session, primary) {
        if (primary->has_8_12_keys ? session->replica.state == REPL_STATE_ONLINE
                                   : repl_replica_needs_stream(&session->replica))
            levels |= 1u << session->replica.peer.level;
    }
    gate_set_reader_levels(server, server->repl.history->is_following ? 0 : levels);
}

void repl_primary_run(struct shard *shard, const struct repl_primary_facts *facts) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_primary *primary = shard->server->repl.primary;
    const struct config_replication *replication = config_replication(shard->engine.config);
    int64_t now_ms = repl_now_ms(shard);
    if (!link_is_empty(&primary->sessions) || history->is_following) {
        primary->last_replica_ms = now_ms;
        /* A primary that drains keeps its offset, so that it can vouch for its successor. */
        if (!history->is_following && primary->drain_round == 0 &&
            (now_ms - primary->last_ping_ms) / MS_PER_S >= replication->repl_ping_replica_period) {
            primary->last_ping_ms = now_ms;
            repl_backlog_append(&history->backlog, BYTES_LIT("*1\r\n$4\r\nping\r\n"));
        }
    } else if (replication->repl_backlog_ttl != 0 && link_is_empty(&primary->exports) &&
               (now_ms - primary->last_replica_ms) / MS_PER_S >= replication->repl_backlog_ttl) {
        logger_log(&shard->server->logger, LOGLEVEL_NOTICE,
                   "Replication backlog freed: no replica within repl-backlog-ttl");
        repl_primary_deactivate(shard, NULL);
        return;
    }
    REPL_EACH_SESSION(session, primary) {
        serve(shard, session, facts->is_stale, now_ms);
    }
    trim_backlog(shard->server, shard->engine.config);
    count_good_replicas(shard, now_ms);
    repl_sync__start(shard, facts->is_applying);
    publish_reader_levels(shard->server);
    if (!facts->is_role_changing)
        repl_export__start(shard, facts->is_applying);
    repl_round_start_due(shard);
}

/* ---- draining ---- */

static bool has_replica_behind(const struct repl_primary *primary, int64_t offset) {
    REPL_EACH_SESSION(session, primary) {
        const struct repl_replica *replica = &session->replica;
        if (replica->state == REPL_STATE_ONLINE && replica->is_psync && replica->ack.applied < offset)
            return true;
    }
    return false;
}

bool repl_primary_has_online_replica(const struct server *server) {
    return has_replica_behind(server->repl.primary, INT64_MAX);
}

/* A shard may admit writes until it sees the first marker, and they may arrive after it. The second collects them. */
void repl_primary_begin_drain(struct shard *shard) {
    struct repl_primary *primary = shard->server->repl.primary;
    must(primary->drain_round == 0);
    gate_close(shard->server, GATE_FAILOVER);
    gate_cause_set(shard->server, GATE_CAUSE_FINAL_SYNC, true);
    primary->drain_round = shard->server->repl.history->started_round + 2;
    repl_wake(shard);
}

bool repl_primary_is_drained(const struct server *server) {
    const struct repl_history *history = server->repl.history;
    const struct repl_primary *primary = server->repl.primary;
    bool is_merged = history->merged_round >= primary->drain_round;
    return !has_replica_behind(primary, is_merged ? history->backlog.write_end : INT64_MAX);
}

bool repl_primary_has_drained_replica(const struct server *server) {
    return server->repl.history->merged_round >= server->repl.primary->drain_round &&
           repl_wait__count_current(server, false) != 0;
}

void repl_primary_end_drain(struct server *server) {
    must(server->repl.primary->drain_round != 0);
    server->repl.primary->drain_round = 0;
    gate_cause_set(server, GATE_CAUSE_FINAL_SYNC, false);
    gate_open(server, GATE_FAILOVER);
}
