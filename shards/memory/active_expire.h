/* active_expire.h: the active expiration cycle of one shard. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct shard;

/* Deletes expired keys until `deadline_ns`; `begun_ns` is the current time, both from io_fresh_ns. Returns true if
 * the time ran out first. Only on the shard's own thread. */
bool active_expire_cycle(struct shard *shard, int64_t begun_ns, int64_t deadline_ns);
