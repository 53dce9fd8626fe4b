/* export.c: runs start-up recovery, then writes an RDB file instead of serving.
 *
 *   recovery_run      all shards, read-only
 *   rdb_write_begin   shard 0
 *   rdb_write_engine  all shards, each for its own keys
 *   rdb_write_end     shard 0, which then renames the file */
#include "shards/server/tools/export.h"

#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/config/sections/snapshots.h"
#include "core/config/version.h"
#include "core/io/atomic_file.h"
#include "core/io/io_worker.h"
#include "shards/replication/role/replication.h"
#include "shards/runtime/server.h"
#include "shards/server/lifecycle/event_loop.h"
#include "shards/server/lifecycle/server_hooks.h"
#include "shards/storage/recovery/rdb_write.h"
#include "shards/storage/recovery/recovery.h"
#include "shards/storage/recovery/warm.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { EXPORT_PATH_MAX = 4096 };

struct export {
    struct server *server;
    const char *path;                                /* NULL: it only loads */
    char temporary[EXPORT_PATH_MAX + sizeof ".tmp"]; /* a truncated name is too long to exist */
    struct atomic_file output;
    struct rdb_write_file file;
    pthread_barrier_t barrier;
    atomic_int fault; /* enum err */
};

struct export_thread {
    struct export *export;
    struct shard *shard;
    pthread_t thread;
    bool is_loaded;
};

static void export_fail(struct export *x, enum err e) {
    int none = ERR_OK;
    atomic_compare_exchange_strong(&x->fault, &none, e);
}

static enum err export_on_piece(void *ctx) {
    struct export *x = ctx;
    return (enum err)atomic_load_explicit(&x->fault, memory_order_relaxed);
}

static void export_begin(struct export *x) {
    const struct config *config = x->server->config;
    struct rdb_file_info info = {.redis_version = COMPATIBLE_REDIS_VERSION,
                                 .created_s = io_wall_ms(x->server->shards[0]->io) / MS_PER_S};
    x->output = (struct atomic_file){
        .fs = io_fs_real(), .path = x->path, .temporary = x->temporary, .kind = ATOMIC_FILE_KEEP_OWNER};
    enum err e = atomic_file_open(&x->output);
    if (e == ERR_OK)
        rdb_write_begin(&x->file, io_fs_real(), x->output.fd, config, info, &x->server->shards[0]->engine);
    else
        export_fail(x, e);
}

static void export_end(struct export *x) {
    enum err e = (enum err)atomic_load(&x->fault);
    if (e == ERR_OK)
        e = rdb_write_end(&x->file);
    else
        rdb_write_abort(&x->file);
    if (e == ERR_OK)
        e = atomic_file_commit(&x->output);
    /* A directory that can be written but not read, as is common for backups, cannot be opened for its fsync. */
    if (e == ERR_ACCESS && x->output.is_renamed)
        e = ERR_OK;
    if (e == ERR_OK)
        io_fs_drop_cache(io_fs_real(), x->output.fd);
    else
        export_fail(x, e);
    atomic_file_close(&x->output);
}

static void *export_main(void *context) {
    struct export_thread *t = context;
    struct export *x = t->export;
    struct shard *shard = t->shard;
    t->is_loaded = recovery_run(x->server->recovery, shard);
    if (!t->is_loaded || x->path == NULL)
        return NULL; /* recovery fails on all threads or none */
    if (shard->index == 0)
        export_begin(x);
    pthread_barrier_wait(&x->barrier);
    if (atomic_load(&x->fault) == ERR_OK) {
        enum err e = rdb_write_engine(&x->file, &shard->engine, export_on_piece, x);
        if (e != ERR_OK)
            export_fail(x, e);
    }
    pthread_barrier_wait(&x->barrier);
    if (shard->index == 0)
        export_end(x);
    return NULL;
}

/* Opens the event loop here, because it is bound to its thread. */
static void *export_thread_main(void *context) {
    struct export_thread *t = context;
    char why[256] = "";
    server_set_up_shard(t->shard);
    bool is_open = event_loop_open(t->shard, why, sizeof why);
    if (!is_open) {
        logger_log(&t->export->server->logger, LOGLEVEL_WARNING, "Cannot open an event loop: %s", why);
        export_fail(t->export, ERR_IO);
    }
    pthread_barrier_wait(&t->export->barrier);
    if (atomic_load(&t->export->fault) == ERR_OK)
        export_main(t);
    if (is_open)
        event_loop_close(t->shard);
    return NULL;
}

static int export_report(struct export *x, bool is_loaded) {
    const struct logger *logger = &x->server->logger;
    enum err e = (enum err)atomic_load(&x->fault);
    if (e != ERR_OK && x->path != NULL)
        logger_log(logger, LOGLEVEL_WARNING, "%s could not be written: %s", x->path, err_explain(e));
    else if (is_loaded && x->path != NULL)
        logger_log(logger, LOGLEVEL_NOTICE, "%" PRIuFAST64 " key%s exported to %s, RDB version %u",
                   atomic_load(&x->file.keys), num_plural(atomic_load(&x->file.keys)), x->path,
                   x->file.frame.version);
    return e == ERR_OK && is_loaded ? 0 : 1;
}

/* server->recovery says what to load. */
static int export_load_and_write(struct server *server, const char *path) {
    struct export x = {.server = server, .path = path};
    struct export_thread threads[SHARDS_MAX] = {0};
    snprintf(x.temporary, sizeof x.temporary, "%s.tmp", path != NULL ? path : "");
    pthread_barrier_init(&x.barrier, NULL, server->shard_count);
    for (unsigned i = 0; i < server->shard_count; i++) {
        threads[i] = (struct export_thread){.export = &x, .shard = server->shards[i]};
        int e = pthread_create(&threads[i].thread, NULL, export_thread_main, &threads[i]);
        if (e != 0) { /* the other threads wait in pthread_barrier_wait and have written nothing */
            logger_log(&server->logger, LOGLEVEL_WARNING,
                       "Cannot create a thread (%s): " IO_WORKER_LIMIT_ADVICE, strerror(e));
            _exit(1);
        }
    }
    for (unsigned i = 0; i < server->shard_count; i++)
        pthread_join(threads[i].thread, NULL);
    pthread_barrier_destroy(&x.barrier);
    return export_report(&x, threads[0].is_loaded);
}

int export_run(struct server *server, const char *path) {
    if (warm_has_only_copy(server)) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "The latest data is only in the keys file of a warm restart, which an export cannot read. "
                   "Start the "
                   "server, and run SHUTDOWN SAVE first");
        return 1;
    }
    if (!recovery_is_needed(server)) {
        logger_log(&server->logger, LOGLEVEL_WARNING, "There is nothing to export: %s does not exist",
                   config_snapshots(server->config)->dbfilename);
        return 1;
    }
    server->recovery = recovery_new(server);
    recovery_set_read_only(server->recovery);
    return export_load_and_write(server, path);
}

int export_try_load(struct server *server, const struct recovery_check *check) {
    server->recovery = recovery_new(server);
    recovery_set_check(server->recovery, *check);
    return export_load_and_write(server, NULL);
}

bool export_dry_run(struct server *server, const char *node_id, unsigned shard_count) {
    if (!replication_check_file_versions(server) || !warm_open_dry(server, node_id, shard_count))
        return false;
    if (!recovery_is_needed(server))
        return true;
    server->recovery = recovery_new(server);
    recovery_set_dry_run(server->recovery);
    return export_load_and_write(server, NULL) == 0;
}
