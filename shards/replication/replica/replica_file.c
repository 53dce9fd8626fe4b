/* replica_file.c: stores and keeps the snapshot of a full sync.
 *
 * Each call does a bounded amount of I/O, so that other users of the background thread are not held up and a large file
 * is not mistaken for a stalled disk.
 *
 * A file that is kept becomes dbfilename, and a running BGSAVE is canceled. One with skipped keys is not kept, and a
 * load from the socket leaves dbfilename as it is. rdb-del-sync-files applies only without save points and the AOF, and
 * also deletes the previous snapshot. */
#include "shards/replication/replica/replica_file.h"

#include "core/base/digest/crc64.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/snapshots.h"
#include "core/io/io.h"
#include "shards/runtime/server.h"

#include <stdio.h>

enum { VERSION_WITH_AUX = 7 };

static void check_io(struct replica_file *file, const char *what, const char *path, enum err e) {
    if (e == ERR_OK)
        return;
    file->what = what;
    snprintf(file->why, sizeof file->why, "%.200s: %s", path, err_explain(e));
}

void replica_file__check_write(struct replica_file *file, enum err e) {
    check_io(file, "cannot write a temporary file", file->names.dir, e);
}

void replica_file__init(struct replica_file *file, const struct server *server, const struct config *config) {
    *file = (struct replica_file){
        .fs = server->fs,
        .fd = -1,
        .is_kept = !config_snapshots(config)->rdb_del_sync_files || config_aof(config)->appendonly ||
                   config_snapshots(config)->save.count != 0,
    };
    snapshot_path_init(&file->names, server, config);
}

void replica_file__open(struct replica_file *file) {
    char id[RUN_ID_CHARS + 1] = ""; /* not the run ID: a save may be running */
    server_make_id(id);
    enum err e = snapshot_path_open(&file->names, id, &file->output);
    file->fd = file->output.fd;
    if (e == ERR_OK && !file->is_kept)
        e = io_fs_unlink(file->fs, file->names.temporary);
    replica_file__check_write(file, e);
}

void replica_file__append(struct replica_file *file, struct bytes data) {
    enum err e = ERR_OK;
    if (file->gap_bytes != 0 && file->bytes + data.len > file->gap_offset) {
        size_t before = file->gap_offset - file->bytes;
        e = io_fs_write(file->fs, file->fd, bytes_of(data.ptr, before), file->bytes);
        data = bytes_of(data.ptr + before, data.len - before);
        file->synced_bytes = file->bytes = file->gap_offset + file->gap_bytes;
        file->gap_bytes = 0;
    }
    if (e == ERR_OK)
        e = io_fs_write(file->fs, file->fd, data, file->bytes);
    file->bytes += data.len;
    if (e == ERR_OK && file->is_kept && file->bytes - file->synced_bytes >= REPLICA_FILE_SYNC_BYTES) {
        file->synced_bytes = file->bytes;
        e = io_fs_fsync(file->fs, file->fd);
    }
    replica_file__check_write(file, e);
}

/* The fields replace the end marker; those that come last in a file count. CRC64 is linear, so the last byte of its
 * input can be exchanged. */
static enum err put_position(struct replica_file *file, const struct rdb_load_result *checked, const char *id,
                             int64_t offset, int db) {
    static const unsigned char marker = RDB_OP_END;
    struct buf tail = {0};
    struct rdb_writer w;
    rdb_writer_init(&w, &tail, false);
    rdb_file_put_position(&w, id, offset, db);
    uint64_t crc = checked->checksum_computed ^ crc64_feed(0, &marker, 1) ^ crc64_feed(0, tail.ptr, 1);
    rdb_file_put_end(&w, crc64_feed(crc, tail.ptr + 1, tail.len - 1));
    uint64_t at = file->bytes - RDB_FILE_END_BYTES;
    file->bytes = at + tail.len;
    enum err e = io_fs_write(file->fs, file->fd, buf_bytes(&tail), at);
    buf_deinit(&tail);
    return e;
}

void replica_file__seal(struct replica_file *file, const struct rdb_load_result *checked, const char *id,
                        int64_t offset, int db) {
    enum err e = ERR_OK;
    file->is_kept &= checked->skipped == 0; /* a start would refuse it */
    if (file->is_kept && checked->version >= VERSION_WITH_AUX)
        e = put_position(file, checked, id, offset, db);
    if (file->is_kept && e == ERR_OK)
        e = atomic_file_sync(&file->output);
    replica_file__check_write(file, e);
}

void replica_file__close(struct replica_file *file, bool is_loaded) {
    struct io_fs *fs = file->fs;
    enum err e = ERR_OK;
    file->what = NULL;
    file->is_kept &= file->fd >= 0;
    if (file->fd < 0)
        return;
    if (is_loaded)
        e = snapshot_path_keep_foreign(&file->names, file->fd);
    if (is_loaded && e == ERR_OK)
        e = file->is_kept ? atomic_file_commit(&file->output) : io_fs_unlink(fs, file->names.path);
    if (is_loaded && e == ERR_OK && !file->is_kept)
        e = atomic_file_sync_parent(fs, file->names.path);
    if (file->is_kept || e != ERR_NOTFOUND)
        check_io(file, "cannot replace the snapshot", file->names.path, e);
    file->is_kept &= is_loaded && e == ERR_OK;
    io_fs_drop_cache(fs, file->fd);
    atomic_file_close(&file->output);
}
