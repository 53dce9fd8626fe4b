/* tracking_broadcast.c: invalidations for BCAST clients.
 *
 * A changed key that may match a prefix is sent at once to the shards with such clients. They collect and deduplicate
 * keys until the end of the iteration. Prefixes are stored as topics (topics.h), so clients with the same prefix share
 * one encoded message.
 *
 * A client is told only of keys that its user may read, by the key patterns and the databases. The keys that have been
 * collected are sent before a connection's permissions change, or it would keep a stale copy of a key that it could
 * read until then. */
#include "core/acl/acl_check.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/receipt.h"
#include "shards/pubsub/subscriber_index.h"
#include "shards/pubsub/topics.h"
#include "shards/pubsub/tracking.h"
#include "shards/runtime/server.h"

#include <stdlib.h>

struct changed_key {
    struct message message;
    struct hashtable_node node;
    struct receipt *receipt; /* until the key has arrived */
    uint64_t writer;         /* ID of the last writer, for NOLOOP; 0: the change was implicit */
    uint64_t cause;          /* ID of the client whose commands have caused all changes; 0: none has */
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
    receipt_sign(shard, key->receipt);
    for (struct hashtable_node *n = hashtable_find(changed, key->node.hash); n; n = hashtable_find_next(n)) {
        struct changed_key *known = CONTAINER_OF(n, struct changed_key, node);
        if (known->db != key->db || !bytes_equal(changed_name(known), changed_name(key)))
            continue;
        known->writer = key->writer;
        known->cause = known->cause == key->cause ? key->cause : 0;
        mem_free(key);
        return;
    }
    hashtable_add(changed, &key->node);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release); /* a visitor does not flush */
}

enum { PREFIX_BYTES_MAX = 63, PREFIX_HASH_SHIFT = 52 };
static_assert((UINT64_MAX >> PREFIX_HASH_SHIFT) + 1 == (uint64_t)TRACKING_PREFIX_WORDS * 64);

/* Extends the hash of a prefix, which starts as 0, by one byte. */
static uint64_t prefix_hash_add(uint64_t hash, char byte) {
    return (hash + (uint8_t)byte + 1) * UINT64_C(0x9e3779b97f4a7c15);
}

void tracking_add_prefix(struct tracking_prefixes *prefixes, struct bytes prefix) {
    size_t len = MIN_OF(prefix.len, (size_t)PREFIX_BYTES_MAX);
    uint64_t hash = 0;
    for (size_t i = 0; i < len; i++)
        hash = prefix_hash_add(hash, prefix.ptr[i]);
    uint64_t bit = hash >> PREFIX_HASH_SHIFT;
    prefixes->lengths |= UINT64_C(1) << len;
    prefixes->words[bit / 64] |= UINT64_C(1) << bit % 64;
}

bool tracking_may_match(const struct tracking_prefixes *prefixes, struct bytes key) {
    uint64_t hash = 0;
    size_t len = 0;
    for (uint64_t lengths = prefixes->lengths; lengths != 0; lengths >>= 1) {
        uint64_t bit = hash >> PREFIX_HASH_SHIFT;
        if (lengths & (prefixes->words[bit / 64] >> bit % 64) & 1)
            return true;
        if (len == key.len)
            break;
        hash = prefix_hash_add(hash, key.ptr[len++]);
    }
    return false;
}

bool tracking_broadcast(struct shard *shard, int db, struct bytes name, uint64_t hash, bool is_implicit) {
    struct shard_set shards;
    if (subscriber_index_find(shard->server->subscribers, TOPIC_PREFIXES, BYTES_NONE, &shards) == 0)
        return false;
    if (!tracking_may_match(&shard->tracking->prefixes, name))
        return true;
    struct push_cause cause = shard_get_cause(shard);
    struct receipt *receipt = receipt_issue(shard, cause);
    receipt_note_key(shard, hash);
    SHARD_SET_FOR_EACH (to, &shards) {
        struct changed_key *key = mem_alloc(sizeof *key + name.len);
        *key = (struct changed_key){.message.run = broadcast_arrive,
                                    .node.hash = hash,
                                    .receipt = receipt_retain(receipt),
                                    .writer = is_implicit ? 0 : cause.conn_id,
                                    .cause = cause.conn_id,
                                    .db = db,
                                    .name_len = (uint32_t)name.len};
        if (name.len)
            memcpy(key->name, name.ptr, name.len);
        if (to == shard->index || shard_stops_all(shard))
            broadcast_arrive(shard->server->shards[to], &key->message);
        else
            shard_send(shard, to, &key->message);
    }
    receipt_release(shard, receipt);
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
    uint64_t cause; /* unless 0: passes only the keys of this cause if `is_own`, and otherwise the others */
    bool is_own;
};

static struct broadcast_filter broadcast_filter_of(const struct conn *conn) {
    return (struct broadcast_filter){.user = conn->user && !conn->user->is_unlimited ? conn->user : NULL,
                                     .except = tracking_mode(conn) & TRACKING_NOLOOP ? conn->id : 0};
}

static bool broadcast_passes(struct broadcast_filter filter, const struct changed_key *key) {
    if (filter.except != 0 && key->writer == filter.except)
        return false;
    if (filter.cause != 0 && (key->cause == filter.cause) != filter.is_own)
        return false;
    return filter.user == NULL || acl_may_read_key(filter.user, key->db, changed_name(key));
}

/* Encodes the names at the start of the list that have this prefix and pass the filter, each once. Returns their
 * tracking_key_bit, so 0 if there are none. */
static uint64_t broadcast_text(const struct changed_list *list, struct bytes prefix,
                               struct broadcast_filter filter, struct buf *text) {
    struct resp_out out;
    size_t count = 0;
    uint64_t key_bits = 0;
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
        key_bits |= tracking_key_bit(key->node.hash);
    }
    resp_defer_array(&out, 0, count);
    return key_bits;
}

/* Sends two invalidations to a client whose replies are outstanding. That of other clients' changes overtakes them, and
 * that of its own does not. */
static void broadcast_apart(struct shard *shard, struct conn *conn, const struct changed_list *list,
                            struct bytes prefix) {
    struct broadcast_filter filter = broadcast_filter_of(conn);
    struct buf text = {};
    filter.cause = conn->id;
    for (int part = 0; part < 2; part++) {
        filter.is_own = part == 1;
        uint64_t key_bits = broadcast_text(list, prefix, filter, &text);
        if (key_bits != 0)
            tracking_send(shard, conn,
                          (struct tracking_invalidation){buf_bytes(&text), key_bits, filter.is_own});
    }
    buf_deinit(&text);
}

/* Sends one invalidation to each client of the prefix. Consecutive clients with the same filter share its text. */
static void broadcast_prefix(struct shard *shard, const struct changed_list *list, const struct topic *prefix,
                             struct buf *text) {
    struct broadcast_filter encoded = {};
    bool is_encoded = false;
    uint64_t key_bits = 0;
    for (uint32_t i = 0; i < prefix->count; i++) {
        struct conn *conn = prefix->subscribers[i].conn;
        if (!reply_order_is_idle(&conn->order) && tracking_redirect_id(conn) == 0) {
            broadcast_apart(shard, conn, list, topic_name(prefix));
            continue;
        }
        struct broadcast_filter filter = broadcast_filter_of(conn);
        if (!is_encoded || filter.user != encoded.user || filter.except != encoded.except)
            key_bits = broadcast_text(list, topic_name(prefix), filter, text);
        encoded = filter;
        is_encoded = true;
        if (key_bits != 0)
            tracking_send(shard, conn, (struct tracking_invalidation){buf_bytes(text), key_bits, false});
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
