/* active_expire.h: the active expiration cycle of one shard. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct budget;
struct shard;

/* Deletes expired keys until none is left or the budget ends. `begun_ns` is the current time, from io_fresh_ns. Returns
 * true if the budget ended first, so that another cycle should follow soon. Only on the shard's own thread. */
bool active_expire_cycle(struct shard *shard, int64_t begun_ns, struct budget *budget);
