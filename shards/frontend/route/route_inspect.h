/* route_inspect.h: reads the key counts of sleeping shards (inspect.h), so that DBSIZE, RANDOMKEY and SCAN need not
 * send them messages. The caller holds the baton of `shard`. */
#pragma once

#include "shards/runtime/shard.h"

/* Appends the reply to DBSIZE or RANDOMKEY, and counts the call. Returns false and does neither for any other command,
 * or if a shard has work. All earlier commands of the connection must have been answered. */
bool route_inspect_reply(struct shard *shard, const struct request *request, struct buf *reply);

/* True if shard number `index` has no key in the database. False also if that is not known without a message. */
bool route_inspect_is_empty(struct shard *shard, unsigned index, int db);
