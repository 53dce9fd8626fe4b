/* slot_index.c: linear hashing (Litwin, 1980) of each slot's prefixes.
 *
 * Hash tags can put any number of keys in one slot, so a slot grows and shrinks by one chunk at a time. Chunks are
 * addressed by the bit-reversed prefix, so each chunk holds a contiguous range of prefixes. A slot can therefore be
 * scanned in the order of keyspace_scan.
 *
 * A change follows three pointers that are rarely cached, so changes are applied in batches, whose misses overlap.
 *
 * I1  With n chunks and 2^b the least power of two >= n, a prefix is in chunk c = reverse(prefix) mod 2^b, or in
 *     c - 2^(b-1) if c >= n.
 * I2  `chunks` has room for 2^b chunks. */
#include "core/keyspace/slot_index.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <wchar.h>

_Static_assert(sizeof(wchar_t) == sizeof(uint32_t), "wmemchr searches the prefixes");

enum {
    SLOT_SPLIT_ABOVE = 96, /* mean prefixes per chunk */
    SLOT_MERGE_BELOW = 32,
    SLOT_CHUNK_STEP = 16, /* prefixes by which a chunk's capacity changes */
};

static uint32_t reverse_bits(uint32_t v) {
    v = (v >> 1 & 0x55555555) | (v & 0x55555555) << 1;
    v = (v >> 2 & 0x33333333) | (v & 0x33333333) << 2;
    v = (v >> 4 & 0x0f0f0f0f) | (v & 0x0f0f0f0f) << 4;
    return __builtin_bswap32(v);
}

/* The least power of two that is at least chunk_count: 2^b in I1. */
static uint32_t chunk_span(uint32_t chunk_count) {
    return 1u << (31 - __builtin_clz(2 * chunk_count - 1));
}

static uint32_t chunk_number(const struct slot_keys *keys, uint32_t prefix) {
    uint32_t span = chunk_span(keys->chunk_count);
    uint32_t number = reverse_bits(prefix) & (span - 1);
    return number < keys->chunk_count ? number : number - span / 2; /* I1 */
}

/* Reallocates a block of the index; a size of 0 stands for no block. */
static void *index_resize(struct slot_index *index, void *block, size_t old_size, size_t size) {
    index->bytes += (size ? mem_good_size(size) : 0) - (old_size ? mem_good_size(old_size) : 0);
    void *moved = size ? mem_alloc(size) : NULL;
    if (moved && block)
        memcpy(moved, block, MIN_OF(size, old_size));
    mem_free(block);
    return moved;
}

static void chunk_resize(struct slot_index *index, struct slot_chunk *chunk, uint32_t cap) {
    chunk->prefixes =
        index_resize(index, chunk->prefixes, chunk->cap * sizeof(uint32_t), cap * sizeof(uint32_t));
    chunk->cap = cap;
}

static void keys_put(struct slot_index *index, struct slot_keys *keys, uint32_t prefix) {
    struct slot_chunk *chunk = &keys->chunks[chunk_number(keys, prefix)];
    if (chunk->count == chunk->cap)
        chunk_resize(index, chunk, chunk->cap + SLOT_CHUNK_STEP);
    chunk->prefixes[chunk->count++] = prefix;
}

static size_t keys_size(uint32_t chunk_count) {
    return sizeof(struct slot_keys) + chunk_span(chunk_count) * sizeof(struct slot_chunk); /* I2 */
}

/* Adds or removes the last chunk, and redistributes the one chunk that this affects. */
static void keys_resize(struct slot_index *index, struct slot_keys **place, uint32_t chunk_count) {
    struct slot_keys *keys = *place;
    uint32_t old_count = keys->chunk_count;
    bool is_split = chunk_count > old_count;
    uint32_t affected = is_split ? old_count - chunk_span(chunk_count) / 2 : chunk_count;
    struct slot_chunk old = keys->chunks[affected];
    keys->chunks[affected] = (struct slot_chunk){0};
    if (keys_size(chunk_count) != keys_size(old_count))
        keys = *place = index_resize(index, keys, keys_size(old_count), keys_size(chunk_count));
    dcheck(keys != NULL);
    if (is_split)
        keys->chunks[old_count] = (struct slot_chunk){0};
    keys->chunk_count = chunk_count;
    for (uint32_t i = 0; i < old.count; i++)
        keys_put(index, keys, old.prefixes[i]);
    chunk_resize(index, &old, 0);
}

/* True if the last chunk should be merged into its sibling. Deleting in scan order leaves the remaining chunks full,
 * however low the mean is, and full chunks are not merged. */
static bool keys_should_merge(const struct slot_keys *keys) {
    uint32_t last = keys->chunk_count - 1;
    if (last == 0 || keys->count >= (size_t)keys->chunk_count * SLOT_MERGE_BELOW)
        return false;
    return keys->chunks[last].count + keys->chunks[last - chunk_span(last + 1) / 2].count <= SLOT_SPLIT_ABOVE;
}

static struct slot_keys *keys_find(const struct slot_index *index, unsigned slot) {
    struct slot_keys **place = slot_map_find(index->slots, slot);
    return place != NULL ? *place : NULL;
}

struct slot_index *slot_index_new(void) {
    struct slot_index *index = mem_zalloc(sizeof *index);
    index->bytes = sizeof *index;
    index->slots = slot_map_new(sizeof(struct slot_keys *));
    return index;
}

bool slot_index_free_step(struct slot_index *index, struct budget *budget) {
    SLOT_SET_EACH(slot, &index->used) {
        struct slot_keys *keys = keys_find(index, slot);
        while (keys && keys->chunk_count > 0) {
            if (!budget_has_left(budget))
                return false;
            mem_free(keys->chunks[--keys->chunk_count].prefixes);
            budget_charge(budget, BUDGET_BLOCK_WORK);
        }
        mem_free(keys);
        slot_set_remove(&index->used, slot);
    }
    slot_map_free(index->slots);
    mem_free(index);
    return true;
}

static void apply_add(struct slot_index *index, unsigned slot, uint32_t prefix) {
    struct slot_keys **place = slot_map_open(index->slots, slot), *keys = *place;
    if (UNLIKELY(!keys)) {
        keys = *place = index_resize(index, NULL, 0, keys_size(1));
        dcheck(keys != NULL);
        *keys = (struct slot_keys){.chunk_count = 1};
        keys->chunks[0] = (struct slot_chunk){0};
        slot_set_add(&index->used, slot);
    }
    keys_put(index, keys, prefix);
    if (prefix < keys->lower_bound)
        keys->lower_bound = prefix;
    if (++keys->count > (size_t)keys->chunk_count * SLOT_SPLIT_ABOVE)
        keys_resize(index, place, keys->chunk_count + 1);
}

static void apply_remove(struct slot_index *index, unsigned slot, uint32_t prefix) {
    struct slot_keys **place = slot_map_open(index->slots, slot), *keys = *place;
    struct slot_chunk *chunk = &keys->chunks[chunk_number(keys, prefix)];
    uint32_t *found = (uint32_t *)wmemchr((wchar_t *)chunk->prefixes, (wchar_t)prefix, chunk->count);
    must(found != NULL);
    *found = chunk->prefixes[--chunk->count];
    if (chunk->count == 0)
        chunk_resize(index, chunk, 0);
    else if (chunk->count + 2 * SLOT_CHUNK_STEP <= chunk->cap)
        chunk_resize(index, chunk, chunk->cap - SLOT_CHUNK_STEP);
    if (--keys->count == 0) {
        slot_set_remove(&index->used, slot);
        *place = index_resize(index, keys, keys_size(keys->chunk_count), 0);
    } else if (keys_should_merge(keys)) {
        keys_resize(index, place, keys->chunk_count - 1);
    }
}

static void prefetch_chunk(const struct slot_keys *keys, const struct slot_change *change) {
    const struct slot_chunk *chunk = keys ? &keys->chunks[chunk_number(keys, change->prefix)] : NULL;
    if (!chunk || chunk->count == 0)
        return;
    prefetch_line(chunk->prefixes + chunk->count);
    if (!change->is_added)
        prefetch_lines(chunk->prefixes, chunk->count * sizeof(uint32_t));
}

static void apply_pending(struct slot_index *index) {
    const struct slot_keys *keys[SLOT_INDEX_PENDING_MAX];
    unsigned count = index->pending_count;
    for (unsigned i = 0; i < count; i++)
        if ((keys[i] = keys_find(index, index->pending[i].slot)) != NULL)
            prefetch_line(keys[i]);
    for (unsigned i = 0; i < count; i++)
        prefetch_chunk(keys[i], &index->pending[i]);
    for (const struct slot_change *c = index->pending; c < index->pending + count; c++)
        (c->is_added ? apply_add : apply_remove)(index, c->slot, c->prefix);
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

struct slot_keys *slot_index_keys(struct slot_index *index, unsigned slot) {
    apply_pending(index);
    return keys_find(index, slot);
}

const struct slot_set *slot_index_used(struct slot_index *index) {
    apply_pending(index);
    return &index->used;
}

const struct slot_chunk *slot_index_chunk(const struct slot_keys *keys, uint32_t prefix, uint64_t *end_out) {
    uint32_t number = chunk_number(keys, prefix);
    uint32_t span = chunk_span(keys->chunk_count);
    bool is_split = (number | span / 2) < keys->chunk_count;
    *end_out = (uint64_t)(prefix | UINT32_MAX / (is_split ? span : span / 2)) + 1;
    return &keys->chunks[number];
}

uint32_t slot_index_lower_bound(struct slot_keys *keys) {
    uint64_t end;
    while (slot_index_chunk(keys, keys->lower_bound, &end)->count == 0)
        keys->lower_bound = (uint32_t)end;
    return keys->lower_bound;
}

/* The cursor holds the slot in its upper half and the chunk in its lower half. */
bool slot_index_defrag(struct slot_index *index, uint64_t *cursor, struct mem_defrag *defrag) {
    while (*cursor >> 32 < KEYHASH_SLOT_COUNT) {
        if (!budget_has_left(defrag->budget))
            return false;
        struct slot_keys **keys = slot_map_find(index->slots, (unsigned)(*cursor >> 32));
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
