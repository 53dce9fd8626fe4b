/* warm_save.c: writes the keys file after the shards have ended, when the AOF and the replication offset are final.
 *
 * One new thread per shard writes that shard's keys. The main thread does no I/O, so that it can report progress and
 * give up on a device that hangs.
 *
 * If the keys file would be the only copy, a shutdown is refused while flash-dir cannot be written, is stalled, or
 * has less room than used_memory. NOSAVE and FORCE skip that check. The save can still fail, as when hashes with
 * shared names make the file larger. It is then repeated, and each error is logged, but after FORCE the process
 * exits with status 1. Such a shutdown also waits without a time limit for an operation that hangs in `dir`.
 *
 *   I1  With an AOF, the keys file holds exactly what a replay would yield, because the next run appends to that AOF.
 *   I2  The keys file never hides a snapshot or an AOF that someone else has put in place.
 *   I3  Without FORCE, the process does not exit while its memory has the only copy of guarded data.
 *
 * The ports and all connections but the one that sent SHUTDOWN are closed before the save. So after a signal, only the
 * exit of the process shows that the data is durable. Without the AOF, a signal waits for a long command to end, as it
 * does with save points, because the keys file has yet to be written. */
#include "shards/storage/recovery/warm_save.h"

#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/snapshots.h"
#include "core/config/version.h"
#include "core/exec/databases.h"
#include "core/io/io_system.h"
#include "core/os/address_space.h"
#include "shards/runtime/server.h"
#include "shards/storage/compression/compression_saved.h"
#include "shards/storage/flash/tier_restart.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/persistence/snapshot_path.h"
#include "shards/storage/recovery/rdb_write.h"
#include "shards/storage/recovery/warm.h"
#include "shards/storage/script_store/script_store.h"

#include <fcntl.h>
#include <inttypes.h>
#include <semaphore.h>
#include <stdio.h>
#include <sys/stat.h>

enum {
    WARM_CHUNKS_PER_FSYNC = 1024, /* of about 256 KiB; one fsync of a large file would seem to stall */
    WARM_REPORT_S = 2,
    WARM_PAUSE_MS_MIN = 100, /* between two attempts; it doubles each time */
    WARM_PAUSE_MS_MAX = 10000,
};

struct warm_run {
    struct server *server;
    const struct warm_save_options *options;
    struct tier_restart *tier; /* may be NULL */
    uint64_t keys, dirty;
    struct rdb_write_file file;
    _Atomic uint64_t chunks;     /* written so far */
    _Atomic uint64_t saved_keys; /* file.keys, which the main thread cannot read while an attempt begins */
    atomic_bool must_succeed;    /* I3 */
    sem_t ended;                 /* posted by the saving thread */
    const char *failure;         /* NULL: saved */
    bool is_lost;                /* an error has cost the only copy of guarded data */
};

struct warm_part {
    struct warm_run *run;
    struct engine *engine;
    pthread_t thread;
    bool has_thread;
    enum err result;
};

static enum err warm_on_chunk(void *ctx) {
    struct warm_run *run = ctx;
    atomic_store(&run->saved_keys, atomic_load(&run->file.keys));
    bool must_sync = (atomic_fetch_add(&run->chunks, 1) + 1) % WARM_CHUNKS_PER_FSYNC == 0;
    return must_sync ? io_fs_fsync(run->file.fs, run->file.fd) : ERR_OK;
}

static void *warm_part_main(void *ctx) {
    struct warm_part *part = ctx;
    part->result = rdb_write_engine(&part->run->file, part->engine, warm_on_chunk, part->run);
    return NULL;
}

/* Adds the state that a snapshot lacks. */
static void warm_add_fields(struct warm_run *run) {
    struct server *server = run->server;
    struct buf field = {0};
    rdb_write_add_aux(&run->file, KEYS_FILE_VERSION_FIELD, NUM_TEXT(KEYS_FILE_VERSION));
    if (!config_aof(server->config)->appendonly && run->options->repl_state.len != 0)
        rdb_write_add_aux(&run->file, WARM_REPL_STATE_FIELD, run->options->repl_state);
    script_store_save(server->scripts, &field);
    rdb_write_add_aux(&run->file, WARM_SCRIPTS_FIELD, buf_bytes(&field));
    uint64_t methods = compression_saved_methods(server);
    for (unsigned method = 0; compression_saved_next(server, methods, &method, &field);)
        rdb_write_add_aux(&run->file, COMPRESSION_SAVED_FIELD, buf_bytes(&field));
    field.len = 0;
    MEMORY_LIMITS_FOR_EACH (limit, server->shards[0])
        eviction_model_save(limit, &field);
    if (field.len != 0)
        rdb_write_add_aux(&run->file, WARM_HIT_COUNTS_FIELD, buf_bytes(&field));
    buf_deinit(&field);
}

static enum err warm_write_rdb(struct warm_run *run, int fd) {
    struct server *server = run->server;
    struct warm_part parts[SHARDS_MAX];
    struct rdb_file_info info = {.redis_version = COMPATIBLE_REDIS_VERSION,
                                 .created_s = server->shards[0]->engine.now_ms / MS_PER_S,
                                 .used_bytes = (uint64_t)atomic_load(&server->eviction->used_bytes)};
    rdb_write_begin(&run->file, server->fs, fd, server->config, info, &server->shards[0]->engine);
    rdb_write_keep_stubs(&run->file);
    warm_add_fields(run);
    unsigned count = server->shard_count;
    for (unsigned i = 0; i < count; i++) {
        parts[i] = (struct warm_part){.run = run, .engine = &server->shards[i]->engine};
        parts[i].has_thread =
            address_space_create_shard_thread(&parts[i].thread, warm_part_main, &parts[i]) == 0;
    }
    enum err e = tier_restart_sync(run->tier); /* meanwhile, because a device may have a large cache */
    for (unsigned i = 0; i < count; i++) {
        if (parts[i].has_thread)
            pthread_join(parts[i].thread, NULL);
        else
            warm_part_main(&parts[i]);
        e = e != ERR_OK ? e : parts[i].result;
    }
    if (e == ERR_OK)
        return rdb_write_end(&run->file);
    rdb_write_abort(&run->file);
    return e;
}

static bool warm_has_foreign_snapshot(const struct server *server) {
    struct snapshot_path names = {.server = server};
    snprintf(names.path, sizeof names.path, "%s", config_snapshots(server->config)->dbfilename);
    return snapshot_path_is_foreign(&names);
}

/* Returns why the next start must use the snapshot or the AOF, or NULL. */
static const char *warm_find_objection(const struct warm_run *run, bool is_only_copy) {
    const struct server *server = run->server;
    if (!is_only_copy && tier_restart_has_damage(run->tier))
        return "some values on flash are unreadable";
    if (config_aof(server->config)->appendonly) {
        bool is_complete = run->options->has_aof && !atomic_load(&server->aof->is_lost) &&
                           !atomic_load(&server->unpropagated.has_writes);
        return is_complete ? NULL : "the AOF lacks some writes"; /* I1 */
    }
    return !is_only_copy && warm_has_foreign_snapshot(server)
               ? "a snapshot was put in place while this server ran"
               : NULL; /* I2 */
}

/* Adds a second to the modification time of an outdated snapshot. A backup of that file which `cp -p` puts back would
 * otherwise have the same inode, size and time (I2). */
static void warm_mark_outdated(struct io_fs *fs, const char *path) {
    struct stat s;
    int fd;
    if (io_fs_open(fs, path, O_RDONLY | O_NONBLOCK, 0, &fd) != ERR_OK)
        return;
    if (io_fs_fstat(fs, fd, &s) == ERR_OK) {
        s.st_mtim.tv_sec++;
        io_fs_set_times(fs, fd, &s);
    }
    io_fs_close(fs, fd);
}

static struct atomic_file warm_keys_file(const struct server *server) {
    return (struct atomic_file){
        .fs = server->fs, .path = server->warm->path, .temporary = server->warm->temporary};
}

/* Unlike a query of the free space, an allocation also meets quotas, permissions and a read-only mount. Keys and values
 * rarely take more in the file than in RAM. Where space cannot be reserved, only the save shows whether it fits. */
enum err warm_save_probe(const struct server *server) {
    struct atomic_file keys = warm_keys_file(server);
    enum err e = tier_restart_fault(server->warm->tier);
    if (e == ERR_OK)
        e = atomic_file_open(&keys);
    if (e == ERR_OK)
        e = io_fs_write(keys.fs, keys.fd, BYTES_LIT("\n"), 0);
    if (e == ERR_OK)
        e = io_fs_allocate(keys.fs, keys.fd, MAX_OF(eviction_published_bytes(server), 1));
    atomic_file_close(&keys);
    return e == ERR_UNSUPPORTED ? ERR_OK : e;
}

static enum err warm_commit(const struct warm_run *run, struct atomic_file *keys,
                            struct keys_file_note *note) {
    note->rdb_bytes = run->file.frame.bytes;
    note->rdb_crc = run->file.frame.crc;
    if (run->tier != NULL)
        return tier_restart_end_save(run->tier, keys, note);
    enum err e = keys_file_write_note(keys->fs, keys->fd, note);
    return e == ERR_OK ? atomic_file_commit(keys) : e;
}

/* Sets run->failure, without an error, if the path must not be written. */
static enum err warm_try(struct warm_run *run, struct keys_file_note *note) {
    struct atomic_file keys = warm_keys_file(run->server);
    enum err e = tier_restart_begin_save(run->tier);
    if (e == ERR_OK)
        e = atomic_file_open(&keys);
    run->failure = warm__check_path(run->server); /* after the open: I3 of warm.c */
    if (e == ERR_OK && run->failure == NULL && (e = warm_write_rdb(run, keys.fd)) == ERR_OK)
        e = warm_commit(run, &keys, note);
    atomic_file_close(&keys);
    return e;
}

static enum err warm_try_until_saved(struct warm_run *run, struct keys_file_note *note) {
    for (int64_t pause_ms = WARM_PAUSE_MS_MIN;; pause_ms = MIN_OF(2 * pause_ms, WARM_PAUSE_MS_MAX)) {
        enum err e = warm_try(run, note);
        if (e == ERR_OK || !atomic_load(&run->must_succeed)) /* I3 */
            return e;
        logger_log(
            &run->server->logger, LOGLEVEL_WARNING,
            "%s cannot be saved: %s. Trying again, because no snapshot or AOF has the data. Correct the "
            "error, or give up the data with SIGKILL",
            run->server->warm->path, err_explain(e));
        io_sleep_ns(pause_ms * NS_PER_MS);
    }
}

static void warm_run_save(struct warm_run *run) {
    const struct config *config = run->server->config;
    struct keys_file_note note = {.dirty = run->dirty};
    note.is_only_copy =
        run->keys != 0 && !config_aof(config)->appendonly &&
        (run->dirty != 0 || !snapshot_path_is_latest(run->server, config_snapshots(config)->dbfilename));
    if (note.is_only_copy != 0 && note.dirty == 0)
        note.dirty = 1; /* or the next run would take an older snapshot for a copy */
    bool is_guarded = note.is_only_copy != 0 && warm_guards_data(config);
    atomic_store(&run->must_succeed, is_guarded && !run->options->is_forced);
    bool is_contested = note.is_only_copy != 0 && warm_has_foreign_snapshot(run->server);
    if (note.is_only_copy != 0 && !is_contested)
        warm_mark_outdated(run->server->fs, config_snapshots(config)->dbfilename);
    note.context = warm__context(run->server, run->options->node_id);
    if (is_contested)
        note.context.files = 0; /* I2: the next start finds the snapshot new */
    if ((run->failure = warm_find_objection(run, note.is_only_copy != 0)) != NULL)
        return;
    enum err e = warm_try_until_saved(run, &note);
    if (e != ERR_OK)
        run->failure = err_explain(e);
    run->is_lost = e != ERR_OK && is_guarded;
}

static void *warm_main(void *ctx) {
    struct warm_run *run = ctx;
    warm__await_close(run->server->warm);
    warm_run_save(run);
    sem_post(&run->ended);
    return NULL;
}

/* Time is counted in waits, so that a process that has been paused does not look stalled. */
static void warm_await(struct warm_run *run, pthread_t thread) {
    int64_t timeout_ms = config_basalt(run->server->config)->disk_stall_timeout, idle_ms = 0;
    uint64_t seen = 0;
    for (unsigned seconds = 1;; seconds++) {
        struct timespec until = io_timespec(io_clock_ns(CLOCK_MONOTONIC) + NS_PER_S);
        if (sem_clockwait(&run->ended, CLOCK_MONOTONIC, &until) == 0) {
            pthread_join(thread, NULL);
            return;
        }
        uint64_t chunks = atomic_load(&run->chunks);
        idle_ms = chunks == seen ? idle_ms + MS_PER_S : 0;
        seen = chunks;
        if (timeout_ms != 0 && idle_ms >= timeout_ms && !atomic_load(&run->must_succeed)) /* I3 */
            run->options->exit_stalled(run->server);
        if (chunks != 0 && seconds % WARM_REPORT_S == 0)
            logger_log(&run->server->logger, LOGLEVEL_NOTICE,
                       "Saving for a warm start: %" PRIu64 " of %" PRIu64 " keys",
                       atomic_load(&run->saved_keys), run->keys);
    }
}

bool warm_save(struct server *server, const struct warm_save_options *options) {
    struct warm_run run = {.server = server, .options = options, .tier = server->warm->tier};
    int64_t begun_ms = io_clock_ms(CLOCK_MONOTONIC);
    pthread_t thread;
    for (unsigned i = 0; i < server->shard_count; i++) {
        run.keys += DATABASES_TOTAL(&server->shards[i]->engine, count);
        run.dirty += server->shards[i]->engine.stats.dirty;
    }
    run.dirty -= server->save->saved_dirty;
    sem_init(&run.ended, 0, 0);
    if (address_space_create_shard_thread(&thread, warm_main, &run) == 0)
        warm_await(&run, thread);
    else
        warm_main(&run);
    sem_destroy(&run.ended);
    if (run.failure != NULL)
        logger_log(&server->logger, LOGLEVEL_WARNING, "%s is not saved: %s. %s", server->warm->path,
                   run.failure,
                   run.is_lost ? "All writes that no snapshot has are lost"
                               : "The next start loads the snapshot or the AOF, or is empty without them");
    else
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Saved %s for a warm start: %.3f seconds (%" PRIu64 " key%s, %.1f MB)", server->warm->path,
                   (double)(io_clock_ms(CLOCK_MONOTONIC) - begun_ms) / MS_PER_S, run.keys,
                   num_plural(run.keys), (double)run.file.frame.bytes / 1e6);
    return !run.is_lost;
}
