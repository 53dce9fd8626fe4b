/* repl_sync.c: full syncs: open a temporary file, write a snapshot, send it, close it.
 *
 * One snapshot serves all replicas of one level that are waiting when it starts. The file is unlinked at once, so a
 * crash leaves nothing behind and dbfilename is never touched.
 *
 *   I1  the snapshot's start is the marker of a round, so the stream continues exactly where the file ends.
 *   I2  it starts after first_round is merged. Batches sent before that may lack a timestamp.
 *   I3  a sync is freed when it is no longer primary->sync and no session refers to it. */
#include "core/base/mem.h"
#include "core/io/io_sim.h"
#include "shards/durability/aof_rewrite.h"
#include "shards/durability/rdb_save.h"
#include "shards/durability/snapshot.h"
#include "shards/replication/replica_internal.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>

enum { READ_BYTES = 1 << 20, RETRY_MS = 5000 };

struct repl_sync {
    struct snapshot snapshot;
    struct background_io io;
    struct io_fs *fs;
    struct repl_round *round; /* NULL once merged */
    enum repl_level level;
    enum err result;
    bool is_too_new;     /* the data needs a higher level */
    bool may_use_memory; /* repl-diskless-sync */
    bool has_offset;     /* its round has been merged */
    unsigned session_count;
};

/* ---- on the background thread ---- */

static void open_file(struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    char path[sizeof "temp-sync-.rdb" + RUN_ID_CHARS];
    int fd;
    snprintf(path, sizeof path, "temp-sync-%s.rdb", sync->snapshot.server->run_id);
    sync->result = io_fs_open(sync->fs, path, O_RDWR | O_CREAT | O_EXCL, 0600, &fd);
    if (sync->result == ERR_OK) {
        sync->snapshot.fd = fd;
        sync->result = io_fs_unlink(sync->fs, path);
    } else if (sync->may_use_memory && (sync->snapshot.fd = memfd_create(path, MFD_CLOEXEC)) >= 0) {
        logger_log(&sync->snapshot.server->logger, LOGLEVEL_WARNING,
                   "Cannot create a temporary file (%s): the snapshot for the full sync is kept in memory",
                   err_text(sync->result));
        sync->result = ERR_OK;
    }
}

static void finish_file(struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    if (sync->result == ERR_OK)
        sync->result = snapshot_frame_write(&sync->snapshot.frame, sync->fs, sync->snapshot.fd);
}

static void read_file(struct background_io *io) {
    struct repl_session *session = CONTAINER_OF(io, struct repl_session, read);
    const struct repl_sync *sync = session->sync;
    session->read_result = io_fs_read(sync->fs, sync->snapshot.fd, session->read_data.ptr, READ_BYTES,
                                      session->file_offset, &session->read_data.len);
}

static void close_file(struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    if (sync->snapshot.fd >= 0)
        (void)io_fs_close(sync->fs, sync->snapshot.fd);
}

/* ---- releasing ---- */

static void on_closed(struct shard *shard, struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    snapshot_frame_deinit(&sync->snapshot.frame);
    mem_free(sync);
    shard->server->primary->sync_count--;
}

static void close_if_unused(struct shard *shard, struct repl_sync *sync) {
    if (sync->session_count != 0)
        return;
    if (sync == shard->server->primary->sync) { /* I3 */
        snapshot_fail(&sync->snapshot, ERR_CANCELED);
        return;
    }
    sync->io = (struct background_io){.work = close_file, .done = on_closed};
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
    buf_deinit(&session->out);
    mem_free(session);
}

/* ---- sending ---- */

static void on_read(struct shard *shard, struct background_io *io) {
    struct repl_session *session = CONTAINER_OF(io, struct repl_session, read);
    session->is_reading = false;
    if (session->is_dropped) {
        repl_sync__free_session(shard, session);
        return;
    }
    if (session->read_result != ERR_OK || session->read_data.len == 0) {
        repl_primary__drop(shard, session, "its snapshot could not be read from disk");
        return;
    }
    must(session->out.ptr == NULL);
    session->out = session->read_data;
    buf_init(&session->read_data);
    session->file_offset += session->out.len;
    session->replica.alive_ms = repl_now_ms(shard);
    if (session->file_offset == session->sync->snapshot.frame.bytes) {
        repl_replica_end_transfer(&session->replica);
        leave_sync(shard, session);
        shard->server->primary->getack_end = -1;
        logger_log(&shard->server->logger, LOGLEVEL_NOTICE, "Synchronization with replica %s:%d succeeded",
                   session->replica.peer.host, session->replica.peer.port);
    }
    repl_wake(shard);
}

void repl_sync__read(struct shard *shard, struct repl_session *session) {
    session->is_reading = true;
    buf_reserve(&session->read_data, READ_BYTES);
    session->read = (struct background_io){.work = read_file, .done = on_read};
    background_io_submit(shard, &session->read);
}

/* ---- writing ---- */

/* Appends a NUL-terminated reason if the file cannot be sent. */
static void find_refusal(const struct repl_sync *sync, struct buf *reason) {
    if (sync->result != ERR_OK)
        buf_printf(reason, "the snapshot could not be written to the primary's directory: %s",
                   err_text(sync->result));
    else if (sync->is_too_new)
        buf_printf(reason, "%s", repl_peer_limitation(sync->level));
    if (reason->len != 0)
        buf_put_char(reason, '\0');
}

static void on_finished(struct shard *shard, struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    struct server *server = shard->server;
    struct repl_primary *primary = server->primary;
    struct buf refusal = {0};
    must(sync->round == NULL); /* every shard returns its segment before it starts to save */
    find_refusal(sync, &refusal);
    REPL_EACH_SESSION(session, primary) {
        struct repl_replica *replica = &session->replica;
        if (session->sync != sync)
            continue;
        if (refusal.len == 0) {
            repl_replica_begin_transfer(replica, server->repl_id, sync->snapshot.frame.bytes,
                                        repl_now_ms(shard), &session->out);
            continue;
        }
        logger_log(&server->logger, LOGLEVEL_WARNING, "Full sync of replica %s:%d refused: %s",
                   replica->peer.host, replica->peer.port, refusal.ptr);
        repl_replica_refuse(replica, refusal.ptr, &session->out);
        leave_sync(shard, session);
        primary->sync_after_ms[sync->level] = repl_now_ms(shard) + RETRY_MS;
    }
    buf_deinit(&refusal);
    primary->sync = NULL;
    server->save->sync_snapshot = NULL;
    close_if_unused(shard, sync);
    rdb_save_start_pending(shard);
    repl_wake(shard);
}

static void on_snapshot_end(struct shard *shard, struct snapshot *snapshot) {
    struct repl_sync *sync = CONTAINER_OF(snapshot, struct repl_sync, snapshot);
    sync->result = (enum err)atomic_load(&snapshot->fault);
    sync->is_too_new = sync->level != REPL_LEVEL_REDIS_8 && snapshot->frame.version > RDB_VERSION_COMMON;
    if (snapshot->target == RDB_TARGET_VALKEY)
        snapshot->frame.version = RDB_VERSION_VALKEY;
    sync->io = (struct background_io){.work = finish_file, .done = on_finished};
    background_io_submit(shard, &sync->io);
}

static void on_merged(struct shard *shard) {
    struct repl_primary *primary = shard->server->primary;
    primary->sync->round = NULL;
    primary->sync->has_offset = true;
    REPL_EACH_SESSION(session, primary) {
        if (session->sync == primary->sync)
            repl_replica_begin_snapshot(&session->replica, &primary->backlog); /* I1 */
    }
}

static void on_snapshot_start(struct shard *shard, struct snapshot *snapshot) {
    repl_round__seal(shard, CONTAINER_OF(snapshot, struct repl_sync, snapshot)->round);
}

static void on_opened(struct shard *shard, struct background_io *io) {
    struct repl_sync *sync = CONTAINER_OF(io, struct repl_sync, io);
    if (sync->result != ERR_OK) {
        on_finished(shard, io);
        return;
    }
    sync->round = repl_round__new(shard, on_merged);
    snapshot_begin(shard, &sync->snapshot);
}

static void begin_sync(struct shard *shard, enum repl_level level) {
    struct server *server = shard->server;
    struct repl_sync *sync = mem_zalloc(sizeof *sync);
    sync->level = level;
    sync->may_use_memory = server->config->repl_diskless_sync && server->sim == NULL;
    sync->fs = server->sim ? io_sim_fs(server->sim, 0) : io_fs_real();
    sync->snapshot.server = server;
    sync->snapshot.fd = -1;
    sync->snapshot.stream_db = server->primary->backlog.db;
    sync->snapshot.target = level == REPL_LEVEL_VALKEY_9 ? RDB_TARGET_VALKEY : RDB_TARGET_REPLICA;
    sync->snapshot.has_checksum = server->config->rdbchecksum;
    sync->snapshot.on_snapshot_point = on_snapshot_start;
    sync->snapshot.on_end = on_snapshot_end;
    REPL_EACH_SESSION(session, server->primary) {
        if (session->replica.state == REPL_STATE_WAITING && session->replica.peer.level == level) {
            session->sync = sync;
            sync->session_count++;
        }
    }
    server->primary->sync = sync;
    server->primary->sync_count++;
    server->save->sync_snapshot = &sync->snapshot;
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Starting a snapshot for the full sync of %u replica(s)",
               sync->session_count);
    sync->io = (struct background_io){.work = open_file, .done = on_opened};
    background_io_submit(shard, &sync->io);
}

void repl_sync__start(struct shard *shard) {
    struct server *server = shard->server;
    struct repl_primary *primary = server->primary;
    primary->is_sync_due = false;
    if (primary->merged_round < primary->first_round /* I2 */ || primary->drain_round != 0 ||
        !rdb_save_is_idle(server) || server->rewrite->run != NULL || atomic_load(&server->is_loading))
        return;
    REPL_EACH_SESSION(session, primary) {
        enum repl_level level = session->replica.peer.level;
        if (session->replica.state == REPL_STATE_WAITING &&
            repl_now_ms(shard) >= primary->sync_after_ms[level]) {
            primary->is_sync_due = !replica_apply__is_idle(server->replica);
            if (!primary->is_sync_due)
                begin_sync(shard, level);
            return;
        }
    }
}

bool repl_sync__needs_fixed_offset(const struct repl_primary *primary) {
    return primary->is_sync_due || (primary->sync != NULL && !primary->sync->has_offset);
}
