/* rdb_save_run.c: one run after the other, each a chain of steps that shard 0 is told the end of.
 *
 *   open      errand    the file under its other name
 *   cut       shards    snapshot.h; BGSAVE is answered once the cut is on its way
 *   close     errand    header and end, fsync, rename, fsync of the directory
 *
 * A final run, before the server stops, must not miss what is acknowledged while it saves. So writes of all clients
 * wait first, and a message goes to every shard and back, so that each has seen that they do, before the cut is
 * taken. */
#include "shards/durability/rdb_save_run.h"

#include "core/base/mem.h"
#include "core/io/io_sim.h"
#include "shards/durability/aof_state.h"
#include "shards/durability/rdb_save.h"
#include "shards/durability/snapshot.h"
#include "shards/request/deferred.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/server.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

static int64_t wall_s(const struct shard *shard) {
    return shard->engine.now_ms / 1000;
}

/* ---- errands ---- */

static void run_open(struct background_io *errand) {
    struct rdb_save_run *run = CONTAINER_OF(errand, struct rdb_save_run, errand);
    run->fault = io_fs_open(run->fs, run->temporary, O_WRONLY | O_CREAT | O_TRUNC, 0644, &run->snapshot.fd);
}

static void run_close(struct background_io *errand) {
    struct rdb_save_run *run = CONTAINER_OF(errand, struct rdb_save_run, errand);
    if (run->fault == ERR_OK)
        run->fault = snapshot_frame_write(&run->snapshot.frame, run->fs, run->snapshot.fd);
    enum err closed = io_fs_close(run->fs, run->snapshot.fd);
    if (run->fault == ERR_OK)
        run->fault = closed;
    if (run->fault == ERR_OK)
        run->fault = io_fs_rename(run->fs, run->temporary, run->path);
    if (run->fault == ERR_OK) {
        run->fault = io_fs_sync_dir(run->fs, run->folder);
        return;
    }
    enum err removed = io_fs_unlink(run->fs, run->temporary);
    (void)removed; /* the next run writes over it */
}

/* ---- the end of a run ---- */

static void run_answer(struct shard *shard, struct rdb_save_run *run, const char *error, const char *status) {
    struct resp_out out;
    if (run->wish.caller == NULL)
        return;
    resp_out_init(&out, &run->wish.caller->reply, run->wish.caller->request.proto);
    if (error != NULL)
        resp_errorf(&out, "%s", error);
    else
        resp_simple(&out, bytes_cstr(status));
    deferred_reply(shard, run->wish.caller);
    run->wish.caller = NULL;
}

/* Where it was given up for another one, that one is waited for. */
static void run_answer_flushed(struct shard *shard, struct rdb_save_run *run) {
    struct rdb_save *save = shard->server->save;
    if (run->fault == ERR_CANCELED && save->next.kind != RDB_SAVE_NONE)
        link_move_all(&save->flushed, &run->flushed);
    else
        rdb_save_reply_to_flushall(shard, &run->flushed);
}

static void run_over(struct shard *shard, struct rdb_save_run *run) {
    bool ok = run->fault == ERR_OK;
    bool must_stop = rdb_save_on_done(shard, run);
    if (run->wish.kind == RDB_SAVE_FINAL && must_stop) {
        server_stop(shard->server); /* first, so that the caller is not resumed */
        if (run->wish.caller != NULL)
            deferred_reply(shard, run->wish.caller); /* nothing: its connection ends */
    } else if (run->wish.kind == RDB_SAVE_FINAL) {
        run_answer(shard, run, "ERR Errors trying to SHUTDOWN. Check logs.", NULL);
        (void)server_cancel_stop_signal(shard->server);
        atomic_fetch_sub(&shard->server->aof->full_count, 1); /* writes need not wait any more */
    } else {
        run_answer(shard, run, ok ? NULL : "ERR", "OK");
    }
    run_answer_flushed(shard, run);
    snapshot_frame_deinit(&run->snapshot.frame);
    mem_free(run);
    rdb_save_start_pending(shard);
}

static void run_closed(struct shard *shard, struct background_io *errand) {
    run_over(shard, CONTAINER_OF(errand, struct rdb_save_run, errand));
}

/* ---- the snapshot ---- */

static void run_on_end(struct shard *shard, struct snapshot *snapshot) {
    struct rdb_save_run *run = CONTAINER_OF(snapshot, struct rdb_save_run, snapshot);
    run->fault = (enum err)atomic_load(&snapshot->fault);
    run->dirty = snapshot->dirty;
    run->errand.work = run_close;
    run->errand.done = run_closed;
    background_io_submit(shard, &run->errand);
}

static void run_begin(struct shard *shard, struct rdb_save_run *run) {
    run->snapshot.server = shard->server;
    run->snapshot.is_summing = shard->server->config->rdbchecksum;
    run->snapshot.on_end = run_on_end;
    snapshot_begin(shard, &run->snapshot);
}

/* ---- beginning ---- */

static void run_go_on(struct shard *shard, struct rdb_save_run *run) {
    if (run->wish.kind == RDB_SAVE_BACKGROUND)
        run_answer(shard, run, NULL, "Background saving started");
    if (run->fault != ERR_OK)
        run_over(shard, run);
    else
        run_begin(shard, run);
}

static void fence_home_arrive(struct shard *shard, struct message *message) {
    struct rdb_save_fence *fence = CONTAINER_OF(message, struct rdb_save_fence, message);
    struct rdb_save_run *run = fence->run;
    mem_free(fence);
    if (--run->fences == 0)
        run_go_on(shard, run);
}

static void fence_arrive(struct shard *shard, struct message *message) {
    message->run = fence_home_arrive;
    shard_send(shard, 0, message);
}

static void run_opened(struct shard *shard, struct background_io *errand) {
    struct rdb_save_run *run = CONTAINER_OF(errand, struct rdb_save_run, errand);
    if (run->wish.kind != RDB_SAVE_FINAL) {
        run_go_on(shard, run);
        return;
    }
    run->fences = shard->server->shard_count;
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        struct rdb_save_fence *fence = mem_zalloc(sizeof *fence);
        *fence = (struct rdb_save_fence){{NULL, fence_arrive}, run};
        shard_send(shard, i, &fence->message);
    }
}

/* The working directory may change while the file is written. */
static void run_set_paths(struct rdb_save_run *run, const struct config *config) {
    run->folder[0] = '\0';
    if (run->fs != io_fs_real() || getcwd(run->folder, sizeof run->folder) == NULL)
        snprintf(run->folder, sizeof run->folder, ".");
    snprintf(run->path, sizeof run->path, "%s/%s", run->folder, config->dbfilename);
    snprintf(run->temporary, sizeof run->temporary, "%s/%s.tmp", run->folder, config->dbfilename);
}

void rdb_save_run_start(struct shard *shard, const struct rdb_save_request *wish) {
    struct server *server = shard->server;
    struct rdb_save_run *run = mem_zalloc(sizeof *run);
    must(server->save->run == NULL);
    server->save->run = run;
    run->wish = *wish;
    link_init_head(&run->flushed);
    link_move_all(&run->flushed, &server->save->flushed);
    run->begun_s = wall_s(shard);
    run->fs = server->sim ? io_sim_fs(server->sim, 0) : io_fs_real();
    run_set_paths(run, server->config);
    if (wish->kind == RDB_SAVE_FINAL)
        atomic_fetch_add(&server->aof->full_count, 1);
    run->errand.work = run_open;
    run->errand.done = run_opened;
    background_io_submit(shard, &run->errand);
}
