/* rdb_save.c: queues save requests and records their results.
 *
 * One save runs at a time (rdb_save_run.c); further requests are queued or rejected. The final save at shutdown cancels
 * a running one, whose result would be outdated. */
#include "shards/storage/persistence/rdb_save.h"

#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/config/sections/snapshots.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/deferred.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/rdb_save_run.h"
#include "shards/storage/persistence/snapshot.h"

enum { RDB_SAVE_RETRY_S = 5 }; /* delay before a save point retries a failed save */

void rdb_save_init(struct rdb_save *save, int64_t now_s) {
    *save = (struct rdb_save){.is_last_ok = true, .last_duration_s = -1};
    link_init_head(&save->flushall_waiters);
    atomic_init(&save->last_save_s, now_s);
}

/* ---- status ---- */

int64_t rdb_save_current_s(const struct server *server) {
    const struct rdb_save_run *run = server->save->run;
    return run == NULL ? -1 : server->shards[0]->host.now_ms / MS_PER_S - run->begun_s;
}

uint64_t rdb_save_keys(const struct server *server) {
    return server->save->run == NULL ? 0 : atomic_load(&server->save->run->snapshot.keys);
}

uint64_t rdb_save_keys_done(const struct server *server) {
    return server->save->run == NULL ? 0 : atomic_load(&server->save->run->snapshot.keys_done);
}

/* Unsaved changes, as of each shard's last tick. */
static uint64_t rdb_save_dirty(const struct server *server) {
    uint64_t dirty = 0;
    for (unsigned i = 0; i < server->shard_count; i++)
        dirty += atomic_load_explicit(&server->shards[i]->published_dirty, memory_order_relaxed);
    return dirty > server->save->saved_dirty ? dirty - server->save->saved_dirty : 0;
}

/* ---- completion ---- */

static void record_success(struct shard *shard, const struct rdb_save_run *run) {
    struct rdb_save *save = shard->server->save;
    save->saves++;
    save->is_last_ok = true;
    save->failures = 0;
    gate_open(shard->server, GATE_SNAPSHOT_ERROR);
    save->last_peak_bytes = atomic_load(&run->snapshot.peak_bytes);
    save->saved_dirty = run->dirty;
    atomic_store(&save->last_save_s, shard->engine.now_ms / MS_PER_S);
    save->counted_from_ns = io_fresh_ns(shard->io);
    if (!run->has_left_file)
        logger_log(&shard->server->logger, LOGLEVEL_NOTICE, "DB saved on disk");
}

bool rdb_save_on_done(struct shard *shard, const struct rdb_save_run *run) {
    struct server *server = shard->server;
    struct rdb_save *save = server->save;
    save->run = NULL;
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release); /* see rdb_save_interrupt */
    save->last_duration_s = shard->host.now_ms / MS_PER_S - run->begun_s;
    if (run->fault == ERR_CANCELED)
        return false;
    if (run->fault == ERR_OK) {
        record_success(shard, run);
        return true;
    }
    if (run->request.kind == RDB_SAVE_BACKGROUND) { /* other kinds report the error to their caller */
        save->is_last_ok = false;
        save->failures++;
        if (run->fault != ERR_FLASH_EVICTED)
            gate_close(server, GATE_SNAPSHOT_ERROR);
    }
    logger_log(&server->logger, LOGLEVEL_WARNING, "The snapshot %s could not be saved: %s", run->names.path,
               err_explain(run->fault));
    if (run->request.kind == RDB_SAVE_FINAL)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   run->request.is_forced ? "Error trying to save the DB. Exit anyway."
                                          : "Error trying to save the DB, can't exit.");
    if (run->request.kind == RDB_SAVE_FINAL && !run->request.is_forced)
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "Correct the error and stop the server again, or give up the unsaved data with SHUTDOWN NOSAVE.");
    return run->request.is_forced;
}

/* ---- scheduling ---- */

bool rdb_save_is_idle(const struct server *server) {
    return server->save->run == NULL && server->save->next.kind == RDB_SAVE_NONE &&
           server->save->sync_snapshot == NULL && server->save->hold != RDB_SAVE_HOLD_ALL;
}

bool rdb_save_can_request(const struct server *server) {
    const struct rdb_save *save = server->save;
    return save->next.kind == RDB_SAVE_NONE && (save->run == NULL || save->run->request.is_for_flush);
}

void rdb_save_start_pending(struct shard *shard) {
    struct server *server = shard->server;
    struct rdb_save_request request = server->save->next;
    if (request.kind == RDB_SAVE_NONE || server->save->run != NULL || server->rewrite->run != NULL ||
        server->save->sync_snapshot != NULL || server->save->hold == RDB_SAVE_HOLD_ALL ||
        (request.kind == RDB_SAVE_FINAL && server->save->awaits_unapplied))
        return;
    server->save->next = (struct rdb_save_request){0};
    rdb_save_run_start(shard, &request);
}

void rdb_save_request(struct shard *shard, enum rdb_save_kind kind, struct deferred *caller, bool is_forced) {
    must(rdb_save_can_request(shard->server));
    shard->server->save->next =
        (struct rdb_save_request){.kind = kind, .caller = caller, .is_forced = is_forced};
    rdb_save_start_pending(shard);
}

static bool can_cancel(const struct rdb_save_request *request) {
    return request->kind == RDB_SAVE_BACKGROUND && !request->follows_flush;
}

const char *rdb_save_cancel(struct server *server) {
    struct rdb_save *save = server->save;
    if (save->run != NULL && can_cancel(&save->run->request)) {
        snapshot_fail(&save->run->snapshot, ERR_CANCELED);
        return "Background saving cancelled";
    }
    if (!can_cancel(&save->next) || save->next.caller != NULL)
        return NULL;
    save->next = (struct rdb_save_request){0};
    return "Scheduled background saving cancelled";
}

bool rdb_save_interrupt(struct server *server) {
    struct rdb_save *save = server->save;
    if (save->run != NULL && can_cancel(&save->run->request))
        snapshot_fail(&save->run->snapshot, ERR_CANCELED);
    if (save->sync_snapshot != NULL)
        snapshot_fail(save->sync_snapshot, ERR_CANCELED);
    return save->run == NULL && save->sync_snapshot == NULL && rdb_save_can_stop(server);
}

void rdb_save_set_hold(struct shard *shard, enum rdb_save_hold hold) {
    must(hold != RDB_SAVE_HOLD_ALL || shard->server->save->run == NULL);
    shard->server->save->hold = hold;
    rdb_save_start_pending(shard);
}

/* ---- save points ---- */

static int64_t seconds_since(int64_t ns, int64_t now_ns) {
    return (now_ns - ns) / NS_PER_S;
}

static bool point_is_reached(const struct server *server, const struct config_save_point *point,
                             int64_t now_ns) {
    return seconds_since(server->save->counted_from_ns, now_ns) > point->seconds &&
           rdb_save_dirty(server) >= (uint64_t)point->changes;
}

/* ---- FLUSHALL ---- */

/* FLUSHALL does not wait if its save is queued after an AOF rewrite or a foreground save, which may take long. */
static bool flushall_can_wait(const struct server *server, const struct exec *x) {
    const struct rdb_save *save = server->save;
    return !x->is_nested && server->rewrite->run == NULL && save->sync_snapshot == NULL &&
           (save->run == NULL || save->run->request.kind == RDB_SAVE_BACKGROUND);
}

void rdb_save_on_flushed(void *ctx, struct exec *x) {
    struct shard *shard = ctx;
    struct server *server = shard->server;
    struct rdb_save *save = server->save;
    if (save->run != NULL && save->run->request.kind == RDB_SAVE_BACKGROUND)
        snapshot_fail(&save->run->snapshot, ERR_CANCELED);
    if (config_snapshots(server->config)->save.count == 0 || !rdb_save_can_stop(server) ||
        atomic_load_explicit(&server->is_stopping, memory_order_relaxed))
        return;
    if (save->next.kind == RDB_SAVE_NONE)
        save->next = (struct rdb_save_request){.kind = RDB_SAVE_BACKGROUND, .is_for_flush = true};
    save->next.follows_flush = true;
    if (flushall_can_wait(server, x)) {
        struct deferred *deferred = deferred_begin(x);
        link_push_back(&save->flushall_waiters, &deferred->link);
    }
    rdb_save_start_pending(shard);
}

void rdb_save_reply_to_flushall(struct shard *shard, struct link *flushall_waiters) {
    LINK_POP_EACH (struct deferred, deferred, flushall_waiters, link) {
        struct resp_out out;
        resp_out_init(&out, &deferred->reply, deferred->request.proto);
        resp_ok(&out);
        deferred_reply(shard, deferred);
    }
}

/* ---- each tick ---- */

void rdb_save_tick(struct shard *shard) {
    struct server *server = shard->server;
    struct rdb_save *save = server->save;
    const struct config_save *points = &config_snapshots(server->config)->save;
    int64_t now_ns = io_fresh_ns(shard->io);
    if (save->counted_from_ns == 0)
        save->counted_from_ns = now_ns;
    rdb_save_start_pending(shard);
    if (!rdb_save_is_idle(server) || server->rewrite->run != NULL || save->hold != RDB_SAVE_HOLD_NONE ||
        atomic_load_explicit(&server->is_stopping, memory_order_relaxed) ||
        (!save->is_last_ok && seconds_since(save->last_try_ns, now_ns) <= RDB_SAVE_RETRY_S))
        return;
    for (size_t i = 0; i < points->count; i++) {
        if (!point_is_reached(server, &points->points[i], now_ns))
            continue;
        logger_log(&server->logger, LOGLEVEL_NOTICE, "%d change%s in %d second%s. Saving...",
                   points->points[i].changes, num_plural((uint64_t)points->points[i].changes),
                   (int)points->points[i].seconds, num_plural((uint64_t)points->points[i].seconds));
        save->last_try_ns = now_ns;
        rdb_save_request(shard, RDB_SAVE_BACKGROUND, NULL, false);
        return;
    }
}

/* ---- shutdown ---- */

bool rdb_save_can_stop(const struct server *server) {
    const struct rdb_save *save = server->save;
    return save->next.kind != RDB_SAVE_FINAL &&
           (save->run == NULL || save->run->request.kind != RDB_SAVE_FINAL);
}

/* Fails a command whose queued save is dropped. */
static void rdb_save_refuse(struct shard *shard, struct deferred *caller) {
    struct resp_out out;
    if (caller == NULL)
        return;
    resp_out_init(&out, &caller->reply, caller->request.proto);
    resp_errorf(&out, "ERR");
    deferred_reply(shard, caller);
}

bool rdb_save_and_stop(struct shard *shard, struct deferred *caller, bool is_forced) {
    struct server *server = shard->server;
    struct rdb_save *save = server->save;
    if (!rdb_save_can_stop(server))
        return false;
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Saving the final RDB snapshot before exiting.");
    if (save->run != NULL)
        snapshot_fail(&save->run->snapshot, ERR_CANCELED);
    if (save->sync_snapshot != NULL)
        snapshot_fail(save->sync_snapshot, ERR_CANCELED);
    aof_rewrite_cancel(server);
    rdb_save_refuse(shard, save->next.caller);
    save->next = (struct rdb_save_request){.kind = RDB_SAVE_FINAL, .caller = caller, .is_forced = is_forced};
    atomic_store(&save->has_final, true);
    rdb_save_start_pending(shard);
    return true;
}

bool rdb_save_can_abort_stop(const struct server *server) {
    const struct rdb_save_run *run = server->save->run;
    return run == NULL || run->request.kind != RDB_SAVE_FINAL || !run->is_closing;
}

bool rdb_save_abort_stop(struct shard *shard) {
    struct rdb_save *save = shard->server->save;
    if (rdb_save_can_stop(shard->server))
        return false;
    if (save->run != NULL && save->run->request.kind == RDB_SAVE_FINAL) {
        save->run->request.is_forced = false; /* it may have failed already */
        snapshot_fail(&save->run->snapshot, ERR_CANCELED);
        return true;
    }
    atomic_store(&save->has_final, false);
    rdb_save_refuse(shard, save->next.caller);
    save->next = (struct rdb_save_request){0};
    return true;
}

void rdb_save_end(struct shard *shard) {
    struct rdb_save *save = shard->server->save;
    rdb_save_refuse(shard, save->next.caller);
    save->next = (struct rdb_save_request){0};
    if (save->run != NULL)
        snapshot_fail(&save->run->snapshot, ERR_CANCELED);
    SHARD_WAIT_UNTIL(shard, save->run == NULL);
    rdb_save_reply_to_flushall(shard, &save->flushall_waiters);
}
