/* repl_primary.c: shard 0's list of replicas: attaching, feeding and dropping them.
 *
 *   I1  the backlog holds every byte that a listed replica still needs. The output limit bounds that.
 *   I2  at most one piece of output per replica is on its way to the socket. Only the next round may wait for it
 *       (repl_replica.h, "pacing").
 *   I3  a replication ID names one gapless stream: it changes whenever the logs are turned on.
 *   I4  a replica that is only assumed to be Redis 8.0 gets nothing beyond redis_8_0_end. */
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "shards/memory/output_limit.h"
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

/* All versions of Redis 8 send the same handshake. Unless more is known, a replica is taken for 8.0 until the data
 * needs more. From then on it must show that it is 8.8 by loading that RDB version. Returns false if it has yet to. */
static bool choose_redis_8_level(const struct server *server, struct repl_session *session) {
    const struct repl_primary *primary = server->primary;
    enum repl_level *level = &session->replica.peer.level;
    switch (server->config->repl_redis8_version) {
    case REPL_REDIS8_0: *level = REPL_LEVEL_REDIS_8_0; return true;
    case REPL_REDIS8_2: *level = REPL_LEVEL_REDIS_8_2; return true;
    case REPL_REDIS8_8: return true;
    case REPL_REDIS8_AUTO: break;
    }
    if (!primary->has_followed_old_redis) {
        if (server->config->cluster_enabled) /* only 8.8 is told about slot migrations */
            return true;
        if (primary->redis_8_0_end != INT64_MAX)
            return session->wanted_byte > primary->redis_8_0_end + 1; /* I4 */
        session->is_level_assumed = true;
    }
    *level = REPL_LEVEL_REDIS_8_0;
    return true;
}

void repl_primary__require_redis_8_8(struct shard *shard, struct repl_session *session) {
    struct repl_primary *primary = shard->server->primary;
    if (primary->redis_8_0_end == INT64_MAX)
        primary->redis_8_0_end = primary->backlog.end;
    repl_primary__drop(
        shard, session,
        "the data now needs more than Redis 8.0, so a full sync will check that it is 8.8; set "
        "repl-redis8-version to avoid this");
}

void repl_primary__attach(struct shard *shard, struct message *message) {
    struct repl_session *session = CONTAINER_OF(message, struct repl_session, message);
    struct server *server = shard->server;
    struct repl_primary *primary = server->primary;
    if (primary->is_stopped) {
        mem_free(session);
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
    bool may_continue =
        session->replica.peer.level != REPL_LEVEL_REDIS_8 || choose_redis_8_level(server, session);
    bool is_known = strcasecmp(session->wanted_id, server->repl_id) == 0 ||
                    (strcasecmp(session->wanted_id, primary->previous_id) == 0 &&
                     session->wanted_byte <= primary->previous_id_end);
    bool is_partial = is_known && may_continue &&
                      repl_replica_continue(&session->replica, &primary->backlog, server->repl_id,
                                            session->wanted_byte, &session->out);
    primary->counters.partial_syncs += is_partial;
    primary->counters.full_syncs += !is_partial;
    primary->counters.partial_sync_errors += !is_partial && session->wanted_id[0] != '?';
    primary->getack_end = -1;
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
    repl_sync__free_session(shard, session);
    repl_wake(shard);
}

/* ---- each event loop iteration ---- */

/* As in Redis, bytes that the backlog keeps anyway do not reach the hard limit. */
static bool is_over_limit(const struct shard *shard, struct repl_session *session, int64_t now_ms) {
    const struct config *config = shard->engine.config;
    struct config_output_limit limit = config->client_output_buffer_limit.of[CONFIG_CLASS_REPLICA];
    if (!repl_replica_needs_stream(&session->replica))
        return false;
    if (limit.hard_bytes != 0 && limit.hard_bytes <= config->repl_backlog_size)
        limit.hard_bytes = config->repl_backlog_size + 1;
    int64_t lag_bytes = repl_replica_lag_bytes(&session->replica, &shard->server->primary->backlog, now_ms);
    return output_limit_is_over(&limit, (size_t)lag_bytes, now_ms, &session->soft_limit_since_ms);
}

static void serve(struct shard *shard, struct repl_session *session, int64_t now_ms) {
    struct repl_primary *primary = shard->server->primary;
    int64_t timeout_ms = (int64_t)shard->engine.config->repl_timeout * MS_PER_S;
    if (session->is_level_assumed && (primary->redis_8_0_end != INT64_MAX || /* I4 */
                                      !repl_replica_can_follow(&session->replica, &primary->backlog))) {
        repl_primary__require_redis_8_8(shard, session);
        return;
    }
    const char *fault = repl_replica_find_fault(&session->replica, &primary->backlog, now_ms, timeout_ms);
    if (fault == NULL && is_over_limit(shard, session, now_ms)) {
        shard->counters.output_limit_closes++;
        fault = "its unsent stream exceeds client-output-buffer-limit";
    }
    if (fault != NULL) {
        repl_primary__drop(shard, session, fault);
        return;
    }
    if (session->is_sending) /* I2 */
        return;
    struct repl_backlog visible = primary->backlog;
    if (visible.end > repl_restart__stream_limit(shard->server))
        visible.end = primary->final_offset;
    repl_replica_poll(&session->replica, &visible, now_ms, &session->out);
    primary->counters.output_bytes += session->out.len;
    if (session->out.len != 0)
        repl_link__send(shard, session);
    if (session->replica.state == REPL_STATE_SENDING && !session->is_reading)
        repl_sync__read(shard, session);
}

static void trim_backlog(struct repl_primary *primary, const struct config *config) {
    int64_t keep_from = primary->backlog.end - (int64_t)config->repl_backlog_size;
    REPL_EACH_SESSION(session, primary) {
        if (repl_replica_needs_stream(&session->replica) && session->replica.offset < keep_from)
            keep_from = session->replica.offset; /* I1 */
    }
    if (primary->has_tap && primary->tap_offset < keep_from)
        keep_from = primary->tap_offset;
    repl_backlog_trim(&primary->backlog, keep_from);
}

static void count_good_replicas(struct shard *shard, int64_t now_ms) {
    int count = 0;
    REPL_EACH_SESSION(session, shard->server->primary) {
        count +=
            session->replica.state == REPL_STATE_ONLINE &&
            (now_ms - session->replica.alive_ms) / MS_PER_S <= shard->engine.config->min_replicas_max_lag;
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
        if (!primary->is_following &&
            (now_ms - primary->last_ping_ms) / MS_PER_S >= config->repl_ping_replica_period) {
            primary->last_ping_ms = now_ms;
            repl_backlog_append(&primary->backlog, BYTES_LIT("*1\r\n$4\r\nping\r\n"));
        }
    } else if (config->repl_backlog_ttl != 0 && !primary->has_tap &&
               (now_ms - primary->last_replica_ms) / MS_PER_S >= config->repl_backlog_ttl) {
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
    if (replication_next_ns(shard) <= io_now_ns(shard->io))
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
    if (!has_replica_behind(primary, INT64_MAX))
        return false;
    repl_round__pause_writes(shard->server);
    primary->drain_round = primary->started_round + 2;
    repl_wake(shard);
    return true;
}

bool replication_is_drained(const struct server *server) {
    const struct repl_primary *primary = server->primary;
    bool is_merged = primary->merged_round >= primary->drain_round;
    return !has_replica_behind(primary, is_merged ? primary->backlog.write_end : INT64_MAX);
}

void replication_end_drain(struct server *server) {
    must(server->primary->drain_round != 0);
    server->primary->drain_round = 0;
    repl_round__resume_writes(server);
}
