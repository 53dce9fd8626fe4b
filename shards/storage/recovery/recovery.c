/* recovery.c: loads the data at startup, as a sequence of steps that all shard threads run in lockstep.
 *
 * The files need not match the server. They may end in the middle of a write, be those of Redis, or have been written
 * by another number of shards. Example: an AOF with a base and the two segments of generation 3 is loaded by a server
 * with four shards.
 *
 *   base 3 ---------> 2 temporary engines ---reshard---> the 4 shards ---> open generation 4, with 4 segments
 *                       ^
 *   segments 3 ---------' scan, cut, replay
 *
 * In each step a thread touches only the segments and engines whose index is its own modulo the thread count; thread 0
 * does the global work. All threads wait for each other after each step, and thread 0 then chooses the next one.
 *
 * First, thread 0 reads the manifest or creates a new AOF. An RDB file is then loaded (recovery_rdb.c), or Redis files
 * are imported (recovery_redis.c). A warm start loads its keys file instead (recovery_warm.c). For each generation:
 *   scan      All threads read and verify the segments, completed from the commit journal.
 *   cut       Thread 0 decides how much of each to keep (persist/aof/aof_cut.h).
 *   reshard   All move the keys loaded so far to engines for the generation's placement (4 steps).
 *   replay    All execute the effects.
 *   keep      All copy what the cut drops to other files (persist/aof/aof_dropped.h).
 *   truncate  All truncate and fsync the files. This is last, so that a failed replay leaves them unchanged.
 *
 * Finally the commit journal is ended, the keys are moved to the server's shards, the files are copied if something in
 * them was skipped (recovery_skip.c), a new generation is added if the placement has changed, a new journal is begun,
 * and every shard opens its segment and appends a marker.
 *   I1  has_failed affects the sequence only between two steps, so all threads agree on it.
 *   I2  Truncation is durable before data commands are served, so a dropped frame cannot reappear among newer ones.
 *       For the same reason, the old commit journal is durably ended before any frame is appended.
 *   I3  A generation is replayed with its original placement, because FLUSHALL or SWAPDB in a segment applies only to
 *       that shard's keys.
 *
 * Explicit steps, rather than one function that blocks, let the simulator run all shards on one thread. */
#include "shards/storage/recovery/recovery.h"

#include "cluster/replication/repl_received.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/snapshots.h"
#include "core/config/sections/testing.h"
#include "core/io/io_system.h"
#include "core/search/catalog/search_persist.h"
#include "persist/aof/aof_dir.h"
#include "persist/aof/aof_files.h"
#include "persist/aof/aof_load.h"
#include "persist/aof/aof_repl_state.h"
#include "persist/aof/journal_file.h"
#include "persist/aof/manifest.h"
#include "persist/aof/reshard.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/eviction_model.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_epoch.h"
#include "shards/storage/persistence/aof_journal.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery_internal.h"
#include "shards/storage/recovery/reload.h"
#include "shards/storage/recovery/warm.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static const int64_t RECOVERY_REPORT_NS = 2000000000;

struct recovery *recovery_new(struct server *server) {
    struct recovery *r = mem_zalloc(sizeof *r);
    r->server = server;
    r->threads = server->shard_count;
    r->config = config_clone(server->config);
    r->is_aof = config_aof(server->config)->appendonly;
    r->what = r->is_aof ? "The AOF" : "The snapshot";
    r->location = (struct manifest_location){server->fs, config_aof(server->config)->appenddirname,
                                             config_aof(server->config)->appendfilename};
    r->warm = warm_is_pending(server) ? server->warm : NULL;
    r->is_preload = recovery_has_preload(server);
    pthread_barrier_init(&r->barrier, NULL, r->threads);
    return r;
}

void recovery__free_fields(struct recovery *r) {
    buf_deinit(&r->repl_state);
    buf_deinit(&r->indexes);
    buf_deinit(&r->scripts);
    buf_deinit(&r->hit_counts);
    buf_deinit(&r->server->loading->repl_unapplied);
}

void recovery_free(struct recovery *r) {
    if (!r)
        return;
    must(!r->segments && !r->engines);
    recovery__rdb_close(r);
    manifest_deinit(&r->manifest);
    manifest_deinit(&r->later);
    repl_received_free(r->received);
    recovery__free_fields(r);
    config_free(r->config);
    pthread_barrier_destroy(&r->barrier);
    mem_free(r);
}

bool recovery_is_needed(const struct server *server) {
    struct io_fs *fs = server->fs;
    int fd;
    if (config_aof(server->config)->appendonly || recovery_has_preload(server) || warm_is_pending(server))
        return true;
    enum err e = io_fs_open(fs, config_snapshots(server->config)->dbfilename, O_RDONLY, 0, &fd);
    if (e == ERR_OK)
        io_fs_close(fs, fd);
    return e != ERR_NOTFOUND;
}

bool recovery_has_failed(const struct recovery *r) {
    return r != NULL && atomic_load(&r->has_failed);
}

void recovery_set_serving(struct recovery *r) {
    r->is_serving = true;
    r->is_startup = r->server->reload->deferred == NULL;
}

void recovery_prepare_start(struct server *server) {
    if (server->config->is_sentinel)
        return;
    if (!recovery_has_preload(server))
        recovery_report_unused_aof(server);
    if (!recovery_is_needed(server))
        return;
    server->recovery = recovery_new(server);
    recovery_set_serving(server->recovery);
    gate_close(server, GATE_LOADING);
}

static bool recovery_must_end(const struct recovery *r) {
    return r->is_serving && atomic_load_explicit(&r->server->is_stopping, memory_order_relaxed);
}

enum err recovery__yield(struct recovery *r, unsigned k) {
    unsigned thread = r->step == STEP_CUT ? 0 : k % r->threads;
    return !r->is_serving || loading_process_events(r->server->shards[thread], false) ? ERR_OK : ERR_CANCELED;
}

bool recovery__fail(struct recovery *r, const char *file, const char *why) {
    atomic_store(&r->has_failed, true);
    if (recovery_must_end(r))
        return false; /* recovery_is_interrupted logs it */
    logger_log_detail(&r->server->logger, LOGLEVEL_WARNING, why, "%s cannot be loaded: %s",
                      r->warm != NULL ? "The data of the last shutdown" : r->what, file);
    return true;
}

void recovery__path(const struct recovery *r, unsigned k, char *path) {
    manifest_segment_path(&r->location, r->generation, k, path);
    if (r->is_read_only)
        aof_files_find_listed(&r->location, path);
}

/* ---- a generation ---- */

static void recovery_open_generation(struct recovery *r, size_t i) {
    r->generation = &r->manifest.generations[i];
    r->segment_count = r->generation->shard_count;
    r->segments = mem_zalloc(r->segment_count * sizeof *r->segments);
    for (unsigned k = 0; k < r->segment_count; k++) {
        r->segments[k].recovery = r;
        r->segments[k].index = k;
    }
    if (!r->is_aof_in_use)
        recovery__read_journal(r);
}

void recovery__close_generation(struct recovery *r) {
    for (unsigned k = 0; k < r->segment_count; k++) {
        struct recovery_segment *s = &r->segments[k];
        if (s->is_open) {
            io_fs_drop_cache(s->reader.fs, s->reader.fd);
            segment_reader_close(&s->reader);
        }
        segment_scan_deinit(&s->scan);
        aof_cut_tail_deinit(&s->tail);
        r->effects += s->loaded.effects;
        r->bytes += s->loaded.bytes;
    }
    journal_file_free_patches(r->patches, r->segment_count);
    r->patches = NULL;
    mem_free(r->segments);
    r->segments = NULL;
}

/* ---- prepare ---- */

/* Prepares to load the files listed in the manifest. */
static void recovery_prepare_generations(struct recovery *r) {
    const struct manifest_base *base = &r->manifest.base;
    char path[MANIFEST_PATH_MAX];
    r->received = r->is_startup ? repl_received_new() : NULL;
    recovery_open_generation(r, 0);
    recovery__sum_sizes(r);
    if (base->number == 0)
        return;
    manifest_base_path(&r->location, base->number, path);
    if (r->is_read_only)
        aof_files_find_listed(&r->location, path);
    enum err e = r->is_read_only ? ERR_OK : aof_files_publish_base(&r->location, base->number);
    if (e == ERR_OK && !r->is_read_only)
        e = aof_files_publish_segments(&r->location, r->generation);
    if (e != ERR_OK) {
        recovery__fail(r, path, err_explain(e));
        return;
    }
    if (r->warm != NULL)
        return;
    recovery__rdb_open(r, path, true);
    if (r->rdb == NULL)
        return;
    r->initial_engine_count = r->generation->shard_count;
    recovery__rdb_expect(r, base->bytes, base->crc);
}

/* Locks the AOF directory and reads the manifest. Without one, it looks for files of Redis to import, and otherwise
 * creates an empty AOF. */
static void recovery_prepare_aof(struct recovery *r) {
    char why[RECOVERY_WHY_MAX] = "";
    enum err e = ERR_OK;
    int lock = r->server->aof->lock;
    if (lock < 0 && !r->is_check)
        e = (r->is_read_only ? aof_files_lock_existing : aof_files_lock)(&r->location, &lock, why,
                                                                         sizeof why);
    r->server->aof->lock = lock;
    if (!r->is_read_only) /* a reload may find other files than those that it has closed */
        r->server->aof->listing.unneeded_id = 0;
    if (e == ERR_OK)
        e = manifest_read(&r->location, &r->manifest, why, sizeof why);
    if (e == ERR_OK) {
        recovery_prepare_generations(r);
        return;
    }
    if (r->warm != NULL) {
        recovery__fail(r, r->location.dir, why[0] ? why : err_explain(e));
        return;
    }
    enum err found = e;
    if (e == ERR_NOTFOUND)
        e = aof_files_check(&r->location, !r->is_read_only, why, sizeof why);
    if (e == ERR_NOTFOUND && r->is_dry_run) /* a start would have created the directory */
        e = ERR_OK;
    if (e == ERR_OK || found == ERR_CORRUPT)
        recovery__redis_find(r);
    if (r->redis || atomic_load(&r->has_failed) || (e == ERR_OK && r->is_dry_run))
        return;
    if (e == ERR_OK && r->is_read_only)
        e = ERR_NOTFOUND;
    if (e == ERR_OK)
        e = aof_files_add(&r->location, &r->manifest, r->server->placement, why, sizeof why);
    if (e != ERR_OK)
        recovery__fail(r, r->location.dir, why[0] ? why : err_explain(e));
    else
        recovery_open_generation(r, 0);
}

static void recovery_prepare(struct recovery *r) {
    if (recovery_must_end(r)) /* the listeners could not be opened */
        return;
    r->begun_ns = io_fresh_ns(r->server->shards[0]->io);
    atomic_store(&r->server->loading->total_bytes, 0);
    atomic_store(&r->server->loading->loaded_bytes, 0);
    loading_note_start(r->server->shards[0]);
    gate_close(r->server, GATE_LOADING);
    atomic_store(&r->server->loading->skipped, 0);
    if (r->warm != NULL) {
        recovery__warm_open(r);
        if (r->is_aof)
            recovery_prepare_aof(r);
        recovery__warm_begin(r);
    } else if (r->is_preload) {
        recovery__preload_open(r);
    } else if (!r->is_aof) {
        r->initial_engine_count = r->threads;
        recovery__rdb_open(
            r, r->checked_file ? r->checked_file : config_snapshots(r->server->config)->dbfilename, false);
    } else if (r->checked_file) {
        recovery__redis_find(r);
    } else {
        recovery_prepare_aof(r);
    }
}

/* ---- engines ---- */

/* The placement needed next: the generation's or, after the last one, the server's. */
static struct placement recovery_engines_wanted(const struct recovery *r) {
    if (r->warm != NULL)
        return r->server->placement;
    if (r->initial_engine_count && !r->generation)
        return engine_placement(r->config, r->initial_engine_count);
    return r->generations_done < r->manifest.count ? r->generation->placement : r->server->placement;
}

static void recovery_drop_previous(struct recovery *r) {
    if (r->reshard)
        reshard_free(r->reshard);
    recovery__drop_engines(r, r->previous, r->previous_count);
    r->previous = NULL;
    r->reshard = NULL;
}

/* ---- replay ---- */

void recovery__report(struct recovery_segment *s, uint64_t scanned, uint64_t replayed) {
    uint64_t bytes = (scanned + replayed * (RECOVERY_SCAN_SHARE - 1)) / RECOVERY_SCAN_SHARE;
    if (bytes <= s->reported_bytes)
        return;
    loading_add_progress(s->recovery->server->loading, (int64_t)(bytes - s->reported_bytes));
    s->reported_bytes = bytes;
}

/* Reports progress and serves clients during a replay. A request to stop takes effect at the reader's next chunk. */
static void recovery_on_progress(void *ctx, uint64_t offset) {
    struct recovery_segment *s = ctx;
    struct server *server = s->recovery->server;
    const struct shard *shard = server->shards[s->index % s->recovery->threads];
    if (!loading_is_due(shard))
        return;
    recovery__report(s, s->scan.end, offset);
    int64_t delay_us = config_testing(shard->engine.config)->key_load_delay;
    if (recovery__yield(s->recovery, s->index) == ERR_OK && delay_us > 0)
        io_sleep_ns(delay_us * NS_PER_US);
    int64_t now_ns = io_fresh_ns(shard->io);
    if (now_ns < s->next_report_ns)
        return;
    if (s->next_report_ns != 0)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Loading segment %u of %u: %" PRIu64 " of %" PRIu64 " MB", s->index,
                   s->recovery->generation->shard_count, offset >> 20, s->tail.end >> 20);
    s->next_report_ns = now_ns + RECOVERY_REPORT_NS;
}

static void recovery_replay(struct recovery *r, unsigned k) {
    if (r->warm != NULL) {
        recovery__warm_skip_replay(r, k);
        return;
    }
    if (r->is_dry_run)
        return;
    struct recovery_segment *s = &r->segments[k];
    char why[RECOVERY_WHY_MAX] = "";
    char path[MANIFEST_PATH_MAX];
    struct recovery_file file = {r, path};
    struct aof_load_host host = {recovery_on_progress, s, recovery__skipper(&file), recovery__on_frame};
    dcheck(placement_equal(r->engines[k]->placement, r->generation->placement)); /* I3 */
    recovery__path(r, k, path);
    enum err e = aof_load(&s->reader, s->tail.end, r->engines[k], host, &s->loaded, why, sizeof why);
    if (e == ERR_OK && (e = recovery__read_dropped_input_frames(s)) != ERR_OK)
        snprintf(why, sizeof why, "cannot be read: %s", err_explain(e));
    recovery__report(s, s->reader.size, s->reader.size);
    if (e != ERR_OK)
        recovery__fail(r, path, why);
}

/* ---- opening the AOF ---- */

/* Closes the last generation in the manifest and adds one for the current placement. */
static void recovery_add_generation(struct recovery *r) {
    char why[RECOVERY_WHY_MAX] = "";
    for (unsigned k = 0; k < r->generation->shard_count; k++) {
        struct manifest_segment *m = &r->generation->segments[k];
        m->is_closed = true;
        m->end_bytes = r->segments[k].tail.end;
        m->end_frames = r->segments[k].tail.seq;
    }
    if (r->segment_count != r->threads)
        logger_log(&r->server->logger, LOGLEVEL_NOTICE,
                   "The AOF was written by %u shard%s, and this server has %u. Its keys have been "
                   "redistributed, and new writes go to new segments",
                   r->segment_count, num_plural(r->segment_count), r->threads);
    if (r->server->placement.kind != r->generation->placement.kind)
        logger_log(&r->server->logger, LOGLEVEL_NOTICE, "The key placement has changed from '%s' to '%s'",
                   placement_name(r->generation->placement.kind), placement_name(r->server->placement.kind));
    if (strcmp(r->server->placement.prefixes, r->generation->placement.prefixes) != 0)
        logger_log(&r->server->logger, LOGLEVEL_NOTICE,
                   "Keys are now placed by the prefixes '%s' instead of '%s'", r->server->placement.prefixes,
                   r->generation->placement.prefixes);
    r->generation = NULL; /* the manifest's array is reallocated */
    if (aof_files_add(&r->location, &r->manifest, r->server->placement, why, sizeof why) != ERR_OK) {
        recovery__fail(r, r->location.dir, why);
        return;
    }
    recovery__close_generation(r);
    recovery_open_generation(r, r->manifest.count - 1);
    r->epoch = r->settled = 0; /* the new generation has no markers */
}

static void recovery_open_aof(struct recovery *r, struct shard *shard) {
    struct recovery_segment *s = &r->segments[shard->index];
    char path[MANIFEST_PATH_MAX];
    if (!s->is_open) {
        recovery__scan(r, shard->index); /* a new, empty segment */
        s->tail.end = s->scan.end;
    }
    recovery__path(r, shard->index, path);
    int fd;
    enum err e = io_fs_open(r->location.fs, path, O_RDWR, 0, &fd);
    if (e != ERR_OK) {
        recovery__fail(r, path, err_explain(e));
        return;
    }
    shard->txn_count = r->txn_count;
    struct aof_options options = {
        .fd = fd,
        .queue = aof_journal_queue(r->journal, shard->index),
        .fs = r->location.fs,
        .id = s->reader.header.id,
        .generation = r->generation->number,
        .offset = s->tail.end,
        .seq = s->tail.seq,
        .epoch = r->settled,
        .ticket = r->last_ticket,
        .sync = r->sync,
    };
    e = tail_entry_open(&r->location, r->generation, shard->index, s->tail.seq, &options.tail);
    if (e != ERR_OK) {
        io_fs_close(r->location.fs, fd);
        tail_table_path(&r->location, r->generation, path);
        recovery__fail(r, path, err_explain(e));
        return;
    }
    aof_open(shard, &options);
    aof_append_recovery_marker(shard, r->epoch + 1, r->settled);
}

/* Sets the base size for auto-aof-rewrite-percentage. */
static void recovery_record_sizes(const struct recovery *r) {
    struct aof_rewrite *rewrite = r->server->rewrite;
    rewrite->closed_bytes = manifest_closed_bytes(&r->manifest);
    rewrite->base_bytes = rewrite->closed_bytes;
    for (unsigned k = 0; k < r->segment_count && r->segments; k++)
        rewrite->base_bytes += r->segments[k].tail.end;
}

static void recovery_finish(struct recovery *r) {
    struct server *server = r->server;
    uint64_t keys = 0;
    server->aof->epoch = r->epoch + 1;
    server->aof->first_epoch = 0;
    server->aof->unsettled_epoch =
        r->epoch != 0 ? r->epoch + 1 : 0; /* a crash may have left writes unsettled */
    server->aof->always_epoch = r->sync == AOF_SYNC_ALWAYS ? 0 : UINT64_MAX;
    if (r->is_startup && server->aof->lock >= 0)
        server->aof->fingerprint = aof_dir_fingerprint(&r->location);
    recovery_record_sizes(r);
    recovery__close_generation(r);
    recovery__redis_close(r); /* still open after a read-only load */
    recovery__drop_engines(r, r->engines, r->engine_count);
    r->engines = NULL;
    for (unsigned i = 0; i < server->shard_count; i++)
        for (int db = 0; db < server->shards[i]->engine.db_count; db++)
            if (server->shards[i]->engine.dbs[db])
                keys += keyspace_count(server->shards[i]->engine.dbs[db]);
    double seconds = (double)(io_fresh_ns(server->shards[0]->io) - r->begun_ns) / NS_PER_S;
    server->loading->key_count = keys;
    server->loading->aof_command_count = r->effects;
    server->loading->is_doubtful |= atomic_load(&server->loading->skipped) != 0;
    recovery__take_received(r);
    if (r->is_preload)
        recovery__preload_finish(r, keys);
    server->loading->repl_state = buf_bytes(&r->repl_state);
    /* The data no longer matches the saved replication offset. */
    if (atomic_load(&server->loading->skipped) != 0)
        recovery__finish_skipped(r);
    else if (r->is_startup)
        (void)server->hooks->run_features(
            FEATURE_RESUME, (struct feature_args){.server = server, .shard = server->shards[0]});
    server->loading->repl_state = BYTES_NONE;
    recovery__free_fields(r);
    /* The published total still has the buffers that were just freed, and other shards would evict keys for them. */
    if (eviction_has_limit(server->shards[0]->eviction))
        eviction_publish(server->shards[0]->eviction);
    gate_open(server, GATE_LOADING);
    logger_log(&server->logger, LOGLEVEL_NOTICE,
               "DB loaded from %s: %.3f seconds (%" PRIu64 " key%s, %" PRIu64 " AOF command%s, %.1f MB)",
               r->warm != NULL ? (r->warm->tier != NULL ? "flash" : r->warm->path)
               : r->is_aof     ? "append only file"
                               : "disk",
               seconds, keys, num_plural(keys), r->effects, num_plural(r->effects), (double)r->bytes / 1e6);
}

static void recovery_abort(struct recovery *r, struct shard *shard) {
    if (!shard->aof)
        aof_journal_close(aof_journal_queue(r->journal, shard->index), 0);
    else if (aof_close(shard, r->epoch + 2) != ERR_OK)
        logger_log(&r->server->logger, LOGLEVEL_WARNING, "Shard %u: the AOF could not be closed",
                   shard->index);
    if (shard->index != 0)
        return;
    if (r->warm == NULL)
        recovery__name_skip_option(r);
    else if (!recovery_must_end(r))
        recovery__warm_name_remedy(r);
    recovery__rdb_close(r);
    recovery__redis_close(r);
    if (r->segments)
        recovery__close_generation(r);
    recovery_drop_previous(r);
    recovery__drop_engines(r, r->engines, r->engine_count);
    r->engines = NULL;
}

/* ---- steps ---- */

/* The part of the step that only thread 0 runs. */
static void recovery_step_global(struct recovery *r) {
    switch (r->step) {
    case STEP_PREPARE: recovery_prepare(r); return;
    case STEP_RDB_VERIFY:
        recovery__rdb_verify(r);
        recovery__rdb_close(r);
        if (!r->redis)
            r->initial_engine_count = 0;
        return;
    case STEP_REDIS_REPLAY: recovery__redis_replay(r); return;
    case STEP_REDIS_BEGIN: recovery__redis_begin(r); return;
    case STEP_REDIS_COMMIT:
        recovery__redis_commit(r);
        recovery__redis_close(r);
        if (!atomic_load(&r->has_failed))
            recovery_open_generation(r, 0);
        r->generations_done = r->manifest.count;
        return;
    case STEP_CUT: recovery__cut(r); return;
    case STEP_STORE_CUT:
        recovery__store_cut(r);
        recovery__unlist_later(r);
        return;
    case STEP_RESHARD_BEGIN: recovery__begin_reshard(r, recovery_engines_wanted(r)); return;
    case STEP_RESHARD_END: recovery_drop_previous(r); return;
    case STEP_NEXT_GENERATION:
        recovery__close_generation(r);
        recovery_open_generation(r, r->generations_done);
        return;
    case STEP_KEEP_ORIGINALS: recovery__keep_originals(r); return;
    case STEP_ADD_GENERATION: recovery_add_generation(r); return;
    case STEP_OPEN_JOURNAL: recovery__open_journal(r); return;
    case STEP_END_JOURNAL: recovery__end_journal(r); return;
    case STEP_FINISH: recovery_finish(r); return;
    case STEP_RDB_LOAD:
    case STEP_RDB_DISCARD:
    case STEP_WARM_RESTORE:
    case STEP_REDIS_WRITE:
    case STEP_SCAN:
    case STEP_KEEP_DROPPED:
    case STEP_TRUNCATE:
    case STEP_RESHARD_TAKE:
    case STEP_RESHARD_PUT:
    case STEP_REPLAY:
    case STEP_OPEN:
    case STEP_ABORT:
    case STEP_DONE: return;
    }
}

/* The part of each step that runs per segment. */
static void (*const SEGMENT_STEPS[STEP_DONE])(struct recovery *r, unsigned k) = {
    [STEP_SCAN] = recovery__scan,
    [STEP_REPLAY] = recovery_replay,
    [STEP_KEEP_DROPPED] = recovery__keep_dropped,
    [STEP_TRUNCATE] = recovery__truncate,
};

struct recovery_budget {
    struct budget budget;
    struct recovery *recovery;
    unsigned thread;
};

static int64_t recovery_renew(struct budget *budget) {
    const struct recovery_budget *p = CONTAINER_OF(budget, struct recovery_budget, budget);
    return recovery__yield(p->recovery, p->thread) == ERR_OK ? BUDGET_ALLOWANCE : 0;
}

static void recovery_run_step(struct recovery *r, struct shard *shard) {
    unsigned thread = shard->index;
    struct recovery_budget p = {budget_renewable(BUDGET_ALLOWANCE, recovery_renew), r, thread};
    if (thread == 0)
        recovery_step_global(r);
    for (unsigned k = thread; SEGMENT_STEPS[r->step] && k < r->generation->shard_count; k += r->threads) {
        SEGMENT_STEPS[r->step](r, k);
        segment_reader_trim(&r->segments[k].reader);
    }
    if (r->step == STEP_RDB_LOAD)
        recovery__rdb_load(r, thread);
    if (r->step == STEP_RDB_DISCARD)
        recovery__rdb_discard(r, thread);
    if (r->step == STEP_REDIS_WRITE)
        recovery__redis_write(r, thread);
    if (r->step == STEP_RESHARD_TAKE && r->reshard)
        reshard_take(r->reshard, thread, &p.budget);
    if (r->step == STEP_RESHARD_PUT && r->reshard)
        reshard_put(r->reshard, thread, &p.budget);
    if (r->step == STEP_RDB_VERIFY || r->step == STEP_RESHARD_PUT)
        for (unsigned k = thread; k < r->engine_count; k += r->threads)
            recovery__define_indexes(r, r->engines[k], &p.budget);
    if (r->step == STEP_WARM_RESTORE && !r->is_dry_run)
        recovery__warm_restore(r, shard);
    if (r->step == STEP_OPEN && r->warm == NULL)
        MEMORY_LIMITS_FOR_EACH (limit, shard)
            eviction_model_end_replay(limit);
    if (r->step == STEP_OPEN)
        recovery_open_aof(r, shard);
    if (r->step == STEP_ABORT)
        recovery_abort(r, shard);
}

/* Chooses the next step once the engines have the right placement. */
static enum recovery_step recovery_after_reshard(const struct recovery *r) {
    if (r->rdb)
        return STEP_RDB_LOAD;
    if (r->redis && r->initial_engine_count)
        return STEP_REDIS_REPLAY;
    if (r->generations_done < r->manifest.count)
        return STEP_REPLAY;
    if (recovery__must_keep_originals(r))
        return STEP_KEEP_ORIGINALS;
    if (r->is_read_only || !r->is_aof || (!r->redis && !r->generation))
        return STEP_FINISH;
    if (r->redis)
        return STEP_REDIS_BEGIN;
    return placement_equal(r->generation->placement, r->server->placement) ? STEP_OPEN_JOURNAL
                                                                           : STEP_ADD_GENERATION;
}

static bool recovery_must_reshard(const struct recovery *r) {
    return !r->engines || !placement_equal(r->engines[0]->placement, recovery_engines_wanted(r));
}

static enum recovery_step recovery_reshard_if_needed(const struct recovery *r) {
    return recovery_must_reshard(r) ? STEP_RESHARD_BEGIN : recovery_after_reshard(r);
}

static enum recovery_step recovery_after_rdb(const struct recovery *r) {
    return r->redis || !r->generation ? recovery_reshard_if_needed(r) : STEP_SCAN;
}

/* True if a shutdown was requested. Only shard 0 checks, so that all threads agree. */
static bool recovery_is_interrupted(struct recovery *r) {
    if (!recovery_must_end(r))
        return false;
    atomic_store(&r->has_failed, true);
    if (r->begun_ns)
        logger_log(&r->server->logger, LOGLEVEL_NOTICE, "Loading was interrupted");
    return true;
}

static enum recovery_step recovery_next(struct recovery *r) {
    if (r->step == STEP_ABORT || r->step == STEP_FINISH)
        return STEP_DONE;
    if (recovery_is_interrupted(r) || atomic_load(&r->has_failed)) /* I1 */
        return STEP_ABORT;
    switch (r->step) {
    case STEP_PREPARE:
        if (r->initial_engine_count)
            return STEP_RESHARD_BEGIN;
        return r->generation ? STEP_SCAN : STEP_FINISH; /* a dry run may find no file */
    case STEP_RDB_LOAD: return recovery__rdb_must_restart(r) ? STEP_RDB_DISCARD : STEP_RDB_VERIFY;
    case STEP_RDB_VERIFY: return r->warm != NULL ? STEP_WARM_RESTORE : recovery_after_rdb(r);
    case STEP_WARM_RESTORE: return recovery_after_rdb(r);
    case STEP_RDB_DISCARD: return r->warm != NULL ? recovery__warm_give_up(r) : recovery_reshard_if_needed(r);
    case STEP_REDIS_REPLAY: return recovery_reshard_if_needed(r);
    case STEP_REDIS_BEGIN: return STEP_REDIS_WRITE;
    case STEP_REDIS_WRITE: return STEP_REDIS_COMMIT;
    case STEP_REDIS_COMMIT: return STEP_OPEN_JOURNAL;
    case STEP_NEXT_GENERATION: return STEP_SCAN;
    case STEP_SCAN: return r->is_aof_in_use ? STEP_FINISH : STEP_CUT;
    case STEP_CUT: return recovery_must_reshard(r) ? STEP_RESHARD_BEGIN : STEP_REPLAY;
    case STEP_RESHARD_BEGIN: return STEP_RESHARD_TAKE;
    case STEP_RESHARD_TAKE: return STEP_RESHARD_PUT;
    case STEP_RESHARD_PUT: return STEP_RESHARD_END;
    case STEP_RESHARD_END:
    case STEP_KEEP_ORIGINALS: return recovery_after_reshard(r);
    case STEP_REPLAY: return STEP_KEEP_DROPPED;
    case STEP_KEEP_DROPPED: return STEP_STORE_CUT;
    case STEP_STORE_CUT: return STEP_TRUNCATE;
    case STEP_TRUNCATE:
        return ++r->generations_done < r->manifest.count ? STEP_NEXT_GENERATION : STEP_END_JOURNAL;
    case STEP_END_JOURNAL: return recovery_reshard_if_needed(r);
    case STEP_ADD_GENERATION: return STEP_OPEN_JOURNAL;
    case STEP_OPEN_JOURNAL: return STEP_OPEN;
    case STEP_OPEN: return STEP_FINISH;
    case STEP_FINISH:
    case STEP_ABORT:
    case STEP_DONE: break;
    }
    return STEP_DONE;
}

static void recovery_wait_for_threads(struct recovery *r, struct shard *shard) {
    if (r->is_serving)
        loading_wait_for_threads(shard);
    else
        pthread_barrier_wait(&r->barrier);
}

static void recovery_take_repl_state(struct recovery *r) {
    aof_repl_state_read(&r->location, &r->repl_state);
    recovery__note_ends(r);
    if (aof_repl_state_remove(&r->location) != ERR_OK)
        buf_deinit(&r->repl_state);
}

/* Chooses and prepares the next step, on shard 0. CONFIG SET works during loading, so the appendfsync policy is read
 * once for all shards; the next marker applies any later change. */
static void recovery_advance(struct recovery *r) {
    if (r->is_startup && r->step == STEP_TRUNCATE && r->generations_done + 1 == r->manifest.count)
        recovery_take_repl_state(r);
    if (r->step == STEP_RDB_DISCARD && r->warm == NULL)
        recovery__rdb_restart(r);
    r->step = recovery_next(r);
    if (r->step == STEP_FINISH && r->is_preload && !recovery__preload_commit(r))
        r->step = STEP_ABORT;
    if (r->step == STEP_FINISH && r->warm != NULL && !recovery__warm_finish(r))
        r->step = STEP_ABORT;
    if (r->step == STEP_RDB_LOAD)
        recovery__rdb_begin(r);
    if (r->step == STEP_OPEN)
        r->sync = aof_epoch_policy(r->server->config);
}

static void recovery_pause_tier(struct recovery *r, struct shard *shard) {
    enum err e = tier_pause(shard);
    loading_detach_engines(shard);
    if (e != ERR_OK)
        recovery__fail(r, "the flash file cannot be written", err_explain(e));
}

/* Values go cold only in the steps that add keys. Other steps walk the tables, or move keys between threads. A
 * thread that has finished goes on spilling until all have. */
static void recovery_run_step_with_tier(struct recovery *r, struct shard *shard) {
    bool spills = r->step == STEP_RDB_LOAD || r->step == STEP_REPLAY || r->step == STEP_REDIS_REPLAY;
    if (!spills) {
        recovery_run_step(r, shard);
        return;
    }
    for (unsigned k = shard->index; k < r->engine_count; k += r->threads)
        loading_attach_engine(shard, r->engines[k]);
    tier_resume(shard);
    recovery_run_step(r, shard);
    recovery_wait_for_threads(r, shard);
    recovery_pause_tier(r, shard);
}

bool recovery_run(struct recovery *r, struct shard *shard) {
    recovery_pause_tier(r, shard);
    while (r->step != STEP_DONE) {
        if (r->step == STEP_FINISH) {
            tier_resume(shard);
            /* Before any shard may evict, all say whether they have values to move. */
            memory_limits_publish(shard);
            recovery_wait_for_threads(r, shard);
            if (r->is_serving)
                loading_train_dictionaries(shard);
        }
        recovery_run_step_with_tier(r, shard);
        recovery_wait_for_threads(r, shard);
        if (shard->index == 0)
            recovery_advance(r);
        recovery_wait_for_threads(r, shard);
    }
    tier_resume(shard);
    return !atomic_load(&r->has_failed);
}

bool recovery_run_single_thread(struct recovery *r) {
    r->is_single_thread = true;
    while (r->step != STEP_DONE) {
        for (unsigned i = 0; i < r->threads; i++)
            recovery_run_step(r, r->server->shards[i]);
        recovery_advance(r);
    }
    return !atomic_load(&r->has_failed);
}
