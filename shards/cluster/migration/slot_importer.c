/* slot_importer.c: the destination's side of a slot migration. It connects to the source and runs the commands that it
 * receives, as a replica does.
 *
 * These commands are ordinary writes for this node's AOF and replicas. Their replies follow the AOF write, and the
 * slots are claimed only after the last reply. So a restart after the claim would find the keys.
 *
 * Imported function libraries replace those of the same name, and stay if the task fails. The hidden keys count
 * towards maxmemory and in INFO keyspace. This node's replicas hide them too, except one that has synced with a
 * Valkey primary during the task, or whose primary also has a replica older than Redis 8.8. If such a replica is
 * promoted before the task ends, TRIMSLOTS removes the copies. A destination that has fewer replicas than
 * min-replicas-to-ack does not contact the source.
 *
 *   I1  Before the first command is routed, the slots are empty and hidden on all shards, and stale indexes are gone.
 *   I2  After a failure the slots are trimmed, once no command is in flight. They are never trimmed after a claim.
 *   I3  While is_presizing is set, all shards read `expected_keys`, and no command is consumed.
 *
 * A value may be larger than proto-max-bulk-len. Keys of its own that the destination has evicted to make room stay
 * lost if the task fails.
 *
 * Unlike in Redis, a command that cannot be applied fails the task. */
#include "cluster/migration/slot_import.h"
#include "cluster/replication/repl_names.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/replication.h"
#include "shards/cluster/migration/migrate_internal.h"
#include "shards/cluster/migration/slot_internal.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/waiting/writer_hold.h"
#include "shards/runtime/peer.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/recovery/loading.h"

#include <stdio.h>

enum {
    PRESIZE_KEYS_MAX = 2 << 20, /* per shard; limits the delay, and the effect of a wrong count */
    PRESIZE_KEY_BYTES = 64,     /* presize only if the shard's share of maxmemory has this much per key */
    SNAPSHOT_BUFFER_BYTES = 256 << 10,
    STREAM_BUFFER_BYTES = 256 << 20,
    REPLIES_KEEP_BYTES = 64 << 10
};

struct import_socket {
    struct slot_import *import;
    struct slot_import_channel *channel;
    struct outbound *outbound; /* NULL before the first output, and at the end */
    bool is_paused;
};

struct slot_importer {
    struct slot_import import;
    struct peer source;
    struct outbound_set set;
    struct import_socket sockets[SLOT_IMPORT_CHANNELS];
    struct conn_host conn_host;
    struct conn *conn; /* has no socket; routes the imported commands and collects their replies */
    bool is_prepared;  /* I1 */
    bool has_claimed;
    bool is_presizing, has_presized;
    uint64_t expected_keys[SHARDS_MAX]; /* for presizing the hash tables, as the source announces */
};

/* ---- sockets ---- */

static void on_source_data(void *ctx, struct bytes data) {
    struct import_socket *socket = ctx;
    repl_stream_feed(&socket->channel->input, data);
    socket->import->has_progress = true;
}

static void on_source_end(void *ctx) {
    struct import_socket *socket = ctx;
    socket->channel->is_closed = true;
}

static void run_socket(struct shard *shard, struct slot_importer *importer, struct import_socket *socket,
                       size_t buffer_bytes) {
    struct resolver *resolver = &shard->migration->queue->resolver;
    struct slot_import_channel *channel = socket->channel;
    if (socket->outbound == NULL && channel->output.len != 0) {
        socket->outbound = peer_connect(&importer->set, &importer->source, resolver, socket);
        if (socket->outbound == NULL && resolver_is_pending(resolver, importer->source.target.host))
            return;
        channel->is_closed = socket->outbound == NULL;
    }
    if (socket->outbound != NULL && !channel->is_closed) {
        bool is_full = !channel->input.is_starved && repl_stream_unread(&channel->input).len > buffer_bytes;
        if (is_full != socket->is_paused)
            outbound_set_paused(socket->outbound, is_full);
        socket->is_paused = is_full;
        outbound_write(socket->outbound, buf_bytes(&channel->output));
    }
    channel->output.len = 0;
}

/* ---- presizing empty shards for the key counts that precede the first write ---- */

static void note_count(const struct shard *shard, struct slot_importer *importer,
                       const struct conn_request *request) {
    uint64_t slot, keys;
    if (request->argc == 5 && bytes_is_word(request->argv[3], "slot-info") &&
        slot_task_parse_count(request->argv[4], &slot, &keys))
        importer->expected_keys[shard_of_slot(shard->server, (unsigned)slot)] += keys;
}

static void presize(struct shard *shard, const void *input, [[maybe_unused]] void *result) {
    const struct slot_importer *importer = input;
    uint64_t keys = importer->expected_keys[shard->index],
             limit_bytes = memory_limits_of(shard, 0)->limit_bytes;
    keys = MIN_OF(keys, PRESIZE_KEYS_MAX);
    if (keys != 0 &&
        (limit_bytes == 0 || keys * PRESIZE_KEY_BYTES <= limit_bytes / shard->server->shard_count))
        keyspace_reserve(engine_get_db(&shard->engine, 0), keys, NULL);
}

static void on_presized(struct shard *shard, struct scatter_gather *gather,
                        [[maybe_unused]] struct resp_out *out) {
    struct slot_importer *importer = scatter_gather_input(gather);
    importer->is_presizing = false;
    importer->has_presized = true;
    migration__wake(shard);
}

static void begin_presizing(struct shard *shard, struct slot_importer *importer) {
    static const struct scatter_gather_ops ops = {.collect = presize, .finish = on_presized};
    importer->is_presizing = true; /* I3 */
    scatter_gather_start_silent(shard, &ops, importer);
}

/* ---- commands ---- */

/* Returns the input whose commands may be routed now, or NULL if the import must wait. */
static struct repl_stream *routable_input(struct shard *shard, struct slot_importer *importer) {
    bool can_route = !importer->is_presizing && reply_has_capacity(importer->conn) &&
                     !writer_hold_has(shard, importer->conn->id) &&
                     !turn_awaits_owner(shard, importer->conn) &&
                     gate_check(shard, GATE_FOR_IMPORT, CMD_WRITE, NULL) == GATE_RUN;
    return can_route ? slot_import_input(&importer->import) : NULL;
}

/* Routes or skips one imported command. Returns false if it must wait, and with it the commands that were parsed after
 * it. */
static bool route_one(struct shard *shard, struct slot_importer *importer, struct conn_request *request) {
    dcheck(importer->is_prepared);   /* I1 */
    dcheck(!importer->is_presizing); /* I3 */
    if (UNLIKELY(shard->engine.names != NULL || request->command == NULL))
        repl_names_resolve(&shard->engine,
                           importer->import.is_from_basalt ? REPL_NAMES_PEER_OTHER : REPL_NAMES_PEER_STOCK,
                           request);
    loading_note_writer(shard->server->loading, importer->import.is_from_basalt, 0);
    bool must_run = slot_import_must_run(&importer->import, request);
    if (!must_run) {
        note_count(shard, importer, request);
    } else if (!importer->has_presized) {
        begin_presizing(shard, importer);
        return false;
    }
    if (must_run && !shard->server->hooks->route_replicated(importer->conn, request))
        return false;
    slot_import_consume(&importer->import, request);
    return true;
}

/* True if there is memory for more imported commands now. Imported keys cannot be evicted, so the import fails for good
 * once it has displaced all other keys. */
static bool has_memory(struct shard *shard, struct slot_importer *importer) {
    if (memory_limits_may_add(shard, 0))
        return !eviction_is_behind(memory_limits_of(shard, 0));
    importer->import.is_permanent = true;
    slot_task_fail(importer->import.task,
                   "the slots do not fit into maxmemory; import fewer slots, or raise the limit");
    return false;
}

void migration_apply(struct shard *shard) {
    struct slot_importer *importer = shard->migration->tasks->importer;
    if (LIKELY(importer == NULL))
        return;
    struct conn_window *window = &importer->conn_host.window;
    struct repl_stream *input;
    turn_begin_stream(shard, importer->conn);
    while (turn_may_continue(shard, importer->conn) && (input = routable_input(shard, importer)) &&
           has_memory(shard, importer)) {
        repl_stream_parse(input, window);
        shard->host.on_prefetch(importer->conn, window);
        for (int i = 0; i < window->count; i++)
            if (slot_import_input(&importer->import) != input ||
                !route_one(shard, importer, &window->requests[i]) ||
                (turn_is_timed(importer->conn, &window->requests[i]) &&
                 !turn_may_continue(shard, importer->conn)))
                return;
    }
}

bool migration_has_replies(const struct shard *shard) {
    const struct slot_tasks *tasks = shard->migration->tasks;
    return tasks != NULL && tasks->importer != NULL && link_is_linked(&tasks->importer->conn->output_link);
}

/* Checks the replies to the imported commands for errors, and discards them. Returns true if no command is in
 * flight. */
static bool collect_replies(struct slot_importer *importer) {
    struct conn *conn = importer->conn;
    while (conn->waiting.count != 0) {
        struct buf block = out_queue_pop(&conn->waiting);
        slot_import_check_replies(&importer->import, buf_bytes(&block));
        buf_deinit(&block);
    }
    slot_import_check_replies(&importer->import, buf_bytes(&conn->out));
    buf_clear(&conn->out, REPLIES_KEEP_BYTES);
    link_remove(&conn->output_link);
    return conn->in_flight == 0 && conn_is_drained(conn);
}

/* ---- the attempt ---- */

struct slot_importer *slot_importer__new(struct shard *shard, struct slot_task *task,
                                         const struct cluster_view_node *source) {
    static const struct outbound_ops ops = {on_source_data, on_source_end};
    struct slot_importer *importer = mem_zalloc(sizeof *importer);
    char secret[SLOT_IMPORT_SECRET_CHARS + 1];
    shard->server->hooks->get_cluster_secret(shard->server, secret);
    slot_import_init(&importer->import, task, secret, migration__now_ms(shard));
    importer->source = peer_of_node(shard, PEER_SLOT_SOURCE, source);
    importer->set = (struct outbound_set){.io = shard->io, .ops = &ops};
    link_init_head(&importer->set.all);
    for (int i = 0; i < SLOT_IMPORT_CHANNELS; i++)
        importer->sockets[i] =
            (struct import_socket){.import = &importer->import, .channel = &importer->import.channels[i]};
    struct conn *conn = importer->conn = shard_new_primary_conn(
        shard, &importer->conn_host, atomic_fetch_add(&shard->server->next_conn_id, 1) + 1);
    snprintf(conn->addr, sizeof conn->addr, "%s:%d", source->ip, importer->source.target.port);
    (void)slot_tasks__change(shard, (struct slot_change){.kind = SLOT_CHANGE_RECEIVE, .slots = &task->slots});
    slot_trim__update(shard, &task->slots, &task->slots);
    return importer;
}

/* Makes the imported keys visible and claims the slots, unless slot_import_finish fails the attempt. The view has them
 * once the claim is confirmed. */
static void claim(struct shard *shard, struct slot_importer *importer) {
    struct slot_task *task = importer->import.task;
    slot_import_finish(&importer->import, shard->engine.config, io_fresh_ns(shard->io) / NS_PER_MS);
    if (task->state != SLOT_TASK_TAKEOVER)
        return;
    slot_trim__update(shard, NULL, NULL);
    importer->has_claimed = slot_tasks__change(shard, (struct slot_change){.kind = SLOT_CHANGE_CLAIM,
                                                                           .slots = &task->slots}) != 0;
    if (!importer->has_claimed)
        slot_task_fail(task, "this node has become a replica");
}

/* Without its replicas this node could neither claim nor renounce the slots, and the source's pause would not end. */
static void check_replicas(struct shard *shard, struct slot_task *task) {
    if (task->state == SLOT_TASK_CONNECTING &&
        atomic_load(&shard->server->acking_replicas) <
            config_replication(shard->engine.config)->min_replicas_to_ack)
        slot_task_fail(task, "this node has fewer working replicas than min-replicas-to-ack");
}

/* Closes the connections. Once nothing is in flight, frees the importer and returns true. */
static bool try_end_import(struct shard *shard, struct slot_importer *importer, bool is_idle) {
    for (int i = 0; i < SLOT_IMPORT_CHANNELS; i++) {
        if (importer->sockets[i].outbound != NULL)
            outbound_close(importer->sockets[i].outbound);
        importer->sockets[i].outbound = NULL;
    }
    if (!is_idle || importer->is_presizing || !link_is_empty(&importer->set.all))
        return false;
    if (!importer->has_claimed) /* I2 */
        slot_trim__update(shard, NULL, &importer->import.task->slots);
    if (importer->has_claimed || importer->import.is_permanent)
        shard->migration->tasks->retry_at_ms = 0;
    conn_free(importer->conn);
    slot_import_deinit(&importer->import);
    mem_free(importer);
    return true;
}

bool slot_importer__run(struct shard *shard, struct slot_importer *importer) {
    struct slot_tasks *tasks = shard->migration->tasks;
    struct slot_import *import = &importer->import;
    bool is_idle = collect_replies(importer);
    if (import->has_everything && is_idle && import->task->state < SLOT_TASK_TAKEOVER &&
        gate_check(shard, GATE_FOR_IMPORT, CMD_WRITE, NULL) == GATE_RUN)
        claim(shard, importer);
    check_replicas(shard, import->task);
    import->has_progress |= !importer->is_prepared;
    importer->is_prepared |= tasks->pending_updates == 0 && !tasks->is_trimming;
    if (importer->is_prepared)
        slot_import_poll(import, shard->engine.config, migration__now_ms(shard));
    if (slot_task_has_ended(import->task))
        return try_end_import(shard, importer, is_idle);
    run_socket(shard, importer, &importer->sockets[SLOT_IMPORT_MAIN], STREAM_BUFFER_BYTES);
    run_socket(shard, importer, &importer->sockets[SLOT_IMPORT_SNAPSHOT], SNAPSHOT_BUFFER_BYTES);
    outbound_flush(&importer->set);
    if (routable_input(shard, importer) != NULL && !eviction_is_behind(memory_limits_of(shard, 0)))
        migration__wake(shard);
    return false;
}
