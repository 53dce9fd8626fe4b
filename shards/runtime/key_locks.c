/* key_locks.c: one queue of waiters per locked key, and one for the shard lock.
 *
 *   I1  The table has exactly the first entry of each queue, so a queue needs no memory of its own.
 *   I2  For a waiter in the queues of keys, `waiting` counts its entries that are not first in their queue.
 *   I3  The first waiter in shard_lock_queue wants the shard lock. No new waiter joins a key's queue while that list is
 *       not empty, except to continue an older one (key_locks_keep).
 *   I4  That first waiter becomes ready when it passes all waiters in the queues of keys. When it leaves, the waiters
 *       after it enter the queues of their keys, in order. */
#include "shards/runtime/key_locks.h"

#include "core/base/mem.h"
#include "shards/runtime/baton.h"
#include "shards/runtime/shard.h"

#include <inttypes.h>
#include <string.h>

static void assert_baton(const struct key_locks *locks) {
    dcheck(locks->baton == NULL || baton_is_mine(locks->baton));
}

void key_locks_init(struct key_locks *locks) {
    *locks = (struct key_locks){0};
    link_init_head(&locks->ready);
    link_init_head(&locks->shard_lock_queue);
}

void key_locks_deinit(struct key_locks *locks) {
    must(locks->waiters == 0);
    hashtable_deinit(&locks->keys);
}

/* The first entry in the queue of a key, or NULL if the key is not locked. */
static struct lock_entry *key_locks_find(const struct key_locks *locks, uint64_t hash) {
    struct hashtable_node *node = hashtable_find(&locks->keys, hash);
    return node ? CONTAINER_OF(node, struct lock_entry, node) : NULL;
}

bool key_locks_has_queue(const struct key_locks *locks, uint64_t hash) {
    return key_locks_find(locks, hash) != NULL;
}

bool key_locks_is_in_use(const struct key_locks *locks, uint64_t hash) {
    const struct lock_entry *first = key_locks_find(locks, hash), *at = first;
    for (; at != NULL; at = LINK_NEXT(const struct lock_entry, at, &first->link, link))
        if (at->waiter->waiting == 0 || !at->waiter->prepares_keys)
            return true;
    return false;
}

bool key_locks_is_locked(const struct key_locks *locks, uint64_t hash) {
    return key_locks_has_shard_lock(locks) || key_locks_find(locks, hash) != NULL;
}

static bool key_locks_passes_queues(const struct key_locks *locks, enum lock_passing passing) {
    for (unsigned use = 0; use < LOCK_USE_COUNT; use++)
        if (locks->uses[use] != 0 && !(passing >> use & 1))
            return false;
    return true;
}

bool key_locks_may_pass(const struct key_locks *locks, enum lock_passing passing) {
    return !key_locks_has_shard_lock(locks) && key_locks_passes_queues(locks, passing);
}

static bool key_locks_is_ordered(const struct lock_waiter *waiter) {
    return waiter->use != LOCK_USE_UNORDERED && waiter->use != LOCK_USE_BORROW;
}

bool key_locks_has_ordered_follower(const struct key_locks *locks, const struct lock_waiter *waiter) {
    for (const struct lock_entry *own = waiter->entries; own < waiter->entries + waiter->entry_count; own++) {
        const struct lock_entry *later = own;
        while ((later = LINK_NEXT(const struct lock_entry, later, &own->link, link)) != NULL)
            if (key_locks_is_ordered(later->waiter))
                return true;
    }
    return key_locks_has_shard_lock(locks);
}

bool key_locks_is_awaited(const struct key_locks *locks, const struct lock_waiter *waiter) {
    for (const struct lock_entry *own = waiter->entries; own < waiter->entries + waiter->entry_count; own++)
        if (own->link.next != &own->link)
            return true;
    const struct lock_waiter *first = LINK_FIRST(const struct lock_waiter, &locks->shard_lock_queue, link);
    return first != NULL && !(first->passing >> waiter->use & 1);
}

bool key_locks_is_held_by(const struct key_locks *locks, uint64_t hash, const struct lock_waiter *waiter) {
    const struct lock_entry *first = key_locks_find(locks, hash);
    return first && first->waiter == waiter;
}

uint64_t key_locks_hash(const struct lock_entry *entry) {
    return entry->node.hash;
}

/* Appends `entry` to the queue of one key. Returns false, and does nothing, if the waiter is already in that queue. */
static bool key_locks_enqueue(struct key_locks *locks, struct lock_waiter *waiter, struct lock_entry *entry,
                              uint64_t hash) {
    struct lock_entry *first = key_locks_find(locks, hash);
    if (first && CONTAINER_OF(first->link.prev, struct lock_entry, link)->waiter == waiter)
        return false;
    *entry = (struct lock_entry){.node.hash = hash, .waiter = waiter};
    if (first) {
        link_push_back(&first->link, &entry->link);
        waiter->waiting++; /* I2 */
        if (UNLIKELY(first->waiter->use == LOCK_USE_BORROW) && key_locks_is_ordered(waiter))
            first->waiter->on_recall(first->waiter);
    } else {
        link_init_head(&entry->link);
        hashtable_add(&locks->keys, &entry->node); /* I1 */
    }
    return true;
}

static void key_locks_enter_queues(struct key_locks *locks, struct lock_waiter *waiter,
                                   const uint64_t *hashes, unsigned count) {
    waiter->entries = count == 1 ? &waiter->only_entry : mem_alloc_uncounted(count * sizeof *waiter->entries);
    locks->uses[waiter->use]++;
    for (unsigned i = 0; i < count; i++)
        waiter->entry_count +=
            key_locks_enqueue(locks, waiter, &waiter->entries[waiter->entry_count], hashes[i]);
    if (waiter->waiting == 0)
        link_push_back(&locks->ready, &waiter->link);
}

static void key_locks_recall_all(const struct key_locks *locks) {
    for (struct hashtable_node *n = hashtable_first(&locks->keys); n; n = hashtable_next(&locks->keys, n)) {
        struct lock_waiter *holder = CONTAINER_OF(n, struct lock_entry, node)->waiter;
        if (holder->use == LOCK_USE_BORROW)
            holder->on_recall(holder);
    }
}

static void key_locks_enter_shard_lock(struct key_locks *locks, struct lock_waiter *waiter) {
    if (locks->uses[LOCK_USE_BORROW] != 0 && !key_locks_has_shard_lock(locks))
        key_locks_recall_all(locks);
    waiter->is_shard_lock = true;
    link_push_back(&locks->shard_lock_queue, &waiter->link); /* I3 */
    if (key_locks_passes_queues(locks, waiter->passing) && locks->shard_lock_queue.next == &waiter->link) {
        /* I4: the waiter stays first in shard_lock_queue, where key_locks_due_shard_lock finds it. */
        waiter->waiting = 0;
    } else {
        waiter->waiting = 1;
    }
}

void key_locks_enter(struct key_locks *locks, struct lock_waiter *waiter, const uint64_t *hashes,
                     unsigned count, int64_t now_ms) {
    assert_baton(locks);
    waiter->entry_count = 0;
    waiter->waiting = 0;
    waiter->entries = NULL;
    waiter->hashes = NULL;
    waiter->is_shard_lock = false;
    waiter->is_running = false;
    waiter->entered_ms = now_ms;
    locks->waiters++;
    if (count == 0) {
        key_locks_enter_shard_lock(locks, waiter);
        return;
    }
    if (!link_is_empty(&locks->shard_lock_queue)) { /* I3 */
        waiter->hashes = mem_alloc_uncounted(count * sizeof *hashes);
        memcpy(waiter->hashes, hashes, count * sizeof *hashes);
        waiter->entry_count = count;
        waiter->waiting = 1;
        link_push_back(&locks->shard_lock_queue, &waiter->link);
        return;
    }
    key_locks_enter_queues(locks, waiter, hashes, count);
}

void key_locks_keep(struct key_locks *locks, struct lock_waiter *waiter, uint64_t hash, int64_t now_ms) {
    assert_baton(locks);
    *waiter = (struct lock_waiter){.on_ready = waiter->on_ready, .use = waiter->use, .entered_ms = now_ms};
    locks->waiters++;
    key_locks_enter_queues(locks, waiter, &hash, 1);
    struct lock_entry *first = key_locks_find(locks, hash);
    if (first->waiter->is_running) {
        link_remove(&waiter->entries->link);
        link_push_front(&first->link, &waiter->entries->link);
        return;
    }
    if (first->waiter != waiter) { /* the last entry of the ring becomes the first */
        must(first->waiter->waiting != 0);
        first->waiter->waiting++; /* I2 */
        hashtable_remove(&locks->keys, &first->node);
        hashtable_add(&locks->keys, &waiter->entries->node); /* I1 */
    }
    link_remove(&waiter->link);
    waiter->waiting = 0;
    waiter->is_running = true;
}

/* Removes the first entry of a queue. */
static void key_locks_dequeue(struct key_locks *locks, struct lock_entry *entry) {
    hashtable_remove(&locks->keys, &entry->node);
    if (link_is_empty(&entry->link))
        return;
    struct lock_entry *next = CONTAINER_OF(entry->link.next, struct lock_entry, link);
    link_remove(&entry->link);
    hashtable_add(&locks->keys, &next->node); /* I1 */
    must(next->waiter->waiting > 0);
    if (--next->waiter->waiting == 0)
        link_push_back(&locks->ready, &next->waiter->link);
}

/* After a shard lock is released, admits the following waiters up to the next one that wants the shard lock (I4). */
static void key_locks_admit_after_shard_lock(struct key_locks *locks) {
    while (!link_is_empty(&locks->shard_lock_queue)) {
        struct lock_waiter *waiter = CONTAINER_OF(locks->shard_lock_queue.next, struct lock_waiter, link);
        if (waiter->is_shard_lock)
            return;
        link_remove(&waiter->link);
        uint64_t *hashes = waiter->hashes;
        unsigned count = waiter->entry_count;
        waiter->hashes = NULL;
        waiter->entry_count = 0;
        waiter->waiting = 0;
        key_locks_enter_queues(locks, waiter, hashes, count);
        mem_free(hashes);
    }
}

void key_locks_leave(struct key_locks *locks, struct lock_waiter *waiter) {
    assert_baton(locks);
    must(waiter->waiting == 0 && locks->waiters > 0);
    locks->waiters--;
    if (waiter->is_shard_lock) {
        link_remove(&waiter->link);
        key_locks_admit_after_shard_lock(locks);
        return;
    }
    locks->uses[waiter->use]--;
    for (unsigned i = 0; i < waiter->entry_count; i++)
        key_locks_dequeue(locks, &waiter->entries[i]);
    if (waiter->entries != &waiter->only_entry)
        mem_free(waiter->entries);
    waiter->entries = NULL;
}

/* Returns the waiter for the shard lock that is ready to run, or NULL (I4). */
static struct lock_waiter *key_locks_due_shard_lock(struct key_locks *locks) {
    if (!key_locks_has_shard_lock(locks) || !link_is_empty(&locks->ready))
        return NULL;
    struct lock_waiter *waiter = CONTAINER_OF(locks->shard_lock_queue.next, struct lock_waiter, link);
    dcheck(waiter->is_shard_lock); /* I3 */
    bool is_due = !waiter->is_running && key_locks_passes_queues(locks, waiter->passing);
    return is_due ? waiter : NULL;
}

void key_locks_run_ready(struct shard *shard, struct key_locks *locks) {
    assert_baton(locks);
    for (;;) {
        struct lock_waiter *waiter = LINK_POP(struct lock_waiter, &locks->ready, link);
        if (!waiter)
            waiter = key_locks_due_shard_lock(locks);
        if (!waiter)
            return;
        dcheck(waiter->is_shard_lock || waiter->waiting == 0); /* I2 */
        waiter->waiting = 0;
        waiter->is_running = true;
        waiter->on_ready(shard, waiter);
    }
}

void key_locks_describe(const struct key_locks *locks, int64_t now_ms, struct buf *text) {
    for (struct hashtable_node *n = hashtable_first(&locks->keys); n; n = hashtable_next(&locks->keys, n)) {
        const struct lock_entry *first = CONTAINER_OF(n, struct lock_entry, node);
        buf_printf(text, "  key %016" PRIx64 ": %u in its queue, the first for %" PRId64 " ms%s\n", n->hash,
                   (unsigned)link_count(&first->link) + 1, now_ms - first->waiter->entered_ms,
                   first->waiter->waiting ? ", which waits for other keys too" : "");
    }
    if (!link_is_empty(&locks->shard_lock_queue))
        buf_printf(text, "  a shard lock waits, and %u behind it\n",
                   (unsigned)link_count(&locks->shard_lock_queue) - 1);
}

void key_locks_check(const struct key_locks *locks) {
    hashtable_check(&locks->keys);
    must((locks->keys.count == 0) == key_locks_passes_queues(locks, LOCK_PASS_NONE));
    for (struct hashtable_node *n = hashtable_first(&locks->keys); n; n = hashtable_next(&locks->keys, n)) {
        const struct lock_entry *first = CONTAINER_OF(n, struct lock_entry, node), *later = first;
        must(hashtable_find_next(n) == NULL); /* I1 */
        while ((later = LINK_NEXT(const struct lock_entry, later, &first->link, link)) != NULL)
            must(later->waiter->waiting != 0); /* I2 */
    }
}

static void key_locks_on_resume(struct shard *shard, struct message *message) {
    mem_free(message);
    key_locks_run_ready(shard, &shard->locks);
}

void key_locks_resume(struct shard *shard, const struct shard *owner) {
    if (key_locks_is_empty(&owner->locks))
        return;
    struct message *message = mem_zalloc_uncounted(sizeof *message);
    message->run = key_locks_on_resume;
    shard_send(shard, owner->index, message);
}
