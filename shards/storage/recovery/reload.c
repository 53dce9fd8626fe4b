/* reload.c: quiesces all shards, closes the AOF and runs recovery again.
 *   I1  GATE_LOADING closes first, so no command that touches keys is admitted afterwards. The threads serve the other
 *       commands while they wait for each other.
 *   I2  A thread that has seen the server stop never joins. Either all join in state REQUESTED and the last sets
 *       RUNNING, or a waiting thread sees the stop and sets CANCELED. The first transition wins.
 *   I3  When the AOF is closed, no request or batch is in flight and no key is lent to a transaction, so nothing
 *       can touch keys or append.
 *   I4  Between closing and reopening the AOF, each shard runs a full iteration after loading_wait_for_threads, so that
 *       queued messages about the old AOF never reach the new one. */
#include "shards/storage/recovery/reload.h"

#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/process.h"
#include "core/io/io_fs.h"
#include "persist/aof/aof_dir.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/deferred.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_listing.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery.h"
#include "shards/storage/script_store/function_store.h"

static const int64_t RELOAD_WAIT_NS = (int64_t)10 * NS_PER_S;

/* True if the path of the AOF directory no longer names the one that this server has locked. Blocks. */
static bool reload_is_aof_elsewhere(const struct server *server) {
    char path[MANIFEST_PATH_MAX], why[MANIFEST_PATH_MAX];
    int fd;
    struct manifest_location location;
    if (aof_rewrite_resolve(server, config_process(server->config)->dir, path, &location) != ERR_OK)
        return true;
    if (aof_dir_open(&location, server->aof->lock, &fd, why, sizeof why) != ERR_OK)
        return true;
    io_fs_close(location.fs, fd);
    return false;
}

/* Returns the error reply if a reload is not possible now, else NULL. */
static const char *reload_check(const struct exec *x, bool is_snapshot) {
    struct shard *shard = x->host;
    struct server *server = shard->server;
    bool is_disabling = atomic_load(&server->aof->closing_count) != 0;
    bool has_aof =
        config_aof(server->config)->appendonly ? aof_rewrite_has_aof(shard) : server->rewrite->is_standalone;
    if (x->engine->is_replica)
        return "ERR Cannot reload data on a replica";
    if (x->is_nested)
        return "ERR Cannot reload data inside a transaction or script";
    if (!is_snapshot && (is_disabling || !has_aof))
        return "ERR There is no AOF to load: appendonly is no";
    if (is_snapshot && (is_disabling || config_aof(server->config)->appendonly))
        return "ERR Cannot load an RDB file while appendonly is yes";
    if (is_snapshot && !recovery_is_needed(server))
        return "ERR Error trying to load the RDB dump, check server logs.";
    if (!rdb_save_is_idle(server) || server->rewrite->run != NULL)
        return "ERR A snapshot is being taken, try again when it is complete";
    if (gate_aof_fault(server) != ERR_OK)
        return "ERR The AOF is incomplete because of a write error";
    if (config_aof(server->config)->appendonly && reload_is_aof_elsewhere(server))
        return "ERR The AOF directory has been deleted or replaced, try again after BGREWRITEAOF";
    return NULL;
}

static void reload_request(struct exec *x, bool is_snapshot) {
    struct shard *shard = x->host;
    struct server *server = shard->server;
    const char *error = reload_check(x, is_snapshot);
    if (error) {
        resp_errorf(x->out, "%s", error);
        return;
    }
    if (gate_is_loading(server)) {
        resp_err(x->out, REPLY_ERR_LOADING);
        return;
    }
    gate_close(server, GATE_LOADING);
    server->reload->deferred = deferred_begin(x);
    server->reload->is_snapshot = is_snapshot;
    server->reload->deadline_ns = io_fresh_ns(shard->io) + RELOAD_WAIT_NS;
    server->reload->is_idle = server->reload->is_aborted = false;
    atomic_store(&server->reload->busy, 0);
    atomic_store(&server->reload->arrived, 0);
    atomic_store_explicit(&server->reload->state, RELOAD_REQUESTED, memory_order_release);
    for (unsigned i = 0; i < server->shard_count; i++)
        io_wake(server->shards[i]->io);
}

void reload_begin(struct exec *x) {
    reload_request(x, false);
}

void reload_begin_snapshot(struct exec *x) {
    reload_request(x, true);
}

/* True if any request is in flight, other than the reload command and those of blocked clients, or if the manifest
 * may be changing. */
static bool reload_is_busy(const struct shard *shard) {
    const struct conn *caller = shard->server->reload->deferred->request.to.conn; /* compared only */
    if (!key_locks_is_empty(&shard->locks) || shard->outbox.outstanding != 0 ||
        !sequencer_is_empty(&shard->sequencer) || (shard->index == 0 && !aof_listing_is_idle(shard->server)))
        return true;
    LINK_FOR_EACH (const struct conn, conn, &shard->conns, all_link) {
        unsigned waiting = (conn == caller ? 1u : 0u) + (conn->blocked_client != NULL ? 1u : 0u);
        if (conn->in_flight > waiting)
            return true;
    }
    return false;
}

static void reload_update_status(struct shard *shard) {
    struct server *server = shard->server;
    struct reload *reload = server->reload;
    reload->is_idle = atomic_exchange(&reload->busy, 0) == 0;
    reload->is_aborted = io_fresh_ns(shard->io) > reload->deadline_ns || atomic_load(&server->is_stopping);
}

/* Runs the event loop until no shard has a request in flight (I3). Returns false on timeout or shutdown. */
static bool reload_wait_until_idle(struct shard *shard) {
    struct reload *reload = shard->server->reload;
    for (;;) {
        shard_run_loop_once(shard, false);
        loading_wait_for_threads(shard);
        if (reload_is_busy(shard))
            atomic_fetch_add(&reload->busy, 1);
        loading_wait_for_threads(shard);
        if (shard->index == 0)
            reload_update_status(shard);
        loading_wait_for_threads(shard);
        if (reload->is_aborted || reload->is_idle)
            return !reload->is_aborted;
    }
}

static bool reload_data(struct shard *shard) {
    struct server *server = shard->server;
    if (shard->aof && aof_close(shard, server->aof->epoch + 1) != ERR_OK)
        gate_set_aof_fault(server, ERR_IO);
    loading_wait_for_threads(shard);
    shard_run_loop_once(shard, false); /* I4 */
    loading_wait_for_threads(shard);
    if (gate_aof_fault(server) != ERR_OK)
        return false;
    engine_flush_dbs(&shard->engine, 0, shard->engine.db_count - 1);
    if (shard->index == 0) {
        struct recovery *previous = server->recovery;
        server->recovery = recovery_new(server);
        recovery_free(previous);
        recovery_set_serving(server->recovery);
        function_store_flush(server->functions);
        if (!server->reload->is_snapshot && !config_aof(server->config)->appendonly)
            recovery_set_read_only_aof(server->recovery);
    }
    loading_wait_for_threads(shard);
    return recovery_run(server->recovery, shard);
}

static void reload_reply(struct shard *shard, bool is_done) {
    struct server *server = shard->server;
    struct deferred *deferred = server->reload->deferred;
    struct resp_out out;
    resp_out_init(&out, &deferred->reply, deferred->request.proto);
    if (is_done)
        resp_ok(&out);
    else if (server->reload->is_aborted)
        resp_errorf(&out, "ERR Timed out waiting for other commands, or the server is shutting down");
    else
        resp_errorf(&out, "ERR Error trying to load the data, check server logs");
    server->reload->deferred = NULL;
    gate_open(server, GATE_LOADING);
    deferred_reply(shard, deferred);
}

/* Waits until all threads have joined the reload (I2). Returns false if it was canceled. */
static bool reload_join(struct shard *shard) {
    struct server *server = shard->server;
    struct reload *reload = server->reload;
    int expected = RELOAD_REQUESTED;
    if (atomic_fetch_add(&reload->arrived, 1) + 1 == server->shard_count) {
        atomic_compare_exchange_strong(&reload->state, &expected, RELOAD_RUNNING);
        for (unsigned i = 0; i < server->shard_count; i++)
            io_wake(server->shards[i]->io);
    }
    while (atomic_load(&reload->state) == RELOAD_REQUESTED) {
        expected = RELOAD_REQUESTED;
        if (atomic_load(&server->is_stopping))
            atomic_compare_exchange_strong(&reload->state, &expected, RELOAD_CANCELED);
        else
            shard_run_loop_once(shard, true);
    }
    return atomic_load(&reload->state) == RELOAD_RUNNING;
}

void reload_refuse(struct shard *shard) {
    struct reload *reload = shard->server->reload;
    if (!reload->deferred)
        return;
    atomic_store(&reload->state, RELOAD_CANCELED);
    reload->is_aborted = true;
    reload_reply(shard, false);
}

void reload_run(struct shard *shard) {
    struct server *server = shard->server;
    if (!reload_join(shard))
        return;
    bool is_idle = reload_wait_until_idle(shard);
    bool is_done = is_idle && reload_data(shard);
    loading_wait_for_threads(shard);
    if (shard->index == 0) {
        if (is_idle && !is_done && !atomic_load(&server->is_stopping)) {
            server->has_failed = true; /* the AOF is closed and the data may be gone */
            server_stop(server);
        }
        reload_reply(shard, is_done);
        atomic_store_explicit(&server->reload->state, RELOAD_NONE, memory_order_release);
    }
    loading_wait_for_threads(shard);
}
