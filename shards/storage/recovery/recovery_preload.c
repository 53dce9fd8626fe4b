/* recovery_preload.c: preload-file (Redis 8.10), which restores a backup instead of loading the server's own files.
 *
 * It is an import (recovery_redis.c) of files in another place. Without appendonly, it ends before the base is written.
 *
 * The record is not needed without save points and the AOF, so a read-only directory then only causes a warning, and
 * the next start is not refused. `aof:` takes a manifest or a single AOF file of Redis, but no AOF of Basalt. The
 * base or the writes of a backup are refused on their own, since each has only part of the data; a base without a
 * manifest beside it loads with a warning. The start is also refused while basalt.keys has the only copy of the
 * previous data.
 *
 *   I1  The preloaded files are only read.
 *   I2  The old AOF stays valid until the new manifest replaces it, and is then kept in a subdirectory.
 *   I3  The data continues no replication stream, and proves nothing in an election.
 *   I4  A directive that was left in the configuration discards no saved write. Each restore records its value in
 *       the file DBFILENAME.preloaded before clients are served, and a start that would repeat it is refused.
 *
 * Ignoring a repeated preload-file instead would skip a restore that was meant.
 *
 * A file that is missing, incomplete or cannot be loaded stops the start. Without appendonly, dbfilename has the
 * previous data until the next save. A backup's writes are replayed by one thread, so it loads more slowly than a
 * snapshot. */
#include "core/config/sections/aof.h"
#include "core/config/sections/snapshots.h"
#include "core/os/runtime_file.h"
#include "core/os/whole_file.h"
#include "persist/aof/aof_dir.h"
#include "persist/aof/aof_files.h"
#include "persist/aof/aof_repl_state.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

enum { PRELOAD_PREFIX_CHARS = sizeof "aof:" - 1 };

static bool preload_is_file(struct io_fs *fs, const char *value, const char *path) {
    struct stat a, b;
    return io_fs_stat(fs, value + PRELOAD_PREFIX_CHARS, &a) == ERR_OK && io_fs_stat(fs, path, &b) == ERR_OK &&
           runtime_file_is_same(&a, &b);
}

static void preload_own_manifest(const struct config *config, char path_out[MANIFEST_PATH_MAX]) {
    snprintf(path_out, MANIFEST_PATH_MAX, "%s/%s.manifest", config_aof(config)->appenddirname,
             config_aof(config)->appendfilename);
}

/* The record holds exactly the directive's value, without a newline. */
static void preload_record_path(const struct config *config, char path_out[MANIFEST_PATH_MAX]) {
    snprintf(path_out, MANIFEST_PATH_MAX, "%s.preloaded", config_snapshots(config)->dbfilename);
}

/* True if the server's own files may have writes from after the restore that has written the file `record`. */
static bool preload_has_newer_files(const struct recovery *r, const char *record) {
    char manifest[MANIFEST_PATH_MAX];
    struct stat own, restored;
    preload_own_manifest(r->config, manifest);
    if (r->is_aof && io_fs_exists(r->server->fs, manifest))
        return true;
    const char *snapshot = config_snapshots(r->config)->dbfilename;
    if (preload_is_file(r->server->fs, config_aof(r->config)->preload_file, snapshot) ||
        io_fs_stat(r->server->fs, snapshot, &own) != ERR_OK ||
        io_fs_stat(r->server->fs, record, &restored) != ERR_OK)
        return false;
    return own.st_mtim.tv_sec != restored.st_mtim.tv_sec ? own.st_mtim.tv_sec > restored.st_mtim.tv_sec
                                                         : own.st_mtim.tv_nsec >= restored.st_mtim.tv_nsec;
}

/* Fails the load and returns true if it would repeat the last restore over newer data (I4). */
static bool preload_refuse_repeat(struct recovery *r) {
    char record[MANIFEST_PATH_MAX], why[RECOVERY_WHY_MAX];
    struct buf last = {0};
    preload_record_path(r->config, record);
    bool is_repeat = whole_file_read(r->server->fs, record, &last) &&
                     bytes_equal(buf_bytes(&last), bytes_cstr(config_aof(r->config)->preload_file));
    buf_deinit(&last);
    if (!is_repeat || !preload_has_newer_files(r, record))
        return false;
    snprintf(why, sizeof why,
             "an earlier start has already restored it. To keep the writes since then, remove preload-file. "
             "To discard them and restore it again, delete %.300s in the data directory",
             record);
    recovery__fail(r, recovery__preload_path(r), why);
    return true;
}

bool recovery_has_preload(const struct server *server) {
    const struct config *config = server->config;
    const char *value = config_aof(config)->preload_file;
    char own[MANIFEST_PATH_MAX];
    if (value == NULL || value[0] == '\0' || server->recovery != NULL)
        return false;
    preload_own_manifest(config, own);
    return !config_aof(config)->appendonly || !preload_is_file(server->fs, value, own);
}

void recovery__preload_open(struct recovery *r) {
    char why[RECOVERY_WHY_MAX];
    r->what = "preload-file";
    if (preload_refuse_repeat(r))
        return;
    if (r->is_aof && !r->is_read_only) {
        int lock = -1;
        if (aof_files_lock(&r->location, &lock, why, sizeof why) != ERR_OK) {
            recovery__fail(r, r->location.dir, why);
            return;
        }
        r->server->aof->lock = lock;
    }
    r->server->loading->is_doubtful = true; /* I3 */
    recovery__redis_find(r);
    r->has_snapshot = preload_is_file(r->server->fs, config_aof(r->config)->preload_file,
                                      config_snapshots(r->config)->dbfilename);
}

const char *recovery__preload_path(const struct recovery *r) {
    return config_aof(r->config)->preload_file + PRELOAD_PREFIX_CHARS;
}

/* Returns false and fills `why` if the name of a single file shows that other files have more of its data. A base
 * without a manifest only gets a warning: it is a whole snapshot, and all there is of a backup before its seal. */
static bool preload_check_single(const struct recovery *r, char *why, size_t why_size) {
    const char *path = recovery__preload_path(r), *name = strrchr(path, '/');
    bool is_increment = fnmatch("*.[0-9]*.incr.aof", name, 0) == 0;
    if (!is_increment && fnmatch("*.[0-9]*.base.???", name, 0) != 0)
        return true;
    char manifest[MANIFEST_PATH_MAX];
    const char *number = memrchr(name, '.', strlen(name) - strlen(".incr.aof"));
    snprintf(manifest, sizeof manifest, "%.*s.manifest", (int)(number - path), path);
    if (is_increment || io_fs_exists(r->server->fs, manifest)) {
        snprintf(
            why, why_size,
            "it is only one part of a backup or an AOF. Use aof:%.300s. To load this part alone, copy it "
            "to a name such as part%s",
            manifest, strrchr(name, '.'));
        return false;
    }
    logger_log(&r->server->logger, LOGLEVEL_WARNING,
               "%s is only the base of a backup or an AOF, and lacks the writes after it. To get those too, "
               "preload the manifest",
               path);
    return true;
}

enum err recovery__preload_list(const struct recovery *r, struct redis_files *files_out, char *why,
                                size_t why_size) {
    const char *path = recovery__preload_path(r), *slash = strrchr(path, '/'), *dot = strrchr(slash, '.');
    bool is_rdb = config_aof(r->config)->preload_file[0] == 'r';
    *files_out = (struct redis_files){0};
    if (strcmp(dot, ".unsealed") == 0) { /* an empty file, which would load as an AOF without data */
        snprintf(why, why_size, "this backup was never sealed. Use another one");
        return ERR_CORRUPT;
    }
    if (is_rdb || strcmp(dot, ".manifest") != 0) {
        redis_files_single(path, files_out);
        files_out->kind = is_rdb ? REDIS_FILES_SNAPSHOT : REDIS_FILES_SINGLE;
        return preload_check_single(r, why, why_size) ? ERR_OK : ERR_CORRUPT;
    }
    char dir[MANIFEST_PATH_MAX], name[MANIFEST_PATH_MAX];
    struct manifest_location location = {r->location.fs, dir, name};
    struct buf text = {0};
    snprintf(dir, sizeof dir, "%.*s", (int)(slash - path), path);
    snprintf(name, sizeof name, "%.*s", (int)(dot - slash - 1), slash + 1);
    enum err e = redis_files_read_manifest(&location, &text);
    snprintf(why, why_size, "%s",
             e != ERR_OK ? err_explain(e)
                         : "it is not the manifest of a backup or of a Redis AOF. To restore Basalt's own "
                           "AOF, copy it to appenddirname");
    if (e == ERR_OK && !(redis_files_is_manifest(buf_bytes(&text)) &&
                         redis_files_parse(&location, buf_bytes(&text), files_out, why, why_size)))
        e = ERR_CORRUPT;
    buf_deinit(&text);
    return e;
}

enum err recovery__preload_keep_aof(struct recovery *r, uint64_t number) {
    char aside[32];
    bool has_moved = false;
    snprintf(aside, sizeof aside, "replaced-%" PRId64, r->server->loading->started_ms);
    enum err e = aof_repl_state_remove(&r->location); /* I3 */
    if (e == ERR_OK)
        e = aof_dir_set_aside(&r->location, number, aside, &has_moved); /* I2 */
    if (has_moved)
        logger_log(&r->server->logger, LOGLEVEL_WARNING, "The previous AOF is kept in %s/%s", r->location.dir,
                   aside);
    return e;
}

bool recovery__preload_commit(struct recovery *r) {
    char record[MANIFEST_PATH_MAX], why[RECOVERY_WHY_MAX];
    preload_record_path(r->config, record);
    if (r->is_read_only ||
        whole_file_replace(r->server->fs, record, bytes_cstr(config_aof(r->config)->preload_file)))
        return true;
    if (!r->is_aof && config_snapshots(r->config)->save.count == 0 && (errno == EROFS || errno == EACCES)) {
        logger_log(&r->server->logger, LOGLEVEL_WARNING,
                   "Cannot write %s: %s. Another start with preload-file would discard all newer writes",
                   record, err_explain(err_from_errno(errno)));
        return true;
    }
    snprintf(
        why, sizeof why,
        "the restore cannot be recorded in %.300s: %s. Remove the cause, and start again with preload-file",
        record, err_explain(err_from_errno(errno)));
    recovery__fail(r, recovery__preload_path(r), why); /* I4 */
    return false;
}

void recovery__preload_finish(struct recovery *r, uint64_t key_count) {
    if (r->is_read_only)
        return;
    r->server->shards[0]->engine.stats.dirty +=
        key_count + 1; /* dbfilename has other data, also if this is empty */
    logger_log(&r->server->logger, LOGLEVEL_WARNING, "Restored %s. %s preload-file before the next start",
               recovery__preload_path(r), r->is_aof ? "Remove" : "Run SAVE, and remove");
}
