/* warm.c: finds the keys file, and chooses between a warm start, a cold one and none.
 *
 * With a flash tier, a start cannot be warm if flash-size is smaller, there are too few databases or far more shards
 * than before and than 64, or dir, appendonly, cluster-enabled, a file name or the node's ID has changed. Nor can it
 * if the shutdown came while a full sync had emptied the server, the device could not be written, or the AOF lacked
 * writes. If values were unreadable and a snapshot or the AOF has all data, the start is cold, which repairs them.
 * Files are told apart by inode, size and modification time, so a snapshot that was put back while the server still
 * ran goes unnoticed. Deleting an outdated snapshot is harmless.
 *
 * If changed settings or files prevent a warm start, or the keys file is damaged, the start is cold as long as a
 * snapshot or the AOF had all data. Otherwise it is refused, unless the server is a cache. A start that is refused, or
 * interrupted while it loads guarded data, loses nothing. An old keys file that is put back after a crash is invalid.
 *
 *   I1  Every start makes the keys file invalid, durably, before it serves, whatever warm-restart says. So a valid file
 *       always has the last state that a client could see.
 *   I2  The keys file never hides a snapshot or an AOF that has changed since the shutdown.
 *   I3  No keys file appears after another server has started. A start takes the lock and then deletes the temporary
 *       file. A save creates that file and then checks the lock. So either the check or the rename fails.
 *   I4  Neither new settings nor a new snapshot destroy the only copy of guarded data. The start is refused instead.
 *   I5  A keys file of a version that this one cannot read is never discarded, guarded or not. The start is refused. */
#include "shards/storage/recovery/warm.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/config/config.h"
#include "core/config/config_db_limits.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/flash.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/process.h"
#include "core/config/sections/snapshots.h"
#include "core/config/version.h"
#include "core/io/io_worker.h"
#include "core/os/runtime_file.h"
#include "persist/aof/manifest.h"
#include "shards/runtime/server.h"
#include "shards/storage/compression/compression_saved.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/flash/tier_file.h"
#include "shards/storage/flash/tier_restart.h"
#include "shards/storage/recovery/recovery.h"

#include <fcntl.h>
#include <stdio.h>

#define WARM_SUFFIX ".keys"

enum { WARM_PATH_MAX = PATH_MAX + 32, WARM_WHY_MAX = 512 };

bool warm_guards_data(const struct config *config) {
    const unsigned caches = 1u << MAXMEMORY_ALLKEYS_LRU | 1u << MAXMEMORY_ALLKEYS_LFU |
                            1u << MAXMEMORY_ALLKEYS_LRM | 1u << MAXMEMORY_ALLKEYS_RANDOM |
                            1u << MAXMEMORY_ALLKEYS_AUTO;
    return config_flash(config)->flash_dir != NULL && (config_memory_policies(config) & ~caches) != 0;
}

/* ---- the context (I2) ---- */

/* An unreadable manifest gives a hash that no other call repeats. */
static uint64_t warm_hash_aof(uint64_t hash, const struct manifest_location *location) {
    char path[MANIFEST_PATH_MAX], why[1];
    struct manifest manifest = {0};
    if (manifest_read(location, &manifest, why, sizeof why) != ERR_OK) {
        manifest_deinit(&manifest);
        return server_random();
    }
    manifest_base_path(location, manifest.base.number, path);
    hash = runtime_file_hash(location->fs, hash, path);
    for (size_t i = 0; i < manifest.count; i++)
        for (unsigned k = 0; k < manifest.generations[i].shard_count; k++) {
            manifest_segment_path(location, &manifest.generations[i], k, path);
            hash = runtime_file_hash(location->fs, hash + manifest.generations[i].segments[k].id, path);
        }
    manifest_deinit(&manifest);
    return hash;
}

struct keys_file_context warm__context(const struct server *server, const char *node_id) {
    const struct config *config = server->config;
    char dir[PATH_MAX];
    uint64_t settings = keyhash_hash(bytes_cstr(io_fs_realpath(server->fs, ".", dir) == ERR_OK ? dir : ""),
                                     node_id[0] != '\0');
    settings = keyhash_hash(bytes_cstr(node_id), settings);
    if (!config_aof(config)->appendonly) {
        const char *name = config_snapshots(config)->dbfilename;
        return (struct keys_file_context){keyhash_hash(bytes_cstr(name), settings),
                                          runtime_file_hash(server->fs, 0, name)};
    }
    struct manifest_location location = {server->fs, config_aof(config)->appenddirname,
                                         config_aof(config)->appendfilename};
    settings = keyhash_hash(bytes_cstr(location.name), keyhash_hash(bytes_cstr(location.dir), settings));
    return (struct keys_file_context){settings, warm_hash_aof(0, &location)};
}

/* ---- the file ---- */

/* The path in `tier_dir` is absolute, because CONFIG SET dir changes the working directory. With NULL, the file is
 * beside the snapshot. */
static void warm_find_path(const struct server *server, const char *tier_dir, char path_out[WARM_PATH_MAX]) {
    char dir[PATH_MAX];
    if (tier_dir == NULL)
        snprintf(path_out, WARM_PATH_MAX, "%s" WARM_SUFFIX, config_snapshots(server->config)->dbfilename);
    else
        snprintf(path_out, WARM_PATH_MAX, "%s/basalt" WARM_SUFFIX,
                 io_fs_realpath(server->fs, tier_dir, dir) == ERR_OK ? dir : tier_dir);
}

static void warm_set_path(struct server *server, const char *tier_dir) {
    char path[WARM_PATH_MAX], temporary[WARM_PATH_MAX + sizeof ".tmp"];
    warm_find_path(server, tier_dir, path);
    snprintf(temporary, sizeof temporary, "%s.tmp", path);
    mem_free(server->warm->path);
    mem_free(server->warm->temporary);
    server->warm->path = mem_dup_text(bytes_cstr(path));
    server->warm->temporary = mem_dup_text(bytes_cstr(temporary));
}

/* Takes or renews the lock (I3), and returns true if another server has it too. */
static bool warm_is_shared(const struct server *server) {
    const struct warm *warm = server->warm;
    return warm->lock >= 0 &&
           io_fs_lock_byte(server->fs, warm->lock, keyhash_hash(bytes_cstr(warm->path), 0) >> 2) == ERR_AGAIN;
}

void warm_follow_dir(struct server *server) {
    struct warm *warm = server->warm;
    if (warm == NULL || warm->lock < 0 || strcmp(warm->dir, config_process(server->config)->dir) == 0 ||
        io_fs_check_name(server->fs, ".", warm->lock) == ERR_OK)
        return;
    io_fs_close(server->fs, warm->lock);
    warm->lock = -1;
    warm->has_left_dir = true;
}

/* The next start may have the old `dir` or `dbfilename` again, and would miss a file under the new one (I1). */
const char *warm__check_path(const struct server *server) {
    char path[WARM_PATH_MAX];
    if (server->warm->tier != NULL) /* flash-dir is fixed and locked */
        return NULL;
    if (server->warm->has_left_dir)
        return "dir has changed since the start";
    warm_find_path(server, NULL, path);
    if (strcmp(path, server->warm->path) != 0)
        return "dbfilename has changed since the start";
    return warm_is_shared(server) ? "another server has the same dir and dbfilename" : NULL;
}

enum err warm_delete(const struct server *server) {
    if (server->warm->is_dry_run)
        return ERR_OK;
    enum err e = io_fs_unlink(server->fs, server->warm->path);
    if (e == ERR_OK)
        return atomic_file_sync_parent(server->fs, server->warm->path);
    return e == ERR_NOTFOUND ? ERR_OK : e;
}

static void warm_run_close(void *ctx, [[maybe_unused]] struct link *task) {
    const struct server *server = ctx;
    io_fs_close(server->fs, server->warm->closing_fd);
}

void warm_close_later(struct server *server, int fd) {
    struct warm *warm = server->warm;
    must(warm->closer == NULL);
    warm->closing_fd = fd;
    if ((warm->closer = io_worker_new("keys-close", warm_run_close, server)) != NULL)
        io_worker_submit(warm->closer, &warm->close_task);
    else
        io_fs_close(server->fs, fd);
}

void warm__await_close(struct warm *warm) {
    io_worker_free(warm->closer);
    warm->closer = NULL;
}

bool warm_has_only_copy(const struct server *server) {
    const char *tier_dir = config_flash(server->config)->flash_dir;
    char path[WARM_PATH_MAX];
    struct keys_file_note note;
    int fd;
    warm_find_path(server, tier_dir, path);
    if (io_fs_open(server->fs, path, O_RDONLY, 0, &fd) != ERR_OK)
        return false;
    bool is_only_copy = tier_dir != NULL
                            ? tier_restart_has_only_copy(server->fs, tier_dir)
                            : keys_file_read_note(server->fs, fd, &note) && note.is_only_copy != 0;
    io_fs_close(server->fs, fd);
    return is_only_copy;
}

/* ---- the choice ---- */

void warm_log_discarded(const struct server *server, const char *why) {
    logger_log_detail(&server->logger, LOGLEVEL_WARNING, why,
                      "No warm start: the data comes from the snapshot or the AOF, or the server starts "
                      "empty. %s %s",
                      server->warm->is_dry_run ? "A start would discard" : "Discarding", server->warm->path);
}

/* Reads the note, and appends to `text` if something prevents a warm start. `fd` is the keys file, or -1. */
static void warm_find_obstacle(const struct server *server, int fd, struct buf *text) {
    struct warm *warm = server->warm;
    const struct keys_file_note *note = &warm->note;
    if (warm->tier != NULL)
        tier_restart_read_note(warm->tier, &warm->note, text);
    else if (config_flash(server->config)->flash_dir != NULL)
        buf_printf(text, "it was saved without flash-dir");
    else if (fd < 0 || !keys_file_read_note(server->fs, fd, &warm->note))
        buf_printf(text, "it is unreadable, damaged or a copy. Unless it was copied, check the disk");
    if (text->len != 0)
        return;
    struct keys_file_context context = warm__context(server, warm->node_id);
    if (recovery_has_preload(server)) /* other files than those of the shutdown */
        context.files = server_random();
    /* Deleting an outdated snapshot, such as that of a full sync, restores nothing. */
    bool has_no_alternative = note->is_only_copy != 0 && context.files == 0;
    if (note->context.settings != context.settings)
        buf_printf(text,
                   "it needs the previous values of dir, dbfilename, appendonly, appenddirname, "
                   "appendfilename and cluster-enabled, and in a cluster the previous cluster-config-file");
    else if (note->context.files != context.files && !has_no_alternative) /* I2 */
        buf_printf(text, "%s",
                   note->is_only_copy != 0 && warm_guards_data(server->config)
                       ? "the snapshot is new or has changed (to keep the data, move the snapshot away)"
                       : "the snapshot or the AOF has changed since the shutdown");
    else if (warm->tier != NULL)
        tier_restart_try(warm->tier, fd, text);
}

/* Chooses the kind of start, given a keys file. Returns false, with the reason in `why`, to refuse it. */
static bool warm_judge(const struct server *server, char *why, size_t why_size) {
    struct warm *warm = server->warm;
    struct buf text = {0};
    int fd;
    bool is_open = io_fs_open(server->fs, warm->path, O_RDONLY | O_NONBLOCK, 0, &fd) == ERR_OK;
    bool is_unknown = tier_restart_is_unknown(warm->tier) || (is_open && keys_file_is_newer(server->fs, fd));
    if (!is_unknown)
        warm_find_obstacle(server, is_open ? fd : -1, &text);
    if (is_open)
        io_fs_close(server->fs, fd);
    if (is_unknown) { /* I5 */
        snprintf(why, why_size,
                 "%.200s cannot be loaded: " NEWER_FILE_REFUSAL
                 ", and stop it with SHUTDOWN SAVE. Then delete the "
                 "file. Deleting it now loses all writes that no snapshot or AOF has",
                 warm->path);
        return false;
    }
    warm->is_pending = text.len == 0;
    warm->is_guarded = warm->note.is_only_copy != 0 && warm_guards_data(server->config);
    buf_put_char(&text, '\0');
    bool is_refused = !warm->is_pending && warm->is_guarded; /* I4 */
    if (is_refused)
        snprintf(why, why_size,
                 "%.200s has the only copy of the data, but %s. Correct that, or delete the file to start "
                 "without its data",
                 warm->path, text.ptr);
    else if (!warm->is_pending)
        warm_log_discarded(server, text.ptr);
    buf_deinit(&text);
    return !is_refused;
}

static void warm_log_missing(const struct server *server, bool is_cut_short) {
    const struct warm *warm = server->warm;
    bool is_expected = warm->tier != NULL ? !tier_restart_is_new(warm->tier)
                                          : config_flash(server->config)->flash_dir == NULL;
    if (is_cut_short)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "No warm start: %s is incomplete, because the last shutdown was cut short. Give it more "
                   "time. All writes that no snapshot or AOF has are lost",
                   warm->path);
    else if (is_expected && config_restarts_warm(server->config))
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "No warm start, which is normal at a first start. Otherwise %s was not saved by the last "
                   "run, or has been deleted, and only a snapshot or AOF can restore the data",
                   warm->path);
}

/* Deals with whatever is at warm->path. `tier` may be NULL. Returns false, with the reason in `why`, to refuse the
 * start. */
static bool warm_choose(struct server *server, struct tier_restart *tier, char *why, size_t why_size) {
    struct warm *warm = server->warm;
    warm->tier = tier;
    bool is_cut_short = !warm->is_dry_run && io_fs_exists(server->fs, warm->temporary) &&
                        io_fs_unlink(server->fs, warm->temporary) == ERR_OK; /* I3 */
    enum err e = io_fs_stat(server->fs, warm->path, &(struct stat){0});
    bool has_keys = e != ERR_NOTFOUND && e != ERR_NAME_TOO_LONG;
    if (has_keys && !warm_judge(server, why, why_size))
        return false;
    if (warm->is_pending || warm->is_dry_run)
        return true;
    if (!has_keys)
        warm_log_missing(server, is_cut_short);
    e = tier_restart_discard(tier, has_keys); /* I1 */
    if (e == ERR_OK && has_keys)
        e = warm_delete(server);
    if (e != ERR_OK)
        snprintf(why, why_size, "%.200s cannot be discarded: %s", warm->path, err_explain(e));
    return e == ERR_OK;
}

static bool warm_is_valid_stub(const struct rdb_stub_check *check, const struct entry_stub_fields *fields) {
    const struct warm *warm = CONTAINER_OF(check, const struct warm, stubs);
    return compression_saved_has_method(warm->server, fields->packed.method) &&
           (fields->location == 0 || warm->is_dry_run ||
            tier_restart_has_location(warm->tier, fields->location));
}

static struct warm *warm_create(struct server *server, const char *node_id) {
    struct warm *warm = server->warm = mem_zalloc(sizeof *warm);
    warm->server = server;
    warm->stubs.is_valid = warm_is_valid_stub;
    warm->node_id = node_id;
    warm->lock = -1;
    warm_set_path(server, NULL);
    return warm;
}

bool warm_open_dry(struct server *server, const char *node_id, unsigned shard_count) {
    struct tier_file_options tier = {.fs = server->fs,
                                     .dir = config_flash(server->config)->flash_dir,
                                     .bytes = config_flash(server->config)->flash_size,
                                     .shard_count = shard_count,
                                     .db_count = server->shards[0]->engine.db_count};
    char why[WARM_WHY_MAX];
    warm_create(server, node_id)->is_dry_run = true;
    bool may_start = warm_choose(server, NULL, why, sizeof why);
    warm_set_path(server, tier.dir);
    if (may_start && tier.dir != NULL)
        may_start =
            tier_restart_inspect(server, &(struct tier_restart_context){warm_choose}, &tier, why, sizeof why);
    server->warm->tier = NULL;
    if (!may_start)
        logger_log(&server->logger, LOGLEVEL_WARNING, "%s", why);
    return may_start;
}

/* A server with a tier also looks beside the snapshot, where a run without one may have left its file (I1). */
bool warm_open(struct server *server, const char *node_id) {
    const char *tier_dir = config_flash(server->config)->flash_dir;
    char why[WARM_WHY_MAX] =
        "Another server has the same dir and dbfilename, which warm-restart does not allow. "
        "Wait until it has exited, or give each server its own";
    if (server->config->is_sentinel)
        return true;
    struct warm *warm = warm_create(server, node_id);
    warm->dir = mem_dup_text(bytes_cstr(config_process(server->config)->dir));
    if (io_fs_open(server->fs, ".", O_RDONLY | O_DIRECTORY, 0, &warm->lock) != ERR_OK)
        warm->lock = -1;
    bool is_refused = warm_is_shared(server) && tier_dir == NULL &&
                      config_snapshots(server->config)->warm_restart == WARM_RESTART_YES;
    if (is_refused || !warm_choose(server, NULL, why, sizeof why)) {
        logger_log(&server->logger, LOGLEVEL_WARNING, "%s", why);
        return false;
    }
    warm_set_path(server, tier_dir);
    return tier_open(server, &(struct tier_restart_context){warm_choose});
}

void warm_close(struct server *server) {
    struct warm *warm = server->warm;
    if (warm == NULL)
        return;
    warm__await_close(warm);
    if (warm->lock >= 0)
        io_fs_close(server->fs, warm->lock);
    mem_free(warm->path);
    mem_free(warm->temporary);
    mem_free(warm->dir);
    mem_free(warm);
}

bool warm_is_pending(const struct server *server) {
    return server->warm != NULL && server->warm->is_pending;
}

/* Only a guarded file still exists. Without the tier's token it is invalid, so its deletion may fail. */
enum err warm_finish(struct server *server) {
    struct warm *warm = server->warm;
    must(warm->is_pending);
    warm->is_pending = false;
    enum err e = tier_restart_finish(warm->tier); /* I1 */
    if (e == ERR_OK && warm->is_guarded)
        (void)!warm_delete(server);
    return e;
}
