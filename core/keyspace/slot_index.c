/* slot_index.c: a prefix set for each slot.
 *
 * A change follows three pointers that are rarely cached, so changes are applied in batches, whose misses overlap.
 *
 * The index changes only when a key is created or deleted, which it makes a little more expensive. Lookups do not use
 * it.
 *
 * With the slot in the top bits of a key's position, no index would be needed. But hash tags and partial ownership
 * would make the table uneven, which defeats uniform sampling for eviction, and limits the size of a slot. */
#include "core/keyspace/slot_index.h"

static struct prefix_set *keys_find(const struct slot_index *index, unsigned slot) {
    struct prefix_set **place = slot_map_find(index->slots, slot);
    return place != NULL ? *place : NULL;
}

struct slot_index *slot_index_new(void) {
    struct slot_index *index = mem_zalloc(sizeof *index);
    index->bytes = sizeof *index;
    index->slots = slot_map_new(sizeof(struct prefix_set *));
    return index;
}

bool slot_index_free_step(struct slot_index *index, struct budget *budget) {
    SLOT_SET_EACH(slot, &index->used) {
        if (!prefix_set_free_step(keys_find(index, slot), budget))
            return false;
        slot_set_remove(&index->used, slot);
    }
    slot_map_free(index->slots);
    mem_free(index);
    return true;
}

static void apply_change(struct slot_index *index, const struct slot_change *change) {
    struct prefix_set **place = slot_map_open(index->slots, change->slot);
    if (UNLIKELY(*place == NULL))
        slot_set_add(&index->used, change->slot);
    if (change->is_added)
        prefix_set_add(place, change->prefix, &index->bytes);
    else
        must(prefix_set_remove(place, change->prefix, &index->bytes));
    if (UNLIKELY(*place == NULL))
        slot_set_remove(&index->used, change->slot);
}

static void apply_pending(struct slot_index *index) {
    const struct prefix_set *keys[SLOT_INDEX_PENDING_MAX];
    unsigned count = index->pending_count;
    for (unsigned i = 0; i < count; i++)
        if ((keys[i] = keys_find(index, index->pending[i].slot)) != NULL)
            prefetch_line(keys[i]);
    for (unsigned i = 0; i < count; i++)
        prefix_set_prefetch(keys[i], index->pending[i].prefix, index->pending[i].is_added);
    for (const struct slot_change *c = index->pending; c < index->pending + count; c++)
        apply_change(index, c);
    index->pending_count = 0;
}

static void queue_change(struct slot_index *index, struct slot_change change) {
    index->pending[index->pending_count++] = change;
    if (index->pending_count == SLOT_INDEX_PENDING_MAX)
        apply_pending(index);
}

void slot_index_add(struct slot_index *index, unsigned slot, uint32_t prefix) {
    queue_change(index, (struct slot_change){prefix, (uint16_t)slot, true});
}

void slot_index_remove(struct slot_index *index, unsigned slot, uint32_t prefix) {
    queue_change(index, (struct slot_change){prefix, (uint16_t)slot, false});
}

struct prefix_set *slot_index_keys(struct slot_index *index, unsigned slot) {
    apply_pending(index);
    return keys_find(index, slot);
}

const struct slot_set *slot_index_used(struct slot_index *index) {
    apply_pending(index);
    return &index->used;
}

/* The cursor holds the slot in its upper half and the chunk in its lower half. */
bool slot_index_defrag(struct slot_index *index, uint64_t *cursor, struct mem_defrag *defrag) {
    while (*cursor >> 32 < KEYHASH_SLOT_COUNT) {
        if (!budget_has_left(defrag->budget))
            return false;
        struct prefix_set **keys = slot_map_find(index->slots, (unsigned)(*cursor >> 32));
        uint32_t chunk = (uint32_t)*cursor;
        if (keys == NULL) {
            *cursor |= UINT32_MAX;
        } else if (*keys && chunk < (*keys)->chunk_count) {
            (*keys)->chunks[chunk].prefixes = mem_defrag(defrag, (*keys)->chunks[chunk].prefixes);
        } else {
            *keys = mem_defrag(defrag, *keys);
            *cursor |= UINT32_MAX;
        }
        ++*cursor;
    }
    return true;
}
