/* memory_trim.h: returns a shard's unused memory to the operating system. */
#pragma once

#include "shards/runtime/task.h"

#include <stddef.h>
#include <stdint.h>

struct shard;

struct memory_trim {
    int64_t period_end_ns;         /* io_now_ns clock */
    uint64_t period_net_in_bytes;  /* bytes received before this period */
    uint64_t trimmed_net_in_bytes; /* bytes received before the last io_trim */
    struct task task;              /* releases idle pages; linked while it is queued */
    size_t tick_bytes_left;        /* the bytes that `task` may still release before the next tick */
};

/* Sets how much free memory the shard may keep for reuse. The caller holds the baton. */
void memory_trim_configure(struct shard *shard);

/* The shard's part of the budget for receive buffers. */
size_t memory_trim_receive_bytes(const struct shard *shard);

/* Sets how much free memory the shard may keep for reuse, and releases what it has not needed lately. Call at each
 * tick, on the shard's own thread. */
void memory_trim_tick(struct shard *shard);

/* When memory_trim_tick is next due (features.def). */
int64_t memory_trim_due_ms(const struct shard *shard);
