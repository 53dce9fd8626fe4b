/* cmd_replication.c: REPLCONF, SYNC, PSYNC and ROLE.
 *
 * Unlike in Redis, REPLCONF ACK and GETACK from an ordinary client get an error, and REPLICAOF is allowed while a
 * loading replica serves its old data, and cancels the load.
 *
 * A primary cannot tell a real replica from another holder of its password. As in Redis, that user can also detach a
 * replica with PSYNC FAILOVER. It can pause writes in the name of a member that is away, and depose a primary that has
 * too few replicas or has just started empty (I8 of acceptor.c).
 *
 * repl-disable-tcp-nodelay is read when a replica attaches, so a change does not affect the existing links. */
#include "cluster/replication/repl_names.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/command/command_id.h"
#include "core/config/sections/replication.h"
#include "core/handlers/cmd.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_offset.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_sender.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/role/repl_election.h"
#include "shards/replication/role/repl_role.h"
#include "shards/replication/role/repl_sentinels.h"
#include "shards/replication/role/replication.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/inspect.h"

#include <stdio.h>

static struct repl_link *get_link(struct conn *conn) {
    if (shard_conn_of(conn)->repl_link == NULL) {
        shard_conn_of(conn)->repl_link = mem_alloc(sizeof *shard_conn_of(conn)->repl_link);
        *shard_conn_of(conn)->repl_link =
            (struct repl_link){.conn = conn, .ack = {.applied = -1, .fsynced = -1}};
    }
    return shard_conn_of(conn)->repl_link;
}

/* REPLCONF ACK offset [FACK offset] [JOIN group] [RELAY stock]. An offset never falls. */
static void note_ack(const struct exec *x, struct repl_link *link) {
    (void)num_parse_range(x->argv[2], link->ack.applied, INT64_MAX, &link->ack.applied);
    link->ack.asks_to_join = link->ack.is_relaying = false;
    for (int i = 3; i < x->argc; i += 2) {
        if (bytes_is_word(x->argv[i], "fack"))
            (void)num_parse_range(x->argv[i + 1], link->ack.fsynced, INT64_MAX, &link->ack.fsynced);
        link->ack.asks_to_join |= bytes_is_word(x->argv[i], "join");
        link->ack.is_relaying |= bytes_is_word(x->argv[i], "relay");
    }
    link->has_new_ack = true;
}

/* Other servers accept any capability, so Basalt names those that it shares. */
static void answer_capability(struct exec *x, struct repl_peer *peer) {
    char names[sizeof "names-4294967295"];
    snprintf(names, sizeof names, "names-%u", (unsigned)repl_names_digest(x->engine));
    if (bytes_is_word(x->argv[2], "basalt")) {
        RESP_SIMPLE_LIT(x->out, "OK basalt");
    } else if (bytes_is_word(x->argv[2], names)) {
        peer->has_same_names = true;
        RESP_SIMPLE_LIT(x->out, "OK names");
    } else {
        resp_ok(x->out);
    }
}

/* REPLCONF [option value ...] */
void cmd_replconf(struct exec *x) {
    if (x->argc % 2 == 0 || x->conn == NULL) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    struct repl_link *link = get_link(x->conn);
    if (x->argc > 1 && bytes_is_word(x->argv[1], "ack") && link_is_linked(&link->link)) {
        note_ack(x, link);
        resp_ok(x->out); /* discarded, like every reply to a replica */
        return;
    }
    if (repl_election__command(x) || repl_sentinels__command(x) || repl_sender_command(x, link))
        return;
    struct buf error = {0};
    for (int i = 1; i < x->argc; i += 2) {
        if (!repl_peer_configure(&link->peer, x->argv[i], x->argv[i + 1], &error)) {
            resp_error(x->out, buf_bytes(&error));
            buf_deinit(&error);
            return;
        }
    }
    if (x->argc == 3 && bytes_is_word(x->argv[1], "capa"))
        answer_capability(x, &link->peer);
    else
        resp_ok(x->out);
}

/* Turns the connection into a replica's. From here on it gets no replies, only what its session sends. */
static void attach(struct exec *x, struct bytes wanted_id, int64_t wanted_byte) {
    struct shard *shard = x->host;
    struct conn *conn = x->conn;
    if (x->is_nested || conn->is_monitor || shard_conn_of(conn)->can_receive_pushes) {
        resp_errorf(x->out,
                    "ERR SYNC and PSYNC need a connection without MONITOR, subscriptions or tracking");
        return;
    }
    if (!reply_order_is_idle(&conn->order)) {
        resp_errorf(x->out, "ERR SYNC and PSYNC are invalid with pending output");
        return;
    }
    struct repl_link *link = get_link(conn);
    conn->reply_mode = CONN_REPLY_OFF;
    resp_ok(x->out); /* discarded */
    if (link_is_linked(&link->link))
        return;
    link_push_back(&shard->as_primary->links, &link->link);
    if (link->peer.host[0] == '\0')
        repl_peer_copy_host(conn->addr, link->peer.host, sizeof link->peer.host);
    conn->client_class = CONFIG_CLASS_REPLICA;
    shard_conn_of(conn)->is_exempt_from_pause = true;
    if (config_replication(x->engine->config)->repl_disable_tcp_nodelay)
        io_stream_enable_nagle(shard->io, &conn->stream);

    struct repl_session *session = mem_alloc(sizeof *session);
    *session = (struct repl_session){.message.run = repl_role__admit,
                                     .senders = repl_sender_take(link),
                                     .home = shard->index,
                                     .conn_id = conn->id,
                                     .is_failover = x->argc > 3 && bytes_is_word(x->argv[3], "failover"),
                                     .wanted_byte = wanted_byte};
    memcpy(session->wanted_id, wanted_id.ptr,
           wanted_id.len <= RUN_ID_CHARS ? wanted_id.len : RUN_ID_CHARS + 1);
    repl_replica_init(&session->replica, &link->peer, x->command->id == COMMAND_PSYNC, repl_now_ms(shard));
    shard_send(shard, 0, &session->message);
}

/* SYNC */
void cmd_sync(struct exec *x) {
    attach(x, BYTES_LIT("?"), -1);
}

/* PSYNC replicationid offset [FAILOVER] */
void cmd_psync(struct exec *x) {
    int64_t first_byte;
    if (x->argc > 3 && bytes_is_word(x->argv[3], "failover") && !x->engine->is_replica)
        resp_errorf(x->out, "ERR PSYNC FAILOVER can't be sent to a master.");
    else if (cmd_arg_int(x, 2, &first_byte))
        attach(x, x->argv[1], first_byte);
}

static void reply_replica_role(const struct server *server, struct resp_out *out) {
    static const char *const states[] = {
        [REPLICA_LINK_DOWN] = "connect",    [REPLICA_LINK_HANDSHAKE] = "handshake",
        [REPLICA_LINK_SYNC] = "sync",       [REPLICA_LINK_UP] = "connected",
        [REPLICA_LINK_CLOSING] = "connect", [REPLICA_LINK_PROMOTING] = "connect",
    };
    const struct replica *replica = server->repl.replica;
    resp_array(out, 5);
    resp_bulk_cstr(out, "slave");
    resp_bulk_cstr(out, replica->host);
    resp_int(out, replica->port);
    resp_bulk_cstr(out,
                   states[replica->target == REPLICA_TARGET_CHANGED ? REPLICA_LINK_DOWN : replica->state]);
    resp_int(out, atomic_load(&server->is_link_up) ? server->repl.history->backlog.end : -1);
}

/* ROLE */
static void role_put_reply(const struct shard *shard, struct resp_out *out) {
    if (atomic_load(&shard->server->is_replica)) {
        reply_replica_role(shard->server, out);
        return;
    }
    resp_array(out, 3);
    resp_bulk_cstr(out, "master");
    resp_int(out, shard->server->repl.history->backlog.end);
    size_t list = resp_defer(out), count = 0;
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        const struct repl_replica *replica = &session->replica;
        if (replica->state != REPL_STATE_ONLINE)
            continue;
        resp_array(out, 3);
        resp_bulk_cstr(out, replica->peer.host);
        resp_bulk_int(out, replica->peer.port);
        resp_bulk_int(out, MAX_OF(replica->ack.applied, 0));
        count++;
    }
    resp_defer_array(out, list, count);
}

/* True if the offset is known to include the writes of all shards. */
static bool role_has_current_offset(struct shard *shard) {
    const struct server *server = shard->server;
    bool is_current = true;
    for (unsigned s = 0; s < server->shard_count && is_current; s++) {
        if (!inspect_begin(shard, server->shards[s]))
            return false;
        is_current = replication_written_round(server->shards[s]) <= server->repl.history->merged_round;
        inspect_end(shard, server->shards[s]);
    }
    return is_current;
}

struct waiting_role {
    struct repl_offset_waiter waiter;
    struct deferred *deferred;
};

static void role_on_current(struct shard *shard, struct repl_offset_waiter *waiter) {
    struct waiting_role *role = CONTAINER_OF(waiter, struct waiting_role, waiter);
    role_put_reply(shard, &role->deferred->out);
    deferred_reply(shard, role->deferred);
    mem_free(role);
}

void cmd_role(struct exec *x) {
    struct shard *shard = x->host;
    if (x->is_nested || !shard->server->repl.history->is_active || atomic_load(&shard->server->is_replica) ||
        role_has_current_offset(shard)) {
        role_put_reply(shard, x->out);
        return;
    }
    struct waiting_role *role = mem_alloc_uncounted(sizeof *role);
    *role = (struct waiting_role){{.on_current = role_on_current}, deferred_begin(x)};
    deferred_pause(role->deferred); /* waiting is not execution time */
    repl_offset_await(shard, &role->waiter);
}
