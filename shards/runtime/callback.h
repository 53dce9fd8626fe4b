/* callback.h: calls a function on another shard, at the position in the serial order that a command would have.
 *
 * Transactions use it to queue for locks on several shards at one point of that order. A callback has no reply. */
#pragma once

#include "shards/runtime/request.h"

struct shard;

/* Embedded in a larger object, which must stay valid until `run` is called on the destination. */
struct callback {
    void (*run)(struct shard *shard, struct callback *callback);
};

/* Adds the callback to this iteration's ordered multicast. The callbacks of one transaction are sent together, part 0
 * first. `flags` may have REQUEST_MAY_BE_LONG, and REQUEST_MAY_WRITE if shard `to` will write a part of the transaction
 * to the AOF. Only on the shard's own thread. */
void callback_send(struct shard *shard, unsigned to, struct callback *callback, unsigned part,
                   uint16_t flags);

/* Handles a REQUEST_CALLBACK request. */
void callback_run(struct shard *shard, const struct request *request);
