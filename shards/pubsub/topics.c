/* topics.c: one array on each side of the relation, with indexes into each other.
 *
 *   I1  topic->subscribers[i] = {conn, k} exactly if conn's k-th subscription of this kind is {topic, i}.
 *   I2  Both arrays are dense: a removal moves the last element into the gap and updates its reverse index.
 *
 * A hash table of pairs would avoid the scan but double the memory. The scan is short unless thousands of clients
 * each subscribe to thousands of channels, and delivery needs the array anyway.
 *
 * A subscription counts towards maxmemory-clients with its name and its structures, which take over 100 bytes. */
#include "shards/pubsub/topics.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/ds/glob.h"

enum { TOPICS_FIRST_CAP = 4 };

static_assert(TOPICS_PREFIX_BYTES_MAX < 64, "a 64-bit word has a bit for each length of a prefix");

void topics_init(struct topics *topics, enum topic_kind kind) {
    *topics = (struct topics){.kind = kind};
    hashtable_init(&topics->names);
    link_init_head(&topics->all);
}

void topics_deinit(struct topics *topics) {
    must(topics->subscribers == 0);
    LINK_POP_EACH (struct topic, topic, &topics->all, link) {
        mem_free(topic->subscribers);
        mem_free(topic);
    }
    hashtable_deinit(&topics->names);
    link_groups_deinit(&topics->by_prefix);
}

/* ---- the index of prefixes ---- */

struct bytes topics_prefix(enum topic_kind kind, struct bytes name) {
    size_t len = 0;
    while (len < name.len && len < TOPICS_PREFIX_BYTES_MAX &&
           (kind == TOPIC_PREFIXES || glob_is_literal(bytes_of(name.ptr + len, 1))))
        len++;
    return bytes_of(name.ptr, len);
}

/* Returns the ID of a prefix's group in topics.by_prefix. The length is part of the ID, so that a hash collision cannot
 * make an iterator return a topic twice. */
static uint64_t group_of(struct bytes prefix) {
    return keyhash_hash(prefix, 0) >> 8 | (uint64_t)prefix.len << 56;
}

static void index_prefix(struct topics *topics, struct topic *topic, bool is_added) {
    if (topics->kind != TOPIC_PATTERNS && topics->kind != TOPIC_PREFIXES)
        return;
    struct bytes prefix = topics_prefix(topics->kind, topic_name(topic));
    if (is_added)
        link_groups_add(&topics->by_prefix, group_of(prefix), &topic->by_prefix);
    else
        link_groups_remove(&topics->by_prefix, &topic->by_prefix);
    topics->prefix_counts[prefix.len] += is_added ? 1 : UINT32_MAX;
    topics->prefix_lengths &= ~(UINT64_C(1) << prefix.len);
    topics->prefix_lengths |= (uint64_t)(topics->prefix_counts[prefix.len] != 0) << prefix.len;
}

const struct topic *topics_next_candidate(struct topics_candidates *c) {
    while (c->head == NULL || c->at->next == c->head) {
        size_t len = c->lengths_left != 0 ? (size_t)__builtin_ctzll(c->lengths_left) : SIZE_MAX;
        if (len > c->name.len)
            return NULL;
        c->lengths_left &= c->lengths_left - 1;
        c->at = c->head = link_groups_find(&c->topics->by_prefix, group_of(bytes_of(c->name.ptr, len)));
    }
    c->at = c->at->next;
    return CONTAINER_OF(c->at, const struct topic, by_prefix);
}

/* ---- topics and subscriptions ---- */

struct topic *topics_find(const struct topics *topics, struct bytes name, uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&topics->names, hash); n; n = hashtable_find_next(n)) {
        struct topic *topic = CONTAINER_OF(n, struct topic, node);
        if (bytes_equal(topic_name(topic), name))
            return topic;
    }
    return NULL;
}

struct topic *topics_get(struct topics *topics, struct bytes name, uint64_t hash) {
    struct topic *topic = topics_find(topics, name, hash);
    if (topic)
        return topic;
    topic = mem_zalloc(sizeof *topic + name.len);
    topic->node.hash = hash;
    topic->name_len = (uint32_t)name.len;
    if (name.len)
        memcpy(topic->name, name.ptr, name.len);
    hashtable_add(&topics->names, &topic->node);
    link_push_back(&topics->all, &topic->link);
    index_prefix(topics, topic, true);
    return topic;
}

void topics_release(struct topics *topics, struct topic *topic) {
    if (topic->count != 0 || topic->pins != 0 || topic->shards != 0)
        return;
    hashtable_remove(&topics->names, &topic->node);
    link_remove(&topic->link);
    index_prefix(topics, topic, false);
    mem_free(topic->subscribers);
    mem_free(topic);
}

/* Returns the topic's index in the connection's list, or the length of that list if absent. */
static uint32_t topics_index_of(const struct topics *topics, const struct topic *topic,
                                const struct conn *conn) {
    uint32_t mine = topics_count(conn, topics->kind);
    if (mine == 0)
        return 0;
    const struct subscription *list = shard_conn_of(conn)->subscriptions->of[topics->kind];
    if (mine <= topic->count) {
        uint32_t at = 0;
        while (at < mine && list[at].topic != topic)
            at++;
        return at;
    }
    for (uint32_t i = 0; i < topic->count; i++)
        if (topic->subscribers[i].conn == conn)
            return topic->subscribers[i].at;
    return mine;
}

static bool topics_is_subscribed(const struct topics *topics, const struct topic *topic,
                                 const struct conn *conn) {
    return topics_index_of(topics, topic, conn) < topics_count(conn, topics->kind);
}

/* The memory charged to a subscriber, as if it were the topic's only one. */
static size_t topic_conn_bytes(const struct topic *topic) {
    return sizeof(struct subscription) + sizeof(struct topic_subscriber) + sizeof *topic + topic->name_len;
}

bool topics_subscribe(struct topics *topics, struct topic *topic, struct conn *conn) {
    enum topic_kind kind = topics->kind;
    uint32_t mine = topics_count(conn, kind);
    if (topics_is_subscribed(topics, topic, conn))
        return false;
    if (!shard_conn_of(conn)->subscriptions)
        shard_conn_of(conn)->subscriptions = mem_zalloc(sizeof *shard_conn_of(conn)->subscriptions);
    struct subscriptions *s = shard_conn_of(conn)->subscriptions;
    if (mine == s->cap[kind]) {
        s->cap[kind] = mine ? mine * 2 : TOPICS_FIRST_CAP;
        s->of[kind] = mem_realloc(s->of[kind], s->cap[kind] * sizeof *s->of[kind]);
    }
    if (topic->count == topic->cap) {
        topic->cap = topic->cap ? topic->cap * 2 : TOPICS_FIRST_CAP;
        topic->subscribers = mem_realloc(topic->subscribers, topic->cap * sizeof *topic->subscribers);
    }
    s->of[kind][mine] = (struct subscription){topic, topic->count, conn->user ? conn->user->id : 0}; /* I1 */
    topic->subscribers[topic->count++] = (struct topic_subscriber){conn, mine};
    s->count[kind]++;
    conn->feature_bytes += topic_conn_bytes(topic);
    topics->subscribers++;
    return true;
}

bool topics_unsubscribe(struct topics *topics, struct topic *topic, struct conn *conn) {
    enum topic_kind kind = topics->kind;
    uint32_t mine = topics_index_of(topics, topic, conn);
    if (mine == topics_count(conn, kind))
        return false;
    struct subscription *list = shard_conn_of(conn)->subscriptions->of[kind];
    uint32_t its = list[mine].at;
    const struct topic_subscriber last_subscriber = topic->subscribers[--topic->count]; /* I2 */
    if (its != topic->count) {
        topic->subscribers[its] = last_subscriber;
        shard_conn_of(last_subscriber.conn)->subscriptions->of[kind][last_subscriber.at].at = its;
    }
    const struct subscription last = list[--shard_conn_of(conn)->subscriptions->count[kind]]; /* I2 */
    if (mine != topics_count(conn, kind)) {
        list[mine] = last;
        last.topic->subscribers[last.at].at = mine;
    }
    conn->feature_bytes -= topic_conn_bytes(topic);
    topics->subscribers--;
    return true;
}

void topics_free_subscriptions(struct conn *conn) {
    if (!shard_conn_of(conn)->subscriptions)
        return;
    for (int kind = 0; kind < TOPIC_KINDS; kind++) {
        must(shard_conn_of(conn)->subscriptions->count[kind] == 0);
        mem_free(shard_conn_of(conn)->subscriptions->of[kind]);
    }
    mem_free(shard_conn_of(conn)->subscriptions);
    shard_conn_of(conn)->subscriptions = NULL;
}

void topics_check(const struct topics *topics) {
    uint32_t subscribers = 0;
    hashtable_check(&topics->names);
    LINK_FOR_EACH (const struct topic, topic, &topics->all, link) {
        must(topic->count != 0 || topic->pins != 0 || topic->shards != 0);
        must(topics_find(topics, topic_name(topic), topic->node.hash) == topic);
        subscribers += topic->count;
        for (uint32_t i = 0; i < topic->count; i++) { /* I1 */
            const struct topic_subscriber *l = &topic->subscribers[i];
            must(l->at < topics_count(l->conn, topics->kind));
            const struct subscription *s = &shard_conn_of(l->conn)->subscriptions->of[topics->kind][l->at];
            must(s->topic == topic && s->at == i);
        }
    }
    must(subscribers == topics->subscribers);
}
