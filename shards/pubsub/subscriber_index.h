/* subscriber_index.h: a server-wide table of the shards that may have subscribers for a channel.
 *
 * Messages go only to these shards. Channels hash to rows, and a row counts each shard's subscribed topics. Patterns
 * have their own row, which applies to every channel.
 *
 * A shard counts a topic, and waits until all shards have seen that (pubsub_pin), before it replies to SUBSCRIBE. A
 * hash collision only costs an unnecessary message.
 *
 * Any thread may read. Only a shard's baton holder writes its counters. */
#pragma once

#include "core/base/shard_set.h"
#include "net/conn.h"

#include <stdatomic.h>

enum { SUBSCRIBER_INDEX_ROWS = 1024 }; /* plus one for patterns, one for tracking prefixes */

struct subscriber_index {
    atomic_uint *counts; /* (SUBSCRIBER_INDEX_ROWS + 2) * shard_count */
    unsigned shard_count;
};

void subscriber_index_init(struct subscriber_index *index, unsigned shard_count);
void subscriber_index_deinit(struct subscriber_index *index);

/* Increment and decrement the shard's count of subscribed topics. */
void subscriber_index_add(struct subscriber_index *index, enum conn_topic_kind kind, uint64_t hash,
                          unsigned shard);
void subscriber_index_remove(struct subscriber_index *index, enum conn_topic_kind kind, uint64_t hash,
                             unsigned shard);

/* The shards that a message for this channel, or shard channel, must reach; returns their number. */
unsigned subscriber_index_find(const struct subscriber_index *index, enum conn_topic_kind kind, uint64_t hash,
                               struct shard_set *shards_out);
