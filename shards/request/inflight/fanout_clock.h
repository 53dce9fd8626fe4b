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

/* The execution time in the trailer that ends a part's reply; 0 if a gap (buf_ref.h) has replaced reply and trailer. */
uint64_t fanout_clock_ticks(struct bytes reply);

/* The size of the trailer that ends a part's reply; 0 if a gap (buf_ref.h) has replaced reply and trailer. */
size_t fanout_clock_trailer_bytes(struct bytes reply);

/* A decoded trailer, which borrows from the reply. fanout_clock_split fills it and returns the RESP text. */
struct fanout_clock {
    int64_t now_ms;
    uint32_t expiring_count;
    const char *expiring; /* packed struct exec_expiring_key */
};

struct bytes fanout_clock_split(struct bytes reply, struct fanout_clock *clock_out);

/* True if the nth key of the part, found alive, has expired by `now_ms`. */
bool fanout_clock_is_expired(const struct fanout_clock *clock, uint32_t nth, int64_t now_ms);

/* How many keys of the part have expired by `now_ms`. */
uint32_t fanout_clock_expired_count(const struct fanout_clock *clock, int64_t now_ms);
