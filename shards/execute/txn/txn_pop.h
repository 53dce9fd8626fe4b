/* txn_pop.h: a blocking pop whose keys have several owners, without lending them.
 *
 * A worker that calls `BLPOP high low 0` takes from the first key that exists. While it has a backlog it needs only
 * that key, and lending both keys on every call would be wasted. So the pop is tried on the owner of the first key that
 * was not empty recently, say `low`. The owners of the keys before it, here `high`, get a *probe*: they only report
 * whether their key is still missing, and keep no lock. If the attempt fails, the pop is retried with lent keys
 * (txn_retry.h). */
#pragma once

#include "core/exec/exec.h"
#include "shards/runtime/request.h"

struct shard;

/* Returns the position in `keys` of the key to try, or -1 if there is none or the request is not a blocking pop. For 0,
 * send the request to that key's owner with REQUEST_ONE_KEY. For a later key, call txn_pop_begin. */
int txn_pop_choose_key(const struct shard *shard, const struct request *request,
                       const struct command_keys *keys);

/* Starts an attempt on a later key. Copies the request. Only on the coordinator's own thread. */
void txn_pop_begin(struct shard *shard, const struct request *request, const struct command_keys *keys,
                   int tried_key);

/* The argument that a REQUEST_ONE_KEY request is to try; NULL if an earlier key exists, so that it must be retried. */
const struct bytes *txn_pop_get_key(const struct request *request);

/* Records that the tried key was empty, so that the next pops skip it for a while. */
void txn_pop_note_miss(const struct shard *shard, const struct request *request);
