/* rdb_write.c: runs one snapshot writer (snapshot_writer.h) per engine to its end.
 *
 * Each block is written as soon as it is complete, and a large value is finished before the scan goes on. So a thread
 * buffers about one block. */
#include "shards/storage/recovery/rdb_write.h"

#include "core/base/min_max.h"
#include "core/config/sections/snapshots.h"
#include "core/exec/cold.h"
#include "core/exec/value_pass.h"
#include "core/handlers/generic/cmd_dump.h"
#include "core/search/catalog/search_persist.h"
#include "persist/rdb/snapshot_writer.h"
#include "shards/storage/script_store/function_store.h"

enum {
    WRITE_SCAN_KEYS = 256,
    WRITE_AHEAD_KEYS = 8,
    WRITE_PREFETCH_BYTES_MAX = 512,
    WRITE_BACK_BYTES = 8 << 20,
};

/* One thread's state. */
struct engine_writer {
    struct rdb_write_file *file;
    struct engine *engine;
    struct snapshot_writer writer;
    int db;
    struct entry *ahead[WRITE_AHEAD_KEYS]; /* a ring of entries that are being prefetched; each may be NULL */
    unsigned ahead_at;
    uint64_t reported_keys; /* the part of writer.keys that file->keys includes */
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
    struct buf indexes = {0};
    search_persist_save(engine, &indexes);
    search_persist_describe(buf_bytes(&indexes), &info);
    snapshot_frame_init(&file->frame, &info, true);
    buf_deinit(&indexes);
    rdb_writer_init(&w, &file->frame.info, false);
    function_store_save(engine->functions, &w);
    file->frame.end = RDB_FILE_MAGIC_BYTES + file->frame.info.len;
}

void rdb_write_keep_stubs(struct rdb_write_file *file) {
    file->keeps_stubs = true;
    file->target = RDB_TARGET_BASALT;
    file->is_compressing = false;
}

void rdb_write_add_aux(struct rdb_write_file *file, const char *name, struct bytes value) {
    struct rdb_writer w;
    rdb_writer_init(&w, &file->frame.info, false);
    rdb_file_put_aux(&w, name, value);
    file->frame.end = RDB_FILE_MAGIC_BYTES + file->frame.info.len;
}

/* ---- blocks ---- */

static uint64_t reserve_range(void *ctx, uint64_t bytes) {
    struct rdb_write_file *file = ((struct engine_writer *)ctx)->file;
    pthread_mutex_lock(&file->mutex);
    uint64_t offset = file->frame.end;
    file->frame.end += bytes;
    pthread_mutex_unlock(&file->mutex);
    return offset;
}

/* The disk works while the next blocks are filled, which shortens the final fsync. It stays one range behind, because
 * other threads may still be writing there. */
static void write_block(void *ctx, struct io_file_op *op, [[maybe_unused]] uint64_t block_end) {
    struct engine_writer *w = ctx;
    uint64_t range = (op->offset + op->data.len) / WRITE_BACK_BYTES;
    if (range >= 2 && range != op->offset / WRITE_BACK_BYTES)
        io_fs_start_write_back(w->file->fs, op->fd, (range - 2) * WRITE_BACK_BYTES, WRITE_BACK_BYTES);
    op->on_done(op, io_fs_write(w->file->fs, op->fd, op->data, op->offset), op->data.len);
}

static void report_block(void *ctx) {
    struct engine_writer *w = ctx;
    atomic_fetch_add_explicit(&w->file->keys, w->writer.keys - w->reported_keys, memory_order_relaxed);
    w->reported_keys = w->writer.keys;
    if (w->writer.fault == ERR_OK)
        w->writer.fault = w->on_chunk(w->ctx);
}

/* ---- entries ---- */

static void write_value(struct engine_writer *w, const struct entry *e) {
    uint32_t skip_mark = engine_skip_mark(w->engine, e, false);
    if (entry_is_stub(e))
        snapshot_writer_scan_stub(&w->writer, w->db, e, skip_mark);
    else
        snapshot_writer_scan(&w->writer, w->db, e, skip_mark);
    snapshot_writer_submit(&w->writer, NULL, w->file->fd);
    while (snapshot_writer_has_frozen(&w->writer) && w->writer.fault == ERR_OK) {
        snapshot_writer_step(&w->writer);
        snapshot_writer_submit(&w->writer, NULL, w->file->fd);
    }
}

/* value_pass_visitor: the values that are not in RAM follow those of all databases. */
static bool write_cold(void *ctx, int db, [[maybe_unused]] const struct entry *e, const struct entry *value) {
    struct engine_writer *w = ctx;
    w->db = db;
    if (value != NULL)
        write_value(w, value);
    else
        w->writer.fault = ERR_FLASH;
    return w->writer.fault == ERR_OK;
}

static void write_expanded(struct engine_writer *w, const struct entry *stub) {
    struct entry *value = cold_expand(w->engine, stub);
    if (value != NULL)
        write_value(w, value);
    else
        w->writer.fault = ERR_NOMEM;
    entry_free(value);
}

/* Writes the oldest entry of the ring, and puts `next`, which may be NULL, in its place. */
static void write_oldest(struct engine_writer *w, struct entry *next) {
    struct entry **slot = &w->ahead[w->ahead_at++ % WRITE_AHEAD_KEYS];
    const struct entry *e = *slot;
    *slot = next;
    if (e == NULL || w->writer.fault != ERR_OK)
        return;
    if (w->file->keeps_stubs || !entry_is_stub(e))
        write_value(w, e);
    else if (entry_is_compressed(e))
        write_expanded(w, e);
}

/* The scan has prefetched only the entry's first cache line. */
static void write_later(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    prefetch_lines(e, MIN_OF(entry_size(e), WRITE_PREFETCH_BYTES_MAX));
    write_oldest(ctx, e);
}

static void write_db(struct engine_writer *w) {
    struct keyspace *ks = engine_find_db(w->engine, w->db);
    if (ks == NULL || keyspace_count(ks) == 0)
        return;
    snapshot_writer_put_resizedb(&w->writer, w->db, keyspace_count(ks), keyspace_expiring_count(ks), 1);
    for (uint64_t at = 0; at != KEYSPACE_POSITION_END && w->writer.fault == ERR_OK;) {
        at = keyspace_scan(ks, at, WRITE_SCAN_KEYS, (struct keyspace_visitor){write_later, w});
        for (unsigned i = 0; i < WRITE_AHEAD_KEYS; i++)
            write_oldest(w, NULL);
    }
}

enum err rdb_write_engine(struct rdb_write_file *file, struct engine *engine, enum err (*on_chunk)(void *ctx),
                          void *ctx) {
    struct engine_writer w = {.file = file, .engine = engine, .on_chunk = on_chunk, .ctx = ctx};
    struct snapshot_writer_options options = {
        .reserve = reserve_range,
        .send = write_block,
        .on_written = report_block,
        .ctx = &w,
        .engine = engine,
        .target = file->target,
        .shard = engine->shard_index,
        .is_compressing = file->is_compressing,
        .has_checksum = true,
    };
    snapshot_writer_init(&w.writer, &options);
    for (w.db = 0; w.db < engine->db_count && w.writer.fault == ERR_OK; w.db++)
        write_db(&w);
    if (w.writer.fault == ERR_OK && !file->keeps_stubs)
        value_pass_visit_cold(engine, (struct value_pass_visitor){write_cold, &w});
    if (w.writer.fault == ERR_OK) {
        snapshot_writer_finish(&w.writer);
        snapshot_writer_submit(&w.writer, NULL, file->fd);
    }
    pthread_mutex_lock(&file->mutex);
    snapshot_frame_add_writer(&file->frame, &w.writer);
    pthread_mutex_unlock(&file->mutex);
    enum err e = w.writer.fault;
    snapshot_writer_deinit(&w.writer);
    return e;
}

/* ---- completion ---- */

void rdb_write_abort(struct rdb_write_file *file) {
    snapshot_frame_deinit(&file->frame);
}

enum err rdb_write_end(struct rdb_write_file *file) {
    enum err e = snapshot_frame_write_unsynced(&file->frame, file->fs, file->fd);
    rdb_write_abort(file);
    return e;
}
