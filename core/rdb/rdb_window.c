/* rdb_window.c: buffered reading with an incremental checksum.
 *
 *   I1  reader.at and reader.end lie in the block; `offset` is the block's file offset.
 *   I2  The checksum covers exactly the bytes of its range before `checksummed`, so rewinding counts nothing twice.
 *   I3  The reader sees an I/O error as end of file; `fault` distinguishes them.
 *
 * The file is read rather than mapped, like AOF segments. */
#include "core/rdb/rdb_window.h"

#include "core/base/crc64.h"
#include "core/base/mem.h"

enum { WINDOW_BYTES = 256 << 10 };

void rdb_window_init(struct rdb_window *w, struct rdb_source source) {
    *w = (struct rdb_window){.source = source, .sum = {.to = UINT64_MAX}};
    w->cap = WINDOW_BYTES;
    w->block = mem_alloc(w->cap);
    rdb_reader_init(&w->reader, bytes_of(w->block, 0));
}

void rdb_window_deinit(struct rdb_window *w) {
    mem_free(w->block);
    *w = (struct rdb_window){.fault = ERR_CLOSED};
}

void rdb_window_update_checksum(struct rdb_window *w) {
    uint64_t now = rdb_window_tell(w);
    uint64_t from = w->checksummed > w->sum.from ? w->checksummed : w->sum.from;
    uint64_t to = now < w->sum.to ? now : w->sum.to;
    if (from < to)
        w->sum.crc = crc64_feed(w->sum.crc, w->block + (from - w->offset), (size_t)(to - from));
    if (now > w->checksummed)
        w->checksummed = now; /* I2 */
}

/* Fills the rest of the block. */
static void window_fill(struct rdb_window *w, size_t have) {
    size_t got = 0;
    enum err e = w->source.read(w->source.ctx, w->block + have, w->cap - have, w->offset + have, &got);
    if (e != ERR_OK) {
        w->fault = e; /* I3 */
        got = 0;
    }
    w->is_last = got < w->cap - have;
    w->reader.end = w->block + have + got;
}

void rdb_window_slide(struct rdb_window *w) {
    size_t left = rdb_reader_left(&w->reader);
    unsigned char *block = w->block;
    if (w->fault != ERR_OK || w->reader.has_failed)
        return;
    rdb_window_update_checksum(w);
    w->offset = rdb_window_tell(w);
    if (w->cap > WINDOW_BYTES && left < WINDOW_BYTES) { /* it had grown for one large value */
        w->cap = WINDOW_BYTES;
        w->block = mem_alloc(w->cap);
    }
    memmove(w->block, w->reader.at, left);
    if (w->block != block)
        mem_free(block);
    w->reader.at = w->block;
    window_fill(w, left);
}

void rdb_window_skip(struct rdb_window *w, uint64_t bytes) {
    while (bytes > rdb_reader_left(&w->reader)) {
        if (w->is_last || w->reader.has_failed) {
            rdb_reader_fail(&w->reader);
            return;
        }
        bytes -= rdb_reader_left(&w->reader);
        w->reader.at = w->reader.end;
        rdb_window_slide(w);
    }
    w->reader.at += bytes;
}

bool rdb_window_load_range(struct rdb_window *w, uint64_t offset, uint64_t end) {
    must(offset <= end && end <= rdb_window_tell(w));
    if (offset >= w->offset) {
        w->reader.at = w->block + (offset - w->offset);
        return true;
    }
    rdb_window_update_checksum(w);
    if (end - offset > w->cap) {
        unsigned char *block = mem_try_alloc((size_t)(end - offset));
        if (block == NULL)
            return false;
        mem_free(w->block);
        w->block = block;
        w->cap = (size_t)(end - offset);
    }
    w->offset = offset;
    w->reader = (struct rdb_reader){w->block, w->block, false};
    window_fill(w, 0);
    return rdb_reader_left(&w->reader) >= end - offset;
}

void rdb_window_rewind(struct rdb_window *w, const unsigned char *at) {
    must(at >= w->block && at <= w->reader.end);
    w->reader.at = at;
    w->reader.has_failed = false;
}
