/* reply_order.h: restores request order among replies from different shards.
 *
 * A routed command reserves a numbered entry, its *reply position*, which is filled when its reply arrives. Ready
 * entries at the head move to the output. A local command needs no entry if nothing is outstanding
 * (reply_order_is_idle).
 *
 * A filled entry can be *held* until its effects are committed: reply_order_fill takes the number of pending commits,
 * and reply_order_commit reports each. reply_order_hold adds one. Here nothing can leave until position 7 is filled,
 * and position 9 must then still wait for its commit:
 *
 *   position    7 (head)    8           9               10 (next)
 *   command     GET a       GET b       SET c 1
 *   entry       empty       filled      filled, held
 *
 * Pushes (Pub/Sub messages, some invalidations) follow all outstanding replies, except that of a blocked command. A
 * push that the connection's own command has caused directly follows that command's reply, as in Redis. It does not if
 * it would then overtake another client's Pub/Sub message, or an earlier push of its own connection that had to wait.
 *
 * The connection owns the struct. The ring grows in powers of two and is bounded by the limit on commands in flight.
 * All data is RESP-encoded. */
#pragma once

#include "core/base/buf_ref.h"

enum { REPLY_ENTRY_SMALL = 48, REPLY_ENTRY_IN_LARGE = 255 };

/* What does not fit into an entry. */
struct reply_overflow {
    struct buf text;
    struct buf after; /* pushes that follow the reply */
};

/* One reply position. It fits into a cache line. */
struct reply_entry {
    uint16_t pending_commits; /* commits and other holds that the reply waits for */
    bool is_filled;
    bool is_muted;     /* CLIENT REPLY OFF or SKIP: drop the reply */
    bool has_after;    /* large->after is not empty */
    bool is_pushed;    /* the entry contains only pushes, and belongs to no command */
    uint8_t small_len; /* REPLY_ENTRY_IN_LARGE: the text is in `large` */
    char small[REPLY_ENTRY_SMALL];
    struct reply_overflow *large; /* allocated on demand */
};

static_assert(sizeof(struct reply_entry) <= 64, "an entry is a cache line");

struct reply_order {
    uint64_t head; /* oldest outstanding entry */
    uint64_t next; /* number of the next entry */
    struct reply_entry *ring;
    uint32_t cap;        /* power of two, or 0 */
    bool is_holding;     /* a command is writing its reply: pushes go to `held` */
    size_t stored_bytes; /* the data in all entries */
    uint64_t fence;      /* `next` at the last reply_order_fence */
    struct buf *held;    /* the pushes buffered while is_holding; NULL: none */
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

/* True if the reply in this outstanding position has arrived. */
static inline bool reply_order_is_filled(const struct reply_order *ro, uint64_t position) {
    return ro->ring[position & (ro->cap - 1)].is_filled;
}

/* True if the reply in this outstanding position will be dropped. */
static inline bool reply_order_is_muted(const struct reply_order *ro, uint64_t position) {
    return ro->ring[position & (ro->cap - 1)].is_muted;
}

/* Slow path of reply_order_open. */
void reply_order_grow(struct reply_order *ro);

/* Takes the next entry and returns its number. */
static inline uint64_t reply_order_open(struct reply_order *ro, bool is_muted) {
    if (UNLIKELY(ro->next - ro->head == ro->cap))
        reply_order_grow(ro);
    uint64_t position = ro->next++;
    struct reply_entry *entry = &ro->ring[position & (ro->cap - 1)];
    dcheck(entry->small_len == 0);
    entry->is_filled = false;
    entry->is_muted = is_muted;
    entry->has_after = false;
    entry->is_pushed = false;
    return position;
}

/* Moves every ready entry at the front to `out`. Returns true when that grew. */
bool reply_order_release(struct reply_order *ro, struct buf *out);

/* Copies the reply into `position`, held for `commits` calls of reply_order_commit, and moves ready replies to
 * `out`. Returns true if `out` grew. Fill each entry exactly once. */
bool reply_order_fill(struct reply_order *ro, uint64_t position, struct buf_span reply, uint32_t commits,
                      struct buf *out);

/* Like reply_order_fill with no pending commits, for consecutive replies. Call reply_order_release after the batch. */
static inline void reply_order_fill_batched(struct reply_order *ro, uint64_t position, struct bytes reply,
                                            struct buf *out) {
    const struct reply_entry *head = &ro->ring[ro->head & (ro->cap - 1)];
    if (head->is_filled || head->small_len != 0)
        reply_order_release(ro, out);
    const struct reply_entry *entry = &ro->ring[position & (ro->cap - 1)];
    if (position != ro->head || entry->pending_commits != 0 || entry->is_muted || entry->has_after) {
        reply_order_fill(ro, position, buf_span_plain(reply), 0, out);
        return;
    }
    buf_put_bytes(out, reply);
    ro->head++;
}

/* Holds the reply in `position` for one more call of reply_order_commit. It may be that of the command that is writing
 * its reply (is_holding). `held` is then set, which tells the caller of that command to open the position. Returns
 * false, and does nothing, if the reply has left or has tens of thousands of holds. */
bool reply_order_hold(struct reply_order *ro, uint64_t position) ATTR_MUST_USE;

/* Reports one commit for `position`. Call reply_order_release after the last of a series. */
void reply_order_commit(struct reply_order *ro, uint64_t position);

/* Copies the reply to one more command into the held entry `position`, so that both leave together. Returns false, and
 * does nothing, unless it is the last entry, waits for one commit, and no push follows it. */
bool reply_order_extend(struct reply_order *ro, uint64_t position, struct bytes reply) ATTR_MUST_USE;

/* Replaces the `count` replies of a held entry, which have `reply_bytes` of text, by copies of `error`. Only the first
 * call for an entry has an effect, and none if it is muted; returns whether this one had. */
bool reply_order_replace(struct reply_order *ro, uint64_t position, size_t reply_bytes, uint32_t count,
                         struct bytes error);

/* Copies a push message. With `before_last`, the last command is blocked, and the push precedes its reply. Returns true
 * if `out` grew. */
bool reply_order_push(struct reply_order *ro, struct buf_span message, bool before_last, struct buf *out);

/* Copies a push message that the command in `position` has caused, to follow its reply. Returns false, and does
 * nothing, if that reply has left or the push would overtake those before a reply_order_fence. */
bool reply_order_push_after(struct reply_order *ro, uint64_t position, struct buf_span message) ATTR_MUST_USE;

/* Keeps later calls of reply_order_push_after from overtaking the pushes that have been stored so far. */
static inline void reply_order_fence(struct reply_order *ro) {
    ro->fence = ro->next;
}

/* The last routed command, in `position`, has blocked: moves later pushes ahead of its reply. The position
 * need not be open yet. Returns true if `out` grew. */
bool reply_order_mark_blocked(struct reply_order *ro, uint64_t position, struct buf *out);

/* Memory of the ring and the stored text, plus buf_charged_bytes. */
size_t reply_order_charged_bytes(const struct reply_order *ro);
