/* fanout_clock.c: the trailer of a part's reply. Without keys that have a TTL, it is 20 bytes. */
#include "shards/request/inflight/fanout_clock.h"

#include <stdatomic.h>

enum { CLOCK_TRAILER_BYTES = sizeof(uint32_t) + sizeof(int64_t) + sizeof(uint64_t) };

int64_t fanout_clock_agree(void *agreed_ms, int64_t now_ms) {
    _Atomic int64_t *shared_ms = agreed_ms;
    int64_t first_ms = atomic_load(shared_ms);
    return first_ms == 0 && atomic_compare_exchange_strong(shared_ms, &first_ms, now_ms) ? now_ms : first_ms;
}

ATTR_NOINLINE static void clock_put_expiring(struct exec_part *part, struct buf *reply) {
    buf_put(reply, part->expiring.items, part->expiring.count * sizeof *part->expiring.items);
    DYNARRAY_DEINIT(&part->expiring);
}

ATTR_LINK_INLINE void fanout_clock_append(struct exec_part *part, uint64_t ticks, struct buf *reply) {
    uint32_t count = (uint32_t)part->expiring.count;
    int64_t now_ms = part->now_ms;
    if (part->expiring.items != NULL)
        clock_put_expiring(part, reply);
    char *trailer = buf_room(reply, CLOCK_TRAILER_BYTES);
    buf_commit(reply, CLOCK_TRAILER_BYTES);
    memcpy(trailer, &count, sizeof count);
    memcpy(trailer + sizeof count, &now_ms, sizeof now_ms);
    memcpy(trailer + sizeof count + sizeof now_ms, &ticks, sizeof ticks);
}

ATTR_LINK_INLINE struct fanout_clock fanout_clock_read(struct bytes reply) {
    if (UNLIKELY(reply.len < CLOCK_TRAILER_BYTES))
        return (struct fanout_clock){.text_bytes = reply.len};
    const char *trailer = reply.ptr + reply.len - CLOCK_TRAILER_BYTES;
    uint32_t count;
    int64_t now_ms;
    uint64_t ticks;
    memcpy(&count, trailer, sizeof count);
    memcpy(&now_ms, trailer + sizeof count, sizeof now_ms);
    memcpy(&ticks, trailer + sizeof count + sizeof now_ms, sizeof ticks);
    size_t trailer_bytes = CLOCK_TRAILER_BYTES + count * sizeof(struct exec_expiring_key);
    must(reply.len >= trailer_bytes);
    return (struct fanout_clock){reply.len - trailer_bytes, count, now_ms, ticks};
}

size_t fanout_clock_trailer_bytes(struct bytes reply) {
    return reply.len - fanout_clock_read(reply).text_bytes;
}

static struct exec_expiring_key clock_entry(struct fanout_expiring keys, uint32_t i) {
    struct exec_expiring_key expiring;
    memcpy(&expiring, keys.packed + i * sizeof expiring, sizeof expiring);
    return expiring;
}

bool fanout_clock_is_expired(struct fanout_expiring keys, uint32_t nth, int64_t now_ms) {
    uint32_t from = 0; /* entries are in ascending order of nth */
    uint32_t to = keys.count;
    while (from < to) {
        uint32_t middle = from + (to - from) / 2;
        struct exec_expiring_key expiring = clock_entry(keys, middle);
        if (expiring.nth == nth)
            return expiring.expire_ms <= now_ms;
        if (expiring.nth < nth)
            from = middle + 1;
        else
            to = middle;
    }
    return false;
}

uint32_t fanout_clock_expired_count(struct fanout_expiring keys, int64_t now_ms) {
    uint32_t gone = 0;
    for (uint32_t i = 0; i < keys.count; i++)
        gone += clock_entry(keys, i).expire_ms <= now_ms;
    return gone;
}
