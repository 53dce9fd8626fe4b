/* replica_log.c: appends the frames with a replica's input to the segments of the shards that have received it.
 *
 * A Redis replica applies each write when it arrives, so its AOF has all of them. This replica applies writes a round
 * later at best, and may hold them back for long. So each shard appends its input in the iteration that receives it.
 * Input frames are like any others: they are written, fsynced and cut with the rest of the AOF, and a rewrite drops the
 * old ones. An input frame never changes. Recovery works out what has been applied since (repl_received.c).
 *
 *   I1  The link's commands take one reply position each, which gives them their numbers (aof_state.h).
 *   I2  If the input frames have a write in another form already, its command is in the file before it is routed.
 *       Otherwise another shard could store the command's effects first, and recovery could not tell that they are the
 *       same write. That concerns the unapplied writes of earlier links, and rounds that were merged into the link's
 *       input.
 *   I3  A new segment begins with all that the shard has received and that may be unapplied.
 *   I4  What has run before the AOF was opened has no APPLIED and no round frame, so recovery would run it again. A new
 *       AOF therefore gets its first link frame only when nothing is in flight. Routing waits meanwhile.
 *
 * A replica appends nothing while one of its own clients runs a long command. As with Redis, a crash loses what still
 * waits in the socket or in the primary's output buffer.
 *
 * The price of the input frames is that each command is written to the AOF twice: as input, and when it is applied. */
#include "shards/replication/replica/replica_log.h"

#include "cluster/replication/repl_descriptor.h"
#include "core/base/min_max.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/replica/replica_policy.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/replica/replica_streams.h"
#include "shards/request/gate/gate.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_state.h"

enum { PAYLOAD_KEEP_BYTES = 256 << 10 };

/* Appends the input frame in shard->as_replica->input_frame. Returns its number. */
static uint64_t append_input_frame(struct shard *shard) {
    struct buf *payload = &shard->as_replica->input_frame;
    uint64_t seq = aof_append_received(shard, buf_bytes(payload));
    buf_clear(payload, PAYLOAD_KEEP_BYTES);
    return seq;
}

/* ---- shard streams ---- */

static void append_records(struct shard *shard, struct replica_stream *stream, uint64_t position,
                           struct buf_span records) {
    struct repl_received_records head = {.index = stream->index,
                                         .id = stream->frames.id,
                                         .position = position,
                                         .applied_bytes = stream->taken_bytes - stream->last_taken.len};
    if (records.text.len == 0)
        return;
    repl_received_put_records(&shard->as_replica->input_frame, &head, repl_deps_get_new(&stream->frames.deps),
                              records);
    (void)append_input_frame(shard);
}

static void log_stream(struct shard *shard, struct replica_stream *stream) {
    struct buf_span records = repl_frames_records(&stream->frames);
    uint64_t position = MAX_OF(stream->logged_bytes, stream->taken_bytes);
    size_t logged = (size_t)(position - stream->taken_bytes);
    if (logged == records.text.len || !replica_streams__is_followed(stream))
        return;
    records.text = bytes_of(records.text.ptr + logged, records.text.len - logged);
    append_records(shard, stream, position, records);
    stream->logged_bytes = position + records.text.len;
}

/* I3: a new segment may begin before the records are applied. */
void replica_log__note_take(struct shard *shard, struct replica_stream *stream, size_t bytes) {
    log_stream(shard, stream);
    struct buf_span records = repl_frames_records(&stream->frames);
    records.text.len = bytes;
    buf_put_span(&stream->last_taken, records);
}

void replica_log__put_round(struct shard *shard, const struct repl_received_ends *ends) {
    struct buf *payload = &shard->as_replica->round_frame;
    payload->len = 0;
    repl_received_put_round(payload, ends);
    (void)aof_append_received(shard, buf_bytes(payload));
}

/* ---- the link ---- */

void replica_log__begin_link(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    atomic_store(&shard->server->aof->follower.conn, replica->conn);
    replica->log.names_digest = repl_names_digest(&shard->engine);
    if (replica->streams == NULL)
        return;
    replica->log.ends = (struct repl_received_ends){.id = replica->streams->items[0].frames.id,
                                                    .count = replica->streams->count};
    replica_streams__follow(shard, replica->streams);
}

void replica_log__end_link(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    struct aof_follower *follower = &shard->server->aof->follower;
    atomic_store(&follower->conn, NULL);
    atomic_fetch_add(&follower->first_number, replica->conn->order.next +
                                                  repl_stream_unapplied(&replica->stream).len +
                                                  2 * REPL_RECEIVED_NUMBER_GAP);
    replica->log.ends.id = replica->log.ends.count = 0;
}

/* I2 */
static bool must_store_first(const struct server *server) {
    const struct replica *replica = server->repl.replica;
    return !replica_unapplied_is_empty(&replica->unapplied) || replica->state == REPLICA_LINK_PROMOTING ||
           server->repl.history->backlog.end < replica->merged_end;
}

/* A promotion must not depend on a disk that has failed. */
static bool can_store(const struct shard *shard) {
    return aof_holds_replies(shard) && !aof_is_failing(shard);
}

bool replica_log__admit(struct shard *shard, const struct conn_request *request) {
    const struct server *server = shard->server;
    struct replica *replica = server->repl.replica;
    int64_t end =
        server->repl.history->backlog.end + (int64_t)repl_stream_bytes_through(&replica->stream, request);
    replica->log.is_awaited = must_store_first(server) && end > replica->log.stored_end && can_store(shard);
    return !replica->log.is_awaited;
}

static struct replica_log_version find_version(const struct server *server) {
    const struct repl_history *history = server->repl.history;
    const struct replica *replica = server->repl.replica;
    struct replica_log_version version = {.first_number = atomic_load(&server->aof->follower.first_number),
                                          .has_stream_start = replica->has_stream_start,
                                          .unapplied_size = replica_unapplied_version(&replica->unapplied)};
    if ((replica->conn == NULL && version.unapplied_size == 0) ||
        (!history->is_active && !history->is_stopped))
        return (struct replica_log_version){0};
    version.first_number += replica->conn != NULL;
    memcpy(version.id, history->id, sizeof version.id);
    return version;
}

static void restart_scan(struct replica_log *log, int64_t offset) {
    resp_parser_deinit(&log->parser);
    log->scanned_end = offset;
}

/* Returns the whole commands of the link's input from offset `start` on, up to the first descriptor. Returns none if
 * they are only pings and the like, so that the AOF of an idle replica does not grow. The parser continues where the
 * last call has left it, or a command with many arguments would take quadratic time to arrive. */
static struct bytes find_input(struct server *server, int64_t start) {
    struct replica *replica = server->repl.replica;
    struct replica_log *log = &replica->log;
    struct bytes all = repl_stream_unapplied(&replica->stream);
    int64_t offset = server->repl.history->backlog.end;
    /* The input does not follow the offset while rounds run, or after one was lost. */
    bool follows = replica->conn != NULL && replica->rounds == NULL && replica->fault == REPLICA_FAULT_NONE;
    if (!follows || log->scanned_end < MAX_OF(start, replica->merged_end))
        restart_scan(log, start);
    size_t scanned = (size_t)(log->scanned_end - offset);
    if (!follows || (size_t)(start - offset) >= all.len)
        return BYTES_NONE;
    struct bytes rest = bytes_of(all.ptr + scanned, all.len - scanned), command;
    bool is_needed = must_store_first(server);
    while ((command = repl_stream_take_command(&log->parser, &rest)).len != 0 &&
           !repl_descriptor_matches(log->parser.argc, log->parser.argv)) {
        struct bytes name = log->parser.argv[0];
        is_needed = is_needed || (!bytes_is_word(name, "ping") && !bytes_is_word(name, "replconf"));
        log->scanned_end += (int64_t)command.len;
    }
    if (resp_parser_memory(&log->parser) > PAYLOAD_KEEP_BYTES)
        resp_parser_trim(&log->parser);
    return is_needed ? bytes_of(all.ptr + (start - offset), (size_t)(log->scanned_end - start)) : BYTES_NONE;
}

static uint64_t sum_of_ends(const struct repl_received_ends *ends) {
    uint64_t sum = 0;
    for (unsigned i = 0; i < ends->count; i++)
        sum += ends->bytes[i];
    return sum;
}

static void append_link(struct shard *shard, bool replaces, int64_t input_offset, struct bytes input) {
    struct server *server = shard->server;
    struct replica *replica = server->repl.replica;
    struct replica_log *log = &replica->log;
    bool has_state = log->version.first_number != 0;
    must(!log->is_aof_new); /* I4 */
    struct repl_received_link link = {
        .flags = (replaces ? REPL_RECEIVED_REPLACES : 0) |
                 (replica->has_stream_start ? REPL_RECEIVED_STREAM_START : 0),
        .writer = replica_policy__writer(replica),
        .names_digest = log->names_digest,
        .offset = server->repl.history->backlog.end,
        .db = server->repl.history->backlog.db,
        .number = has_state ? atomic_load(&server->aof->follower.first_number) : 0,
        .input_offset = input_offset,
    };
    if (has_state && replica->conn != NULL) /* I1 */
        link.number += replica->conn->order.next - repl_stream_routed_count(&replica->stream);
    /* While the AOF fails, the offset advances over writes that it lacks. */
    if (!aof_is_failing(shard) && !atomic_load(&server->unpropagated.has_writes))
        memcpy(link.id, log->version.id, sizeof link.id);
    repl_received_put_link(&shard->as_replica->input_frame, &link, &log->ends,
                           replaces && has_state ? replica_unapplied_view(&replica->unapplied) : BYTES_NONE,
                           input);
    log->last_seq = append_input_frame(shard);
    log->offset = link.offset;
    log->round_bytes = sum_of_ends(&log->ends);
    log->input_end = input_offset + (int64_t)input.len;
    repl_wake(shard); /* this iteration may have written the AOF already */
}

/* Replaces the earlier link frames. Routing waits for this one, so that no later write is taken for one of theirs. */
static void replace_link(struct shard *shard) {
    struct server *server = shard->server;
    struct replica_log *log = &server->repl.replica->log;
    int64_t offset = server->repl.history->backlog.end;
    log->version = find_version(server);
    restart_scan(log, offset);
    append_link(shard, true, offset,
                log->version.first_number != 0 ? find_input(server, offset) : BYTES_NONE);
    log->stored_end = -1;
    log->awaited_seq = log->last_seq;
    log->awaited_end = log->input_end;
    log->is_awaited = true;
    server->aof->follower.has_old_input_frames = false;
}

/* Tells the hosts which records a new segment need not repeat. */
static void publish_applied(const struct server *server) {
    const struct replica *replica = server->repl.replica;
    if (server->repl.history->backlog.end < replica->merged_end)
        return;
    for (unsigned i = 0; i < replica->log.ends.count; i++)
        atomic_store(&replica->streams->items[i].applied_bytes, replica->log.ends.bytes[i]);
}

/* At a tick, an input frame without commands follows any progress. If nothing is applied after it, a restart can
 * continue with a partial resync. */
static void continue_link(struct shard *shard) {
    struct server *server = shard->server;
    struct replica_log *log = &server->repl.replica->log;
    int64_t offset = server->repl.history->backlog.end, start = MAX_OF(log->input_end, offset);
    struct bytes input = find_input(server, start);
    bool is_position_due = log->is_position_due && ((log->offset < log->input_end && log->offset != offset) ||
                                                    log->round_bytes != sum_of_ends(&log->ends));
    if (log->is_position_due)
        publish_applied(server);
    log->is_position_due = false;
    if (input.len != 0 || is_position_due)
        append_link(shard, false, start, input);
}

static void update_stored(struct shard *shard) {
    struct replica_log *log = &shard->server->repl.replica->log;
    if (log->awaited_seq != 0 && can_store(shard) && !aof_is_stored(shard, log->awaited_seq))
        return;
    if (log->awaited_seq != 0)
        log->stored_end = log->awaited_end;
    if (log->is_awaited)
        repl_wake(shard);
    log->is_awaited = false;
    log->awaited_seq = log->stored_end != log->input_end ? log->last_seq : 0;
    log->awaited_end = log->input_end;
}

/* True while the replica waits for its AOF. Input frames would only gather in memory then, again for each new link. */
static bool is_stopped_by_aof(struct shard *shard) {
    const struct replica *replica = shard->server->repl.replica;
    return aof_is_failing(shard) && replica->state != REPLICA_LINK_PROMOTING &&
           repl_stream_routed_count(&replica->stream) == 0 &&
           gate_check(shard, GATE_FOR_PRIMARY, CMD_WRITE, NULL) != GATE_RUN;
}

/* I4. Returns true while no link frame may be written. */
static bool awaits_confirmation(struct replica *replica) {
    struct replica_log *log = &replica->log;
    if (LIKELY(!log->is_aof_new))
        return false;
    log->version = (struct replica_log_version){0};
    log->is_aof_new =
        replica->conn != NULL && (replica->rounds != NULL || !repl_stream_is_answered(&replica->stream));
    log->is_awaited |= log->is_aof_new;
    return log->is_aof_new;
}

static void log_link(struct shard *shard) {
    const struct server *server = shard->server;
    struct replica *replica = server->repl.replica;
    struct replica_log *log = &replica->log;
    bool has_old_input_frames = server->aof->follower.has_old_input_frames;
    log->has_flush = false;
    if (awaits_confirmation(replica))
        return;
    if (replica->conn == NULL && replica_unapplied_is_empty(&replica->unapplied) &&
        log->version.first_number == 0 && !has_old_input_frames)
        return;
    struct replica_log_version version = find_version(server);
    bool must_replace = has_old_input_frames || memcmp(&version, &log->version, sizeof version) != 0;
    if (must_replace && version.first_number != 0 && is_stopped_by_aof(shard)) {
        log->is_awaited = true;
        return;
    }
    if (must_replace)
        replace_link(shard);
    else if (version.first_number != 0)
        continue_link(shard);
    update_stored(shard);
}

/* ---- every shard ---- */

void replica_log_run(struct shard *shard) {
    LINK_FOR_EACH (struct replica_stream, stream, &shard->as_replica->streams, link) {
        if (stream->last_taken.len != 0 && atomic_load(&stream->applied_bytes) == stream->taken_bytes)
            buf_deinit(&stream->last_taken);
        if (!aof_is_failing(shard)) /* or the records are logged when they are taken */
            log_stream(shard, stream);
    }
    if (shard->index == 0)
        log_link(shard);
}

/* I3 */
static bool on_new_segment(struct shard *shard) {
    struct replica_shard *local = shard->as_replica;
    if (local->round_frame.len != 0)
        (void)aof_append_received(shard, buf_bytes(&local->round_frame));
    LINK_FOR_EACH (struct replica_stream, stream, &local->streams, link) {
        uint64_t position = stream->taken_bytes - stream->last_taken.len;
        stream->frames.deps.returned = 0;
        append_records(shard, stream, position, buf_span_all(&stream->last_taken));
        stream->logged_bytes = 0;
        log_stream(shard, stream);
    }
    if (shard->index != 0)
        return false;
    struct replica_log *log = &shard->server->repl.replica->log;
    log->is_aof_new |= aof_is_detached(shard);
    if (awaits_confirmation(shard->server->repl.replica))
        return false;
    if (log->version.first_number != 0 || find_version(shard->server).first_number != 0)
        replace_link(shard);
    return log->version.first_number != 0;
}

void replica_log__init(struct shard *shard) {
    if (shard->index != 0)
        return;
    shard->server->aof->follower.on_new_segment = on_new_segment;
    atomic_store(&shard->server->aof->follower.first_number, REPL_RECEIVED_NUMBER_GAP);
}

void replica_log__deinit(struct shard *shard) {
    buf_deinit(&shard->as_replica->input_frame);
    buf_deinit(&shard->as_replica->round_frame);
    if (shard->index == 0)
        resp_parser_deinit(&shard->server->repl.replica->log.parser);
}
