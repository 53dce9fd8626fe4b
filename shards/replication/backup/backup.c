/* backup.c: takes a backup as a replica takes a full sync, but into files.
 *
 * The export stream gives a snapshot, and the writes of all shards after it in one order. The seal cuts that stream at
 * the end of a round, which is a state that the whole server has had. The AOF plays no part.
 *
 * A *job* has the files and the export stream of one backup. It outlives the backup's state, because deleting files
 * takes time. Each file operation is a *step* on a thread of its own. Writes never wait for it: the backlog keeps
 * what has not been written, and the backup fails when that exceeds the output limit of a replica.
 *
 * A backup continues through AOF rewrites, changes of appendonly and failovers. On a replica, it fails at a full
 * sync or at a command that could not be applied. Its directory must be empty at START. After a crash, the next
 * START or CLEANUP deletes the incomplete files. A restart keeps a sealed backup, but the state is idle again:
 * CLEANUP still deletes it, unless a file or dbfilename has changed, and backup-sealed-ttl does not.
 *
 * LIST names the snapshot from the state `incrementing` on, so it can be copied before the seal. A backup fails at a
 * script's write under redis.REPL_AOF, which is not in the stream. While its snapshot is written, a slow disk
 * affects clients as during BGSAVE. A shutdown gives up a step that has run for 2 seconds, and then saves the
 * server's data as usual.
 *
 *   I1  At most one step runs, and `files` belongs to it meanwhile.
 *   I2  The files are deleted only after the snapshot has ended, because the shards write to the base.
 *   I3  A job is created only after the previous one has been freed.
 *   I4  After a shutdown has abandoned a step, no other step starts, and the job and its frame are never freed.
 *
 * The incremental file has no checksum, so the manifest records the sizes, or a truncated copy would restore an earlier
 * state unnoticed. A restore replays that file on one thread.
 *
 * A backup's directory needs room for a snapshot and all writes until the seal. If a backup fills the AOF's disk,
 * writes fail or wait until its files are deleted.
 *
 * A backup stays `pending` while another snapshot or an AOF rewrite runs. One that fails has its files deleted, and
 * clients are served as before. If a shutdown has not waited for that, the files remain as after a crash. Redis loads a
 * sealed backup if it has the types and modules of the data. */
#include "shards/replication/backup/backup.h"

#include "cluster/replication/repl_stream.h"
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "core/io/io_worker.h"
#include "core/os/workdir.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_export.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/deferred.h"
#include "shards/runtime/background_io.h"
#include "shards/storage/persistence/disk_stall.h"
#include "shards/storage/recovery/loading.h"

#include <limits.h>
#include <stdio.h>

/* How much of the stream one step takes. A piece has up to 1 MiB. */
enum { STEP_BYTES_MIN = 64 << 10, STEP_PIECES_MAX = 4 };

enum backup_step {
    STEP_NONE,
    STEP_OPEN,
    STEP_END_BASE,
    STEP_APPEND,
    STEP_SEAL,
    STEP_REMOVE,
    STEP_REMOVE_EARLIER
};

struct backup_job {
    struct background_io io;
    struct io_worker *worker;      /* NULL outside server_run */
    _Atomic enum backup_step step; /* the one that is running */
    struct backup_files files;
    char dir[PATH_MAX];           /* the directive */
    char dirname[PATH_MAX / 2];   /* backupdirname */
    char name[PATH_MAX / 2];      /* appendfilename */
    char path[2 * PATH_MAX];      /* of the backup's directory; set by the first step */
    struct repl_export *source;   /* NULL before STEP_OPEN has ended, and after the seal */
    struct snapshot_frame *frame; /* for STEP_END_BASE */
    size_t new_bytes;             /* added to files.stream since the last STEP_APPEND */
    uint64_t apply_errors;        /* count_skipped at the last check */
    bool is_sealing, is_discarded;
};

struct backup {
    struct backup_status status;
    struct backup_job *job;  /* may be NULL */
    struct deferred *caller; /* of START or SEAL; may be NULL */
    struct link removers;    /* struct deferred: callers of ABORT and CLEANUP */
    uint64_t number;         /* of the last job */
    int64_t sealed_ms;       /* by repl_now_ms */
    bool has_cleanup;        /* a CLEANUP waits for a job with STEP_REMOVE_EARLIER to begin */
    bool is_abandoned;       /* I4 */
};

const struct backup_status *backup_status(const struct server *server) {
    static const struct backup_status idle = {0};
    return server->shards[0]->backup != NULL ? &server->shards[0]->backup->status : &idle;
}

bool backup_is_in_progress(const struct server *server) {
    enum backup_state state = backup_status(server)->state;
    return state == BACKUP_PENDING || state == BACKUP_SNAPSHOTTING || state == BACKUP_INCREMENTING;
}

const char *backup__path(const struct shard *shard, enum backup_file file) {
    return shard->backup->job->files.paths[file];
}

/* Takes *caller, if there is one. An empty `error` gives OK. */
static void answer(struct shard *shard, struct deferred **caller, const char *error) {
    if (*caller == NULL)
        return;
    if (error[0] == '\0')
        resp_ok(&(*caller)->out);
    else
        resp_errorf(&(*caller)->out, "ERR %s", error);
    deferred_reply(shard, *caller);
    *caller = NULL;
}

/* ---- requests ---- */

const char *backup__find_obstacle(const struct shard *shard) {
    const struct server *server = shard->server;
    const struct repl_history *history = server->repl.history;
    const struct config *config = shard->engine.config;
    if (atomic_load(&server->is_stopping))
        return "the server is shutting down";
    if (gate_is_loading(server) || (history->is_following && !history->is_active))
        return "a full sync or a reload replaces this server's data; start a backup after it";
    if (atomic_load(&server->is_replica) && !config_replication(config)->replica_read_only)
        return "a backup of a replica would lack the replica's own writes; set replica-read-only to yes, or "
               "use SAVE";
    if (strcmp(config_aof(config)->backupdirname, config_aof(config)->appenddirname) == 0)
        return "backupdirname must differ from appenddirname";
    return NULL;
}

static struct backup *get_backup(struct shard *shard) {
    if (shard->backup == NULL) {
        shard->backup = mem_zalloc(sizeof *shard->backup);
        link_init_head(&shard->backup->removers);
    }
    return shard->backup;
}

void backup__start(struct shard *shard, struct deferred *caller) {
    get_backup(shard)->status =
        (struct backup_status){.state = BACKUP_PENDING, .start_s = shard->engine.now_ms / MS_PER_S};
    shard->backup->caller = caller;
    repl_wake(shard);
}

bool backup__can_seal(const struct shard *shard) {
    return backup_status(shard->server)->state == BACKUP_INCREMENTING && !shard->backup->job->is_sealing;
}

void backup__seal(struct shard *shard, struct deferred *caller) {
    shard->backup->caller = caller;
    shard->backup->job->is_sealing = true;
    repl_export_collect(shard, shard->backup->job->source);
    repl_wake(shard);
}

void backup__discard(struct shard *shard, const char *error, struct deferred *caller) {
    struct backup *backup = shard->backup;
    if (error == NULL) {
        backup->status = (struct backup_status){0};
    } else {
        backup->status.state = BACKUP_FAILED;
        snprintf(backup->status.error, sizeof backup->status.error, "%s", error);
        logger_log_detail(&shard->server->logger, LOGLEVEL_WARNING, error, "The backup has failed");
        answer(shard, &backup->caller, error);
    }
    if (backup->job == NULL || backup->is_abandoned) {
        answer(shard, &caller, "");
        return;
    }
    backup->job->is_discarded = true;
    if (caller != NULL)
        link_push_back(&backup->removers, &caller->link);
    repl_wake(shard);
}

void backup__clean_up(struct shard *shard, struct deferred *caller) {
    get_backup(shard)->has_cleanup = true;
    backup__discard(shard, NULL, NULL);
    if (caller != NULL)
        link_push_back(&shard->backup->removers, &caller->link);
    repl_wake(shard);
}

/* ---- steps ---- */

static void begin_files(struct backup_job *job, void (*first_call)(struct backup_files *)) {
    char dir[PATH_MAX];
    enum err e = workdir_resolve(job->files.location.fs, job->dir, dir);
    snprintf(job->path, sizeof job->path, "%s/%s", dir, job->dirname);
    if (e == ERR_OK)
        first_call(&job->files);
    else
        snprintf(job->files.error, sizeof job->files.error, "cannot use %.300s: %s", dir, err_explain(e));
}

static void perform_step(void *ctx) {
    struct backup_job *job = ctx;
    switch (atomic_load(&job->step)) {
    case STEP_OPEN: begin_files(job, backup_files_open); break;
    case STEP_END_BASE: backup_files_end_base(&job->files, job->frame); break;
    case STEP_APPEND: backup_files_append(&job->files); break;
    case STEP_SEAL: backup_files_seal(&job->files); break;
    case STEP_REMOVE: backup_files_remove(&job->files); break;
    case STEP_REMOVE_EARLIER: begin_files(job, backup_files_remove_earlier); break;
    case STEP_NONE: break;
    }
}

static void run_step(struct background_io *io) {
    struct backup_job *job = CONTAINER_OF(io, struct backup_job, io);
    if (job->worker != NULL)
        io_worker_call_abandonable(job->worker, perform_step, job);
    else
        perform_step(job);
}

static void on_removed(struct shard *shard, struct backup *backup) {
    const char *error = backup->job->files.error;
    if (error[0] != '\0')
        logger_log_detail(&shard->server->logger, LOGLEVEL_WARNING, error, "Files of a backup are left");
    if (error[0] != '\0' || !backup->has_cleanup)
        LINK_POP_EACH (struct deferred, caller, &backup->removers, link)
            answer(shard, &caller, error);
    mem_free(backup->job);
    backup->job = NULL;
}

static void on_sealed(struct shard *shard, struct backup *backup) {
    backup->status.state = BACKUP_SEALED;
    backup->status.end_s = shard->engine.now_ms / MS_PER_S;
    backup->sealed_ms = repl_now_ms(shard);
    logger_log(&shard->server->logger, LOGLEVEL_NOTICE, "The backup in %s is sealed", backup->job->path);
    answer(shard, &backup->caller, "");
}

static void on_step_done(struct shard *shard, struct background_io *io) {
    struct backup_job *job = CONTAINER_OF(io, struct backup_job, io);
    struct backup *backup = shard->backup;
    enum backup_step step = job->step;
    const char *error = job->files.error;
    job->step = STEP_NONE;
    repl_wake(shard);
    if (backup->is_abandoned) /* I4 */
        return;
    if (step == STEP_REMOVE || step == STEP_REMOVE_EARLIER) {
        on_removed(shard, backup);
    } else if (job->is_discarded) {
        return;
    } else if (step == STEP_OPEN && backup->caller != NULL) {
        answer(shard, &backup->caller, error);
        if (error[0] != '\0') /* START was refused, so no backup has failed */
            backup__discard(shard, NULL, NULL);
    } else if (error[0] != '\0') {
        backup__discard(shard, error, NULL);
    } else if (step == STEP_END_BASE) {
        backup->status.state = BACKUP_INCREMENTING;
    } else if (step == STEP_SEAL) {
        on_sealed(shard, backup);
    }
}

static void submit(struct shard *shard, struct backup_job *job, enum backup_step step) {
    must(job->step == STEP_NONE);                       /* I1 */
    dcheck(step != STEP_REMOVE || job->source == NULL); /* I2 */
    dcheck(!shard->backup->is_abandoned);               /* I4 */
    job->step = step;
    job->io = (struct background_io){.queue = BACKGROUND_BACKUP, .work = run_step, .done = on_step_done};
    background_io_submit(shard, &job->io);
}

/* ---- each event loop iteration ---- */

static uint64_t count_skipped(const struct server *server) {
    return server->repl.history->apply_errors + atomic_load(&server->loading->skipped);
}

static void begin_job(struct shard *shard, struct backup *backup) {
    const struct server *server = shard->server;
    dcheck(backup->job == NULL); /* I3 */
    struct backup_job *job = backup->job = mem_zalloc(sizeof *job);
    snprintf(job->dir, sizeof job->dir, "%s", config_process(server->config)->dir);
    snprintf(job->dirname, sizeof job->dirname, "%s", config_aof(server->config)->backupdirname);
    snprintf(job->name, sizeof job->name, "%s", config_aof(server->config)->appendfilename);
    job->files.location = (struct manifest_location){server->fs, job->path, job->name};
    job->worker = server->background_workers[BACKGROUND_BACKUP];
    job->files.server_id = keyhash_hash(bytes_cstr(config_snapshots(server->config)->dbfilename), 0);
    job->files.names = server->names;
    job->apply_errors = count_skipped(server);
    if (backup->has_cleanup) {
        backup->has_cleanup = false;
        job->is_discarded = true;
        submit(shard, job, STEP_REMOVE_EARLIER);
        return;
    }
    job->files.number = ++backup->number;
    submit(shard, job, STEP_OPEN);
}

/* A command that a replica has skipped is in its stream, and would fail again in a restore. */
static const char *find_fault(const struct shard *shard, struct backup_job *job) {
    uint64_t earlier_errors = job->apply_errors;
    job->apply_errors = count_skipped(shard->server);
    if (job->apply_errors > earlier_errors)
        return "this replica could not apply a command of its primary; take the backup on the primary";
    const char *obstacle = backup__find_obstacle(shard);
    return obstacle != NULL || job->source == NULL ? obstacle : repl_export_find_fault(shard, job->source);
}

static bool close_source(struct shard *shard, struct backup_job *job) {
    if (job->source != NULL && repl_export_has_abandoned(job->source))
        job->files.keeps_base_open = true;
    if (job->source != NULL && repl_export_close(shard, job->source))
        job->source = NULL;
    return job->source == NULL;
}

static void copy_stream(struct shard *shard, struct backup_job *job) {
    struct buf *stream = &job->files.stream;
    size_t start = stream->len;
    bool is_current = false;
    for (int i = 0; i < STEP_PIECES_MAX && !is_current; i++)
        is_current = repl_export_read_stream(shard, job->source, stream);
    job->new_bytes += stream->len - start;
    if (is_current && job->is_sealing && repl_export_is_collected(shard, job->source) &&
        close_source(shard, job)) {
        submit(shard, job, STEP_SEAL);
    } else if (job->new_bytes >= STEP_BYTES_MIN) {
        job->new_bytes = 0;
        submit(shard, job, STEP_APPEND);
    }
}

static void advance(struct shard *shard, struct backup *backup) {
    struct backup_job *job = backup->job;
    if (job->source == NULL)
        job->source = repl_export_open_file(shard, job->files.fds[BACKUP_FILE_BASE]);
    if (backup->status.state == BACKUP_PENDING) {
        if (repl_export_first_db(job->source) < 0)
            return;
        backup->status.state = BACKUP_SNAPSHOTTING;
        repl_stream_put_select(&job->files.stream, repl_export_first_db(job->source));
    }
    if (backup->status.state == BACKUP_SNAPSHOTTING &&
        (job->frame = repl_export_find_frame(job->source)) != NULL)
        submit(shard, job, STEP_END_BASE);
    else
        copy_stream(shard, job);
}

void backup_run(struct shard *shard) {
    struct backup *backup = shard->backup;
    struct backup_job *job = backup->job;
    if (job == NULL) {
        if (backup->status.state == BACKUP_PENDING || backup->has_cleanup) /* I3 */
            begin_job(shard, backup);
        return;
    }
    if (backup->status.state == BACKUP_SEALED) {
        int64_t ttl_s = config_aof(shard->engine.config)->backup_sealed_ttl;
        if (ttl_s != 0 && (io_now_ns(shard->io) / NS_PER_MS - backup->sealed_ms) / MS_PER_S >= ttl_s &&
            !atomic_load(&shard->server->is_stopping))
            backup__discard(shard, NULL, NULL);
        return;
    }
    const char *fault = job->is_discarded || job->step == STEP_SEAL ? NULL : find_fault(shard, job);
    if (fault != NULL)
        backup__discard(shard, fault, NULL);
    if (job->is_discarded && job->source != NULL) /* a stalled step must not keep the backlog growing */
        repl_export_cancel(job->source);
    if (job->step != STEP_NONE || backup->is_abandoned) /* I4 */
        return;
    if (!job->is_discarded)
        advance(shard, backup);
    else if (close_source(shard, job)) /* I2 */
        submit(shard, job, STEP_REMOVE);
}

/* ---- shutting down ---- */

static bool is_settled(const struct backup *backup) {
    return backup->status.state == BACKUP_SEALED ||
           (backup->job == NULL && backup->status.state != BACKUP_PENDING && !backup->has_cleanup);
}

static bool has_slow_step(const struct shard *shard) {
    const struct backup_job *job = shard->backup->job;
    return job != NULL && job->worker != NULL &&
           disk_stall_is_slow(shard->server, io_worker_busy_ns(job->worker));
}

/* Leaves the files as a crash would. The shutdown has yet to save the server's own data. */
static void abandon_job(struct shard *shard, struct backup *backup) {
    const char *error = "the shutdown does not wait for the backup's slow disk, so its files are left";
    struct backup_job *job = backup->job;
    backup__discard(shard, error, NULL);
    backup->is_abandoned = true;
    LINK_POP_EACH (struct deferred, caller, &backup->removers, link)
        answer(shard, &caller, error);
    background_io_abandon(shard, BACKGROUND_BACKUP);
    SHARD_WAIT_UNTIL(shard,
                     job->step == STEP_NONE && (job->frame != NULL /* I4 */ || close_source(shard, job)));
}

/* A backup in progress fails by itself, because of backup__find_obstacle. */
void backup_stop(struct shard *shard) {
    struct backup *backup = shard->backup;
    if (backup == NULL)
        return;
    repl_wake(shard);
    SHARD_WAIT_UNTIL(shard, is_settled(backup) || has_slow_step(shard));
    if (!is_settled(backup))
        abandon_job(shard, backup);
}

bool backup_is_abandoned(const struct server *server) {
    return server->shards[0]->backup != NULL && server->shards[0]->backup->is_abandoned;
}

void backup_deinit(struct shard *shard) {
    if (shard->backup != NULL)
        mem_free(shard->backup->job);
    mem_free(shard->backup);
}
