/* batch_run.h: executes a batch (batch.h) on the shard that owns its keys, and delivers the replies. */
#pragma once

#include "core/base/bytes.h"

struct message;
struct shard;

/* The message handler of a batch. Runs its requests in order and returns it to the sender. */
void batch_run(struct shard *shard, struct message *message);

/* A message that has come while a script keeps the shard. If it is one of our batches coming home, delivers the
 * replies: true. If it is a batch for this shard, answers the requests in it that stand alone with `error`: they will
 * not run when the batch does. True if these were all, and the batch is gone. */
bool batch_handle_while_busy(struct shard *shard, struct message *message, struct bytes error);

/* The same for the message that runs at this moment (NULL: none): answers what stands in it behind the script. True
 * if nothing is left there. */
bool batch_reject_remaining(struct shard *shard, struct message *message, struct bytes error);
