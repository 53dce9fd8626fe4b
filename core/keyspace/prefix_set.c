/* prefix_set.c: linear hashing (Litwin, 1980) of the prefixes.
 *
 * A set can have any size, so it grows and shrinks by one chunk at a time. Chunks are addressed by the bit-reversed
 * prefix, so each chunk holds a contiguous range of prefixes. A set can therefore be scanned in the order of
 * keyspace_scan.
 *
 * I1  With n chunks and 2^b the least power of two >= n, a prefix is in chunk c = reverse(prefix) mod 2^b, or in
 *     c - 2^(b-1) if c >= n.
 * I2  `chunks` has room for 2^b chunks. */
#include "core/keyspace/prefix_set.h"

#include "core/base/budget.h"
#include "core/base/min_max.h"

#include <wchar.h>

static_assert(sizeof(wchar_t) == sizeof(uint32_t), "wmemchr searches the prefixes");

enum {
    SET_SPLIT_ABOVE = 96, /* mean prefixes per chunk */
    SET_MERGE_BELOW = 32,
    SET_CHUNK_STEP = 16,                       /* prefixes by which a chunk's capacity changes */
    SET_CHUNK_USUAL_MAX = 2 * SET_SPLIT_ABOVE, /* the mean of the chunks that are split last */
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

static uint32_t chunk_number(const struct prefix_set *set, uint32_t prefix) {
    uint32_t span = chunk_span(set->chunk_count);
    uint32_t number = reverse_bits(prefix) & (span - 1);
    return number < set->chunk_count ? number : number - span / 2; /* I1 */
}

/* Reallocates a block of a set; a size of 0 stands for no block. */
static void *block_resize(size_t *bytes, void *block, size_t old_size, size_t size) {
    *bytes += (size ? mem_good_size(size) : 0) - (old_size ? mem_good_size(old_size) : 0);
    void *moved = size ? mem_alloc(size) : NULL;
    if (moved && block)
        memcpy(moved, block, MIN_OF(size, old_size));
    mem_free(block);
    return moved;
}

static void chunk_resize(size_t *bytes, struct prefix_chunk *chunk, uint32_t cap) {
    chunk->prefixes =
        block_resize(bytes, chunk->prefixes, chunk->cap * sizeof(uint32_t), cap * sizeof(uint32_t));
    chunk->cap = cap;
}

static void set_put(size_t *bytes, struct prefix_set *set, uint32_t prefix) {
    struct prefix_chunk *chunk = &set->chunks[chunk_number(set, prefix)];
    if (chunk->count == chunk->cap)
        chunk_resize(bytes, chunk, chunk->cap + SET_CHUNK_STEP);
    chunk->prefixes[chunk->count++] = prefix;
}

static size_t set_size(uint32_t chunk_count) {
    return sizeof(struct prefix_set) + chunk_span(chunk_count) * sizeof(struct prefix_chunk); /* I2 */
}

/* Adds or removes the last chunk, and redistributes the one chunk that this affects. */
static void set_resize(size_t *bytes, struct prefix_set **place, uint32_t chunk_count) {
    struct prefix_set *set = *place;
    uint32_t old_count = set->chunk_count;
    bool is_split = chunk_count > old_count;
    uint32_t affected = is_split ? old_count - chunk_span(chunk_count) / 2 : chunk_count;
    struct prefix_chunk old = set->chunks[affected];
    set->chunks[affected] = (struct prefix_chunk){0};
    if (set_size(chunk_count) != set_size(old_count))
        set = *place = block_resize(bytes, set, set_size(old_count), set_size(chunk_count));
    dcheck(set != NULL);
    if (is_split)
        set->chunks[old_count] = (struct prefix_chunk){0};
    set->chunk_count = chunk_count;
    for (uint32_t i = 0; i < old.count; i++)
        set_put(bytes, set, old.prefixes[i]);
    chunk_resize(bytes, &old, 0);
}

/* True if the last chunk should be merged into its sibling. Deleting in scan order leaves the remaining chunks full,
 * however low the mean is, and full chunks are not merged. */
static bool set_should_merge(const struct prefix_set *set) {
    uint32_t last = set->chunk_count - 1;
    if (last == 0 || set->count >= (size_t)set->chunk_count * SET_MERGE_BELOW)
        return false;
    return set->chunks[last].count + set->chunks[last - chunk_span(last + 1) / 2].count <= SET_SPLIT_ABOVE;
}

void prefix_set_add(struct prefix_set **place, uint32_t prefix, size_t *bytes) {
    struct prefix_set *set = *place;
    if (UNLIKELY(!set)) {
        set = *place = block_resize(bytes, NULL, 0, set_size(1));
        dcheck(set != NULL);
        *set = (struct prefix_set){.chunk_count = 1};
        set->chunks[0] = (struct prefix_chunk){0};
    }
    set_put(bytes, set, prefix);
    if (prefix < set->lower_bound)
        set->lower_bound = prefix;
    if (++set->count > (size_t)set->chunk_count * SET_SPLIT_ABOVE)
        set_resize(bytes, place, set->chunk_count + 1);
}

bool prefix_set_remove(struct prefix_set **place, uint32_t prefix, size_t *bytes) {
    if (*place == NULL)
        return false;
    struct prefix_set *set = *place;
    struct prefix_chunk *chunk = &set->chunks[chunk_number(set, prefix)];
    uint32_t *found = chunk->count == 0
                          ? NULL
                          : (uint32_t *)wmemchr((wchar_t *)chunk->prefixes, (wchar_t)prefix, chunk->count);
    if (found == NULL)
        return false;
    *found = chunk->prefixes[--chunk->count];
    if (chunk->count == 0)
        chunk_resize(bytes, chunk, 0);
    else if (chunk->count + 2 * SET_CHUNK_STEP <= chunk->cap)
        chunk_resize(bytes, chunk, chunk->cap - SET_CHUNK_STEP);
    if (--set->count == 0) {
        *place = block_resize(bytes, set, set_size(set->chunk_count), 0);
    } else if (set_should_merge(set)) {
        set_resize(bytes, place, set->chunk_count - 1);
    }
    return true;
}

void prefix_set_prefetch(const struct prefix_set *set, uint32_t prefix, bool is_added) {
    const struct prefix_chunk *chunk = set ? &set->chunks[chunk_number(set, prefix)] : NULL;
    if (!chunk || chunk->count == 0)
        return;
    prefetch_line(chunk->prefixes + chunk->count);
    if (!is_added)
        prefetch_lines(chunk->prefixes, chunk->count * sizeof(uint32_t));
}

const struct prefix_chunk *prefix_set_chunk(const struct prefix_set *set, uint32_t prefix,
                                            uint64_t *end_out) {
    uint32_t number = chunk_number(set, prefix);
    uint32_t span = chunk_span(set->chunk_count);
    bool is_split = (number | span / 2) < set->chunk_count;
    *end_out = (uint64_t)(prefix | UINT32_MAX / (is_split ? span : span / 2)) + 1;
    return &set->chunks[number];
}

uint32_t prefix_set_lower_bound(struct prefix_set *set) {
    uint64_t end;
    while (prefix_set_chunk(set, set->lower_bound, &end)->count == 0)
        set->lower_bound = (uint32_t)end;
    return set->lower_bound;
}

/* Rejection sampling: a random chunk is accepted in proportion to its size. */
const uint32_t *prefix_set_random(const struct prefix_set *set, struct rng *rng) {
    uint64_t bound = MIN_OF(set->count, SET_CHUNK_USUAL_MAX);
    for (;;) {
        const struct prefix_chunk *chunk = &set->chunks[rng_below(rng, set->chunk_count)];
        uint64_t at = rng_below(rng, MAX_OF(bound, chunk->count));
        if (at < chunk->count)
            return &chunk->prefixes[at];
    }
}

bool prefix_set_free_step(struct prefix_set *set, struct budget *budget) {
    while (set != NULL && set->chunk_count > 0) {
        if (!budget_has_left(budget))
            return false;
        mem_free(set->chunks[--set->chunk_count].prefixes);
        budget_charge(budget, BUDGET_BLOCK_WORK);
    }
    mem_free(set);
    return true;
}
