/* out_queue.h: a connection's FIFO of output blocks; all zero is empty.
 *
 * Using blocks avoids reallocating one ever-growing buffer for a client that does not read. Blocks may
 * reference blobs, each of which is released as soon as it is sent. */
#pragma once

#include "core/base/buf_ref.h"

#include <stdint.h>
#include <sys/uio.h>

/* A position in a block. */
struct out_cursor {
    size_t text;      /* offset in the text */
    size_t ref;       /* index of the next reference */
    size_t ref_bytes; /* offset in that reference */
};

struct out_queue {
    struct buf *ring; /* `cap` entries, a power of two */
    uint32_t cap;
    uint32_t head;            /* the index of the first block */
    uint32_t count;           /* blocks */
    size_t bytes;             /* not yet sent */
    struct out_cursor sent;   /* in the first block */
    bool has_gap;             /* see buf_ref.h; nothing may be sent any more */
    bool is_restricted;       /* by a gap, or else by `withheld_offset`; a flush tests only this */
    uint64_t withheld_offset; /* see conn_withhold.h; it outlasts the blocks */
};

void out_queue_deinit(struct out_queue *queue);

/* Takes the block's contents; *block is empty then. */
void out_queue_push(struct out_queue *queue, struct buf *block);

/* Removes the first block; the caller owns it. It must exist and be wholly unsent. */
struct buf out_queue_pop(struct out_queue *queue);

/* Describes up to `bytes_max` unsent bytes in up to *count pieces. Updates *count and returns the bytes. */
size_t out_queue_peek(const struct out_queue *queue, struct iovec *pieces, size_t *count, size_t bytes_max);

/* Drops `bytes` from the front, and calls out_queue_trim. */
void out_queue_consume(struct out_queue *queue, size_t bytes);

/* Frees the sent part of a block or blob that is mostly sent (io_is_mostly_sent). That moves the rest, so the pieces of
 * out_queue_peek become invalid. A shared blob stays as it is, so call this again while the client does not read. */
void out_queue_trim(struct out_queue *queue);

/* Unsent bytes that are references to blobs. */
size_t out_queue_shared_bytes(const struct out_queue *queue);

/* Memory of the text, plus buf_charged_bytes. */
size_t out_queue_charged_bytes(const struct out_queue *queue);
