/* snapshot_writer.h: serializes one shard's keys into blocks of an RDB file.
 *
 * Several writers fill one file in parallel (core/rdb/rdb_file_writer.h). Each block starts with SELECTDB and
 * reserves its file range when it is complete. Block checksums combine into the file checksum in any order.
 *
 * A small entry is serialized at once. A large one is frozen (core/value/frozen_entry.h) and serialized in steps. In
 * both cases the caller may change or free the entry immediately. For an entry that is about to change, a few KiB count
 * as large: frozen, it takes only the memory of the blocks that change.
 *
 * No call blocks on I/O: complete blocks stay in memory until snapshot_writer_submit writes them. Thread: the holder
 * of the shard's baton; snapshot_writer_submit only on the shard's own thread. Any one thread may save an idle
 * engine. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "core/io/io.h"
#include "core/keyspace/evict.h"
#include "core/rdb/rdb_file_writer.h"

struct snapshot_writer_options {
    /* Reserves `bytes` in the file and returns their offset. */
    uint64_t (*reserve)(void *ctx, uint64_t bytes);
    /* Called on the shard's own thread when a write or fsync completes; `fault` may be set. */
    void (*on_written)(void *ctx);
    /* Optional; replaces the file. Borrows a write until it calls op->on_done, which it may do in offset order. It may
     * change op->offset and op->data. A large record's block takes several writes; it ends at offset `block_end`. */
    void (*send)(void *ctx, struct io_file_op *op, uint64_t block_end);
    void *ctx;
    /* Borrowed, for its eviction policies and their present clocks: a key may be read long after the snapshot point.
     * NULL: no state of a policy is saved. */
    const struct engine *engine;
    enum rdb_target target;
    size_t backlog_bytes; /* what the caller lets the scan buffer, which sizes the blocks; 0: the largest */
    unsigned shard;       /* for the index */
    bool is_abandonable;  /* see struct io_file_op */
    bool is_compressing;
    bool has_checksum;
    bool omits_name_marks; /* see core/value/hash.h */
};

/* A block that is being filled. */
struct snapshot_buffer {
    struct buf buf;
    int db;        /* selected database; -1 if the block is empty */
    size_t summed; /* bytes that `crc` covers */
    uint64_t crc;
};

/* An entry that is being serialized. */
struct snapshot_record {
    const struct entry *entry;       /* NULL: none */
    const struct rdb_frozen *frozen; /* the frozen value that `entry` belongs to, or NULL */
    int db;
    enum { RECORD_BUFFERING, RECORD_MEASURING, RECORD_WRITING } stage;
    bool is_compressing;
    unsigned tried, packed; /* string compression counters (rdb_writer.h) */
    struct rdb_access access;
    struct rdb_saver saver;
    size_t begin;   /* RECORD_BUFFERING: its offset in the block */
    uint64_t bytes; /* RECORD_MEASURING: size so far; RECORD_WRITING: bytes left */
    uint64_t next;  /* RECORD_WRITING: file offset of the next chunk */
};

/* The scan's block, and the frozen entry that is being serialized into it. */
struct snapshot_stream {
    struct snapshot_buffer fill;
    struct snapshot_record record;
};

struct snapshot_writer {
    struct snapshot_writer_options options;
    struct snapshot_stream scan;
    struct link frozen;           /* entries to be serialized, starting with that of `scan` */
    struct link garbage;          /* frozen entries to be freed */
    struct cow_account *kept;     /* memory that only the frozen entries keep */
    struct snapshot_buffer early; /* entries saved because they are about to change */
    struct link ready;            /* complete blocks not yet submitted */
    struct link spare;            /* empty blocks for reuse */
    size_t buffered_bytes;        /* of complete blocks in memory */
    size_t allocated_bytes;       /* the capacity of the complete blocks */
    size_t early_bytes;           /* the part of buffered_bytes that comes from `early` */
    size_t block_bytes;           /* a block is complete at this size; constant */
    uint64_t written_bytes;       /* of blocks whose write has completed */
    unsigned in_flight;           /* writes and fsyncs in flight */
    struct io_file_op sync;
    bool is_sync_due, is_syncing;
    unsigned scan_chunks; /* unwritten blocks of the scan's large records */
    unsigned spare_count;

    uint64_t keys;           /* saved so far */
    uint64_t sum;            /* XOR of snapshot_sum_of_block over the submitted blocks */
    struct buf index;        /* this writer's section of the index (rdb_index.h) */
    unsigned incompressible; /* consecutive strings that compression did not shrink */
    unsigned version;        /* lowest RDB version that supports the saved values */
    unsigned types;          /* of the saved values, as bits 1 << enum value_type */
    enum err fault;          /* first I/O error */
};

void snapshot_writer_init(struct snapshot_writer *w, const struct snapshot_writer_options *options);

/* Discards unwritten data. No write may be in flight. */
void snapshot_writer_deinit(struct snapshot_writer *w);

/* Notes how many keys of a database this writer will save. Any writer's block may come first, so the RESIZEDB hint is
 * extrapolated to `writer_count`. Requires !snapshot_writer_has_frozen. */
void snapshot_writer_put_resizedb(struct snapshot_writer *w, int db, uint64_t keys, uint64_t expiring,
                                  unsigned writer_count);

/* Saves an entry that is about to change. `skip_mark` is from engine_skip_mark. */
void snapshot_writer_save(struct snapshot_writer *w, int db, const struct entry *e, uint32_t skip_mark);

/* Saves an entry that the scan has reached. Requires !snapshot_writer_has_frozen. */
void snapshot_writer_scan(struct snapshot_writer *w, int db, const struct entry *e, uint32_t skip_mark);

/* Like snapshot_writer_scan, but saves a stub as such (core/rdb/rdb_stub.h). Only a warm start loads that. */
void snapshot_writer_scan_stub(struct snapshot_writer *w, int db, const struct entry *stub,
                               uint32_t skip_mark);

/* True while snapshot_writer_step has work. */
static inline bool snapshot_writer_has_frozen(const struct snapshot_writer *w) {
    return !link_is_empty(&w->frozen) || !link_is_empty(&w->garbage);
}

/* True if frozen entries are waiting behind the current one. */
static inline bool snapshot_writer_is_behind(const struct snapshot_writer *w) {
    return w->frozen.next != w->frozen.prev;
}

/* Serializes or frees a part of a frozen entry, in tens of microseconds. */
void snapshot_writer_step(struct snapshot_writer *w);

/* Seals the partly filled blocks after the last entry. */
void snapshot_writer_finish(struct snapshot_writer *w);

/* Reserves file ranges for complete blocks and starts a bounded number of writes. With options.send, `io` is unused. */
void snapshot_writer_submit(struct snapshot_writer *w, struct io *io, int fd);

/* Discards all data that is not in flight, to abort the snapshot. */
void snapshot_writer_drop(struct snapshot_writer *w);

/* True if the scan must go on however much is buffered. It is in the middle of a large record, and the reader of a
 * stream cannot take the buffered blocks before that record's reserved range is filled. */
static inline bool snapshot_writer_must_continue(const struct snapshot_writer *w) {
    return w->scan.record.entry != NULL && w->scan.record.stage == RECORD_WRITING && w->scan_chunks == 0;
}

/* Serialized bytes in memory. */
static inline size_t snapshot_writer_memory(const struct snapshot_writer *w) {
    return w->buffered_bytes + w->scan.fill.buf.len + w->early.buf.len;
}

/* The part of snapshot_writer_memory that snapshot_writer_save has added. */
static inline size_t snapshot_writer_early_bytes(const struct snapshot_writer *w) {
    return w->early_bytes + w->early.buf.len;
}

/* Order-independent checksums. `crc` is the CRC64 of one block and `end` its end offset. XOR the results for blocks
 * that cover the whole file; snapshot_sum_to_crc converts that sum to the file's CRC64. */
uint64_t snapshot_sum_of_block(uint64_t crc, uint64_t end);
uint64_t snapshot_sum_to_crc(uint64_t sum, uint64_t file_bytes);
