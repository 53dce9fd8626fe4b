/* recovery_skip.c: load-error-behavior, which decides about a key, function library or command that cannot be loaded
 * from a file that is otherwise intact.
 *
 * By default it stops and names the item and the option. With `skip` it goes on, and the data then differs from what
 * the files and the replicas hold. Hence:
 *   I1  Nothing is skipped silently: each item is counted, and the first LOGGED_MAX are named in the log.
 *   I2  Nothing is lost for good: the files are copied, durably, before the server can replace them. If that fails, the
 *       start fails.
 *   I3  The position in the replication stream is not restored (recovery_finish), so a full sync follows, whether this
 *       server is the primary or a replica.
 *   I4  The files are written anew, so that a later start needs no option. Until then each start skips these items.
 *
 * The other commands for a skipped key, and the rest of its transaction, are applied. A key that a skipped value
 * would overwrite, as by RENAME, is deleted. The copies are named NAME.unloadable, or NAME.unloadable.1 and so on if
 * a different one exists, and are never deleted; with their old names they load on another server. An imported Redis
 * AOF needs none, because the import keeps its files. A value whose end cannot be found cannot be skipped: one of an
 * unknown RDB type, or an invalid one above 2 MiB in a compressed file.
 *
 * The log names the copies, or the place of the imported files. The copies of an AOF load from an otherwise empty
 * appenddirname. */
#include "core/config/sections/snapshots.h"
#include "persist/aof/aof_dropped.h"
#include "persist/aof/tail_table.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery_internal.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

enum { LOGGED_MAX = RDB_LOAD_REASONS_MAX };

static uint64_t count_skipped(const struct recovery *r) {
    return atomic_load(&r->server->loading->skipped);
}

bool recovery__skips(const struct recovery *r) {
    return r->warm == NULL && config_snapshots(r->config)->load_error_behavior == LOAD_ERROR_SKIP;
}

/* ---- skipping ---- */

/* I1 */
static void skip(const struct recovery *r, const char *path, const char *why) {
    if (atomic_fetch_add(&r->server->loading->skipped, 1) < LOGGED_MAX)
        logger_log_detail(&r->server->logger, LOGLEVEL_WARNING, why, "Skipped in %s", path);
}

bool recovery__try_skip(struct recovery *r, const char *path, const char *why) {
    if (recovery__skips(r))
        skip(r, path, why);
    else
        atomic_store(&r->has_unloadable, true);
    return recovery__skips(r);
}

static bool decide(void *ctx, const char *why) {
    const struct recovery_file *file = ctx;
    return recovery__try_skip(file->recovery, file->path, why);
}

struct aof_skipper recovery__skipper(struct recovery_file *file) {
    return (struct aof_skipper){decide, file};
}

void recovery__note_unloadable(struct recovery *r, const char *path, const struct rdb_load_result *result) {
    uint64_t unnamed = result->skipped;
    for (size_t at = 0; at < result->reasons.len; at += strlen(result->reasons.ptr + at) + 1, unnamed--)
        skip(r, path, result->reasons.ptr + at);
    atomic_fetch_add(&r->server->loading->skipped, unnamed);
    if (result->is_skippable)
        atomic_store(&r->has_unloadable, true);
}

void recovery__name_skip_option(const struct recovery *r) {
    if (atomic_load(&r->has_unloadable))
        logger_log(
            &r->server->logger, LOGLEVEL_WARNING,
            "To load everything else, start once with --load-error-behavior skip, which keeps copies of the "
            "files and needs them to be undamaged. Or restore a backup. Or load the files with the server "
            "that wrote them, delete the key there, and run SAVE or BGREWRITEAOF");
}

/* ---- the files afterwards ---- */

bool recovery__must_keep_originals(const struct recovery *r) {
    return count_skipped(r) != 0 && !r->is_read_only && !r->has_kept_originals;
}

static enum err on_chunk(void *recovery) {
    return recovery__yield(recovery, 0);
}

/* A missing file is no error: the tail table is optional. Returns false if the load has failed. */
static bool keep_file(struct recovery *r, const char *path) {
    char kept[MANIFEST_PATH_MAX], why[RECOVERY_WHY_MAX];
    struct aof_dropped_copy copy = {.fs = r->location.fs, .on_chunk = on_chunk, .ctx = r};
    enum err e = io_fs_open(copy.fs, path, O_RDONLY, 0, &copy.from_fd);
    if (e == ERR_NOTFOUND)
        return true;
    if (e == ERR_OK) {
        e = io_fs_size(copy.fs, copy.from_fd, &copy.bytes);
        if (e == ERR_OK)
            e = aof_dropped_keep(copy, path, ".unloadable", kept);
        io_fs_drop_cache(copy.fs, copy.from_fd);
        io_fs_close(copy.fs, copy.from_fd);
    }
    if (e == ERR_OK) {
        logger_log(&r->server->logger, LOGLEVEL_WARNING, "The original %s is kept as %s", path, kept);
        return true;
    }
    snprintf(why, sizeof why, "no copy of the original can be kept, so nothing may be skipped: %s",
             err_explain(e));
    recovery__fail(r, path, why); /* I2 */
    return false;
}

static bool keep_generation(struct recovery *r, const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX];
    for (unsigned k = 0; k < g->shard_count; k++) {
        manifest_segment_path(&r->location, g, k, path);
        if (!keep_file(r, path))
            return false;
    }
    tail_table_path(&r->location, g, path);
    return keep_file(r, path);
}

static void keep_aof(struct recovery *r) {
    char path[MANIFEST_PATH_MAX];
    manifest_base_path(&r->location, r->manifest.base.number, path);
    if (r->manifest.base.number != 0 && !keep_file(r, path))
        return;
    for (size_t i = 0; i < r->manifest.count; i++)
        if (!keep_generation(r, &r->manifest.generations[i]))
            return;
    snprintf(path, sizeof path, "%s/%s.manifest", r->location.dir, r->location.name);
    (void)keep_file(r, path);
}

/* An import never changes the AOF of Redis, so that needs no copy. */
void recovery__keep_originals(struct recovery *r) {
    r->has_kept_originals = true;
    if (r->has_snapshot)
        (void)keep_file(r, config_snapshots(r->config)->dbfilename);
    else if (r->redis == NULL)
        keep_aof(r);
}

void recovery__finish_skipped(struct recovery *r) {
    struct server *server = r->server;
    uint64_t count = count_skipped(r);
    logger_log(&server->logger, LOGLEVEL_WARNING,
               "Keys, function libraries and commands left out because load-error-behavior is skip: %" PRIu64
               ". The log names the first %d. Check or delete their keys",
               count, (int)LOGGED_MAX);
    if (r->is_read_only)
        return;
    server->shards[0]->engine.stats.dirty += count; /* I4: for the save points */
    server->rewrite->is_scheduled |= r->is_aof;
}
