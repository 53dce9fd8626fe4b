/* active_expire.h: the active expiration cycle of one shard. */
#pragma once

#include <stdint.h>

struct shard;

/* Runs one slice of active expiry, and sets shard->next_removal_ns to the time of the next. Call it then, and at each
 * tick. Only on the shard's own thread. */
void active_expire_run(struct shard *shard);

/* When active_expire_run is next due (features.def). */
int64_t active_expire_due_ms(const struct shard *shard);
