/* rdb_window.c: buffered reading with an incremental checksum.
 *
 *   I1  reader.at and reader.end lie in reader.chunk; `offset` is the chunk's file offset.
 *   I2  The checksum covers exactly the bytes before `checksummed`, so rewinding counts nothing twice.
 *   I3  The reader sees an I/O error as end of file; `fault` distinguishes them.
 *   I4  A chunk to which a string refers is never overwritten. The window moves on to another chunk; usually it
 *       alternates between two.
 *
 * The file is read rather than mapped, like AOF segments. */
#include "core/rdb/rdb_window.h"

#include "core/base/digest/crc64.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"

enum { READ_BYTES = 128 << 10, CHUNK_BYTES = READ_BYTES + RDB_READER_REFILL_BYTES_MAX };

static_assert((size_t)READ_BYTES >= RDB_READER_REFILL_BYTES_MAX, "one read completes any refill");

static struct rdb_chunk *chunk_init(struct rdb_chunk *chunk, size_t cap) {
    if (chunk != NULL)
        *chunk = (struct rdb_chunk){.refs = 1, .cap = cap};
    return chunk;
}

/* True if the chunk can be reused for `bytes`. A chunk that was enlarged for kept bytes is not reused for an ordinary
 * read, so that it gets freed. */
static bool chunk_suits(const struct rdb_chunk *chunk, size_t bytes) {
    return chunk != NULL && chunk->refs == 1 /* I4 */ && bytes <= chunk->cap &&
           (chunk->cap == CHUNK_BYTES || bytes > CHUNK_BYTES);
}

/* Moves the last `used` bytes to the start of a chunk that has room for one more read. */
static bool window_make_room(struct rdb_window *w, size_t used) {
    struct rdb_reader *r = &w->reader;
    size_t bytes = used + READ_BYTES, cap = bytes <= CHUNK_BYTES ? CHUNK_BYTES : bytes + used;
    if (!chunk_suits(r->chunk, bytes)) {
        struct rdb_chunk *next = w->spare;
        if (!chunk_suits(next, bytes)) {
            next = chunk_init(mem_try_alloc_uncounted(sizeof *next + cap), cap);
            if (next == NULL)
                return false;
            rdb_chunk_release(w->spare);
        }
        w->spare = r->chunk;
        r->chunk = next;
    }
    if (r->end - used != r->chunk->data)
        memmove(r->chunk->data, r->end - used, used);
    return true;
}

static void window_refill(struct rdb_reader *r) {
    struct rdb_window *w = CONTAINER_OF(r, struct rdb_window, reader);
    uint64_t at = rdb_window_tell(w);
    size_t kept = w->kept_bytes_max != 0 ? (size_t)(at - w->mark) : 0, used = kept + rdb_reader_left(r);
    size_t wanted = (size_t)MIN_OF(r->unread_bytes, READ_BYTES), got = 0;
    w->has_kept_too_much = kept > w->kept_bytes_max;
    if (w->has_kept_too_much)
        return;
    rdb_window_update_checksum(w);
    if (!window_make_room(w, used)) {
        w->fault = ERR_NOMEM;
        r->unread_bytes = 0;
        return;
    }
    w->offset = at - kept;
    w->fault = w->source.read(w->source.ctx, r->chunk->data + used, wanted, w->offset + used, &got);
    if (w->fault != ERR_OK)
        got = 0; /* I3 */
    r->unread_bytes = got < wanted ? 0 : r->unread_bytes - got;
    r->at = r->chunk->data + kept;
    r->end = r->chunk->data + used + got;
    dcheck(used + got <= r->chunk->cap); /* I1 */
}

void rdb_window_init(struct rdb_window *w, struct rdb_source source) {
    struct rdb_chunk *chunk = chunk_init(mem_alloc_uncounted(sizeof *chunk + CHUNK_BYTES), CHUNK_BYTES);
    *w = (struct rdb_window){.reader = {.chunk = chunk, .refill = window_refill}, .source = source};
    rdb_window_jump(w, 0, RDB_WINDOW_NO_LIMIT);
}

void rdb_window_deinit(struct rdb_window *w) {
    rdb_chunk_release(w->reader.chunk);
    rdb_chunk_release(w->spare);
    *w = (struct rdb_window){.fault = ERR_CLOSED};
}

void rdb_window_jump(struct rdb_window *w, uint64_t from, uint64_t limit) {
    must(from <= limit);
    w->reader.at = w->reader.end = w->reader.chunk->data;
    w->reader.unread_bytes = limit - from;
    w->reader.has_failed = w->reader.is_out_of_memory = false;
    w->offset = w->checksummed = from;
    w->crc = 0;
    w->fault = ERR_OK;
}

void rdb_window_update_checksum(struct rdb_window *w) {
    uint64_t now = rdb_window_tell(w);
    if (now <= w->checksummed) /* I2 */
        return;
    size_t bytes = (size_t)(now - w->checksummed);
    w->crc = crc64_feed(w->crc, w->reader.at - bytes, bytes);
    w->checksummed = now;
}

void rdb_window_skip(struct rdb_window *w, uint64_t bytes) {
    struct rdb_reader *r = &w->reader;
    while (bytes > rdb_reader_left(r)) {
        bytes -= rdb_reader_left(r);
        r->at = r->end;
        if (bytes > r->unread_bytes || !rdb_reader_ensure(r, 1)) {
            rdb_reader_fail(r);
            return;
        }
    }
    r->at += bytes;
}

bool rdb_window_end_keeping(struct rdb_window *w, struct bytes *kept_out) {
    const unsigned char *mark = w->reader.chunk->data + (w->mark - w->offset);
    *kept_out = bytes_of(mark, (size_t)(w->reader.at - mark));
    w->kept_bytes_max = 0;
    if (LIKELY(!w->has_kept_too_much))
        return true;
    w->reader.at = mark;
    w->reader.has_failed = w->has_kept_too_much = false;
    return false;
}
