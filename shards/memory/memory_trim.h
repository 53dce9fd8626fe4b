/* memory_trim.h: returns a shard's unused memory to the operating system. */
#pragma once

#include <stdint.h>

struct shard;

struct memory_trim {
    int64_t period_end_ns; /* io_now_ns clock */
};

/* Sets how much free memory the shard may keep for reuse, and releases what it has not needed lately. Call at each
 * tick, on the shard's own thread. */
void memory_trim_tick(struct shard *shard);
