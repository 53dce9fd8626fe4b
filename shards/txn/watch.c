/* watch.c: a hash table of watched keys, each with a list of watchers.
 *
 *   I1  A key is in the table exactly while it has watchers.
 *   I2  engine_ops.on_changed calls this module while any key is watched (shard_observe_changes).
 *   I3  `existed` records whether the key existed at WATCH, and stays accurate while the watcher is clean. When a
 *       database is flushed or swapped, a key that exists neither before nor after has not changed.
 *
 * WATCH first deletes an already expired key, so any later deletion is a real change. */
#include "shards/txn/watch.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/request/multi_batch.h"
#include "shards/runtime/shard.h"

struct watch_entry {
    struct watch_entry *next;
    const struct conn *client;
    bool is_dirty;
    bool existed; /* I3 */
};

struct watched_key {
    struct hashtable_node node;
    struct link in_db; /* in watch.keys_by_db */
    uint64_t hash;     /* of the name */
    struct watch_entry *watchers;
    int db;
    uint32_t len;
    char name[];
};

static struct watched_key *watch_lookup(const struct watch *watch, int db, struct bytes key, uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&watch->keys, keyhash_in_db(hash, db)); n;
         n = hashtable_find_next(n)) {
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
        for (struct watch_entry *entry = key->watchers; entry;) {
            struct watch_entry *after = entry->next;
            mem_free(entry);
            entry = after;
        }
        mem_free(key);
    }
    hashtable_deinit(&watch->keys);
    link_groups_deinit(&watch->keys_by_db);
}

/* True if the key exists and has not expired. */
static bool watch_key_exists(const struct shard *shard, int db, struct bytes key, uint64_t hash) {
    const struct keyspace *ks = engine_find_db(&shard->engine, db);
    const struct entry *e = ks ? keyspace_find(ks, key, hash) : NULL;
    return e != NULL && !entry_is_expired(e, shard->engine.now_ms);
}

void watch_add(struct shard *shard, const struct conn *client, int db, struct bytes key, uint64_t hash) {
    struct watch *watch = shard->watch;
    struct watched_key *watched = watch_lookup(watch, db, key, hash);
    if (!watched) {
        watched = mem_zalloc(sizeof *watched + key.len);
        watched->node.hash = keyhash_in_db(hash, db);
        watched->hash = hash;
        watched->db = db;
        watched->len = (uint32_t)key.len;
        if (key.len)
            memcpy(watched->name, key.ptr, key.len);
        hashtable_add(&watch->keys, &watched->node); /* I1 */
        link_groups_add(&watch->keys_by_db, (uint64_t)db, &watched->in_db);
        shard_observe_changes(shard, &watch->is_observing, watch->keys.count != 0);
    }
    for (const struct watch_entry *entry = watched->watchers; entry; entry = entry->next)
        if (entry->client == client)
            return;
    struct watch_entry *entry = mem_zalloc(sizeof *entry);
    entry->client = client;
    entry->existed = watch_key_exists(shard, db, key, hash);
    entry->next = watched->watchers;
    watched->watchers = entry;
}

bool watch_take(struct shard *shard, const struct conn *client, int db, struct bytes key, uint64_t hash) {
    struct watch *watch = shard->watch;
    struct watched_key *watched = watch_lookup(watch, db, key, hash);
    if (!watched)
        return true;
    struct watch_entry **at = &watched->watchers;
    while (*at && (*at)->client != client)
        at = &(*at)->next;
    struct watch_entry *entry = *at;
    if (!entry)
        return true;
    bool is_clean = !entry->is_dirty && (!entry->existed || watch_key_exists(shard, db, key, hash));
    *at = entry->next;
    mem_free(entry);
    if (!watched->watchers) { /* I1 */
        hashtable_remove(&watch->keys, &watched->node);
        link_groups_remove(&watch->keys_by_db, &watched->in_db);
        mem_free(watched);
        shard_observe_changes(shard, &watch->is_observing, watch->keys.count != 0);
    }
    return is_clean;
}

void watch_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash) {
    const struct watched_key *watched = watch_lookup(shard->watch, db, key, hash);
    if (watched)
        for (struct watch_entry *entry = watched->watchers; entry; entry = entry->next)
            entry->is_dirty = true;
}

void watch_note_replaced(struct shard *shard, int db) {
    struct link *head = link_groups_find(&shard->watch->keys_by_db, (uint64_t)db);
    if (head == NULL)
        return;
    LINK_FOR_EACH (struct watched_key, key, head, in_db) {
        bool exists = watch_key_exists(shard, db, bytes_of(key->name, key->len), key->hash);
        for (struct watch_entry *entry = key->watchers; entry; entry = entry->next)
            entry->is_dirty |= entry->existed || exists; /* I3 */
    }
}

void watch_check(const struct watch *watch) {
    hashtable_check(&watch->keys);
    for (struct hashtable_node *n = hashtable_first(&watch->keys); n; n = hashtable_next(&watch->keys, n)) {
        const struct watched_key *key = CONTAINER_OF(n, struct watched_key, node);
        must(key->watchers != NULL);
    }
}

bool watch_take_all(const struct multi_batch *batch, struct shard *shard) {
    bool is_clean = true;
    for (unsigned i = 0; i < batch->watched.count; i++) {
        const struct key_ref *ref = &batch->watched.items[i];
        if (ref->owner != shard->index)
            continue;
        uint64_t hash = keyhash_hash(ref->name, shard->engine.hash_seed);
        is_clean &= watch_take(shard, batch->watcher, ref->db, ref->name, hash);
    }
    return is_clean;
}
