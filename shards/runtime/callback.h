/* callback.h: calls a function on another shard, at the position in the serial order that a command would have.
 *
 * Transactions use it to queue for locks on several shards at one point of that order. A callback has no reply.
 * outbox_add_callback sends it. */
#pragma once

struct shard;

/* Embedded in a larger object, which must stay valid until `run` is called on the destination. */
struct callback {
    void (*run)(struct shard *shard, struct callback *callback);
};
