/* reply_order.c: the ring of reply slots.
 *   I1  head <= next, next - head <= cap; slot n is ring[n & (cap - 1)].
 *   I2  The head slot, if any, is unfilled or held, except between reply_order_fill_batched and reply_order_release.
 *   I3  stored_bytes is the total data in the slots, for the output buffer limit.
 *   I4  small_len says where a slot's data is; `large` is otherwise empty.
 *   I5  An unfilled slot may contain pushes that precede its reply, unless it is the head.
 *   I6  At most one slot follows the last command's; it contains all later pushes.
 *
 * A reply for the head slot goes straight to the output; only out-of-order and held replies are copied twice. */
#include "net/reply_order.h"

#include "core/base/mem.h"

enum { REPLY_ORDER_FIRST_CAP = 16, REPLY_ORDER_KEEP_BYTES = 1024 };

void reply_order_init(struct reply_order *ro) {
    *ro = (struct reply_order){0};
}

void reply_order_deinit(struct reply_order *ro) {
    for (uint32_t i = 0; i < ro->cap; i++) {
        if (ro->ring[i].large) {
            buf_deinit(ro->ring[i].large);
            mem_free(ro->ring[i].large);
        }
    }
    mem_free(ro->ring);
    reply_order_init(ro);
}

void reply_order_trim(struct reply_order *ro) {
    must(reply_order_is_idle(ro));
    uint64_t next = ro->next;
    reply_order_deinit(ro);
    ro->head = ro->next = next;
}

static struct reply_slot *reply_order_slot(struct reply_order *ro, uint64_t number) {
    dcheck(number >= ro->head && number < ro->next); /* I1 */
    return &ro->ring[number & (ro->cap - 1)];
}

void reply_order_grow(struct reply_order *ro) {
    uint32_t cap = ro->cap ? ro->cap * 2 : REPLY_ORDER_FIRST_CAP;
    struct reply_slot *ring = mem_zalloc(cap * sizeof *ring);
    must(ro->next - ro->head == ro->cap); /* all slots are live, so no buffer leaks */
    for (uint64_t n = ro->head; n < ro->next; n++)
        ring[n & (cap - 1)] = ro->ring[n & (ro->cap - 1)];
    mem_free(ro->ring);
    ro->ring = ring;
    ro->cap = cap;
}

/* Appends to the slot's text. */
static void reply_slot_store(struct reply_slot *slot, struct buf_span span) {
    struct bytes text = span.text;
    if (text.len == 0)
        return;
    if (LIKELY(text.len + slot->small_len <= REPLY_SLOT_SMALL && span.source == NULL)) { /* I4 */
        memcpy(slot->small + slot->small_len, text.ptr, text.len);
        slot->small_len = (uint8_t)(slot->small_len + text.len);
        return;
    }
    if (slot->large == NULL)
        slot->large = mem_zalloc(sizeof *slot->large);
    if (slot->small_len != REPLY_SLOT_IN_LARGE)
        buf_put(slot->large, slot->small, slot->small_len);
    slot->small_len = REPLY_SLOT_IN_LARGE;
    buf_put_span(slot->large, span);
}

/* Moves the slot's text to `out`; returns its length. */
static size_t reply_slot_move(struct reply_slot *slot, struct buf *out) {
    size_t len = slot->small_len;
    if (LIKELY(len != REPLY_SLOT_IN_LARGE)) {
        /* Fixed size, so it is inlined. */
        memcpy(buf_room(out, REPLY_SLOT_SMALL), slot->small, REPLY_SLOT_SMALL);
        buf_commit(out, len);
    } else {
        len = buf_size(slot->large);
        buf_put_span(out, buf_span_all(slot->large));
        buf_clear(slot->large, REPLY_ORDER_KEEP_BYTES);
    }
    slot->small_len = 0;
    return len;
}

bool reply_order_release(struct reply_order *ro, struct buf *out) {
    bool grew = false;
    while (ro->head != ro->next) {
        struct reply_slot *slot = reply_order_slot(ro, ro->head);
        if (slot->pending_commits != 0)
            break;
        size_t len = reply_slot_move(slot, out);
        ro->stored_bytes -= len;
        grew |= len != 0;
        if (!slot->is_filled) /* I5 */
            break;
        ro->head++;
    }
    return grew;
}

bool reply_order_fill(struct reply_order *ro, uint64_t number, struct buf_span reply, uint32_t commits,
                      struct buf *out) {
    struct reply_slot *slot = reply_order_slot(ro, number);
    must(!slot->is_filled);
    slot->is_filled = true;
    slot->pending_commits = commits;
    if (slot->is_muted)
        reply = buf_span_plain(BYTES_NONE);
    if (number == ro->head && commits == 0) {
        buf_put_span(out, reply);
        ro->head++;
        bool grew = reply_order_release(ro, out);
        return grew || reply.text.len != 0;
    }
    reply_slot_store(slot, reply);
    ro->stored_bytes += buf_span_size(reply);
    return false;
}

bool reply_order_commit(struct reply_order *ro, uint64_t number, struct buf *out) {
    struct reply_slot *slot = reply_order_slot(ro, number);
    must(slot->pending_commits > 0);
    slot->pending_commits--;
    return number == ro->head && reply_order_release(ro, out);
}

void reply_order_replace(struct reply_order *ro, uint64_t number, size_t reply_bytes, struct bytes error) {
    struct reply_slot *slot = reply_order_slot(ro, number);
    must(slot->pending_commits > 0);
    if (slot->is_muted)
        return;
    slot->is_muted = true;
    if (slot->small_len == REPLY_SLOT_IN_LARGE) { /* pushed messages before the reply stay (I5) */
        size_t at = slot->large->len - reply_bytes;
        reply_bytes = buf_span_size(buf_span_from(slot->large, at));
        buf_truncate(slot->large, at);
    } else {
        slot->small_len = (uint8_t)(slot->small_len - reply_bytes);
    }
    reply_slot_store(slot, buf_span_plain(error));
    ro->stored_bytes = ro->stored_bytes - reply_bytes + error.len;
}

/* The trailing push slot, or NULL (I6). */
static struct reply_slot *reply_order_pushed(struct reply_order *ro) {
    struct reply_slot *last = reply_order_is_idle(ro) ? NULL : reply_order_slot(ro, ro->next - 1);
    return last && last->is_pushed ? last : NULL;
}

bool reply_order_push(struct reply_order *ro, struct buf_span message, bool before_last, struct buf *out) {
    if (reply_order_is_idle(ro) || (before_last && ro->next - ro->head == 1)) {
        buf_put_span(out, message);
        return message.text.len != 0;
    }
    struct reply_slot *slot = before_last ? reply_order_slot(ro, ro->next - 1) : reply_order_pushed(ro);
    if (!slot) {
        slot = reply_order_slot(ro, reply_order_open(ro, false));
        slot->is_pushed = slot->is_filled = true;
    }
    dcheck(slot->is_pushed != before_last);
    reply_slot_store(slot, message);
    ro->stored_bytes += buf_span_size(message);
    return false;
}

bool reply_order_mark_blocked(struct reply_order *ro, uint64_t number, struct buf *out) {
    struct reply_slot *pushed = reply_order_pushed(ro);
    if (!pushed)
        return false;
    must(number + 2 == ro->next);
    struct buf text;
    buf_init(&text);
    ro->stored_bytes -= reply_slot_move(pushed, &text);
    ro->next--;
    bool grew = reply_order_push(ro, buf_span_all(&text), true, out);
    buf_deinit(&text);
    return grew;
}

size_t reply_order_charged_bytes(const struct reply_order *ro) {
    size_t bytes = ro->cap * sizeof *ro->ring;
    for (uint64_t n = ro->head; n < ro->next; n++) {
        const struct buf *large = ro->ring[n & (ro->cap - 1)].large;
        bytes += large ? large->len + buf_charged_bytes(large) : 0;
    }
    return bytes;
}
