/* rdb_window.h: a sliding read buffer over an RDB file, which computes the CRC64 as it advances.
 *
 * Call rdb_window_ensure before decoding a small field with `reader`. The source is read once, in order, so it
 * may be a socket. The buffer grows to hold everything from `keep` on. Views are valid until the next call.
 * Thread: the owner's. */
#pragma once

#include "core/base/err.h"
#include "core/rdb/rdb_reader.h"

/* Input callback: reads `len` bytes at `offset`, fewer only at end of file. */
struct rdb_source {
    enum err (*read)(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out);
    void *ctx;
};

struct rdb_window {
    struct rdb_reader reader; /* from the position to the window's end */
    struct rdb_source source;
    struct pace *pace; /* optional; for growing the buffer and for decoding values */
    uint64_t keep;     /* offset of the oldest byte that the owner still needs; at most the position */
    uint64_t crc;      /* see rdb_window_update_checksum */
    enum err fault;    /* I/O error of the source, or ERR_NOMEM */
    bool is_last;      /* the window reaches end of file */

    /* Private. */
    unsigned char *block;
    size_t cap;
    uint64_t offset;      /* file offset of the block */
    uint64_t checksummed; /* file offset up to which the checksum is computed */
};

/* Starts at offset 0. */
void rdb_window_init(struct rdb_window *w, struct rdb_source source);
void rdb_window_deinit(struct rdb_window *w);

/* The offset of the position in the file. */
static inline uint64_t rdb_window_tell(const struct rdb_window *w) {
    return w->offset + (uint64_t)(w->reader.at - w->block);
}

enum { RDB_WINDOW_ENSURE_BYTES = 64 };

/* Slow path of rdb_window_ensure. */
void rdb_window_slide(struct rdb_window *w);

/* Brings the next RDB_WINDOW_ENSURE_BYTES bytes into the window, or all that the file still has. */
static inline void rdb_window_ensure(struct rdb_window *w) {
    if (UNLIKELY(rdb_reader_left(&w->reader) < RDB_WINDOW_ENSURE_BYTES) && !w->is_last)
        rdb_window_slide(w);
}

/* Skips `bytes` bytes; fails the reader if the file is shorter. */
void rdb_window_skip(struct rdb_window *w, uint64_t bytes);

/* Moves to an offset that has been reached before and is not below `keep`. Clears the reader's error. */
static inline void rdb_window_seek(struct rdb_window *w, uint64_t offset) {
    w->reader.at = w->block + (offset - w->offset);
    w->reader.has_failed = false;
}

/* Updates the checksum up to the current position. */
void rdb_window_update_checksum(struct rdb_window *w);
