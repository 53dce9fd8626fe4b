/* reply_order.c: the ring of reply positions.
 *
 *   I1  head <= next, next - head <= cap; entry n is ring[n & (cap - 1)].
 *   I2  The head entry, if any, is unfilled or held, except while a reply_order_release is due.
 *   I3  stored_bytes is the total data in the entries, for the output buffer limit.
 *   I4  small_len says where an entry's data is; large->text is otherwise empty.
 *   I5  An unfilled entry may contain pushes that precede its reply, unless it is the head.
 *   I6  At most one entry follows the last command's; it contains all later pushes of other clients.
 *   I7  An entry that is not open has no pending_commits, except those that reply_order_hold has given to the next.
 *
 * A reply for the head entry goes straight to the output; only out-of-order and held replies are copied twice. */
#include "net/reply_order.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

enum { REPLY_ORDER_FIRST_CAP = 16, REPLY_ORDER_KEEP_BYTES = 1024, REPLY_ORDER_HOLDS_MAX = INT16_MAX };

void reply_order_init(struct reply_order *ro) {
    *ro = (struct reply_order){0};
}

void reply_order_deinit(struct reply_order *ro) {
    for (uint32_t i = 0; i < ro->cap; i++) {
        if (ro->ring[i].large) {
            buf_deinit(&ro->ring[i].large->text);
            buf_deinit(&ro->ring[i].large->after);
            mem_free(ro->ring[i].large);
        }
    }
    mem_free(ro->ring);
    reply_order_init(ro);
}

void reply_order_trim(struct reply_order *ro) {
    must(reply_order_is_idle(ro));
    if (ro->cap != 0 && ro->ring[ro->next & (ro->cap - 1)].pending_commits != 0) /* I7: it is still needed */
        return;
    uint64_t next = ro->next;
    reply_order_deinit(ro);
    ro->head = ro->next = next;
}

static struct reply_entry *reply_order_entry(struct reply_order *ro, uint64_t position) {
    dcheck(position >= ro->head && position < ro->next); /* I1 */
    return &ro->ring[position & (ro->cap - 1)];
}

void reply_order_grow(struct reply_order *ro) {
    uint32_t cap = ro->cap ? ro->cap * 2 : REPLY_ORDER_FIRST_CAP;
    struct reply_entry *ring = mem_zalloc_uncounted(cap * sizeof *ring);
    must(ro->next - ro->head == ro->cap); /* all entries are live, so no buffer leaks */
    for (uint64_t n = ro->head; n < ro->next; n++)
        ring[n & (cap - 1)] = ro->ring[n & (ro->cap - 1)];
    mem_free(ro->ring);
    ro->ring = ring;
    ro->cap = cap;
}

static struct reply_overflow *reply_entry_overflow(struct reply_entry *entry) {
    if (entry->large == NULL)
        entry->large = mem_zalloc_uncounted(sizeof *entry->large);
    return entry->large;
}

/* Appends to the entry's text. */
static void reply_entry_store(struct reply_entry *entry, struct buf_span span) {
    struct bytes text = span.text;
    if (text.len == 0)
        return;
    if (LIKELY(text.len + entry->small_len <= REPLY_ENTRY_SMALL && span.source == NULL)) { /* I4 */
        memcpy(entry->small + entry->small_len, text.ptr, text.len);
        entry->small_len = (uint8_t)(entry->small_len + text.len);
        return;
    }
    struct buf *large = &reply_entry_overflow(entry)->text;
    if (entry->small_len != REPLY_ENTRY_IN_LARGE)
        buf_put(large, entry->small, entry->small_len);
    entry->small_len = REPLY_ENTRY_IN_LARGE;
    buf_put_span(large, span);
}

/* Appends the text of `from` to `to` and empties it; returns its length. */
static size_t reply_move_all(struct buf *from, struct buf *to) {
    size_t len = buf_size(from);
    buf_put_span(to, buf_span_all(from));
    buf_clear(from, REPLY_ORDER_KEEP_BYTES);
    return len;
}

/* Moves the pushes that follow the entry's reply to `out`; returns their length. */
static size_t reply_entry_move_after(struct reply_entry *entry, struct buf *out) {
    entry->has_after = false;
    return reply_move_all(&entry->large->after, out);
}

/* Moves the entry's text to `out`; returns its length. */
static size_t reply_entry_move(struct reply_entry *entry, struct buf *out) {
    size_t len = entry->small_len;
    if (LIKELY(len != REPLY_ENTRY_IN_LARGE)) {
        /* Copying a fixed size lets the compiler inline memcpy. */
        memcpy(buf_room(out, REPLY_ENTRY_SMALL), entry->small, REPLY_ENTRY_SMALL);
        buf_commit(out, len);
    } else {
        len = reply_move_all(&entry->large->text, out);
    }
    entry->small_len = 0;
    return len;
}

bool reply_order_release(struct reply_order *ro, struct buf *out) {
    bool grew = false;
    while (ro->head != ro->next) {
        struct reply_entry *entry = reply_order_entry(ro, ro->head);
        if (entry->is_filled ? entry->pending_commits != 0 : entry->small_len == 0)
            break;
        size_t len = reply_entry_move(entry, out);
        if (UNLIKELY(entry->has_after) && entry->is_filled)
            len += reply_entry_move_after(entry, out);
        ro->stored_bytes -= len;
        grew |= len != 0;
        if (!entry->is_filled) /* I5 */
            break;
        ro->head++;
    }
    return grew;
}

bool reply_order_fill(struct reply_order *ro, uint64_t position, struct buf_span reply, uint32_t commits,
                      struct buf *out) {
    struct reply_entry *entry = reply_order_entry(ro, position);
    must(!entry->is_filled);
    entry->is_filled = true;
    entry->pending_commits += (uint16_t)commits;
    if (entry->is_muted)
        reply = buf_span_plain(BYTES_NONE);
    if (position == ro->head && entry->pending_commits == 0) {
        buf_put_span(out, reply);
        ro->head += !entry->has_after; /* with pushes after the reply, reply_order_release advances `head` */
        bool grew = reply_order_release(ro, out);
        return grew || reply.text.len != 0;
    }
    reply_entry_store(entry, reply);
    ro->stored_bytes += buf_span_size(reply);
    return false;
}

bool reply_order_hold(struct reply_order *ro, uint64_t position) {
    if (position < ro->head || position >= ro->next + ro->is_holding)
        return false;
    if (position == ro->next && ro->next - ro->head == ro->cap)
        reply_order_grow(ro);
    if (position == ro->next && ro->held == NULL)
        ro->held = mem_zalloc(sizeof *ro->held);
    struct reply_entry *entry = &ro->ring[position & (ro->cap - 1)];
    if (entry->pending_commits >= REPLY_ORDER_HOLDS_MAX)
        return false;
    entry->pending_commits++;
    return true;
}

void reply_order_commit(struct reply_order *ro, uint64_t position) {
    dcheck(position >= ro->head && position <= ro->next); /* I7: it may not be open yet */
    struct reply_entry *entry = &ro->ring[position & (ro->cap - 1)];
    must(entry->pending_commits > 0);
    entry->pending_commits--;
}

bool reply_order_extend(struct reply_order *ro, uint64_t position, struct bytes reply) {
    struct reply_entry *entry = reply_order_entry(ro, position);
    if (position + 1 != ro->next || ro->held != NULL || entry->pending_commits != 1 || entry->is_muted ||
        entry->has_after)
        return false;
    if (entry->small_len == REPLY_ENTRY_IN_LARGE)
        buf_put_bytes(&entry->large->text, reply);
    else
        reply_entry_store(entry, buf_span_plain(reply));
    ro->stored_bytes += reply.len;
    return true;
}

bool reply_order_replace(struct reply_order *ro, uint64_t position, size_t reply_bytes, uint32_t count,
                         struct bytes error) {
    struct reply_entry *entry = reply_order_entry(ro, position);
    must(entry->pending_commits > 0);
    if (entry->is_muted)
        return false;
    entry->is_muted = true;
    if (entry->small_len == REPLY_ENTRY_IN_LARGE) { /* pushed messages before the reply stay (I5) */
        struct buf *text = &entry->large->text;
        size_t at = text->len - reply_bytes;
        reply_bytes = buf_span_size(buf_span_from(text, at));
        buf_truncate(text, at);
    } else {
        entry->small_len = (uint8_t)(entry->small_len - reply_bytes);
    }
    for (uint32_t i = 0; i < count; i++)
        reply_entry_store(entry, buf_span_plain(error));
    ro->stored_bytes = ro->stored_bytes - reply_bytes + count * error.len;
    return true;
}

/* The trailing push entry, or NULL (I6). */
static struct reply_entry *reply_order_pushed(struct reply_order *ro) {
    struct reply_entry *last = reply_order_is_idle(ro) ? NULL : reply_order_entry(ro, ro->next - 1);
    return last && last->is_pushed ? last : NULL;
}

bool reply_order_push(struct reply_order *ro, struct buf_span message, bool before_last, struct buf *out) {
    if (reply_order_is_idle(ro) || (before_last && ro->next - ro->head == 1)) {
        buf_put_span(out, message);
        return message.text.len != 0;
    }
    struct reply_entry *entry = before_last ? reply_order_entry(ro, ro->next - 1) : reply_order_pushed(ro);
    if (!entry) {
        entry = reply_order_entry(ro, reply_order_open(ro, false));
        entry->is_pushed = entry->is_filled = true;
    }
    dcheck(entry->is_pushed != before_last);
    reply_entry_store(entry, message);
    ro->stored_bytes += buf_span_size(message);
    return false;
}

bool reply_order_push_after(struct reply_order *ro, uint64_t position, struct buf_span message) {
    if (position < ro->head || position >= ro->next || position + 1 < ro->fence)
        return false;
    struct reply_entry *entry = reply_order_entry(ro, position);
    if (entry->is_pushed)
        return false;
    buf_put_span(&reply_entry_overflow(entry)->after, message);
    entry->has_after = true;
    ro->stored_bytes += buf_span_size(message);
    return true;
}

bool reply_order_mark_blocked(struct reply_order *ro, uint64_t position, struct buf *out) {
    if (position == ro->next) /* the command is still running, so every stored push precedes it */
        return false;
    struct reply_entry *blocked = reply_order_entry(ro, position);
    struct reply_entry *pushed = reply_order_pushed(ro);
    must(position + 1 + (pushed != NULL) == ro->next);
    struct buf text;
    buf_init(&text);
    if (blocked->has_after)
        ro->stored_bytes -= reply_entry_move_after(blocked, &text);
    if (pushed != NULL) {
        ro->stored_bytes -= reply_entry_move(pushed, &text);
        ro->next--;
        ro->fence = MIN_OF(ro->fence, ro->next);
    }
    bool grew = text.len != 0 && reply_order_push(ro, buf_span_all(&text), true, out);
    buf_deinit(&text);
    return grew;
}

size_t reply_order_charged_bytes(const struct reply_order *ro) {
    size_t bytes = ro->cap * sizeof *ro->ring;
    for (uint64_t n = ro->head; n < ro->next; n++) {
        const struct reply_overflow *large = ro->ring[n & (ro->cap - 1)].large;
        if (large != NULL)
            bytes += large->text.len + buf_charged_bytes(&large->text) + large->after.len +
                     buf_charged_bytes(&large->after);
    }
    return bytes;
}
