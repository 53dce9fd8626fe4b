/* txn_lend.h: two-phase transactions, for commands whose keys are on several shards and depend on each other.
 *
 *   route   the coordinator sends each owner the list of keys to lend, in one ordered multicast
 *   lend    each owner locks its keys and moves their entries to the coordinator
 *   run     the coordinator runs the ordinary handler on the lent keys (core/exec/lent.h)
 *   return  each owner reinserts its entries, appends its effects to the AOF and unlocks the keys
 *
 * The reply may be sent right after `run`, because no command can see the keys until they are unlocked. With the AOF
 * on, it is held until every owner has committed its part.
 *
 * The coordinator owns struct txn_lend. It allocates a struct lend for each owner, which travels between the two. */
#pragma once

#include "shards/runtime/request.h"

struct shard;

/* Starts a command or EXEC whose keys have several owners. Copies the request and takes request->publish. Only on the
 * coordinator's own thread. */
void txn_lend_begin(struct shard *shard, const struct request *request);

/* Retries the blocked commands that are due and need keys of several shards. Once per event loop iteration. */
void txn_lend_retry_blocked(struct shard *shard);
