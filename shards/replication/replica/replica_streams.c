/* replica_streams.c: the sockets of shard streams on a replica.
 *
 * If a stream is refused, reaches another server or is not accepted within 3 seconds, the link uses the standard
 * stream until it reconnects. A stream that breaks, or is silent for repl-timeout, leads to a partial resync.
 *
 *   I1  socket callbacks only buffer, because they also run inside a busy script.
 *   I2  from its `open` message until its `stop` message returns, a stream belongs to its host, which may also read the
 *       constant fields of the set and use its atomics.
 *   I3  the `line` of the stream in `failed` no longer changes.
 *
 * The streams go to the link's port, with its TLS settings and user, and close with the link. Each takes a file
 * descriptor on both sides, but the primary's connected_clients leaves it out. The log says why a stream was not
 * used.
 *
 * While writes are held up on one stream, the primary's `lag` and the replica's master_last_io_seconds_ago grow, and
 * min-replicas-max-lag applies to that lag. */
#include "shards/replication/replica/replica_streams.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/replication.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/replica/replica_blocks.h"
#include "shards/replication/replica/replica_state.h"

#include <stdio.h>

enum {
    BLOCK_BYTES = 64 << 10, /* the shared count is in whole blocks, and a stream with less is never paused */
    LOW_WATER_BYTES = 32 << 10,
    LOW_WATER_MS = 20,
    PROGRESS_STEP_MS = 100, /* the hosts write the shared time of progress no more often */
};

/* ---- the host ---- */

void replica_streams__fail(struct replica_stream *stream, const char *reason) {
    struct replica_stream *none = NULL;
    if (stream->has_ended)
        return;
    dcheck(atomic_load(&stream->set->failed) != stream); /* I3 */
    stream->has_ended = true;
    if (reason != stream->line)
        snprintf(stream->line, sizeof stream->line, "%s", reason);
    if (atomic_compare_exchange_strong(&stream->set->failed, &none, stream)) /* I3 */
        repl_wake_shard(stream->host, 0);
}

static void read_replies(struct replica_stream *stream, struct bytes *data) {
    while (data->len != 0 && stream->replies_left != 0 && !stream->has_ended) {
        char c = data->ptr[0];
        *data = bytes_of(data->ptr + 1, data->len - 1);
        if (c != '\n' && c != '\r' && stream->line_bytes + 1 < sizeof stream->line)
            stream->line[stream->line_bytes++] = c;
        if (c != '\n')
            continue;
        stream->line[stream->line_bytes] = '\0';
        stream->line_bytes = 0;
        if (stream->line[0] != '+')
            replica_streams__fail(stream, stream->line);
        else if (--stream->replies_left == 0 &&
                 atomic_fetch_add(&stream->set->ready_count, 1) + 1 == stream->set->count)
            repl_wake_shard(stream->host, 0);
    }
}

/* True if a round waits for records of this stream. */
static bool is_awaited(const struct replica_stream *stream) {
    return repl_frames_records(&stream->frames).text.len < stream->wanted_bytes;
}

static void update_pause(struct replica_stream *stream) {
    struct replica_streams *set = stream->set;
    size_t bytes = repl_frames_buffered_bytes(&stream->frames);
    size_t blocks = bytes / BLOCK_BYTES;
    size_t counted = atomic_load_explicit(&stream->buffered_bytes, memory_order_relaxed) / BLOCK_BYTES;
    if (blocks != counted)
        atomic_fetch_add_explicit(&set->blocks, blocks - counted, memory_order_relaxed);
    bool is_full = blocks != 0 && stream->stop_ms == 0 && !is_awaited(stream) &&
                   atomic_load_explicit(&set->blocks, memory_order_relaxed) >=
                       atomic_load_explicit(&set->blocks_max, memory_order_relaxed);
    if (is_full && !atomic_load_explicit(&set->has_filled, memory_order_relaxed))
        atomic_store_explicit(&set->has_filled, true, memory_order_relaxed);
    atomic_store_explicit(&stream->buffered_bytes, bytes, memory_order_relaxed);
    stream->is_paused = is_full || replica_blocks__is_full(&stream->snapshot);
    outbound_set_paused(stream->socket, stream->is_paused);
}

static void on_stream_data(void *ctx, struct bytes data) {
    struct replica_stream *stream = ctx;
    [[maybe_unused]] uint64_t taken_bytes = stream->taken_bytes;
    read_replies(stream, &data);
    if (stream->has_ended)
        return;
    int64_t now_ms = io_now_ns(stream->host->io) / NS_PER_MS;
    bool was_awaited = is_awaited(stream);
    /* A heartbeat cannot overtake records, so it is no sign of life while those are missing. */
    if (!was_awaited || data.len != 1)
        stream->last_input_ms = now_ms;
    if (was_awaited && stream->last_input_ms - atomic_load(&stream->set->progress_ms) >= PROGRESS_STEP_MS)
        atomic_store(&stream->set->progress_ms, stream->last_input_ms);
    repl_frames_feed(&stream->frames, data); /* I1 */
    if (stream->frames.error != NULL)
        replica_streams__fail(stream, stream->frames.error);
    update_pause(stream);
    if (stream->frames.seq == 0) /* or a fast primary fills all receive buffers before a pause applies */
        outbound_limit_receive(stream->socket, 2 * REPL_BLOCK_BYTES_MAX);
    dcheck(stream->taken_bytes == taken_bytes); /* I1 */
}

static void on_stream_end(void *ctx) {
    struct replica_stream *stream = ctx;
    replica_streams__fail(stream, stream->replies_left != 0 ? "cannot connect" : "connection lost");
}

static void connect_stream(struct replica_stream *stream) {
    stream->socket = peer_connect(&stream->sockets, &stream->set->primary, NULL, stream);
    if (stream->socket == NULL)
        replica_streams__fail(stream, "cannot connect");
    else
        outbound_write(stream->socket, buf_bytes(&stream->request));
    buf_deinit(&stream->request);
}

/* The milliseconds until a stream has missed too many heartbeats. A busy link survives a repl-timeout that is shorter
 * than the period of pings, so its idle streams must too. A full sync has its own timeouts. */
static int64_t heartbeat_left_ms(const struct replica_stream *stream, int64_t now_ms) {
    const struct config *config = stream->host->engine.config;
    int64_t limit_s = MAX_OF(config_replication(config)->repl_timeout,
                             2 * (int64_t)config_replication(config)->repl_ping_replica_period);
    return replica_streams__is_followed(stream) ? stream->last_input_ms + (limit_s + 1) * MS_PER_S - now_ms
                                                : DUE_NEVER;
}

static void check_time(struct replica_stream *stream, int64_t now_ms) {
    bool was_timed = stream->is_timed; /* if not, the last check may be long ago */
    stream->is_timed = is_awaited(stream) || stream->stop_ms != 0;
    if (!stream->is_timed || !was_timed)
        stream->timed_since_ms = now_ms;
    if (stream->is_paused)
        stream->last_input_ms = now_ms;
    int64_t quiet_ms = now_ms - MAX_OF(stream->last_input_ms, stream->timed_since_ms);
    if (quiet_ms / MS_PER_S > config_replication(stream->host->engine.config)->repl_timeout ||
        heartbeat_left_ms(stream, now_ms) <= 0)
        replica_streams__fail(stream, "no data within repl-timeout");
    if (quiet_ms >= REPLICA_DRAIN_MS_MAX &&
        atomic_load(&stream->set->failed) != NULL) /* the link waits for the round */
        replica_streams__fail(stream, "closed");
    if (stream->stop_ms != 0 && (!stream->set->must_drain || quiet_ms >= REPLICA_DRAIN_QUIET_MS ||
                                 now_ms - stream->stop_ms >= REPLICA_DRAIN_MS_MAX))
        replica_streams__fail(stream, "closed");
}

/* While rounds keep coming, records are of no use before their descriptor, so each frame need not wake the shard. */
static void update_low_water(struct replica_stream *stream, int64_t now_ms) {
    stream->has_frequent_rounds &= now_ms - stream->taken_ms < LOW_WATER_MS;
    bool may_wait = stream->has_frequent_rounds && stream->stop_ms == 0 && !is_awaited(stream);
    outbound_set_low_water(stream->socket, may_wait ? LOW_WATER_BYTES : 1);
}

struct buf replica_streams__take(struct replica_stream *stream, size_t bytes) {
    stream->wanted_bytes = 0;
    stream->taken_bytes += bytes;
    int64_t now_ms = io_now_ns(stream->host->io) / NS_PER_MS;
    stream->has_frequent_rounds = now_ms - stream->taken_ms < LOW_WATER_MS;
    stream->taken_ms = now_ms;
    return repl_frames_take(&stream->frames, bytes);
}

static void on_stopped(struct shard *shard, struct message *message) {
    CONTAINER_OF(message, struct replica_stream, stop)->set->open_count--;
    repl_wake(shard);
}

static void run_stream(struct shard *shard, struct replica_stream *stream) {
    if (stream->request.len != 0)
        connect_stream(stream);
    if (!replica_blocks__write(&stream->snapshot))
        replica_streams__fail(stream, "a block arrived after the end of the snapshot");
    check_time(stream, io_now_ns(shard->io) / NS_PER_MS);
    repl_deps_drop(&stream->frames.deps, stream->taken_bytes - stream->last_taken.len);
    if (stream->socket != NULL && stream->has_ended) {
        outbound_close(stream->socket);
        stream->socket = NULL;
        repl_wake(shard); /* a round may wait for it */
    }
    if (stream->socket != NULL) {
        update_pause(stream);
        update_low_water(stream, io_now_ns(shard->io) / NS_PER_MS);
    }
    outbound_flush(&stream->sockets);
    if (stream->stop_ms != 0 && link_is_empty(&stream->sockets.all) && stream->snapshot.writing_count == 0) {
        link_remove(&stream->link);
        shard->as_replica->stopping_streams--;
        stream->stop.run = on_stopped;
        shard_send(shard, 0, &stream->stop);
    }
}

void replica_streams_trim(struct shard *shard) {
    LINK_FOR_EACH (struct replica_stream, stream, &shard->as_replica->streams, link)
        buf_trim(&stream->frames.records);
    buf_trim(&shard->as_replica->input_frame);
}

ATTR_NOINLINE static void run_streams(struct shard *shard) {
    LINK_FOR_EACH_SAFE (struct replica_stream, stream, &shard->as_replica->streams, link)
        run_stream(shard, stream);
}

void replica_streams_run(struct shard *shard) {
    if (UNLIKELY(!link_is_empty(&shard->as_replica->streams)))
        run_streams(shard);
}

int64_t replica_streams_due_ms(const struct shard *shard) {
    int64_t due_ms = DUE_NEVER;
    LINK_FOR_EACH (const struct replica_stream, stream, &shard->as_replica->streams, link) {
        if (stream->is_timed || stream->has_frequent_rounds || stream->replies_left != 0 ||
            repl_frames_buffered_bytes(&stream->frames) >= BLOCK_BYTES ||
            !link_is_empty(&stream->snapshot.waiting) || replica_blocks__is_full(&stream->snapshot))
            return DUE_NOW;
        due_ms = MIN_OF(heartbeat_left_ms(stream, io_now_ns(shard->io) / NS_PER_MS), due_ms);
    }
    return MAX_OF(due_ms, DUE_NOW);
}

bool replica_streams__is_followed(const struct replica_stream *stream) {
    return atomic_load_explicit(&stream->set->is_followed, memory_order_relaxed);
}

static void on_open(struct shard *shard, struct message *message) {
    link_push_back(&shard->as_replica->streams, &CONTAINER_OF(message, struct replica_stream, open)->link);
    repl_wake(shard);
}

static void on_stop(struct shard *shard, struct message *message) {
    struct replica_stream *stream = CONTAINER_OF(message, struct replica_stream, stop);
    stream->last_input_ms = repl_now_ms(shard);
    stream->stop_ms = stream->last_input_ms + 1; /* not 0 */
    shard->as_replica->stopping_streams++;
    repl_wake(shard);
}

/* ---- shard 0 ---- */

struct replica_streams *replica_streams__open(struct shard *shard, const struct repl_handshake *handshake,
                                              const struct peer *primary) {
    static const struct outbound_ops ops = {.on_data = on_stream_data, .on_end = on_stream_end};
    struct replica_streams *set =
        mem_zalloc_aligned(sizeof *set + handshake->stream_count * sizeof set->items[0], CACHE_LINE_BYTES);
    set->primary = *primary;
    set->count = set->open_count = handshake->stream_count;
    for (unsigned i = 0; i < set->count; i++) {
        struct replica_stream *stream = &set->items[i];
        stream->set = set;
        stream->index = i;
        stream->host = shard->server->shards[i % shard->server->shard_count];
        stream->frames.id = repl_frames_id(bytes_cstr(handshake->token), i);
        stream->frames.on_block = replica_blocks__add;
        stream->frames.ctx = &stream->snapshot;
        replica_blocks__init_queue(&stream->snapshot, &set->snapshot, stream->host);
        stream->sockets = (struct outbound_set){.io = stream->host->io, .ops = &ops};
        link_init_head(&stream->sockets.all);
        stream->replies_left =
            repl_handshake_put_stream(handshake, shard->server->config, i, &stream->request);
        stream->open.run = on_open;
        shard_send(shard, stream->host->index, &stream->open);
    }
    return set;
}

bool replica_streams__are_ready(const struct replica_streams *set) {
    return atomic_load(&set->ready_count) == set->count;
}

bool replica_streams__find_error(const struct replica_streams *set, char *text_out) {
    const struct replica_stream *failed = atomic_load(&set->failed);
    if (failed != NULL)
        snprintf(text_out, REPL_ERROR_SIZE, "shard stream %td: %s", failed - set->items, failed->line);
    return failed != NULL;
}

bool replica_streams__limit(struct shard *shard, struct replica_streams *set, uint64_t bytes) {
    uint64_t before = atomic_load_explicit(&set->blocks_max, memory_order_relaxed);
    if (bytes / BLOCK_BYTES != before)
        atomic_store(&set->blocks_max, bytes / BLOCK_BYTES);
    if (bytes / BLOCK_BYTES > before && atomic_load(&set->blocks) >= before)
        repl_wake_shards(shard, set->count);
    return atomic_load_explicit(&set->has_filled, memory_order_relaxed) &&
           atomic_exchange(&set->has_filled, false);
}

size_t replica_streams_buffered_bytes(const struct replica_streams *set) {
    size_t bytes = 0;
    for (unsigned i = 0; i < set->count; i++)
        bytes += atomic_load_explicit(&set->items[i].buffered_bytes, memory_order_relaxed);
    return bytes;
}

void replica_streams__follow(struct shard *shard, struct replica_streams *set) {
    atomic_store(&set->is_followed, true);
    repl_wake_shards(shard, set->count);
}

void replica_streams__stop(struct shard *shard, struct replica_streams *set, bool must_drain) {
    if (set->is_stopping)
        return;
    set->is_stopping = true;
    set->must_drain = must_drain;
    for (struct replica_stream *stream = set->items; stream < set->items + set->count; stream++) {
        stream->stop.run = on_stop;
        shard_send(shard, stream->host->index, &stream->stop);
    }
}

bool replica_streams__are_stopped(const struct replica_streams *set) {
    return set->open_count == 0;
}

void replica_streams__free(struct replica_streams *set) {
    must(replica_streams__are_stopped(set)); /* I2 */
    for (unsigned i = 0; i < set->count; i++) {
        repl_frames_deinit(&set->items[i].frames);
        buf_deinit(&set->items[i].last_taken);
        replica_blocks__deinit_queue(&set->items[i].snapshot);
    }
    mem_free(set);
}
