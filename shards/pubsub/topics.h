/* topics.h: the many-to-many relation between one shard's connections and topics (channels, patterns, shard
 * channels).
 *
 * A topic exists while it has subscribers or pins or, in its home's table (pubsub.h), while any shard has some.
 * Operations take constant time, apart from one scan of the topic's subscribers or the connection's topics,
 * whichever is shorter.
 *
 * The caller holds the shard's baton, or the mutex of a home's table. Names are copied. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/link.h"
#include "core/ds/link_groups.h"
#include "shards/runtime/shard_conn.h"

enum topic_kind {
    TOPIC_CHANNELS,
    TOPIC_PATTERNS,
    TOPIC_SHARD_CHANNELS,
    TOPIC_PREFIXES, /* key prefixes of CLIENT TRACKING BCAST */
    TOPIC_KINDS
};

enum {
    TOPICS_PREFIX_BYTES_MAX = 48,      /* of topics_prefix */
    TOPICS_SHORT_CHANNEL_BYTES = 1024, /* a channel name up to this length is matched with all patterns */
    TOPICS_BYTE_WORK = 4,              /* estimated nanoseconds for each byte that a match examines */
};

/* One subscriber of a topic. `at` is the index of this topic among the connection's subscriptions of that kind. */
struct topic_subscriber {
    struct conn *conn;
    uint32_t at;
};

struct topic {
    struct hashtable_node node;
    struct link link;      /* in topics.all */
    struct link by_prefix; /* in topics.by_prefix */
    struct topic_subscriber *subscribers;
    uint32_t count; /* of `subscribers` */
    uint32_t cap;
    uint32_t pins;     /* SUBSCRIBE commands in progress */
    bool is_announced; /* every shard sends this topic's messages to this shard (pubsub.c) */
    uint32_t shards;   /* shards with subscribers; in the home's table only */
    uint32_t name_len;
    char name[];
};

struct topics {
    enum topic_kind kind;
    struct hashtable names;
    struct link all;      /* every topic, the oldest first */
    uint32_t subscribers; /* of all topics together */
    /* Patterns and tracking prefixes, grouped by their topics_prefix. */
    struct link_groups by_prefix;
    uint64_t prefix_lengths;                             /* bit n is set while prefix_counts[n] is not 0 */
    uint32_t prefix_counts[TOPICS_PREFIX_BYTES_MAX + 1]; /* the topics with a prefix of each length */
};

/* One subscription of a connection. `at` is the index of the connection in topic->subscribers. */
struct subscription {
    struct topic *topic;
    uint32_t at;
    uint32_t user_id; /* the ACL user as whom the client has subscribed */
};

/* The subscriptions of one connection (shard_conn.subscriptions): one array for each kind. */
struct subscriptions {
    struct subscription *of[TOPIC_KINDS];
    uint32_t count[TOPIC_KINDS];
    uint32_t cap[TOPIC_KINDS];
};

/* The number of topics of this kind to which the connection is subscribed. */
static inline uint32_t topics_count(const struct conn *conn, enum topic_kind kind) {
    const struct subscriptions *subscriptions = shard_conn_of(conn)->subscriptions;
    return subscriptions != NULL ? subscriptions->count[kind] : 0;
}

/* One of the connection's topics of this kind. `index` is below topics_count. */
static inline struct topic *topics_at(const struct conn *conn, enum topic_kind kind, uint32_t index) {
    return shard_conn_of(conn)->subscriptions->of[kind][index].topic;
}

/* The user that has made the subscription to topics_at. */
static inline uint32_t topics_user_id_at(const struct conn *conn, enum topic_kind kind, uint32_t index) {
    return shard_conn_of(conn)->subscriptions->of[kind][index].user_id;
}

void topics_init(struct topics *topics, enum topic_kind kind);

/* Frees the topics, which must have no subscribers. */
void topics_deinit(struct topics *topics);

static inline struct bytes topic_name(const struct topic *topic) {
    return bytes_of(topic->name, topic->name_len);
}

/* The topic with this name, or NULL; `hash` is keyhash_hash of the name. */
struct topic *topics_find(const struct topics *topics, struct bytes name, uint64_t hash);

/* Like topics_find, but creates a missing topic. */
struct topic *topics_get(struct topics *topics, struct bytes name, uint64_t hash);

/* Returns the literal prefix of a pattern or a tracking prefix: the bytes that every matching name begins with, cut to
 * TOPICS_PREFIX_BYTES_MAX. For the pattern `news.*` it is `news.`. */
struct bytes topics_prefix(enum topic_kind kind, struct bytes name);

/* An iterator over the patterns or tracking prefixes that may match a channel or key, because that name begins with
 * their topics_prefix. The caller must still test each candidate. Iterating costs one lookup for each distinct length
 * of a prefix, however many topics there are. No topic may be added or freed meanwhile. Fields are private. */
struct topics_candidates {
    const struct topics *topics;
    struct bytes name;
    uint64_t lengths_left;
    const struct link *head, *at;
};

/* Borrows both arguments while the iterator is used. */
static inline struct topics_candidates topics_candidates_of(const struct topics *topics, struct bytes name) {
    return (struct topics_candidates){.topics = topics, .name = name, .lengths_left = topics->prefix_lengths};
}

/* Returns the next candidate, or NULL at the end. Shorter prefixes come first, and among equal ones, older topics. */
const struct topic *topics_next_candidate(struct topics_candidates *candidates);

/* Frees the topic if nobody refers to it. */
void topics_release(struct topics *topics, struct topic *topic);

/* Adds a subscriber. Returns false if it was already subscribed. */
bool topics_subscribe(struct topics *topics, struct topic *topic, struct conn *conn);

/* Removes a subscriber. Returns false if it was not subscribed. Does not free the topic. */
bool topics_unsubscribe(struct topics *topics, struct topic *topic, struct conn *conn);

/* Frees the connection's lists, which must be empty. */
void topics_free_subscriptions(struct conn *conn);

/* Verifies the invariants; aborts on a violation. */
void topics_check(const struct topics *topics);
