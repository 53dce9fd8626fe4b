/* repl_role.c: promotion, demotion and FAILOVER.
 *
 * In Redis a change of role is one assignment. Here every shard has commands in flight, and expires keys by itself. A
 * write that ran between the two roles would reach no replica, or would have an offset that another server also uses.
 * So a command only records the wanted role and holds writes. The change then takes several steps:
 *
 *   demotion    the shards stop expiring and evicting -> a round collects the last writes -> a round turns the logs off
 *   promotion   the link drains -> new ID -> the unapplied writes are applied -> a round turns the logs on
 *               -> the shards resume expiring and evicting
 *   FAILOVER    the target gets the writes so far -> demotion -> it gets the rest, such as expiry -> PSYNC FAILOVER
 *
 *   STEADY -- a command --> PENDING -- a step begins --> CHANGING
 *      ^--- role reached ----' ^-------- it ends ----------'
 *
 * A step always runs to its end, and the next one is chosen by the role that is wanted then. Example: REPLICAOF NO ONE
 * arrives during a demotion. The demotion finishes, a promotion follows, and only then do both commands get their OK.
 * A FAILOVER that is aborted in its first step, the one that can take long, leaves no trace. An abort after that step
 * needs a promotion, and so changes the replication ID.
 *
 *   I1  The backlog has one source at a time: the shards' logs or, while history->is_following, the link.
 *   I2  Client writes wait from the command until the role is reached, so none falls between the two sources.
 *   I3  Reads wait too if there may be unapplied writes, so a server that reports the primary role shows all it has.
 *   I4  A drain precedes the demotion. So no write that a primary has admitted gets READONLY, or follows the OK.
 *   I5  The state is not STEADY during a FAILOVER. */
#include "shards/replication/role/repl_role.h"

#include "cluster/replication/repl_names.h"
#include "core/config/sections/replication.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_commit.h"
#include "shards/replication/primary/repl_primary.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_round.h"
#include "shards/replication/primary/repl_sender.h"
#include "shards/replication/primary/repl_wait.h"
#include "shards/replication/replica/replica_link.h"
#include "shards/replication/replica/replica_load.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/role/repl_acceptor.h"
#include "shards/replication/role/repl_node_state.h"
#include "shards/request/gate/gate.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/storage/health/health.h"
#include "shards/storage/recovery/loading.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

void repl_role__init(struct shard *shard) {
    struct server *server = shard->server;
    struct replica *replica = server->repl.replica;
    link_init_head(&server->repl.role->callers);
    if (shard->engine.is_replica) {
        snprintf(replica->host, sizeof replica->host, "%s",
                 config_replication(server->config)->replicaof.items[0]);
        replica->port = (int)strtol(config_replication(server->config)->replicaof.items[1], NULL, 10);
        server->repl.history->is_following = true;
        server_set_primary(server, replica->host, replica->port);
    }
    server->repl.role->state_file = repl_node_state__new(server);
    pthread_mutex_init(&server->repl.role->sentinels.mutex, NULL);
}

void repl_role__deinit(struct server *server) {
    buf_deinit(&server->repl.role->acceptor.call);
    buf_deinit(&server->repl.role->sentinels.refusal);
    pthread_mutex_destroy(&server->repl.role->sentinels.mutex);
    repl_node_state__free(server->repl.role->state_file);
}

static void change_state(struct shard *shard, enum repl_role_state from, enum repl_role_state to) {
    must(shard->server->repl.role->state == from);
    shard->server->repl.role->state = to;
}

static void hold_writes(struct shard *shard) {
    if (shard->server->repl.role->state == REPL_ROLE_STEADY) {
        change_state(shard, REPL_ROLE_STEADY, REPL_ROLE_PENDING);
        gate_cause_set(shard->server, GATE_CAUSE_ROLE_CHANGE, true); /* I2 */
    }
    repl_wake(shard);
}

static bool redirect_blocked(struct shard *shard, struct conn *conn) {
    struct buf error = {0};
    bool is_redirected =
        conn->options.follows_redirects && !shard->slots && server_put_redirect(shard->server, &error);
    if (is_redirected)
        blocking_refuse(shard, conn->blocked_client, buf_bytes(&error), false);
    buf_deinit(&error);
    return is_redirected;
}

/* True for a blocked client that no replica serves, and that can be sent to the primary. It stays blocked until the
 * role is reached, because a FAILOVER has no new primary before that. */
static bool awaits_redirect(const struct shard *shard, const struct conn *conn) {
    return conn->blocked_client != NULL && conn->options.follows_redirects && !conn->options.is_readonly &&
           !shard->slots;
}

static void redirect_shard(struct shard *shard, [[maybe_unused]] const void *input,
                           [[maybe_unused]] void *result) {
    LINK_FOR_EACH_SAFE (struct conn, conn, &shard->conns, all_link) {
        if (awaits_redirect(shard, conn))
            (void)redirect_blocked(shard, conn);
    }
}

static void release_writes(struct shard *shard) {
    static const struct scatter_gather_ops redirect = {.collect = redirect_shard, .needs_thread = true};
    struct repl_role *role = shard->server->repl.role;
    must(role->failover == REPL_FAILOVER_NONE); /* I5 */
    change_state(shard, REPL_ROLE_PENDING, REPL_ROLE_STEADY);
    if (atomic_load(&shard->server->is_replica) && !atomic_load(&shard->server->is_stopping))
        scatter_gather_start_silent(shard, &redirect, NULL);
    gate_open(shard->server, GATE_PROMOTION);
    gate_cause_set(shard->server, GATE_CAUSE_ROLE_CHANGE, false);
    LINK_POP_EACH (struct deferred, caller, &role->callers, link) {
        BUF_PUT_LIT(&caller->reply, "+OK\r\n");
        deferred_reply(shard, caller);
    }
    LINK_POP_EACH (struct repl_session, session, &shard->server->repl.primary->parked, link)
        repl_role__admit(shard, &session->message);
    repl_wake(shard);
}

static void publish_role(struct server *server) {
    const struct replica *replica = server->repl.replica;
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
    server->repl.role->is_manual = false;
    server->repl.role->introduction.to.port = 0;
    repl_node_state__note_role(server->repl.role->state_file);
}

void repl_role__set(struct shard *shard, const char *host, int port) {
    struct replica *replica = shard->server->repl.replica;
    replica->has_synced_keys &= port == replica->port && strcmp(host, replica->host) == 0;
    replica->has_former_data &= replica->has_synced_keys;
    repl_role__set_address(shard, host, port);
}

void repl_role__set_address(struct shard *shard, const char *host, int port) {
    struct replica *replica = shard->server->repl.replica;
    hold_writes(shard);
    replica->source = (struct acceptor_address){0};
    snprintf(replica->host, sizeof replica->host, "%s", host);
    replica->port = port;
    replica_set_target(replica, REPLICA_TARGET_CHANGED);
    atomic_store(&shard->server->is_link_up, false);
    if (host[0] == '\0' && (replica->streams != NULL || repl_stream_unapplied(&replica->stream).len != 0 ||
                            !replica_unapplied_is_empty(&replica->unapplied)))
        gate_close(shard->server, GATE_PROMOTION); /* I3 */
    if (host[0] == '\0')
        repl_commit_lead(shard);
    publish_role(shard->server);
}

void repl_role__set_source(struct shard *shard, const struct acceptor_address *source) {
    struct replica *replica = shard->server->repl.replica;
    if (source->port != 0)
        logger_log(&shard->server->logger, LOGLEVEL_NOTICE,
                   "Fetching the writes that this node lacks from %s:%d, so that it can be elected",
                   source->host, source->port);
    hold_writes(shard);
    replica->source = *source;
    replica_set_target(replica, REPLICA_TARGET_CHANGED);
    atomic_store(&shard->server->is_link_up, false);
}

void repl_role__renew_id(struct shard *shard) {
    struct repl_history *history = shard->server->repl.history;
    repl_history_retire_id(history);
    repl_primary_drop_all(shard, "the replication ID has changed");
    repl_history_make_id(history);
}

static void begin_change(struct shard *shard) {
    change_state(shard, REPL_ROLE_PENDING, REPL_ROLE_CHANGING);
}

static void end_change(struct shard *shard) {
    change_state(shard, REPL_ROLE_CHANGING, REPL_ROLE_PENDING);
    repl_wake(shard);
}

/* ---- demotion ---- */

static void demote_shard(struct shard *shard, [[maybe_unused]] const void *input,
                         [[maybe_unused]] void *result) {
    shard->engine.is_replica = true;
    LINK_FOR_EACH_SAFE (struct conn, conn, &shard->conns, all_link) {
        if (conn->blocked_client == NULL || redirect_blocked(shard, conn) || awaits_redirect(shard, conn))
            continue;
        if (gate_is_closed(shard->server, GATE_HANDOVER)) { /* as by an exit; some workers end on an error */
            conn_close(conn, CONN_CLOSED_BY_KILL);
            continue;
        }
        conn_close_after_reply(conn, CONN_CLOSED_BY_KILL);
        blocking_refuse(shard, conn->blocked_client,
                        BYTES_LIT("UNBLOCKED force unblock from blocking operation, instance state changed "
                                  "(master -> replica?)"),
                        false);
    }
}

static void on_last_writes_merged(struct shard *shard) {
    struct server *server = shard->server;
    if (server->repl.role->failover != REPL_FAILOVER_NONE && server->repl.history->is_active) {
        repl_wait_request_acks(server);
        repl_wake(shard);
    }
    server->repl.history->is_following = true; /* I1 */
    repl_round_start(shard, end_change);
}

static void on_demoted(struct shard *shard, [[maybe_unused]] struct scatter_gather *gather,
                       [[maybe_unused]] struct resp_out *out) {
    repl_round_start(shard, on_last_writes_merged);
}

static void demote_shards(struct shard *shard, [[maybe_unused]] struct drain *drain) {
    static const struct scatter_gather_ops ops = {
        .collect = demote_shard, .finish = on_demoted, .needs_thread = true};
    shard->server->repl.replica->down_since_ms = 0;
    /* The data may be far later than the AOF of the start, so electors must go by the offset. */
    if (shard->server->repl.history->backlog.end != 0)
        shard->server->loading->aof_written_at_ms = 0;
    scatter_gather_start_silent(shard, &ops, NULL);
}

static void on_writes_held(struct shard *shard, [[maybe_unused]] struct scatter_gather *gather,
                           [[maybe_unused]] struct resp_out *out) {
    shard->server->repl.role->drain.on_done = demote_shards;
    drain_start(shard, &shard->server->repl.role->drain);
}

/* I4. A shard that has answered the gather admits no more writes. */
static void drain_then_demote(struct shard *shard) {
    static const struct scatter_gather_ops ops = {.finish = on_writes_held};
    begin_change(shard);
    scatter_gather_start_silent(shard, &ops, NULL);
}

/* ---- promotion ---- */

static void promote_shard(struct shard *shard, [[maybe_unused]] const void *input,
                          [[maybe_unused]] void *result) {
    shard->engine.is_replica = false;
}

static void on_promoted(struct shard *shard, [[maybe_unused]] struct scatter_gather *gather,
                        [[maybe_unused]] struct resp_out *out) {
    end_change(shard);
}

static void on_logs_on(struct shard *shard) {
    static const struct scatter_gather_ops ops = {.collect = promote_shard, .finish = on_promoted};
    scatter_gather_start_silent(shard, &ops, NULL);
}

/* Other replicas may have other unapplied writes, so these belong to the new history. */
static void promote(struct shard *shard) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_primary *primary = shard->server->repl.primary;
    struct repl_role *role = shard->server->repl.role;
    struct replica *replica = shard->server->repl.replica;
    if (INJECTED(NO_UNAPPLIED))
        replica_unapplied_clear(&replica->unapplied);
    if (!role->has_own_id)
        repl_role__renew_id(shard);
    if (!history->is_active) /* the data that it follows is gone */
        replica_unapplied_clear(&replica->unapplied);
    role->has_own_id = !replica_unapplied_is_empty(&replica->unapplied);
    if (role->has_own_id) {
        replica_link_apply_unapplied(shard);
        return;
    }
    begin_change(shard);
    bool was_emptied = replica_is_emptied(replica);
    replica_set_data(replica, REPLICA_DATA_INTACT);
    if (was_emptied) {
        logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                   "Becoming a primary without the data that was freed for a full sync");
        replica_load_resume_persistence(shard);
    }
    history->is_following = history->backlog.has_db = false;
    repl_history_clear_conflicts(history);
    primary->last_replica_ms = repl_now_ms(shard);
    repl_round_start(shard, on_logs_on);
    history->first_round = history->started_round;
}

/* The unapplied writes must see keys as a replica does, whatever their TTL. No primary is wanted, so the promotion
 * follows. */
void repl_role__promote_restored(struct shard *shard) {
    hold_writes(shard);
    if (shard->server->repl.role->state == REPL_ROLE_PENDING) { /* or the cluster has begun a demotion */
        begin_change(shard);
        demote_shards(shard, NULL);
    }
    SHARD_WAIT_UNTIL(shard, shard->server->repl.role->state == REPL_ROLE_STEADY);
}

/* ---- FAILOVER ---- */

void repl_role__begin_failover(struct shard *shard) {
    must(shard->server->repl.role->failover == REPL_FAILOVER_NONE);
    shard->server->repl.role->failover = REPL_FAILOVER_WAITING;
    shard->server->repl.role->failover_offset = -1;
    gate_close(shard->server, GATE_FAILOVER);
    hold_writes(shard);
}

void repl_role__set_paused(struct server *server, bool is_paused) {
    if (is_paused != server->repl.role->is_paused)
        gate_set(server, GATE_FAILOVER, is_paused);
    server->repl.role->is_paused = is_paused;
}

void repl_role__end_failover(struct shard *shard, const char *failure) {
    struct server *server = shard->server;
    if (server->repl.role->failover == REPL_FAILOVER_NONE)
        return;
    server->repl.role->failover = REPL_FAILOVER_NONE;
    gate_open(server, GATE_FAILOVER);
    if (failure == NULL)
        return;
    logger_log_detail(&server->logger, LOGLEVEL_WARNING, failure, "FAILOVER aborted");
    repl_role__set(shard, "", 0);
}

static const struct repl_peer *find_failover_target(const struct server *server, int64_t offset) {
    const struct replica *replica = server->repl.replica;
    REPL_EACH_SESSION(session, server->repl.primary) {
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
    server->repl.role->failover_offset = server->repl.history->backlog.end;
    if (server->repl.history->is_active)
        repl_wait_request_acks(server);
    end_change(shard);
}

/* Returns false while the FAILOVER waits for its target. */
static bool advance_failover(struct shard *shard) {
    struct repl_role *role = shard->server->repl.role;
    struct replica *replica = shard->server->repl.replica;
    const struct repl_history *history = shard->server->repl.history;
    if (role->failover_offset < 0) {
        begin_change(shard);
        repl_round_start(shard, on_failover_writes_merged);
        return false;
    }
    const struct repl_peer *target = find_failover_target(
        shard->server, history->is_following ? history->backlog.end : role->failover_offset);
    if (target == NULL &&
        (role->failover_deadline_ms == 0 || repl_now_ms(shard) < role->failover_deadline_ms))
        return false;
    if (target == NULL && !role->is_failover_forced) {
        repl_role__end_failover(shard, "no replica caught up before the timeout");
    } else if (history->is_following) {
        if (target != NULL) {
            snprintf(replica->host, sizeof replica->host, "%s", target->host);
            replica->port = target->port;
        } else {
            logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                       "FAILOVER forced: the target has not caught up");
        }
        role->failover = REPL_FAILOVER_IN_PROGRESS;
        publish_role(shard->server);
    }
    return true;
}

/* ---- new replicas ---- */

bool repl_role__is_stale(const struct server *server) {
    return server->repl.history->is_following && server->repl.replica->host[0] != '\0' &&
           (health_check(server).effects & HEALTH_STOPS_STREAM);
}

static const char *find_refusal(const struct server *server, const struct repl_session *session) {
    const struct repl_role *role = server->repl.role;
    const struct replica *replica = server->repl.replica;
    if (role->failover != REPL_FAILOVER_NONE)
        return "NOMASTERLINK Can't SYNC while failing over";
    if (session->is_failover && replica->host[0] == '\0')
        return "ERR PSYNC FAILOVER can't be sent to a master.";
    if (session->is_failover && strcasecmp(session->wanted_id, server->repl.history->id) != 0)
        return "ERR PSYNC FAILOVER replid must match my replid.";
    if (!session->is_failover && replica->host[0] != '\0' && !session->replica.peer.is_fetching &&
        (!atomic_load(&server->is_link_up) || (!session->replica.is_tool && repl_role__is_stale(server))))
        return "NOMASTERLINK Can't SYNC while not connected with my master";
    if (session->replica.is_tool || session->is_failover)
        return NULL;
    if (repl_names_are_exchanged(&server->shards[0]->engine))
        return "NOMASTERLINK Can't SYNC: " REPL_NAMES_EXCHANGED_ERROR;
    const struct repl_peer *peer = &session->replica.peer;
    enum repl_names_peer kind = !repl_level_is_basalt(peer->level) ? REPL_NAMES_PEER_STOCK
                                : peer->has_same_names             ? REPL_NAMES_PEER_SAME
                                                                   : REPL_NAMES_PEER_OTHER;
    const struct repl_history *history = server->repl.history;
    unsigned conflicts = atomic_load(&history->name_conflicts) | history->earlier_name_conflicts;
    return repl_names_find_refusal(&server->shards[0]->engine, conflicts, kind);
}

void repl_role__admit(struct shard *shard, struct message *message) {
    struct repl_session *session = CONTAINER_OF(message, struct repl_session, message);
    struct server *server = shard->server;
    if (server->repl.history->is_stopped) {
        repl_primary_free_session(session);
        return;
    }
    const char *refusal = find_refusal(server, session);
    if (refusal == NULL && repl_acceptor__makes_way(shard, session))
        refusal = REPL_MAKES_WAY_ERROR;
    if (refusal != NULL) {
        repl_primary_refuse(shard, session, refusal);
        return;
    }
    if (session->is_failover)
        repl_role__set(shard, "", 0);
    session->is_failover = false;
    if (server->repl.role->state != REPL_ROLE_STEADY)
        link_push_back(&server->repl.primary->parked, &session->link);
    else
        repl_primary_attach(shard, session);
}

/* ---- the link to the primary ---- */

/* In a full sync, this server's online replicas stay until the data is replaced. */
static void on_psync_accepted(struct shard *shard, bool is_full_sync) {
    repl_role__end_failover(shard, NULL);
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        if (is_full_sync && session->replica.state != REPL_STATE_ONLINE)
            repl_primary_drop(shard, session, "this server needs a full sync itself");
    }
}

const struct replica_events *repl_role__link_events(void) {
    static const struct replica_events events = {
        .on_link_error = repl_role__end_failover,
        .on_psync_accepted = on_psync_accepted,
        .on_history_changed = repl_primary_drop_all,
        .on_history_lost = repl_primary_deactivate,
        .on_announcement = repl_acceptor__hear,
        .on_records = repl_sender_put,
        .on_round = repl_sender_describe,
    };
    return &events;
}

static void begin_handshake(struct shard *shard) {
    struct repl_role *role = shard->server->repl.role;
    struct repl_handshake_options options = {.is_failover = role->failover == REPL_FAILOVER_IN_PROGRESS};
    dcheck(role->handover == REPL_HANDOVER_NONE); /* I2 of repl_handover.c */
    repl_acceptor__call(shard, &options);
    replica_link_begin_handshake(shard, &options);
    role->has_own_id = false;
}

static void run_link(struct shard *shard, bool may_connect) {
    const struct acceptor *acceptor = &shard->server->repl.role->acceptor.state;
    replica_link_receive(shard);
    const char *objection = acceptor_may_keep_link(acceptor)
                                ? NULL
                                : "an election has begun, or this node has left the membership";
    if (replica_link_maintain(shard, objection)) {
        int64_t offset = repl_acceptor__ack_offset(shard); /* this updates the acceptor */
        /* A node that cannot acknowledge, as when it cannot save its record, could not vouch as a member. */
        replica_link_acknowledge(shard, offset, offset >= 0 && acceptor_asks_to_join(acceptor));
    }
    replica_link_settle(shard);
    if (acceptor_is_awaited(acceptor))
        shard->server->repl.replica->connect_at_ms = 0;
    if (may_connect && acceptor_may_connect(acceptor) && replica_link_connect(shard))
        begin_handshake(shard);
    outbound_flush(&shard->server->repl.replica->sockets);
}

/* ---- each event loop iteration ---- */

void repl_role__run(struct shard *shard) {
    struct repl_role *role = shard->server->repl.role;
    struct replica *replica = shard->server->repl.replica;
    const struct repl_history *history = shard->server->repl.history;
    if (LIKELY(!history->is_following && role->state == REPL_ROLE_STEADY) ||
        role->state == REPL_ROLE_CHANGING)
        return;
    if (role->failover == REPL_FAILOVER_WAITING && !advance_failover(shard))
        return;
    run_link(shard, history->is_following && !history->is_stopped &&
                        role->failover != REPL_FAILOVER_WAITING &&
                        role->handover == REPL_HANDOVER_NONE); /* I2 of repl_handover.c */
    if (role->state == REPL_ROLE_STEADY || replica->target == REPLICA_TARGET_CHANGED ||
        (role->has_own_id && replica->state != REPLICA_LINK_DOWN))
        return;
    bool is_failover = role->is_paused || role->failover != REPL_FAILOVER_NONE ||
                       (replica->source.port != 0 && replica->host[0] == '\0');
    bool must_follow = replica->host[0] != '\0' || is_failover;
    if (must_follow && !history->is_following)
        drain_then_demote(shard);
    else if (!must_follow && history->is_following)
        promote(shard);
    else if (!is_failover)
        release_writes(shard);
}
