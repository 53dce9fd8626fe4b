/* fanout_clock.h: applies one expiration time to all parts of a fan-out.
 *
 * Each shard reads its clock once per iteration. One MGET could therefore see two keys with the same expiration time
 * differently: live on the shard whose clock lags, expired on the other. So each part reports its clock and the live
 * keys that have a TTL, and the coordinator checks those against the latest clock.
 *
 * This suffices because no shard's clock is ahead of real time, and a key that was expired by one part's clock is
 * also expired by the latest. Only the reply is corrected; the key expires on its shard at the next clock update.
 *
 * The report is a trailer that follows the part's RESP reply, in the host's byte order:
 *
 *   struct exec_expiring_key[count]   the live keys that have a TTL
 *   u32                               count
 *   i64                               the shard's clock, in Unix milliseconds
 *   u64                               the part's execution time (cycles.h); the coordinator sums these */
#pragma once

#include "core/exec/exec.h"

/* The execution time of a part that was rejected. */
#define FANOUT_CLOCK_NOT_RUN UINT64_MAX

/* On the owner: appends the trailer to a part's reply. Takes what `part` has collected. */
void fanout_clock_append(struct exec_part *part, int64_t now_ms, uint64_t ticks, struct buf *reply);

/* The size of the trailer that ends a part's reply; 0 if a gap (buf_ref.h) has replaced reply and trailer. */
size_t fanout_clock_trailer_bytes(struct bytes reply);

/* A decoded trailer. */
struct fanout_clock {
    size_t text_bytes;       /* the length of the RESP text before the trailer */
    uint32_t expiring_count; /* the keys that directly follow that text */
    int64_t now_ms;
    uint64_t ticks;
};

/* Decodes the trailer that ends a part's reply. If a gap has replaced reply and trailer, all of it counts as text. */
struct fanout_clock fanout_clock_read(struct bytes reply);

/* The live keys of a part that have a TTL. It borrows from the reply. */
struct fanout_expiring {
    const char *packed; /* struct exec_expiring_key, not aligned */
    uint32_t count;
};

/* True if the nth key of the part, found alive, has expired by `now_ms`. */
bool fanout_clock_is_expired(struct fanout_expiring keys, uint32_t nth, int64_t now_ms);

/* How many keys of the part have expired by `now_ms`. */
uint32_t fanout_clock_expired_count(struct fanout_expiring keys, int64_t now_ms);
