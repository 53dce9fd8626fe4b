/* cow.c: a table from the address of a block to its contents at the time of freezing.
 *
 *   I1  The first record for an address stays. If the allocator reuses the address, the reader still finds the old
 *       block, and the new one is not copied.
 *   I2  The lock guards all other fields until is_finished is set. Afterwards the writer reads only that flag.
 *   I3  The slot and the reader each hold one reference.
 *   I4  Only the writer uses `undo`. While it is set the slot is not reset; without a reader, is_finished is set.
 *   I5  What is kept only for the reader is left out of used_memory until it has been freed. Otherwise evicting a
 *       frozen value would free nothing, and changing one would cause eviction.
 *
 * The lock is contended only if the value has moved to another shard, by RENAME or because its key was lent to a
 * cross-shard transaction.
 *
 * A persistent data structure would copy the path to each changed block instead, which does not suit linked leaves. */
#include "core/ds/cow.h"

#include "core/base/min_max.h"
#include "core/base/sync.h"
#include "core/ds/hashtable.h"

#include <sched.h>
#include <stdatomic.h>
#include <string.h>

struct cow_record {
    struct hashtable_node node;
    struct cow_record *older;
    void *contents; /* owned; NULL for a new block */
};

struct cow_account {
    atomic_size_t bytes;
};

struct cow {
    struct ck_spinlock_fas lock;
    atomic_uint refs;
    bool is_finished;
    bool is_abandoned;
    struct undo_buffer *undo; /* I4 */
    struct cow_charge charge;
    size_t bytes;           /* added to the account so far */
    size_t uncounted_bytes; /* taken out of used_memory so far (I5) */
    struct cow_record *newest;
    struct hashtable records;
};

/* A bijection, so equal hashes mean equal addresses. */
static uint64_t hash_of_address(const void *block) {
    uint64_t hash = (uint64_t)(uintptr_t)block * UINT64_C(0x9e3779b97f4a7c15);
    return hash ^ hash >> 32;
}

void cow_lock(struct cow *cow) {
    while (!sync_try_lock(&cow->lock))
        sched_yield();
}

void cow_unlock(struct cow *cow) {
    sync_unlock(&cow->lock);
}

static void release(struct cow *cow) {
    if (atomic_fetch_sub_explicit(&cow->refs, 1, memory_order_acq_rel) == 1)
        mem_free(cow);
}

struct cow_account *cow_account_new(void) {
    return mem_zalloc(sizeof(struct cow_account));
}

size_t cow_account_bytes(const struct cow_account *account) {
    return atomic_load_explicit(&account->bytes, memory_order_relaxed);
}

static void add_to_account(struct cow *cow, size_t bytes) {
    cow->bytes += bytes;
    atomic_fetch_add_explicit(&cow->charge.account->bytes, bytes, memory_order_relaxed);
}

/* Takes `bytes` out of used_memory until cow_free_step (I5). */
static void uncount(struct cow *cow, size_t bytes) {
    if (mem_adjust_count(-(int64_t)bytes))
        cow->uncounted_bytes += bytes;
}

/* ---- the writer ---- */

/* Returns the locked state, or NULL if the structure is not frozen any more. */
static struct cow *lock_slot(struct cow **slot) {
    struct cow *cow = *slot;
    if (cow == NULL)
        return NULL;
    cow_lock(cow);
    if (!cow->is_finished)
        return cow;
    cow_unlock(cow);
    if (cow->undo == NULL) { /* I4 */
        release(cow);
        *slot = NULL;
    }
    return NULL;
}

/* Like lock_slot, but also returns NULL if the block's address already has a record (I1). */
static struct cow *lock_if_unrecorded(struct cow **slot, const void *block) {
    struct cow *cow = lock_slot(slot);
    if (cow == NULL || hashtable_find(&cow->records, hash_of_address(block)) == NULL)
        return cow;
    cow_unlock(cow);
    return NULL;
}

static void record_and_unlock(struct cow *cow, const void *block, void *contents) {
    struct cow_record *record = mem_alloc(sizeof *record);
    *record =
        (struct cow_record){.node.hash = hash_of_address(block), .older = cow->newest, .contents = contents};
    hashtable_add(&cow->records, &record->node);
    cow->newest = record;
    size_t bytes = mem_usable(record) + (contents ? mem_usable(contents) : 0);
    add_to_account(cow, bytes);
    uncount(cow, bytes);
    cow_unlock(cow);
}

static void copy_for_reader(struct cow **slot, const void *key, const void *start, size_t bytes) {
    struct cow *cow = lock_if_unrecorded(slot, key);
    if (cow != NULL)
        record_and_unlock(cow, key, memcpy(mem_alloc(bytes), start, bytes));
}

/* The key of a page's record. The page's address cannot be the key, because the first page may have the same address as
 * its block. */
static const void *page_key(const char *page) {
    return (const void *)~(uintptr_t)page;
}

static size_t page_bytes(struct bytes area, size_t offset) {
    return MIN_OF(area.len - offset, COW_PAGE_BYTES);
}

void cow_preserve_pages(struct cow **slot, const void *block, struct bytes area, size_t offset, size_t len) {
    for (size_t at = offset - offset % COW_PAGE_BYTES; *slot != NULL && at < offset + len;
         at += COW_PAGE_BYTES) {
        if (cow_undo_buffer(slot) != NULL)
            undo_buffer_preserve_bytes(cow_undo_buffer(slot), block, area.ptr + at, page_bytes(area, at));
        copy_for_reader(slot, page_key(area.ptr + at), area.ptr + at, page_bytes(area, at));
    }
}

ATTR_NOINLINE void cow__preserve(struct cow **slot, const void *block) {
    if (block == NULL)
        return;
    if ((*slot)->undo != NULL)
        undo_buffer_preserve((*slot)->undo, block);
    copy_for_reader(slot, block, block, mem_usable(block));
}

ATTR_NOINLINE void cow__note_new(struct cow **slot, const void *block) {
    if ((*slot)->undo != NULL && block != NULL)
        undo_buffer_note_new((*slot)->undo, block);
    struct cow *cow = lock_if_unrecorded(slot, block);
    if (cow != NULL)
        record_and_unlock(cow, block, NULL);
}

ATTR_NOINLINE void cow__free(struct cow **slot, void *block) {
    if ((*slot)->undo != NULL && undo_buffer_keep((*slot)->undo, block))
        return;
    struct cow *cow = lock_if_unrecorded(slot, block);
    if (cow != NULL)
        record_and_unlock(cow, block, block);
    else
        mem_free(block);
}

/* A block that the undo buffer keeps is unchanged, so the reader needs no copy before the commit frees it. */
ATTR_NOINLINE void *cow__take(struct cow **slot, void *block) {
    if (block == NULL)
        return NULL;
    if ((*slot)->undo == NULL)
        copy_for_reader(slot, block, block, mem_usable(block));
    else if (undo_buffer_keep((*slot)->undo, block))
        return memcpy(mem_alloc(mem_usable(block)), block, mem_usable(block));
    return block;
}

struct undo_buffer *cow__undo_buffer(const struct cow *cow) {
    return cow->undo;
}

void cow_begin_undo_buffer(struct cow **slot, struct undo_buffer *undo) {
    if (*slot == NULL) {
        *slot = mem_zalloc(sizeof **slot);
        atomic_init(&(*slot)->refs, 1);
        (*slot)->is_finished = true; /* I4 */
    }
    (*slot)->undo = undo;
}

void cow_end_undo_buffer(struct cow **slot) {
    (*slot)->undo = NULL;
    (void)cow_is_frozen(slot); /* resets it now, instead of at the next write */
}

bool cow_is_frozen(struct cow **slot) {
    struct cow *cow = lock_slot(slot);
    if (cow != NULL)
        cow_unlock(cow);
    return *slot != NULL;
}

bool cow_abandon(struct cow **slot) {
    if (cow_undo_buffer(slot) != NULL) {
        cow_undo_buffer(slot)->is_abandoned = true;
        return true;
    }
    struct cow *cow = lock_slot(slot);
    if (cow == NULL)
        return false;
    *slot = NULL;
    cow->is_abandoned = true;
    add_to_account(cow, cow->charge.structure_bytes);
    uncount(cow, cow->charge.is_counted ? cow->charge.structure_bytes : 0);
    cow_unlock(cow);
    release(cow);
    return true;
}

/* ---- the reader ---- */

struct cow *cow_begin(struct cow **slot, struct cow_charge charge) {
    must(*slot == NULL);
    struct cow *cow = mem_zalloc(sizeof *cow);
    atomic_init(&cow->refs, 2); /* I3 */
    cow->charge = charge;
    add_to_account(cow, sizeof *cow + charge.reader_bytes);
    *slot = cow;
    return cow;
}

const void *cow_read(const struct cow *cow, const void *block) {
    struct hashtable_node *node =
        cow && cow->newest ? hashtable_find(&cow->records, hash_of_address(block)) : NULL;
    if (node == NULL)
        return block;
    const void *contents = CONTAINER_OF(node, struct cow_record, node)->contents;
    must(contents != NULL || block == NULL);
    return contents;
}

struct bytes cow_read_page(const struct cow *cow, struct bytes area, size_t offset) {
    dcheck(offset % COW_PAGE_BYTES == 0);
    const void *key = page_key(area.ptr + offset), *copy = cow_read(cow, key);
    return bytes_of(copy != key ? copy : area.ptr + offset, page_bytes(area, offset));
}

bool cow_finish(struct cow *cow) {
    cow_lock(cow);
    cow->is_finished = true; /* I2 */
    cow_unlock(cow);
    hashtable_deinit(&cow->records);
    atomic_fetch_sub_explicit(&cow->charge.account->bytes, cow->bytes, memory_order_relaxed);
    return cow->is_abandoned;
}

bool cow_free_step(struct cow *cow, struct budget *budget) {
    while (cow->newest != NULL) {
        if (!budget_has_left(budget))
            return false;
        struct cow_record *record = cow->newest;
        cow->newest = record->older;
        mem_free(record->contents);
        mem_free(record);
        budget_charge(budget, BUDGET_BLOCK_WORK);
    }
    mem_adjust_count((int64_t)cow->uncounted_bytes); /* I5 */
    release(cow);
    return true;
}
