/* fanout_clock.h: applies one expiration time to all parts of a fan-out.
 *
 * The parts agree on a time, but one may need a later time than the others have used (core/exec/part_clock.h). So each
 * reports its time and the live keys that have a TTL, and the coordinator checks those against the latest time.
 *
 * This suffices because no part's time is ahead of real time, and a key that was expired at one part's time is also
 * expired at the latest. Only the reply is corrected; the key expires on its shard at the next clock update.
 *
 * The report is a trailer that follows the part's RESP reply, in the host's byte order:
 *
 *   struct exec_expiring_key[count]   the live keys that have a TTL
 *   u32                               count
 *   i64                               the part's time, in Unix milliseconds; 0: any
 *   u64                               the part's execution time (cycles.h); the coordinator sums these */
#pragma once

#include "core/exec/exec.h"

/* The execution time of a part that was rejected. */
#define FANOUT_CLOCK_NOT_RUN UINT64_MAX

/* exec_part.agree. `agreed_ms` points to an atomic int64_t of all parts, which is initially 0. Any thread. */
int64_t fanout_clock_agree(void *agreed_ms, int64_t now_ms);

/* On the owner: appends the trailer to a part's reply. Takes what `part` has collected. */
void fanout_clock_append(struct exec_part *part, uint64_t ticks, struct buf *reply);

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
