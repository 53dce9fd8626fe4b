/* replica_apply.c: runs the primary's commands as the pipeline of one client on shard 0.
 *
 * The router spreads them over the shards, and gives them the order and atomicity of any pipeline. The client has its
 * own conn_host and is in no list of the shard, so no timeout, limit or ACL change can affect it.
 *
 * With the ordinary router, the AOF, notifications, tracking and blocked readers need no second path. But shard 0
 * parses all of a standard stream, as the primary's shard 0 merges all of it, and that caps the rate of writes. */
#include "shards/replication/replica/replica_apply.h"

#include "cluster/replication/repl_types.h"
#include "core/command/command_id.h"
#include "core/config/sections/replication.h"
#include "core/exec/databases.h"
#include "shards/execute/multi/multi.h"
#include "shards/pubsub/event_order.h"
#include "shards/pubsub/reply_watch.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/replica/replica_policy.h"
#include "shards/replication/replica/replica_rounds.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/replica/replica_streams.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/waiting/writer_hold.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/persistence/rdb_save.h"

#include <stdio.h>

enum { REPLIES_KEEP_BYTES = 64 << 10 };

static bool may_skip_failure(void *ctx, const char *failure) {
    struct shard *shard = ctx;
    bool may_skip = replica_policy__may_skip(shard, failure);
    repl_history_add_apply_errors(shard->server, may_skip);
    return may_skip;
}

void replica_apply__begin(struct shard *shard) {
    struct server *server = shard->server;
    struct replica *replica = server->repl.replica;
    struct conn *conn =
        shard_new_primary_conn(shard, &replica->conn_host, atomic_fetch_add(&server->next_conn_id, 1) + 1);
    conn->db = server->repl.history->backlog.db;
    snprintf(conn->addr, sizeof conn->addr, "%.100s:%d", replica_peer_host(replica),
             replica_peer_port(replica));
    shard->reply_watches->primary_conn = replica->conn = shard->primary_conn = conn;
    replica->stream.may_skip = may_skip_failure;
    replica->stream.ctx = shard;
    replica->stream.engine = &shard->engine;
    repl_history_clear_conflicts(server->repl.history);
    replica_log__begin_link(shard);
}

void replica_apply__end(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    replica_log__end_link(shard);
    shard->host.on_reset(replica->conn); /* discards an incomplete transaction */
    event_order_end_conn(shard, replica->conn);
    conn_free(replica->conn);
    shard->reply_watches->primary_conn = replica->conn = NULL;
}

bool replica_apply_is_idle(const struct replica *replica) {
    const struct conn *conn = replica->conn;
    return conn == NULL || (conn->in_flight == 0 && conn_is_drained(conn) && replica->rounds == NULL);
}

bool replica_apply_has_replies(const struct shard *shard) {
    const struct conn *conn = shard->index == 0 ? shard->server->repl.replica->conn : NULL;
    const struct conn *streamed = shard->as_replica->task != NULL ? shard->as_replica->router.conn : NULL;
    return (conn != NULL && link_is_linked(&conn->output_link)) ||
           (streamed != NULL && link_is_linked(&streamed->output_link));
}

void replica_apply__collect(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    struct repl_backlog *backlog = &shard->server->repl.history->backlog;
    struct conn *conn = replica->conn;
    replica_rounds__collect(shard);
    while (conn->waiting.count != 0) {
        struct buf block = out_queue_pop(&conn->waiting);
        repl_stream_confirm(&replica->stream, buf_bytes(&block), backlog);
        buf_deinit(&block);
    }
    repl_stream_confirm(&replica->stream, buf_bytes(&conn->out), backlog);
    buf_clear(&conn->out, REPLIES_KEEP_BYTES);
    link_remove(&conn->output_link);
    if (repl_stream_routed_count(&replica->stream) == 0) /* a skipped transaction has selected nothing */
        backlog->db = conn->db;
    replica->conn_host.now_ms = shard->host.now_ms;
    replica_unapplied__subtract(&replica->unapplied, backlog, &shard->engine,
                                replica_policy__writer(replica));
}

bool replica_apply__can_route(struct shard *shard) {
    const struct server *server = shard->server;
    const struct replica *replica = server->repl.replica;
    if (replica->conn == NULL || replica->stream.is_starved || replica->stream.is_corrupt ||
        replica->fault != REPLICA_FAULT_NONE || replica->is_saving_slots ||
        (shard->aof != NULL && replica->log.is_awaited) || replica_rounds__are_started(replica->rounds) ||
        !reply_has_capacity(replica->conn) || turn_awaits_owner(shard, replica->conn))
        return false;
    return replica->state == REPLICA_LINK_PROMOTING ||
           (replica->state == REPLICA_LINK_UP && replica->target == REPLICA_TARGET_CURRENT &&
            !writer_hold_has(shard, WRITER_HOLD_PRIMARY) &&
            server->repl.history->offset_hold == REPL_OFFSET_FREE && rdb_save_can_stop(server) &&
            gate_check(shard, GATE_FOR_PRIMARY, CMD_WRITE, NULL) == GATE_RUN);
}

/* Checked before routing: the commands after a failed SELECT would change another database. */
static bool selects_missing_db(const struct shard *shard, const struct conn_request *request) {
    int64_t db;
    return request->command->id == COMMAND_SELECT &&
           (!num_parse_int(request->argv[1], &db) || db < 0 || db >= shard->engine.db_count);
}

static void answer(struct conn *conn, struct bytes reply) {
    (void)reply_order_fill(&conn->order, reply_order_open(&conn->order, false), buf_span_plain(reply), 0,
                           &conn->out);
}

/* The rounds must follow the commands before them, and a descriptor without parts says that the streams have all
 * later writes.
 * Returns false if the command must wait. */
static bool take_descriptor(struct shard *shard, const struct conn_request *request) {
    struct replica *replica = shard->server->repl.replica;
    struct conn *conn = replica->conn;
    struct repl_descriptor descriptor;
    if (!reply_order_is_idle(&conn->order)) {
        conn->wait_position = conn->order.next;
        return false;
    }
    replica_apply__collect(shard);
    if (replica->stream.error[0] != '\0')
        return false;
    replica->stream.is_corrupt =
        replica->streams == NULL || shard_conn_of(conn)->is_queueing ||
        shard->server->repl.history->backlog.end < replica->merged_end ||
        !repl_descriptor_parse(request->argc, request->argv, replica->streams->count, &descriptor) ||
        (descriptor.count == 0 && descriptor.extent.bytes != 0);
    if (replica->stream.is_corrupt ||
        (descriptor.count != 0 ? !replica_rounds__add(shard, &descriptor) : replica->rounds != NULL))
        return false;
    if (descriptor.count == 0) {
        replica->has_stream_start = true;
        replica_unapplied_clear(&replica->unapplied);
    }
    (void)repl_stream_drop(&replica->stream, request);
    return true;
}

/* Passes on the notice in a REPLCONF, if it has one. Returns false until the cluster has saved a slot record. */
static bool take_notice(struct shard *shard, const struct conn_request *request) {
    struct server *server = shard->server;
    struct bytes text = request->argc == 3 ? request->argv[2] : BYTES_NONE, record = text;
    if (bytes_take_prefix(&record, REPL_NOTICE_GROUP))
        shard->as_replica->events->on_announcement(shard, record);
    if (!bytes_take_prefix(&text, REPL_NOTICE_SLOTS) || text.len == 0)
        return true;
    repl_history_keep_slot_record(server->repl.history, text);
    server->repl.replica->is_saving_slots = !server->hooks->follow_slots(shard, text, NULL);
    return !server->repl.replica->is_saving_slots;
}

static void refuse_command(struct shard *shard, struct bytes reply) {
    struct replica *replica = shard->server->repl.replica;
    if (config_replication(shard->engine.config)->propagation_error_behavior != PROPAGATION_ERROR_IGNORE)
        replica_set_fault(replica, REPLICA_FAULT_COMMAND);
    multi_mark_aborted(replica->conn);
    answer(replica->conn, reply);
}

/* Refuses or skips a command for a type that Basalt lacks. Skipping leaves the rest of a transaction intact. A RESTORE
 * still runs, to delete the value that it replaces. Takes `why`. Returns false if the command must wait. */
static bool route_absent(struct shard *shard, struct conn_request *request, struct buf *why) {
    struct conn *conn = shard->server->repl.replica->conn;
    bool skips = replica_policy__skips_absent(shard->engine.config), is_routed = true;
    struct buf error = {0};
    if (!skips) {
        buf_printf(&error, "-ERR %s" REPLICA_POLICY_SKIP_HINT "\r\n", why->ptr);
        refuse_command(shard, buf_bytes(&error));
    } else if (request->command == NULL) {
        answer(conn, BYTES_LIT("+OK\r\n"));
    } else {
        is_routed = shard->server->hooks->route_replicated(conn, request);
    }
    if (skips && is_routed)
        replica_policy__note_skipped(shard->server, why->ptr);
    buf_deinit(&error);
    buf_deinit(why);
    return is_routed;
}

/* Returns false if the command must wait. */
static bool route_one(struct shard *shard, struct conn_request *request) {
    struct replica *replica = shard->server->repl.replica;
    struct conn *conn = replica->conn;
    enum repl_command_kind kind = REPL_COMMAND_PLAIN;
    if (UNLIKELY(shard->engine.names != NULL || request->command == NULL))
        (void)replica_policy__resolve(shard, replica_policy__writer(replica), request);
    if (UNLIKELY(!request->is_simple) && repl_descriptor_matches(request->argc, request->argv))
        return take_descriptor(shard, request);
    if (UNLIKELY(replica->rounds != NULL) || (shard->aof != NULL && !replica_log__admit(shard, request)))
        return false;
    uint64_t position = conn->order.next;
    struct buf absent = {0};
    if (request->command != NULL && request->command->id == COMMAND_REPLCONF) {
        if (!take_notice(shard, request))
            return false;
        kind = REPL_COMMAND_GETACK;
        answer(conn, BYTES_LIT("+OK\r\n"));
    } else if (UNLIKELY(
                   repl_types_describe_absent(request->command, request->argc, request->argv, &absent))) {
        if (!route_absent(shard, request, &absent))
            return false;
    } else if (!replica_policy__is_supported(request->command, request->argc)) {
        refuse_command(shard,
                       BYTES_LIT("-ERR unknown command, or not supported in a replication stream\r\n"));
    } else if (selects_missing_db(shard, request)) {
        replica_set_fault(replica, REPLICA_FAULT_COMMAND);
        answer(conn, BYTES_LIT("-ERR DB index is out of range\r\n"));
    } else if (!shard->server->hooks->route_replicated(conn, request)) {
        return false;
    } else if (request->command->id == COMMAND_EXEC) {
        kind = REPL_COMMAND_EXEC;
    }
    if (shard->aof != NULL && conn->order.next == position) /* I1 of replica_log.c */
        answer(conn, BYTES_LIT(""));
    dcheck(conn->order.next - position <= 1); /* I1 of replica_log.c */
    if (shard_conn_of(conn)->is_queueing)
        kind = REPL_COMMAND_QUEUED;
    repl_stream_note_routed(&replica->stream, request,
                            replica->fault == REPLICA_FAULT_COMMAND ? REPL_COMMAND_FATAL : kind);
    return true;
}

static void route_input(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    struct conn_window *window = &replica->conn_host.window;
    if (!replica_apply__can_route(shard))
        return;
    turn_begin_stream(shard, replica->conn);
    do {
        if (replica_policy__can_evict(shard->engine.config))
            eviction_enforce(shard->eviction);
        repl_stream_parse(&replica->stream, window);
        shard->host.on_prefetch(replica->conn, window);
        replica->conn->activity.last_ms = shard->host.now_ms;
        for (int i = 0; i < window->count; i++)
            if (replica->fault != REPLICA_FAULT_NONE || !route_one(shard, &window->requests[i]) ||
                (turn_is_timed(replica->conn, &window->requests[i]) &&
                 !turn_may_continue(shard, replica->conn)))
                return;
    } while (replica_apply__can_route(shard) && turn_may_continue(shard, replica->conn));
}

void replica_apply_run(struct shard *shard) {
    route_input(shard);
    replica_rounds__start(shard);
}

/* A locked key may be on loan, and is then not counted. */
static void find_keys(struct shard *shard, [[maybe_unused]] const void *input, void *result) {
    *(bool *)result = gate_is_loading(shard->server) || DATABASES_TOTAL(&shard->engine, count) != 0 ||
                      !key_locks_is_empty(&shard->locks);
}

static void on_keys_found(struct shard *shard, struct scatter_gather *gather,
                          [[maybe_unused]] struct resp_out *out) {
    struct replica *replica = shard->server->repl.replica;
    bool may_have_keys =
        replica->state == REPLICA_LINK_UP || !replica_unapplied_is_empty(&replica->unapplied);
    for (unsigned i = 0; i < scatter_gather_count(gather); i++)
        may_have_keys |= *(bool *)scatter_gather_result(gather, i);
    replica->has_synced_keys &= may_have_keys;
}

void replica_apply__check_keys(struct shard *shard) {
    static const struct scatter_gather_ops ops = {
        .result_bytes = sizeof(bool), .collect = find_keys, .finish = on_keys_found};
    if (!atomic_load(&shard->server->is_stopping))
        scatter_gather_start_silent(shard, &ops, NULL);
}
