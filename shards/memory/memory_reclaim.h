/* memory_reclaim.h: makes other shards evict before a command runs.
 *
 * Redis evicts down to maxmemory before each command, so a client receives the resulting notifications before the
 * reply. Here a shard evicts only its own keys (eviction.h). If it has none left and the server is still over the
 * limit, it asks the other shards, and the client's next command waits for their responses for at most two ticks.
 *
 * Owner: the holder of the shard's baton. */
#pragma once

#include "core/base/link.h"

#include <stdint.h>

struct shard;
struct conn;

struct memory_reclaim {
    struct link waiting;  /* connections, by paused_link */
    unsigned outstanding; /* responses not yet received */
    unsigned ticks;       /* since the requests were sent */
    bool has_evicted;     /* some shard evicted a key */
    bool is_backing_off;  /* the last round failed or timed out; do not ask before the next tick */
};

void memory_reclaim_init(struct memory_reclaim *reclaim);

/* Returns true if the connection's next command must wait. The connection is resumed automatically. */
bool memory_reclaim_must_wait(struct shard *shard, struct conn *conn);

/* Times out the wait. Call at each tick. */
void memory_reclaim_tick(struct shard *shard);
