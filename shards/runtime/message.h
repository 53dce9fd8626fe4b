/* message.h: the header of every message between shards.
 *
 * A message is embedded in a larger object (a batch, lent keys, a new connection), and `run` is its handler on the
 * receiving shard. Sending transfers ownership to the handler. Most objects return to their sender with a result and
 * are freed or reused there. */
#pragma once

#include "core/base/attr.h"

struct shard;

struct message {
    struct message *next; /* first field: the inbox links through it */
    void (*run)(struct shard *shard, struct message *message);
};
