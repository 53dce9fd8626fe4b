/* repl_handover.c: the primary's side of a handover. The *electors* have the other side: cluster/sentinel/handover.c,
 * or in a cluster cluster/gossip/handover.c.
 *
 * A primary cannot promote a replica behind the back of its electors, so it only asks. Each state ends as follows:
 *
 *   NONE           a shutdown pauses writes
 *   -> SEARCHING   a sentinel is found among the subscribers of SENTINEL_HANDOVER_CHANNEL; skipped in a cluster
 *   -> DRAINING    a replica acknowledges the last write
 *   -> REQUESTED   the electors promote a replica that has the end of the stream, and make this server a replica
 *   -> CLOSING     the clients are disconnected, so that they look for the primary again
 *   -> DONE        the shutdown goes on
 *
 * Sentinels learn of the request from a message and from INFO, and the cluster bus from repl_handover_offset.
 * The request is DECLINED when the last sentinel has left the channel, or the cluster bus gives up. The shutdown then
 * goes on, as it does after shutdown-timeout.
 *
 * Sentinels decline if too few are reachable, or if no replica can be promoted; one that is stopping too, or that
 * lacks the primary's persistence, cannot. SHUTDOWN SAVE without persistence skips the handover, because that
 * snapshot may be the group's only one. NOSAVE and FORCE do not skip it. SHUTDOWN ABORT is refused while the request
 * stands, and a shutdown that fails later leaves the server a replica. A former primary that loses its `dir`
 * restarts with the role of its configuration, and accepts writes until it is demoted, unless it has
 * min-replicas-to-ack.
 *
 * The sentinel's ACL user needs +client|setname and the handover channel. With min-replicas-to-ack, writes resume
 * only if enough replicas remain without the former primary. The failover saves what CONFIG SET and ACL SETUSER have
 * changed on the other nodes, but not on the one that stops.
 *
 *   I1  Writes stay paused in every state but NONE, so the successor has every write.
 *   I2  The former primary does not connect to its successor. A full sync could replace the data that it must save.
 *   I3  Active expiry waits too. A node that had more of the stream than the successor would need a full sync.
 *
 * The successor needs the primary's persistence because the whole group may be stopping. SHUTDOWN ABORT is refused
 * because writes that resumed could be lost.
 *
 * Without min-replicas-to-ack, a handover can lose writes that Redis would never have accepted: the successor may stop
 * a moment later, and return last. So a primary that keeps its data then hands over only when asked to, as in
 * Valkey.
 *
 * The clients that are disconnected include blocked and subscribed ones. A primary that exits without a handover is
 * replaced after down-after-milliseconds and an election of about a second, or after cluster-node-timeout, unless it
 * returns first. If no Basalt sentinel is connected, or SHUTDOWN SAVE skips the handover, its log does not mention the
 * sentinels. After a FAILOVER without electors, both nodes need CONFIG REWRITE, or the former primary restarts as a
 * primary.
 *
 * Stopping a whole group can change its roles. A primary that hands over while its electors still run leaves a
 * successor that accepts writes. If the sentinels start before that successor, they may promote another node, which
 * without min-replicas-to-ack loses those writes. With that setting, a primary that is the last to load its data may be
 * replaced too. */
#include "shards/replication/role/repl_handover.h"

#include "cluster/sentinel/sentinel.h"
#include "shards/pubsub/pubsub.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary.h"
#include "shards/replication/role/repl_role.h"
#include "shards/replication/role/repl_sentinels.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/scatter_gather.h"

enum { SEARCH_PERIOD_MS = 20 };

void repl_handover__begin(struct shard *shard) {
    struct server *server = shard->server;
    struct repl_role *role = server->repl.role;
    if (atomic_load(&server->is_replica) || role->state != REPL_ROLE_STEADY)
        return;
    role->handover = server->gossip != NULL ? REPL_HANDOVER_DRAINING : REPL_HANDOVER_SEARCHING;
    gate_close(server, GATE_HANDOVER); /* I3 */
}

void repl_handover__end(struct server *server) {
    server->repl.role->handover = REPL_HANDOVER_NONE;
    gate_open(server, GATE_HANDOVER);
}

void repl_handover_decline(struct server *server) {
    if (server->repl.role->handover == REPL_HANDOVER_REQUESTED)
        server->repl.role->handover = REPL_HANDOVER_DECLINED;
    else if (server->repl.role->handover < REPL_HANDOVER_REQUESTED)
        repl_handover__end(server);
}

static void search_shard(struct shard *shard, [[maybe_unused]] const void *input, void *result) {
    *(bool *)result = repl_sentinels__offer_handover(shard);
}

static void on_searched(struct shard *shard, struct scatter_gather *gather,
                        [[maybe_unused]] struct resp_out *out) {
    struct repl_role *role = shard->server->repl.role;
    bool is_found = false;
    for (unsigned i = 0; i < scatter_gather_count(gather); i++)
        is_found |= *(bool *)scatter_gather_result(gather, i);
    role->search_at_ms = repl_now_ms(shard) + SEARCH_PERIOD_MS;
    if (!is_found)
        repl_handover_decline(shard->server);
    else if (role->handover == REPL_HANDOVER_SEARCHING)
        role->handover = REPL_HANDOVER_DRAINING;
    repl_wake(shard);
}

static void search_sentinels(struct shard *shard) {
    static const struct scatter_gather_ops ops = {
        .result_bytes = sizeof(bool), .collect = search_shard, .finish = on_searched, .needs_thread = true};
    shard->server->repl.role->search_at_ms = INT64_MAX;
    scatter_gather_start_silent(shard, &ops, NULL);
}

static void announce_request(struct shard *shard, [[maybe_unused]] const void *input,
                             [[maybe_unused]] void *result) {
    (void)pubsub_deliver(shard, TOPIC_CHANNELS, BYTES_LIT(SENTINEL_HANDOVER_CHANNEL), BYTES_LIT("stopping"));
}

static void request_handover(struct shard *shard) {
    static const struct scatter_gather_ops ops = {.collect = announce_request};
    struct repl_role *role = shard->server->repl.role;
    role->handover = REPL_HANDOVER_REQUESTED;
    role->handover_offset = shard->server->repl.history->backlog.end;
    logger_log(&shard->server->logger, LOGLEVEL_NOTICE,
               "Asking the %s to promote a replica before shutting down. Writes stay paused until "
               "then, for at most shutdown-timeout. SHUTDOWN NOW skips this.",
               shard->server->gossip != NULL ? "cluster" : "sentinels");
    repl_wake(shard);
    scatter_gather_start_silent(shard, &ops, NULL);
}

/* A client that has sent SHUTDOWN stays, because it takes the end of its connection for the end of the server. */
static void close_clients(struct shard *shard, [[maybe_unused]] const void *input,
                          [[maybe_unused]] void *result) {
    LINK_FOR_EACH_SAFE (struct conn, conn, &shard->conns, all_link) {
        if (conn->client_class != CONFIG_CLASS_REPLICA && conn->close_reason == CONN_OPEN &&
            strcmp(conn->activity.last_command, "shutdown") != 0)
            conn_close(conn, CONN_CLOSED_BY_KILL);
    }
}

static void on_clients_closed(struct shard *shard, [[maybe_unused]] struct scatter_gather *gather,
                              [[maybe_unused]] struct resp_out *out) {
    struct repl_role *role = shard->server->repl.role;
    if (role->handover == REPL_HANDOVER_CLOSING)
        role->handover = REPL_HANDOVER_DONE;
}

static void complete_handover(struct shard *shard) {
    static const struct scatter_gather_ops ops = {
        .collect = close_clients, .finish = on_clients_closed, .needs_thread = true};
    logger_log(&shard->server->logger, LOGLEVEL_NOTICE,
               "The handover is complete. Disconnecting the clients.");
    shard->server->repl.role->handover = REPL_HANDOVER_CLOSING;
    scatter_gather_start_silent(shard, &ops, NULL);
}

void repl_handover__run(struct shard *shard) {
    const struct server *server = shard->server;
    const struct repl_role *role = server->repl.role;
    if (role->handover > REPL_HANDOVER_DECLINED || role->state != REPL_ROLE_STEADY)
        return;
    if (atomic_load(&server->is_replica))
        complete_handover(shard);
    else if (role->handover == REPL_HANDOVER_DRAINING && repl_primary_has_drained_replica(server))
        request_handover(shard);
    else if (server->gossip == NULL && repl_now_ms(shard) >= role->search_at_ms &&
             !atomic_load(&server->is_stopping))
        search_sentinels(shard);
}

enum repl_handover repl_handover_progress(const struct server *server) {
    enum repl_handover state = server->repl.role->handover;
    if (state == REPL_HANDOVER_SEARCHING || state == REPL_HANDOVER_DRAINING)
        return repl_primary_has_online_replica(server) ? REPL_HANDOVER_DRAINING : REPL_HANDOVER_NONE;
    bool is_replaced = state == REPL_HANDOVER_DECLINED && atomic_load(&server->is_replica);
    return is_replaced || state == REPL_HANDOVER_CLOSING ? REPL_HANDOVER_REQUESTED : state;
}

int64_t repl_handover_offset(const struct server *server) {
    return server->repl.role->handover == REPL_HANDOVER_REQUESTED ? server->repl.role->handover_offset : -1;
}
