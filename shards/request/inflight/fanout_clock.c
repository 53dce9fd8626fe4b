/* fanout_clock.c: the trailer of a part's reply. Without keys that have a TTL, it is 20 bytes. */
#include "shards/request/inflight/fanout_clock.h"

enum { CLOCK_TRAILER_BYTES = sizeof(uint32_t) + sizeof(int64_t) + sizeof(uint64_t) };

void fanout_clock_append(struct exec_part *part, int64_t now_ms, uint64_t ticks, struct buf *reply) {
    uint32_t count = (uint32_t)part->expiring.count;
    if (part->expiring.items != NULL) {
        buf_put(reply, part->expiring.items, count * sizeof *part->expiring.items);
        DYNARRAY_DEINIT(&part->expiring);
    }
    char *trailer = buf_room(reply, CLOCK_TRAILER_BYTES);
    memcpy(trailer, &count, sizeof count);
    memcpy(trailer + sizeof count, &now_ms, sizeof now_ms);
    memcpy(trailer + sizeof count + sizeof now_ms, &ticks, sizeof ticks);
    buf_commit(reply, CLOCK_TRAILER_BYTES);
}

uint64_t fanout_clock_ticks(struct bytes reply) {
    uint64_t ticks = 0;
    if (reply.len >= CLOCK_TRAILER_BYTES)
        memcpy(&ticks, reply.ptr + reply.len - sizeof ticks, sizeof ticks);
    return ticks;
}

struct bytes fanout_clock_split(struct bytes reply, struct fanout_clock *clock) {
    must(reply.len >= CLOCK_TRAILER_BYTES);
    const char *trailer = reply.ptr + reply.len - CLOCK_TRAILER_BYTES;
    memcpy(&clock->expiring_count, trailer, sizeof clock->expiring_count);
    memcpy(&clock->now_ms, trailer + sizeof clock->expiring_count, sizeof clock->now_ms);
    size_t expiring_bytes = clock->expiring_count * sizeof(struct exec_expiring_key);
    must(reply.len >= CLOCK_TRAILER_BYTES + expiring_bytes);
    clock->expiring = trailer - expiring_bytes;
    return bytes_of(reply.ptr, reply.len - CLOCK_TRAILER_BYTES - expiring_bytes);
}

size_t fanout_clock_trailer_bytes(struct bytes reply) {
    struct fanout_clock clock;
    return reply.len < CLOCK_TRAILER_BYTES ? 0 : reply.len - fanout_clock_split(reply, &clock).len;
}

static struct exec_expiring_key clock_entry(const struct fanout_clock *clock, uint32_t i) {
    struct exec_expiring_key expiring;
    memcpy(&expiring, clock->expiring + i * sizeof expiring, sizeof expiring);
    return expiring;
}

bool fanout_clock_is_expired(const struct fanout_clock *clock, uint32_t nth, int64_t now_ms) {
    uint32_t from = 0; /* entries are in ascending order of nth */
    uint32_t to = clock->expiring_count;
    while (from < to) {
        uint32_t middle = from + (to - from) / 2;
        struct exec_expiring_key expiring = clock_entry(clock, middle);
        if (expiring.nth == nth)
            return expiring.expire_ms <= now_ms;
        if (expiring.nth < nth)
            from = middle + 1;
        else
            to = middle;
    }
    return false;
}

uint32_t fanout_clock_expired_count(const struct fanout_clock *clock, int64_t now_ms) {
    uint32_t gone = 0;
    for (uint32_t i = 0; i < clock->expiring_count; i++)
        gone += clock_entry(clock, i).expire_ms <= now_ms;
    return gone;
}
