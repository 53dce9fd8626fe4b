/* rdb_window.c: buffered reading with an incremental checksum.
 *
 *   I1  reader.at and reader.end lie in the block; `offset` is the block's file offset.
 *   I2  The checksum covers exactly the bytes before `checksummed`, so rewinding counts nothing twice.
 *   I3  The reader sees an I/O error as end of file; `fault` distinguishes them.
 *
 * The file is read rather than mapped, like AOF segments. */
#include "core/rdb/rdb_window.h"

#include "core/base/crc64.h"
#include "core/base/mem.h"

enum { READ_BYTES = 256 << 10, WINDOW_BYTES = 2 * READ_BYTES };

void rdb_window_init(struct rdb_window *w, struct rdb_source source) {
    *w = (struct rdb_window){.source = source};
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
    if (now <= w->checksummed) /* I2 */
        return;
    w->crc = crc64_feed(w->crc, w->block + (w->checksummed - w->offset), (size_t)(now - w->checksummed));
    w->checksummed = now;
}

/* Makes room for one read after `used` bytes, and shrinks a block that had grown for a large record. */
static bool window_resize(struct rdb_window *w, size_t used) {
    size_t needed = used + READ_BYTES;
    size_t cap = needed <= WINDOW_BYTES ? WINDOW_BYTES : needed <= w->cap ? w->cap : 2 * used;
    if (cap == w->cap)
        return true;
    unsigned char *block = mem_try_alloc(cap);
    if (block == NULL)
        return false;
    pace_copy(w->pace, block, w->block, used, false);
    mem_free(w->block);
    w->block = block;
    w->cap = cap;
    return true;
}

void rdb_window_slide(struct rdb_window *w) {
    if (w->fault != ERR_OK || w->reader.has_failed)
        return;
    size_t kept = (size_t)(rdb_window_tell(w) - w->keep), used = kept + rdb_reader_left(&w->reader), got = 0;
    rdb_window_update_checksum(w);
    if (w->keep != w->offset)
        memmove(w->block, w->reader.at - kept, used);
    w->offset = w->keep;
    w->fault = window_resize(w, used)
                   ? w->source.read(w->source.ctx, w->block + used, READ_BYTES, w->offset + used, &got)
                   : ERR_NOMEM;
    if (w->fault != ERR_OK)
        got = 0; /* I3 */
    w->is_last = got < READ_BYTES;
    w->reader.at = w->block + kept;
    w->reader.end = w->block + used + got;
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
