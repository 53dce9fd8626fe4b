/* recovery_redis.c: imports the files of a Redis server into a new AOF (persist/aof/redis_files.h).
 *   find    Thread 0 looks for the files if there is no Basalt manifest.
 *   load    The leading RDB data, if any, is loaded (recovery_rdb.c).
 *   replay  Thread 0 replays the commands in one engine that holds all keys, which are then resharded.
 *   write   All threads write the keys to a new base file.
 *   commit  Thread 0 creates an empty generation and the manifest.
 *
 * Invariants:
 *   I1  No Redis file is changed or moved until the manifest is replaced, which happens after all new files are
 *       durable. After a crash, startup finds either the unchanged Redis files or a complete Basalt AOF.
 *   I2  The new files get a number unused in the directory, so they never collide with the leftovers of an
 *       interrupted import or overwrite anything. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/snapshots.h"
#include "core/config/version.h"
#include "persist/aof/aof_files.h"
#include "persist/aof/redis_replay.h"
#include "persist/rdb/rdb_compressed.h"
#include "shards/runtime/server.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/rdb_write.h"
#include "shards/storage/recovery/recovery_internal.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

struct recovery_redis {
    uint64_t reported_offset; /* progress already reported for the file that is being replayed */
    struct redis_files files;
    uint64_t number; /* of the new generation (I2) */
    char base[MANIFEST_PATH_MAX];
    char temporary[MANIFEST_PATH_MAX];
    struct rdb_write_file file;
    bool is_writing; /* the temporary base exists, and no manifest lists it yet */
    bool has_commands;
};

/* ---- find ---- */

static enum err redis_file_head(struct io_fs *fs, const char *path, uint64_t *size_out, bool *is_rdb_out) {
    char magic[6] = "";
    size_t got;
    int fd;
    enum err e = io_fs_open(fs, path, O_RDONLY, 0, &fd);
    if (e != ERR_OK)
        return e;
    e = io_fs_size(fs, fd, size_out);
    if (e == ERR_OK)
        e = io_fs_read(fs, fd, magic, sizeof magic, 0, &got);
    io_fs_close(fs, fd);
    *is_rdb_out = rdb_compressed_is_rdb(bytes_of(magic, sizeof magic));
    return e;
}

/* What an error about the set of files names. */
static const char *redis_source(const struct recovery *r) {
    return r->is_preload ? recovery__preload_path(r) : r->location.dir;
}

static void redis_fail_to_open(struct recovery *r, const char *path, enum err e) {
    char why[RECOVERY_WHY_MAX];
    snprintf(why, sizeof why, "%s cannot be opened: %s", path, err_explain(e));
    recovery__fail(r, redis_source(r), why);
}

/* Determines whether the files start with RDB data and may contain commands. */
static enum err redis_inspect_files(struct recovery *r, bool *has_rdb_out, bool *has_commands_out) {
    const struct redis_files *files = &r->redis->files;
    uint64_t total_bytes = 0;
    *has_rdb_out = false;
    *has_commands_out = files->kind != REDIS_FILES_SNAPSHOT; /* a base may have some after its RDB preamble */
    for (size_t i = 0; i < files->count; i++) {
        uint64_t size;
        bool is_rdb;
        enum err e = redis_file_head(r->location.fs, files->paths[i], &size, &is_rdb);
        if (e != ERR_OK) {
            redis_fail_to_open(r, files->paths[i], e);
            return e;
        }
        total_bytes += size;
        is_rdb |= r->is_preload && files->kind == REDIS_FILES_SNAPSHOT;
        if (i == 0)
            *has_rdb_out = is_rdb;
        if (i > 0 || !is_rdb) {
            *has_commands_out |= size > 0;
            atomic_fetch_add(&r->server->loading->total_bytes, size);
        }
    }
    if (files->backup_bytes == 0 || (files->backup_bytes == total_bytes && files->count > 1))
        return ERR_OK;
    recovery__fail(r, redis_source(r),
                   "the manifest of this backup is incomplete, or the files do not have its sizes. Copy them "
                   "again. If you "
                   "have edited them, remove basalt-bytes and its number from each line of the manifest");
    return ERR_CORRUPT;
}

void recovery__redis_find(struct recovery *r) {
    char why[RECOVERY_WHY_MAX];
    struct recovery_redis *redis = mem_zalloc(sizeof *redis);
    bool has_rdb;
    r->redis = redis;
    enum err e = ERR_OK;
    if (r->checked_file)
        redis_files_single(r->checked_file, &redis->files);
    else if (r->is_preload)
        e = recovery__preload_list(r, &redis->files, why, sizeof why);
    else
        e = redis_files_find(&r->location, config_snapshots(r->server->config)->dbfilename, &redis->files,
                             why, sizeof why);
    if (e != ERR_OK)
        recovery__fail(r, redis_source(r), why);
    if (e != ERR_OK || redis->files.kind == REDIS_FILES_NONE ||
        redis_inspect_files(r, &has_rdb, &redis->has_commands) != ERR_OK) {
        recovery__redis_close(r);
        return;
    }
    logger_log(&r->server->logger, LOGLEVEL_NOTICE, "%s: importing %s",
               r->is_preload ? "preload-file is set" : "No Basalt AOF found", redis->files.paths[0]);
    r->initial_engine_count = redis->has_commands ? 1 : r->threads;
    if (has_rdb)
        recovery__rdb_open(r, redis->files.paths[0], redis->files.kind != REDIS_FILES_SNAPSHOT);
}

void recovery__redis_close(struct recovery *r) {
    struct recovery_redis *redis = r->redis;
    if (!redis)
        return;
    if (redis->is_writing) { /* the import was aborted */
        rdb_write_abort(&redis->file);
        if (redis->file.fd >= 0)
            io_fs_close(r->location.fs, redis->file.fd);
        if (io_fs_unlink(r->location.fs, redis->temporary) != ERR_OK)
            logger_log(&r->server->logger, LOGLEVEL_WARNING, "%s could not be removed", redis->temporary);
    }
    redis_files_deinit(&redis->files);
    mem_free(redis);
    r->redis = NULL;
}

/* ---- replay ---- */

static void redis_report(struct recovery *r, uint64_t offset) {
    loading_add_progress(r->server->loading, (int64_t)(offset - r->redis->reported_offset));
    r->redis->reported_offset = offset;
}

static enum err redis_on_chunk(void *ctx, uint64_t offset) {
    struct recovery *r = ctx;
    if (!loading_is_due(r->server->shards[0]))
        return ERR_OK;
    if (offset > r->redis->reported_offset)
        redis_report(r, offset);
    return recovery__yield(r, 0);
}

/* Checks the result of replaying one file. Returns false if startup must fail. */
static bool redis_check_result(struct recovery *r, const char *path, bool is_last,
                               enum redis_aof_result found, const struct redis_aof *aof, char *why,
                               size_t why_size) {
    const struct logger *logger = &r->server->logger;
    bool is_repairable = is_last && (found == REDIS_AOF_TORN || (found == REDIS_AOF_BAD && !why[0]));
    switch (found) {
    case REDIS_AOF_COMMAND:
    case REDIS_AOF_END: return true;
    case REDIS_AOF_FAULT: snprintf(why, why_size, "%s", err_explain(aof->fault)); break;
    case REDIS_AOF_BAD:
        if (!why[0])
            snprintf(why, why_size,
                     "Bad file format reading the append only file: invalid RESP after offset %" PRIu64 "%s",
                     aof->valid, is_last ? "" : ". Restore a backup");
        break;
    case REDIS_AOF_TORN:
        if (is_last && config_aof(r->server->config)->aof_load_truncated) {
            logger_log(logger, LOGLEVEL_WARNING,
                       "%s ends in the middle of a command or transaction: the data after offset %" PRIu64
                       " is ignored",
                       path, aof->valid);
            return true;
        }
        snprintf(why, why_size,
                 "Unexpected end of file reading the append only file: it ends in the middle of a command or "
                 "transaction, after offset %" PRIu64 "%s",
                 aof->valid, is_last ? ", and aof-load-truncated is no" : ", and it is not the last file");
        break;
    }
    if (recovery__fail(r, path, why) && is_repairable)
        recovery__name_repair(r, path);
    return false;
}

static bool redis_replay_file(struct recovery *r, size_t i) {
    const struct redis_files *files = &r->redis->files;
    struct redis_aof aof;
    uint64_t commands;
    char why[RECOVERY_WHY_MAX];
    int fd;
    enum err e = io_fs_open(r->location.fs, files->paths[i], O_RDONLY, 0, &fd);
    if (e != ERR_OK) {
        recovery__fail(r, files->paths[i], err_explain(e));
        return false;
    }
    redis_aof_open(&aof, r->location.fs, fd, i == 0 ? r->rdb_end : 0);
    aof.on_chunk = redis_on_chunk;
    aof.ctx = r;
    aof.has_original_names = files->backup_bytes != 0;
    r->redis->reported_offset = aof.valid;
    struct recovery_file file = {r, files->paths[i]};
    enum redis_aof_result found =
        redis_replay(&aof, r->engines[0], recovery__skipper(&file), &commands, why, sizeof why);
    bool ok = redis_check_result(r, files->paths[i], i + 1 == files->count, found, &aof, why, sizeof why);
    r->effects += commands;
    r->bytes += aof.valid;
    if (aof.valid > r->redis->reported_offset)
        redis_report(r, aof.valid);
    redis_aof_close(&aof);
    io_fs_drop_cache(r->location.fs, fd);
    io_fs_close(r->location.fs, fd);
    return ok;
}

void recovery__redis_replay(struct recovery *r) {
    size_t i = 0;
    r->initial_engine_count = 0;
    r->engines[0]->names = r->server->names;
    loading_note_writer(r->server->loading, r->redis->files.backup_bytes != 0, r->rdb_version);
    while (r->redis->has_commands && !r->is_dry_run && i < r->redis->files.count && redis_replay_file(r, i))
        i++;
}

/* ---- write ---- */

struct number_search {
    const char *name;
    uint64_t highest;
};

static void redis_on_name(void *ctx, const char *name) {
    struct number_search *search = ctx;
    size_t len = strlen(search->name);
    uint64_t number;
    bool is_found = strncmp(name, search->name, len) == 0 ? sscanf(name + len, ".%" SCNu64 ".", &number) == 1
                                                          : sscanf(name, "redis.%" SCNu64, &number) == 1;
    if (is_found)
        search->highest = MAX_OF(search->highest, number);
}

void recovery__redis_begin(struct recovery *r) {
    struct recovery_redis *redis = r->redis;
    const struct config *config = r->server->config;
    struct number_search search = {r->location.name, 0};
    struct rdb_file_info info = {.redis_version = COMPATIBLE_REDIS_VERSION,
                                 .created_s = r->server->shards[0]->engine.now_ms / MS_PER_S,
                                 .is_aof_base = true};
    enum err e = io_fs_list(r->location.fs, r->location.dir, redis_on_name, &search);
    redis->number = search.highest + 1;
    aof_files_base_paths(&r->location, redis->number, redis->base, redis->temporary);
    int fd = -1;
    if (e == ERR_OK)
        e = io_fs_open(r->location.fs, redis->temporary, O_RDWR | O_CREAT | O_TRUNC, 0644, &fd);
    redis->is_writing = e == ERR_OK;
    if (redis->is_writing)
        rdb_write_begin(&redis->file, r->location.fs, fd, config, info, r->engines[0]);
    else
        recovery__fail(r, redis->base, err_explain(e));
}

/* Callback context for writing one engine. */
struct redis_writing {
    struct recovery *recovery;
    unsigned thread;
};

static enum err redis_on_write(void *ctx) {
    struct redis_writing *w = ctx;
    return recovery__yield(w->recovery, w->thread);
}

void recovery__redis_write(struct recovery *r, unsigned k) {
    struct redis_writing w = {r, k};
    enum err e = rdb_write_engine(&r->redis->file, r->engines[k], redis_on_write, &w);
    if (e != ERR_OK)
        recovery__fail(r, r->redis->base, err_explain(e));
}

/* ---- commit ---- */

/* Creates a backup directory with a copy of the Redis manifest. It can serve as `appenddirname` to go back to Redis. */
static enum err redis_create_backup_dir(struct recovery *r, char *dir) {
    char path[MANIFEST_PATH_MAX * 2];
    struct buf text;
    int fd;
    snprintf(dir, MANIFEST_PATH_MAX, "%s/redis.%" PRIu64, r->location.dir, r->redis->number);
    snprintf(path, sizeof path, "%s/%s.manifest", dir, r->location.name);
    buf_init(&text);
    enum err e = redis_files_read_manifest(&r->location, &text);
    if (e == ERR_OK)
        e = io_fs_mkdir(r->location.fs, dir);
    if (e == ERR_OK)
        e = io_fs_open(r->location.fs, path, O_WRONLY | O_CREAT | O_TRUNC, 0644, &fd);
    if (e == ERR_OK) {
        e = io_fs_write(r->location.fs, fd, buf_bytes(&text), 0);
        if (e == ERR_OK)
            e = io_fs_fsync(r->location.fs, fd);
        io_fs_close(r->location.fs, fd);
    }
    buf_deinit(&text);
    return e;
}

/* Moves the Redis files to the backup directory. They are no longer needed, so a failure is only logged. */
static void redis_move_files(struct recovery *r, const char *dir) {
    const struct redis_files *files = &r->redis->files;
    enum err e = ERR_OK;
    for (size_t i = 0; i < files->count && e == ERR_OK; i++) {
        char path[MANIFEST_PATH_MAX * 2];
        const char *slash = strrchr(files->paths[i], '/');
        snprintf(path, sizeof path, "%s/%s", dir, slash ? slash + 1 : files->paths[i]);
        e = io_fs_rename(r->location.fs, files->paths[i], path);
    }
    if (e == ERR_OK)
        e = io_fs_sync_dir(r->location.fs, dir);
    if (e == ERR_OK)
        e = io_fs_sync_dir(r->location.fs, r->location.dir);
    if (e != ERR_OK)
        logger_log(&r->server->logger, LOGLEVEL_WARNING, "Some Redis files could not be moved to %s: %s", dir,
                   err_explain(e));
}

/* Makes the base durable and closes it. It keeps its temporary name until the manifest lists it. */
static enum err redis_complete_base(struct rdb_write_file *file) {
    enum err e = rdb_write_end(file);
    if (e == ERR_OK)
        e = io_fs_fsync(file->fs, file->fd);
    io_fs_drop_cache(file->fs, file->fd);
    io_fs_close(file->fs, file->fd);
    file->fd = -1;
    return e;
}

/* A snapshot is not called unneeded, because the server's next save replaces that file. */
static void redis_log_import(struct recovery *r, const char *original) {
    const struct logger *logger = &r->server->logger;
    if (r->has_kept_originals)
        logger_log(logger, LOGLEVEL_NOTICE,
                   "Imported into %s all that was not skipped. The original, %s, is unchanged",
                   r->redis->base, original);
    else if (r->redis->files.kind == REDIS_FILES_SNAPSHOT)
        logger_log(
            logger, LOGLEVEL_NOTICE,
            "Imported all data of the snapshot %s into %s. Later starts load the AOF instead. Snapshots "
            "are still saved to %s",
            original, r->redis->base, original);
    else
        logger_log(logger, LOGLEVEL_NOTICE,
                   "Imported all data into %s. The original, %s, is unchanged and no longer needed",
                   r->redis->base, original);
}

void recovery__redis_commit(struct recovery *r) {
    struct recovery_redis *redis = r->redis;
    char why[RECOVERY_WHY_MAX] = "";
    char dir[MANIFEST_PATH_MAX] = "";
    enum err e = redis_complete_base(&redis->file);
    if (e == ERR_OK && r->is_preload)
        e = recovery__preload_keep_aof(r, redis->number);
    else if (e == ERR_OK && redis->files.kind == REDIS_FILES_MULTI_PART)
        e = redis_create_backup_dir(r, dir);
    r->manifest.base = (struct manifest_base){redis->number, redis->file.frame.bytes, redis->file.frame.crc};
    if (e == ERR_OK)
        e = aof_files_add(&r->location, &r->manifest, r->server->placement, why, sizeof why); /* I1 */
    if (e == ERR_OK) {
        redis->is_writing = false;
        e = aof_files_publish_base(&r->location, redis->number);
    }
    if (e != ERR_OK) {
        recovery__fail(r, redis->base, why[0] ? why : err_explain(e));
        return;
    }
    if (dir[0])
        redis_move_files(r, dir);
    if (r->is_preload)
        aof_files_remove_old(&r->location, redis->number);
    else
        redis_log_import(r, dir[0] ? dir : redis->files.paths[0]);
}
