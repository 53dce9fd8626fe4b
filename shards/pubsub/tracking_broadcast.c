/* tracking_broadcast.c: invalidations for BCAST clients.
 *
 * A changed key is sent at once to the shards with such clients. They collect and deduplicate keys until the end of
 * the iteration. Prefixes are stored as topics (topics.h), so clients with the same prefix share one encoded
 * message.
 *
 * A client is told only of keys that its user may read, by the key patterns and the databases. The keys that have been
 * collected are sent before a connection's permissions change, or it would keep a stale copy of a key that it could
 * read until then. */
#include "core/acl/acl_check.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/subscriber_index.h"
#include "shards/pubsub/topics.h"
#include "shards/pubsub/tracking.h"
#include "shards/runtime/server.h"

#include <stdlib.h>

struct changed_key {
    struct message message;
    struct hashtable_node node;
    uint64_t writer; /* ID of the last writer */
    int db;
    uint32_t name_len;
    char name[];
};

static struct bytes changed_name(const struct changed_key *key) {
    return bytes_of(key->name, key->name_len);
}

/* Takes the key and keeps it until the end of the iteration. */
static void broadcast_arrive(struct shard *shard, struct message *message) {
    struct changed_key *key = CONTAINER_OF(message, struct changed_key, message);
    struct hashtable *changed = &shard->tracking->changed;
    for (struct hashtable_node *n = hashtable_find(changed, key->node.hash); n; n = hashtable_find_next(n)) {
        struct changed_key *known = CONTAINER_OF(n, struct changed_key, node);
        if (known->db != key->db || !bytes_equal(changed_name(known), changed_name(key)))
            continue;
        known->writer = key->writer;
        mem_free(key);
        return;
    }
    hashtable_add(changed, &key->node);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release); /* a visitor does not flush */
}

bool tracking_broadcast(struct shard *shard, int db, struct bytes name, uint64_t hash, uint64_t writer) {
    struct shard_set shards;
    if (subscriber_index_find(shard->server->subscribers, TOPIC_PREFIXES, BYTES_NONE, &shards) == 0)
        return false;
    SHARD_SET_FOR_EACH (to, &shards) {
        struct changed_key *key = mem_alloc(sizeof *key + name.len);
        *key = (struct changed_key){.message.run = broadcast_arrive,
                                    .node.hash = hash,
                                    .writer = writer,
                                    .db = db,
                                    .name_len = (uint32_t)name.len};
        if (name.len)
            memcpy(key->name, name.ptr, name.len);
        if (to == shard->index)
            broadcast_arrive(shard, &key->message);
        else
            shard_send(shard, to, &key->message);
    }
    return true;
}

static int changed_compare(const void *left, const void *right) {
    const struct changed_key *a = *(struct changed_key *const *)left;
    const struct changed_key *b = *(struct changed_key *const *)right;
    int order = memcmp(a->name, b->name, MIN_OF(a->name_len, b->name_len));
    return order ? order : a->name_len < b->name_len ? -1 : a->name_len > b->name_len;
}

/* The keys changed in one iteration, sorted by name. */
struct changed_list {
    struct changed_key **keys;
    size_t count;
};

static bool has_prefix(const struct changed_key *key, struct bytes prefix) {
    return bytes_starts_with(bytes_of(key->name, key->name_len), prefix);
}

/* What decides the keys that a client is told of, apart from its prefixes. */
struct broadcast_filter {
    const struct acl_user *user; /* NULL: it may read all keys */
    uint64_t except;             /* omits the keys that this client has written last; 0: none */
};

static struct broadcast_filter broadcast_filter_of(const struct conn *conn) {
    return (struct broadcast_filter){.user = conn->user && !conn->user->is_unlimited ? conn->user : NULL,
                                     .except = tracking_mode(conn) & TRACKING_NOLOOP ? conn->id : 0};
}

static bool broadcast_passes(struct broadcast_filter filter, const struct changed_key *key) {
    if (filter.except != 0 && key->writer == filter.except)
        return false;
    return filter.user == NULL || acl_may_read_key(filter.user, key->db, changed_name(key));
}

/* Encodes the names at the start of the list that have this prefix and pass the filter, each once. Returns false if
 * there are none. */
static bool broadcast_text(const struct changed_list *list, struct bytes prefix,
                           struct broadcast_filter filter, struct buf *text) {
    struct resp_out out;
    size_t count = 0;
    const struct changed_key *last = NULL;
    text->len = 0;
    resp_out_init(&out, text, 3);
    for (size_t i = 0; i < list->count && has_prefix(list->keys[i], prefix); i++) {
        const struct changed_key *key = list->keys[i];
        if (!broadcast_passes(filter, key) || (last && bytes_equal(changed_name(last), changed_name(key))))
            continue;
        resp_bulk(&out, changed_name(key));
        last = key;
        count++;
    }
    resp_defer_array(&out, 0, count);
    return count != 0;
}

/* Sends one invalidation to each client of the prefix. Consecutive clients with the same filter share its text. */
static void broadcast_prefix(struct shard *shard, const struct changed_list *list, const struct topic *prefix,
                             struct buf *text) {
    struct broadcast_filter encoded = {};
    bool has_keys = false;
    for (uint32_t i = 0; i < prefix->count; i++) {
        struct conn *conn = prefix->subscribers[i].conn;
        struct broadcast_filter filter = broadcast_filter_of(conn);
        if (i == 0 || filter.user != encoded.user || filter.except != encoded.except)
            has_keys = broadcast_text(list, topic_name(prefix), filter, text);
        encoded = filter;
        if (has_keys)
            tracking_send_invalidation(shard, conn, buf_bytes(text));
    }
}

/* Sends the invalidations for each prefix whose first key in the list is the nth. The list is sorted, so all keys with
 * a prefix are adjacent. */
static void broadcast_from(struct shard *shard, const struct changed_list *list, size_t nth,
                           struct buf *text) {
    struct changed_list rest = {list->keys + nth, list->count - nth};
    struct topics_candidates candidates =
        topics_candidates_of(&shard->pubsub->of[TOPIC_PREFIXES], changed_name(list->keys[nth]));
    for (const struct topic *prefix; (prefix = topics_next_candidate(&candidates)) != NULL;)
        if (nth == 0 || !has_prefix(list->keys[nth - 1], topic_name(prefix)))
            broadcast_prefix(shard, &rest, prefix, text);
}

void tracking_flush(struct shard *shard) {
    struct hashtable *changed = &shard->tracking->changed;
    if (LIKELY(changed->count == 0))
        return;
    struct changed_list list = {.keys = mem_alloc(changed->count * sizeof *list.keys)};
    for (size_t b = 0; b < changed->bucket_count; b++)
        for (struct hashtable_node *n = hashtable_bucket(changed, b); n; n = n->next)
            list.keys[list.count++] = CONTAINER_OF(n, struct changed_key, node);
    qsort(list.keys, list.count, sizeof *list.keys, changed_compare);
    struct buf text;
    buf_init(&text);
    for (size_t i = 0; i < list.count; i++)
        broadcast_from(shard, &list, i, &text);
    buf_deinit(&text);
    for (size_t i = 0; i < list.count; i++)
        mem_free(list.keys[i]);
    mem_free(list.keys);
    hashtable_deinit(changed);
}
