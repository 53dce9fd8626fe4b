/* keyspace_slots.c: finds the entries of a slot through the hash prefixes in the slot index (slot_index.h).
 *
 * A scan takes the lowest remaining prefixes from a chunk of the index, prefetches their buckets and entries, and looks
 * them up. Keys of different slots may share a prefix, so each candidate is verified. */
#include "core/keyspace/keyspace_slots.h"

#include "core/base/dynarray.h"
#include "core/base/min_max.h"
#include "core/keyspace/keyspace_internal.h"

enum { SLOT_BATCH_MAX = 32, SLOT_POSITION_SHIFT = KEYSPACE_POSITION_BITS - 32 };

/* Distinct prefixes, ascending. */
struct slot_batch {
    size_t count;
    uint32_t prefixes[SLOT_BATCH_MAX + 1];
};

struct slot_search {
    unsigned slot;
    struct keyspace_visitor visitor;
};

size_t keyspace_slot_count(const struct keyspace *ks, unsigned slot) {
    const struct prefix_set *keys = ks ? slot_index_keys(ks->slot_index, slot) : NULL;
    return keys ? keys->count : 0;
}

bool keyspace_slots_are_within(const struct keyspace *ks, const struct slot_set *slots) {
    if (ks == NULL)
        return true;
    const struct slot_set *used = slot_index_used(ks->slot_index);
    uint64_t others = 0;
    for (size_t i = 0; i < COUNT_OF(used->words); i++)
        others |= used->words[i] & ~slots->words[i];
    return others == 0;
}

size_t keyspace_slot_bytes(const struct keyspace *ks, unsigned slot) {
    const size_t *bytes = ks && ks->slot_bytes ? slot_map_find(ks->slot_bytes, slot) : NULL;
    return bytes != NULL ? *bytes : 0;
}

/* Selects the chunk's `count_max` lowest prefixes that are at least `from`. */
static void batch_select(struct slot_batch *batch, const struct prefix_chunk *chunk, uint32_t from,
                         size_t count_max) {
    batch->count = 0;
    for (uint32_t i = 0; i < chunk->count; i++) {
        uint32_t prefix = chunk->prefixes[i];
        if (prefix < from)
            continue;
        size_t at = batch->count;
        while (at > 0 && batch->prefixes[at - 1] > prefix)
            at--;
        if (at > 0 && batch->prefixes[at - 1] == prefix)
            continue;
        memmove(&batch->prefixes[at + 1], &batch->prefixes[at], (batch->count - at) * sizeof prefix);
        batch->prefixes[at] = prefix;
        batch->count += batch->count < count_max;
    }
}

static void search_visit(void *ctx, struct entry *e, uint64_t hash) {
    const struct slot_search *search = ctx;
    if (keyhash_slot(entry_key(e)) == search->slot)
        search->visitor.visit(search->visitor.ctx, e, hash);
}

uint64_t keyspace_slot_scan(const struct keyspace *ks, unsigned slot, uint64_t position, size_t count,
                            struct keyspace_visitor visitor) {
    if (keyspace_slot_count(ks, slot) == 0)
        return KEYSPACE_POSITION_END;
    struct slot_search search = {.slot = slot, .visitor = visitor};
    uint64_t next = position >> SLOT_POSITION_SHIFT;
    while (next <= UINT32_MAX && count > 0) {
        uint32_t from = (uint32_t)next;
        size_t wanted = MIN_OF(count, SLOT_BATCH_MAX);
        struct slot_batch batch;
        batch_select(&batch, prefix_set_chunk(slot_index_keys(ks->slot_index, slot), from, &next), from,
                     wanted);
        if (batch.count == wanted)
            next = (uint64_t)batch.prefixes[wanted - 1] + 1;
        keyspace__visit_prefixes(ks, batch.prefixes, batch.count,
                                 (struct keyspace_visitor){search_visit, &search});
        count -= batch.count;
    }
    return next << SLOT_POSITION_SHIFT;
}

struct slot_found {
    struct entry *entry;
    uint64_t hash;
};

struct slot_found_array DYNARRAY(struct slot_found);

static void drop_collect(void *ctx, struct entry *e, uint64_t hash) {
    struct slot_found_array *list = ctx;
    DYNARRAY_PUSH(list, (struct slot_found){e, hash});
}

void keyspace_slot_list(struct keyspace *ks, unsigned slot, size_t count, struct keyspace_visitor visitor) {
    if (keyspace_slot_count(ks, slot) == 0)
        return;
    uint64_t position = (uint64_t)prefix_set_lower_bound(slot_index_keys(ks->slot_index, slot))
                        << SLOT_POSITION_SHIFT;
    (void)keyspace_slot_scan(ks, slot, position, count, visitor);
}

bool keyspace_slot_drop(struct keyspace *ks, unsigned slot, size_t count, struct keyspace_visitor visitor) {
    struct slot_found_array list = {0};
    keyspace_slot_list(ks, slot, count, (struct keyspace_visitor){drop_collect, &list});
    for (size_t i = 0; i < list.count; i++) {
        struct slot_found found = list.items[i];
        if (visitor.visit)
            visitor.visit(visitor.ctx, found.entry, found.hash);
        keyspace_delete(ks, entry_key(found.entry), found.hash);
    }
    DYNARRAY_DEINIT(&list);
    return keyspace_slot_count(ks, slot) == 0;
}
