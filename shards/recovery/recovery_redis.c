/* recovery_redis.c: taking over what a stock Redis has left, for a server that keeps a log (persist/aof/redis_files.h).
 *
 *   find     0     which files there are, while there is no manifest of ours
 *   load     all   the RDB file that they begin with, if any (recovery_rdb.c)
 *   replay   0     the commands behind it, in one engine that has all keys; then the keys move to the shards
 *   write    all   all keys into a base of our own
 *   adopt    0     a generation without changes, and the manifest
 *
 *   I1  no file of Redis is changed or moved before its manifest has been replaced, which happens when all of ours
 *       are on the disk: whenever the server is killed, the next start finds either Redis's files as they were, or
 *       ours complete.
 *   I2  our files get a number that no file in the folder has: what an interrupted attempt has left is in nobody's
 *       way, and nothing is written over. */
#include "core/base/mem.h"
#include "persist/aof/aof_files.h"
#include "persist/aof/redis_replay.h"
#include "shards/recovery/loading.h"
#include "shards/recovery/rdb_write.h"
#include "shards/recovery/recovery_internal.h"
#include "shards/runtime/server.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

struct recovery_redis {
    struct redis_files files;
    uint64_t number; /* I2 */
    char base[MANIFEST_PATH_MAX];
    char temporary[MANIFEST_PATH_MAX];
    struct rdb_write_file file;
    bool is_writing;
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
    *is_rdb_out = memcmp(magic, "REDIS", 5) == 0 || memcmp(magic, "VALKEY", 6) == 0;
    return e;
}

static void redis_fail_to_open(struct recovery *r, const char *path, enum err e) {
    char why[RECOVERY_WHY_MAX];
    snprintf(why, sizeof why, "%s cannot be opened: %s", path,
             e == ERR_NOTFOUND ? "No such file or directory" : err_text(e));
    recovery__fail(r, r->place.dir, why);
}

/* Looks at all files: does an RDB file come first, and are there commands behind it? */
static enum err redis_look(struct recovery *r, bool *has_rdb_out, bool *has_commands_out) {
    const struct redis_files *files = &r->redis->files;
    *has_rdb_out = false;
    *has_commands_out = files->kind != REDIS_FILES_SNAPSHOT; /* a base may have some after its RDB preamble */
    for (size_t i = 0; i < files->count; i++) {
        uint64_t size;
        bool is_rdb;
        enum err e = redis_file_head(r->place.fs, files->paths[i], &size, &is_rdb);
        if (e != ERR_OK) {
            redis_fail_to_open(r, files->paths[i], e);
            return e;
        }
        if (i == 0)
            *has_rdb_out = is_rdb;
        if (i > 0 || !is_rdb) {
            *has_commands_out |= size > 0;
            atomic_fetch_add(&r->server->loading->total_bytes, size);
        }
    }
    return ERR_OK;
}

void recovery__redis_find(struct recovery *r) {
    char why[RECOVERY_WHY_MAX];
    struct recovery_redis *redis = mem_zalloc(sizeof *redis);
    bool has_rdb;
    r->redis = redis;
    enum err e = redis_files_find(&r->place, r->server->config->dbfilename, &redis->files, why, sizeof why);
    if (e != ERR_OK)
        recovery__fail(r, r->place.dir, why);
    if (e != ERR_OK || redis->files.kind == REDIS_FILES_NONE ||
        redis_look(r, &has_rdb, &redis->has_commands) != ERR_OK) {
        recovery__redis_close(r);
        return;
    }
    logger_log(&r->server->logger, LOGLEVEL_NOTICE, "There is no log of this server yet: taking over %s",
               redis->files.paths[0]);
    r->engines_first = redis->has_commands ? 1 : r->threads;
    if (has_rdb)
        recovery__rdb_open(r, redis->files.paths[0], r->engines_first,
                           redis->files.kind != REDIS_FILES_SNAPSHOT);
}

void recovery__redis_close(struct recovery *r) {
    struct recovery_redis *redis = r->redis;
    if (!redis)
        return;
    if (redis->is_writing) { /* given up on the way */
        rdb_write_abort(&redis->file);
        if (io_fs_unlink(r->place.fs, redis->temporary) != ERR_OK)
            logger_log(&r->server->logger, LOGLEVEL_WARNING, "%s could not be removed", redis->temporary);
    }
    redis_files_deinit(&redis->files);
    mem_free(redis);
    r->redis = NULL;
}

/* ---- replay ---- */

static enum err redis_on_piece(void *ctx, uint64_t offset) {
    struct recovery *r = ctx;
    (void)offset;
    return recovery__yield(r, 0);
}

/* What came of one file. False: the start ends here. */
static bool redis_judge(struct recovery *r, const char *path, bool is_last, enum redis_aof_result found,
                        const struct redis_aof *log, char *why, size_t why_size) {
    const struct logger *logger = &r->server->logger;
    switch (found) {
    case REDIS_AOF_COMMAND:
    case REDIS_AOF_END: return true;
    case REDIS_AOF_FAULT: snprintf(why, why_size, "%s", err_text(log->fault)); break;
    case REDIS_AOF_BAD:
        if (!why[0])
            snprintf(why, why_size,
                     "Bad file format reading the append only file: invalid RESP after offset %" PRIu64
                     ". Restore a backup, or drop the rest of the file with basalt-server --fix-aof",
                     log->valid);
        break;
    case REDIS_AOF_TORN:
        if (is_last && r->server->config->aof_load_truncated) {
            logger_log(logger, LOGLEVEL_WARNING,
                       "%s ends in the middle of a command or transaction: what stands behind offset %" PRIu64
                       " is left out",
                       path, log->valid);
            return true;
        }
        snprintf(why, why_size,
                 "Unexpected end of file reading the append only file: it ends in the middle of a command or "
                 "transaction, behind offset %" PRIu64 "%s",
                 log->valid, is_last ? ", and aof-load-truncated is no" : ", and others follow");
        break;
    }
    recovery__fail(r, path, why);
    return false;
}

static bool redis_replay_file(struct recovery *r, size_t i) {
    const struct redis_files *files = &r->redis->files;
    struct redis_aof log;
    uint64_t commands;
    char why[RECOVERY_WHY_MAX];
    int fd;
    enum err e = io_fs_open(r->place.fs, files->paths[i], O_RDONLY, 0, &fd);
    if (e != ERR_OK) {
        recovery__fail(r, files->paths[i], err_text(e));
        return false;
    }
    redis_aof_open(&log, r->place.fs, fd, i == 0 ? r->rdb_end : 0);
    log.on_piece = redis_on_piece;
    log.ctx = r;
    enum redis_aof_result found = redis_replay(&log, r->engines[0], &commands, why, sizeof why);
    bool ok = redis_judge(r, files->paths[i], i + 1 == files->count, found, &log, why, sizeof why);
    r->effects += commands;
    r->bytes += log.valid;
    atomic_fetch_add(&r->server->loading->loaded_bytes, log.valid);
    redis_aof_close(&log);
    io_fs_close(r->place.fs, fd);
    return ok;
}

void recovery__redis_replay(struct recovery *r) {
    size_t i = 0;
    r->engines_first = 0;
    while (r->redis->has_commands && i < r->redis->files.count && redis_replay_file(r, i))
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
    if (is_found && number > search->highest)
        search->highest = number;
}

void recovery__redis_begin(struct recovery *r) {
    struct recovery_redis *redis = r->redis;
    const struct config *config = r->server->config;
    struct number_search search = {r->place.name, 0};
    struct rdb_file_info info = {.redis_version = config->redis_version,
                                 .created_s = r->server->shards[0]->engine.now_ms / 1000,
                                 .is_aof_base = true};
    enum err e = io_fs_list(r->place.fs, r->place.dir, redis_on_name, &search);
    redis->number = search.highest + 1;
    aof_files_base_paths(&r->place, redis->number, redis->base, redis->temporary);
    if (e == ERR_OK)
        e = rdb_write_begin(&redis->file, r->place.fs, redis->temporary, config, &info, r->server->functions);
    if (e == ERR_OK)
        redis->is_writing = true;
    else
        recovery__fail(r, redis->base, err_text(e));
}

/* What the writing of one engine needs to know. */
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
        recovery__fail(r, r->redis->base, err_text(e));
}

/* ---- adopt ---- */

/* Makes a folder for Redis's files, with a copy of their manifest: so it is an `appenddirname` of its own for whoever
 * wants to go back. */
static enum err redis_make_folder(struct recovery *r, char *folder) {
    char path[MANIFEST_PATH_MAX * 2];
    struct buf text;
    int fd;
    snprintf(folder, MANIFEST_PATH_MAX, "%s/redis.%" PRIu64, r->place.dir, r->redis->number);
    snprintf(path, sizeof path, "%s/%s.manifest", folder, r->place.name);
    buf_init(&text);
    enum err e = redis_files_read_manifest(&r->place, &text);
    if (e == ERR_OK)
        e = io_fs_mkdir(r->place.fs, folder);
    if (e == ERR_OK)
        e = io_fs_open(r->place.fs, path, O_WRONLY | O_CREAT | O_TRUNC, 0644, &fd);
    if (e == ERR_OK) {
        e = io_fs_write(r->place.fs, fd, buf_bytes(&text), 0);
        if (e == ERR_OK)
            e = io_fs_fsync(r->place.fs, fd);
        io_fs_close(r->place.fs, fd);
    }
    buf_deinit(&text);
    return e;
}

/* Moves them there. Nobody needs them, so what stays behind is worth a line, and no more. */
static void redis_move_files(struct recovery *r, const char *folder) {
    const struct redis_files *files = &r->redis->files;
    enum err e = ERR_OK;
    for (size_t i = 0; i < files->count && e == ERR_OK; i++) {
        char path[MANIFEST_PATH_MAX * 2];
        const char *slash = strrchr(files->paths[i], '/');
        snprintf(path, sizeof path, "%s/%s", folder, slash ? slash + 1 : files->paths[i]);
        e = io_fs_rename(r->place.fs, files->paths[i], path);
    }
    if (e == ERR_OK)
        e = io_fs_sync_dir(r->place.fs, folder);
    if (e == ERR_OK)
        e = io_fs_sync_dir(r->place.fs, r->place.dir);
    if (e != ERR_OK)
        logger_log(&r->server->logger, LOGLEVEL_WARNING, "Some files of Redis could not be moved to %s: %s",
                   folder, err_text(e));
}

void recovery__redis_commit(struct recovery *r) {
    struct recovery_redis *redis = r->redis;
    char why[RECOVERY_WHY_MAX] = "";
    char folder[MANIFEST_PATH_MAX] = "";
    enum err e = rdb_write_end(&redis->file);
    if (e == ERR_OK && redis->files.kind == REDIS_FILES_MULTI_PART)
        e = redis_make_folder(r, folder);
    r->manifest.base = (struct manifest_base){redis->number, redis->file.bytes, redis->file.crc};
    if (e == ERR_OK)
        e = aof_files_add(&r->place, &r->manifest, r->threads, why, sizeof why); /* I1 */
    if (e == ERR_OK) {
        redis->is_writing = false;
        e = aof_files_publish_base(&r->place, redis->number);
    }
    if (e != ERR_OK) {
        recovery__fail(r, redis->base, why[0] ? why : err_text(e));
        return;
    }
    if (folder[0])
        redis_move_files(r, folder);
    logger_log(&r->server->logger, LOGLEVEL_NOTICE,
               "All data stand in %s now. %s is as Redis left it, and not needed any more", redis->base,
               folder[0] ? folder : redis->files.paths[0]);
}
