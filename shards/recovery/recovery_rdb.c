/* recovery_rdb.c: opens an RDB file, loads it on all threads and verifies its checksum.
 *   I1  No data is served, written or renamed until the file is verified. A corrupt file stops startup and is left
 *       unchanged.
 *   I2  An unreadable file is an error; it is never treated as missing. */
#include "core/base/mem.h"
#include "shards/recovery/loading.h"
#include "shards/recovery/recovery_internal.h"
#include "shards/runtime/server.h"
#include "shards/script_store/function_store.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

enum { EMPTY_LOGGED_MAX = 10 }; /* empty keys logged per part */

/* The load state of one engine. */
struct recovery_part {
    struct recovery *recovery;
    unsigned index;
    struct rdb_load_part done;
    unsigned empty_logged;
};

struct recovery_rdb {
    char path[MANIFEST_PATH_MAX];
    bool has_expectation; /* the manifest records size and checksum */
    uint64_t expected_bytes, expected_crc;
    struct rdb_load_file file;
    struct recovery_part *parts;
};

/* Uses Redis's wording, which start scripts match. */
static void rdb_fail(struct recovery *r, const char *path, const char *why) {
    if (recovery__fail(r, path, why))
        logger_log(&r->server->logger, LOGLEVEL_WARNING,
                   "Fatal error loading the DB. Terminating server after rdb file reading failure.");
}

void recovery__rdb_open(struct recovery *r, const char *path, unsigned parts, bool is_base) {
    struct recovery_rdb *rdb = mem_zalloc(sizeof *rdb);
    snprintf(rdb->path, sizeof rdb->path, "%s", path);
    rdb->file = (struct rdb_load_file){.fs = r->location.fs,
                                       .fd = -1,
                                       .part_count = parts,
                                       .keeps_expired = is_base || r->config->replicaof.count != 0};
    rdb->parts = mem_zalloc(parts * sizeof *rdb->parts);
    for (unsigned k = 0; k < parts; k++)
        rdb->parts[k] = (struct recovery_part){.recovery = r, .index = k};
    r->rdb = rdb;
    enum err e = io_fs_open(r->location.fs, path, O_RDONLY, 0, &rdb->file.fd);
    if (e == ERR_OK)
        e = io_fs_size(r->location.fs, rdb->file.fd, &rdb->file.size);
    if (e != ERR_OK)
        rdb_fail(r, path, err_text(e)); /* I2 */
    else
        atomic_fetch_add(&r->server->loading->total_bytes, rdb->file.size);
}

void recovery__rdb_expect(struct recovery *r, uint64_t bytes, uint64_t crc) {
    r->rdb->has_expectation = true;
    r->rdb->expected_bytes = bytes;
    r->rdb->expected_crc = crc;
}

void recovery__rdb_close(struct recovery *r) {
    struct recovery_rdb *rdb = r->rdb;
    if (!rdb)
        return;
    if (rdb->file.fd >= 0)
        io_fs_close(rdb->file.fs, rdb->file.fd);
    mem_free(rdb->parts);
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
        int64_t age = (int64_t)time(NULL) - number;
        logger_log(&server->logger, LOGLEVEL_NOTICE, "RDB age %" PRId64 " seconds", age > 0 ? age : 0);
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
    else if (bytes_is_word(name, "repl-stream-db") && !num_parse_int(value, &loading->repl_db))
        loading->repl_db = -1;
}

static bool rdb_load_library(struct server *server, struct rdb_file_reader *f) {
    struct function_load how = {.is_replacing = true, .is_replay = true};
    struct buf name, error;
    buf_init(&name);
    buf_init(&error);
    bool is_loaded = function_store_load(server->functions, f->value.bytes, how, &name, &error);
    if (!is_loaded)
        snprintf(f->why, sizeof f->why, "cannot load a function library: %.*s", (int)error.len,
                 error.len ? error.ptr : "");
    buf_deinit(&name);
    buf_deinit(&error);
    return is_loaded;
}

static bool rdb_on_item(void *ctx, enum rdb_item item, struct rdb_file_reader *f) {
    struct recovery_part *part = ctx;
    struct server *server = part->recovery->server;
    if (item == RDB_ITEM_FUNCTION)
        return rdb_load_library(server, f);
    if (item == RDB_ITEM_AUX && !part->recovery->is_aof && part->recovery->config->replicaof.count != 0)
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
    struct recovery_part *part = ctx;
    struct buf name;
    if (part->empty_logged++ >= EMPTY_LOGGED_MAX)
        return;
    buf_init(&name);
    rdb_file_put_name(&name, key);
    logger_log(&part->recovery->server->logger, LOGLEVEL_WARNING,
               "The RDB file has a value without elements: skipping empty key: %.*s", (int)name.len,
               name.len ? name.ptr : "");
    buf_deinit(&name);
}

/* ---- load ---- */

static enum err rdb_on_chunk(void *ctx, uint64_t offset) {
    struct recovery_part *part = ctx;
    if (part->index == 0) /* all parts advance at about the same rate */
        atomic_store_explicit(&part->recovery->server->loading->loaded_bytes, offset, memory_order_relaxed);
    return recovery__yield(part->recovery, part->index);
}

void recovery__rdb_load(struct recovery *r, unsigned k) {
    struct recovery_part *part = &r->rdb->parts[k];
    struct rdb_load_ops ops = {part, rdb_on_chunk, rdb_on_item, rdb_on_empty};
    char why[RECOVERY_WHY_MAX] = "";
    enum err e = rdb_load(&r->rdb->file, r->engines[k], &ops, &part->done, why, sizeof why);
    if (e != ERR_OK && !atomic_load(&r->has_failed)) /* log only once */
        rdb_fail(r, r->rdb->path, why[0] ? why : err_text(e));
}

/* ---- verify ---- */

void recovery__rdb_verify(struct recovery *r) {
    struct recovery_rdb *rdb = r->rdb;
    struct server *server = r->server;
    struct rdb_load_part sum = {0};
    struct rdb_load_part *parts = mem_alloc(rdb->file.part_count * sizeof *parts);
    for (unsigned k = 0; k < rdb->file.part_count; k++) {
        parts[k] = rdb->parts[k].done;
        sum.keys += parts[k].keys;
        sum.expired += parts[k].expired;
        sum.empty += parts[k].empty;
    }
    bool is_valid = rdb_load_is_checksum_valid(&rdb->file, parts) || !server->config->rdbchecksum;
    if (rdb->has_expectation)
        is_valid &= rdb->file.size == rdb->expected_bytes && parts[0].checksum_stored == rdb->expected_crc;
    r->rdb_end = parts[0].end;
    if (parts[0].checksum_stored == 0)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "RDB file was saved with checksum disabled: no check performed.");
    mem_free(parts);
    if (!is_valid) {
        rdb_fail(r, rdb->path, "CRC error: the checksum is wrong; the file is damaged or was replaced");
        return;
    }
    r->bytes += r->rdb_end;
    logger_log(&server->logger, LOGLEVEL_NOTICE,
               "Done loading RDB, keys loaded: %" PRIu64 ", keys expired: %" PRIu64
               ", empty keys skipped: %" PRIu64 ".",
               sum.keys, sum.expired, sum.empty);
    server->loading->rdb_keys_loaded = sum.keys;
    server->loading->rdb_keys_expired = sum.expired;
}
