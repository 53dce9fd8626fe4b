/* replica_role.c: promotion, demotion and FAILOVER.
 *
 *   demotion    the shards stop expiring and evicting -> a round collects the last writes -> a round turns the logs off
 *   promotion   the link drains -> new ID -> the tail is applied -> a round turns the logs on
 *               -> the shards resume expiring and evicting
 *   FAILOVER    the target gets the writes so far -> demotion -> it gets the rest, such as expiry -> PSYNC FAILOVER
 *
 * A FAILOVER that is aborted in its first step, the one that can take long, leaves no trace. Later that is a promotion.
 *
 *   I1  the backlog has one source at a time: the shards' logs or, while primary->is_following, the link.
 *   I2  client writes wait from the command until the role is reached, so none falls between the two sources.
 *   I3  reads wait too if there may be a tail, so a server that reports the primary role shows all that it has.
 *   I4  a failover drains before the demotion. Clients still see a primary then, so no write may get READONLY. */
#include "core/base/mem.h"
#include "shards/blocking/blocking.h"
#include "shards/durability/aof_state.h"
#include "shards/gate/gate.h"
#include "shards/health/health.h"
#include "shards/replication/repl_commit.h"
#include "shards/replication/replica_internal.h"
#include "shards/request/deferred.h"
#include "shards/request/scatter_gather.h"
#include "shards/runtime/injected_bugs.h"

#include <stdio.h>
#include <strings.h>

static void hold_writes(struct shard *shard) {
    struct replica *replica = shard->server->replica;
    if (!replica->is_holding_writes)
        gate_close(shard->server, GATE_STREAM_PAUSED); /* I2 */
    replica->is_holding_writes = true;
    repl_wake(shard);
}

static void release_writes(struct shard *shard) {
    struct replica *replica = shard->server->replica;
    replica->is_holding_writes = false;
    gate_open(shard->server, GATE_PROMOTION);
    gate_open(shard->server, GATE_STREAM_PAUSED);
    LINK_POP_EACH (struct deferred, caller, &replica->callers, link) {
        BUF_PUT_LIT(&caller->reply, "+OK\r\n");
        deferred_reply(shard, caller);
    }
    LINK_POP_EACH (struct repl_session, session, &replica->parked, link)
        repl_primary__attach(shard, &session->message);
    repl_wake(shard);
}

static void publish_role(struct server *server) {
    const struct replica *replica = server->replica;
    struct buf value = {0}, error = {0};
    if (replica->host[0] != '\0')
        buf_printf(&value, "%s %d", replica->host, replica->port);
    else
        BUF_PUT_LIT(&value, "no one");
    bool is_valid = config_put(server->config, config_id_of("replicaof"), buf_bytes(&value), &error);
    must(is_valid);
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Role changed: replica of %.*s", (int)value.len, value.ptr);
    buf_deinit(&value);
    server_set_primary(server, replica->host, replica->port);
}

void replica_role__set(struct shard *shard, const char *host, int port) {
    struct replica *replica = shard->server->replica;
    hold_writes(shard);
    snprintf(replica->host, sizeof replica->host, "%s", host);
    replica->port = port;
    replica->is_obsolete = true;
    atomic_store(&shard->server->is_link_up, false);
    if (host[0] == '\0' && (replica->streams != NULL || replica->tail.len != 0))
        gate_close(shard->server, GATE_PROMOTION); /* I3 */
    if (host[0] == '\0')
        repl_commit__lead(shard);
    publish_role(shard->server);
}

void replica_role__retire_id(struct shard *shard) {
    struct server *server = shard->server;
    memcpy(server->primary->previous_id, server->repl_id, sizeof server->repl_id);
    server->primary->previous_id_end = server->primary->is_active ? server->primary->backlog.end + 1 : -1;
    repl_primary__drop_all(shard, "the replication ID has changed");
}

void replica_role__adopt_history(struct server *server, const char *id, int64_t offset, int db) {
    struct repl_primary *primary = server->primary;
    repl_backlog_clear(&primary->backlog);
    primary->backlog = (struct repl_backlog){.start = offset, .end = offset, .write_end = offset, .db = db};
    server->replica->has_diverged = server->replica->is_emptied = false;
    buf_deinit(&server->replica->tail);
    primary->is_active = true;
    primary->previous_id_end = -1;
    primary->versions = (struct repl_versions){0};
    memcpy(server->repl_id, id, RUN_ID_CHARS);
}

static void end_change(struct shard *shard) {
    shard->server->replica->is_changing = false;
    repl_wake(shard);
}

/* ---- demotion ---- */

static bool redirect_blocked(struct shard *shard, struct conn *conn) {
    struct buf error = {0};
    bool is_redirected =
        conn->options.follows_redirects && !shard->slots && server_put_redirect(shard->server, &error);
    if (is_redirected)
        blocking_refuse(shard, conn->blocked_client, buf_bytes(&error), false);
    buf_deinit(&error);
    return is_redirected;
}

static void demote_shard(struct shard *shard, ATTR_UNUSED const void *input, ATTR_UNUSED void *result) {
    shard->engine.is_replica = true;
    LINK_FOR_EACH_SAFE (struct conn, conn, &shard->conns, all_link) {
        if (conn->blocked_client == NULL || redirect_blocked(shard, conn))
            continue;
        conn_close_after_reply(conn, CONN_CLOSED_BY_KILL);
        blocking_refuse(shard, conn->blocked_client,
                        BYTES_LIT("UNBLOCKED force unblock from blocking operation, instance state changed "
                                  "(master -> replica?)"),
                        false);
    }
}

static void on_last_writes_merged(struct shard *shard) {
    struct server *server = shard->server;
    if (server->replica->failover != REPLICA_FAILOVER_NONE && server->primary->is_active) {
        repl_wait__request_acks(server->primary);
        repl_wake(shard);
    }
    server->primary->is_following = true; /* I1 */
    repl_round__start_then(shard, end_change);
}

static void on_demoted(struct shard *shard, ATTR_UNUSED struct scatter_gather *gather,
                       ATTR_UNUSED struct resp_out *out) {
    repl_round__start_then(shard, on_last_writes_merged);
}

static void demote(struct shard *shard) {
    static const struct scatter_gather_ops ops = {
        .collect = demote_shard, .finish = on_demoted, .needs_thread = true};
    shard->server->replica->is_changing = true;
    shard->server->replica->down_since_ms = 0;
    scatter_gather_start_silent(shard, &ops, NULL);
}

static void on_role_drained(struct shard *shard, ATTR_UNUSED struct drain *drain) {
    demote(shard);
}

static void on_writes_held(struct shard *shard, ATTR_UNUSED struct scatter_gather *gather,
                           ATTR_UNUSED struct resp_out *out) {
    shard->server->replica->drain.on_done = on_role_drained;
    drain_start(shard, &shard->server->replica->drain);
}

/* I4. A shard that has answered the gather admits no more writes. */
static void drain_then_demote(struct shard *shard) {
    static const struct scatter_gather_ops ops = {.finish = on_writes_held};
    shard->server->replica->is_changing = true;
    scatter_gather_start_silent(shard, &ops, NULL);
}

/* ---- promotion ---- */

static void promote_shard(struct shard *shard, ATTR_UNUSED const void *input, ATTR_UNUSED void *result) {
    shard->engine.is_replica = false;
}

static void on_promoted(struct shard *shard, ATTR_UNUSED struct scatter_gather *gather,
                        ATTR_UNUSED struct resp_out *out) {
    end_change(shard);
}

static void on_logs_on(struct shard *shard) {
    static const struct scatter_gather_ops ops = {.collect = promote_shard, .finish = on_promoted};
    scatter_gather_start_silent(shard, &ops, NULL);
}

/* Other replicas may have another tail, so it belongs to the new history. */
static void promote(struct shard *shard) {
    struct repl_primary *primary = shard->server->primary;
    struct replica *replica = shard->server->replica;
    if (INJECTED(NO_TAIL))
        buf_deinit(&replica->tail);
    if (INJECTED(TAIL_UNDER_OLD_ID) ? replica->tail.len == 0 : !replica->has_own_id) {
        replica_role__retire_id(shard);
        server_make_id(shard->server->repl_id);
    }
    if (!primary->is_active) /* the data that it follows is gone */
        buf_deinit(&replica->tail);
    replica->has_own_id = replica->tail.len != 0;
    if (replica->has_own_id) {
        replica_link__apply_tail(shard);
        return;
    }
    shard->server->replica->is_changing = true;
    shard->server->replica->has_diverged = false;
    if (shard->server->replica->is_emptied) {
        logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                   "Becoming a primary without the data that was freed for a full sync");
        shard->server->replica->is_emptied = false;
        replica_load__resume_persistence(shard);
    }
    primary->is_following = primary->backlog.has_db = false;
    primary->last_replica_ms = repl_now_ms(shard);
    repl_round__start_then(shard, on_logs_on);
    primary->first_round = primary->started_round;
}

/* The tail must see keys as a replica does, whatever their TTL. No primary is wanted, so the promotion follows. */
void replica_role__promote_restored(struct shard *shard) {
    hold_writes(shard);
    demote(shard);
    SHARD_WAIT_UNTIL(shard, !shard->server->replica->is_holding_writes);
}

/* ---- FAILOVER ---- */

void replica_role__begin_failover(struct shard *shard) {
    shard->server->replica->failover = REPLICA_FAILOVER_WAITING;
    shard->server->replica->failover_offset = -1;
    hold_writes(shard);
}

void replica_role__end_failover(struct shard *shard, const char *failure) {
    struct server *server = shard->server;
    if (server->replica->failover == REPLICA_FAILOVER_NONE)
        return;
    server->replica->failover = REPLICA_FAILOVER_NONE;
    if (failure == NULL)
        return;
    logger_log_detail(&server->logger, LOGLEVEL_WARNING, failure, "FAILOVER aborted");
    replica_role__set(shard, "", 0);
}

static const struct repl_peer *find_failover_target(const struct server *server, int64_t offset) {
    const struct replica *replica = server->replica;
    REPL_EACH_SESSION(session, server->primary) {
        const struct repl_peer *peer = &session->replica.peer;
        bool is_wanted = replica->host[0] == '\0' ||
                         (strcasecmp(peer->host, replica->host) == 0 && peer->port == replica->port);
        if (is_wanted && session->replica.ack.applied >= offset && config_is_host(bytes_cstr(peer->host)))
            return peer;
    }
    return NULL;
}

static void on_failover_writes_merged(struct shard *shard) {
    struct server *server = shard->server;
    server->replica->failover_offset = server->primary->backlog.end;
    if (server->primary->is_active)
        repl_wait__request_acks(server->primary);
    end_change(shard);
}

/* Returns false while the FAILOVER waits for its target. */
static bool advance_failover(struct shard *shard) {
    struct replica *replica = shard->server->replica;
    const struct repl_primary *primary = shard->server->primary;
    if (replica->failover_offset < 0) {
        replica->is_changing = true;
        repl_round__start_then(shard, on_failover_writes_merged);
        return false;
    }
    const struct repl_peer *target = find_failover_target(
        shard->server, primary->is_following ? primary->backlog.end : replica->failover_offset);
    if (target == NULL &&
        (replica->failover_deadline_ms == 0 || repl_now_ms(shard) < replica->failover_deadline_ms))
        return false;
    if (target == NULL && !replica->is_failover_forced) {
        replica_role__end_failover(shard, "no replica caught up before the timeout");
    } else if (primary->is_following) {
        if (target != NULL) {
            snprintf(replica->host, sizeof replica->host, "%s", target->host);
            replica->port = target->port;
        } else {
            logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                       "FAILOVER forced: the target has not caught up");
        }
        replica->failover = REPLICA_FAILOVER_IN_PROGRESS;
        publish_role(shard->server);
    }
    return true;
}

/* ---- new replicas ---- */

bool replica_role__starves(const struct server *server, const struct repl_replica *follower) {
    return server->primary->is_following && server->replica->host[0] != '\0' && !follower->is_tool &&
           (health_check(server).effects & HEALTH_STOPS_STREAM);
}

static const char *find_refusal(const struct server *server, const struct repl_session *session) {
    const struct replica *replica = server->replica;
    if (replica->failover != REPLICA_FAILOVER_NONE)
        return "NOMASTERLINK Can't SYNC while failing over";
    if (session->is_failover && replica->host[0] == '\0')
        return "ERR PSYNC FAILOVER can't be sent to a master.";
    if (session->is_failover)
        return strcasecmp(session->wanted_id, server->repl_id)
                   ? "ERR PSYNC FAILOVER replid must match my replid."
                   : NULL;
    if (replica->host[0] != '\0' &&
        (!atomic_load(&server->is_link_up) || replica_role__starves(server, &session->replica)))
        return "NOMASTERLINK Can't SYNC while not connected with my master";
    return NULL;
}

bool replica_role__admit(struct shard *shard, struct repl_session *session) {
    struct replica *replica = shard->server->replica;
    const char *refusal = find_refusal(shard->server, session);
    if (refusal != NULL) {
        buf_printf(&session->out, "-%s\r\n", refusal);
        session->replica.state = REPL_STATE_CLOSING;
        repl_link__send(shard, session);
        repl_primary__free_session(session);
        return false;
    }
    if (session->is_failover)
        replica_role__set(shard, "", 0);
    session->is_failover = false;
    if (replica->is_holding_writes)
        link_push_back(&replica->parked, &session->link);
    return !replica->is_holding_writes;
}

void replica_role__run(struct shard *shard) {
    struct replica *replica = shard->server->replica;
    const struct repl_primary *primary = shard->server->primary;
    if (LIKELY(!primary->is_following && !replica->is_holding_writes) || replica->is_changing)
        return;
    if (replica->failover == REPLICA_FAILOVER_WAITING && !advance_failover(shard))
        return;
    replica_link__run(shard, primary->is_following && !primary->is_stopped &&
                                 replica->failover != REPLICA_FAILOVER_WAITING);
    if (!replica->is_holding_writes || replica->is_obsolete ||
        (replica->has_own_id && replica->state != REPLICA_LINK_DOWN))
        return;
    bool is_failover = replica->is_paused || replica->failover != REPLICA_FAILOVER_NONE;
    bool must_follow = replica->host[0] != '\0' || is_failover;
    if (is_failover && !primary->is_following)
        drain_then_demote(shard);
    else if (must_follow && !primary->is_following)
        demote(shard);
    else if (!must_follow && primary->is_following)
        promote(shard);
    else if (!is_failover)
        release_writes(shard);
}
