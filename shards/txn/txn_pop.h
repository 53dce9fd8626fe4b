/* txn_pop.h: a blocking pop whose keys have several owners, without lending them (ADR 110).
 *
 * A pop takes from the first key that exists, so a worker with a backlog needs only that key. The pop is tried on the
 * owner of the first key that was not empty recently. The owners of the keys before it only report that these are still
 * missing, and keep no lock. If the attempt fails, the pop is retried with lent keys (txn_retry.h). */
#pragma once

#include "core/exec/exec.h"
#include "shards/runtime/request.h"

struct shard;

/* Returns the position in `keys` of the key to try, or -1 if there is none or the request is no blocking pop. For 0,
 * send the request to that key's owner with REQUEST_ONE_KEY. */
int txn_pop_choose_key(const struct shard *shard, const struct request *request,
                       const struct command_keys *keys);

/* Starts an attempt on a later key. Copies the request. Only on the coordinator's own thread. */
void txn_pop_begin(struct shard *shard, const struct request *request, const struct command_keys *keys,
                   int tried_key);

/* The argument that a REQUEST_ONE_KEY request is to try; NULL if an earlier key exists, so that it must be retried. */
const struct bytes *txn_pop_get_key(const struct request *request);

/* Records that the attempt has failed. */
void txn_pop_note_miss(const struct shard *shard, const struct request *request);
