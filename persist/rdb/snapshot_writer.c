/* snapshot_writer.c: blocks, and values that are larger than any block.
 *
 * Blocks of several writers stand next to each other in the file, and a record must not be torn apart by somebody
 * else's block. So a record stands within one block, which costs memory for its whole length; or its length is known
 * before its first byte is written. RDB does not say how long a value will be, so a value that turns out to be large
 * is gone through twice: once to count, and once to write, piece by piece, to a place of exactly that length.
 *
 *   I1  a record that is written in pieces is the same both times: what it depends on besides the value (the access
 *       bits, the size of the steps) is kept, and whoever is about to change the value lets it be completed first.
 *   I2  a block that is filled holds whole records, but for the last one while a stream is at it; the checksum never
 *       covers that one.
 *
 * Packing. Pictures, encrypted text and the like do not get smaller, and trying costs more than everything else. So
 * when UNPACKABLE_MAX strings in a row were tried in vain, only one record in TRY_EVERY is tried, until one of them
 * gets smaller.
 *
 * The disk. An fsync every SYNC_EVERY_BYTES lets it work from the beginning and keeps the last one short. After each,
 * the page cache lets go of what was written: nobody will read it soon, and memory that was in use a moment ago takes
 * the next block three times as fast as memory that was not (0.1 instead of 0.3 ms for a block, on a virtual
 * machine).
 *
 * Sums. The CRC64 of a file is linear: each block adds crc * x^(8 * bytes behind it) modulo the polynomial, and bytes
 * behind it are known only at the end. So x^(-8 * end) is used in the meantime, and the whole sum is multiplied by
 * x^(8 * length) at the end. There is such a power because a^(2^64 - 1) = 1 in that field: x^(-8n) is (x^8)^(2^64 - 1
 * - n), which crc64_combine gives. */
#include "persist/rdb/snapshot_writer.h"

#include "core/base/crc64.h"
#include "core/base/mem.h"

enum {
    BLOCK_BYTES = 256 * 1024,
    STEP_BYTES = 32 * 1024,     /* of a value at once */
    RECORD_BYTES_MAX = 1 << 20, /* longer ones are written in pieces */
    SUM_BYTES = 16 * 1024,      /* summed at once */
    PLAIN_BYTES_MAX =
        8 << 20, /* in memory up to which a client need not wait for the packing of what it changes */
    FLYING_MAX = 4,
    SYNC_EVERY_BYTES = 32 << 20,
    SPARE_MAX = 4,
    UNPACKABLE_MAX = 64,
    TRY_EVERY = 32,
};

struct snapshot_block {
    struct link link;
    struct io_file_op op;
    struct snapshot_writer *writer;
    struct buf data;
    uint64_t crc;
    uint64_t offset; /* or NO_PLACE */
};

#define NO_PLACE UINT64_MAX

uint64_t snapshot_sum_of_block(uint64_t crc, uint64_t end) {
    return crc64_combine(crc, 0, UINT64_MAX - end);
}

uint64_t snapshot_sum_to_crc(uint64_t sum, uint64_t file_bytes) {
    return crc64_combine(sum, 0, file_bytes);
}

/* ---- blocks ---- */

static void fill_reset(struct snapshot_buffer *fill) {
    fill->db = -1;
    fill->summed = 0;
    fill->crc = 0;
}

void snapshot_writer_init(struct snapshot_writer *w, const struct snapshot_writer_options *options) {
    *w = (struct snapshot_writer){.options = *options, .version = RDB_VERSION_COMMON};
    fill_reset(&w->walk.fill);
    fill_reset(&w->apart.fill);
    fill_reset(&w->early);
    link_init_head(&w->ready);
    link_init_head(&w->spare);
}

static void block_free(struct snapshot_block *block) {
    buf_deinit(&block->data);
    mem_free(block);
}

static void free_blocks(struct link *list) {
    for (struct link *node; (node = link_pop_front(list)) != NULL;)
        block_free(CONTAINER_OF(node, struct snapshot_block, link));
}

void snapshot_writer_deinit(struct snapshot_writer *w) {
    must(w->flying == 0);
    free_blocks(&w->ready);
    free_blocks(&w->spare);
    buf_deinit(&w->walk.fill.buf);
    buf_deinit(&w->apart.fill.buf);
    buf_deinit(&w->early.buf);
}

/* Covers the first `bytes` of the block, once enough has come together. */
static void fill_sum(const struct snapshot_writer *w, struct snapshot_buffer *fill, size_t bytes,
                     size_t least) {
    if (!w->options.is_summing || bytes - fill->summed < least)
        return;
    fill->crc = crc64_feed(fill->crc, fill->buf.ptr + fill->summed, bytes - fill->summed);
    fill->summed = bytes;
}

static struct snapshot_block *block_new(struct snapshot_writer *w) {
    struct link *node = link_pop_front(&w->spare);
    if (node == NULL)
        return mem_zalloc(sizeof(struct snapshot_block));
    w->spare_count--;
    return CONTAINER_OF(node, struct snapshot_block, link);
}

/* The block is complete: it exchanges its memory with that of an empty one. */
static void fill_seal(struct snapshot_writer *w, struct snapshot_buffer *fill, uint64_t offset) {
    if (fill->buf.len == 0)
        return;
    fill_sum(w, fill, fill->buf.len, 1);
    struct snapshot_block *block = block_new(w);
    struct buf empty = block->data;
    block->writer = w;
    block->data = fill->buf;
    block->crc = fill->crc;
    block->offset = offset;
    fill->buf = empty;
    fill_reset(fill);
    w->buffered_bytes += block->data.len;
    link_push_back(&w->ready, &block->link);
}

/* ---- records ---- */

static struct rdb_access access_of(const struct evict_rules *rules, const struct entry *e) {
    if (evict_policy_is_lfu(rules->policy))
        return (struct rdb_access){RDB_ACCESS_FREQ, evict_frequency(e, rules)};
    bool is_lru = rules->policy == EVICT_ALLKEYS_LRU || rules->policy == EVICT_VOLATILE_LRU;
    if (is_lru || evict_policy_is_lrm(rules->policy))
        return (struct rdb_access){RDB_ACCESS_IDLE, (uint64_t)evict_idle_ms(e, rules->now_ms) / 1000};
    return (struct rdb_access){RDB_ACCESS_NONE, 0};
}

/* Everything of the record but its body. */
static void begin_record(struct snapshot_writer *w, struct snapshot_buffer *fill,
                         struct snapshot_record *record) {
    struct rdb_writer rdb;
    rdb_writer_init(&rdb, &fill->buf, record->is_compressing);
    if (fill->buf.cap == 0)
        buf_grow(&fill->buf, BLOCK_BYTES + STEP_BYTES);
    if (fill->db != record->db)
        rdb_file_put_db(&rdb, record->db);
    fill->db = record->db;
    rdb_saver_begin(&record->saver, record->entry, w->options.reach);
    rdb_file_put_head(&rdb, &record->saver, record->access);
}

static bool step_record(struct snapshot_buffer *fill, struct snapshot_record *record) {
    struct rdb_writer rdb;
    rdb_writer_init(&rdb, &fill->buf, record->is_compressing);
    bool is_complete = rdb_saver_step(&record->saver, &rdb, STEP_BYTES);
    record->tried += rdb.tried;
    record->packed += rdb.packed;
    return is_complete;
}

/* Decided once per record (I1). */
static bool is_worth_packing(const struct snapshot_writer *w) {
    return w->options.is_compressing && (w->unpackable < UNPACKABLE_MAX || w->keys % TRY_EVERY == 0);
}

static void end_record(struct snapshot_writer *w, struct snapshot_record *record) {
    unsigned version = rdb_version_of(record->saver.type);
    if (version > w->version)
        w->version = version;
    w->unpackable = record->packed != 0 ? 0 : w->unpackable + record->tried;
    record->entry = NULL;
    w->keys++;
}

void snapshot_writer_put_resizedb(struct snapshot_writer *w, int db, uint64_t keys, uint64_t expiring) {
    struct rdb_writer rdb;
    rdb_writer_init(&rdb, &w->walk.fill.buf, w->options.is_compressing);
    rdb_file_put_db(&rdb, db);
    rdb_file_put_sizes(&rdb, keys, expiring);
    w->walk.fill.db = db;
}

void snapshot_writer_begin(struct snapshot_stream *stream, struct snapshot_writer *w, int db,
                           const struct entry *e) {
    struct snapshot_record *record = &stream->record;
    must(record->entry == NULL);
    record->entry = e;
    record->db = db;
    record->stage = RECORD_TRIED;
    record->is_compressing = is_worth_packing(w);
    record->tried = record->packed = 0;
    record->access = access_of(&w->options.access, e);
    record->begin = stream->fill.buf.len;
    begin_record(w, &stream->fill, record);
}

/* In the hope that it is not large. */
static bool try_step(struct snapshot_writer *w, struct snapshot_buffer *fill,
                     struct snapshot_record *record) {
    if (step_record(fill, record)) {
        end_record(w, record);
        fill_sum(w, fill, fill->buf.len, SUM_BYTES);
        if (fill->buf.len >= BLOCK_BYTES)
            fill_seal(w, fill, NO_PLACE);
        return true;
    }
    if (fill->buf.len - record->begin <= RECORD_BYTES_MAX)
        return false;
    fill->buf.len = record->begin; /* its place will be elsewhere, and begins with its database */
    fill_seal(w, fill, NO_PLACE);
    fill_reset(fill);
    record->stage = RECORD_MEASURED;
    record->bytes = 0;
    begin_record(w, fill, record);
    return false;
}

static bool measure_step(struct snapshot_writer *w, struct snapshot_buffer *fill,
                         struct snapshot_record *record) {
    bool is_measured = step_record(fill, record);
    record->bytes += fill->buf.len;
    fill->buf.len = 0;
    if (!is_measured)
        return false;
    record->stage = RECORD_WRITTEN;
    record->next = w->options.reserve(w->options.ctx, record->bytes);
    fill_reset(fill);
    begin_record(w, fill, record);
    return false;
}

static bool write_step(struct snapshot_writer *w, struct snapshot_buffer *fill,
                       struct snapshot_record *record) {
    bool is_complete = step_record(fill, record);
    fill_sum(w, fill, fill->buf.len, SUM_BYTES);
    if (!is_complete && fill->buf.len < BLOCK_BYTES)
        return false;
    uint64_t bytes = fill->buf.len;
    fill_seal(w, fill, record->next);
    record->next += bytes;
    must(record->bytes >= bytes);
    record->bytes -= bytes;
    if (!is_complete)
        return false;
    must(record->bytes == 0); /* I1 */
    end_record(w, record);
    return true;
}

bool snapshot_writer_step(struct snapshot_stream *stream, struct snapshot_writer *w) {
    switch (stream->record.stage) {
    case RECORD_TRIED: return try_step(w, &stream->fill, &stream->record);
    case RECORD_MEASURED: return measure_step(w, &stream->fill, &stream->record);
    case RECORD_WRITTEN: return write_step(w, &stream->fill, &stream->record);
    }
    return true;
}

/* True if the stream was at that entry. */
static bool complete(struct snapshot_stream *stream, struct snapshot_writer *w, const struct entry *e) {
    if (stream->record.entry != e)
        return false;
    while (!snapshot_writer_step(stream, w)) {
    }
    return true;
}

void snapshot_writer_save(struct snapshot_writer *w, int db, const struct entry *e) {
    if (complete(&w->walk, w, e) || complete(&w->apart, w, e))
        return;
    struct snapshot_buffer *fill = &w->early;
    struct snapshot_record record = {
        .entry = e,
        .db = db,
        .access = access_of(&w->options.access, e),
        .is_compressing = w->buffered_bytes > PLAIN_BYTES_MAX && is_worth_packing(w),
    };
    begin_record(w, fill, &record);
    while (!step_record(fill, &record)) {
    }
    end_record(w, &record);
    fill_sum(w, fill, fill->buf.len, SUM_BYTES);
    if (fill->buf.len >= BLOCK_BYTES)
        fill_seal(w, fill, NO_PLACE);
}

void snapshot_writer_finish(struct snapshot_writer *w) {
    must(w->walk.record.entry == NULL && w->apart.record.entry == NULL);
    fill_seal(w, &w->walk.fill, NO_PLACE);
    fill_seal(w, &w->apart.fill, NO_PLACE);
    fill_seal(w, &w->early, NO_PLACE);
}

/* ---- writing ---- */

static void on_block_written(struct io_file_op *op, enum err result, size_t written) {
    struct snapshot_block *block = CONTAINER_OF(op, struct snapshot_block, op);
    struct snapshot_writer *w = block->writer;
    (void)written;
    w->flying--;
    w->buffered_bytes -= block->data.len;
    if (result != ERR_OK && w->fault == ERR_OK)
        w->fault = result;
    buf_clear(&block->data, 2 * BLOCK_BYTES);
    if (w->spare_count < SPARE_MAX) {
        w->spare_count++;
        link_push_back(&w->spare, &block->link);
    } else {
        block_free(block);
    }
    w->options.on_written(w->options.ctx);
}

static void on_synced(struct io_file_op *op, enum err result, size_t written) {
    struct snapshot_writer *w = CONTAINER_OF(op, struct snapshot_writer, sync);
    (void)written;
    w->flying--;
    w->is_syncing = false;
    if (result != ERR_OK && w->fault == ERR_OK)
        w->fault = result;
    w->options.on_written(w->options.ctx);
}

static void sync_sometimes(struct snapshot_writer *w, struct io *io, int fd) {
    if (w->unsynced_bytes < SYNC_EVERY_BYTES || w->is_syncing)
        return;
    w->unsynced_bytes = 0;
    w->is_syncing = true;
    w->flying++;
    w->sync = (struct io_file_op){
        .kind = IO_FILE_FSYNC,
        .queue = IO_QUEUE_SNAPSHOT,
        .fd = fd,
        .drops_cache = true,
        .on_done = on_synced,
    };
    io_file_submit(io, &w->sync);
}

void snapshot_writer_submit(struct snapshot_writer *w, struct io *io, int fd) {
    while (w->flying < FLYING_MAX && !link_is_empty(&w->ready)) {
        struct snapshot_block *block = CONTAINER_OF(link_pop_front(&w->ready), struct snapshot_block, link);
        if (block->offset == NO_PLACE)
            block->offset = w->options.reserve(w->options.ctx, block->data.len);
        if (w->options.is_summing)
            w->sum ^= snapshot_sum_of_block(block->crc, block->offset + block->data.len);
        block->op = (struct io_file_op){
            .kind = IO_FILE_WRITE,
            .queue = IO_QUEUE_SNAPSHOT,
            .fd = fd,
            .offset = block->offset,
            .data = buf_bytes(&block->data),
            .on_done = on_block_written,
        };
        w->flying++;
        w->unsynced_bytes += block->data.len;
        io_file_submit(io, &block->op);
    }
    sync_sometimes(w, io, fd);
}

void snapshot_writer_drop(struct snapshot_writer *w) {
    for (struct link *node = w->ready.next; node != &w->ready; node = node->next)
        w->buffered_bytes -= CONTAINER_OF(node, struct snapshot_block, link)->data.len;
    free_blocks(&w->ready);
    w->walk.record.entry = w->apart.record.entry = NULL;
    w->walk.fill.buf.len = w->apart.fill.buf.len = w->early.buf.len = 0;
    fill_reset(&w->walk.fill);
    fill_reset(&w->apart.fill);
    fill_reset(&w->early);
}
