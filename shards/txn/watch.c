/* watch.c: a small chained table of watched keys, each with the marks of its watchers.
 *
 *   I1  a watched key is in the table exactly while it has marks.
 *   I2  engine_ops.on_changed leads here while there are watched keys (shard_observe_changes).
 *   I3  was_there tells whether the key existed when its marks were made, as long as one of them is clean: a change
 *       would have made them dirty. Where a whole database is replaced, a key that is there neither before nor after
 *       has not changed.
 *
 * A key whose time is over when it is first watched is deleted then, so that a later deletion is a change. */
#include "shards/txn/watch.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/request/exec_batch.h"
#include "shards/runtime/shard.h"

struct watch_mark {
    struct watch_mark *next;
    const struct conn *client;
    bool is_dirty;
    bool was_there; /* I3 */
};

struct watched_key {
    struct hashtable_node node;
    struct watch_mark *marks;
    int db;
    uint32_t len;
    char name[];
};

static struct watched_key *watch_lookup(const struct watch *watch, int db, struct bytes key, uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&watch->keys, hash); n; n = hashtable_find_next(n)) {
        struct watched_key *watched = CONTAINER_OF(n, struct watched_key, node);
        if (watched->db == db && bytes_equal(bytes_of(watched->name, watched->len), key))
            return watched;
    }
    return NULL;
}

void watch_deinit(struct watch *watch) {
    for (struct hashtable_node *n = hashtable_first(&watch->keys), *next; n; n = next) {
        next = hashtable_next(&watch->keys, n);
        struct watched_key *key = CONTAINER_OF(n, struct watched_key, node);
        for (struct watch_mark *mark = key->marks; mark;) {
            struct watch_mark *after = mark->next;
            mem_free(mark);
            mark = after;
        }
        mem_free(key);
    }
    hashtable_deinit(&watch->keys);
}

/* Is the key there, in the eyes of a client? */
static bool watch_finds(const struct shard *shard, int db, struct bytes key, uint64_t hash) {
    const struct keyspace *ks = engine_find_db(&shard->engine, db);
    const struct entry *e = ks ? keyspace_find(ks, key, hash) : NULL;
    return e != NULL && !entry_is_expired(e, shard->engine.now_ms);
}

void watch_add(struct shard *shard, const struct conn *client, int db, struct bytes key, uint64_t hash) {
    struct watch *watch = shard->watch;
    struct watched_key *watched = watch_lookup(watch, db, key, hash);
    if (!watched) {
        watched = mem_zalloc(sizeof *watched + key.len);
        watched->node.hash = hash;
        watched->db = db;
        watched->len = (uint32_t)key.len;
        if (key.len)
            memcpy(watched->name, key.ptr, key.len);
        hashtable_add(&watch->keys, &watched->node); /* I1 */
        shard_observe_changes(shard, &watch->is_observing, watch->keys.count != 0);
    }
    for (const struct watch_mark *mark = watched->marks; mark; mark = mark->next)
        if (mark->client == client)
            return;
    struct watch_mark *mark = mem_zalloc(sizeof *mark);
    mark->client = client;
    mark->was_there = watch_finds(shard, db, key, hash);
    mark->next = watched->marks;
    watched->marks = mark;
}

bool watch_take(struct shard *shard, const struct conn *client, int db, struct bytes key, uint64_t hash) {
    struct watch *watch = shard->watch;
    struct watched_key *watched = watch_lookup(watch, db, key, hash);
    if (!watched)
        return true;
    struct watch_mark **at = &watched->marks;
    while (*at && (*at)->client != client)
        at = &(*at)->next;
    struct watch_mark *mark = *at;
    if (!mark)
        return true;
    bool is_clean = !mark->is_dirty && (!mark->was_there || watch_finds(shard, db, key, hash));
    *at = mark->next;
    mem_free(mark);
    if (!watched->marks) { /* I1 */
        hashtable_remove(&watch->keys, &watched->node);
        mem_free(watched);
        shard_observe_changes(shard, &watch->is_observing, watch->keys.count != 0);
    }
    return is_clean;
}

void watch_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash) {
    const struct watched_key *watched = watch_lookup(shard->watch, db, key, hash);
    if (watched)
        for (struct watch_mark *mark = watched->marks; mark; mark = mark->next)
            mark->is_dirty = true;
}

void watch_note_replaced(struct shard *shard, int db) {
    const struct hashtable *keys = &shard->watch->keys;
    for (struct hashtable_node *n = hashtable_first(keys); n; n = hashtable_next(keys, n)) {
        struct watched_key *key = CONTAINER_OF(n, struct watched_key, node);
        if (key->db != db)
            continue;
        bool is_there = watch_finds(shard, db, bytes_of(key->name, key->len), n->hash);
        for (struct watch_mark *mark = key->marks; mark; mark = mark->next)
            mark->is_dirty |= mark->was_there || is_there; /* I3 */
    }
}

void watch_check(const struct watch *watch) {
    hashtable_check(&watch->keys);
    for (struct hashtable_node *n = hashtable_first(&watch->keys); n; n = hashtable_next(&watch->keys, n)) {
        const struct watched_key *key = CONTAINER_OF(n, struct watched_key, node);
        must(key->marks != NULL);
    }
}

bool watch_take_all(const struct exec_batch *bundle, struct shard *shard) {
    bool is_clean = true;
    for (unsigned i = 0; i < bundle->watched.count; i++) {
        const struct key_ref *place = &bundle->watched.items[i];
        if (place->owner != shard->index)
            continue;
        uint64_t hash = keyhash_hash(place->name, shard->engine.hash_seed);
        is_clean &= watch_take(shard, bundle->watcher, place->db, place->name, hash);
    }
    return is_clean;
}
