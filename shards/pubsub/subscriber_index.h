/* subscriber_index.h: a server-wide table of the shards that may have subscribers for a channel.
 *
 * Messages go only to these shards. The table is a filter: it may name a shard without a matching subscriber, which
 * costs an unnecessary message. With n subscriptions in all, that happens to n / SUBSCRIBER_INDEX_ROWS shards per
 * lookup, whatever the shard count. A pattern matches here if the channel starts with its literal prefix.
 *
 * A shard adds a topic, and waits until all shards have seen that (pubsub_pin), before it replies to SUBSCRIBE.
 *
 * Any thread may read. Only a shard's baton holder adds and removes its topics. */
#pragma once

#include "core/base/shard_set.h"
#include "shards/pubsub/topics.h"

#include <stdatomic.h>

enum { SUBSCRIBER_INDEX_ROWS = 1 << 20 };

/* Fields are private. */
struct subscriber_index {
    _Atomic uint64_t *words;  /* the rows, one after the other */
    struct hashtable *counts; /* for each shard, its struct row_count by row */
    uint64_t seed;
    unsigned shard_count;
    unsigned row_bits;               /* shard_count, rounded up to a power of two */
    _Atomic uint64_t prefix_lengths; /* bit n: some pattern has had a prefix of n bytes */
    alignas(CACHE_LINE_BYTES) _Atomic uint32_t topic_counts[TOPIC_KINDS]; /* for pubsub_count_topics */
    _Atomic uint32_t event_topic_count; /* for subscriber_index_has_event_topics */
};

/* Reserves 128 KiB of address space per shard, of which only the pages that get a topic become resident. */
void subscriber_index_init(struct subscriber_index *index, unsigned shard_count, uint64_t seed);
void subscriber_index_deinit(struct subscriber_index *index);

/* These two add a topic of `shard` and remove it. A topic may be added several times, and must then be removed as
 * often. The name of a TOPIC_PREFIXES topic is ignored. */
void subscriber_index_add(struct subscriber_index *index, enum topic_kind kind, struct bytes name,
                          unsigned shard);
void subscriber_index_remove(struct subscriber_index *index, enum topic_kind kind, struct bytes name,
                             unsigned shard);

/* Finds the shards that a message for this channel or shard channel must reach. For TOPIC_PREFIXES, finds the shards
 * that have any tracking prefix. Returns their number. */
unsigned subscriber_index_find(const struct subscriber_index *index, enum topic_kind kind, struct bytes name,
                               struct shard_set *shards_out);

/* True if a keyspace event may be published to the channel, or match the pattern. */
bool subscriber_index_is_event_topic(enum topic_kind kind, struct bytes name);

/* False if no topic can get keyspace events, as those of sentinels and most applications cannot. */
static inline bool subscriber_index_has_event_topics(const struct subscriber_index *index) {
    return atomic_load(&index->event_topic_count) != 0;
}
