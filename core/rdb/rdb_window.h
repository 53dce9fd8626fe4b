/* rdb_window.h: a sliding read buffer over an RDB file, which computes the CRC64 as it advances.
 *
 * `reader` refills the buffer by itself, so a value of any size is decoded or skipped in constant memory. The source is
 * read once, in order, so it may be a socket unless rdb_window_jump is used. Thread: the owner's. */
#pragma once

#include "core/base/err.h"
#include "core/rdb/rdb_reader.h"

/* Input callback: reads `len` bytes at `offset`, fewer only at end of file. */
struct rdb_source {
    enum err (*read)(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out);
    void *ctx;
};

#define RDB_WINDOW_NO_LIMIT ((uint64_t)INT64_MAX)

struct rdb_window {
    struct rdb_reader reader; /* reads from the current position to the end of the buffer */
    struct rdb_source source;
    uint64_t crc;   /* see rdb_window_update_checksum */
    enum err fault; /* I/O error of the source, or ERR_NOMEM */

    /* Private. */
    struct rdb_chunk *spare; /* the reader's previous chunk, or NULL */
    uint64_t offset;         /* file offset of the reader's chunk */
    uint64_t checksummed;    /* file offset up to which the checksum is computed */
    uint64_t mark;           /* file offset from which bytes are kept, if kept_bytes_max is not 0 */
    size_t kept_bytes_max;
    bool has_kept_too_much;
};

/* Starts at offset 0, without a limit. */
void rdb_window_init(struct rdb_window *w, struct rdb_source source);
void rdb_window_deinit(struct rdb_window *w);

/* Continues at `from`, with a checksum of 0 and no error, and treats `limit` as the end of the file. A limit lets the
 * reader reject a corrupt length before it allocates memory for it. */
void rdb_window_jump(struct rdb_window *w, uint64_t from, uint64_t limit);

/* The offset of the position in the file. */
static inline uint64_t rdb_window_tell(const struct rdb_window *w) {
    return w->offset + (uint64_t)(w->reader.at - w->reader.chunk->data);
}

/* Skips `bytes` bytes; fails the reader if the file is shorter. */
void rdb_window_skip(struct rdb_window *w, uint64_t bytes);

/* Keeps everything that is read from now on contiguous in memory, until rdb_window_end_keeping. The reader fails if
 * that grows far beyond `bytes_max`. */
static inline void rdb_window_begin_keeping(struct rdb_window *w, size_t bytes_max) {
    w->mark = rdb_window_tell(w);
    w->kept_bytes_max = bytes_max;
}

/* Borrows what has been kept, until the next read. Returns false if it was too much: the reader is then back where
 * keeping began, without an error. */
bool rdb_window_end_keeping(struct rdb_window *w, struct bytes *kept_out) ATTR_MUST_USE;

/* Updates the checksum up to the current position. */
void rdb_window_update_checksum(struct rdb_window *w);
