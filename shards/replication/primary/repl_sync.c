/* repl_sync.c: full syncs: stream a snapshot, or write it to a temporary file and send that.
 *
 * One snapshot serves all replicas of one kind that are waiting when it starts; a stream runs at the pace of the
 * slowest. A file is unlinked at once, so a crash leaves nothing behind and dbfilename is never touched. It is also
 * used after a stream has failed: it does not depend on the replicas' speed, and a refusal comes before the transfer.
 * A tool gets a file, whose version can be the oldest that holds the data, and a stream only if the disk fails.
 * To replicas that accept it, each shard sends its own blocks of a stream on its senders. A
 * file always travels on the link.
 *
 *   I1  the snapshot's start is the marker of a round, so the stream continues exactly where the file ends.
 *   I2  it starts after first_round is merged. Batches sent before that may lack a timestamp.
 *   I3  a sync is freed when it is no longer primary->sync and no session refers to it.
 *
 * The scan waits for the replicas, but writes do not. Two diskless replicas never share a streamed snapshot, because
 * each could be in the middle of a block that the other holds up. Nor do replicas with and without shard streams.
 *
 * A stream for a tool has RDB version 14, which Basalt and Redis 8.8 load. While the data is too new for a replica, a
 * snapshot is tried for it at most every five seconds.
 *
 * Sending a file on the shard streams would gain little, because copying it costs little beside writing and loading
 * it. */
#include "shards/replication/primary/repl_sync.h"

#include "cluster/replication/repl_types.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "core/config/version.h"
#include "core/search/schema/search_rdb.h"
#include "shards/replication/history/repl_counters.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_round.h"
#include "shards/replication/primary/repl_sender.h"
#include "shards/replication/primary/repl_sender_internal.h"
#include "shards/request/gate/gate.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/persistence/snapshot_pipe.h"
#include "shards/storage/script_store/function_store.h"

#include <fcntl.h>
#include <stdio.h>

enum { READ_BYTES = 1 << 20, STREAM_BYTES = 256 << 10, SYNC_RETRY_MS = 5000 };

struct repl_sync {
    struct snapshot_pipe pipe; /* a file uses only its `snapshot` */
    struct background_io io;
    struct io_fs *fs;
    struct repl_round *round; /* NULL once merged */
    enum repl_level level;
    enum err result;
    bool is_for_tools;
    bool may_stream, is_streaming;
    bool
        uses_senders; /* if it is streamed, the senders carry the blocks, and the link gets only the `rest` */
    struct buf rest;  /* the header and the trailer */
    uint64_t blocks_offset;      /* where the blocks begin */
    char mark[RUN_ID_CHARS + 1]; /* ends the stream; empty if the senders carry it */
    bool has_offset;             /* the round at which the sync begins has been merged */
    unsigned session_count;
};

/* ---- on the background thread ---- */

static void open_sync_file(struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    char path[sizeof "temp-sync-.rdb" + RUN_ID_CHARS];
    int fd;
    snprintf(path, sizeof path, "temp-sync-%s.rdb", sync->pipe.snapshot.server->run_id);
    sync->result = io_fs_open(sync->fs, path, O_RDWR | O_CREAT | O_EXCL, 0600, &fd);
    if (sync->result == ERR_OK) {
        sync->pipe.snapshot.fd = fd;
        sync->result = io_fs_unlink(sync->fs, path);
    }
}

static void finish_file(struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    if (sync->result == ERR_OK)
        sync->result = snapshot_frame_write(&sync->pipe.snapshot.frame, sync->fs, sync->pipe.snapshot.fd);
}

static void read_sync_file(struct background_io *io) {
    struct repl_session *session = CONTAINER_OF(io, struct repl_session, read);
    const struct repl_sync *sync = session->sync;
    session->read_result = io_fs_read(sync->fs, sync->pipe.snapshot.fd, session->read_data.ptr, READ_BYTES,
                                      session->file_offset, &session->read_data.len);
}

static void close_sync_file(struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    if (sync->pipe.snapshot.fd >= 0)
        (void)io_fs_close(sync->fs, sync->pipe.snapshot.fd);
}

/* ---- releasing ---- */

static void on_sync_file_closed(struct shard *shard, struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    snapshot_frame_deinit(&sync->pipe.snapshot.frame);
    buf_deinit(&sync->rest);
    mem_free(sync);
    shard->server->repl.primary->sync_count--;
}

static void close_if_unused(struct shard *shard, struct repl_sync *sync) {
    if (sync->session_count != 0)
        return;
    if (sync == shard->server->repl.primary->sync) { /* I3 */
        snapshot_fail(&sync->pipe.snapshot, ERR_CANCELED);
        return;
    }
    sync->io = (struct background_io){.work = close_sync_file, .done = on_sync_file_closed};
    background_io_submit(shard, &sync->io);
}

static void leave_sync(struct shard *shard, struct repl_session *session) {
    struct repl_sync *sync = session->sync;
    session->sync = NULL;
    buf_deinit(&session->read_data);
    sync->session_count--;
    close_if_unused(shard, sync);
}

void repl_sync__free_session(struct shard *shard, struct repl_session *session) {
    if (session->is_reading)
        return;
    if (session->sync != NULL)
        leave_sync(shard, session);
    repl_primary_free_session(session);
}

/* ---- sending ---- */

static void end_transfer(struct shard *shard, struct repl_session *session) {
    leave_sync(shard, session);
    if (shard->server->repl.primary->drain_round == 0)
        shard->server->repl.primary->getack_end = -1;
    logger_log(&shard->server->logger, LOGLEVEL_NOTICE, "Synchronization with replica %s:%d succeeded",
               session->replica.peer.host, session->replica.peer.port);
}

static void end_block_transfer(struct shard *shard, struct repl_session *session) {
    const struct repl_sync *sync = session->sync;
    uint64_t bytes = sync->pipe.snapshot.frame.end - sync->blocks_offset;
    server_counters(shard->server)[COUNTER_repl_output_bytes] += bytes;
    repl_replica_end_block_transfer(&session->replica, sync->blocks_offset, bytes, buf_bytes(&sync->rest),
                                    &session->out);
    end_transfer(shard, session);
}

static void on_sync_file_read(struct shard *shard, struct background_io *io) {
    struct repl_session *session = CONTAINER_OF(io, struct repl_session, read);
    session->is_reading = false;
    if (session->is_dropped) {
        repl_sync__free_session(shard, session);
        return;
    }
    if (session->read_result != ERR_OK || session->read_data.len == 0) {
        repl_primary_drop(shard, session, "its snapshot could not be read from disk");
        return;
    }
    must(session->out.ptr == NULL);
    session->out = session->read_data;
    buf_init(&session->read_data);
    session->file_offset += session->out.len;
    session->replica.alive_ms = repl_now_ms(shard);
    if (session->file_offset == session->sync->pipe.snapshot.frame.bytes) {
        repl_replica_end_transfer(&session->replica);
        end_transfer(shard, session);
    }
    repl_wake(shard);
}

void repl_sync__read(struct shard *shard, struct repl_session *session) {
    if (session->sync->is_streaming)
        return;
    session->is_reading = true;
    buf_reserve(&session->read_data, READ_BYTES);
    session->read = (struct background_io){.work = read_sync_file, .done = on_sync_file_read};
    background_io_submit(shard, &session->read);
}

/* ---- writing ---- */

/* A module type that has failed the snapshot; else its name is NULL. No newer version is sure to have it. */
static struct data_type lacked_type(const struct repl_sync *sync) {
    if (sync->pipe.snapshot.has_refused_indexes)
        return (struct data_type){.name = SEARCH_RDB_MODULE_NAME,
                                  .module = &data_type_modules()[MODULE_SEARCH]};
    unsigned types = atomic_load(&sync->pipe.snapshot.refused_types_found);
    return types != 0 ? *data_type_get((enum value_type)__builtin_ctz(types)) : (struct data_type){0};
}

/* True if a key that needs REPL_LEVEL_REDIS_8_12 has failed the snapshot. No replica is assumed to have that level. */
static bool needs_redis_8_12(const struct repl_sync *sync) {
    return atomic_load(&sync->pipe.snapshot.refused_version) >= RDB_VERSION_8_12;
}

static void refuse(struct shard *shard, struct repl_sync *sync, struct repl_session *session) {
    struct repl_replica *replica = &session->replica;
    char text[REPL_ERROR_SIZE];
    const char *reason = text;
    struct data_type lacked = lacked_type(sync);
    if (lacked.name != NULL && sync->level < REPL_LEVEL_REDIS_8_0)
        snprintf(text, sizeof text,
                 "only Redis 8 can have the type '%s'; if this replica is that, with the module '%s', set "
                 "repl-unidentified-version and repl-redis-modules",
                 lacked.name, lacked.module->name);
    else if (lacked.name != NULL)
        snprintf(text, sizeof text,
                 "this replica may lack the type '%s'; if it has the module '%s', add that to "
                 "repl-redis-modules",
                 lacked.name, lacked.module->name);
    else if (sync->result == ERR_UNSUPPORTED)
        reason = repl_peer_limitation(sync->level, needs_redis_8_12(sync));
    else if (sync->result == ERR_CANCELED)
        reason = "the snapshot was canceled";
    else if (sync->result == ERR_FLASH || sync->result == ERR_FLASH_EVICTED)
        reason = err_text(sync->result);
    else if (sync->is_streaming)
        snprintf(text, sizeof text, "%s; the next attempt uses a file", snapshot_explain_limit(shard));
    else
        snprintf(text, sizeof text, "the snapshot could not be written to the primary's directory: %s",
                 err_explain(sync->result));
    logger_log(&shard->server->logger, LOGLEVEL_WARNING, "Full sync of replica %s:%d refused: %s",
               replica->peer.host, replica->peer.port, reason);
    if (sync->is_streaming) {
        repl_primary_drop(shard, session, NULL);
        return;
    }
    repl_replica_refuse(replica, reason, &session->out);
    leave_sync(shard, session);
    shard->server->repl.primary->sync_after_ms[sync->level] = repl_now_ms(shard) + SYNC_RETRY_MS;
}

/* A stock replica that rejects the file's version asks again at once, so without a delay snapshots would never stop. */
void repl_sync__note_closed(struct shard *shard, const struct repl_session *session) {
    const struct repl_replica *replica = &session->replica;
    bool may_reject = replica->peer.level == REPL_LEVEL_REDIS_7_4 ||
                      replica->peer.level == REPL_LEVEL_REDIS_8 ||
                      replica->peer.level == REPL_LEVEL_REDIS_8_12;
    bool has_snapshot = replica->state == REPL_STATE_SENDING || replica->state == REPL_STATE_ONLINE;
    if (!may_reject || replica->is_tool || !has_snapshot || replica->ack.applied >= 0)
        return;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "It had acknowledged nothing. If it cannot load RDB version %u, set repl-redis8-version or "
               "repl-unidentified-version.",
               repl_peer_rdb_version(replica->peer.level));
    repl_version_note_rejected(&shard->server->repl.history->versions);
    shard->server->repl.primary->sync_after_ms[replica->peer.level] = repl_now_ms(shard) + SYNC_RETRY_MS;
}

/* A backup must work when the disk is full. */
static bool can_stream_instead(const struct repl_sync *sync) {
    return sync->is_for_tools && sync->may_stream && !sync->is_streaming && sync->result != ERR_OK &&
           sync->result != ERR_UNSUPPORTED && sync->result != ERR_CANCELED;
}

static void on_finished(struct shard *shard, struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    struct server *server = shard->server;
    struct repl_history *history = server->repl.history;
    struct repl_primary *primary = server->repl.primary;
    must(sync->round == NULL); /* every shard returns its log batch before it starts to save */
    REPL_EACH_SESSION(session, primary) {
        if (session->sync != sync)
            continue;
        if (sync->result == ERR_OK)
            repl_version_note_fits(&history->versions, sync->level);
        if (sync->result == ERR_UNSUPPORTED && session->replica.is_level_assumed &&
            session->replica.may_raise_level && lacked_type(sync).name == NULL && !needs_redis_8_12(sync)) {
            repl_primary__raise_level(shard, session, session->replica.offset);
        } else if (can_stream_instead(sync)) {
            repl_replica_fail_file(&session->replica);
            leave_sync(shard, session);
        } else if (sync->result != ERR_OK) {
            refuse(shard, sync, session);
        } else if (sync->uses_senders && sync->is_streaming) {
            end_block_transfer(shard, session);
        } else if (sync->is_streaming) {
            repl_replica_end_eof_transfer(&session->replica, sync->mark, &session->out);
            end_transfer(shard, session);
        } else {
            repl_replica_begin_transfer(&session->replica, history->id, sync->pipe.snapshot.frame.bytes,
                                        repl_now_ms(shard), &session->out);
        }
    }
    if (needs_redis_8_12(sync))
        primary->has_8_12_keys = true;
    else if (sync->result == ERR_OK && !repl_level_can_apply(sync->level, REPL_LEVEL_REDIS_8_12))
        primary->has_8_12_keys = false;
    primary->prefers_file[sync->level] = sync->result == ERR_UNSUPPORTED || sync->result == ERR_LIMIT;
    primary->sync = NULL;
    history->offset_hold = REPL_OFFSET_FREE; /* the file may have failed before the snapshot began */
    server->save->sync_snapshot = NULL;
    close_if_unused(shard, sync);
    rdb_save_start_pending(shard);
    repl_wake(shard);
}

/* True if every session has room for more. One that has room is not late, so it must not time out. */
static bool has_room(struct shard *shard, const struct repl_sync *sync) {
    bool is_any_full = false;
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        if (session->sync == sync && session->out.len >= STREAM_BYTES)
            is_any_full = true;
        else if (session->sync == sync)
            session->replica.alive_ms = repl_now_ms(shard);
    }
    return !is_any_full;
}

static void read_pipe(struct shard *shard, struct repl_sync *sync) {
    struct buf piece = {0};
    while ((has_room(shard, sync) || sync->pipe.snapshot.left == 0 ||
            atomic_load(&sync->pipe.snapshot.fault) != ERR_OK) &&
           snapshot_pipe_read(shard, &sync->pipe, &piece)) {
        REPL_EACH_SESSION(session, shard->server->repl.primary) {
            if (session->sync == sync)
                buf_put_bytes(&session->out, buf_bytes(&piece));
        }
        piece.len = 0;
    }
    buf_deinit(&piece);
}

static void put_frame(struct snapshot_frame *frame, struct buf *out) {
    snapshot_frame_put_header(frame, out);
    snapshot_frame_put_trailer(frame, out);
}

void repl_sync_stream(struct shard *shard) {
    struct repl_sync *sync = shard->server->repl.primary->sync;
    if (LIKELY(sync == NULL) || !sync->is_streaming || !sync->has_offset)
        return;
    if (!sync->uses_senders)
        read_pipe(shard, sync);
    else if (sync->pipe.snapshot.left == 0 && atomic_load(&sync->pipe.snapshot.fault) == ERR_OK)
        put_frame(&sync->pipe.snapshot.frame, &sync->rest);
    sync->result = (enum err)atomic_load(&sync->pipe.snapshot.fault);
    if (sync->pipe.snapshot.left == 0)
        on_finished(shard, &sync->io);
}

/* A replica gets the newest version of its level, so that an older server which was mistaken for it rejects the file
 * instead of skipping commands later. A tool gets the oldest version that can hold the data. */
static void on_snapshot_end(struct shard *shard, struct snapshot *snapshot) {
    struct repl_sync *sync = CONTAINER_OF(snapshot, struct repl_sync, pipe.snapshot);
    if (sync->is_streaming) {
        repl_wake(shard);
        return;
    }
    sync->result = (enum err)atomic_load(&snapshot->fault);
    if (!sync->is_for_tools)
        snapshot->frame.version = MAX_OF(snapshot->frame.version, repl_peer_rdb_version(sync->level));
    sync->io = (struct background_io){.work = finish_file, .done = on_finished};
    background_io_submit(shard, &sync->io);
}

static void on_merged(struct shard *shard) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_primary *primary = shard->server->repl.primary;
    primary->sync->round = NULL;
    primary->sync->has_offset = true;
    history->offset_hold = REPL_OFFSET_FREE;
    REPL_EACH_SESSION(session, primary) {
        if (session->sync != primary->sync)
            continue;
        repl_replica_begin_snapshot(&session->replica, &history->backlog); /* I1 */
        if (session->sync->is_streaming)
            repl_replica_begin_streamed(&session->replica, history->id, session->sync->mark,
                                        repl_now_ms(shard), &session->out);
    }
}

static void begin_round(struct shard *shard, struct repl_sync *sync) {
    repl_round_at_snapshot(shard, &sync->pipe.snapshot, on_merged);
    sync->round = shard->server->repl.primary->snapshot_round;
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        if (session->sync == sync && sync->is_streaming && sync->uses_senders) {
            session->senders->first_phase = SENDER_BLOCKS;
            sync->pipe.snapshot.omits_name_marks |= !session->senders->has_deps;
        }
        if (session->sync == sync)
            repl_round__add_senders(shard, sync->round, session);
    }
}

static void begin_streaming(struct shard *shard, struct repl_sync *sync) {
    struct snapshot *snapshot = &sync->pipe.snapshot;
    sync->is_streaming = true;
    begin_round(shard, sync);
    if (sync->uses_senders) {
        snapshot->send_block = repl_sender__add_block;
        snapshot->on_part_end = repl_sender__end_blocks;
        logger_log(&shard->server->logger, LOGLEVEL_NOTICE, "Full sync: each shard sends its part");
        snapshot_begin(shard, snapshot);
        sync->blocks_offset = snapshot->frame.end;
        snapshot->frame.version = repl_peer_rdb_version(sync->level);
    } else {
        server_make_id(sync->mark);
        snapshot_pipe_begin(shard, &sync->pipe, repl_peer_rdb_version(sync->level));
    }
}

static void on_opened(struct shard *shard, struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    if (sync->result == ERR_OK) {
        begin_round(shard, sync);
        snapshot_begin(shard, &sync->pipe.snapshot);
    } else if (sync->may_stream) {
        begin_streaming(shard, sync);
    } else {
        on_finished(shard, io);
    }
}

/* ---- starting ---- */

static bool can_join(const struct repl_session *session, const struct repl_session *first) {
    const struct repl_replica *a = &session->replica, *b = &first->replica;
    return a->state == REPL_STATE_WAITING && a->peer.level == b->peer.level &&
           a->peer.has_eof == b->peer.has_eof && a->is_tool == b->is_tool &&
           a->peer.needs_short_listpacks == b->peer.needs_short_listpacks &&
           a->peer.is_identified == b->peer.is_identified && a->is_level_assumed == b->is_level_assumed &&
           repl_sender__is_waiting(session) == repl_sender__is_waiting(first);
}

static bool should_stream(const struct server *server, const struct repl_replica *replica) {
    bool prefers_file = replica->is_tool || server->repl.primary->prefers_file[replica->peer.level];
    return config_replication(server->config)->repl_diskless_sync && replica->peer.has_eof &&
           (!prefers_file || replica->has_file_failed);
}

static bool is_due(struct shard *shard, const struct repl_session *leader) {
    const struct repl_replica *first = &leader->replica;
    const struct server *server = shard->server;
    int count = 0, enough = config_replication(server->config)->repl_diskless_sync_max_replicas;
    if (first->state != REPL_STATE_WAITING ||
        repl_now_ms(shard) < server->repl.primary->sync_after_ms[first->peer.level])
        return false;
    REPL_EACH_SESSION(session, server->repl.primary) {
        count += can_join(session, leader);
    }
    return !should_stream(server, first) || (enough != 0 && count >= enough) ||
           (repl_now_ms(shard) - first->attached_ms) / MS_PER_S >=
               config_replication(server->config)->repl_diskless_sync_delay;
}

/* A file without keys, as for redis-cli --functions-rdb and --replica, needs no snapshot. */
static void send_filtered(struct shard *shard, struct repl_session *session) {
    struct server *server = shard->server;
    struct rdb_file_info info = {.redis_version = COMPATIBLE_REDIS_VERSION,
                                 .created_s = shard->engine.now_ms / MS_PER_S};
    struct snapshot_frame frame;
    struct rdb_writer w;
    struct buf file = {0};
    snapshot_frame_init(&frame, &info, true);
    rdb_writer_init(&w, &frame.late_info, false);
    if (session->replica.peer.filter == REPL_FILTER_FUNCTIONS)
        function_store_save(server->functions, &w);
    put_frame(&frame, &file);
    repl_replica_begin_snapshot(&session->replica, &server->repl.history->backlog);
    repl_replica_begin_transfer(&session->replica, server->repl.history->id, file.len, repl_now_ms(shard),
                                &session->out);
    buf_put_bytes(&session->out, buf_bytes(&file));
    repl_replica_end_transfer(&session->replica);
    snapshot_frame_deinit(&frame);
    buf_deinit(&file);
    repl_wake(shard);
}

/* Two replicas that decode a streamed snapshot could each wait for a shard that the other holds up. */
static void add_sessions(struct server *server, struct repl_sync *sync, const struct repl_session *leader) {
    bool has_decoder = false;
    REPL_EACH_SESSION(session, server->repl.primary) {
        bool is_decoder =
            sync->may_stream && session->senders && session->senders->use == REPL_STREAMS_DECODE_BLOCKS;
        if (!can_join(session, leader) || (is_decoder && has_decoder))
            continue;
        has_decoder |= is_decoder;
        sync->pipe.snapshot.is_uncompressed &= session->replica.peer.is_uncompressed;
        session->sync = sync;
        sync->session_count++;
    }
}

static void begin_sync(struct shard *shard, const struct repl_session *leader) {
    const struct repl_replica *first = &leader->replica;
    struct server *server = shard->server;
    dcheck(server->repl.history->merged_round >= server->repl.history->first_round); /* I2 */
    struct repl_sync *sync = mem_zalloc(sizeof *sync);
    enum repl_level level = sync->level = first->peer.level;
    sync->is_for_tools = first->is_tool;
    sync->uses_senders = repl_sender__is_waiting(leader);
    sync->may_stream = config_replication(server->config)->repl_diskless_sync && first->peer.has_eof;
    sync->fs = server->fs;
    sync->pipe.snapshot.server = server;
    sync->pipe.snapshot.fd = -1;
    sync->pipe.snapshot.stream_db = server->repl.history->backlog.db;
    /* A replica keeps the file. When that is loaded, an ID ahead of the keys keeps the expired ones. */
    sync->pipe.snapshot.repl_id = sync->is_for_tools ? NULL : server->repl.history->id;
    if (repl_level_is_basalt(level) && !sync->is_for_tools)
        sync->pipe.snapshot.slot_record = &server->repl.history->slot_record;
    sync->pipe.snapshot.target = repl_version_rdb_target(server->config, first);
    sync->pipe.snapshot.version_max = repl_peer_data_version(level);
    sync->pipe.snapshot.refused_types = repl_types_lacked_modules(server->config, level);
    sync->pipe.snapshot.indexes = repl_level_is_basalt(level) ? SNAPSHOT_INDEXES_ANYWHERE
                                  : level >= repl_types_level_of_search(server->config)
                                      ? SNAPSHOT_INDEXES_IN_HEADER
                                      : SNAPSHOT_INDEXES_REFUSED;
    sync->pipe.snapshot.is_uncompressed = should_stream(server, first);
    sync->pipe.snapshot.has_checksum = config_snapshots(server->config)->rdbchecksum;
    sync->pipe.snapshot.on_end = on_snapshot_end;
    add_sessions(server, sync, leader);
    server->repl.primary->sync = sync;
    server->repl.primary->sync_count++;
    server->save->sync_snapshot = &sync->pipe.snapshot;
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Starting a snapshot for the full sync of %u replica(s)",
               sync->session_count);
    if (should_stream(server, first)) {
        begin_streaming(shard, sync);
        return;
    }
    sync->io = (struct background_io){.work = open_sync_file, .done = on_opened};
    background_io_submit(shard, &sync->io);
}

bool repl_sync__awaits_offset(const struct server *server) {
    const struct repl_sync *sync = server->repl.primary->sync;
    return sync != NULL && !sync->has_offset;
}

bool repl_sync__can_start(const struct server *server) {
    const struct repl_history *history = server->repl.history;
    const struct repl_primary *primary = server->repl.primary;
    return history->merged_round >= history->first_round /* I2 */ && primary->drain_round == 0 &&
           rdb_save_is_idle(server) && server->rewrite->run == NULL && !gate_is_loading(server);
}

void repl_sync__start(struct shard *shard, bool is_applying) {
    struct server *server = shard->server;
    struct repl_history *history = server->repl.history;
    struct repl_primary *primary = server->repl.primary;
    if (history->offset_hold == REPL_OFFSET_DRAINING)
        history->offset_hold = REPL_OFFSET_FREE;
    if (history->merged_round < history->first_round) /* I2 */
        return;
    REPL_EACH_SESSION(session, primary) {
        if (session->replica.state == REPL_STATE_WAITING && session->replica.peer.filter != REPL_FILTER_NONE)
            send_filtered(shard, session);
    }
    if (!repl_sync__can_start(server))
        return;
    REPL_EACH_SESSION(session, primary) {
        if (is_due(shard, session)) {
            history->offset_hold = is_applying ? REPL_OFFSET_DRAINING : REPL_OFFSET_HELD;
            if (!is_applying)
                begin_sync(shard, session);
            return;
        }
    }
}
