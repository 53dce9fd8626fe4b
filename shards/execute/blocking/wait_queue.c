/* wait_queue.c: one queue of entries per key with blocked clients.
 *
 *   I1  A wait_queue_key exists while its queue is not empty or it is about to be served.
 *   I2  Entries are in the order in which their commands arrived, and within a millisecond in the order in which they
 *       found the key empty. A retry in vain on another key moves an entry to the end.
 *   I3  engine_ops.on_ready is set exactly while a client is blocked here; otherwise a write pays one comparison.
 *
 * No wake-up is lost. An entry is queued in the same step in which the key was found empty (for lent keys, when they
 * are returned and unlocked), so a later write finds it. Then the client is served at once, or the key stays
 * pending until a serving transaction has seen it. */
#include "shards/execute/blocking/wait_queue_internal.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/lent.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"

void wait_queue_init(struct wait_queue *queue) {
    *queue = (struct wait_queue){0};
    link_init_head(&queue->timed_retries);
    link_init_head(&queue->ready);
    link_init_head(&queue->served);
    link_init_head(&queue->pending);
    link_init_head(&queue->due_txns);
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
    key->owner = shard;
    key->hash = hash;
    key->db = db;
    key->name_bytes = name.len;
    if (name.len)
        memcpy(key->name, name.ptr, name.len);
    link_init_head(&key->entries);
    hashtable_add(&queue->keys, &key->node);
    link_groups_add(&queue->keys_by_db, (uint64_t)db, &key->in_db);
    shard->engine.ops.on_ready = wait_queue_note_ready; /* I3 */
    return key;
}

/* Called whenever a key may have become unused (I1). */
void wait_queue__drop_key(struct shard *shard, struct wait_queue_key *key) {
    if (key->count || key->is_busy || (link_is_linked(&key->ready) && !key->is_pending))
        return;
    link_remove(&key->ready);
    hashtable_remove(&shard->wait_queue->keys, &key->node);
    link_groups_remove(&shard->wait_queue->keys_by_db, &key->in_db);
    mem_free(key);
    if (shard->wait_queue->keys.count == 0)
        shard->engine.ops.on_ready = NULL; /* I3 */
}

/* ---- entries ---- */

static bool is_move(const struct blocked_client *w) {
    return shard_set_count(&w->owners) == 1 && !w->is_any_key && !w->has_one_key;
}

/* Returns the list node before which the client belongs in the key's queue. */
static struct link *find_place(struct wait_queue_key *key, const struct blocked_client *w) {
    struct link *place = &key->entries;
    while (place->prev != &key->entries &&
           CONTAINER_OF(place->prev, struct wait_queue_entry, link)->part->client->arrived_ns > w->arrived_ns)
        place = place->prev;
    return place;
}

void wait_queue_enqueue(struct shard *shard, struct blocked_client_part *part) {
    for (unsigned i = 0; i < part->entry_count; i++) {
        struct wait_queue_entry *entry = &part->entries[i];
        entry->key = get_key(shard, part->client->request.db, entry->name, entry->hash);
        entry->seen = entry->key->events;
        link_insert_before(&entry->link, find_place(entry->key, part->client)); /* I2 */
        entry->key->count++;
        entry->key->shared_count += !part->client->has_one_key;
        entry->key->move_count += is_move(part->client);
        if (part->client->wakes_on_delete && entry->key->nokey_count++ == 0)
            shard->wait_queue->nokey_key_count++;
    }
    if (part == part->client->parts && part->client->retry_at_ms != 0)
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
        entry->key->shared_count -= !part->client->has_one_key;
        entry->key->move_count -= is_move(part->client);
        if (part->client->wakes_on_delete && --entry->key->nokey_count == 0)
            shard->wait_queue->nokey_key_count--;
        wait_queue__drop_key(shard, entry->key);
    }
}

void wait_queue__mark_ready(struct shard *shard, struct wait_queue_key *key) {
    struct wait_queue *queue = shard->wait_queue;
    if (key->is_pending)
        link_remove(&key->ready);
    key->is_pending = false;
    if (!link_is_linked(&key->ready))
        link_push_back(queue->group != NULL ? &queue->group->ready : &queue->ready, &key->ready);
}

static void note_event(struct shard *shard, struct wait_queue_key *key, uint16_t rank) {
    if (!link_is_linked(&key->ready))
        key->rank = rank;
    key->events++;
    wait_queue__mark_ready(shard, key);
}

/* The rank of a key that becomes ready on its owner. A transaction that is split has no count that all parts share. */
static uint16_t next_rank(const struct shard *shard, const struct wait_queue_key *key) {
    if (shard->run->stopped_by == NULL)
        return effect_log_step(shard);
    uint16_t *count = &shard->run->stopped_by->wait_queue->ready_count;
    if (*count != UINT16_MAX && !link_is_linked(&key->ready))
        ++*count;
    return *count;
}

void wait_queue_note_ready(void *ctx, int db, struct bytes name, uint64_t hash) {
    struct shard *shard = ctx;
    struct wait_queue_key *key = find_key(shard->wait_queue, db, name, hash);
    if (key)
        note_event(shard, key, next_rank(shard, key));
}

void wait_queue_note_returned(struct shard *shard, const struct lent_key *lent) {
    struct wait_queue_key *key = find_key(shard->wait_queue, lent->db, lent->key, lent->hash);
    if (key)
        note_event(shard, key, lent->ready_rank);
}

bool wait_queue_has_key(struct wait_queue *queue, int db, struct bytes name, uint64_t hash) {
    return find_key(queue, db, name, hash) != NULL;
}

void wait_queue_note_replaced(struct shard *shard, int db) {
    struct link *head = link_groups_find(&shard->wait_queue->keys_by_db, (uint64_t)db);
    if (head == NULL)
        return;
    bool may_have_keys = engine_find_db(&shard->engine, db) != NULL || gate_is_loading(shard->server);
    LINK_FOR_EACH (struct wait_queue_key, key, head, in_db)
        if (may_have_keys || key->nokey_count != 0)
            note_event(shard, key, next_rank(shard, key));
}

void wait_queue_check_retries(struct shard *shard) {
    LINK_FOR_EACH (const struct blocked_client_part, part, &shard->wait_queue->timed_retries, timed) {
        for (unsigned i = 0; part->client->retry_at_ms <= shard->engine.now_ms && i < part->entry_count; i++)
            note_event(shard, part->entries[i].key, 0);
    }
}

/* ---- blocking ---- */

/* Records what the command needs in order to be served. */
static void describe_keys(const struct shard *shard, struct blocked_client *w, const struct exec_block *how) {
    const struct request *r = &w->request;
    struct command_keys keys;
    command_keys_init(&keys);
    must(command_keys_find(r->command, r->argc, r->argv, &keys));
    w->is_any_key = how->key_count == keys.count && !how->needs_all_keys;
    w->has_one_key = true;
    for (int k = 0; k < keys.count; k++) {
        shard_set_add(&w->owners, shard_of_key(shard->server, r->argv[keys.index[k]]));
        w->has_one_key &= bytes_equal(r->argv[keys.index[k]], r->argv[keys.index[0]]);
    }
    command_keys_deinit(&keys);
}

/* Creates a client blocked on lent keys. For now, part->owner is the owner's index in the lent set. */
static struct blocked_client *new_over_lent(const struct exec *x, const struct request *r,
                                            const struct exec_block *how) {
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
    struct blocked_client *w = blocked_client_new(x, r, how, part_count, key_part);
    for (unsigned part = 0; part < part_count; part++)
        w->parts[part].owner = part_owner[part];
    mem_free(key_part);
    mem_free(part_owner);
    return w;
}

bool wait_queue_block(void *ctx, struct exec *x, const struct exec_block *how) {
    struct shard *shard = ctx;
    const struct request *r = shard->run->request;
    if (!r || r->argv != x->argv || !(r->command->flags & CMD_BLOCKING))
        return false; /* nested commands do not block */
    if (x->is_block_retry)
        return true;
    struct blocked_client *w = x->lent ? new_over_lent(x, r, how) : blocked_client_new(x, r, how, 1, NULL);
    describe_keys(shard, w, how);
    if (x->lent) {
        must(shard->wait_queue->newly_blocked == NULL);
        shard->wait_queue->newly_blocked = w;
        return true;
    }
    w->parts[0].owner = shard->index;
    wait_queue_enqueue(shard, &w->parts[0]);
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
            nokey += entry->part->client->wakes_on_delete;
        }
        must(count == key->count); /* I1 */
        must(nokey == key->nokey_count);
        must(moves == key->move_count);
        must(!key->is_pending || link_is_linked(&key->ready));
        must(count != 0 || key->is_busy || link_is_linked(&key->ready));
    }
}
