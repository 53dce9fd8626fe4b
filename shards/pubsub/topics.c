/* topics.c: two lists for each side of the relation, with places that point at each other.
 *
 *   I1  topic->listeners[i] = {conn, k} exactly if conn's k-th subscription of this kind is {topic, i}.
 *   I2  both lists are dense: the last one moves to where one has left, and its partner is told.
 *
 * A table of pairs would find a pair at once, but cost as much memory again. The search through the shorter list is
 * short unless thousands of clients each listen to thousands of channels, and a message is copied to an array of
 * connections either way. */
#include "shards/pubsub/topics.h"

#include "core/base/mem.h"

enum { TOPICS_FIRST_CAP = 4 };

void topics_init(struct topics *topics, enum conn_topic_kind kind) {
    *topics = (struct topics){.kind = kind};
    hashtable_init(&topics->names);
    link_init_head(&topics->all);
}

void topics_deinit(struct topics *topics) {
    struct link *node;
    must(topics->listeners == 0);
    while ((node = link_pop_front(&topics->all)) != NULL) {
        struct topic *topic = CONTAINER_OF(node, struct topic, link);
        mem_free(topic->listeners);
        mem_free(topic);
    }
    hashtable_deinit(&topics->names);
}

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
    return topic;
}

void topics_release(struct topics *topics, struct topic *topic) {
    if (topic->count != 0 || topic->pins != 0 || topic->shards != 0)
        return;
    hashtable_remove(&topics->names, &topic->node);
    link_remove(&topic->link);
    mem_free(topic->listeners);
    mem_free(topic);
}

/* Where the topic stands among the connection's; conn->subscribed[kind] if it does not. */
static uint32_t topics_place(const struct topics *topics, const struct topic *topic,
                             const struct conn *conn) {
    uint32_t mine = conn->subscribed[topics->kind];
    if (mine == 0)
        return 0;
    const struct subscription *list = conn->subscriptions->of[topics->kind];
    if (mine <= topic->count) {
        uint32_t at = 0;
        while (at < mine && list[at].topic != topic)
            at++;
        return at;
    }
    for (uint32_t i = 0; i < topic->count; i++)
        if (topic->listeners[i].conn == conn)
            return topic->listeners[i].at;
    return mine;
}

/* What a listener costs; as if it had the topic for itself, as far as that goes. */
static size_t topic_conn_bytes(const struct topic *topic) {
    return sizeof(struct subscription) + sizeof(struct topic_subscriber) + sizeof *topic + topic->name_len;
}

bool topics_subscribe(struct topics *topics, struct topic *topic, struct conn *conn) {
    enum conn_topic_kind kind = topics->kind;
    uint32_t mine = conn->subscribed[kind];
    if (topics_place(topics, topic, conn) < mine)
        return false;
    if (!conn->subscriptions)
        conn->subscriptions = mem_zalloc(sizeof *conn->subscriptions);
    struct subscriptions *s = conn->subscriptions;
    if (mine == s->cap[kind]) {
        s->cap[kind] = mine ? mine * 2 : TOPICS_FIRST_CAP;
        s->of[kind] = mem_realloc(s->of[kind], s->cap[kind] * sizeof *s->of[kind]);
    }
    if (topic->count == topic->cap) {
        topic->cap = topic->cap ? topic->cap * 2 : TOPICS_FIRST_CAP;
        topic->listeners = mem_realloc(topic->listeners, topic->cap * sizeof *topic->listeners);
    }
    s->of[kind][mine] = (struct subscription){topic, topic->count}; /* I1 */
    topic->listeners[topic->count++] = (struct topic_subscriber){conn, mine};
    conn->subscribed[kind]++;
    conn->subscribed_bytes += topic_conn_bytes(topic);
    topics->listeners++;
    return true;
}

bool topics_unsubscribe(struct topics *topics, struct topic *topic, struct conn *conn) {
    enum conn_topic_kind kind = topics->kind;
    uint32_t mine = topics_place(topics, topic, conn);
    if (mine == conn->subscribed[kind])
        return false;
    struct subscription *list = conn->subscriptions->of[kind];
    uint32_t its = list[mine].at;
    const struct topic_subscriber last_listener = topic->listeners[--topic->count]; /* I2 */
    if (its != topic->count) {
        topic->listeners[its] = last_listener;
        last_listener.conn->subscriptions->of[kind][last_listener.at].at = its;
    }
    const struct subscription last = list[--conn->subscribed[kind]]; /* I2 */
    if (mine != conn->subscribed[kind]) {
        list[mine] = last;
        last.topic->listeners[last.at].at = mine;
    }
    conn->subscribed_bytes -= topic_conn_bytes(topic);
    topics->listeners--;
    return true;
}

void topics_free_subscriptions(struct conn *conn) {
    if (!conn->subscriptions)
        return;
    for (int kind = 0; kind < CONN_TOPIC_KINDS; kind++) {
        must(conn->subscribed[kind] == 0);
        mem_free(conn->subscriptions->of[kind]);
    }
    mem_free(conn->subscriptions);
    conn->subscriptions = NULL;
}

void topics_check(const struct topics *topics) {
    uint32_t listeners = 0;
    hashtable_check(&topics->names);
    for (const struct link *node = topics->all.next; node != &topics->all; node = node->next) {
        const struct topic *topic = CONTAINER_OF(node, const struct topic, link);
        must(topic->count != 0 || topic->pins != 0 || topic->shards != 0);
        must(topics_find(topics, topic_name(topic), topic->node.hash) == topic);
        listeners += topic->count;
        for (uint32_t i = 0; i < topic->count; i++) { /* I1 */
            const struct topic_subscriber *l = &topic->listeners[i];
            must(l->at < l->conn->subscribed[topics->kind]);
            const struct subscription *s = &l->conn->subscriptions->of[topics->kind][l->at];
            must(s->topic == topic && s->at == i);
        }
    }
    must(listeners == topics->listeners);
}
