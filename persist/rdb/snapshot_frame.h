/* snapshot_frame.h: the RDB header and trailer around the blocks of a snapshot (snapshot_writer.h).
 *
 * The header is written last, because the RDB version depends on the values saved. Its length is known in advance,
 * so the blocks start after it. Owner: one thread at a time. */
#pragma once

#include "core/base/err.h"
#include "core/io/atomic_file.h"
#include "core/rdb/rdb_file_writer.h"

struct snapshot_writer;

struct snapshot_frame {
    struct buf info;      /* AUX fields, from rdb_file_put_info */
    struct buf late_info; /* AUX fields and function libraries that are known only after the start */
    struct buf index;     /* the sections of all writers (rdb_index.h) */
    unsigned version;     /* RDB version */
    uint64_t sum;         /* XOR of snapshot_sum_of_block over all blocks */
    uint64_t end;         /* end offset of the last block */
    bool has_checksum;

    /* Set by snapshot_frame_write. */
    uint64_t bytes; /* size of the file */
    uint64_t crc;   /* checksum in the trailer; 0 if disabled */
};

/* Sets frame->end to the offset of the first block. */
void snapshot_frame_init(struct snapshot_frame *frame, const struct rdb_file_info *info, bool has_checksum);
void snapshot_frame_deinit(struct snapshot_frame *frame);

/* Adds the checksum, version and index section of a writer whose blocks have all been submitted. */
void snapshot_frame_add_writer(struct snapshot_frame *frame, const struct snapshot_writer *writer);

/* For a stream, instead of snapshot_frame_write: append the header, then the trailer. Call each once. */
void snapshot_frame_put_header(struct snapshot_frame *frame, struct buf *out);
void snapshot_frame_put_trailer(struct snapshot_frame *frame, struct buf *out);

/* Writes header and trailer and fsyncs the file, which must be open for reading too. Blocks. ERR_TRUNCATED: another
 * program has emptied the file since its first block was written. */
enum err snapshot_frame_write(struct snapshot_frame *frame, struct io_fs *fs, int fd) ATTR_MUST_USE;

/* Like snapshot_frame_write, but neither fsyncs nor reads the file. */
enum err snapshot_frame_write_unsynced(struct snapshot_frame *frame, struct io_fs *fs, int fd) ATTR_MUST_USE;

/* Like snapshot_frame_write, for a file that the caller then passes to atomic_file_commit. */
enum err snapshot_frame_write_atomic(struct snapshot_frame *frame, struct atomic_file *file) ATTR_MUST_USE;
