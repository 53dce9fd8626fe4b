/* recovery_rdb.c: the steps of a start that concern an RDB file: open, load by all threads, judge.
 *
 *   I1  nothing is served, written or renamed before the file has been judged: a damaged one ends the start, and
 *       stays as it is.
 *   I2  a file that is there and cannot be read is no missing file. */
#include "core/base/mem.h"
#include "shards/recovery/loading.h"
#include "shards/recovery/recovery_internal.h"
#include "shards/runtime/server.h"
#include "shards/script_store/function_store.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

enum { EMPTY_TOLD_MAX = 10 }; /* empty keys that a share names */

/* One share of the work, that of one engine. */
struct recovery_share {
    struct recovery *recovery;
    unsigned index;
    struct rdb_load_part done;
    unsigned told_empty;
};

struct recovery_rdb {
    char path[MANIFEST_PATH_MAX];
    bool has_expectation; /* the manifest has noted these */
    uint64_t expected_bytes, expected_crc;
    struct rdb_load_file file;
    struct recovery_share *shares;
};

/* Those who start servers by script wait for these words, as for Redis's. */
static void rdb_fail(struct recovery *r, const char *path, const char *why) {
    if (recovery__fail(r, path, why))
        logger_log(&r->server->logger, LOGLEVEL_WARNING,
                   "Fatal error loading the DB. Terminating server after rdb file reading failure.");
}

void recovery__rdb_open(struct recovery *r, const char *path, unsigned shares, bool is_base) {
    struct recovery_rdb *rdb = mem_zalloc(sizeof *rdb);
    snprintf(rdb->path, sizeof rdb->path, "%s", path);
    rdb->file = (struct rdb_load_file){
        .fs = r->place.fs, .fd = -1, .share_count = shares, .is_keeping_expired = is_base};
    rdb->shares = mem_zalloc(shares * sizeof *rdb->shares);
    for (unsigned k = 0; k < shares; k++)
        rdb->shares[k] = (struct recovery_share){.recovery = r, .index = k};
    r->rdb = rdb;
    enum err e = io_fs_open(r->place.fs, path, O_RDONLY, 0, &rdb->file.fd);
    if (e == ERR_OK)
        e = io_fs_size(r->place.fs, rdb->file.fd, &rdb->file.size);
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
    mem_free(rdb->shares);
    mem_free(rdb);
    r->rdb = NULL;
}

/* ---- what the file says about itself ---- */

static void rdb_note_field(struct server *server, const struct rdb_file_reader *f) {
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

static bool rdb_load_library(struct server *server, struct rdb_file_reader *f) {
    struct function_load how = {.is_replacing = true, .is_replay = true};
    struct buf name, error;
    buf_init(&name);
    buf_init(&error);
    bool is_loaded = function_store_load(server->functions, f->value.bytes, how, &name, &error);
    if (!is_loaded)
        snprintf(f->why, sizeof f->why, "a library of functions does not load: %.*s", (int)error.len,
                 error.len ? error.ptr : "");
    buf_deinit(&name);
    buf_deinit(&error);
    return is_loaded;
}

static bool rdb_on_item(void *ctx, enum rdb_item item, struct rdb_file_reader *f) {
    struct recovery_share *share = ctx;
    struct server *server = share->recovery->server;
    if (item == RDB_ITEM_FUNCTION)
        return rdb_load_library(server, f);
    if (item == RDB_ITEM_AUX)
        rdb_note_field(server, f);
    else if (item == RDB_ITEM_MODULE_AUX)
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "The RDB file has data of the module type '%.*s', which are left out: there are no modules here",
            (int)f->name.bytes.len, f->name.bytes.ptr);
    return true;
}

static void rdb_on_empty(void *ctx, struct bytes key) {
    struct recovery_share *share = ctx;
    struct buf name;
    if (share->told_empty++ >= EMPTY_TOLD_MAX)
        return;
    buf_init(&name);
    rdb_file_put_name(&name, key);
    logger_log(&share->recovery->server->logger, LOGLEVEL_WARNING,
               "The RDB file has a value without elements: skipping empty key: %.*s", (int)name.len,
               name.len ? name.ptr : "");
    buf_deinit(&name);
}

/* ---- load ---- */

static enum err rdb_on_piece(void *ctx, uint64_t offset) {
    struct recovery_share *share = ctx;
    if (share->index == 0) /* all go at about the same pace */
        atomic_store_explicit(&share->recovery->server->loading->loaded_bytes, offset, memory_order_relaxed);
    return recovery__yield(share->recovery, share->index);
}

void recovery__rdb_load(struct recovery *r, unsigned k) {
    struct recovery_share *share = &r->rdb->shares[k];
    struct rdb_load_ops ops = {share, rdb_on_piece, rdb_on_item, rdb_on_empty};
    char why[RECOVERY_WHY_MAX] = "";
    enum err e = rdb_load(&r->rdb->file, r->engines[k], &ops, &share->done, why, sizeof why);
    if (e != ERR_OK && !atomic_load(&r->has_failed)) /* the others find the same */
        rdb_fail(r, r->rdb->path, why[0] ? why : err_text(e));
}

/* ---- judge ---- */

void recovery__rdb_verify(struct recovery *r) {
    struct recovery_rdb *rdb = r->rdb;
    struct server *server = r->server;
    struct rdb_load_part sum = {0};
    struct rdb_load_part *shares = mem_alloc(rdb->file.share_count * sizeof *shares);
    for (unsigned k = 0; k < rdb->file.share_count; k++) {
        shares[k] = rdb->shares[k].done;
        sum.keys += shares[k].keys;
        sum.expired += shares[k].expired;
        sum.empty += shares[k].empty;
    }
    bool is_true = rdb_load_is_checksum_valid(&rdb->file, shares) || !server->config->rdbchecksum;
    if (rdb->has_expectation)
        is_true &= rdb->file.size == rdb->expected_bytes && shares[0].checksum_stored == rdb->expected_crc;
    r->rdb_end = shares[0].end;
    if (shares[0].checksum_stored == 0)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "RDB file was saved with checksum disabled: no check performed.");
    mem_free(shares);
    if (!is_true) {
        rdb_fail(r, rdb->path, "CRC error: its checksum is wrong, so it is damaged, or another file");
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
