/* batch_run.h: executes a batch (batch.h) on the shard that owns its keys, and delivers the replies. */
#pragma once

#include "core/base/bytes.h"

struct message;
struct message_busy;
struct shard;

/* The message handler of a batch. Runs its requests in order and returns it to the sender. Leaves shard->ticks up to
 * date for the next batch. */
void batch_run(struct shard *shard, struct message *message);

/* The handler of a batch that is back at its sender: delivers the replies and recycles it. */
void batch_run_return(struct shard *shard, struct message *message);

/* message.run_while_busy of a batch. For a returning batch, delivers the replies. For an incoming batch, rejects the
 * requests that allow it (lock_wait_may_refuse). */
bool batch_run_while_busy(struct shard *shard, struct message *message, const struct message_busy *busy);

/* While a script is busy: rejects the requests that follow the script in the running batch, where lock_wait_may_refuse
 * allows. Returns true if nothing in the running message remains to be run. */
bool batch_reject_remaining(struct shard *shard, struct bytes error);
