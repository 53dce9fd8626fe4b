/* slot_exporter.c: the source's side of a slot migration. It sends the snapshot and the later writes to the
 * destination, and pauses writes for the handoff.
 *
 * The destination opens two ordinary client connections, called *channels*: one for the snapshot, and the main one for
 * the later writes and its acknowledgements. The data comes from replication, through repl_export.h.
 *
 *   I1  The channels stay on their shards, while the exporter runs on shard 0. An output message names a connection by
 *       its ID. It waits on that shard until its data has been passed to the socket or the connection is gone, and then
 *       returns. The exporter sends more data only after that.
 *   I2  After STREAM-EOF the destination may claim the slots, whatever happens to the connections or to this node. So
 *       it is sent only when the pause is confirmed in the slot record. From then on, slot_pause.c ends the pause.
 *   I3  Each shard writes the `key_counts` of its own slots. Meanwhile the counting is pending on the snapshot channel,
 *       so nothing is sent there.
 *
 * The snapshot takes turns with saves, AOF rewrites and full syncs. It starts a replication backlog, even on a node
 * without replicas. */
#include "cluster/migration/slot_export.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/command/command_names.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/replication.h"
#include "core/exec/hidden_slots.h"
#include "core/search/catalog/search_persist.h"
#include "shards/cluster/migration/slot_internal.h"
#include "shards/replication/primary/repl_export.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/injected_bugs.h"

/* A script that was admitted before the pause may run as a global transaction, which takes several steps. Each pass of
 * advance_handoff lets it advance by one. A retry that begins later waits for the pause (txn_retry.h). */
enum { HANDOFF_PASSES = 3, PROBE_MS = 100, KEEPALIVE_MS = 1000 };

struct export_channel {
    uint64_t conn_id; /* 0: not connected yet */
    unsigned home;    /* the shard of the connection */
    unsigned pending; /* output messages that have not returned yet */
    int64_t sent_ms;
    bool is_closed;
};

struct output {
    struct message message;
    struct link link;
    struct export_channel *channel; /* the connection's shard may read only conn_id and `home` */
    struct buf data;
    bool is_closed; /* on the way out: close the connection; on the way back: it is closed */
};

struct slot_exporter {
    struct slot_task *task;
    struct export_channel main, snapshot;
    struct repl_export *source;
    size_t *key_counts; /* by slot; NULL once sent */
    struct buf indexes; /* the commands that create the search indexes of the snapshot; empty once sent */
    struct slot_export_snapshot converter;
    struct repl_stream stream;
    int64_t sent_bytes, acked_bytes; /* on the main channel; -1: no acknowledgement yet */
    bool has_new_ack;
    enum repl_level level; /* of the destination */
    int64_t state_ms;      /* when the current wait began */
    int64_t ack_ms;        /* when the destination last made progress, for repl-timeout */
    struct key_pause pause;
    unsigned handoff_steps;
    uint64_t pause_revision; /* of the slot record, from the pause until STREAM-EOF; otherwise 0 */
};

/* ---- output (I1) ---- */

static void on_returned(struct shard *shard, struct message *message) {
    struct output *output = CONTAINER_OF(message, struct output, message);
    output->channel->pending--;
    output->channel->is_closed |= output->is_closed;
    buf_deinit(&output->data);
    mem_free(output);
    migration__wake(shard);
}

static void on_output(struct shard *shard, struct message *message) {
    struct output *output = CONTAINER_OF(message, struct output, message);
    struct conn *conn = shard_find_conn(shard, output->channel->conn_id);
    if (conn != NULL && output->data.len != 0)
        conn_push(conn, buf_bytes(&output->data));
    link_push_back(&shard->migration->outputs, &output->link);
    migration__wake(shard);
}

void slot_exporter__run_outputs(struct shard *shard) {
    struct link *outputs = &shard->migration->outputs;
    for (struct link *node = outputs->prev, *older; node != outputs; node = older) {
        struct output *output = CONTAINER_OF(node, struct output, link);
        struct conn *conn = shard_find_conn(shard, output->channel->conn_id);
        older = node->prev;
        if (conn != NULL && output->is_closed)
            conn_close(conn, CONN_CLOSED_BY_KILL);
        else if (conn != NULL && conn->out.len + conn->waiting.bytes + conn->order.stored_bytes != 0)
            continue;
        output->is_closed |= conn == NULL;
        output->message.run = on_returned;
        link_remove(node);
        shard_send(shard, 0, &output->message);
    }
}

/* Takes the data and sends it on the channel. An empty message only checks that the connection exists, or closes it. */
static void send_output(struct shard *shard, struct export_channel *channel, struct buf data) {
    struct output *output = mem_alloc(sizeof *output);
    *output = (struct output){
        .message.run = on_output, .channel = channel, .data = data, .is_closed = channel->is_closed};
    channel->pending++;
    channel->sent_ms = migration__now_ms(shard);
    shard_send(shard, channel->home, &output->message);
}

/* Closes the channel. Returns true once no message refers to it any more. */
static bool close_channel(struct shard *shard, struct export_channel *channel) {
    if (channel->conn_id != 0 && !channel->is_closed) {
        channel->is_closed = true;
        send_output(shard, channel, (struct buf){0});
    }
    return channel->pending == 0;
}

/* ---- the destination's requests ---- */

static bool export_has_key(const struct key_pause *pause, struct bytes key, [[maybe_unused]] uint64_t hash) {
    return slot_set_has(&CONTAINER_OF(pause, const struct slot_exporter, pause)->task->slots,
                        keyhash_slot(key));
}

static struct export_channel channel_of(const struct request *request) {
    return (struct export_channel){.conn_id = request->to.conn->id, .home = request->to.coordinator};
}

static enum repl_level find_peer_level(const struct config *config, const struct slot_peer *peer) {
    if (peer->is_basalt)
        return REPL_LEVEL_BASALT;
    return config_replication(config)->repl_redis8_version == REPL_VERSION_8_12 ? REPL_LEVEL_REDIS_8_12
                                                                                : REPL_LEVEL_REDIS_8;
}

struct slot_exporter *slot_exporter__new(const struct config *config, struct slot_task *task,
                                         const struct request *request) {
    struct slot_exporter *exporter = mem_alloc(sizeof *exporter);
    *exporter =
        (struct slot_exporter){.task = task,
                               .main = channel_of(request),
                               .level = find_peer_level(config, shard_conn_of(request->to.conn)->slot_peer),
                               .acked_bytes = -1,
                               .pause = {.has_key = export_has_key, .has_slots = true},
                               .has_new_ack = true};
    repl_stream_init(&exporter->stream);
    return exporter;
}

void slot_exporter__attach(struct slot_exporter *exporter, const struct request *request) {
    exporter->snapshot = channel_of(request);
    exporter->task->state = SLOT_TASK_SEND_BULK_AND_STREAM;
}

void slot_exporter__acknowledge(struct slot_exporter *exporter, const struct request *request,
                                int64_t offset) {
    if (request->to.conn->id != exporter->main.conn_id || offset < exporter->acked_bytes)
        return;
    exporter->acked_bytes = offset;
    exporter->has_new_ack = true;
}

bool slot_exporter__is_connected(const struct slot_exporter *exporter) {
    return !exporter->main.is_closed;
}

/* ---- sending ---- */

static void set_state(struct shard *shard, struct slot_exporter *exporter, enum slot_task_state state) {
    exporter->task->state = state;
    exporter->state_ms = migration__now_ms(shard);
}

static void count_keys(struct shard *shard, const void *input, [[maybe_unused]] void *result) {
    const struct slot_exporter *exporter = input;
    SLOT_SET_EACH(slot, &exporter->task->slots) {
        if (shard_of_slot(shard->server, slot) == shard->index) /* I3 */
            exporter->key_counts[slot] = hidden_slots_visible_in_slot(&shard->engine, slot);
    }
}

static void on_counted(struct shard *shard, struct scatter_gather *gather,
                       [[maybe_unused]] struct resp_out *out) {
    struct slot_exporter *exporter = scatter_gather_input(gather);
    exporter->snapshot.pending--;
    migration__wake(shard);
}

static void put_definition(void *out, const struct command *command, int argc, const struct bytes *argv) {
    resp_array(out, (size_t)argc);
    for (int i = 0; i < argc; i++)
        resp_bulk(out, i == 0 ? command_names_propagated(command) : argv[i]);
}

/* Writes the commands that create the search indexes, at the snapshot's point in time. The later writes must not repeat
 * a change that these commands contain, because a name may have become an alias of another index since. */
static void describe_indexes(struct shard *shard, void *commands) {
    for (const struct search_definition *d = NULL; (d = search_definitions_next(&shard->engine, d)) != NULL;)
        search_definitions_describe(d, put_definition, &(struct resp_out){.buf = commands, .proto = 2});
}

/* Replaces describe_indexes for a Basalt destination. That node gets all later changes directly,
 * but it may have joined a moment ago, and is perhaps about to take the last slots of the only
 * node that has the definitions. */
static void offer_indexes(struct shard *shard, void *commands) {
    struct search_state state = search_definitions_state(&shard->engine);
    struct resp_out out = {.buf = commands, .proto = 2};
    struct buf image = {0};
    if (state.revision == 0 && state.count == 0)
        return;
    search_persist_save(&shard->engine, &image);
    resp_array(&out, 3);
    resp_bulk(&out, BYTES_LIT("CLUSTER"));
    resp_bulk(&out, BYTES_LIT("INDEXOFFER"));
    resp_bulk(&out, buf_bytes(&image));
    buf_deinit(&image);
}

static void begin_snapshot(struct shard *shard, struct slot_exporter *exporter) {
    static const struct scatter_gather_ops ops = {.collect = count_keys, .finish = on_counted};
    void (*put_indexes)(struct shard *shard, void *commands) =
        repl_level_is_basalt(exporter->level) ? offer_indexes : describe_indexes;
    exporter->source =
        repl_export_open(shard, &exporter->task->slots, exporter->level, put_indexes, &exporter->indexes);
    exporter->key_counts = mem_zalloc(KEYHASH_SLOT_COUNT * sizeof *exporter->key_counts);
    exporter->snapshot.pending++;
    scatter_gather_start_silent(shard, &ops, exporter);
}

/* Checks that the destination knows all these commands. Redis skips a command that it lacks or has under another name,
 * and would take over the slots without those keys. If the check fails, this function frees the commands, fails the
 * task and returns false. The source then keeps the slots, and the error names the command. */
static bool check_commands(const struct shard *shard, struct slot_exporter *exporter, struct buf *commands) {
    const char *why;
    if (exporter->level == REPL_LEVEL_BASALT)
        return true;
    const struct command *unknown =
        slot_export_find_unknown(&shard->engine, exporter->level, buf_bytes(commands), &why);
    if (unknown == NULL)
        return true;
    slot_task_fail(exporter->task, "the destination may not know '%s', %s", unknown->fullname, why);
    buf_deinit(commands);
    return false;
}

static void send_snapshot(struct shard *shard, struct slot_exporter *exporter) {
    struct buf out = {0};
    if (exporter->key_counts != NULL)
        slot_export_put_counts(exporter->key_counts, &out);
    mem_free(exporter->key_counts);
    exporter->key_counts = NULL;
    bool is_complete = repl_export_read_snapshot(shard, exporter->source, &exporter->converter.input);
    buf_put_bytes(&out, buf_bytes(&exporter->indexes));
    buf_deinit(&exporter->indexes);
    slot_export_convert(&exporter->converter, is_complete, &out);
    if (!check_commands(shard, exporter, &out))
        return;
    exporter->ack_ms = migration__now_ms(shard); /* the destination need not acknowledge the snapshot */
    if (out.len == 0 && exporter->ack_ms - exporter->snapshot.sent_ms >= KEEPALIVE_MS)
        BUF_PUT_LIT(&out, "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n");
    if (out.len != 0)
        send_output(shard, &exporter->snapshot, out);
    else
        buf_deinit(&out);
    if (is_complete)
        set_state(shard, exporter, SLOT_TASK_SEND_STREAM);
}

/* Takes one step of the handoff. A pass has two steps: sending the pause through every shard's inbox, and merging the
 * shards' replication logs. Returns true when every write to the slots is in the stream. */
static bool advance_handoff(struct shard *shard, struct slot_exporter *exporter) {
    if (exporter->pause.is_changing || !repl_export_is_collected(shard, exporter->source))
        return false;
    if (exporter->handoff_steps == 2 * HANDOFF_PASSES)
        return true;
    if (exporter->handoff_steps++ % 2 == 0)
        key_pause_set(shard, &exporter->pause, true);
    else
        repl_export_collect(shard, exporter->source);
    return false;
}

/* Puts the pause into the slot record, and returns true once that is confirmed (I2). The confirmation also shows that
 * this node has every acknowledged write, and that the replicas have all writes that it has exported. */
static bool confirm_pause(struct shard *shard, struct slot_exporter *exporter) {
    struct slot_task *task = exporter->task;
    if (INJECTED(EXPORT_UNCHECKED))
        return true;
    if (exporter->pause_revision == 0)
        exporter->pause_revision =
            slot_tasks__change(shard, (struct slot_change){SLOT_CHANGE_PAUSE, &task->slots, task->dest,
                                                           repl_level_is_basalt(exporter->level)});
    if (exporter->pause_revision == 0)
        slot_task_fail(task, "the slots have changed their owner or state");
    return exporter->pause_revision != 0 && shard->migration->tasks->confirmed >= exporter->pause_revision;
}

static void send_stream(struct shard *shard, struct slot_exporter *exporter) {
    struct slot_task *task = exporter->task;
    struct buf piece = {0}, out = {0};
    bool is_current = exporter->source != NULL && repl_export_read_stream(shard, exporter->source, &piece);
    repl_stream_feed(&exporter->stream, buf_bytes(&piece));
    buf_deinit(&piece);
    slot_export_filter(&shard->engine, &exporter->stream, &task->slots,
                       !repl_level_is_basalt(exporter->level), &out);
    if (repl_level_is_basalt(exporter->level)) /* it may have other new names */
        repl_stream_translate(&shard->engine, REPL_NAMES_PEER_SAME, &out, 0);
    if (!check_commands(shard, exporter, &out))
        return;
    exporter->sent_bytes += (int64_t)out.len;
    if (task->state == SLOT_TASK_SEND_STREAM && is_current && exporter->acked_bytes >= 0 &&
        exporter->sent_bytes - exporter->acked_bytes <=
            (int64_t)config_cluster(shard->engine.config)->cluster_slot_migration_handoff_max_lag_bytes)
        set_state(shard, exporter, SLOT_TASK_HANDOFF);
    if (task->state == SLOT_TASK_HANDOFF && advance_handoff(shard, exporter) && is_current &&
        confirm_pause(shard, exporter)) {
        exporter->pause_revision = 0;
        slot_task_put_command(&out, "STREAM-EOF", 0);
        task->state = SLOT_TASK_STREAM_EOF;
    }
    if (out.len != 0 || migration__now_ms(shard) - exporter->main.sent_ms >= PROBE_MS)
        send_output(shard, &exporter->main, out);
}

/* ---- the attempt ---- */

/* Returns the reason why the attempt must fail, or NULL. */
static const char *find_fault(const struct shard *shard, const struct slot_exporter *exporter) {
    const struct config *config = shard->engine.config;
    enum slot_task_state state = exporter->task->state;
    int64_t now_ms = migration__now_ms(shard), waited_ms = now_ms - exporter->state_ms;
    if (state >= SLOT_TASK_STREAM_EOF) /* I2 */
        return NULL;
    if (state == SLOT_TASK_HANDOFF &&
        waited_ms > config_cluster(config)->cluster_slot_migration_write_pause_timeout)
        return "the hand-over was not ready within cluster-slot-migration-write-pause-timeout";
    if (exporter->main.is_closed || (exporter->snapshot.is_closed && state == SLOT_TASK_SEND_BULK_AND_STREAM))
        return "the destination closed the connection";
    if ((now_ms - exporter->ack_ms) / MS_PER_S > config_replication(config)->repl_timeout)
        return "no progress within repl-timeout";
    if (state == SLOT_TASK_SEND_STREAM &&
        waited_ms > config_cluster(config)->cluster_slot_migration_sync_buffer_drain_timeout)
        return "the destination did not catch up within cluster-slot-migration-sync-buffer-drain-timeout";
    return exporter->source == NULL ? NULL : repl_export_find_fault(shard, exporter->source);
}

/* Closes the channels and ends the pause. Once nothing is in flight, frees the exporter and returns true. */
static bool try_end_export(struct shard *shard, struct slot_exporter *exporter) {
    bool is_closed = close_channel(shard, &exporter->main);
    is_closed &= close_channel(shard, &exporter->snapshot);
    if (exporter->pause_revision != 0) /* the destination has not got STREAM-EOF */
        (void)slot_tasks__change(shard, (struct slot_change){.kind = SLOT_CHANGE_RESUME});
    exporter->pause_revision = 0;
    if (exporter->pause.is_on && !exporter->pause.is_changing) {
        exporter->task->write_pause_ms = migration__now_ms(shard) - exporter->state_ms;
        key_pause_set(shard, &exporter->pause, false); /* reaches each shard after the new view */
    }
    if (!is_closed || exporter->pause.is_changing || exporter->source != NULL)
        return false;
    buf_deinit(&exporter->indexes);
    buf_deinit(&exporter->converter.input);
    repl_stream_deinit(&exporter->stream);
    mem_free(exporter->key_counts);
    mem_free(exporter);
    return true;
}

bool slot_exporter__run(struct shard *shard, struct slot_exporter *exporter) {
    struct slot_task *task = exporter->task;
    if (exporter->has_new_ack)
        exporter->ack_ms = migration__now_ms(shard);
    exporter->has_new_ack = false;
    if (task->state == SLOT_TASK_SEND_BULK_AND_STREAM && exporter->source == NULL)
        begin_snapshot(shard, exporter);
    const char *fault = find_fault(shard, exporter);
    if (fault != NULL)
        slot_task_fail(task, "%s", fault);
    if (task->state == SLOT_TASK_SEND_BULK_AND_STREAM && exporter->snapshot.pending == 0)
        send_snapshot(shard, exporter);
    if (task->state < SLOT_TASK_STREAM_EOF && exporter->main.pending == 0)
        send_stream(shard, exporter);
    else if (task->state == SLOT_TASK_STREAM_EOF && exporter->main.pending == 0 &&
             !exporter->main.is_closed && migration__now_ms(shard) - exporter->main.sent_ms >= PROBE_MS)
        send_output(shard, &exporter->main, (struct buf){0});
    if (task->state >= SLOT_TASK_STREAM_EOF && exporter->source != NULL &&
        repl_export_close(shard, exporter->source))
        exporter->source = NULL;
    return slot_task_has_ended(task) && try_end_export(shard, exporter);
}

bool slot_exporter__is_stalled(struct shard *shard, const struct slot_exporter *exporter) {
    return !exporter->has_new_ack && migration__now_ms(shard) - exporter->ack_ms >
                                         config_cluster(shard->engine.config)->cluster_node_timeout;
}
