/* watch.c: a hash table of watched keys, and one of their watchers.
 *
 * A key lists only its *clean* watchers, which have seen no change yet. So each watcher costs one step in all, however
 * many others there are and however often the key is written.
 *
 *   I1  A key is in the table exactly while it has watchers.
 *   I2  engine_ops.on_changed calls this module while any key is watched (shard_observe_changes).
 *   I3  `existed` records whether the key existed at WATCH, and stays accurate while the watcher is clean. When a
 *       database is flushed or swapped, a key that exists neither before nor after has not changed.
 *
 * WATCH first deletes an already expired key, so any later deletion is a real change. */
#include "shards/execute/owner/watch.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/runtime/shard.h"

struct watch_entry {
    struct hashtable_node node; /* in watch.entries */
    struct link clean;          /* in watched_key.clean; unlinked once the key has changed */
    const struct watched_key *key;
    const struct conn *client;
    bool existed; /* I3 */
};

struct watched_key {
    struct hashtable_node node;
    struct link in_db;    /* in watch.keys_by_db */
    uint64_t hash;        /* of the name */
    struct link clean;    /* struct watch_entry */
    size_t watcher_count; /* watch.held counts as one */
    bool is_held;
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

static uint64_t watch_entry_hash(const struct watched_key *key, const struct conn *client) {
    return keyhash_hash(bytes_of((const char *)&client, sizeof(uintptr_t)), key->node.hash);
}

static struct watch_entry *watch_find_entry(const struct watch *watch, const struct watched_key *key,
                                            const struct conn *client) {
    for (struct hashtable_node *n = hashtable_find(&watch->entries, watch_entry_hash(key, client)); n;
         n = hashtable_find_next(n)) {
        struct watch_entry *entry = CONTAINER_OF(n, struct watch_entry, node);
        if (entry->key == key && entry->client == client)
            return entry;
    }
    return NULL;
}

void watch_deinit(struct watch *watch) {
    for (struct hashtable_node *n = hashtable_first(&watch->entries), *next; n; n = next) {
        next = hashtable_next(&watch->entries, n);
        mem_free(CONTAINER_OF(n, struct watch_entry, node));
    }
    for (struct hashtable_node *n = hashtable_first(&watch->keys), *next; n; n = next) {
        next = hashtable_next(&watch->keys, n);
        mem_free(CONTAINER_OF(n, struct watched_key, node));
    }
    DYNARRAY_DEINIT(&watch->held);
    hashtable_deinit(&watch->entries);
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
        link_init_head(&watched->clean);
        watched->len = (uint32_t)key.len;
        if (key.len)
            memcpy(watched->name, key.ptr, key.len);
        hashtable_add(&watch->keys, &watched->node); /* I1 */
        link_groups_add(&watch->keys_by_db, (uint64_t)db, &watched->in_db);
        shard_observe_changes(shard, &watch->is_observing, watch->keys.count != 0);
    } else if (watch_find_entry(watch, watched, client) != NULL) {
        return;
    }
    struct watch_entry *entry = mem_alloc(sizeof *entry);
    *entry = (struct watch_entry){.node.hash = watch_entry_hash(watched, client),
                                  .key = watched,
                                  .client = client,
                                  .existed = watch_key_exists(shard, db, key, hash)};
    hashtable_add(&watch->entries, &entry->node);
    link_push_back(&watched->clean, &entry->clean);
    watched->watcher_count++;
}

static bool watch_entry_is_clean(const struct shard *shard, const struct watch_entry *entry) {
    const struct watched_key *key = entry->key;
    return link_is_linked(&entry->clean) &&
           (!entry->existed || watch_key_exists(shard, key->db, bytes_of(key->name, key->len), key->hash));
}

bool watch_is_clean(const struct shard *shard, const struct conn *client, int db, struct bytes key,
                    uint64_t hash) {
    const struct watched_key *watched = watch_lookup(shard->watch, db, key, hash);
    const struct watch_entry *entry = watched ? watch_find_entry(shard->watch, watched, client) : NULL;
    return !entry || watch_entry_is_clean(shard, entry);
}

static void watch_release(struct shard *shard, struct watched_key *watched) {
    struct watch *watch = shard->watch;
    if (--watched->watcher_count != 0) /* I1 */
        return;
    hashtable_remove(&watch->keys, &watched->node);
    link_groups_remove(&watch->keys_by_db, &watched->in_db);
    mem_free(watched);
    shard_observe_changes(shard, &watch->is_observing, watch->keys.count != 0);
}

bool watch_take(struct shard *shard, const struct conn *client, int db, struct bytes key, uint64_t hash) {
    struct watch *watch = shard->watch;
    struct watched_key *watched = watch_lookup(watch, db, key, hash);
    struct watch_entry *entry = watched ? watch_find_entry(watch, watched, client) : NULL;
    if (!entry)
        return true;
    bool is_clean = watch_entry_is_clean(shard, entry);
    link_remove(&entry->clean);
    hashtable_remove(&watch->entries, &entry->node);
    mem_free(entry);
    watch_release(shard, watched);
    return is_clean;
}

static void watch_mark_dirty(struct watched_key *watched) {
    LINK_FOR_EACH_SAFE (struct watch_entry, entry, &watched->clean, clean)
        link_remove(&entry->clean);
}

void watch_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash) {
    struct watched_key *watched = watch_lookup(shard->watch, db, key, hash);
    if (watched == NULL)
        return;
    if (shard_runner(shard)->run->undo == NULL) {
        watch_mark_dirty(watched);
    } else if (!watched->is_held) {
        watched->is_held = true;
        watched->watcher_count++;
        DYNARRAY_PUSH(&shard->watch->held, watched);
    }
}

void watch_end_attempt(struct shard *shard, bool is_kept) {
    while (shard->watch->held.count != 0) {
        struct watched_key *watched = DYNARRAY_POP(&shard->watch->held);
        watched->is_held = false;
        if (is_kept)
            watch_mark_dirty(watched);
        watch_release(shard, watched);
    }
}

void watch_note_replaced(struct shard *shard, int db) {
    struct link *head = link_groups_find(&shard->watch->keys_by_db, (uint64_t)db);
    if (head == NULL)
        return;
    LINK_FOR_EACH (struct watched_key, key, head, in_db) {
        bool exists = watch_key_exists(shard, db, bytes_of(key->name, key->len), key->hash);
        LINK_FOR_EACH_SAFE (struct watch_entry, entry, &key->clean, clean)
            if (entry->existed || exists) /* I3 */
                link_remove(&entry->clean);
    }
}

void watch_check(const struct watch *watch) {
    hashtable_check(&watch->keys);
    hashtable_check(&watch->entries);
    for (struct hashtable_node *n = hashtable_first(&watch->keys); n; n = hashtable_next(&watch->keys, n)) {
        const struct watched_key *key = CONTAINER_OF(n, struct watched_key, node);
        must(key->watcher_count != 0);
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

struct unwatch_message {
    struct message message;
    struct multi_batch *batch; /* the keys to unwatch on one owner */
};

static void watch_on_forget(struct shard *shard, struct message *message) {
    struct unwatch_message *unwatch = CONTAINER_OF(message, struct unwatch_message, message);
    (void)watch_take_all(unwatch->batch, shard);
    multi_batch_free(unwatch->batch);
    mem_free(unwatch);
}

void watch_forget(struct shard *shard, const struct conn *client, struct key_list *keys) {
    struct shard_set owners = {{0}};
    struct multi_batch *of_owner[SHARDS_MAX]; /* valid for `owners` only */
    for (unsigned i = 0; i < keys->count; i++) {
        const struct key_ref *ref = &keys->items[i];
        if (!shard_set_has(&owners, ref->owner)) {
            shard_set_add(&owners, ref->owner);
            of_owner[ref->owner] = multi_batch_new();
            of_owner[ref->owner]->watcher = client;
        }
        key_list_push(&of_owner[ref->owner]->watched, *ref);
    }
    keys->count = 0;
    SHARD_SET_FOR_EACH (i, &owners) {
        struct unwatch_message *unwatch = mem_zalloc_uncounted(sizeof *unwatch);
        unwatch->message.run = watch_on_forget;
        unwatch->batch = of_owner[i];
        if (i == shard->index)
            watch_on_forget(shard, &unwatch->message);
        else
            shard_send(shard, i, &unwatch->message);
    }
}
