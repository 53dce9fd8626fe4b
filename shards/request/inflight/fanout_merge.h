/* fanout_merge.h: merges the replies of a fan-out's parts. Uses no shard state. */
#pragma once

#include "core/base/rng.h"
#include "core/resp/resp_write.h"
#include "shards/request/inflight/fanout.h"

/* Appends the merged reply to `out`, treating keys that have expired by the latest part's clock as missing. If any
 * part failed, the reply is the error of the first such part. */
void fanout_merge(struct fanout *fanout, struct resp_out *out, struct rng *rng);

/* If the reply of any part was dropped over the client's output limit, drops the whole reply and returns true. */
bool fanout_merge_gaps(const struct fanout *f, struct resp_out *out);

/* For a part of SCAN: how much of COUNT is left for the next shard. 0 if the reply is an error or was dropped. */
int64_t fanout_merge_count_left(const struct fanout_part *part);
