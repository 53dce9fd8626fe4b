/* ticket.h: numbers the writes to all AOF segments of a server, so that recovery can see which are missing.
 *
 * The problem. A client stores a job on shard 0, gets the reply, and then queues the job on shard 1. A program that
 * copies the files may read segment 0 before the first write, and segment 1 after the second. A power loss can have the
 * same result. Segment 0 then looks like that of an idle shard.
 *
 * So just before a shard writes frames to its file, it takes the next number of a shared counter, a *ticket*, and adds
 * it to the last of them. No client can know of those frames before they are written. Whatever a client sends because
 * of them therefore gets a higher ticket, and the writes below the first missing ticket are a state in which the server
 * could have crashed (aof_cut.h). That costs one atomic operation per system call, and none per command.
 *
 * Under appendfsync always, a write can be acknowledged while one with a lower ticket is lost in a power failure. Such
 * a write therefore also names the ticket up to which all were durable, which shows whether a gap can have that cause.
 *
 *   I1  A shard's `undurable` is set before it takes a ticket, and is at most its lowest ticket that is not durable.
 *   I2  It is updated before a reply that depends on the fsync leaves. */
#pragma once

#include "core/base/attr.h"
#include "core/base/shard_set.h"

#include <stdatomic.h>

/* One per server. Any thread. */
struct ticket_counter {
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t last;
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t undurable[SHARDS_MAX]; /* I1; 0: all are durable */
};

/* The tickets of one segment. Belongs to its shard. Set the first three fields, and leave the others zero. */
struct ticket_holder {
    struct ticket_counter *counter;
    unsigned shard, shard_count;
    /* The writes that are not durable: the oldest, and all later ones together. A `first` of 0 means none. */
    struct ticket_span {
        uint64_t first; /* the lowest ticket */
        uint64_t seq;   /* the last frame */
    } oldest, later;
};

/* Makes all further tickets higher than `ticket`, and ticket_last at least 1. */
void ticket_skip_to(struct ticket_counter *counter, uint64_t ticket);

/* The highest ticket that any shard has taken or skipped. */
uint64_t ticket_last(const struct ticket_holder *holder);

/* Takes the ticket for a write that ends with frame `seq`. */
uint64_t ticket_take(struct ticket_holder *holder, uint64_t seq);

/* Returns a ticket up to which the writes of all shards are durable. `own` is the holder's last. */
uint64_t ticket_find_durable(const struct ticket_holder *holder, uint64_t own);

/* Reports that the frames up to `seq` are durable or, with UINT64_MAX, that the segment is no longer in use. */
void ticket_note_durable(struct ticket_holder *holder, uint64_t seq);
