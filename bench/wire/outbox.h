/* outbox.h: batches output into at most one send per connection and event loop iteration.
 *
 * All connections write to one arena, which is reused in every iteration and so stays in the CPU cache. A complete
 * send produces no event. After a short send, the remainder is copied and sent before any later output.
 *
 * Call order: outbox_reserve and outbox_commit (repeatedly), outbox_flush, ring_enter, outbox_settle. The owner
 * passes RING_SEND_REST events to outbox_rest_sent and ignores RING_SEND events, which outbox_settle handles. */
#pragma once

#include "bench/wire/ring.h"
#include "core/base/dynarray.h"

enum {
    OUTBOX_SOFT_BYTES = 512 << 10, /* flush once this much is buffered */
};

/* A connection's sending side. Zero-initialise, then set fd, gen and id. */
struct out_conn {
    int fd;
    uint32_t gen;
    uint32_t id;
    bool is_dirty;  /* has bytes in the arena in this iteration */
    bool is_failed; /* a send failed: the connection is to be closed */
    size_t start;   /* of its bytes in the arena */
    size_t len;
    char *rest; /* in flight, to be sent completely */
    size_t rest_len;
    char *queued; /* follows `rest` */
    size_t queued_len;
};

struct outbox {
    char *arena;
    size_t used;
    uint32_t seen_tail; /* events up to here have been inspected for short sends */
    struct DYNARRAY(struct out_conn *) dirty;
    struct out_conn *(*conn_find)(void *owner, uint32_t gen, uint32_t id); /* NULL when it is gone */
    void *owner;
};

void outbox_init(struct outbox *o, void *owner, struct out_conn *(*conn_find)(void *, uint32_t, uint32_t));
void outbox_deinit(struct outbox *o);

/* Returns space for `bytes` more bytes of output on `c`. Valid until the next reserve. */
char *outbox_reserve(struct outbox *o, struct out_conn *c, size_t bytes);
void outbox_commit(struct outbox *o, struct out_conn *c, size_t bytes);

static inline bool outbox_is_full(const struct outbox *o) {
    return o->used >= OUTBOX_SOFT_BYTES;
}

/* Prepares the iteration's sends. */
void outbox_flush(struct outbox *o, struct ring *r);

/* After ring_enter: requeues short sends, then empties the arena. */
void outbox_settle(struct outbox *o, struct ring *r);

/* Handles a RING_SEND_REST event of `c` with result `res`. */
void outbox_rest_sent(struct outbox *o, struct ring *r, struct out_conn *c, int32_t res);

/* Discards the pending output of `c`. The caller closes the descriptor. */
void outbox_conn_deinit(struct outbox *o, struct out_conn *c);
