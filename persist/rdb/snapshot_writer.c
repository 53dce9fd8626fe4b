/* snapshot_writer.c: lets all shards write one ordinary RDB file at the same time.
 *
 * An RDB file is a single sequence of records with one checksum, and a single writer would be the bottleneck. So each
 * shard fills blocks of up to 256 KiB with whole records. When a block is complete, the shard reserves the next free
 * range of the file and writes it there. Each block starts with SELECTDB, so their order does not matter. With two
 * shards:
 *
 *   | header | shard 0: SELECTDB 0, keys | shard 1: SELECTDB 0, keys | shard 1: SELECTDB 3, keys | trailer |
 *
 * The header and the trailer are written last (snapshot_frame.h).
 *
 * Large values. Blocks of different writers are interleaved in the file, but a record must be contiguous. It must
 * therefore either be buffered whole in one block or have a known length before it is written. The encoded length is
 * not known in advance, so a large value is serialized twice: once to measure it, and once to write it in chunks to a
 * reserved range.
 *   I1  Both passes produce the same bytes: the value is frozen, and the access metadata and step size are fixed.
 *   I2  A block being filled holds complete records, except for the stream's current one, which the checksum does not
 *       cover yet.
 *
 * Compression. Images and encrypted data do not compress, and the attempt dominates the cost. After INCOMPRESSIBLE_MAX
 * consecutive failures only one record in TRY_EVERY is tried, until one shrinks.
 *
 * I/O. An fsync for every SYNC_EVERY_BYTES of the file keeps the final fsync short. Each also drops the
 * written pages from the page cache: they will not be read soon, and writing to recently used memory is three times as
 * fast (0.1 instead of 0.3 ms per block on a virtual machine).
 *
 * Checksums. CRC64 is linear: each block contributes crc * x^(8 * bytes after it) modulo the polynomial. That byte
 * count is known only at the end, so blocks use x^(-8 * end) and the total is finally multiplied by x^(8 * length). The
 * inverse exists because a^(2^64 - 1) = 1 in that field: x^(-8n) is (x^8)^(2^64 - 1 - n), which crc64_combine
 * computes.
 *
 * An entry that is about to change is serialized, because a copy of it would take more memory. Writing only the changed
 * elements early would fit neither the RDB form of lists and streams nor the two passes. Remembering only the old TTL
 * would help nothing but EXPIRE. */
#include "persist/rdb/snapshot_writer.h"

#include "core/base/digest/crc64.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/exec/databases.h"
#include "core/rdb/rdb_stub.h"
#include "core/value/hash.h"
#include "persist/rdb/rdb_access.h"
#include "persist/rdb/rdb_index.h"

enum {
    BLOCK_BYTES_MAX = 256 * 1024,
    BACKLOG_BLOCKS_MIN = 4,
    STEP_BYTES = 32 * 1024, /* serialized per step */
    RECORD_BLOCKS_MAX = 4,  /* longer records are written in chunks */
    SUM_BYTES = 16 * 1024,  /* minimum bytes per checksum update */
    /* Below this backlog, entries that a client waits for are saved uncompressed. */
    UNCOMPRESSED_BLOCKS_MAX = 32,
    FREEZE_OBJECT_BYTES = 64 << 10,  /* smaller values take at most about 100 microseconds to serialize */
    FREEZE_CHANGING_BYTES = 4 << 10, /* for a value about to change; freezing takes about 600 bytes */
    IN_FLIGHT_MAX = 4,
    SYNC_EVERY_BYTES = 32 << 20,
    SPARE_MAX = 4,
    INCOMPRESSIBLE_MAX = 64,
    TRY_EVERY = 32,
};

struct snapshot_block {
    struct link link;
    struct io_file_op op;
    struct snapshot_writer *writer;
    struct buf data;
    uint64_t crc;
    uint64_t offset;      /* in the file; NO_OFFSET until a range is reserved */
    uint64_t later_bytes; /* for a chunk of a large record: the bytes that follow it */
    bool is_early;        /* it holds entries that were about to change */
    bool is_scan_chunk;   /* it is a chunk of a large record */
};

struct snapshot_frozen {
    struct link link;
    struct rdb_frozen rdb;
    int db;
    uint32_t skip_mark;
};

#define NO_OFFSET UINT64_MAX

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
    *w = (struct snapshot_writer){
        .options = *options, .kept = cow_account_new(), .version = RDB_VERSION_COMMON};
    size_t block_bytes = options->backlog_bytes / BACKLOG_BLOCKS_MIN;
    w->block_bytes = block_bytes != 0 ? MIN_OF(block_bytes, BLOCK_BYTES_MAX) : BLOCK_BYTES_MAX;
    fill_reset(&w->scan.fill);
    fill_reset(&w->early);
    link_init_head(&w->frozen);
    link_init_head(&w->garbage);
    link_init_head(&w->ready);
    link_init_head(&w->spare);
    rdb_index_begin_section(&w->index, options->shard);
}

/* Reserves a range of the file and lists it in the index. The range must start with SELECTDB and hold whole records. */
static uint64_t reserve(struct snapshot_writer *w, uint64_t bytes) {
    uint64_t offset = w->options.reserve(w->options.ctx, bytes);
    rdb_index_add_block(&w->index, offset);
    return offset;
}

static void block_free(struct snapshot_block *block) {
    buf_deinit(&block->data);
    mem_free(block);
}

static void free_blocks(struct link *list) {
    LINK_POP_EACH (struct snapshot_block, block, list, link)
        block_free(block);
}

void snapshot_writer_deinit(struct snapshot_writer *w) {
    must(w->in_flight == 0);
    snapshot_writer_drop(w);
    while (snapshot_writer_has_frozen(w))
        snapshot_writer_step(w);
    mem_free(w->kept);
    free_blocks(&w->spare);
    buf_deinit(&w->scan.fill.buf);
    buf_deinit(&w->early.buf);
    buf_deinit(&w->index);
}

/* Extends the checksum to the first `bytes` of the block if that adds at least `least` bytes. */
static void fill_sum(const struct snapshot_writer *w, struct snapshot_buffer *fill, size_t bytes,
                     size_t least) {
    if (!w->options.has_checksum || bytes - fill->summed < least)
        return;
    fill->crc = crc64_feed(fill->crc, fill->buf.ptr + fill->summed, bytes - fill->summed);
    fill->summed = bytes;
}

static struct snapshot_block *block_new(struct snapshot_writer *w) {
    struct snapshot_block *block = LINK_POP(struct snapshot_block, &w->spare, link);
    if (block == NULL)
        return mem_zalloc_uncounted(sizeof(struct snapshot_block));
    w->spare_count--;
    return block;
}

/* The scan's blocks have room for one more step, because a block that grows leaves its old pages in the heap. Early
 * blocks can be many, and have short records. */
static void fill_reserve(const struct snapshot_writer *w, struct snapshot_buffer *fill) {
    buf_reserve(&fill->buf, w->block_bytes + FREEZE_CHANGING_BYTES + (fill == &w->early ? 0 : STEP_BYTES));
}

/* Queues the block for writing and swaps its buffer with an empty one. */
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
    block->is_scan_chunk = fill == &w->scan.fill && offset != NO_OFFSET;
    block->later_bytes = block->is_scan_chunk ? w->scan.record.bytes - block->data.len : 0;
    w->scan_chunks += block->is_scan_chunk;
    fill->buf = empty;
    fill_reset(fill);
    w->buffered_bytes += block->data.len;
    w->allocated_bytes += block->data.cap;
    block->is_early = fill == &w->early;
    w->early_bytes += block->is_early ? block->data.len : 0;
    link_push_back(&w->ready, &block->link);
}

/* Call when a complete block has been written or dropped. */
static void uncount_block(struct snapshot_writer *w, const struct snapshot_block *block) {
    w->buffered_bytes -= block->data.len;
    w->allocated_bytes -= block->data.cap;
    w->early_bytes -= block->is_early ? block->data.len : 0;
}

/* ---- records ---- */

/* Selects the record's database in the block, and returns a writer that appends to the block. */
static struct rdb_writer fill_select(const struct snapshot_writer *w, struct snapshot_buffer *fill,
                                     const struct snapshot_record *record) {
    struct rdb_writer rdb;
    rdb_writer_init(&rdb, &fill->buf, record->is_compressing);
    if (fill->buf.cap < w->block_bytes)
        fill_reserve(w, fill);
    if (fill->db != record->db)
        rdb_file_put_db(&rdb, record->db);
    fill->db = record->db;
    return rdb;
}

/* Writes the record up to the value. */
static void begin_record(struct snapshot_writer *w, struct snapshot_buffer *fill,
                         struct snapshot_record *record) {
    struct rdb_writer rdb = fill_select(w, fill, record);
    if (record->frozen != NULL)
        rdb_saver_begin_frozen(&record->saver, record->frozen);
    else
        rdb_saver_begin(&record->saver, record->entry, w->options.target);
    rdb_file_put_head(&rdb, &record->saver, record->access);
    w->types |= 1u << entry_type(record->entry);
    unsigned version = record->access.is_blessed ? RDB_VERSION_8_12 : rdb_saver_version(&record->saver);
    /* For Valkey's format, the caller sets the version. */
    if (version > w->version && version != RDB_VERSION_VALKEY)
        w->version = version;
}

static bool step_record(struct snapshot_buffer *fill, struct snapshot_record *record) {
    struct rdb_writer rdb;
    rdb_writer_init(&rdb, &fill->buf, record->is_compressing);
    bool is_complete = rdb_saver_step(&record->saver, &rdb, STEP_BYTES);
    record->tried += rdb.tried;
    record->packed += rdb.packed;
    return is_complete;
}

/* Whether to compress is decided once per record, so that both passes agree (I1). */
static bool should_compress(const struct snapshot_writer *w) {
    return w->options.is_compressing && (w->incompressible < INCOMPRESSIBLE_MAX || w->keys % TRY_EVERY == 0);
}

static void end_record(struct snapshot_writer *w, struct snapshot_record *record) {
    w->incompressible = record->packed != 0 ? 0 : w->incompressible + record->tried;
    record->entry = NULL;
    w->keys++;
}

void snapshot_writer_put_resizedb(struct snapshot_writer *w, int db, uint64_t keys, uint64_t expiring,
                                  unsigned writer_count) {
    struct rdb_writer rdb;
    rdb_writer_init(&rdb, &w->scan.fill.buf, w->options.is_compressing);
    rdb_file_put_db(&rdb, db);
    rdb_file_put_sizes(&rdb, keys * writer_count, expiring * writer_count);
    rdb_index_add_keys(&w->index, db, keys);
    w->scan.fill.db = db;
}

static void open_record(struct snapshot_writer *w, struct snapshot_record *record, int db,
                        const struct entry *e, uint32_t skip_mark) {
    record->entry = e;
    record->frozen = NULL;
    record->db = db;
    record->is_compressing = should_compress(w);
    record->tried = record->packed = 0;
    const struct engine *engine = w->options.engine;
    record->access =
        rdb_access_of(engine != NULL ? databases_rules(engine, db) : &(struct evict_rules){0}, e, skip_mark);
    record->access.has_name_mark =
        entry_type(e) == VALUE_HASH && !w->options.omits_name_marks &&
        hash_needs_name_mark(e, engine != NULL && databases_limit_bytes(engine, db) != 0);
}

/* Ends a record that is wholly in the block. */
static void end_buffered_record(struct snapshot_writer *w, struct snapshot_buffer *fill,
                                struct snapshot_record *record) {
    end_record(w, record);
    fill_sum(w, fill, fill->buf.len, SUM_BYTES);
    if (fill->buf.len >= w->block_bytes)
        fill_seal(w, fill, NO_OFFSET);
}

/* ---- frozen entries ---- */

/* Measuring a string only copies it, so a writer that is short of memory does that sooner. */
static size_t record_bytes_max(const struct snapshot_writer *w, const struct snapshot_record *record) {
    bool is_sooner = w->block_bytes < BLOCK_BYTES_MAX && entry_type(record->entry) == VALUE_STRING;
    return is_sooner ? w->block_bytes : RECORD_BLOCKS_MAX * w->block_bytes;
}

/* Serializes into the current block; switches to two passes if the record grows too large. */
static bool try_step(struct snapshot_writer *w, struct snapshot_buffer *fill,
                     struct snapshot_record *record) {
    if (step_record(fill, record)) {
        end_buffered_record(w, fill, record);
        return true;
    }
    if (fill->buf.len - record->begin <= record_bytes_max(w, record))
        return false;
    fill->buf.len = record->begin; /* restart in a range of its own, beginning with SELECTDB */
    fill_seal(w, fill, NO_OFFSET);
    fill_reset(fill);
    record->stage = RECORD_MEASURING;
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
    record->stage = RECORD_WRITING;
    record->next = reserve(w, record->bytes);
    fill_reset(fill);
    begin_record(w, fill, record);
    return false;
}

static bool write_step(struct snapshot_writer *w, struct snapshot_buffer *fill,
                       struct snapshot_record *record) {
    fill_reserve(w, fill);
    bool is_complete = step_record(fill, record);
    fill_sum(w, fill, fill->buf.len, SUM_BYTES);
    if (!is_complete && fill->buf.len < w->block_bytes)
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

static bool stream_step(struct snapshot_stream *stream, struct snapshot_writer *w) {
    switch (stream->record.stage) {
    case RECORD_BUFFERING: return try_step(w, &stream->fill, &stream->record);
    case RECORD_MEASURING: return measure_step(w, &stream->fill, &stream->record);
    case RECORD_WRITING: return write_step(w, &stream->fill, &stream->record);
    }
    return true;
}

static void retire_first_frozen(struct snapshot_writer *w) {
    struct snapshot_frozen *frozen = LINK_POP(struct snapshot_frozen, &w->frozen, link);
    buf_deinit(&frozen->rdb.tail);
    frozen_entry_finish(&frozen->rdb.value);
    link_push_back(&w->garbage, &frozen->link);
}

void snapshot_writer_step(struct snapshot_writer *w) {
    struct snapshot_frozen *done = LINK_FIRST(struct snapshot_frozen, &w->garbage, link);
    if (done != NULL) {
        if (frozen_entry_free_step(&done->rdb.value, BUDGET_FIXED(BUDGET_ALLOWANCE))) {
            link_remove(&done->link);
            mem_free(done);
        }
        return;
    }
    struct snapshot_record *record = &w->scan.record;
    if (record->entry == NULL) {
        const struct snapshot_frozen *next = LINK_FIRST(struct snapshot_frozen, &w->frozen, link);
        open_record(w, record, next->db, next->rdb.value.entry, next->skip_mark);
        record->frozen = &next->rdb;
        record->stage = RECORD_BUFFERING;
        record->begin = w->scan.fill.buf.len;
        begin_record(w, &w->scan.fill, record);
    }
    if (stream_step(&w->scan, w))
        retire_first_frozen(w);
}

static bool try_freeze(struct snapshot_writer *w, int db, const struct entry *e, uint32_t skip_mark,
                       bool is_changing) {
    struct rdb_frozen rdb;
    size_t bytes_min =
        entry_type(e) == VALUE_STRING ? MAX_OF(w->block_bytes, STEP_BYTES) : FREEZE_OBJECT_BYTES;
    if (LIKELY(entry_external_bytes(e) < (is_changing ? FREEZE_CHANGING_BYTES : bytes_min)) ||
        !rdb_freeze(&rdb, e, w->options.target, w->kept))
        return false;
    struct snapshot_frozen *frozen = mem_alloc_uncounted(sizeof *frozen);
    *frozen = (struct snapshot_frozen){.rdb = rdb, .db = db, .skip_mark = skip_mark};
    link_push_back(&w->frozen, &frozen->link);
    return true;
}

/* ---- entries ---- */

static void put_entry(struct snapshot_writer *w, struct snapshot_buffer *fill, int db, const struct entry *e,
                      uint32_t skip_mark) {
    if (try_freeze(w, db, e, skip_mark, fill == &w->early))
        return;
    struct snapshot_record record;
    open_record(w, &record, db, e, skip_mark);
    if (fill == &w->early && w->buffered_bytes <= UNCOMPRESSED_BLOCKS_MAX * w->block_bytes)
        record.is_compressing = false;
    begin_record(w, fill, &record);
    while (!step_record(fill, &record)) {
    }
    end_buffered_record(w, fill, &record);
}

void snapshot_writer_save(struct snapshot_writer *w, int db, const struct entry *e, uint32_t skip_mark) {
    put_entry(w, &w->early, db, e, skip_mark);
}

void snapshot_writer_scan(struct snapshot_writer *w, int db, const struct entry *e, uint32_t skip_mark) {
    must(w->scan.record.entry == NULL);
    put_entry(w, &w->scan.fill, db, e, skip_mark);
}

void snapshot_writer_scan_stub(struct snapshot_writer *w, int db, const struct entry *stub,
                               uint32_t skip_mark) {
    struct snapshot_record record;
    must(w->scan.record.entry == NULL);
    open_record(w, &record, db, stub, skip_mark);
    struct rdb_writer rdb = fill_select(w, &w->scan.fill, &record);
    rdb_stub_put(&rdb, stub, record.access);
    if (record.access.is_blessed && w->version < RDB_VERSION_8_12)
        w->version = RDB_VERSION_8_12;
    end_buffered_record(w, &w->scan.fill, &record);
}

void snapshot_writer_finish(struct snapshot_writer *w) {
    must(!snapshot_writer_has_frozen(w));
    fill_seal(w, &w->scan.fill, NO_OFFSET);
    fill_seal(w, &w->early, NO_OFFSET);
}

/* ---- writing ---- */

static void on_block_written(struct io_file_op *op, enum err result, size_t written) {
    struct snapshot_block *block = CONTAINER_OF(op, struct snapshot_block, op);
    struct snapshot_writer *w = block->writer;
    (void)written;
    w->in_flight--;
    uncount_block(w, block);
    w->written_bytes += block->data.len;
    w->scan_chunks -= block->is_scan_chunk;
    if (result != ERR_OK && w->fault == ERR_OK)
        w->fault = result;
    buf_clear(&block->data, 2 * (w->block_bytes + STEP_BYTES));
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
    w->in_flight--;
    w->is_syncing = false;
    if (result != ERR_OK && w->fault == ERR_OK)
        w->fault = result;
    w->options.on_written(w->options.ctx);
}

static void sync_if_due(struct snapshot_writer *w, struct io *io, int fd) {
    if (!w->is_sync_due || w->is_syncing)
        return;
    w->is_sync_due = false;
    w->is_syncing = true;
    w->in_flight++;
    w->sync = (struct io_file_op){
        .kind = IO_FILE_FSYNC,
        .queue = IO_QUEUE_SNAPSHOT,
        .fd = fd,
        .drops_cache = true,
        .is_abandonable = w->options.is_abandonable,
        .on_done = on_synced,
    };
    io_file_submit(io, &w->sync);
}

void snapshot_writer_submit(struct snapshot_writer *w, struct io *io, int fd) {
    while ((w->in_flight < IN_FLIGHT_MAX || w->options.send != NULL) && !link_is_empty(&w->ready)) {
        struct snapshot_block *block = LINK_POP(struct snapshot_block, &w->ready, link);
        if (block->offset == NO_OFFSET)
            block->offset = reserve(w, block->data.len);
        if (w->options.has_checksum)
            w->sum ^= snapshot_sum_of_block(block->crc, block->offset + block->data.len);
        block->op = (struct io_file_op){
            .kind = IO_FILE_WRITE,
            .queue = IO_QUEUE_SNAPSHOT,
            .fd = fd,
            .offset = block->offset,
            .data = buf_bytes(&block->data),
            .is_abandonable = w->options.is_abandonable,
            .on_done = on_block_written,
        };
        w->in_flight++;
        if (w->options.send != NULL) {
            w->options.send(w->options.ctx, &block->op, block->offset + block->data.len + block->later_bytes);
            continue;
        }
        w->is_sync_due |= block->offset % SYNC_EVERY_BYTES + block->data.len >= SYNC_EVERY_BYTES;
        io_file_submit(io, &block->op);
    }
    sync_if_due(w, io, fd);
}

void snapshot_writer_drop(struct snapshot_writer *w) {
    LINK_FOR_EACH (const struct snapshot_block, block, &w->ready, link)
        uncount_block(w, block);
    free_blocks(&w->ready);
    w->scan.record.entry = NULL;
    while (!link_is_empty(&w->frozen))
        retire_first_frozen(w);
    w->scan.fill.buf.len = w->early.buf.len = 0;
    fill_reset(&w->scan.fill);
    fill_reset(&w->early);
}
