/* replica_link.c: the connection to the primary: connecting, the handshake, acknowledgements and timeouts.
 *
 * A link can break at any moment, while its commands are still running on other shards or its snapshot is being loaded.
 * The next PSYNC must nevertheless name exactly the data that is here. So a link is not down when its socket closes,
 * but only when all its work has ended. replica_state.c has the transitions.
 *
 * Example: the link breaks at offset 1,000, while commands of 300 bytes are on their way to other shards. It stays
 * CLOSING until they have been answered and the offset is 1,300. The next link then asks for byte 1,301.
 *
 *   I1  Socket callbacks only buffer, because they also run inside a busy script.
 *   I2  A link is DOWN only when all its work has finished.
 *   I3  After a failed command the data matches no offset, since later commands may have run. The history is dropped.
 *   I4  Failures that can repeat delay the next link, so that the primary does not take snapshots in a loop.
 *   I5  While rounds run, only their progress counts as input, so a stalled shard stream looks like a stalled link.
 *
 * The delay of I4 starts at one second and doubles up to a minute, or up to ten times the duration of the last full
 * sync. A link that lasts that long resets it, and so does REPLICAOF. A lost connection is retried within a second,
 * because it usually resumes without a snapshot. A replica announces the newest version of Valkey, which would
 * otherwise end a sync at the first newer value and say why only in its own log. It does not announce `capa
 * inband-repl`.
 *
 * A replica that is held up reads about 4 MiB ahead on the standard stream, and 8 MiB on shard streams. */
#include "shards/replication/replica/replica_link.h"

#include "cluster/replication/repl_cut.h"
#include "cluster/replication/repl_merge.h"
#include "cluster/replication/repl_replica.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/replication.h"
#include "shards/replication/history/repl_counters.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/replica/replica_apply.h"
#include "shards/replication/replica/replica_load.h"
#include "shards/replication/replica/replica_policy.h"
#include "shards/replication/replica/replica_rounds.h"
#include "shards/replication/replica/replica_route.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/replica/replica_streams.h"
#include "shards/request/gate/gate.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/health/health.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/persistence/aof_epoch.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/recovery/loading.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

enum {
    RETRY_MS = 1000,
    BACKOFF_MS_MAX = 60 * MS_PER_S,
    BACKOFF_SYNCS = 10,          /* the delay may also grow to this multiple of a full sync's duration */
    SYNC_LOOP_COUNT = 3,         /* this many full syncs in a row that do not last are a loop */
    DECOMPRESS_WORK = 256 << 10, /* per iteration */
    ACK_MS = 1000,
    DRAIN_QUIET_POLLS = 4,
    READ_AHEAD_BYTES = 4 << 20,
    /* While a shard of the primary is busy, the others write up to 64 MiB that no round refers to yet. */
    STREAMS_READ_AHEAD_BYTES = 128 << 20,
    STREAMS_CONNECT_MS = 3 * MS_PER_S,
    TRANSFER_READ_AHEAD_BYTES = 1 << 20, /* the old data still takes its memory */
    TRANSFER_RECEIVE_BYTES =
        512 << 10, /* or a fast primary fills all receive buffers before a pause applies */
    BUFFER_DATA_DIVISOR = 16,
    BUFFER_TRIAL_MS =
        10 * MS_PER_S, /* a link that lasts this long was not dropped for lagging during its load */
};

/* True from the last byte of the RDB file until it is loaded. */
static bool is_buffering(const struct replica *replica) {
    return replica->state == REPLICA_LINK_SYNC && replica->handshake.state == REPL_HANDSHAKE_DONE;
}

static size_t unread_bytes(const struct replica *replica) {
    return repl_stream_unread(&replica->stream).len + repl_compressed_bytes(&replica->compressed);
}

/* True if nothing more can be done with what has arrived. */
static bool needs_input(const struct replica *replica) {
    return replica->stream.is_starved && !repl_compressed_has_work(&replica->compressed);
}

size_t replica_link_buffered_bytes(const struct replica *replica) {
    size_t bytes = is_buffering(replica) ? unread_bytes(replica) : 0;
    bool has_streams = replica->state == REPLICA_LINK_SYNC && replica->streams != NULL;
    return bytes + (has_streams ? replica_streams_buffered_bytes(replica->streams) : 0);
}

/* The primary holds the rest of the stream. The default is small, unless that has cost the last link. */
static uint64_t buffer_limit(const struct server *server) {
    const struct replica *replica = server->repl.replica;
    if (config_replication(server->config)->replica_full_sync_buffer_limit != 0)
        return config_replication(server->config)->replica_full_sync_buffer_limit;
    uint64_t hard =
        config_clients(server->config)->client_output_buffer_limit.of[CONFIG_CLASS_REPLICA].hard_bytes;
    uint64_t large = hard != 0 ? hard : UINT64_MAX, file_bytes = (uint64_t)replica->handshake.read_bytes;
    uint64_t small = MAX_OF(file_bytes, replica->old_data_bytes) / BUFFER_DATA_DIVISOR;
    small = MAX_OF(small, TRANSFER_READ_AHEAD_BYTES);
    return replica->buffer == REPLICA_BUFFER_LARGE || large < small ? large : small;
}

static bool is_input_full(const struct server *server) {
    const struct replica *replica = server->repl.replica;
    size_t bytes = unread_bytes(replica);
    if (replica->state != REPLICA_LINK_SYNC)
        return bytes >= READ_AHEAD_BYTES && replica->input != REPLICA_INPUT_DRAINING;
    return bytes >= (is_buffering(replica) ? buffer_limit(server) : TRANSFER_READ_AHEAD_BYTES);
}

static void note_buffered(struct replica *replica) {
    size_t bytes = replica_link_buffered_bytes(replica);
    replica->buffered_peak_bytes = MAX_OF(replica->buffered_peak_bytes, bytes);
}

static void note_buffer_full(struct replica *replica) {
    if (replica->buffer == REPLICA_BUFFER_SMALL)
        replica->buffer = REPLICA_BUFFER_FILLED;
}

static void on_data(void *ctx, struct bytes data) {
    struct shard *shard = ctx;
    struct replica *replica = shard->server->repl.replica;
    repl_compressed_feed(&replica->compressed, &replica->stream, data); /* I1 */
    if (!replica_rounds__are_started(replica->rounds))
        replica->last_input_ms = repl_now_ms(shard); /* I5 */
    replica->quiet_polls = 0;
    server_counters(shard->server)[COUNTER_repl_input_bytes] += data.len;
    note_buffered(replica);
    if (is_input_full(shard->server)) {
        outbound_set_paused(replica->socket, true);
        if (is_buffering(replica))
            note_buffer_full(replica);
    }
    if (replica->state != REPLICA_LINK_UP)
        outbound_limit_receive(replica->socket, TRANSFER_RECEIVE_BYTES);
}

static void on_end(void *ctx) {
    const struct shard *shard = ctx;
    replica_set_input(shard->server->repl.replica, REPLICA_INPUT_ENDED);
}

void replica_link_init(struct shard *shard, const struct replica_events *events) {
    static const struct outbound_ops ops = {.on_data = on_data, .on_end = on_end};
    struct replica_shard *local = shard->as_replica = mem_zalloc_aligned(sizeof *local, CACHE_LINE_BYTES);
    local->events = events;
    link_init_head(&local->streams);
    resp_parser_init(&local->router.parser);
    replica_log__init(shard);
    if (shard->index != 0)
        return;
    struct replica *replica = mem_zalloc_aligned(sizeof *replica, CACHE_LINE_BYTES);
    replica->sockets.ops = &ops;
    link_init_head(&replica->sockets.all);
    resolver_init(&replica->resolver, shard);
    repl_stream_init(&replica->stream);
    shard->server->repl.replica = replica;
}

void replica_link_deinit(struct shard *shard) {
    replica_route__deinit(&shard->as_replica->router);
    replica_log__deinit(shard);
    mem_free(shard->as_replica);
    if (shard->index != 0)
        return;
    struct replica *replica = shard->server->repl.replica;
    resolver_deinit(&replica->resolver);
    repl_compressed_deinit(&replica->compressed);
    repl_stream_deinit(&replica->stream);
    replica_unapplied_clear(&replica->unapplied);
    mem_free(replica);
}

bool replica_link_has_failed(const struct replica *replica) {
    return replica->target == REPLICA_TARGET_STOPPED || replica->stream.error[0] != '\0' ||
           (replica->state == REPLICA_LINK_DOWN && replica->failures != 0);
}

void replica_link__report(struct shard *shard, const char *reason) {
    struct replica *replica = shard->server->repl.replica;
    char text[sizeof replica->error] = "";
    for (size_t i = 0; reason[i] != '\0' && i + 1 < sizeof text; i++)
        text[i] = isprint((unsigned char)reason[i]) ? reason[i] : '?';
    if (strcmp(text, replica->error) != 0)
        logger_log_detail(&shard->server->logger, LOGLEVEL_WARNING, text, "The link to primary %s:%d is down",
                          replica_peer_host(replica), replica_peer_port(replica));
    memcpy(replica->error, text, sizeof text);
    shard->as_replica->events->on_link_error(shard, text);
}

/* Takes `data`. */
static void send_data(struct replica *replica, struct buf *data) {
    if (replica->socket != NULL)
        outbound_write(replica->socket, buf_bytes(data));
    buf_deinit(data);
}

/* ---- opening and closing ---- */

static bool is_attempt_due(const struct shard *shard) {
    const struct replica *replica = shard->server->repl.replica;
    return replica->state == REPLICA_LINK_DOWN && !atomic_load(&shard->server->save->has_final) &&
           replica_peer_host(replica)[0] != '\0' && replica->target != REPLICA_TARGET_STOPPED &&
           repl_now_ms(shard) >= replica->connect_at_ms && !gate_is_loading(shard->server);
}

bool replica_link_connect(struct shard *shard) {
    struct server *server = shard->server;
    struct replica *replica = server->repl.replica;
    if (!is_attempt_due(shard))
        return false;
    if (repl_names_are_exchanged(&shard->engine)) {
        replica->connect_at_ms = repl_now_ms(shard) + RETRY_MS;
        replica_link__report(shard, REPL_NAMES_EXCHANGED_ERROR);
        return false;
    }
    replica->sockets.io = shard->io;
    replica->primary = peer_at(shard, PEER_PRIMARY, replica_peer_host(replica), replica_peer_port(replica));
    replica->socket = peer_connect(&replica->sockets, &replica->primary, &replica->resolver, shard);
    if (replica->socket == NULL && replica->resolver.pending == 0) {
        replica->connect_at_ms = repl_now_ms(shard) + RETRY_MS;
        replica_link__report(shard, replica->primary.target.addresses.count != 0
                                        ? "cannot connect"
                                        : "cannot resolve the hostname");
    }
    return replica->socket != NULL;
}

void replica_link_begin_handshake(struct shard *shard, struct repl_handshake_options *options) {
    const struct repl_history *history = shard->server->repl.history;
    struct replica *replica = shard->server->repl.replica;
    const struct config *config = options->config = shard->server->config;
    bool is_diskless = config_replication(config)->repl_diskless_load != REPL_DISKLESS_LOAD_DISABLED;
    struct buf out = {0};
    if (config_replication(config)->repl_shard_streams)
        options->streams = is_diskless ? REPL_STREAMS_DECODE_BLOCKS : REPL_STREAMS_STORE_BLOCKS;
    options->id = history->is_active ? history->id : NULL;
    options->offset = history->backlog.end;
    options->names_digest = repl_names_digest(&shard->engine);
    repl_handshake_init(&replica->handshake, options, &out);
    send_data(replica, &out);
    replica_set_state(replica, REPLICA_LINK_HANDSHAKE);
    replica->last_input_ms = replica->last_ack_ms = repl_now_ms(shard);
}

static int64_t backoff_ms_max(const struct replica *replica) {
    return MAX_OF(replica->sync_ms * BACKOFF_SYNCS, BACKOFF_MS_MAX);
}

/* Like replica_set_state, and notes how long the last state has lasted. */
static void enter_timed_state(struct shard *shard, enum replica_link_state state) {
    struct replica *replica = shard->server->repl.replica;
    int64_t now_ms = repl_now_ms(shard), lasted_ms = now_ms - replica->state_since_ms;
    if (replica->state == REPLICA_LINK_SYNC)
        replica->sync_ms = lasted_ms;
    if (replica->state == REPLICA_LINK_UP && lasted_ms >= backoff_ms_max(replica))
        replica->failures = replica->repeated_syncs = 0;
    if (replica->state == REPLICA_LINK_UP)
        replica->buffer = replica->buffer != REPLICA_BUFFER_SMALL && lasted_ms < BUFFER_TRIAL_MS
                              ? REPLICA_BUFFER_LARGE
                              : REPLICA_BUFFER_SMALL;
    replica_set_state(replica, state);
    replica->state_since_ms = now_ms;
}

/* `reason` may be NULL. */
static void close_link(struct shard *shard, const char *reason) {
    struct replica *replica = shard->server->repl.replica;
    if (replica->socket == NULL)
        return;
    if (replica->state == REPLICA_LINK_UP)
        replica->down_since_ms = repl_now_ms(shard);
    else
        replica->connect_at_ms = repl_now_ms(shard) + RETRY_MS;
    outbound_close(replica->socket);
    replica->socket = NULL;
    if (replica->streams != NULL)
        replica_streams__stop(shard, replica->streams, replica->has_stream_start);
    enter_timed_state(shard, REPLICA_LINK_CLOSING);
    shard->primary_conn = NULL;
    atomic_store(&shard->server->is_link_up, false);
    if (reason != NULL)
        replica_link__report(shard, reason);
}

/* I4 */
static void back_off(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    int64_t delay_ms = RETRY_MS;
    for (unsigned i = 0; i < replica->failures && delay_ms < backoff_ms_max(replica); i++)
        delay_ms *= 2;
    delay_ms = MIN_OF(delay_ms, backoff_ms_max(replica));
    replica->failures++;
    replica->connect_at_ms = repl_now_ms(shard) + delay_ms;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "Replication failure %u in a row: the next attempt to synchronize is in %" PRId64 " s",
               replica->failures, delay_ms / MS_PER_S);
}

/* I4. A primary that cannot write its snapshot, or drops a replica that lags, only closes the link. Returns true if the
 * next link must wait. It need not for Basalt, which does not fork. */
static bool check_sync_loop(struct shard *shard) {
    const struct replica *replica = shard->server->repl.replica;
    char text[2 * REPL_ERROR_SIZE];
    if (replica->repeated_syncs < SYNC_LOOP_COUNT || replica->handshake.state < REPL_HANDSHAKE_HEADER)
        return false;
    snprintf(text, sizeof text,
             "%s; %u full syncs in a row have not lasted: check the primary's log, its memory and its "
             "client-output-buffer-limit",
             replica->error, replica->repeated_syncs);
    replica_link__report(shard, text);
    return !replica->handshake.is_basalt;
}

static void free_streams(struct replica *replica) {
    replica_streams__free(replica->streams);
    replica->streams = NULL;
}

/* Rounds that were merged into the link's input come first, as far as they have not been applied. */
static void copy_from_streams(const struct server *server, struct buf *out) {
    const struct replica *replica = server->repl.replica;
    int64_t offset = server->repl.history->backlog.end;
    unsigned count = replica->streams->count;
    if (offset < replica->merged_end)
        repl_stream_copy_writes(&replica->stream, server->repl.history->backlog.db, out);
    struct buf_span records[SHARDS_MAX];
    struct bytes deps[SHARDS_MAX];
    uint64_t starts[SHARDS_MAX];
    for (unsigned i = 0; i < count; i++) {
        const struct replica_stream *stream = &replica->streams->items[i];
        records[i] = repl_frames_records(&stream->frames);
        deps[i] = repl_deps_get_all(&stream->frames.deps);
        starts[i] = stream->taken_bytes;
    }
    repl_cut_to_prefix(records, count, starts, deps);
    repl_cut(records, count);
    (void)repl_merge(repl_sink_of_buf(out), records, count, REPL_DB_UNKNOWN);
}

/* Without the start of the streams, the link's input directly follows the offset, unless a round was lost. It may
 * repeat unapplied writes of an earlier link, whose other writes then follow it. */
static void keep_unapplied(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    const struct repl_backlog *backlog = &shard->server->repl.history->backlog;
    struct buf commands = {0};
    if (replica->has_stream_start)
        copy_from_streams(shard->server, &commands);
    else if (replica->fault == REPLICA_FAULT_NONE)
        repl_stream_copy_writes(&replica->stream, backlog->db, &commands);
    repl_stream_translate(&shard->engine, repl_handshake_writer(&replica->handshake), &commands, 0);
    replica_unapplied_take(&replica->unapplied, &commands, backlog->end);
}

/* I2 */
static void finish_closing(struct shard *shard) {
    struct server *server = shard->server;
    struct replica *replica = server->repl.replica;
    bool has_failed = replica->stream.error[0] != '\0';
    bool may_repeat = has_failed || replica->stream.is_corrupt || replica->fault == REPLICA_FAULT_SYNC ||
                      replica->fault == REPLICA_FAULT_MALFORMED_ROUND;
    if (has_failed || (replica->stream.is_corrupt && replica->compressed.has_unverified_output))
        replica_set_data(replica, replica_is_emptied(replica) ? REPLICA_DATA_LOST : REPLICA_DATA_DIVERGED);
    if (has_failed) {
        repl_history_add_apply_errors(server, 1);
        replica_link__report(shard, replica->stream.error);
    }
    bool is_propagation_error = has_failed && !replica_policy__is_flash_failure(replica->stream.error);
    if (is_propagation_error)
        replica_policy__exit_if_configured(server);
    if (is_propagation_error && replica->target == REPLICA_TARGET_CURRENT &&
        config_replication(server->config)->propagation_error_behavior == PROPAGATION_ERROR_STOP) {
        replica_set_target(replica, REPLICA_TARGET_STOPPED);
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Replication has stopped. Remove the cause, then repeat %s to start a full sync.",
                   server->gossip ? "CLUSTER REPLICATE" : "REPLICAOF");
    }
    if (replica->target == REPLICA_TARGET_CURRENT && (may_repeat || check_sync_loop(shard)))
        back_off(shard);
    if (has_failed || replica->stream.is_corrupt) { /* I3 */
        shard->as_replica->events->on_history_lost(shard, "this server needs a full sync itself");
        repl_history_vary_id(server->repl.history);
        replica_unapplied_clear(&replica->unapplied);
    }
    if (replica->conn != NULL && server->repl.history->is_active)
        keep_unapplied(shard);
    if (replica->conn != NULL)
        replica_apply__check_keys(shard);
    if (replica->streams != NULL)
        free_streams(replica);
    replica->has_stream_start = false;
    replica->merged_end = 0;
    if (replica->conn != NULL)
        replica_apply__end(shard);
    repl_handshake_deinit(&replica->handshake);
    repl_compressed_deinit(&replica->compressed);
    repl_stream_deinit(&replica->stream);
    repl_stream_init(&replica->stream);
    replica_set_state(replica, REPLICA_LINK_DOWN);
    server->save->awaits_unapplied = false;
    rdb_save_start_pending(shard);
}

/* ---- a promotion ---- */

void replica_link_apply_unapplied(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    logger_log(&shard->server->logger, LOGLEVEL_NOTICE,
               "Applying %zu bytes of writes that the last primary had sent beyond offset %" PRId64,
               replica_unapplied_view(&replica->unapplied).len, shard->server->repl.history->backlog.end);
    repl_stream_feed(&replica->stream, replica_unapplied_view(&replica->unapplied));
    replica_unapplied_clear(&replica->unapplied);
    replica_set_state(replica, REPLICA_LINK_PROMOTING);
    replica_apply__begin(shard);
    repl_wake(shard);
}

static void maintain_promotion(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    if (replica->stream.is_starved || replica->stream.is_corrupt || replica->stream.error[0] != '\0') {
        replica_set_state(replica, REPLICA_LINK_CLOSING);
        shard->primary_conn = NULL;
    } else if (replica_apply__can_route(shard)) {
        repl_wake(shard);
    }
}

/* ---- synchronizing ---- */

/* A proxy may send the streams' connections to another server, or a limit refuse them. The link works without them. */
static void await_streams(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    char reason[REPL_ERROR_SIZE] = "they were not accepted in time";
    struct buf out = {0};
    bool has_failed = repl_now_ms(shard) - replica->state_since_ms >= STREAMS_CONNECT_MS ||
                      replica_streams__find_error(replica->streams, reason);
    if (has_failed)
        replica_streams__stop(shard, replica->streams, false);
    if (has_failed ? !replica_streams__are_stopped(replica->streams)
                   : !replica_streams__are_ready(replica->streams))
        return;
    if (has_failed) {
        logger_log_detail(&shard->server->logger, LOGLEVEL_WARNING, reason,
                          "Replicating on one connection, because the shard streams have failed");
        free_streams(replica);
    }
    repl_handshake_end_streams(&replica->handshake, !has_failed, &out);
    send_data(replica, &out);
}

static void begin_stream(struct shard *shard, const char *how) {
    struct server *server = shard->server;
    struct replica *replica = server->repl.replica;
    replica->loaded_offset = replica->state == REPLICA_LINK_SYNC ? server->repl.history->backlog.end : -1;
    enter_timed_state(shard, REPLICA_LINK_UP);
    replica->error[0] = '\0';
    replica->stream.is_ack_due = replica->has_synced_keys = true;
    replica->has_former_data = false;
    replica->fsynced_offset = replica->acked_offset = -1;
    replica->oldest_fsync = replica->newest_fsync = (struct replica_fsync){0};
    replica_apply__begin(shard);
    server->save->awaits_unapplied = true;
    atomic_store(&server->is_link_up, true);
    logger_log(&server->logger, LOGLEVEL_NOTICE, "%s with primary %s:%d succeeded at offset %" PRId64, how,
               replica_peer_host(replica), replica_peer_port(replica), server->repl.history->backlog.end);
}

static void handle_event(struct shard *shard, enum repl_event event) {
    struct server *server = shard->server;
    struct replica *replica = server->repl.replica;
    const struct replica_events *events = shard->as_replica->events;
    const struct repl_handshake *h = &replica->handshake;
    switch (event) {
    case REPL_EVENT_STREAMS:
        peer_pin(&replica->primary, replica->socket);
        replica->streams = replica_streams__open(shard, h, &replica->primary);
        replica->state_since_ms = repl_now_ms(shard);
        break;
    case REPL_EVENT_CONTINUE:
        events->on_psync_accepted(shard, false);
        replica->repeated_syncs = 0;
        if (strcmp(h->id, server->repl.history->id) != 0) {
            replica_unapplied_clear(&replica->unapplied);
            repl_history_retire_id(server->repl.history);
            events->on_history_changed(shard, "the replication ID has changed");
        }
        memcpy(server->repl.history->id, h->id, sizeof h->id);
        replica->buffer = REPLICA_BUFFER_SMALL;
        loading_note_writer(server->loading, h->is_basalt, 0);
        begin_stream(shard, "Partial resynchronization");
        break;
    case REPL_EVENT_FULL_SYNC:
        events->on_psync_accepted(shard, true);
        enter_timed_state(shard, REPLICA_LINK_SYNC);
        replica->repeated_syncs = strcmp(h->id, replica->sync_id) == 0 ? replica->repeated_syncs + 1 : 1;
        memcpy(replica->sync_id, h->id, sizeof h->id);
        /* With another ID, lagging is not the cause of this full sync. */
        if (replica->buffer == REPLICA_BUFFER_FILLED || strcmp(h->id, server->repl.history->id) != 0)
            replica->buffer = REPLICA_BUFFER_SMALL;
        replica->old_data_bytes = eviction_published_bytes(server);
        replica_load__begin(shard);
        break;
    case REPL_EVENT_PAYLOAD: replica_load__append(replica->load, h->payload); break;
    case REPL_EVENT_ERROR:
        if (h->state == REPL_HANDSHAKE_PAYLOAD)
            replica_load__fail(shard, h->error);
        replica->has_former_data |= strstr(h->error, REPL_MAKES_WAY_ERROR) != NULL;
        close_link(shard, h->error);
        break;
    case REPL_EVENT_MORE: replica->stream.is_starved = true; break;
    case REPL_EVENT_PAYLOAD_END: replica->stream.is_ack_due = true; break;
    }
}

static void read_handshake(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    if (replica->socket != NULL && replica->handshake.state == REPL_HANDSHAKE_STREAMS)
        await_streams(shard);
    while (replica->socket != NULL && replica->handshake.state != REPL_HANDSHAKE_DONE &&
           replica->handshake.state != REPL_HANDSHAKE_STREAMS && !replica->stream.is_starved &&
           !(replica->load != NULL && replica_load__is_full(replica->load))) {
        struct bytes input = repl_stream_unread(&replica->stream), rest = input;
        struct buf out = {0};
        handle_event(shard, repl_handshake_read(&replica->handshake, &rest, &out));
        repl_stream_skip(&replica->stream, input.len - rest.len);
        if (replica->handshake.state == REPL_HANDSHAKE_DONE && replica->handshake.accepts_compression)
            repl_compressed_begin(&replica->compressed, &replica->stream);
        send_data(replica, &out);
    }
}

/* ---- an open link ---- */

/* Returns true if fsynced_offset has advanced. The oldest request is kept until it is durable, so that frequent ones
 * cannot postpone it. The newest is tracked beside it, so that it need not wait for a further fsync. */
static bool track_fsync(struct server *server, bool may_request) {
    struct replica *replica = server->repl.replica;
    struct replica_fsync *oldest = &replica->oldest_fsync, *newest = &replica->newest_fsync;
    if (!config_aof(server->config)->appendonly || !aof_rewrite_is_aof_loadable(server)) {
        *oldest = *newest = (struct replica_fsync){0};
        return false;
    }
    int64_t before = replica->fsynced_offset, offset = server->repl.history->backlog.end;
    if (before < replica->loaded_offset)
        replica->fsynced_offset = replica->loaded_offset;
    while (oldest->epoch != 0 && aof_epoch_is_durable(server, oldest->epoch)) {
        replica->fsynced_offset = oldest->offset;
        *oldest = *newest;
        *newest = (struct replica_fsync){0};
    }
    if (may_request && replica->fsynced_offset < offset && (oldest->epoch == 0 || oldest->offset < offset) &&
        (newest->epoch == 0 || newest->offset < offset))
        *(oldest->epoch == 0 ? oldest : newest) = (struct replica_fsync){offset, aof_epoch_request(server)};
    return replica->fsynced_offset != before;
}

/* A replica that has stopped applying is silent, so that its primary shows the lag and does not count it as good. */
static bool is_stuck(const struct server *server) {
    const struct replica *replica = server->repl.replica;
    return replica->acked_offset == server->repl.history->backlog.end &&
           ((replica->rounds != NULL && replica->last_input_ms <= replica->last_ack_ms) || /* I5 */
            (health_check(server).effects & HEALTH_STOPS_STREAM));
}

void replica_link_acknowledge(struct shard *shard, int64_t offset, bool asks_to_join) {
    struct replica *replica = shard->server->repl.replica;
    struct buf out = {0};
    enum repl_level oldest =
        repl_backlog_oldest_reader(&shard->server->repl.history->backlog, REPL_LEVEL_BASALT);
    struct repl_ack ack = {.applied = offset,
                           .fsynced = replica->fsynced_offset,
                           .asks_to_join = replica->handshake.is_basalt && asks_to_join,
                           .is_relaying = replica->handshake.is_basalt && oldest != REPL_LEVEL_BASALT};
    repl_handshake_put_ack(&out, &ack);
    send_data(replica, &out);
}

/* Returns true if the offset is to be acknowledged now. During a full sync, sends a sign of life instead. */
static bool prepare_ack(struct shard *shard, int64_t now_ms) {
    struct replica *replica = shard->server->repl.replica;
    struct buf out = {0};
    bool is_due = replica->stream.is_ack_due || now_ms - replica->last_ack_ms >= ACK_MS;
    bool is_up = replica->state == REPLICA_LINK_UP;
    if (outbound_has_queued(replica->socket) || (is_due && is_up && is_stuck(shard->server)))
        return false;
    is_due |= is_up && track_fsync(shard->server, is_due);
    if (!is_due || (!is_up && replica->state != REPLICA_LINK_SYNC))
        return false;
    replica->stream.is_ack_due = false;
    replica->last_ack_ms = now_ms;
    replica->acked_offset = shard->server->repl.history->backlog.end;
    if (is_up)
        return true;
    if (is_buffering(replica) &&
        replica->handshake.total_bytes < 0) /* confirms nothing, but starts the stream */
        repl_handshake_put_ack(&out, &(struct repl_ack){.applied = -1, .fsynced = -1});
    else
        buf_put_char(&out, '\n');
    send_data(replica, &out);
    return false;
}

static bool is_paused_by_client(const struct server *server) {
    return server->repl.replica->state == REPLICA_LINK_UP &&
           gate_check(server->shards[0], GATE_FOR_LAST_INPUT, CMD_WRITE, NULL) == GATE_WAIT;
}

/* `text` has room for REPL_ERROR_SIZE bytes. */
static const char *find_fault(const struct server *server, const char *objection, int64_t now_ms,
                              char *text) {
    const struct replica *replica = server->repl.replica;
    if (replica->stream.error[0] != '\0')
        return replica->stream.error;
    if (replica->stream.is_corrupt)
        return replica->compressed.decompressor.why[0] != '\0' ? replica->compressed.decompressor.why
                                                               : "protocol error in the replication stream";
    if (replica->conn != NULL && replica->conn->close_reason != CONN_OPEN)
        return "closed by CLIENT KILL";
    if (objection != NULL)
        return objection;
    if (replica->fault == REPLICA_FAULT_INCOMPLETE_ROUND || replica->fault == REPLICA_FAULT_MALFORMED_ROUND)
        return replica_streams__find_error(replica->streams, text) ? text
                                                                   : "a round does not match its descriptor";
    if (replica->load != NULL && replica_load__awaits_blocks(replica->load) &&
        replica_streams__find_error(replica->streams, text))
        return text;
    /* What has arrived is used first. CLIENT PAUSE may last long, so it is then kept as unapplied writes. */
    if (replica->handshake.state != REPL_HANDSHAKE_STREAMS &&
        (replica->rounds != NULL || (!needs_input(replica) && !is_paused_by_client(server))))
        return NULL;
    /* A primary that loses a stream closes the link, so the stream's error may be the cause. */
    if ((replica->state == REPLICA_LINK_UP || replica->input == REPLICA_INPUT_ENDED) &&
        replica->streams != NULL && replica_streams__find_error(replica->streams, text))
        return text;
    if (replica->input == REPLICA_INPUT_ENDED)
        return replica->handshake.state != REPL_HANDSHAKE_PING ? "connection lost"
               : outbound_was_connected(replica->socket)
                   ? "closed without a reply; check the port and tls-replication"
                   : "cannot connect";
    return (now_ms - replica->last_input_ms) / MS_PER_S > config_replication(server->config)->repl_timeout
               ? "no data within repl-timeout"
               : NULL;
}

/* A replica that is behind leaves the rest with its primary, as on the link. */
static void limit_streams(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    bool is_up = replica->state == REPLICA_LINK_UP;
    bool is_current = replica->has_stream_start && replica->stream.is_starved && replica->rounds == NULL;
    uint64_t bytes = !is_up       ? buffer_limit(shard->server)
                     : is_current ? STREAMS_READ_AHEAD_BYTES
                                  : 2 * READ_AHEAD_BYTES;
    if (replica_streams__limit(shard, replica->streams, bytes) && !is_up)
        note_buffer_full(replica);
    note_buffered(replica);
}

/* An unreadable value counts as a failed command, even if a client or a snapshot has met it. Without a link, this
 * server keeps its history, because it may have the best data that is left. */
static void check_flash(const struct server *server) {
    struct replica *replica = server->repl.replica;
    if (UNLIKELY(tier_health_get(server).needs_full_sync) && replica->state == REPLICA_LINK_UP &&
        replica->input == REPLICA_INPUT_OPEN && replica->stream.error[0] == '\0')
        snprintf(replica->stream.error, sizeof replica->stream.error, "a full sync is needed: IOERR %s",
                 err_text(ERR_FLASH));
}

bool replica_link_maintain(struct shard *shard, const char *objection) {
    struct replica *replica = shard->server->repl.replica;
    if (replica->socket == NULL)
        return false;
    int64_t now_ms = repl_now_ms(shard);
    char text[REPL_ERROR_SIZE];
    check_flash(shard->server);
    const char *fault = find_fault(shard->server, objection, now_ms, text);
    if (fault != NULL) {
        close_link(shard, fault);
        return false;
    }
    if (replica_rounds__are_started(replica->rounds)) /* I5 */
        replica->last_input_ms = MAX_OF(atomic_load(&replica->streams->progress_ms), replica->last_input_ms);
    else if (!replica->stream.is_starved && replica->input != REPLICA_INPUT_DRAINING)
        replica->last_input_ms = now_ms; /* the primary is not the one that is late */
    /* Only a socket that is read reports its end. */
    if (needs_input(replica) || !is_input_full(shard->server) || outbound_is_broken(replica->socket))
        outbound_set_paused(replica->socket, false);
    if (replica->streams != NULL)
        limit_streams(shard);
    bool is_ack_due = prepare_ack(shard, now_ms);
    if (replica_apply__can_route(shard))
        repl_wake(shard);
    return is_ack_due;
}

/* A replica that is far behind has stopped reading, so writes that the primary has acknowledged may wait in the socket.
 * If shard streams carry the writes, those are drained instead, after the link has closed. */
static void drain_and_close(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    int64_t now_ms = repl_now_ms(shard);
    if (replica->state == REPLICA_LINK_UP && replica->input == REPLICA_INPUT_OPEN &&
        !replica->has_stream_start && is_input_full(shard->server)) {
        replica_set_input(replica, REPLICA_INPUT_DRAINING);
        replica->draining_since_ms = replica->last_input_ms = now_ms;
        replica->quiet_polls = 0;
    }
    /* Silence counts only if the socket has been polled meanwhile, which a stall of this thread prevents. */
    bool is_quiet = ++replica->quiet_polls > DRAIN_QUIET_POLLS &&
                    now_ms - replica->last_input_ms >= REPLICA_DRAIN_QUIET_MS;
    if (replica->input != REPLICA_INPUT_DRAINING || is_quiet ||
        now_ms - replica->draining_since_ms >= REPLICA_DRAIN_MS_MAX)
        close_link(shard, NULL);
}

/* A link that is closing decompresses the rest, which a promotion needs as its unapplied writes. */
static bool must_decompress(const struct replica *replica) {
    size_t bytes = repl_stream_unread(&replica->stream).len;
    if (LIKELY(!repl_compressed_has_work(&replica->compressed)) || replica->conn == NULL)
        return false;
    return replica->state == REPLICA_LINK_UP ? replica->stream.is_starved || bytes < READ_AHEAD_BYTES
                                             : bytes < STREAMS_READ_AHEAD_BYTES;
}

void replica_link_receive(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    bool is_saving = !rdb_save_can_stop(shard->server); /* a final save needs the unapplied writes */
    if (replica->target == REPLICA_TARGET_CHANGED || replica->input == REPLICA_INPUT_DRAINING ||
        (is_saving && replica->state == REPLICA_LINK_UP))
        drain_and_close(shard);
    read_handshake(shard);
    enum replica_load_result result = replica->load ? replica_load__run(shard) : REPLICA_LOAD_PENDING;
    if (result == REPLICA_LOAD_FAILED)
        close_link(shard, NULL);
    else if (result == REPLICA_LOAD_DONE && replica->socket != NULL)
        begin_stream(shard, "Full sync");
    if (must_decompress(replica)) {
        repl_compressed_run(&replica->compressed, &replica->stream, BUDGET_FIXED(DECOMPRESS_WORK));
        repl_wake(shard);
    }
    if (replica->conn != NULL)
        replica_apply__collect(shard);
}

void replica_link_settle(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    if (replica->state == REPLICA_LINK_PROMOTING)
        maintain_promotion(shard);
    if (replica->state == REPLICA_LINK_CLOSING && replica->load == NULL && !must_decompress(replica) &&
        replica_apply_is_idle(replica) &&
        (replica->streams == NULL || replica_streams__are_stopped(replica->streams)))
        finish_closing(shard);
    if (replica->state == REPLICA_LINK_DOWN && replica->target == REPLICA_TARGET_CHANGED) {
        replica_set_target(replica, REPLICA_TARGET_CURRENT);
        replica->connect_at_ms = replica->failures = replica->repeated_syncs = 0;
        replica->error[0] = '\0';
    }
}
