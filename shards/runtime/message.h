/* message.h: the header of every message between shards.
 *
 * A message is embedded in a larger object (a batch, lent keys, a new connection), and `run` is its handler on the
 * receiving shard. Sending transfers ownership to the handler. Most objects return to their sender with a result and
 * are freed or reused there. */
#pragma once

#include "core/base/attr.h"

struct shard;
struct stamp;

struct message {
    struct message *next; /* first field: the inbox links through it */
    void (*run)(struct shard *shard, struct message *message);
    /* Its place in the global order (sequencer.h); sending sets these. */
    struct stamp *stamp; /* of the multicast that it is part of, or NULL */
    uint64_t number;     /* STAMP_OPEN: a part whose stamp has not been read */
};

/* The inbox message being processed, or zeroes. Its handler may have freed it already, so `run` is a copy. */
struct running_message {
    struct message *message;
    void (*run)(struct shard *shard, struct message *message);
};
