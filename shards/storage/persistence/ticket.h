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
 * a write therefore also names all that were durable, and so all that a client can have known of: the ticket up to
 * which all were, and each shard's highest beyond that. A power failure loses none of those, whereas a copy can.
 *
 *   I1  A shard's `undurable` is set before it takes a ticket, and is at most its lowest ticket that is not durable.
 *   I2  It and `durable` are updated before a reply that depends on the fsync leaves. */
#pragma once

#include "core/base/attr.h"
#include "core/base/dynarray.h"
#include "persist/aof/segment.h"

#include <stdatomic.h>

/* One per server. Any thread. */
struct ticket_counter {
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t last;
    alignas(CACHE_LINE_BYTES) struct {
        _Atomic uint64_t undurable; /* I1; 0: all are durable */
        _Atomic uint64_t durable;   /* the highest that is */
    } shards[SHARDS_MAX];
};

/* Consecutive writes of one shard. */
struct ticket_span {
    uint64_t first, last; /* tickets */
    uint64_t seq;         /* the last frame */
};

/* The tickets of one segment. Belongs to its shard. Set the first three fields, and leave the others zero. */
struct ticket_holder {
    struct ticket_counter *counter;
    unsigned shard, shard_count;
    /* The writes that are not durable, oldest first. Only those under appendfsync always have a span each, so there are
     * no more of them than replies that wait. */
    struct DYNARRAY(struct ticket_span) spans;
};

/* Makes all further tickets higher than `ticket`, and ticket_last at least 1. */
void ticket_skip_to(struct ticket_counter *counter, uint64_t ticket);

/* The highest ticket that any shard has taken or skipped. */
uint64_t ticket_last(const struct ticket_holder *holder);

/* Takes the ticket for a write that ends with frame `seq`. With `is_always`, it names the durable writes. */
void ticket_take(struct ticket_holder *holder, uint64_t seq, bool is_always,
                 struct segment_ticket *ticket_out);

/* Reports that the frames up to `seq` are durable. */
void ticket_note_durable(struct ticket_holder *holder, uint64_t seq);

/* Reports that the segment is no longer in use, and frees the holder's memory. It may then serve the next segment. */
void ticket_end_segment(struct ticket_holder *holder);
