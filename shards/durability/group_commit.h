/* group_commit.h: whether the next fsync of a log waits a moment for more writes (appendfsync always).
 *
 * Clients that write, wait for the disk and write again fall into two groups: each arrives while the log is being
 * synced for the other, and waits for two fsyncs instead of one. So the next fsync waits until about as many writes are
 * there as clients are known to be writing: those that the last one has set free, and those that came meanwhile. It
 * waits no longer than an fsync takes, and not if none has come for a quarter of that time; and if they were too few,
 * this is not tried again for GROUP_COMMIT_BACKOFF fsyncs. A single client never waits.
 *
 * Plain bookkeeping; owner: whoever acts as the shard. Zeros are a good beginning. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum { GROUP_COMMIT_BACKOFF = 32 };

struct group_commit {
    uint64_t waiting;  /* writes that no fsync has begun for */
    uint64_t carried;  /* by the fsync that began last */
    uint64_t expected; /* writes that are worth waiting for */
    uint64_t seen;     /* of `waiting`, when somebody asked last */
    int64_t sync_ns;   /* what an fsync takes, smoothed; a single slow one does not count much */
    int64_t end_ns;    /* io_now_ns when the last one was over */
    int64_t until_ns;  /* when the next one begins if nobody comes; 0: at once */
    unsigned rest;     /* fsyncs until waiting is tried again */
    bool is_holding;   /* the owner has been told to wait, and sleeps until until_ns at the longest */
};

/* A write is in the log. */
static inline void group_commit_count_write(struct group_commit *group) {
    group->waiting++;
}

/* An fsync begins for all of them. */
void group_commit_begin(struct group_commit *group);

/* It is over and has taken `took_ns`. */
void group_commit_end(struct group_commit *group, int64_t now_ns, int64_t took_ns);

/* Begin the next one now? True: not yet; ask again when there are more writes, or at until_ns. `may_wait` is false when
 * there is another reason for or against it. */
bool group_commit_must_wait(struct group_commit *group, int64_t now_ns, bool may_wait);
