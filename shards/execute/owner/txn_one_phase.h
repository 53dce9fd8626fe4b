/* txn_one_phase.h: an EXEC over several shards, sent as a fan-out like MSET.
 *
 * For example, `MULTI; INCR a; INCR b; GET a; EXEC` becomes `INCR a; GET a` on the owner of `a` and `INCR b` on the
 * owner of `b`. The coordinator puts the three replies back into the client's order.
 *
 * EXEC has no rollback. So if nothing is watched and each command needs only one shard, no shard depends on the result
 * of another. Each owner runs its commands at the transaction's position in the serial order, and no key moves or stays
 * locked. A PUBLISH runs on each shard that may have subscribers.
 *
 * All parts must appear to run at one time. Each reports its shard's clock. A part whose result depends on the exact
 * time keeps its keys locked until all have reported, and then runs at the latest of those times. */
#pragma once

#include "core/base/shard_set.h"
#include "shards/runtime/request.h"

struct shard;

/* Sends the parts of an EXEC request to the owners of its keys and to the shards of its `subscribers`. Takes
 * request->multi. Only on the coordinator's own thread. */
void txn_one_phase_begin(struct shard *shard, const struct request *request,
                         const struct shard_set *subscribers);

/* Reports the shard's time for a REQUEST_SHARES_CLOCK part that has just arrived, or has it reported once the part has
 * its key locks. Returns true if the caller must run the part now. Otherwise the part was copied and replies by
 * itself. */
bool txn_one_phase_admit(struct shard *shard, const struct request *request, bool has_locked_keys);
