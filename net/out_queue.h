/* out_queue.h: a connection's FIFO of output blocks; all zero is empty.
 *
 * Using blocks avoids reallocating one ever-growing buffer for a client that does not read. */
#pragma once

#include "core/base/buf.h"

#include <stdint.h>

struct out_queue {
    struct buf *ring; /* `cap` entries, a power of two */
    uint32_t cap;
    uint32_t head;
    uint32_t count;
    size_t bytes; /* total of all blocks */
};

void out_queue_deinit(struct out_queue *queue);

/* Takes the block's contents; *block is empty then. */
void out_queue_push(struct out_queue *queue, struct buf *block);

/* Removes the first block; the caller owns it. The queue must not be empty. */
struct buf out_queue_pop(struct out_queue *queue);
