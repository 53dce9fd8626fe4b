/* reply_order.h: restores request order among replies from different shards.
 *
 * A routed command reserves a numbered slot, which is filled when its reply arrives. Ready slots at the head move to
 * the output. A local command needs no slot if nothing is outstanding (reply_order_is_idle).
 *
 * A filled slot can be held until its AOF records are committed: reply_order_fill takes the number of pending
 * commits and reply_order_commit reports each.
 *
 * Pushes (Pub/Sub messages, invalidations) follow all outstanding replies, except that of a blocked command.
 *
 * Owned by the connection. The ring grows in powers of two and is bounded by the limit on commands in flight. All
 * data is RESP-encoded. */
#pragma once

#include "core/base/buf_ref.h"

enum { REPLY_SLOT_SMALL = 48, REPLY_SLOT_IN_LARGE = 255 };

/* One cache line. */
struct reply_slot {
    uint32_t pending_commits;
    bool is_filled;
    bool is_muted;     /* CLIENT REPLY OFF or SKIP: drop the reply */
    bool is_pushed;    /* contains only pushes */
    uint8_t small_len; /* REPLY_SLOT_IN_LARGE: the text is in `large` */
    char small[REPLY_SLOT_SMALL];
    struct buf *large; /* allocated on demand */
};

_Static_assert(sizeof(struct reply_slot) <= 64, "a slot is a cache line");

struct reply_order {
    uint64_t head; /* oldest outstanding slot */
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
    slot->pending_commits = 0;
    slot->is_filled = false;
    slot->is_muted = is_muted;
    slot->is_pushed = false;
    return number;
}

/* Moves every ready slot at the front to `out`. Returns true when that grew. */
bool reply_order_release(struct reply_order *ro, struct buf *out);

/* Copies the reply into slot `number`, held for `commits` calls of reply_order_commit, and moves ready replies to
 * `out`. Returns true if `out` grew. Fill each slot exactly once. */
bool reply_order_fill(struct reply_order *ro, uint64_t number, struct buf_span reply, uint32_t commits,
                      struct buf *out);

/* Like reply_order_fill with no pending commits, for consecutive replies. Call reply_order_release after the batch. */
static inline void reply_order_fill_batched(struct reply_order *ro, uint64_t number, struct bytes reply,
                                            struct buf *out) {
    const struct reply_slot *head = &ro->ring[ro->head & (ro->cap - 1)];
    if (head->is_filled || head->small_len != 0)
        reply_order_release(ro, out);
    if (number != ro->head || ro->ring[number & (ro->cap - 1)].is_muted) {
        reply_order_fill(ro, number, buf_span_plain(reply), 0, out);
        return;
    }
    buf_put_bytes(out, reply);
    ro->head++;
}

/* Reports one AOF commit for slot `number`. Returns true if `out` grew. */
bool reply_order_commit(struct reply_order *ro, uint64_t number, struct buf *out);

/* Replaces the reply of a held slot, which was filled with `reply_bytes` of text, by a copy of `error`. Only the first
 * call for a slot has an effect. */
void reply_order_replace(struct reply_order *ro, uint64_t number, size_t reply_bytes, struct bytes error);

/* Copies a push message. before_last: the last command is blocked, so the push precedes its reply. Returns true if
 * `out` grew. */
bool reply_order_push(struct reply_order *ro, struct buf_span message, bool before_last, struct buf *out);

/* The last routed command, in slot `number`, has blocked: moves later pushes ahead of its reply. Returns true if
 * `out` grew. */
bool reply_order_mark_blocked(struct reply_order *ro, uint64_t number, struct buf *out);

/* Memory of the ring and the stored text, plus buf_charged_bytes. */
size_t reply_order_charged_bytes(const struct reply_order *ro);
