/* snapshot_writer.h: one shard's share of a snapshot file: entries in, blocks of records out.
 *
 * Several writers fill one file side by side (core/rdb/rdb_file_writer.h): each makes blocks that begin with the
 * database of their records, and takes a place in the file for each when it is complete. Checksums are made per block
 * and add up to that of the file, wherever the blocks stand.
 *
 * Entries come in two ways: in steps, so that a huge one holds nobody up, or, when one is about to change, at once
 * and whole. Steps are taken in two streams, so that an entry for which somebody waits can overtake the one that the
 * walk is at.
 *
 * Nothing here waits for the disk: what is complete stays in memory until snapshot_writer_submit may start its write.
 * Owner: the shard; submit only on its own thread, the rest by whoever acts as it. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "core/io/io.h"
#include "core/keyspace/evict.h"
#include "core/rdb/rdb_file_writer.h"

struct snapshot_writer_options {
    /* Gives the place in the file for so many bytes. */
    uint64_t (*reserve)(void *ctx, uint64_t bytes);
    /* A write has ended; `fault` may be set now. On the shard's own thread. */
    void (*on_written)(void *ctx);
    void *ctx;
    struct evict_rules access; /* policy and clock of the cut */
    enum rdb_target reach;
    bool is_compressing;
    bool is_summing;
};

/* A block that is being filled. */
struct snapshot_buffer {
    struct buf buf;
    int db;        /* that its records belong to; -1: it is empty */
    size_t summed; /* bytes that `crc` covers */
    uint64_t crc;
};

/* The entry that a stream is at. */
struct snapshot_record {
    const struct entry *entry; /* NULL: none */
    int db;
    enum { RECORD_TRIED, RECORD_MEASURED, RECORD_WRITTEN } stage;
    bool is_compressing;
    unsigned tried, packed; /* of its strings: rdb_writer.h */
    struct rdb_access access;
    struct rdb_saver saver;
    size_t begin;   /* RECORD_TRIED: where it stands in the block */
    uint64_t bytes; /* RECORD_MEASURED: so far; then in all */
    uint64_t next;  /* RECORD_WRITTEN: place in the file of what is to come */
};

/* Entries that come in steps, one after the other. */
struct snapshot_stream {
    struct snapshot_buffer fill;
    struct snapshot_record record;
};

struct snapshot_writer {
    struct snapshot_writer_options options;
    struct snapshot_stream walk;
    struct snapshot_stream apart;
    struct snapshot_buffer early; /* filled by what is about to change */
    struct link ready;            /* blocks whose write has not begun */
    struct link spare;            /* blocks without content */
    size_t buffered_bytes;        /* of complete blocks in memory */
    unsigned flying;              /* writes and fsyncs under way */
    size_t unsynced_bytes;        /* begun since the last fsync */
    struct io_file_op sync;
    bool is_syncing;
    unsigned spare_count;

    uint64_t keys;       /* told so far */
    uint64_t sum;        /* of the blocks that have a place: snapshot_writer_crc */
    unsigned unpackable; /* strings since the last one that packing made smaller */
    unsigned version;    /* of RDB, which the values need */
    enum err fault;      /* of the first write that failed */
};

void snapshot_writer_init(struct snapshot_writer *w, const struct snapshot_writer_options *options);

/* No write may be under way. What was not written is dropped. */
void snapshot_writer_deinit(struct snapshot_writer *w);

/* Tells readers how many keys to expect in a database, over all writers; before the first entry. */
void snapshot_writer_put_resizedb(struct snapshot_writer *w, int db, uint64_t keys, uint64_t expiring);

/* The entry is about to change: takes down all of it. Also when it is the one that a stream is at. */
void snapshot_writer_save(struct snapshot_writer *w, int db, const struct entry *e);

/* Begins an entry in a stream of the writer that is at none. Steps follow until one gives true; each takes some tens of
 * microseconds, however large the value. The entry stays where it is meanwhile, or is handed to
 * snapshot_writer_save. */
void snapshot_writer_begin(struct snapshot_stream *stream, struct snapshot_writer *w, int db,
                           const struct entry *e);
bool snapshot_writer_step(struct snapshot_stream *stream, struct snapshot_writer *w);

/* Nothing more will come: completes the blocks. */
void snapshot_writer_finish(struct snapshot_writer *w);

/* Gives complete blocks their places and starts their writes, some at a time. */
void snapshot_writer_submit(struct snapshot_writer *w, struct io *io, int fd);

/* Forgets what is complete and not under way: the snapshot is given up. */
void snapshot_writer_drop(struct snapshot_writer *w);

/* All that is complete has been written. */
static inline bool snapshot_writer_is_idle(const struct snapshot_writer *w) {
    return w->flying == 0 && link_is_empty(&w->ready);
}

/* Bytes in memory. */
static inline size_t snapshot_writer_memory(const struct snapshot_writer *w) {
    return w->buffered_bytes + w->walk.fill.buf.len + w->apart.fill.buf.len + w->early.buf.len;
}

/* Checksums of blocks, independent of each other: the sum (by exclusive or) of these over all bytes of a file,
 * whatever the order, gives the file's CRC64. `crc` is that of a block alone, `end` the offset behind it. */
uint64_t snapshot_sum_of_block(uint64_t crc, uint64_t end);
uint64_t snapshot_sum_to_crc(uint64_t sum, uint64_t file_bytes);
