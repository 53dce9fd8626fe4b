/* topics.h: who of one shard's clients listens to what: a relation between topics (channels, patterns or shard
 * channels) and connections.
 *
 * A topic is there while somebody refers to it: its listeners, and, on the shard that counts it for the whole server
 * (pubsub.h), the shards that have listeners. Joining, leaving and finding take constant time but for one search,
 * through the listeners of the topic or through the topics of the connection, whichever are fewer.
 *
 * Owner: whoever acts as the shard. Names are copied. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "net/conn.h"

/* The listener knows at which place of its own list the topic stands, and the topic the other way round. */
struct topic_subscriber {
    struct conn *conn;
    uint32_t at;
};

struct topic {
    struct hashtable_node node;
    struct link link;
    struct topic_subscriber *listeners;
    uint32_t count;
    uint32_t cap;
    uint32_t pins;   /* commands that are about to join it */
    bool is_known;   /* every shard sends its messages here */
    uint32_t shards; /* that have listeners; counted by the topic's home alone */
    uint32_t name_len;
    char name[];
};

struct topics {
    enum conn_topic_kind kind;
    struct hashtable names;
    struct link all;    /* every topic, the oldest first */
    uint32_t listeners; /* of all topics together */
};

struct subscription {
    struct topic *topic;
    uint32_t at;
};

/* Everything one connection listens to; its numbers stand in conn->subscribed. */
struct subscriptions {
    struct subscription *of[CONN_TOPIC_KINDS];
    uint32_t cap[CONN_TOPIC_KINDS];
};

void topics_init(struct topics *topics, enum conn_topic_kind kind);

/* Frees the topics; nobody may listen any more. */
void topics_deinit(struct topics *topics);

static inline struct bytes topic_name(const struct topic *topic) {
    return bytes_of(topic->name, topic->name_len);
}

/* The topic with this name, or NULL; `hash` is keyhash_hash of the name. */
struct topic *topics_find(const struct topics *topics, struct bytes name, uint64_t hash);

/* The same; a missing one is made. */
struct topic *topics_get(struct topics *topics, struct bytes name, uint64_t hash);

/* Frees the topic if nobody refers to it. */
void topics_release(struct topics *topics, struct topic *topic);

/* The connection listens from now on; false if it did already. */
bool topics_subscribe(struct topics *topics, struct topic *topic, struct conn *conn);

/* The connection listens no longer; false if it did not. The topic stays, also without listeners. */
bool topics_unsubscribe(struct topics *topics, struct topic *topic, struct conn *conn);

/* Frees the connection's lists, which must be empty. */
void topics_free_subscriptions(struct conn *conn);

/* Verifies both sides of the relation; must() on damage. */
void topics_check(const struct topics *topics);
