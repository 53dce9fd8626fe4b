/* wait_queue_values.h: reads ahead (read_ahead.h) the values that unblocked clients will need.
 *
 * A blocked BLMOVE runs directly after the push that wakes it, so it cannot wait for its destination. The push waits
 * for that value instead. The caller holds the shard's baton. */
#pragma once

#include "shards/runtime/request.h"

struct shard;

enum wait_queue_needs {
    WAIT_QUEUE_OF_WOKEN, /* the values of the clients that the request may wake */
    WAIT_QUEUE_OF_SELF,  /* those of the request itself, which is a blocked command */
    WAIT_QUEUE_OF_ALL,   /* both */
};

/* True if one of these values is not ready. */
bool wait_queue_lacks_values(struct shard *shard, const struct request *request, enum wait_queue_needs needs);

struct wait_queue_resumption {
    void (*resume)(struct shard *shard, void *ctx);
    void *ctx;
};

/* For a request that holds its locks. Returns false if the values are ready. Otherwise borrows the request, and a task
 * later calls `resume` while they are, and then key_locks_run_ready. */
bool wait_queue_await_values(struct shard *shard, const struct request *request, enum wait_queue_needs needs,
                             struct wait_queue_resumption then);

/* Like wait_queue_await_values, under the shard lock, for the first pending key and its first moves. */
bool wait_queue_await_pending(struct shard *shard, struct wait_queue_resumption then);
