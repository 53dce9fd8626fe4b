/* tier_read.h: reads a value, or a range of a region. Private to shards/storage/flash.
 *
 * Only the sectors of the location are read. A read that fails, is short or has a wrong checksum is tried again before
 * it is reported. Reads wait in a queue, without a buffer, while the shard has too many bytes in flight.
 *
 * The read of a split value (tier_split.h) reads a few pieces at a time, and joins them into one record that has no
 * `whole`. It is done only when a task has also decoded that (tier_decode.h). */
#pragma once

#include "shards/storage/flash/tier_state.h"

struct tier_read {
    uint64_t location; /* pinned while the read exists */
    bool is_range;     /* the location is not one record, so nothing is verified; set it before starting */
    bool is_expected;  /* for tier_read__now: it does not count in flash_unexpected_reads */
    bool is_done;
    /* With is_done: ERR_OK, ERR_STALLED, ERR_NOMEM, or any other error for a location that is unreadable. */
    enum err result;
    const char *data;          /* with ERR_OK: the bytes of the location */
    struct tier_record record; /* with ERR_OK and without is_range */

    /* Private. */
    struct tier *tier;
    void (*on_done)(struct tier *tier, void *ctx);
    void *ctx;
    struct link link;      /* in a queue or in read.done */
    struct link in_flight; /* linked while the kernel has the buffer */
    struct io_file_op op;
    char *buffer;
    int64_t started_ns;
    unsigned tries;
    bool is_abandoned;       /* the read is freed when the kernel or the decoding task returns it */
    struct tier_join *join;  /* NULL unless the location is split */
    struct tier_read *whole; /* for a piece: the read of its value */
    uint32_t index;          /* of that piece */
};

void tier_read__init(struct tier *tier);
void tier_read__deinit(struct tier *tier);

/* Gives a read of a location that is live or pinned. */
struct tier_read *tier_read__new(struct tier *tier, uint64_t location);

/* Takes a read in any state; NULL is allowed. Its on_done is not called any more. */
void tier_read__free(struct tier_read *read);

/* Queues the read. A later tier_read__complete calls on_done. */
void tier_read__start(struct tier_read *read, enum tier_queue queue,
                      void (*on_done)(struct tier *tier, void *ctx), void *ctx);

/* Does up to IO_READ_BATCH_MAX reads that have not been started, and blocks the thread meanwhile. They may belong to
 * several shards, if the caller holds their batons. */
void tier_read__now(struct tier_read *const *reads, unsigned count);

/* Like tier_read__now, for a read that has been started but not submitted. Its on_done is not called. */
void tier_read__hurry(struct tier_read *read);

/* True if the value at this location is still in the write buffers, so that tier_read__now does not block. */
bool tier_read__is_buffered(const struct tier *tier, uint64_t location);

/* Submits queued reads, as far as the limit allows. While the device is stalled, it ends all reads with ERR_STALLED
 * instead. On the shard's own thread. */
void tier_read__submit(struct tier *tier);

/* Calls on_done for one read that has ended. Returns false if there is none. Only between two commands. */
bool tier_read__complete(struct tier *tier);

/* True if tier_read__submit or tier_read__complete has something to do. */
bool tier_read__has_work(const struct tier *tier);

/* Gives the value of `stub` from a read that is done. Errors: ERR_STALLED, ERR_NOMEM, and ERR_IO for a value that is
 * unreadable, which is also counted. */
enum err tier_read__decode(const struct tier_read *read, const struct entry *stub, struct entry **value_out);
