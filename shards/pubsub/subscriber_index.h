/* subscriber_index.h: which shards may have somebody who listens to a channel.
 *
 * One small table for the whole server, so that a message goes only to shards where somebody may want it, and nowhere
 * when nobody listens. Channels fall into rows by their hash; a row has a counter for each shard: how many such
 * topics with listeners the shard has. Patterns have a row of their own, which every channel looks at.
 *
 * A shard counts a topic before it answers SUBSCRIBE, and waits until everybody must have seen it (pubsub_pin). A
 * collision of two channels only costs a message for nothing.
 *
 * Any thread may read. Counters of a shard are written by whoever acts as the shard. */
#pragma once

#include "core/base/shard_set.h"
#include "net/conn.h"

#include <stdatomic.h>

enum { SUBSCRIBER_INDEX_ROWS = 1024 }; /* besides those of the patterns, and of the prefixes of keys */

struct subscriber_index {
    atomic_uint *counts; /* (SUBSCRIBER_INDEX_ROWS + 2) * shard_count */
    unsigned shard_count;
};

void subscriber_index_init(struct subscriber_index *interest, unsigned shard_count);
void subscriber_index_deinit(struct subscriber_index *interest);

/* The shard has one more topic, or one less, that somebody listens to. */
void subscriber_index_add(struct subscriber_index *interest, enum conn_topic_kind kind, uint64_t hash,
                          unsigned shard);
void subscriber_index_remove(struct subscriber_index *interest, enum conn_topic_kind kind, uint64_t hash,
                             unsigned shard);

/* The shards that a message for this channel, or shard channel, must reach; returns their number. */
unsigned subscriber_index_find(const struct subscriber_index *interest, enum conn_topic_kind kind,
                               uint64_t hash, struct shard_set *shards_out);
