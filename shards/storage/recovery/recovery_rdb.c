/* recovery_rdb.c: opens an RDB file, loads it on all threads and verifies its checksum.
 *   I1  No data is served, written or renamed until the file is verified. A corrupt file stops startup and is left
 *       unchanged.
 *   I2  An unreadable file is an error; it is never treated as missing.
 *   I3  A command in the file runs in one engine that has all earlier keys, also expired ones. Only a replica of Valkey
 *       stores such files, after a forkless full sync. So the load starts again that way at the first command.
 *
 * Running the commands after all keys would let SWAPDB and FLUSHDB affect keys that came later. One value is decoded by
 * one thread. Without shard streams, repl-diskless-load has only one reader, because the index comes last.
 *
 * The base of an AOF is loaded by no more threads than have written it. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "core/io/io_system.h"
#include "core/search/catalog/search_persist.h"
#include "persist/aof/redis_replay.h"
#include "persist/rdb/rdb_compressed.h"
#include "shards/runtime/server.h"
#include "shards/storage/compression/compression_saved.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery_internal.h"
#include "shards/storage/recovery/warm.h"
#include "shards/storage/script_store/function_store.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

enum { EMPTY_LOGGED_MAX = 10 }; /* empty keys logged */

struct recovery_rdb {
    char path[MANIFEST_PATH_MAX];
    bool has_expectation; /* the manifest records size and checksum */
    uint64_t expected_bytes, expected_crc;
    int fd;
    uint64_t size;
    bool is_base;
    struct rdb_loader *loader;
    struct rdb_compressed *compressed; /* NULL: the file is not compressed */
    uint64_t reported_bytes;           /* of a compressed file, whose progress is counted as it is read */
    bool has_commands;                 /* one has been found */
    bool runs_commands;                /* this is the second attempt (I3) */
    atomic_uint empty_logged;
};

/* Uses Redis's wording, which start scripts match. */
static void rdb_fail(struct recovery *r, const char *path, const char *why) {
    if (recovery__fail(r, path, why))
        logger_log(&r->server->logger, LOGLEVEL_WARNING,
                   "Fatal error loading the DB. Terminating server after rdb file reading failure.");
}

void recovery__rdb_open(struct recovery *r, const char *path, bool is_base) {
    struct recovery_rdb *rdb = mem_zalloc(sizeof *rdb);
    snprintf(rdb->path, sizeof rdb->path, "%s", path);
    rdb->fd = -1;
    rdb->is_base = is_base;
    r->rdb = rdb;
    r->has_snapshot = !is_base;
    enum err e = io_fs_open(r->location.fs, path, O_RDONLY, 0, &rdb->fd);
    if (e == ERR_OK)
        e = io_fs_size(r->location.fs, rdb->fd, &rdb->size);
    if (e == ERR_NOTFOUND && r->is_aof_in_use && r->generation && r->warm == NULL) /* a rewrite has ended */
        recovery__rdb_close(r);
    else if (e != ERR_OK)
        rdb_fail(r, path, err_explain(e)); /* I2 */
    else
        atomic_fetch_add(&r->server->loading->total_bytes, rdb->size);
}

void recovery__rdb_expect(struct recovery *r, uint64_t bytes, uint64_t crc) {
    r->rdb->has_expectation = true;
    r->rdb->expected_bytes = bytes;
    r->rdb->expected_crc = crc;
    if (r->warm != NULL)
        r->rdb->size = MIN_OF(r->rdb->size, bytes);
}

void recovery__rdb_close(struct recovery *r) {
    struct recovery_rdb *rdb = r->rdb;
    if (!rdb)
        return;
    if (rdb->fd >= 0 && r->warm != NULL && !r->warm->is_guarded) {
        warm_close_later(r->server, rdb->fd);
    } else if (rdb->fd >= 0) {
        io_fs_drop_cache(r->location.fs, rdb->fd);
        io_fs_close(r->location.fs, rdb->fd);
    }
    rdb_load_free(rdb->loader);
    rdb_compressed_free(rdb->compressed);
    mem_free(rdb);
    r->rdb = NULL;
}

/* ---- metadata ---- */

static void rdb_log_aux(struct server *server, const struct rdb_file_reader *f) {
    struct bytes name = f->name.bytes, value = f->value.bytes;
    int64_t number = 0;
    bool is_number = num_parse_int(value, &number);
    if (bytes_is_word(name, "redis-ver") || bytes_is_word(name, "valkey-ver"))
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Loading RDB produced by version %.*s", (int)value.len,
                   value.ptr);
    else if (bytes_is_word(name, "ctime") && is_number) {
        int64_t age = io_clock_ns(CLOCK_REALTIME) / NS_PER_S - number;
        logger_log(&server->logger, LOGLEVEL_NOTICE, "RDB age %" PRId64 " second%s", MAX_OF(age, 0),
                   num_plural((uint64_t)age));
    } else if (bytes_is_word(name, "used-mem") && is_number)
        logger_log(&server->logger, LOGLEVEL_NOTICE, "RDB memory usage when created %.2f Mb",
                   (double)number / (1024 * 1024));
}

static void rdb_note_position(struct loading *loading, struct bytes name, struct bytes value) {
    if (bytes_is_word(name, "repl-id") && value.len == RUN_ID_CHARS)
        memcpy(loading->repl_id, value.ptr, value.len);
    else if (bytes_is_word(name, "repl-offset"))
        loading->has_repl_offset = num_parse_int(value, &loading->repl_offset) && loading->repl_offset >= 0 &&
                                   loading->repl_offset <= INT64_MAX / 2;
    else if (bytes_is_word(name, "basalt-repl-tail"))
        buf_put_bytes(&loading->repl_unapplied, value);
    else if (bytes_is_word(name, "repl-stream-db") && !num_parse_int(value, &loading->repl_db))
        loading->repl_db = -1;
}

static bool rdb_load_library(struct server *server, struct rdb_file_reader *f) {
    struct function_load how = {.is_replacing = true, .limits.is_replay = true};
    struct buf name, error;
    buf_init(&name);
    buf_init(&error);
    bool is_loaded = function_store_load(server->functions, f->value.bytes, how, &name, &error);
    if (!is_loaded)
        snprintf(f->why, sizeof f->why,
                 "cannot load the function library that ends at offset %" PRIu64 ": %.*s",
                 rdb_window_tell(&f->window), (int)error.len, error.len ? error.ptr : "");
    buf_deinit(&name);
    buf_deinit(&error);
    return is_loaded;
}

static bool rdb_on_command(struct recovery *r, struct rdb_file_reader *f) {
    struct recovery_file file = {r, r->rdb->path};
    struct engine *engine = r->engines[0];
    if (r->is_dry_run && !r->rdb->has_expectation)
        return true;
    r->rdb->has_commands = true;
    if (!r->rdb->runs_commands) { /* I3 */
        snprintf(f->why, sizeof f->why, "it has a command, which Basalt's own files never have");
        return false;
    }
    engine->names = r->server->names;
    r->effects++;
    uint64_t indexes_version = search_persist_version(engine);
    bool ok = redis_replay_item(f, engine, recovery__skipper(&file));
    if (search_persist_version(engine) != indexes_version) /* r->indexes replaces them after the load */
        search_persist_save(engine, &r->indexes);
    while (recovery__yield(r, 0) == ERR_OK && engine_has_garbage(engine) &&
           !engine_free_step(engine, BUDGET_FIXED(BUDGET_ALLOWANCE)))
        continue;
    return ok;
}

static bool rdb_on_item(void *ctx, enum rdb_item item, struct rdb_file_reader *f) {
    struct recovery *r = ctx;
    struct server *server = r->server;
    if (search_persist_take_item(item, f, &r->indexes))
        return true;
    if (item == RDB_ITEM_COMMAND)
        return rdb_on_command(r, f);
    if (item == RDB_ITEM_FUNCTION)
        return rdb_load_library(server, f) || recovery__try_skip(r, r->rdb->path, f->why);
    if (item == RDB_ITEM_AUX && r->warm != NULL && bytes_is_word(f->name.bytes, COMPRESSION_SAVED_FIELD) &&
        !compression_saved_restore(server, f->value.bytes)) {
        snprintf(f->why, sizeof f->why, "a dictionary of its compressed values is damaged");
        return false;
    }
    if (item == RDB_ITEM_AUX && r->warm != NULL)
        recovery__warm_take_field(r, f->name.bytes, f->value.bytes);
    /* A snapshot that seeds a new AOF keeps its replication offset. */
    if (item == RDB_ITEM_AUX && (!r->is_aof || r->has_snapshot) && !r->is_preload)
        rdb_note_position(server->loading, f->name.bytes, f->value.bytes);
    if (item == RDB_ITEM_AUX)
        rdb_log_aux(server, f);
    else if (item == RDB_ITEM_MODULE_AUX)
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "The RDB file has data of the module type '%.*s', which is skipped: modules are not supported",
            (int)f->name.bytes.len, f->name.bytes.ptr);
    return true;
}

static void rdb_on_empty(void *ctx, struct bytes key) {
    struct recovery *r = ctx;
    struct buf name;
    if (atomic_fetch_add(&r->rdb->empty_logged, 1) >= EMPTY_LOGGED_MAX)
        return;
    buf_init(&name);
    rdb_file_put_name(&name,
                      config_process(r->config)->hide_user_data_from_log ? BYTES_LIT("[hidden]") : key);
    logger_log(&r->server->logger, LOGLEVEL_WARNING,
               "The RDB file has a value without elements: skipping empty key: %.*s", (int)name.len,
               name.len ? name.ptr : "");
    buf_deinit(&name);
}

/* ---- load ---- */

static enum err rdb_read(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    const struct recovery *r = ctx;
    return io_fs_read(r->location.fs, r->rdb->fd, to, len, offset, read_out);
}

/* Thread 0. It yields because much input may give no output, as empty frames do. */
static enum err rdb_read_compressed(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    struct recovery *r = ctx;
    enum err e = offset != 0 ? recovery__yield(r, 0) : ERR_OK;
    loading_add_progress(r->server->loading, (int64_t)(offset - r->rdb->reported_bytes));
    r->rdb->reported_bytes = offset;
    return e == ERR_OK ? rdb_read(r, to, len, offset, read_out) : e;
}

static bool rdb_poll(void *ctx, unsigned thread, bool may_sleep) {
    const struct recovery *r = ctx;
    return loading_process_events(r->server->shards[thread], may_sleep);
}

static void rdb_on_progress(void *ctx, int64_t bytes) {
    const struct recovery *r = ctx;
    loading_add_progress(r->server->loading, bytes);
}

static void rdb_wake(void *ctx, unsigned thread) {
    const struct recovery *r = ctx;
    io_wake(r->server->shards[thread]->io);
}

void recovery__rdb_begin(struct recovery *r) {
    struct rdb_compressed *compressed = r->rdb->compressed =
        rdb_compressed_new((struct rdb_source){rdb_read_compressed, r});
    r->rdb->loader = rdb_load_new(&(struct rdb_load_options){
        .source = compressed != NULL ? rdb_compressed_source(compressed) : (struct rdb_source){rdb_read, r},
        .is_stream = compressed != NULL,
        .bytes = r->rdb->size,
        .config = r->config,
        .engines = r->engines,
        .engine_count = r->engine_count,
        .thread_count = r->is_single_thread ? 1 : r->threads,
        .keeps_expired = r->rdb->is_base || r->rdb->runs_commands ||
                         config_replication(r->config)->replicaof.count != 0 || r->is_check,
        .skips_unloadable = recovery__skips(r),
        .overflow = engine_overflow(&r->server->shards[0]->engine),
        .discards_values = r->is_dry_run || (r->is_check && !r->is_aof && !r->rdb->runs_commands),
        .discards_keys = r->is_dry_run,
        .stubs = r->warm != NULL ? &r->warm->stubs : NULL,
        .ctx = r,
        .poll = r->is_serving ? rdb_poll : NULL,
        .wake = r->is_serving ? rdb_wake : NULL,
        .on_progress = compressed != NULL ? NULL : rdb_on_progress,
        .on_item = rdb_on_item,
        .on_empty = rdb_on_empty,
    });
}

void recovery__rdb_load(struct recovery *r, unsigned thread) {
    rdb_load_run(r->rdb->loader, thread);
}

bool recovery__rdb_must_restart(const struct recovery *r) {
    if (r->warm != NULL)
        return !r->warm->is_guarded && recovery__rdb_error(r) != NULL;
    return r->rdb->has_commands && !r->rdb->runs_commands && !r->rdb->has_expectation;
}

void recovery__rdb_discard(struct recovery *r, unsigned thread) {
    rdb_load_discard(r->rdb->loader, thread);
}

void recovery__rdb_restart(struct recovery *r) {
    struct recovery_rdb *rdb = r->rdb;
    logger_log(&r->server->logger, LOGLEVEL_NOTICE,
               "%s has commands from a forkless full sync: loading it again on one thread", rdb->path);
    rdb_load_free(rdb->loader);
    rdb_compressed_free(rdb->compressed);
    rdb->loader = NULL;
    rdb->compressed = NULL;
    rdb->reported_bytes = 0;
    rdb->runs_commands = true;
    buf_deinit(&r->indexes);
    atomic_store(&r->server->loading->loaded_bytes, 0);
    atomic_store(&r->server->loading->skipped, 0);
    r->initial_engine_count = 1;
}

/* ---- verify ---- */

const char *recovery__rdb_error(const struct recovery *r) {
    const struct recovery_rdb *rdb = r->rdb;
    const struct rdb_load_result *result = rdb_load_result(rdb->loader);
    const char *error = rdb_compressed_error(rdb->compressed);
    if (result->error != ERR_OK || error != NULL)
        return error != NULL ? error : result->why;
    bool is_valid =
        result->is_checksum_valid || (r->warm == NULL && !config_snapshots(r->server->config)->rdbchecksum);
    if (rdb->has_expectation)
        is_valid &= rdb->size == rdb->expected_bytes && result->checksum_stored == rdb->expected_crc;
    return is_valid ? NULL : "CRC error: the checksum is wrong; the file is damaged or was replaced";
}

void recovery__rdb_verify(struct recovery *r) {
    struct recovery_rdb *rdb = r->rdb;
    struct server *server = r->server;
    const struct rdb_load_result *result = rdb_load_result(rdb->loader);
    recovery__note_unloadable(r, rdb->path, result);
    r->rdb_version = result->version;
    r->rdb_end = result->end;
    if (result->error == ERR_OK && rdb->compressed != NULL)
        r->rdb_end = rdb_compressed_end(rdb->compressed, result->end);
    const char *error = recovery__rdb_error(r);
    if (error != NULL) {
        rdb_fail(r, rdb->path, error);
        return;
    }
    if (result->checksum_stored == 0 && rdb->compressed == NULL)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "RDB file was saved with checksum disabled: no check performed.");
    r->bytes += r->rdb_end;
    loading_log_index(server, result);
    logger_log(&server->logger, LOGLEVEL_NOTICE,
               "Done loading RDB, keys loaded: %" PRIu64 ", keys expired: %" PRIu64
               ", empty keys skipped: %" PRIu64 ".",
               result->keys, result->expired, result->empty);
    server->loading->rdb_keys_loaded = result->keys;
    server->loading->rdb_keys_expired = result->expired;
}
