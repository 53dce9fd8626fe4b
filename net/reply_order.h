/* reply_order.h: replies leave a connection in the order of its requests, whichever shard answers first.
 *
 * Every command takes a numbered slot when it is routed. A command that runs at once while nothing older is
 * outstanding writes straight into the connection's output and never has a slot (reply_order_is_idle). Otherwise its
 * reply is filled in later; when the oldest slot is ready, it and all ready ones behind it move to the output.
 *
 * A slot may also be *held*: its reply is known but must not leave before its AOF record is committed.
 * reply_order_fill tells how many such promises are still open; each is settled by one reply_order_settle.
 *
 * What answers no request (messages of channels, invalidations) is *pushed*: it leaves behind the replies that are
 * outstanding, so that it never overtakes one; but a command that waits for a key may wait for ever, and is overtaken.
 *
 * Owner: the connection, on its own shard's thread. Memory: a ring of slots, grown to a power of two, at most the
 * connection's limit of commands in flight; a reply that comes early is copied into its slot. */
#pragma once

#include "core/base/buf.h"

enum { REPLY_SLOT_SMALL = 48, REPLY_SLOT_IN_LARGE = 255 };

/* One cache line. */
struct reply_slot {
    uint32_t open_promises;
    bool is_filled;
    bool is_muted;     /* CLIENT REPLY OFF or SKIP: drop the text */
    bool is_pushed;    /* no command's: holds pushed texts */
    uint8_t small_len; /* REPLY_SLOT_IN_LARGE: the text is in `large` */
    char small[REPLY_SLOT_SMALL];
    struct buf *large; /* NULL until the first long text */
};

_Static_assert(sizeof(struct reply_slot) <= 64, "a slot is a cache line");

struct reply_order {
    uint64_t head; /* oldest slot that has not left */
    uint64_t next; /* number of the next slot */
    struct reply_slot *ring;
    uint32_t cap; /* power of two, or 0 */
    size_t stored_bytes;
};

void reply_order_init(struct reply_order *ro);
void reply_order_deinit(struct reply_order *ro);

/* Frees the ring; nothing may be outstanding. */
void reply_order_trim(struct reply_order *ro);

/* True when nothing is outstanding: a reply may go straight to the output. */
static inline bool reply_order_is_idle(const struct reply_order *ro) {
    return ro->head == ro->next;
}

static inline uint64_t reply_order_outstanding(const struct reply_order *ro) {
    return ro->next - ro->head;
}

/* Slow path of reply_order_open. */
void reply_order_grow(struct reply_order *ro);

/* Takes the next slot and returns its number. */
static inline uint64_t reply_order_open(struct reply_order *ro, bool is_muted) {
    if (UNLIKELY(ro->next - ro->head == ro->cap))
        reply_order_grow(ro);
    uint64_t number = ro->next++;
    struct reply_slot *slot = &ro->ring[number & (ro->cap - 1)];
    dcheck(slot->small_len == 0);
    slot->open_promises = 0;
    slot->is_filled = false;
    slot->is_muted = is_muted;
    slot->is_pushed = false;
    return number;
}

/* Moves every ready slot at the front to `out`. Returns true when that grew. */
bool reply_order_release(struct reply_order *ro, struct buf *out);

/* Copies the reply of slot `number`, which may leave when `promises` settlements have come (0: at once), and moves
 * what is ready to `out`. Returns true when `out` grew. Each slot is filled exactly once. */
bool reply_order_fill(struct reply_order *ro, uint64_t number, struct bytes reply, uint32_t promises,
                      struct buf *out);

/* For a row of replies to one connection: the same without promises, but what is ready behind the slot may stay until
 * reply_order_release, which must follow. */
static inline void reply_order_fill_row(struct reply_order *ro, uint64_t number, struct bytes reply,
                                        struct buf *out) {
    const struct reply_slot *head = &ro->ring[ro->head & (ro->cap - 1)];
    if (head->is_filled || head->small_len != 0)
        reply_order_release(ro, out);
    if (number != ro->head || ro->ring[number & (ro->cap - 1)].is_muted) {
        reply_order_fill(ro, number, reply, 0, out);
        return;
    }
    buf_put_bytes(out, reply);
    ro->head++;
}

/* One promise of slot `number` is kept. Returns true when `out` grew. */
bool reply_order_settle(struct reply_order *ro, uint64_t number, struct buf *out);

/* Replaces the reply of a held slot, which was filled with `reply_bytes` bytes, by a copy of `error`. Only the first
 * call for a slot has an effect. */
void reply_order_replace(struct reply_order *ro, uint64_t number, size_t reply_bytes, struct bytes error);

/* Copies a text that answers no request. before_last: the command that routed the last slot waits for a key, and the
 * text leaves before its reply. Returns true when `out` grew. */
bool reply_order_push(struct reply_order *ro, struct bytes text, bool before_last, struct buf *out);

/* The command of slot `number`, the last that was routed, waits for a key from now on: what was pushed behind it leaves
 * before its reply. Returns true when `out` grew. */
bool reply_order_let_wait(struct reply_order *ro, uint64_t number, struct buf *out);
