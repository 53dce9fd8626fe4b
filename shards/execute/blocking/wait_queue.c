/* wait_queue.c: one queue of entries per key with blocked clients.
 *
 *   I1  A wait_queue_key exists while its queue is not empty or it is about to be served.
 *   I2  Entries are in the order in which their commands found the key empty.
 *   I3  engine_ops.on_ready is set exactly while a client is blocked here; otherwise a write pays one comparison.
 *
 * No wake-up is lost. An entry is queued in the same step in which the key was found empty (for lent keys, when they
 * are returned and unlocked), so a later write finds it. Then the client is served at once, or it is CLAIMED and its
 * claimer retries (blocked_client.h), or a scheduled retry will see the key (is_retry_pending). */
#include "shards/execute/blocking/wait_queue_internal.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/lent.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/runtime/shard.h"

void wait_queue_init(struct wait_queue *queue) {
    *queue = (struct wait_queue){0};
    link_init_head(&queue->timed_retries);
    link_init_head(&queue->ready);
    link_init_head(&queue->served);
    link_init_head(&queue->needs_locks);
}

void wait_queue_deinit(struct wait_queue *queue) {
    for (struct hashtable_node *n = hashtable_first(&queue->keys), *next; n; n = next) {
        next = hashtable_next(&queue->keys, n);
        mem_free(CONTAINER_OF(n, struct wait_queue_key, node));
    }
    hashtable_deinit(&queue->keys);
    link_groups_deinit(&queue->keys_by_db);
}

/* ---- the table ---- */

static struct wait_queue_key *find_key(const struct wait_queue *queue, int db, struct bytes name,
                                       uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&queue->keys, keyhash_in_db(hash, db)); n;
         n = hashtable_find_next(n)) {
        struct wait_queue_key *key = CONTAINER_OF(n, struct wait_queue_key, node);
        if (key->db == db && bytes_equal(bytes_of(key->name, key->name_bytes), name))
            return key;
    }
    return NULL;
}

static struct wait_queue_key *get_key(struct shard *shard, int db, struct bytes name, uint64_t hash) {
    struct wait_queue *queue = shard->wait_queue;
    struct wait_queue_key *key = find_key(queue, db, name, hash);
    if (key)
        return key;
    key = mem_zalloc(sizeof *key + name.len + 1);
    key->node.hash = keyhash_in_db(hash, db);
    key->hash = hash;
    key->db = db;
    key->name_bytes = name.len;
    if (name.len)
        memcpy(key->name, name.ptr, name.len);
    link_init_head(&key->entries);
    link_init_head(&key->followers);
    hashtable_add(&queue->keys, &key->node);
    link_groups_add(&queue->keys_by_db, (uint64_t)db, &key->in_db);
    shard->engine.ops.on_ready = wait_queue_note_ready; /* I3 */
    return key;
}

/* Called whenever a key may have become unused (I1). */
void wait_queue__drop_key(struct shard *shard, struct wait_queue_key *key) {
    if (key->count || key->is_busy || link_is_linked(&key->ready))
        return;
    must(!key->is_reserved);
    hashtable_remove(&shard->wait_queue->keys, &key->node);
    link_groups_remove(&shard->wait_queue->keys_by_db, &key->in_db);
    mem_free(key);
    if (shard->wait_queue->keys.count == 0)
        shard->engine.ops.on_ready = NULL; /* I3 */
}

/* ---- entries ---- */

static bool is_move(const struct blocked_client *w) {
    return w->mode == BLOCKED_CLIENT_SINGLE_SHARD && !w->is_any_key;
}

static void enqueue_entries(struct shard *shard, struct blocked_client_part *part) {
    for (unsigned i = 0; i < part->entry_count; i++) {
        struct wait_queue_entry *entry = &part->entries[i];
        entry->key = get_key(shard, part->client->request.db, entry->name, entry->hash);
        entry->seen = entry->key->events;
        link_push_back(&entry->key->entries, &entry->link); /* I2 */
        entry->key->count++;
        entry->key->move_count += is_move(part->client);
        if (part->client->needs_all_keys && entry->key->nokey_count++ == 0)
            shard->wait_queue->nokey_key_count++;
    }
    if (blocked_client_has_timed_retry(part->client, BLOCKED_CLIENT_SINGLE_SHARD))
        link_push_back(&shard->wait_queue->timed_retries, &part->timed);
}

void wait_queue__dequeue(struct shard *shard, struct blocked_client_part *part) {
    link_remove(&part->timed);
    for (unsigned i = 0; i < part->entry_count; i++) {
        struct wait_queue_entry *entry = &part->entries[i];
        if (!link_is_linked(&entry->link))
            continue;
        link_remove(&entry->link);
        entry->key->count--;
        entry->key->move_count -= is_move(part->client);
        if (part->client->needs_all_keys && --entry->key->nokey_count == 0)
            shard->wait_queue->nokey_key_count--;
        wait_queue__drop_key(shard, entry->key);
    }
}

void wait_queue__mark_ready(struct shard *shard, struct wait_queue_key *key) {
    if (!link_is_linked(&key->ready))
        link_push_back(&shard->wait_queue->ready, &key->ready);
}

void wait_queue__end_retry(struct shard *shard, struct blocked_client_part *part) {
    if (!part->is_retry_pending)
        return;
    part->is_retry_pending = false;
    for (unsigned i = 0; i < part->entry_count; i++) {
        struct wait_queue_entry *entry = &part->entries[i];
        if (link_is_linked(&entry->link) && entry->key->is_held)
            wait_queue__mark_ready(shard, entry->key);
    }
}

void wait_queue_enqueue(struct shard *shard, struct blocked_client_part *part) {
    if (link_is_linked(&part->entries[0].link))
        wait_queue__end_retry(shard, part);
    else
        enqueue_entries(shard, part);
}

static void note_event(struct shard *shard, struct wait_queue_key *key) {
    key->events++;
    wait_queue__mark_ready(shard, key);
}

void wait_queue_note_ready(void *ctx, int db, struct bytes name, uint64_t hash) {
    struct shard *shard = ctx;
    struct wait_queue_key *key = find_key(shard->wait_queue, db, name, hash);
    if (key)
        note_event(shard, key);
}

void wait_queue_note_returned(struct shard *shard, int db, struct bytes name, uint64_t hash) {
    struct wait_queue_key *key = find_key(shard->wait_queue, db, name, hash);
    if (key && key->is_held)
        wait_queue__mark_ready(shard, key);
}

void wait_queue_note_replaced(struct shard *shard, int db) {
    struct link *head = link_groups_find(&shard->wait_queue->keys_by_db, (uint64_t)db);
    if (head == NULL)
        return;
    LINK_FOR_EACH (struct wait_queue_key, key, head, in_db)
        note_event(shard, key);
}

/* Only commands that need all their keys have timed retries. The coordinator handles the cross-shard ones
 * (blocking_check_retries). */
void wait_queue_check_retries(struct shard *shard) {
    LINK_FOR_EACH (const struct blocked_client_part, part, &shard->wait_queue->timed_retries, timed) {
        for (unsigned i = 0; part->client->retry_at_ms <= shard->engine.now_ms && i < part->entry_count; i++)
            note_event(shard, part->entries[i].key);
    }
}

/* ---- new blocking commands ---- */

void wait_queue__set_reserved(struct shard *shard, struct wait_queue_key *key, bool is_reserved) {
    shard->wait_queue->reserved_key_count += (unsigned)is_reserved - key->is_reserved;
    key->is_reserved = is_reserved;
    if (!is_reserved)
        LINK_POP_EACH (struct wait_queue_follower, follower, &key->followers, link)
            follower->resume(shard, follower);
}

/* True if the request is an XREADGROUP with its group in the documented place, argv[2]. */
static bool names_group(const struct request *r) {
    return r->command->keys[0].find == KEYFIND_STREAMS && bytes_is_word(r->argv[1], "group");
}

/* True if the request may take what a blocked client waits for. Consumer groups do not compete with each other. That
 * matters because a busy stream is nearly always reserved: each new entry retries all its blocked readers. */
static bool has_competitor(const struct wait_queue_key *key, const struct request *r) {
    if (!names_group(r))
        return true;
    LINK_FOR_EACH (const struct wait_queue_entry, entry, &key->entries, link) {
        const struct request *blocked = &entry->part->client->request;
        if ((blocked->command->flags & CMD_WRITE) &&
            (!names_group(blocked) || bytes_equal(blocked->argv[2], r->argv[2])))
            return true;
    }
    return false;
}

static struct wait_queue_key *find_reserved(const struct shard *shard, const struct request *r) {
    if (LIKELY(shard->wait_queue->reserved_key_count == 0))
        return NULL;
    struct wait_queue_key *reserved = NULL;
    struct command_keys keys;
    command_keys_init(&keys);
    int count = command_keys_find(r->command, r->argc, r->argv, &keys) ? keys.count : 0;
    for (int i = 0; i < count && reserved == NULL; i++) {
        struct bytes name = r->argv[keys.index[i]];
        struct wait_queue_key *key =
            find_key(shard->wait_queue, r->db, name, keyhash_hash(name, shard->engine.hash_seed));
        reserved = key != NULL && key->is_reserved && has_competitor(key, r) ? key : NULL;
    }
    command_keys_deinit(&keys);
    return reserved;
}

bool wait_queue_would_overtake(const struct shard *shard, const struct request *r) {
    return find_reserved(shard, r) != NULL;
}

void wait_queue_follow(struct shard *shard, const struct request *r, struct wait_queue_follower *follower) {
    struct wait_queue_key *key = find_reserved(shard, r);
    if (key != NULL)
        link_push_back(&key->followers, &follower->link);
    else
        follower->resume(shard, follower);
}

/* ---- blocking ---- */

static int count_keys(const struct exec *x) {
    struct command_keys keys;
    command_keys_init(&keys);
    int count = command_keys_find(x->command, x->argc, x->argv, &keys) ? keys.count : 0;
    command_keys_deinit(&keys);
    return count;
}

/* Creates a client blocked on lent keys. For now, part->owner is the owner's index in the lent set. */
static struct blocked_client *new_over_lent(const struct exec *x, const struct request *r,
                                            const struct exec_block *how, bool is_any_key) {
    unsigned part_count = 0;
    unsigned *key_part = mem_alloc((size_t)how->key_count * sizeof *key_part);
    unsigned *part_owner = mem_alloc((size_t)how->key_count * sizeof *part_owner);
    for (int k = 0; k < how->key_count; k++) {
        const struct lent_key *lent = lent_set_find(x->lent, x->db, x->argv[how->first_key + k]);
        must(lent != NULL);
        unsigned part = 0;
        while (part < part_count && part_owner[part] != lent->owner)
            part++;
        if (part == part_count)
            part_owner[part_count++] = lent->owner;
        key_part[k] = part;
    }
    struct blocked_client *w = blocked_client_new(
        x, r, how, is_any_key ? BLOCKED_CLIENT_PER_KEY : BLOCKED_CLIENT_TXN, part_count, key_part);
    for (unsigned part = 0; part < part_count; part++)
        w->parts[part].owner = part_owner[part];
    mem_free(key_part);
    mem_free(part_owner);
    return w;
}

bool wait_queue_block(void *ctx, struct exec *x, const struct exec_block *how) {
    struct shard *shard = ctx;
    const struct request *r = shard->current;
    if (!r || r->argv != x->argv || !(r->command->flags & CMD_BLOCKING))
        return false; /* nested commands do not block */
    x->needs_retry = (r->flags & REQUEST_ONE_KEY) != 0;
    if (x->is_block_retry || x->needs_retry)
        return true;
    /* A pop takes from one key, but a read replies with all that are ready. */
    bool uses_one_key = how->key_count == 1 || (x->command->flags & CMD_WRITE);
    bool is_any_key = uses_one_key && !how->needs_all_keys && how->key_count == count_keys(x);
    if (x->lent) {
        must(shard->wait_queue->newly_blocked == NULL);
        shard->wait_queue->newly_blocked = new_over_lent(x, r, how, is_any_key);
        shard->wait_queue->newly_blocked->is_any_key = is_any_key;
        return true;
    }
    struct blocked_client *w = blocked_client_new(x, r, how, BLOCKED_CLIENT_SINGLE_SHARD, 1, NULL);
    w->is_any_key = is_any_key;
    w->parts[0].owner = shard->index;
    enqueue_entries(shard, &w->parts[0]);
    w->begun.run = blocking_on_begun;
    if (r->to.coordinator == shard->index)
        blocking_on_begun(shard, &w->begun);
    else
        shard_send(shard, r->to.coordinator, &w->begun);
    return true;
}

/* ---- introspection ---- */

unsigned wait_queue_nokey_count(const struct wait_queue *queue) {
    return queue->nokey_key_count;
}

void wait_queue_check(const struct wait_queue *queue) {
    hashtable_check(&queue->keys);
    for (struct hashtable_node *n = hashtable_first(&queue->keys); n; n = hashtable_next(&queue->keys, n)) {
        const struct wait_queue_key *key = CONTAINER_OF(n, struct wait_queue_key, node);
        unsigned count = 0;
        unsigned nokey = 0, moves = 0;
        LINK_FOR_EACH (const struct wait_queue_entry, entry, &key->entries, link) {
            must(entry->key == key);
            must(entry->hash == key->hash);
            count++;
            moves += is_move(entry->part->client);
            nokey += entry->part->client->needs_all_keys;
        }
        must(count == key->count); /* I1 */
        must(nokey == key->nokey_count);
        must(moves == key->move_count);
        must(key->is_reserved ? key->is_held : link_is_empty(&key->followers));
        must(count != 0 || key->is_busy || link_is_linked(&key->ready));
    }
}
