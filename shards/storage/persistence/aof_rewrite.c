/* aof_rewrite.c: the AOF rewrite, which replaces a long log of commands by a snapshot (the base) and new segments.
 *
 * Commands keep running meanwhile, and a crash at any step must leave a complete AOF. So the manifest is replaced
 * twice. Example, with generation 1 in use:
 *
 *   manifest at the start   base 1, segments 1 (open)
 *   after `close`           base 1, segments 1 (closed), segments 2 (open)      base 2 is still being written
 *   after `finish`                               base 2, segments 2 (open)
 *
 * Shard 0 starts each step when the previous one completes:
 *   prepare   Background I/O creates the new generation's empty segments and its base file.
 *   snapshot  At one point of the serial order, every shard starts the snapshot and a segment rotation
 *             (aof_rotate_begin). Later frames are buffered.
 *   close     Once all old segments are durable, background I/O writes a manifest that closes them and lists the new
 *             ones.
 *   rotate    The shards continue in the new segments. On a replica they fsync them, for what they repeat of its input.
 *   finish    Once the base is complete too, background I/O writes a manifest that starts with it and removes the
 *             old files.
 *
 * After a crash, recovery finds the old AOF (before `close`), the old and new generations (before `finish`), or the
 * base and the new generation. Each holds all data. If the snapshot fails, the AOF stays complete, with one more
 * generation.
 *
 * An *initial* rewrite, which enables the AOF at run time, has no old files to fall back on. It skips `close`, keeps
 * temporary file names until `finish`, and adds a step before `snapshot`:
 *   fence     Every shard waits twice for all earlier requests. The first fence opens a detached AOF. After the
 *             second, every waiting request has a reservation and is thus clearly before or after the snapshot
 *             point.
 *
 * A rewrite is also initial if the AOF is *orphaned*: its files were deleted or replaced, so that a restart would not
 * find what the server appends. `prepare` opens the directory once, and all later steps use that descriptor.
 *
 * The base is renamed after the manifest that lists it is written; recovery completes an interrupted rename.
 *   I1  A new segment is not written until a durable manifest lists it, unless it has a temporary name.
 *   I2  A generation is marked closed only when all its segments are durable. Once such a manifest may be on disk, the
 *       old segments are never appended to again.
 *   I3  A directory is locked while the server changes files in it. After a move, the old one is unlocked only when all
 *       shards have rotated.
 *
 * Replies to writes wait from `snapshot` until `rotate`, because their frames are only buffered. */
#include "shards/storage/persistence/aof_rewrite.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/process.h"
#include "core/io/io_fs.h"
#include "core/os/workdir.h"
#include "persist/aof/aof_dir.h"
#include "persist/aof/aof_files.h"
#include "persist/aof/journal_file.h"
#include "persist/aof/manifest.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/barrier.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_epoch.h"
#include "shards/storage/persistence/aof_journal.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/persistence/snapshot.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>

enum {
    AOF_REWRITE_WHY_MAX = 512,
    AOF_REWRITE_RETRY_S = 60,
    AOF_REWRITE_FENCES = 2,
    AOF_REWRITE_RESTARTS_MAX = 3,
    AOF_REWRITE_RIVALS_MAX = 2, /* AOFs of others that are set aside in a row */
    AOF_REWRITE_WRITE_BACK_PASSES = 3
};

/* One shard's rotation state and the message that drives it. */
struct aof_rewrite_part {
    struct message message;
    struct aof_rewrite_run *run;
    struct aof_rotation rotation;
    int fd;                  /* the new segment; aof_rotate_commit takes it */
    struct tail_entry tail;  /* aof_rotate_commit takes it too */
    uint64_t id, generation; /* of the new segment */
    uint64_t offset;         /* where the first frame goes */
};

struct aof_rewrite_run {
    struct server *server;
    struct snapshot snapshot;
    struct background_io bg_io;
    char dir[PATH_MAX];           /* the `dir` directive when the rewrite began */
    char path[MANIFEST_PATH_MAX]; /* of the AOF directory */
    int dir_fd;                   /* the AOF directory; -1: not open */
    bool has_new_lock;            /* dir_fd locks it, and is to replace server->aof->lock */
    struct io_fs *dir_fs;         /* resolves paths relative to dir_fd */
    struct manifest_location location;
    struct manifest manifest;
    uint64_t number;    /* of the new generation */
    uint64_t epoch;     /* of its first marker */
    enum aof_sync sync; /* if is_initial: the policy of the new AOF */
    struct aof_rewrite_part *parts;
    struct aof_journal *journal;        /* of the new generation; aof_rotate_commit takes its queues */
    bool wants_journal;                 /* the policy was appendfsync always when the rewrite began */
    bool is_initial;                    /* there is no complete AOF to fall back on */
    bool is_aof_enabled;                /* false with appendonly no: the new segments stay empty */
    bool is_orphaned;                   /* this rewrite replaces an orphaned AOF */
    bool has_set_aside;                 /* files that were in the way are now in `aside` */
    char aside[32];                     /* a subdirectory, replaced-TIME, with TIME in Unix milliseconds */
    struct aof_rewrite_rivalry rivalry; /* a copy, written back to the server at the end */
    unsigned fences;                    /* completed fences */
    unsigned waiting;                   /* shards that have not responded */
    bool is_rotated;                    /* no shard is still switching segments */
    bool is_manifest_replaced;          /* writing the closing manifest failed, but it is in place */
    bool is_manifest_uncertain; /* either manifest may be on disk, so recovery may miss later frames */
    bool has_found_orphaned;    /* the old AOF turned out to be orphaned, so an initial rewrite follows */
    bool has_input_frames;      /* the new segments begin with input frames of a replica (aof_follower) */
    bool is_snapshot_done;
    int64_t begun_s;
    enum err fault;
    char base_path[MANIFEST_PATH_MAX]; /* temporary name */
    char why[AOF_REWRITE_WHY_MAX];
};

void aof_rewrite_init(struct aof_rewrite *rewrite) {
    *rewrite = (struct aof_rewrite){.is_last_ok = true, .last_duration_s = -1};
}

/* ---- completion ---- */

static void run_log_failure(const struct aof_rewrite_run *run) {
    logger_log(&run->server->logger, LOGLEVEL_WARNING,
               "The append-only file could not be rewritten: %s (in %s). A rewrite needs room for a second "
               "copy. Correct the error, then run BGREWRITEAOF",
               run->why[0] ? run->why : err_explain(run->fault), run->path);
}

/* Ends a rewrite that was to replace an orphaned AOF. If it has failed, writes are refused, because the only AOF is one
 * that no restart would find. */
static void run_settle_orphaned(const struct aof_rewrite_run *run) {
    struct server *server = run->server;
    if (run->has_set_aside)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "The AOF files that were in %s are kept in its subdirectory %s. Delete that if you do "
                   "not need them; to load them, move them back while the server is stopped.",
                   run->path, run->aside);
    if (run->fault == ERR_OK)
        server->rewrite->is_orphaned = false;
    if (run->fault == ERR_OK || run->fault == ERR_CANCELED)
        return;
    if (!atomic_exchange(&server->aof->is_lost, true))
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "The data is only in memory: writes are refused until the AOF has been written to %s or, "
                   "after CONFIG SET dir, elsewhere",
                   run->path);
    /* ERR_AGAIN means that another server has the directory. */
    gate_set_aof_fault(server, run->fault == ERR_AGAIN ? ERR_BUSY : run->fault);
}

static void run_complete(struct shard *shard, struct aof_rewrite_run *run) {
    struct server *server = shard->server;
    struct aof_rewrite *rewrite = server->rewrite;
    if (rewrite->is_orphaned && !run->is_orphaned) /* overtaken by aof_rewrite_note_orphaned */
        run->fault = ERR_CANCELED;
    if (run->is_orphaned && run->fault == ERR_NOTFOUND && rewrite->restarts++ < AOF_REWRITE_RESTARTS_MAX)
        run->fault = ERR_CANCELED; /* the deletion may still have been in progress */
    rewrite->run = NULL;
    rewrite->rivalry = run->rivalry;
    rewrite->last_duration_s = shard->host.now_ms / MS_PER_S - run->begun_s;
    if (run->is_initial && run->is_aof_enabled)
        rewrite->is_unlisted = run->fault != ERR_OK;
    if (run->is_initial && run->is_aof_enabled && run->fault == ERR_OK)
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
        run_log_failure(run);
    }
    if (run->is_orphaned)
        run_settle_orphaned(run);
    if (run->fault != ERR_CANCELED)
        rewrite->is_last_ok = run->fault == ERR_OK;
    rewrite->is_standalone = run->fault == ERR_OK && !run->is_aof_enabled;
    snapshot_frame_deinit(&run->snapshot.frame);
    manifest_deinit(&run->manifest);
    io_fs_at_free(run->dir_fs);
    if (run->dir_fd >= 0)
        io_fs_close(server->fs, run->dir_fd);
    mem_free(run->parts);
    mem_free(run);
    rdb_save_start_pending(shard);
}

/* ---- finish ---- */

/* Removes segments that no manifest will ever list, since the disk may be full. Shards may still write to the
 * unlinked files. */
static void run_remove_unlisted_segments(struct aof_rewrite_run *run) {
    if (run->is_initial && run->manifest.count > 0)
        aof_files_remove_segments(&run->location, &run->manifest.generations[0]);
}

/* Records the identity of the new segments for dir_watch.c. Call it when the manifest may list them. It uses their
 * descriptors, which no shard closes during a rewrite, because the paths may already name copies. */
static void run_update_fingerprint(const struct aof_rewrite_run *run) {
    uint64_t fingerprint = 0;
    bool is_known = run->is_aof_enabled;
    for (unsigned i = 0; i < run->server->shard_count && is_known; i++)
        is_known = aof_dir_add_to_fingerprint(run->server->fs, &fingerprint, run->parts[i].id,
                                              run->parts[i].fd) == ERR_OK;
    if (is_known && run->journal)
        is_known = aof_dir_add_to_fingerprint(run->server->fs, &fingerprint, 0,
                                              aof_journal_fd(run->journal)) == ERR_OK;
    run->server->aof->fingerprint = is_known ? fingerprint : 0;
}

/* Fails the rewrite if `path` no longer names the open file `fd`. Call it before a manifest lists that file. */
static void run_check_name(struct aof_rewrite_run *run, const char *path, int fd) {
    if (run->fault == ERR_OK)
        run->fault = aof_dir_check_name(run->dir_fs, path, fd, run->why, sizeof run->why);
}

static void run_check_segment_names(struct aof_rewrite_run *run) {
    const struct manifest_generation *g = &run->manifest.generations[run->manifest.count - 1];
    char path[MANIFEST_PATH_MAX], name[MANIFEST_PATH_MAX + sizeof AOF_FILES_HIDDEN];
    for (unsigned i = 0; i < g->shard_count; i++) {
        manifest_segment_path(&run->location, g, i, path);
        snprintf(name, sizeof name, "%s%s", path, run->is_initial ? AOF_FILES_HIDDEN : "");
        run_check_name(run, name, run->parts[i].fd);
    }
}

static void run_close_segments(struct aof_rewrite_run *run) {
    for (unsigned i = 0; i < run->server->shard_count; i++) {
        if (run->parts[i].fd >= 0)
            io_fs_close(run->location.fs, run->parts[i].fd);
        tail_entry_close(&run->parts[i].tail);
        aof_journal_close(aof_journal_queue(run->journal, i), 0);
        run->parts[i].fd = -1;
    }
    run->journal = NULL;
}

/* Completes the base and writes the manifest that lists it. That manifest is the commit point, so the name of the
 * temporary base must be durable first. The renames that follow can be repeated by recovery. */
static void run_publish(struct aof_rewrite_run *run) {
    if (run->fault == ERR_OK)
        run->fault = snapshot_frame_write(&run->snapshot.frame, run->location.fs, run->snapshot.fd);
    run_check_name(run, run->base_path, run->snapshot.fd);
    if (run->is_initial)
        run_check_segment_names(run);
    if (!run->is_aof_enabled)
        run_close_segments(run);
    io_fs_drop_cache(run->location.fs, run->snapshot.fd);
    enum err closed = io_fs_close(run->location.fs, run->snapshot.fd);
    if (run->fault == ERR_OK)
        run->fault = closed;
    if (run->fault == ERR_OK)
        run->fault = io_fs_sync_dir(run->location.fs, run->location.dir);
    if (run->fault == ERR_OK && run->is_orphaned)
        run->fault = aof_dir_set_aside(&run->location, run->number, run->aside, &run->has_set_aside);
    if (run->fault != ERR_OK) {
        (void)!io_fs_unlink(run->location.fs, run->base_path);
        run_remove_unlisted_segments(run);
        return;
    }
    struct manifest_base base = {run->number, run->snapshot.frame.bytes, run->snapshot.frame.crc};
    manifest_rebase(&run->manifest, &base);
    run->fault = manifest_write(&run->location, &run->manifest);
    if (run->fault == ERR_OK)
        run->fault = aof_files_publish_base(&run->location, run->number);
    if (run->fault == ERR_OK && run->is_initial)
        run->fault = aof_files_publish_segments(&run->location, &run->manifest.generations[0]);
    if (run->fault == ERR_OK)
        aof_files_remove_old(&run->location, run->number);
}

static void run_finish(struct background_io *bg_io) {
    struct aof_rewrite_run *run = CONTAINER_OF(bg_io, struct aof_rewrite_run, bg_io);
    run_publish(run);
    if (run->is_initial)
        run_update_fingerprint(run);
    if (run->has_new_lock) /* I3: run_complete closes the old one */
        run->dir_fd = atomic_exchange(&run->server->aof->lock, run->dir_fd);
}

static void run_finished(struct shard *shard, struct background_io *bg_io) {
    run_complete(shard, CONTAINER_OF(bg_io, struct aof_rewrite_run, bg_io));
}

static void run_try_finish(struct shard *shard, struct aof_rewrite_run *run) {
    if (!run->is_rotated || !run->is_snapshot_done)
        return;
    if (run->fault == ERR_OK)
        run->fault = (enum err)atomic_load(&run->snapshot.fault);
    run->bg_io.work = run_finish;
    run->bg_io.done = run_finished;
    background_io_submit(shard, &run->bg_io);
}

static void run_on_snapshot_end(struct shard *shard, struct snapshot *snapshot) {
    struct aof_rewrite_run *run = CONTAINER_OF(snapshot, struct aof_rewrite_run, snapshot);
    run->is_snapshot_done = true;
    run_try_finish(shard, run);
}

/* ---- close, rotate ---- */

/* Why a shard could not complete its segment, such as a full disk. */
static enum err run_segment_fault(const struct aof_rewrite_run *run) {
    enum err fault = gate_aof_fault(run->server);
    return fault != ERR_OK ? fault : ERR_IO;
}

static void part_on_rotated(struct shard *shard, struct message *message) {
    const struct aof_rewrite_part *part = CONTAINER_OF(message, struct aof_rewrite_part, message);
    struct aof_rewrite_run *run = part->run;
    if (part->rotation.is_lost && !run->is_initial && run->fault == ERR_OK)
        run->fault = run_segment_fault(run);
    if (--run->waiting != 0)
        return;
    run->is_rotated = true;
    run_try_finish(shard, run);
}

static void part_on_synced(struct shard *shard, struct aof_rotation *rotation) {
    shard_send(shard, 0, &CONTAINER_OF(rotation, struct aof_rewrite_part, rotation)->message);
    outbox_notify(shard);
}

static void part_on_rotate(struct shard *shard, struct message *message) {
    struct aof_rewrite_part *part = CONTAINER_OF(message, struct aof_rewrite_part, message);
    if (part->fd >= 0)
        aof_rotate_commit(shard,
                          &(struct aof_options){.fd = part->fd,
                                                .tail = part->tail,
                                                .queue = aof_journal_queue(part->run->journal, shard->index),
                                                .id = part->id,
                                                .generation = part->generation,
                                                .offset = part->offset});
    else
        aof_rotate_abort(shard);
    if (part->run->is_manifest_uncertain)
        aof_fail_permanently(shard, part->run->fault);
    message->run = part_on_rotated;
    part->rotation.on_complete = part_on_synced;
    if (part->fd >= 0 && part->run->has_input_frames)
        aof_rotate_sync(shard, &part->rotation);
    else
        shard_send(shard, 0, message);
}

static void run_rotate(struct shard *shard, struct aof_rewrite_run *run) {
    run->waiting = shard->server->shard_count;
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        run->parts[i].message.run = part_on_rotate;
        shard_send(shard, i, &run->parts[i].message);
    }
}

/* Closes the old generation in the manifest. If the write fails but the manifest is in place, I2 applies anyway. It
 * must be durable before writes to the new segments are acknowledged, so it is written once more. */
static void run_write_closing_manifest(struct aof_rewrite_run *run) {
    struct manifest_generation *old = &run->manifest.generations[run->manifest.count - 2];
    struct manifest found;
    for (unsigned i = 0; i < old->shard_count; i++) {
        old->segments[i].is_closed = true;
        old->segments[i].end_bytes = run->parts[i].rotation.end_bytes;
        old->segments[i].end_frames = run->parts[i].rotation.end_frames;
    }
    run->fault = manifest_write(&run->location, &run->manifest);
    if (run->fault == ERR_OK) {
        run_update_fingerprint(run);
        return;
    }
    enum err read = manifest_read(&run->location, &found, run->why, sizeof run->why);
    run->is_manifest_replaced = read == ERR_OK && found.count == run->manifest.count;
    run->is_manifest_uncertain = read != ERR_OK || (run->is_manifest_replaced &&
                                                    manifest_write(&run->location, &run->manifest) != ERR_OK);
    manifest_deinit(&found);
    if (run->is_manifest_replaced)
        run_update_fingerprint(run);
}

/* The step `close`. If it fails because listed files were deleted, it does not matter which manifest is on disk. The
 * failure is then not permanent: the server must stay up to write the AOF again. */
static void run_close(struct background_io *bg_io) {
    struct aof_rewrite_run *run = CONTAINER_OF(bg_io, struct aof_rewrite_run, bg_io);
    run_check_segment_names(run);
    if (run->fault == ERR_OK)
        run_write_closing_manifest(run);
    run->has_found_orphaned = run->fault != ERR_OK && run->dir_fd >= 0 &&
                              aof_dir_is_orphaned(&run->location, run->dir_fd, 0, run->why, sizeof run->why);
    run->is_manifest_uncertain &= !run->has_found_orphaned;
}

static void run_closed(struct shard *shard, struct background_io *bg_io) {
    struct aof_rewrite_run *run = CONTAINER_OF(bg_io, struct aof_rewrite_run, bg_io);
    bool must_rotate = run->fault == ERR_OK || run->is_manifest_replaced;
    for (unsigned i = 0; i < shard->server->shard_count && must_rotate; i++)
        shard->server->rewrite->closed_bytes += run->parts[i].rotation.end_bytes;
    if (!must_rotate)
        run_close_segments(run);
    if (run->has_found_orphaned)
        aof_rewrite_note_orphaned(shard->server, run->why);
    if (run->fault != ERR_OK)
        snapshot_fail(&run->snapshot, run->fault);
    run_rotate(shard, run);
}

/* The old segments cannot be closed, so the AOF continues in them. */
static void run_abort_rotation(struct shard *shard, struct aof_rewrite_run *run) {
    run_close_segments(run);
    snapshot_fail(&run->snapshot, run->fault);
    run_rotate(shard, run);
}

static void part_on_segment_done(struct shard *shard, struct message *message) {
    struct aof_rewrite_part *part = CONTAINER_OF(message, struct aof_rewrite_part, message);
    struct aof_rewrite_run *run = part->run;
    if (part->rotation.is_lost && !run->is_initial)
        run->fault = run_segment_fault(run);
    if (--run->waiting != 0)
        return;
    if (run->is_initial) {
        run_rotate(shard, run);
        return;
    }
    if (run->fault != ERR_OK) {
        run_abort_rotation(shard, run);
        return;
    }
    run->bg_io.work = run_close;
    run->bg_io.done = run_closed;
    background_io_submit(shard, &run->bg_io);
}

static void part_on_complete(struct shard *shard, struct aof_rotation *rotation) {
    struct aof_rewrite_part *part = CONTAINER_OF(rotation, struct aof_rewrite_part, rotation);
    part->message.run = part_on_segment_done;
    shard_send(shard, 0, &part->message);
    outbox_notify(shard);
}

/* ---- snapshot ---- */

static void run_on_snapshot_point(struct shard *shard, struct snapshot *snapshot) {
    struct aof_rewrite_run *run = CONTAINER_OF(snapshot, struct aof_rewrite_run, snapshot);
    struct aof_rewrite_part *part = &run->parts[shard->index];
    if (!run->is_aof_enabled)
        return;
    part->rotation.on_complete = part_on_complete;
    aof_rotate_begin(shard, &part->rotation);
    bool has_input_frames = run->server->aof->follower.on_new_segment(shard);
    if (shard->index == 0)
        run->has_input_frames = has_input_frames;
    aof_append_first_marker(shard, run->epoch, run->is_initial ? run->sync : aof_policy(shard));
}

/* ---- prepare ---- */

static enum err run_open_segments(struct aof_rewrite_run *run) {
    struct manifest_generation *g = &run->manifest.generations[run->manifest.count - 1];
    char path[MANIFEST_PATH_MAX];
    enum err e = ERR_OK;
    for (unsigned i = 0; i < g->shard_count && e == ERR_OK; i++) {
        struct aof_rewrite_part *part = &run->parts[i];
        manifest_segment_path(&run->location, g, i, path);
        part->id = g->segments[i].id;
        part->generation = g->number;
        e = io_fs_open(run->location.fs, path, O_RDWR, 0, &part->fd);
        if (e == ERR_OK)
            e = io_fs_size(run->location.fs, part->fd, &part->offset);
        if (e == ERR_OK)
            e = tail_entry_open(&run->location, g, i, 0, &part->tail);
    }
    if (e == ERR_OK)
        e = aof_journal_open(run->server, &run->location, g, &run->journal);
    /* The manifest lists the journal together with the segments. After a failure, aof_listing.c tries again. */
    if (run->journal && run->wants_journal &&
        journal_file_begin(&run->location, g, aof_journal_bytes(run->server)) == ERR_OK)
        aof_journal_enable(run->journal, g->journal.id);
    aof_files_base_paths(&run->location, run->number, path, run->base_path);
    if (e == ERR_OK)
        e = io_fs_open(run->location.fs, run->base_path, O_RDWR | O_CREAT | O_TRUNC, 0644, &run->snapshot.fd);
    return e;
}

static void run_drop_base(struct aof_rewrite_run *run) {
    io_fs_close(run->location.fs, run->snapshot.fd);
    enum err e = io_fs_unlink(run->location.fs, run->base_path);
    (void)e; /* the next rewrite that succeeds tries again */
}

/* appenddirname and appendfilename never change, so any thread may read them. */
enum err aof_rewrite_resolve(const struct server *server, const char *dir, char *path_out,
                             struct manifest_location *location_out) {
    enum err e = workdir_resolve(server->fs, dir, path_out);
    size_t len = strlen(path_out);
    snprintf(path_out + len, MANIFEST_PATH_MAX - len, "/%s", config_aof(server->config)->appenddirname);
    *location_out =
        (struct manifest_location){server->fs, path_out, config_aof(server->config)->appendfilename};
    return e;
}

/* Opens the AOF directory and sets run->location. An initial rewrite creates and locks the directory unless it is the
 * one already locked (I3). Any other rewrite returns ERR_STALE and sets has_found_orphaned if the AOF is not there. */
static enum err run_open_dir(struct aof_rewrite_run *run) {
    const struct server *server = run->server;
    int lock = server->aof->lock;
    struct manifest_location *location = &run->location;
    enum err e = aof_rewrite_resolve(server, run->dir, run->path, location);
    if (lock >= 0 && !run->is_initial &&
        aof_dir_is_orphaned(location, lock, server->aof->fingerprint, run->why, sizeof run->why)) {
        run->has_found_orphaned = true;
        return ERR_STALE;
    }
    if (e != ERR_OK)
        return e;
    e = lock < 0 ? ERR_OK : aof_dir_open(location, lock, &run->dir_fd, run->why, sizeof run->why);
    if (run->dir_fd < 0 && run->is_initial) {
        e = aof_files_lock(location, &run->dir_fd, run->why, sizeof run->why);
        run->has_new_lock = run->dir_fd >= 0;
    }
    if (run->dir_fd >= 0) {
        location->fs = run->dir_fs = io_fs_at_new(server->fs, run->dir_fd);
        location->dir = ".";
        run->why[0] = '\0';
    }
    return e;
}

/* Write replies are pending from the snapshot point until the old segments are synced, so most of the writeback is
 * done beforehand. Each pass leaves only what was appended during the pass. */
static void run_write_back(const struct aof_rewrite_run *run) {
    const struct manifest_generation *old = &run->manifest.generations[run->manifest.count - 2];
    char path[MANIFEST_PATH_MAX];
    for (unsigned i = 0; i < AOF_REWRITE_WRITE_BACK_PASSES * old->shard_count; i++) {
        manifest_segment_path(&run->location, old, i % old->shard_count, path);
        io_fs_write_back(run->location.fs, path);
    }
}

/* Chooses the generation number of an initial rewrite. It gives up if another server keeps creating later generations:
 * the two would replace each other's AOF for ever, and keep every copy. */
static enum err run_number_base(struct aof_rewrite_run *run) {
    struct aof_rewrite_rivalry *rivalry = &run->rivalry;
    uint64_t highest = aof_files_highest(&run->location);
    bool has_rival = run->is_orphaned && !run->has_new_lock && highest > rivalry->own_number;
    run->manifest.base.number = highest + 1;
    rivalry->count = has_rival ? rivalry->count + 1 : 0;
    if (rivalry->count <= AOF_REWRITE_RIVALS_MAX)
        return ERR_OK;
    snprintf(run->why, sizeof run->why,
             "another server, perhaps on another host, keeps replacing these files; choose another dir, or "
             "stop it and set appendonly to no and back to yes");
    return ERR_AGAIN;
}

static void run_prepare(struct background_io *bg_io) {
    struct aof_rewrite_run *run = CONTAINER_OF(bg_io, struct aof_rewrite_run, bg_io);
    run->fault = run_open_dir(run);
    if (run->fault == ERR_OK && run->is_initial)
        run->fault = run_number_base(run);
    else if (run->fault == ERR_OK)
        run->fault = manifest_read(&run->location, &run->manifest, run->why, sizeof run->why);
    if (run->fault != ERR_OK)
        return;
    run->number = run->rivalry.own_number = manifest_next_number(&run->manifest);
    run->fault =
        aof_files_create(&run->location, &run->manifest, run->server->placement, run->why, sizeof run->why);
    if (run->fault == ERR_OK)
        run->fault = run_open_segments(run);
    if (run->fault == ERR_OK && !run->is_initial)
        run_write_back(run);
    if (run->fault == ERR_OK && run->is_initial) {
        run->fault = aof_files_hide_segments(&run->location, &run->manifest.generations[0]);
        if (run->fault != ERR_OK)
            run_drop_base(run);
    }
    if (run->fault != ERR_OK && run->fault != ERR_EXISTS) /* existing files may hold user data */
        run_remove_unlisted_segments(run);
}

static void run_begin_snapshot(struct shard *shard, struct aof_rewrite_run *run) {
    struct server *server = shard->server;
    if (run->is_aof_enabled)
        server->aof->first_epoch = run->epoch = ++server->aof->epoch;
    if (run->is_initial) {
        run->sync = aof_epoch_policy(server->config);
        server->aof->always_epoch = run->sync == AOF_SYNC_ALWAYS ? run->epoch : UINT64_MAX;
    }
    run->is_rotated = !run->is_aof_enabled;
    run->waiting = server->shard_count;
    run->snapshot.server = server;
    run->snapshot.target = RDB_TARGET_BASALT;
    run->snapshot.has_checksum = true;
    run->snapshot.on_snapshot_point = run_on_snapshot_point;
    run->snapshot.on_end = run_on_snapshot_end;
    snapshot_begin(shard, &run->snapshot);
}

/* ---- fence ---- */

static void run_on_fence(struct shard *shard, void *ctx) {
    (void)ctx;
    if (shard->aof == NULL)
        aof_open_detached(shard, shard->server->fs);
}

static void run_on_fenced(struct shard *shard, void *ctx);

static const struct barrier_ops fence_ops = {.on_exclusive = run_on_fence, .on_done = run_on_fenced};

static void run_on_fenced(struct shard *shard, void *ctx) {
    struct aof_rewrite_run *run = ctx;
    if (++run->fences < AOF_REWRITE_FENCES)
        barrier_broadcast(shard, &fence_ops, run);
    else
        run_begin_snapshot(shard, run);
}

static void run_prepared(struct shard *shard, struct background_io *bg_io) {
    struct aof_rewrite_run *run = CONTAINER_OF(bg_io, struct aof_rewrite_run, bg_io);
    if (run->has_found_orphaned) {
        aof_rewrite_note_orphaned(shard->server, run->why);
        run_complete(shard, run);
    } else if (run->fault != ERR_OK) {
        run_close_segments(run);
        run_complete(shard, run);
    } else if (run->is_initial && run->is_aof_enabled) {
        barrier_broadcast(shard, &fence_ops, run);
    } else {
        run_begin_snapshot(shard, run);
    }
}

void aof_rewrite_retry_orphaned(struct server *server) {
    server->rewrite->is_replacing = server->rewrite->is_last_ok = true;
    server->rewrite->restarts = 0;
}

void aof_rewrite_note_orphaned(struct server *server, const char *why) {
    struct aof_rewrite *rewrite = server->rewrite;
    if (!rewrite->is_orphaned)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "A restart would not find the append-only file (%s): writing a new one from memory", why);
    rewrite->is_orphaned = rewrite->is_unlisted = true;
    aof_rewrite_retry_orphaned(server);
    aof_rewrite_cancel(server);
}

bool aof_rewrite_has_aof(const struct shard *shard) {
    return shard->aof != NULL && !aof_is_detached(shard) && !shard->server->rewrite->is_unlisted;
}

bool aof_rewrite_is_aof_loadable(const struct server *server) {
    const struct aof_rewrite_run *run = server->rewrite->run;
    return aof_rewrite_has_aof(server->shards[0]) && (run == NULL || !run->is_initial) &&
           !atomic_load(&server->aof->is_lost);
}

void aof_rewrite_start(struct shard *shard) {
    struct server *server = shard->server;
    struct aof_rewrite_run *run = mem_zalloc(sizeof *run);
    must(server->rewrite->run == NULL);
    server->rewrite->run = run;
    server->rewrite->is_scheduled = server->rewrite->is_starting = false;
    server->rewrite->last_try_ns = io_fresh_ns(shard->io);
    run->begun_s = shard->host.now_ms / MS_PER_S;
    run->server = server;
    run->is_aof_enabled = config_aof(server->config)->appendonly;
    run->wants_journal = run->is_aof_enabled && aof_epoch_policy(server->config) == AOF_SYNC_ALWAYS;
    run->is_initial = !aof_rewrite_has_aof(shard);
    run->is_orphaned = server->rewrite->is_orphaned;
    run->rivalry = server->rewrite->rivalry;
    run->dir_fd = -1;
    snprintf(run->dir, sizeof run->dir, "%s", config_process(server->config)->dir);
    snprintf(run->aside, sizeof run->aside, "replaced-%" PRId64, shard->engine.now_ms);
    run->parts = mem_zalloc(server->shard_count * sizeof *run->parts);
    for (unsigned i = 0; i < server->shard_count; i++) {
        run->parts[i].run = run;
        run->parts[i].fd = -1;
    }
    run->bg_io.work = run_prepare;
    run->bg_io.done = run_prepared;
    background_io_submit(shard, &run->bg_io);
}

/* ---- scheduling ---- */

int64_t aof_rewrite_current_s(const struct server *server) {
    const struct aof_rewrite_run *run = server->rewrite->run;
    return run == NULL ? -1 : server->shards[0]->host.now_ms / MS_PER_S - run->begun_s;
}

uint64_t aof_rewrite_aof_bytes(const struct server *server) {
    uint64_t bytes = server->rewrite->closed_bytes;
    for (unsigned i = 0; i < server->shard_count; i++)
        bytes += atomic_load_explicit(&server->shards[i]->aof_status->file_bytes, memory_order_relaxed);
    return bytes;
}

/* True if the AOF has reached auto-aof-rewrite-min-size and has grown by auto-aof-rewrite-percentage. */
static bool has_grown(const struct shard *shard) {
    const struct server *server = shard->server;
    const struct config *config = server->config;
    if (!aof_rewrite_has_aof(shard))
        return false;
    uint64_t bytes = aof_rewrite_aof_bytes(server);
    uint64_t base = MAX_OF(server->rewrite->base_bytes, 1);
    return config_aof(config)->auto_aof_rewrite_percentage > 0 &&
           bytes > (uint64_t)config_aof(config)->auto_aof_rewrite_min_size &&
           (bytes - MIN_OF(bytes, base)) * 100 / base >=
               (uint64_t)config_aof(config)->auto_aof_rewrite_percentage;
}

bool aof_rewrite_backoff_elapsed(const struct shard *shard, int64_t seconds) {
    int64_t last_ns = shard->server->rewrite->last_try_ns;
    return last_ns == 0 || io_fresh_ns(shard->io) - last_ns > seconds * NS_PER_S;
}

bool aof_rewrite_request(struct shard *shard) {
    struct aof_rewrite *rewrite = shard->server->rewrite;
    if (rewrite->is_starting || (rewrite->run != NULL && !rewrite->is_orphaned &&
                                 atomic_load(&rewrite->run->snapshot.fault) != ERR_CANCELED))
        return false;
    rewrite->is_starting = true;
    aof_rewrite_tick(shard);
    return true;
}

void aof_rewrite_tick(struct shard *shard) {
    struct server *server = shard->server;
    struct aof_rewrite *rewrite = server->rewrite;
    bool is_wanted = rewrite->is_scheduled || rewrite->is_starting;
    bool is_aof_disabling = atomic_load(&server->aof->closing_count) != 0 ||
                            (shard->aof != NULL && !config_aof(server->config)->appendonly);
    if (rewrite->run != NULL || rewrite->is_suspended || is_aof_disabling || !rdb_save_is_idle(server) ||
        atomic_load_explicit(&server->is_stopping, memory_order_relaxed))
        return;
    if (!is_wanted && (rewrite->is_last_ok || aof_rewrite_backoff_elapsed(shard, AOF_REWRITE_RETRY_S)) &&
        has_grown(shard)) {
        is_wanted = true;
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Starting automatic rewriting of AOF on %d%% growth",
                   config_aof(server->config)->auto_aof_rewrite_percentage);
    }
    if (is_wanted)
        aof_rewrite_start(shard);
}

void aof_rewrite_cancel(struct server *server) {
    if (server->rewrite->run != NULL)
        snapshot_fail(&server->rewrite->run->snapshot, ERR_CANCELED);
}

void aof_rewrite_cancel_unless_standalone(struct server *server) {
    if (server->rewrite->run != NULL && server->rewrite->run->is_aof_enabled)
        aof_rewrite_cancel(server);
}

void aof_rewrite_end(struct shard *shard) {
    struct aof_rewrite *rewrite = shard->server->rewrite;
    aof_rewrite_cancel(shard->server);
    SHARD_WAIT_UNTIL(shard, rewrite->run == NULL);
}
