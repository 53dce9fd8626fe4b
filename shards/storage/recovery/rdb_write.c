/* rdb_write.c: writes blocks of records, each at the next free offset.
 *
 * A block starts with SELECTDB and holds complete records, so blocks may be in any order. A value too large for a
 * block is serialized twice: to measure it and reserve a range, then to write it in chunks. */
#include "shards/storage/recovery/rdb_write.h"

#include "core/base/digest/crc64.h"
#include "core/base/mem.h"
#include "core/config/sections/snapshots.h"
#include "core/exec/cold.h"
#include "core/handlers/generic/cmd_dump.h"
#include "core/rdb/rdb_stub.h"
#include "core/search/catalog/search_persist.h"
#include "persist/rdb/rdb_access.h"
#include "persist/rdb/rdb_index.h"
#include "persist/rdb/snapshot_writer.h"
#include "shards/storage/script_store/function_store.h"

#include <fcntl.h>

enum { WRITE_BLOCK_BYTES = 1 << 20, WRITE_SCAN_KEYS = 256 };

/* One thread's state. */
struct engine_writer {
    struct rdb_write_file *file;
    struct engine *engine;
    struct buf block, index;
    int block_db; /* database selected in the block; -1 if it is empty */
    int db;
    uint64_t keys; /* not yet added to file->keys */
    enum err fault;
    enum err (*on_chunk)(void *ctx);
    void *ctx;
};

void rdb_write_begin(struct rdb_write_file *file, struct io_fs *fs, int fd, const struct config *config,
                     struct rdb_file_info info, const struct engine *engine) {
    struct rdb_writer w;
    *file = (struct rdb_write_file){.fs = fs,
                                    .fd = fd,
                                    .target = cmd_dump_target(config),
                                    .is_compressing = config_snapshots(config)->rdbcompression,
                                    .mutex = PTHREAD_MUTEX_INITIALIZER};
    rdb_writer_init(&w, &file->head, false);
    struct buf indexes = {0};
    search_persist_save(engine, &indexes);
    search_persist_describe(buf_bytes(&indexes), &info);
    rdb_file_put_info(&w, &info);
    buf_deinit(&indexes);
    function_store_save(engine->functions, &w);
    atomic_init(&file->end, RDB_FILE_MAGIC_BYTES + file->head.len);
    atomic_init(&file->version, RDB_VERSION_COMMON);
}

void rdb_write_keep_stubs(struct rdb_write_file *file) {
    file->keeps_stubs = true;
    file->target = RDB_TARGET_BASALT;
    file->is_compressing = false;
}

void rdb_write_add_aux(struct rdb_write_file *file, const char *name, struct bytes value) {
    struct rdb_writer w;
    rdb_writer_init(&w, &file->head, false);
    rdb_file_put_aux(&w, name, value);
    atomic_store(&file->end, RDB_FILE_MAGIC_BYTES + file->head.len);
}

/* ---- blocks ---- */

/* Writes `data` to the reserved range that ends at `end`. */
static void write_at(struct engine_writer *w, struct bytes data, uint64_t end) {
    uint64_t sum = snapshot_sum_of_block(crc64_feed(0, data.ptr, data.len), end);
    atomic_fetch_xor_explicit(&w->file->sum, sum, memory_order_relaxed);
    if (w->fault == ERR_OK)
        w->fault = io_fs_write(w->file->fs, w->file->fd, data, end - data.len);
    if (w->fault == ERR_OK)
        w->fault = w->on_chunk(w->ctx);
}

static uint64_t reserve_range(struct engine_writer *w, uint64_t bytes) {
    uint64_t offset = atomic_fetch_add_explicit(&w->file->end, bytes, memory_order_relaxed);
    rdb_index_add_block(&w->index, offset);
    return offset;
}

static void write_block(struct engine_writer *w) {
    atomic_fetch_add_explicit(&w->file->keys, w->keys, memory_order_relaxed);
    w->keys = 0;
    if (w->block.len > 0)
        write_at(w, buf_bytes(&w->block), reserve_range(w, w->block.len) + w->block.len);
    buf_clear(&w->block, 2 * WRITE_BLOCK_BYTES);
    w->block_db = -1;
}

/* ---- entries ---- */

static void raise_version(struct engine_writer *w, uint64_t needed) {
    uint64_t version = atomic_load_explicit(&w->file->version, memory_order_relaxed);
    while (needed > version && !atomic_compare_exchange_weak(&w->file->version, &version, needed)) {
    }
}

static void write_select_db(struct engine_writer *w, struct rdb_writer *to) {
    if (w->block_db != w->db)
        rdb_file_put_db(to, w->db);
    w->block_db = w->db;
}

static void begin_record(struct engine_writer *w, struct rdb_writer *to, struct rdb_saver *saver,
                         const struct entry *e) {
    write_select_db(w, to);
    rdb_saver_begin(saver, e, w->file->target);
    rdb_file_put_head(to, saver, rdb_access_of(&w->engine->evict, e, engine_skip_mark(w->engine, e, false)));
    raise_version(w, entry_is_blessed(e) ? RDB_VERSION_8_12 : rdb_saver_version(saver));
}

/* Measures a record, then writes it in chunks. The block must be empty. */
static void write_large(struct engine_writer *w, const struct entry *e) {
    uint64_t bytes = 0, at = 0;
    for (int is_writing = 0; is_writing < 2 && w->fault == ERR_OK; is_writing++) {
        struct rdb_writer to;
        struct rdb_saver saver;
        bool is_done = false;
        if (is_writing)
            at = reserve_range(w, bytes);
        rdb_writer_init(&to, &w->block, w->file->is_compressing);
        begin_record(w, &to, &saver, e);
        while (!is_done && w->fault == ERR_OK) {
            is_done = rdb_saver_step(&saver, &to, WRITE_BLOCK_BYTES);
            bytes += is_writing ? 0 : w->block.len;
            at += w->block.len;
            if (is_writing)
                write_at(w, buf_bytes(&w->block), at);
            w->block.len = 0;
        }
        w->block_db = -1;
    }
}

static void write_value(struct engine_writer *w, const struct entry *e) {
    struct rdb_writer to;
    struct rdb_saver saver;
    size_t before = w->block.len;
    int db_before = w->block_db;
    rdb_writer_init(&to, &w->block, w->file->is_compressing);
    begin_record(w, &to, &saver, e);
    if (!rdb_saver_step(&saver, &to, WRITE_BLOCK_BYTES)) {
        w->block.len = before;
        w->block_db = db_before;
        write_block(w);
        write_large(w, e);
    } else if (w->block.len >= WRITE_BLOCK_BYTES) {
        write_block(w);
    }
}

static void write_stub(struct engine_writer *w, const struct entry *stub) {
    struct rdb_writer to;
    rdb_writer_init(&to, &w->block, false);
    write_select_db(w, &to);
    rdb_stub_put(&to, stub, rdb_access_of(&w->engine->evict, stub, engine_skip_mark(w->engine, stub, false)));
    if (entry_is_blessed(stub))
        raise_version(w, RDB_VERSION_8_12);
    if (w->block.len >= WRITE_BLOCK_BYTES)
        write_block(w);
}

static void write_entry(void *ctx, struct entry *e, ATTR_UNUSED uint64_t hash) {
    struct engine_writer *w = ctx;
    if (w->fault != ERR_OK)
        return;
    w->keys++;
    if (entry_is_stub(e) && w->file->keeps_stubs) {
        write_stub(w, e);
        return;
    }
    struct entry *value = entry_is_stub(e) ? cold_load(w->engine, e) : e;
    if (value != NULL)
        write_value(w, value);
    else
        w->fault = ERR_FLASH;
    if (value != e)
        entry_free(value);
}

enum err rdb_write_engine(struct rdb_write_file *file, struct engine *engine, enum err (*on_chunk)(void *ctx),
                          void *ctx) {
    struct engine_writer w = {
        .file = file, .engine = engine, .block_db = -1, .on_chunk = on_chunk, .ctx = ctx};
    rdb_index_begin_section(&w.index, engine->shard_index);
    for (w.db = 0; w.db < engine->db_count; w.db++) {
        struct keyspace *ks = engine_find_db(engine, w.db);
        if (ks != NULL)
            rdb_index_add_keys(&w.index, w.db, keyspace_count(ks));
        for (uint64_t at = ks ? 0 : KEYSPACE_POSITION_END; at != KEYSPACE_POSITION_END && w.fault == ERR_OK;)
            at = keyspace_scan(ks, at, WRITE_SCAN_KEYS, (struct keyspace_visitor){write_entry, &w});
    }
    write_block(&w);
    pthread_mutex_lock(&file->mutex);
    buf_put_bytes(&file->index, buf_bytes(&w.index));
    pthread_mutex_unlock(&file->mutex);
    buf_deinit(&w.index);
    buf_deinit(&w.block);
    return w.fault;
}

/* ---- completion ---- */

void rdb_write_abort(struct rdb_write_file *file) {
    buf_deinit(&file->head);
    buf_deinit(&file->index);
}

enum err rdb_write_end(struct rdb_write_file *file) {
    struct buf text;
    struct rdb_writer w;
    uint64_t end = atomic_load(&file->end);
    buf_init(&text);
    rdb_writer_init(&w, &text, false);
    rdb_file_put_magic(&w, (unsigned)atomic_load(&file->version));
    buf_put_bytes(&text, buf_bytes(&file->head));
    uint64_t sum =
        atomic_load(&file->sum) ^ snapshot_sum_of_block(crc64_feed(0, text.ptr, text.len), text.len);
    enum err e = io_fs_write(file->fs, file->fd, buf_bytes(&text), 0);
    text.len = 0;
    rdb_index_put(&text, buf_bytes(&file->index), end);
    rdb_index_put_locator(&text, end);
    rdb_file_put_end(&w, crc64_feed(snapshot_sum_to_crc(sum, end), text.ptr, text.len));
    file->bytes = end + text.len;
    memcpy(&file->crc, text.ptr + text.len - sizeof file->crc, sizeof file->crc);
    if (e == ERR_OK)
        e = io_fs_write(file->fs, file->fd, buf_bytes(&text), end);
    buf_deinit(&text);
    rdb_write_abort(file);
    return e;
}
