/* rdb_save_run.c: the steps of one save. Shard 0 starts each when the previous one completes.
 *   open      Background I/O creates the temporary file.
 *   snapshot  All shards write their keys (snapshot.h). BGSAVE replies when this step starts.
 *   close     Background I/O writes header and trailer, fsyncs, renames, and fsyncs the directory.
 *
 * The final save at shutdown must include every acknowledged write. It therefore closes GATE_SEALED first, which also
 * stops the admitted requests that have no place in the serial order yet. A round trip to every shard ensures that each
 * has seen that before the snapshot point. */
#include "shards/storage/persistence/rdb_save_run.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/snapshots.h"
#include "core/handlers/generic/cmd_dump.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/request/inflight/deferred.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/persistence/snapshot.h"

/* ---- background I/O ---- */

static void run_open(struct background_io *bg_io) {
    struct rdb_save_run *run = CONTAINER_OF(bg_io, struct rdb_save_run, bg_io);
    if (run->fault == ERR_OK)
        run->fault = snapshot_path_open(&run->names, run->snapshot.server->run_id, &run->file);
    run->snapshot.fd = run->file.fd;
}

/* True if the final save must leave the existing snapshot alone. An operator may copy a snapshot into the directory of
 * a server that a package has just started, and restart it. That server is empty, so it must not overwrite the file. */
static bool must_leave_file(const struct rdb_save_run *run) {
    return run->fault == ERR_OK && run->snapshot.is_final && run->dirty == 0 &&
           atomic_load(&run->snapshot.keys) == 0 && snapshot_path_is_foreign(&run->names);
}

static void close_and_rename(struct background_io *bg_io) {
    struct rdb_save_run *run = CONTAINER_OF(bg_io, struct rdb_save_run, bg_io);
    run->has_left_file = must_leave_file(run);
    if (run->has_left_file) {
        logger_log(&run->snapshot.server->logger, LOGLEVEL_WARNING,
                   "Not saving: this server has no data and no changes, and %s was put there after it "
                   "started. The next start loads that file.",
                   run->names.path);
        atomic_file_close(&run->file);
        return;
    }
    if (run->fault == ERR_OK)
        run->fault = snapshot_frame_write_atomic(&run->snapshot.frame, &run->file);
    if (run->fault == ERR_OK)
        run->fault = snapshot_path_keep_foreign(&run->names, run->snapshot.fd);
    if (run->fault == ERR_OK)
        run->fault = atomic_file_commit(&run->file);
    io_fs_drop_cache(run->fs, run->file.fd);
    atomic_file_close(&run->file);
}

/* ---- completion ---- */

static void run_reply(struct shard *shard, struct rdb_save_run *run, const char *error, const char *status) {
    struct resp_out out;
    if (run->request.caller == NULL)
        return;
    resp_out_init(&out, &run->request.caller->reply, run->request.caller->request.proto);
    if (error != NULL)
        resp_errorf(&out, "%s", error);
    else
        resp_simple(&out, bytes_cstr(status));
    deferred_reply(shard, run->request.caller);
    run->request.caller = NULL;
}

/* If this save was canceled in favor of another, the FLUSHALLs wait for that one. */
static void run_reply_to_flushall(struct shard *shard, struct rdb_save_run *run) {
    struct rdb_save *save = shard->server->save;
    if (run->fault == ERR_CANCELED && save->next.kind != RDB_SAVE_NONE)
        link_move_all(&save->flushall_waiters, &run->flushall_waiters);
    else
        rdb_save_reply_to_flushall(shard, &run->flushall_waiters);
}

static void complete_save(struct shard *shard, struct rdb_save_run *run) {
    bool ok = run->fault == ERR_OK;
    bool must_stop = rdb_save_on_done(shard, run);
    if (run->request.kind == RDB_SAVE_FINAL && must_stop) {
        server_stop(shard->server); /* first, so that the caller is not resumed */
        if (run->request.caller != NULL)
            deferred_reply(shard, run->request.caller); /* empty reply: the connection closes */
    } else if (run->request.kind == RDB_SAVE_FINAL) {
        run_reply(shard, run, "ERR Errors trying to SHUTDOWN. Check logs.", NULL);
        (void)server_cancel_stop_signal(shard->server);
        atomic_store(&shard->server->save->has_final, false);
        gate_cause_set(shard->server, GATE_CAUSE_FINAL_SAVE, false);
    } else {
        run_reply(shard, run, ok ? NULL : "ERR", "OK");
    }
    run_reply_to_flushall(shard, run);
    snapshot_frame_deinit(&run->snapshot.frame);
    mem_free(run);
    rdb_save_start_pending(shard);
}

static void on_file_closed(struct shard *shard, struct background_io *bg_io) {
    complete_save(shard, CONTAINER_OF(bg_io, struct rdb_save_run, bg_io));
}

/* ---- the snapshot ---- */

static void run_on_end(struct shard *shard, struct snapshot *snapshot) {
    struct rdb_save_run *run = CONTAINER_OF(snapshot, struct rdb_save_run, snapshot);
    run->fault = (enum err)atomic_load(&snapshot->fault);
    run->dirty = snapshot->dirty;
    run->is_closing = true;
    run->bg_io.work = close_and_rename;
    run->bg_io.done = on_file_closed;
    background_io_submit(shard, &run->bg_io);
}

static void run_begin(struct shard *shard, struct rdb_save_run *run) {
    run->snapshot.has_checksum = config_snapshots(shard->server->config)->rdbchecksum;
    run->snapshot.target = cmd_dump_target(shard->server->config);
    run->snapshot.on_end = run_on_end;
    run->snapshot.is_final = run->request.kind == RDB_SAVE_FINAL;
    snapshot_begin(shard, &run->snapshot);
}

/* ---- start ---- */

static void run_continue(struct shard *shard, struct rdb_save_run *run) {
    bool is_open = run->fault == ERR_OK;
    if (is_open)
        run_begin(shard, run); /* first, so that the client's next write follows the snapshot point */
    if (run->request.kind == RDB_SAVE_BACKGROUND)
        run_reply(shard, run, NULL, "Background saving started");
    if (!is_open)
        complete_save(shard, run);
}

static void on_fence_ack(struct shard *shard, struct message *message) {
    struct rdb_save_fence *fence = CONTAINER_OF(message, struct rdb_save_fence, message);
    struct rdb_save_run *run = fence->run;
    mem_free(fence);
    if (--run->fences == 0)
        run_continue(shard, run);
}

static void on_fence(struct shard *shard, struct message *message) {
    message->run = on_fence_ack;
    shard_send(shard, 0, message);
}

static void run_opened(struct shard *shard, struct background_io *bg_io) {
    struct rdb_save_run *run = CONTAINER_OF(bg_io, struct rdb_save_run, bg_io);
    if (run->request.kind != RDB_SAVE_FINAL) {
        run_continue(shard, run);
        return;
    }
    run->fences = shard->server->shard_count;
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        struct rdb_save_fence *fence = mem_zalloc(sizeof *fence);
        *fence = (struct rdb_save_fence){{.run = on_fence}, run};
        shard_send(shard, i, &fence->message);
    }
}

void rdb_save_run_start(struct shard *shard, const struct rdb_save_request *request) {
    struct server *server = shard->server;
    struct rdb_save_run *run = mem_zalloc(sizeof *run);
    must(server->save->run == NULL);
    server->save->run = run;
    run->request = *request;
    link_init_head(&run->flushall_waiters);
    link_move_all(&run->flushall_waiters, &server->save->flushall_waiters);
    run->begun_s = shard->host.now_ms / MS_PER_S;
    run->fs = server->fs;
    run->snapshot.server = server;
    run->fault = server->save->hold == RDB_SAVE_HOLD_EMPTIED ? ERR_CANCELED : ERR_OK;
    snapshot_path_init(&run->names, server, server->config);
    if (request->kind == RDB_SAVE_FINAL)
        gate_cause_set(server, GATE_CAUSE_FINAL_SAVE, true);
    run->bg_io.work = run_open;
    run->bg_io.done = run_opened;
    background_io_submit(shard, &run->bg_io);
}
