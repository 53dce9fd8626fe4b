/* aof_rewrite.c: the steps of a rewrite, each begun when shard 0 hears that the one before has ended.
 *
 *   prepare   errand    the new generation's segments, empty, and the file of its base
 *   cut       shards    at one place of the order of arrival: the snapshot begins, and the log's border is set
 *                       (aof_rotate_begin); what is logged behind it waits in memory
 *   close     errand    when all old segments are complete on the disk: a manifest that names them closed, and the new
 *                       ones
 *   cross     shards    the log goes on in the new segments
 *   finish    errand    when the base is complete, too: a manifest that begins with it; what it replaces is removed
 *
 * A crash before `close` finds the old log, one before `finish` old and new, one after it the base and the new: each
 * is all the data. If the snapshot fails, the log stays as `close` left it, longer by a generation and complete.
 *
 * A log that is switched on while the server runs has nothing to fall back to: there is no `close`, its files are
 * hidden until `finish` names them, and before the cut
 *
 *   fence     shards    twice: everything older has run. The first opens logs without a file; behind the second every
 *                       request that waits has its place in them, so that what was before the cut and what behind it
 *                       is clear
 *
 * The base gets its name after the manifest that begins with it; a start makes up for that, should it be missing.
 *
 *   I1  nothing is written to a new segment before a manifest on the disk names it, unless it is hidden.
 *   I2  a generation is named closed only when all its segments are complete on the disk, and nothing is appended to
 *       them afterwards: once such a manifest may be on the disk, there is no way back to the old segments. */
#include "shards/durability/aof_rewrite.h"

#include "core/base/mem.h"
#include "core/io/io_sim.h"
#include "persist/aof/aof_files.h"
#include "persist/aof/manifest.h"
#include "shards/durability/aof.h"
#include "shards/durability/aof_epoch.h"
#include "shards/durability/aof_state.h"
#include "shards/durability/rdb_save.h"
#include "shards/durability/snapshot.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/server.h"

#include <fcntl.h>
#include <stdio.h>

enum {
    AOF_REWRITE_WHY_MAX = 512,
    AOF_REWRITE_RETRY_S = 60,
    AOF_REWRITE_FENCES = 2,
    AOF_REWRITE_WRITE_BACK_PASSES = 3
};

/* One shard's border, and the message that tells of it. */
struct aof_rewrite_part {
    struct message message;
    struct aof_rewrite_run *run;
    struct lock_waiter waiter;
    struct aof_rotation border;
    int fd;                 /* of the new segment; the log takes it */
    struct tail_entry tail; /* likewise */
    uint64_t id;
    uint64_t offset;
};

struct aof_rewrite_run {
    struct server *server;
    struct snapshot snapshot;
    struct background_io errand;
    struct manifest_location place;
    char folder[64]; /* place.dir */
    struct manifest manifest;
    uint64_t number;    /* of the new generation */
    uint64_t epoch;     /* of the mark that begins it */
    enum aof_sync sync; /* if is_fresh: the policy from there on */
    struct aof_rewrite_part *parts;
    bool is_fresh;    /* there is no log that has all the data, so there is none to fall back to */
    bool is_logging;  /* false: appendonly is no, and nobody will write to the new segments */
    unsigned fences;  /* done */
    unsigned waiting; /* parts that are awaited */
    bool is_crossed;
    bool is_bound;  /* the write of the manifest that closes the old segments failed, but it is there */
    bool is_unsure; /* which manifest the disk holds: what is logged from here on may never be found */
    bool is_snapshot_over;
    int64_t begun_s;
    int lock; /* server->aof->lock */
    enum err fault;
    char base_path[MANIFEST_PATH_MAX]; /* while it is being written */
    char why[AOF_REWRITE_WHY_MAX];
};

static int64_t wall_s(const struct shard *shard) {
    return shard->engine.now_ms / 1000;
}

void aof_rewrite_init(struct aof_rewrite *rewrite) {
    *rewrite = (struct aof_rewrite){.is_last_ok = true, .last_duration_s = -1};
}

/* ---- the end ---- */

static void run_over(struct shard *shard, struct aof_rewrite_run *run) {
    struct server *server = shard->server;
    struct aof_rewrite *rewrite = server->rewrite;
    rewrite->run = NULL;
    rewrite->last_duration_s = wall_s(shard) - run->begun_s;
    if (run->is_fresh && run->is_logging)
        rewrite->is_unnamed = run->fault != ERR_OK;
    if (run->is_fresh && run->is_logging && run->fault == ERR_OK)
        aof_clear_errors(server);
    if (run->fault == ERR_OK) {
        rewrite->count++;
        rewrite->failures = 0;
        rewrite->last_peak_bytes = atomic_load(&run->snapshot.peak_bytes);
        rewrite->closed_bytes = run->manifest.base.bytes;
        rewrite->base_bytes = aof_rewrite_aof_bytes(server);
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Background AOF rewrite finished successfully");
    } else if (run->fault != ERR_CANCELED) {
        rewrite->failures++;
        logger_log(&server->logger, LOGLEVEL_WARNING, "The append-only file could not be rewritten: %s",
                   run->why[0] ? run->why : err_text(run->fault));
    }
    if (run->fault != ERR_CANCELED)
        rewrite->is_last_ok = run->fault == ERR_OK;
    rewrite->is_alone = run->fault == ERR_OK && !run->is_logging;
    snapshot_frame_deinit(&run->snapshot.frame);
    manifest_deinit(&run->manifest);
    mem_free(run->parts);
    mem_free(run);
    rdb_save_start_pending(shard);
}

/* ---- finish ---- */

/* What no manifest has named, and none ever will, only takes room; a disk may be full. Shards may go on writing
 * there. */
static void run_forget_segments(struct aof_rewrite_run *run) {
    if (run->is_fresh && run->manifest.count > 0)
        aof_files_remove_segments(&run->place, &run->manifest.generations[0]);
}

static void run_finish(struct background_io *errand) {
    struct aof_rewrite_run *run = CONTAINER_OF(errand, struct aof_rewrite_run, errand);
    if (run->fault == ERR_OK)
        run->fault = snapshot_frame_write(&run->snapshot.frame, run->place.fs, run->snapshot.fd);
    enum err closed = io_fs_close(run->place.fs, run->snapshot.fd);
    if (run->fault == ERR_OK)
        run->fault = closed;
    if (run->fault == ERR_OK)
        run->fault = io_fs_sync_dir(run->place.fs, run->place.dir);
    if (run->fault != ERR_OK) {
        closed = io_fs_unlink(run->place.fs, run->base_path);
        run_forget_segments(run);
        return;
    }
    struct manifest_base base = {run->number, run->snapshot.frame.bytes, run->snapshot.frame.crc};
    manifest_rebase(&run->manifest, &base);
    run->fault = manifest_write(&run->place, &run->manifest);
    if (run->fault == ERR_OK)
        run->fault = aof_files_publish_base(&run->place, run->number);
    if (run->fault == ERR_OK && run->is_fresh)
        run->fault = aof_files_publish_segments(&run->place, &run->manifest.generations[0]);
    if (run->fault == ERR_OK)
        aof_files_remove_old(&run->place, run->number);
}

static void run_finished(struct shard *shard, struct background_io *errand) {
    run_over(shard, CONTAINER_OF(errand, struct aof_rewrite_run, errand));
}

static void run_try_finish(struct shard *shard, struct aof_rewrite_run *run) {
    if (!run->is_crossed || !run->is_snapshot_over)
        return;
    if (run->fault == ERR_OK)
        run->fault = (enum err)atomic_load(&run->snapshot.fault);
    run->errand.work = run_finish;
    run->errand.done = run_finished;
    background_io_submit(shard, &run->errand);
}

static void run_on_snapshot_end(struct shard *shard, struct snapshot *snapshot) {
    struct aof_rewrite_run *run = CONTAINER_OF(snapshot, struct aof_rewrite_run, snapshot);
    run->is_snapshot_over = true;
    run_try_finish(shard, run);
}

/* ---- close, cross ---- */

/* Calls `arrive` on every shard, one message each, and counts. */
static void run_tell_parts(struct shard *shard, struct aof_rewrite_run *run,
                           void (*arrive)(struct shard *shard, struct message *message)) {
    run->waiting = shard->server->shard_count;
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        run->parts[i].message.run = arrive;
        shard_send(shard, i, &run->parts[i].message);
    }
}

static void part_crossed_arrive(struct shard *shard, struct message *message) {
    struct aof_rewrite_run *run = CONTAINER_OF(message, struct aof_rewrite_part, message)->run;
    if (--run->waiting != 0)
        return;
    run->is_crossed = true;
    run_try_finish(shard, run);
}

static void part_cross_arrive(struct shard *shard, struct message *message) {
    struct aof_rewrite_part *part = CONTAINER_OF(message, struct aof_rewrite_part, message);
    if (part->fd >= 0)
        aof_rotate_commit(shard,
                          &(struct aof_options){
                              .fd = part->fd, .tail = part->tail, .id = part->id, .offset = part->offset});
    else
        aof_rotate_abort(shard);
    if (part->run->is_unsure)
        aof_fail_permanently(shard, part->run->fault);
    message->run = part_crossed_arrive;
    shard_send(shard, 0, message);
}

/* The old generation is complete. A manifest that may or may not be on the disk after an error binds us all the same
 * (I2), and must be there before anything that only it leads to is acknowledged: so it is written once more. */
static void run_close(struct background_io *errand) {
    struct aof_rewrite_run *run = CONTAINER_OF(errand, struct aof_rewrite_run, errand);
    struct manifest_generation *old = &run->manifest.generations[run->manifest.count - 2];
    struct manifest found;
    for (unsigned i = 0; i < old->shard_count; i++) {
        old->segments[i].is_closed = true;
        old->segments[i].end_bytes = run->parts[i].border.end_bytes;
        old->segments[i].end_frames = run->parts[i].border.end_frames;
    }
    run->fault = manifest_write(&run->place, &run->manifest);
    if (run->fault == ERR_OK)
        return;
    enum err read = manifest_read(&run->place, &found, run->why, sizeof run->why);
    run->is_bound = read == ERR_OK && found.count == run->manifest.count;
    run->is_unsure =
        read != ERR_OK || (run->is_bound && manifest_write(&run->place, &run->manifest) != ERR_OK);
    manifest_deinit(&found);
}

static void run_close_segments(struct aof_rewrite_run *run) {
    for (unsigned i = 0; i < run->server->shard_count; i++) {
        if (run->parts[i].fd >= 0)
            io_fs_close(run->place.fs, run->parts[i].fd);
        tail_entry_close(&run->parts[i].tail);
        run->parts[i].fd = -1;
    }
}

static void run_closed(struct shard *shard, struct background_io *errand) {
    struct aof_rewrite_run *run = CONTAINER_OF(errand, struct aof_rewrite_run, errand);
    bool must_go_on = run->fault == ERR_OK || run->is_bound;
    for (unsigned i = 0; i < shard->server->shard_count && must_go_on; i++)
        shard->server->rewrite->closed_bytes += run->parts[i].border.end_bytes;
    if (!must_go_on)
        run_close_segments(run);
    if (run->fault != ERR_OK)
        snapshot_fail(&run->snapshot, run->fault);
    run_tell_parts(shard, run, part_cross_arrive);
}

/* No manifest may say that the old segments are complete: the log stays in them. */
static void run_stay(struct shard *shard, struct aof_rewrite_run *run) {
    run_close_segments(run);
    snapshot_fail(&run->snapshot, run->fault);
    run_tell_parts(shard, run, part_cross_arrive);
}

static void part_complete_arrive(struct shard *shard, struct message *message) {
    struct aof_rewrite_part *part = CONTAINER_OF(message, struct aof_rewrite_part, message);
    struct aof_rewrite_run *run = part->run;
    if (part->border.is_lost && !run->is_fresh)
        run->fault = ERR_IO;
    if (--run->waiting != 0)
        return;
    if (run->is_fresh) {
        run_tell_parts(shard, run, part_cross_arrive);
        return;
    }
    if (run->fault != ERR_OK) {
        run_stay(shard, run);
        return;
    }
    run->errand.work = run_close;
    run->errand.done = run_closed;
    background_io_submit(shard, &run->errand);
}

static void part_on_complete(struct shard *shard, struct aof_rotation *border) {
    struct aof_rewrite_part *part = CONTAINER_OF(border, struct aof_rewrite_part, border);
    part->message.run = part_complete_arrive;
    shard_send(shard, 0, &part->message);
    outbox_notify(shard);
}

/* ---- cut ---- */

static void run_on_cut(struct shard *shard, struct snapshot *snapshot) {
    struct aof_rewrite_run *run = CONTAINER_OF(snapshot, struct aof_rewrite_run, snapshot);
    struct aof_rewrite_part *part = &run->parts[shard->index];
    if (!run->is_logging)
        return;
    part->border.on_complete = part_on_complete;
    aof_rotate_begin(shard, &part->border);
    aof_append_first_marker(shard, run->epoch, run->is_fresh ? run->sync : aof_policy(shard));
}

/* ---- prepare ---- */

static enum err run_open_segments(struct aof_rewrite_run *run) {
    const struct manifest_generation *g = &run->manifest.generations[run->manifest.count - 1];
    char path[MANIFEST_PATH_MAX];
    enum err e = ERR_OK;
    for (unsigned i = 0; i < g->shard_count && e == ERR_OK; i++) {
        struct aof_rewrite_part *part = &run->parts[i];
        manifest_segment_path(&run->place, g, i, path);
        part->id = g->segments[i].id;
        e = io_fs_open(run->place.fs, path, O_RDWR, 0, &part->fd);
        if (e == ERR_OK)
            e = io_fs_size(run->place.fs, part->fd, &part->offset);
        if (e == ERR_OK)
            e = tail_entry_open(&run->place, g, i, 0, &part->tail);
    }
    aof_files_base_paths(&run->place, run->number, path, run->base_path);
    if (e == ERR_OK)
        e = io_fs_open(run->place.fs, run->base_path, O_WRONLY | O_CREAT | O_TRUNC, 0644, &run->snapshot.fd);
    return e;
}

static void run_drop_base(struct aof_rewrite_run *run) {
    io_fs_close(run->place.fs, run->snapshot.fd);
    enum err e = io_fs_unlink(run->place.fs, run->base_path);
    (void)e; /* the next rewrite that succeeds tries again */
}

/* The manifest of a log that begins with this run. */
static enum err run_begin_manifest(struct aof_rewrite_run *run) {
    if (run->lock < 0) {
        enum err e = aof_files_lock(&run->place, &run->lock, run->why, sizeof run->why);
        if (e != ERR_OK)
            return e;
    }
    run->number = aof_files_highest(&run->place) + 1;
    run->manifest = (struct manifest){.base = {.number = run->number}};
    return ERR_OK;
}

/* Replies to writes wait from the cut until the old segments are synced, so most of that work is done beforehand. Each
 * pass leaves only what was appended during the pass. */
static void run_write_back(const struct aof_rewrite_run *run) {
    const struct manifest_generation *old = &run->manifest.generations[run->manifest.count - 2];
    char path[MANIFEST_PATH_MAX];
    for (unsigned i = 0; i < AOF_REWRITE_WRITE_BACK_PASSES * old->shard_count; i++) {
        manifest_segment_path(&run->place, old, i % old->shard_count, path);
        io_fs_write_back(run->place.fs, path);
    }
}

static void run_prepare(struct background_io *errand) {
    struct aof_rewrite_run *run = CONTAINER_OF(errand, struct aof_rewrite_run, errand);
    if (run->is_fresh)
        run->fault = run_begin_manifest(run);
    else
        run->fault = manifest_read(&run->place, &run->manifest, run->why, sizeof run->why);
    if (run->fault != ERR_OK)
        return;
    run->number = manifest_next_number(&run->manifest);
    run->fault =
        aof_files_create(&run->place, &run->manifest, run->server->shard_count, run->why, sizeof run->why);
    if (run->fault == ERR_OK)
        run->fault = run_open_segments(run);
    if (run->fault == ERR_OK && !run->is_fresh)
        run_write_back(run);
    if (run->fault == ERR_OK && run->is_fresh) {
        run->fault = aof_files_hide_segments(&run->place, &run->manifest.generations[0]);
        if (run->fault != ERR_OK)
            run_drop_base(run);
    }
    if (run->fault != ERR_OK && run->fault != ERR_EXISTS) /* those are somebody's */
        run_forget_segments(run);
}

static void run_cut(struct shard *shard, struct aof_rewrite_run *run) {
    struct server *server = shard->server;
    if (run->is_logging)
        server->aof->first_epoch = run->epoch = ++server->aof->epoch;
    else
        run_close_segments(run);
    if (run->is_fresh) {
        run->sync = aof_epoch_policy(server->config);
        server->aof->always_epoch = run->sync == AOF_SYNC_ALWAYS ? run->epoch : UINT64_MAX;
    }
    run->is_crossed = !run->is_logging;
    run->waiting = server->shard_count;
    run->snapshot.server = server;
    run->snapshot.is_aof_base = true;
    run->snapshot.is_summing = true;
    run->snapshot.on_cut = run_on_cut;
    run->snapshot.on_end = run_on_snapshot_end;
    snapshot_begin(shard, &run->snapshot);
}

/* ---- fence ---- */

static void part_fence_arrive(struct shard *shard, struct message *message);

static void part_fenced_arrive(struct shard *shard, struct message *message) {
    struct aof_rewrite_run *run = CONTAINER_OF(message, struct aof_rewrite_part, message)->run;
    if (--run->waiting != 0)
        return;
    if (++run->fences < AOF_REWRITE_FENCES)
        run_tell_parts(shard, run, part_fence_arrive);
    else
        run_cut(shard, run);
}

static void part_fence_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct aof_rewrite_part *part = CONTAINER_OF(waiter, struct aof_rewrite_part, waiter);
    key_locks_leave(&shard->locks, waiter);
    if (shard->aof == NULL)
        aof_open_detached(shard, part->run->place.fs);
    part->message.run = part_fenced_arrive;
    shard_send(shard, 0, &part->message);
}

static void part_fence_arrive(struct shard *shard, struct message *message) {
    struct aof_rewrite_part *part = CONTAINER_OF(message, struct aof_rewrite_part, message);
    part->waiter = (struct lock_waiter){.on_ready = part_fence_ready};
    key_locks_enter(&shard->locks, &part->waiter, NULL, 0, shard->engine.now_ms);
    key_locks_run_ready(shard, &shard->locks);
}

static void run_prepared(struct shard *shard, struct background_io *errand) {
    struct aof_rewrite_run *run = CONTAINER_OF(errand, struct aof_rewrite_run, errand);
    shard->server->aof->lock = run->lock;
    if (run->fault != ERR_OK) {
        run_close_segments(run);
        run_over(shard, run);
    } else if (run->is_fresh && run->is_logging) {
        run_tell_parts(shard, run, part_fence_arrive);
    } else {
        run_cut(shard, run);
    }
}

/* The working directory may have changed since the log was opened; what holds the lock on the log's folder has not. */
static void run_set_place(struct aof_rewrite_run *run) {
    const struct server *server = run->server;
    run->place = (struct manifest_location){server->sim ? io_sim_fs(server->sim, 0) : io_fs_real(),
                                            server->config->appenddirname, server->config->appendfilename};
    if (server->aof->lock < 0)
        return;
    snprintf(run->folder, sizeof run->folder, "/proc/self/fd/%d", server->aof->lock);
    run->place.dir = run->folder;
}

bool aof_rewrite_has_aof(const struct shard *shard) {
    return shard->aof != NULL && !aof_is_detached(shard) && !shard->server->rewrite->is_unnamed;
}

bool aof_rewrite_is_aof_loadable(const struct server *server) {
    const struct aof_rewrite_run *run = server->rewrite->run;
    return aof_rewrite_has_aof(server->shards[0]) && (run == NULL || !run->is_fresh) &&
           !atomic_load(&server->aof->is_lost);
}

void aof_rewrite_start(struct shard *shard) {
    struct server *server = shard->server;
    struct aof_rewrite_run *run = mem_zalloc(sizeof *run);
    must(server->rewrite->run == NULL);
    server->rewrite->run = run;
    server->rewrite->is_scheduled = server->rewrite->is_promised = false;
    server->rewrite->last_try_ns = io_fresh_ns(shard->io);
    run->begun_s = wall_s(shard);
    run->server = server;
    run->is_logging = server->config->appendonly;
    run->is_fresh = !aof_rewrite_has_aof(shard);
    run->lock = server->aof->lock;
    run_set_place(run);
    run->parts = mem_zalloc(server->shard_count * sizeof *run->parts);
    for (unsigned i = 0; i < server->shard_count; i++) {
        run->parts[i].run = run;
        run->parts[i].fd = -1;
    }
    run->errand.work = run_prepare;
    run->errand.done = run_prepared;
    background_io_submit(shard, &run->errand);
}

/* ---- who wants one ---- */

int64_t aof_rewrite_current_s(const struct server *server) {
    const struct aof_rewrite_run *run = server->rewrite->run;
    return run == NULL ? -1 : wall_s(server->shards[0]) - run->begun_s;
}

uint64_t aof_rewrite_aof_bytes(const struct server *server) {
    uint64_t bytes = server->rewrite->closed_bytes;
    for (unsigned i = 0; i < server->shard_count; i++)
        bytes += atomic_load_explicit(&server->shards[i]->aof_status->file_bytes, memory_order_relaxed);
    return bytes;
}

static bool has_grown(const struct shard *shard) {
    const struct server *server = shard->server;
    const struct config *config = server->config;
    if (!aof_rewrite_has_aof(shard))
        return false;
    uint64_t bytes = aof_rewrite_aof_bytes(server);
    uint64_t base = server->rewrite->base_bytes ? server->rewrite->base_bytes : 1;
    return config->auto_aof_rewrite_percentage > 0 && bytes > (uint64_t)config->auto_aof_rewrite_min_size &&
           (bytes - (bytes < base ? bytes : base)) * 100 / base >=
               (uint64_t)config->auto_aof_rewrite_percentage;
}

bool aof_rewrite_backoff_elapsed(const struct shard *shard, int64_t seconds) {
    int64_t last_ns = shard->server->rewrite->last_try_ns;
    return last_ns == 0 || io_fresh_ns(shard->io) - last_ns > seconds * 1000000000;
}

bool aof_rewrite_request(struct shard *shard) {
    struct aof_rewrite *rewrite = shard->server->rewrite;
    if (rewrite->is_promised ||
        (rewrite->run != NULL && atomic_load(&rewrite->run->snapshot.fault) != ERR_CANCELED))
        return false;
    rewrite->is_promised = true;
    aof_rewrite_tick(shard);
    return true;
}

void aof_rewrite_tick(struct shard *shard) {
    struct server *server = shard->server;
    struct aof_rewrite *rewrite = server->rewrite;
    bool is_wanted = rewrite->is_scheduled || rewrite->is_promised;
    bool is_aof_disabling =
        atomic_load(&server->aof->closing_count) != 0 || (shard->aof != NULL && !server->config->appendonly);
    if (rewrite->run != NULL || is_aof_disabling || !rdb_save_is_idle(server) ||
        atomic_load_explicit(&server->is_stopping, memory_order_relaxed))
        return;
    if (!is_wanted && (rewrite->is_last_ok || aof_rewrite_backoff_elapsed(shard, AOF_REWRITE_RETRY_S)) &&
        has_grown(shard)) {
        is_wanted = true;
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Starting automatic rewriting of AOF on %d%% growth",
                   server->config->auto_aof_rewrite_percentage);
    }
    if (is_wanted)
        aof_rewrite_start(shard);
}

void aof_rewrite_cancel(struct server *server) {
    if (server->rewrite->run != NULL)
        snapshot_fail(&server->rewrite->run->snapshot, ERR_CANCELED);
}

void aof_rewrite_cancel_unless_standalone(struct server *server) {
    if (server->rewrite->run != NULL && server->rewrite->run->is_logging)
        aof_rewrite_cancel(server);
}

void aof_rewrite_end(struct shard *shard) {
    struct aof_rewrite *rewrite = shard->server->rewrite;
    aof_rewrite_cancel(shard->server);
    while (rewrite->run != NULL)
        shard_run_loop_once(shard, true);
}
