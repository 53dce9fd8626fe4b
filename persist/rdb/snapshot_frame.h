/* snapshot_frame.h: what stands before and behind the blocks of a snapshot file (snapshot_writer.h).
 *
 * The header is written when all else is there: only then it is known which version of the format the values need.
 * Its length is known from the beginning, so the blocks can leave room for it. */
#pragma once

#include "core/base/err.h"
#include "core/io/io.h"
#include "core/rdb/rdb_file_writer.h"

struct snapshot_frame {
    struct buf info;  /* rdb_file_put_info */
    unsigned version; /* of the format */
    uint64_t sum;     /* snapshot_writer.h */
    uint64_t end;     /* of the last block */
    bool is_summing;

    /* Made by snapshot_frame_write. */
    uint64_t bytes; /* size of the file */
    uint64_t crc;   /* the checksum that ends it; 0 without */
};

/* Prepares it; `end` is where the first block goes. */
void snapshot_frame_init(struct snapshot_frame *frame, const struct rdb_file_info *info, bool is_summing);
void snapshot_frame_deinit(struct snapshot_frame *frame);

/* Writes header and end, and syncs the file. May wait for the disk. */
enum err snapshot_frame_write(struct snapshot_frame *frame, struct io_fs *fs, int fd) ATTR_MUST_USE;
