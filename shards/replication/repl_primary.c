/* repl_primary.c: shard 0's list of replicas: attaching, feeding and dropping them.
 *
 *   I1  the backlog holds every byte that a listed replica still needs. The output limit bounds that.
 *   I2  at most one piece of output per replica is on its way to the socket. Only the next round may wait for it
 *       (repl_replica.h, "pacing").
 *   I3  a replication ID names one gapless stream: it changes whenever the logs are turned on.
 *   I4  a replica that is only assumed to be Redis 8.0 gets nothing beyond versions.newer_from. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/replication.h"
#include "shards/gate/gate.h"
#include "shards/memory/output_limit.h"
#include "shards/replication/repl_witness.h"
#include "shards/replication/replica_internal.h"

#include <strings.h>

void repl_primary__activate(struct shard *shard) {
    struct repl_primary *primary = shard->server->primary;
    primary->is_active = true;
    primary->previous_id_end = -1;
    server_make_id(shard->server->repl_id); /* I3 */
    repl_round__start(shard);
    primary->first_round = primary->started_round;
}

void repl_primary__drop_all(struct shard *shard, const char *reason) {
    REPL_EACH_SESSION(session, shard->server->primary) {
        repl_primary__drop(shard, session, reason);
    }
}

void repl_primary__deactivate(struct shard *shard, const char *reason) {
    struct repl_primary *primary = shard->server->primary;
    repl_primary__drop_all(shard, reason);
    atomic_store(&shard->server->good_replicas, 0);
    primary->is_active = false;
    repl_backlog_clear(&primary->backlog);
    repl_round__start(shard);
}

void repl_primary__raise_level(struct shard *shard, struct repl_session *session, int64_t offset) {
    struct repl_primary *primary = shard->server->primary;
    enum repl_level next = repl_version_note_too_old(&primary->versions, session->replica.peer.level, offset);
    primary->prefers_file[next] = true; /* which starts without repl-diskless-sync-delay */
    repl_primary__drop(
        shard, session,
        "the data needs a newer version than it was taken for, so a full sync will check that; set "
        "repl-redis8-version or repl-unidentified-version to avoid this");
}

/* A tool must get nothing that Redis 8.8 would not send. A replica may relay to any version. */
static void note_reader(struct repl_primary *primary, const struct repl_replica *replica) {
    bool is_capped = replica->is_tool && replica->peer.level > REPL_LEVEL_REDIS_8;
    if (replica->ack.is_relaying)
        repl_backlog_note_reader(&primary->backlog, REPL_LEVEL_REDIS_7);
    else if (!replica->peer.is_rdb_only)
        repl_backlog_note_reader(&primary->backlog, is_capped ? REPL_LEVEL_REDIS_8 : replica->peer.level);
}

void repl_primary__free_session(struct repl_session *session) {
    repl_feed__free(session->feeds);
    repl_replica_deinit(&session->replica);
    buf_deinit(&session->out);
    mem_free(session);
}

bool repl_primary__needs_merge(const struct repl_session *session) {
    return repl_replica_needs_stream(&session->replica) && !repl_feed__carries(session, UINT64_MAX);
}

void repl_primary__attach(struct shard *shard, struct message *message) {
    struct repl_session *session = CONTAINER_OF(message, struct repl_session, message);
    struct server *server = shard->server;
    struct repl_primary *primary = server->primary;
    if (primary->is_stopped) {
        repl_primary__free_session(session);
        return;
    }
    if (!replica_role__admit(shard, session))
        return;
    if (!primary->is_active)
        repl_primary__activate(shard);
    primary->last_replica_ms = repl_now_ms(shard);
    if (link_is_empty(&primary->sessions))
        primary->last_ping_ms = primary->last_replica_ms;
    link_push_back(&primary->sessions, &session->link);
    bool is_known = strcasecmp(session->wanted_id, server->repl_id) == 0 ||
                    (strcasecmp(session->wanted_id, primary->previous_id) == 0 &&
                     session->wanted_byte <= primary->previous_id_end);
    bool may_continue = repl_version_choose(&primary->versions, server->config, &session->replica,
                                            is_known ? session->wanted_byte : -1);
    note_reader(primary, &session->replica);
    bool is_partial = is_known && may_continue &&
                      repl_replica_continue(&session->replica, &primary->backlog, server->repl_id,
                                            session->wanted_byte, &session->out);
    primary->counters.partial_syncs += is_partial;
    primary->counters.full_syncs += !is_partial;
    primary->counters.partial_sync_errors += !is_partial && session->wanted_id[0] != '?';
    primary->getack_end = -1;
    if (is_partial && repl_feed__is_waiting(session)) {
        primary->urgent_round = primary->started_round + 1; /* in case of a drain */
        replication_collect(shard);
    }
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Replica %s:%d asks for synchronization: %s",
               session->replica.peer.host, session->replica.peer.port,
               is_partial ? "partial resynchronization accepted" : "a full sync is needed");
    repl_wake(shard);
}

void repl_primary__drop(struct shard *shard, struct repl_session *session, const char *reason) {
    struct repl_primary *primary = shard->server->primary;
    if (reason != NULL)
        logger_log(&shard->server->logger, LOGLEVEL_WARNING, "Disconnecting replica %s:%d: %s",
                   session->replica.peer.host, session->replica.peer.port, reason);
    link_remove(&session->link);
    session->is_dropped = true;
    primary->has_news = true;
    repl_link__send(shard, session);
    repl_feed__stop(shard, session);
    repl_sync__free_session(shard, session);
    repl_wake(shard);
}

/* ---- each event loop iteration ---- */

/* As in Redis, bytes that the backlog keeps anyway do not reach the hard limit. */
static bool is_over_limit(const struct shard *shard, struct repl_session *session, int64_t now_ms) {
    const struct config *config = shard->engine.config;
    struct config_output_limit limit =
        config_clients(config)->client_output_buffer_limit.of[CONFIG_CLASS_REPLICA];
    if (!repl_replica_needs_stream(&session->replica))
        return false;
    if (limit.hard_bytes != 0 && limit.hard_bytes <= config_replication(config)->repl_backlog_size)
        limit.hard_bytes = config_replication(config)->repl_backlog_size + 1;
    int64_t lag_bytes = repl_replica_lag_bytes(&session->replica, &shard->server->primary->backlog, now_ms);
    size_t unsent_bytes = repl_feed__unsent_bytes(session);
    return output_limit_is_over(&limit, MAX_OF(unsent_bytes, (size_t)lag_bytes), now_ms,
                                &session->soft_limit_since_ms);
}

/* Any other level is raised only for the data: after a command that it lacks, a full sync at the same level will do.
 * The same goes for a relayed store, which the primary stops sending after the next acknowledgement. */
static bool needs_redis_8_8(const struct repl_primary *primary, const struct repl_replica *replica) {
    if (!replica->is_level_assumed || replica->peer.level != REPL_LEVEL_REDIS_8_0)
        return false;
    return primary->versions.newer_from[REPL_LEVEL_REDIS_8_0] != 0 || /* I4 */
           (!repl_replica_can_follow(replica, &primary->backlog) &&
            primary->backlog.store_end <= replica->offset &&
            repl_backlog_is_compatible(&primary->backlog, replica->offset, REPL_LEVEL_REDIS_8));
}

static void serve(struct shard *shard, struct repl_session *session, int64_t now_ms) {
    struct repl_primary *primary = shard->server->primary;
    int64_t timeout_ms = (int64_t)config_replication(shard->engine.config)->repl_timeout * MS_PER_S;
    if (needs_redis_8_8(primary, &session->replica)) {
        repl_primary__raise_level(shard, session, primary->backlog.end + 1);
        return;
    }
    note_reader(primary, &session->replica);
    const char *fault = repl_replica_find_fault(&session->replica, &primary->backlog, now_ms, timeout_ms);
    if (fault == NULL && session->replica.state == REPL_STATE_ONLINE &&
        replica_role__starves(shard->server, &session->replica))
        fault = "this server has stopped applying the writes of its own primary";
    if (fault == NULL)
        fault = repl_feed__find_fault(session);
    if (fault == NULL && is_over_limit(shard, session, now_ms)) {
        shard->counters.output_limit_closes++;
        fault = "its unsent stream exceeds client-output-buffer-limit";
    }
    if (fault != NULL) {
        repl_primary__drop(shard, session, fault);
        return;
    }
    if (!session->has_lent && session->replica.gap_referred >= session->replica.gap.count)
        repl_backlog_return(&session->replica.gap);
    if (session->is_sending) /* I2 */
        return;
    int64_t end = repl_restart__stream_limit(shard->server);
    repl_replica_poll(&session->replica, &primary->backlog, MIN_OF(end, primary->backlog.end), now_ms,
                      &session->out);
    primary->counters.output_bytes += session->out.len;
    if (session->out.len != 0)
        repl_link__send(shard, session);
    if (session->replica.state == REPL_STATE_SENDING && !session->is_reading)
        repl_sync__read(shard, session);
}

static void trim_backlog(struct repl_primary *primary, const struct config *config) {
    int64_t keep_from = primary->backlog.end - (int64_t)config_replication(config)->repl_backlog_size;
    REPL_EACH_SESSION(session, primary) {
        const struct repl_replica *replica = &session->replica;
        if (repl_replica_needs_stream(replica) && replica->offset < keep_from)
            keep_from = replica->offset; /* I1 */
        if (replica->gap.count != 0 && replica->gap.rounds[0]->start < keep_from)
            keep_from = replica->gap.rounds[0]->start; /* so that its memory is accounted for */
    }
    if (primary->has_tap && primary->tap_offset < keep_from)
        keep_from = primary->tap_offset;
    keep_from = MIN_OF(keep_from, repl_witness__kept_offset(primary->witness));
    repl_backlog_trim(&primary->backlog, keep_from);
}

static void count_good_replicas(struct shard *shard, int64_t now_ms) {
    int count = 0;
    REPL_EACH_SESSION(session, shard->server->primary) {
        count += session->replica.state == REPL_STATE_ONLINE &&
                 (now_ms - session->replica.alive_ms) / MS_PER_S <=
                     config_replication(shard->engine.config)->min_replicas_max_lag;
    }
    if (count != atomic_load_explicit(&shard->server->good_replicas, memory_order_relaxed))
        atomic_store_explicit(&shard->server->good_replicas, count, memory_order_relaxed);
}

void repl_primary__run(struct shard *shard) {
    struct repl_primary *primary = shard->server->primary;
    const struct config *config = shard->engine.config;
    int64_t now_ms = repl_now_ms(shard);
    if (!link_is_empty(&primary->sessions) || primary->is_following) {
        primary->last_replica_ms = now_ms;
        if (!primary->is_following && (now_ms - primary->last_ping_ms) / MS_PER_S >=
                                          config_replication(config)->repl_ping_replica_period) {
            primary->last_ping_ms = now_ms;
            repl_backlog_append(&primary->backlog, BYTES_LIT("*1\r\n$4\r\nping\r\n"));
        }
    } else if (config_replication(config)->repl_backlog_ttl != 0 && !primary->has_tap &&
               (now_ms - primary->last_replica_ms) / MS_PER_S >=
                   config_replication(config)->repl_backlog_ttl) {
        logger_log(&shard->server->logger, LOGLEVEL_NOTICE,
                   "Replication backlog freed: no replica within repl-backlog-ttl");
        repl_primary__deactivate(shard, NULL);
        return;
    }
    REPL_EACH_SESSION(session, primary) {
        serve(shard, session, now_ms);
    }
    trim_backlog(primary, config);
    count_good_replicas(shard, now_ms);
    repl_sync__start(shard);
    if (repl_round__next_ns(shard) <= io_now_ns(shard->io))
        repl_round__start(shard);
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

/* A shard may admit writes until it sees the first marker, and they may arrive after it. The second collects them. */
bool replication_begin_drain(struct shard *shard) {
    struct repl_primary *primary = shard->server->primary;
    must(primary->drain_round == 0);
    if (!has_replica_behind(primary, INT64_MAX) && replica_apply__is_idle(shard->server->replica))
        return false;
    gate_close(shard->server, GATE_STREAM_PAUSED);
    primary->drain_round = primary->started_round + 2;
    repl_wake(shard);
    return true;
}

bool replication_is_drained(const struct server *server) {
    const struct repl_primary *primary = server->primary;
    bool is_merged = primary->merged_round >= primary->drain_round;
    return replica_apply__is_idle(server->replica) &&
           !has_replica_behind(primary, is_merged ? primary->backlog.write_end : INT64_MAX);
}

void replication_end_drain(struct server *server) {
    must(server->primary->drain_round != 0);
    server->primary->drain_round = 0;
    gate_open(server, GATE_STREAM_PAUSED);
}
