/* memory_reclaim.h: memory that only other shards can give, before a command runs.
 *
 * Redis evicts keys before each command until it is within maxmemory, so a client hears of what had to go before it
 * has the command's reply. Here each shard evicts its own keys (eviction.h), which does as long as it has some. One
 * that has none left, while the server is over the limit, asks the others; the connection's next command waits until
 * they have answered, for a tick or two at most.
 *
 * Owner: whoever acts as the shard. */
#pragma once

#include "core/base/link.h"

#include <stdint.h>

struct shard;
struct conn;

struct memory_reclaim {
    struct link waiting;  /* connections, by paused_link */
    unsigned outstanding; /* answers that are still to come */
    unsigned ticks;       /* since they were asked for */
    bool has_come;        /* somebody has evicted something */
    bool is_resting;      /* nobody had anything, or takes too long: until the next tick nobody is asked */
};

void memory_reclaim_init(struct memory_reclaim *room);

/* Must the connection's next command wait? It is told to go on when it need not any more. */
bool memory_reclaim_must_wait(struct shard *shard, struct conn *conn);

/* Once a tick. */
void memory_reclaim_tick(struct shard *shard);
