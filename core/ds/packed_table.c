/* packed_table.c: linear hashing over packed nodes.
 *
 * Nodes (packed_node.h) hold about LOAD items each. With N nodes, 2^L <= N < 2^(L+1), an item's node index is the low
 * L+1 bits of its hash, or the low L bits if that is >= N. Growing splits node N - 2^L into itself and node N;
 * shrinking merges the last node back. Each step moves a few hundred bytes. Unsplit nodes hold twice as many items,
 * which wastes nothing because nodes are sized to fit.
 *
 *   chunks[0] -> | node | node | ... 64 |      chunks[1] -> | node | ... |
 *                    |
 *                    v
 *                 [count size | tags | offsets |  free  | records]
 *
 * The directory is chunked so that it grows without copying. The first chunk starts small and doubles.
 *
 * I1  Each item appears once, in the node selected by its hash. Its tag is the top 8 bits of the hash.
 * I2  count, expiring, long_count and bytes are exact.
 * I3  No node has more than max_fill items, so rejection sampling over node_count * max_fill slots is uniform. Every
 *     node is rebuilt between two power-of-two sizes; max_fill_since tracks the maximum over that period and then
 *     replaces max_fill.
 * I4  chunk_mins[c] and expire_min are lower bounds on the expiries in chunk c and in the table. Only
 *     packed_table_expire_step raises them, after scanning a whole chunk.
 * I5  The load is at most LOAD, and at least LOAD / 2 after a removal unless there is only one node.
 *
 * Scans use a reverse-binary cursor, like Redis's SCAN. The halves of a split are adjacent in that order, so a cursor
 * stays valid across splits and merges.
 *
 * A table of pointers, as in Redis, costs about 80 bytes per 16-byte member. Open addressing does not suit
 * variable-length items, and larger nodes make updates slower. Overhead per item: about 4 bytes for tag, offset and
 * length, 1.4 for the directory and node header, and about 8% of size class rounding. Splits cost less than one extra
 * hash per insert. */
#include "core/ds/packed_table.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/ds/packed_node.h"

enum {
    LOAD = 12,             /* items per node on average, at most */
    CHUNK = 64,            /* nodes per chunk of the directory */
    FIRST_CHUNK_START = 2, /* initial capacity of the first chunk */
};

struct packed_table {
    struct packed_node ***chunks;
    int64_t *chunk_mins; /* per chunk, a lower bound on its expiries (I4); NULL until an expiry is set */
    size_t chunk_count;
    size_t chunk_cap; /* the capacity of the arrays `chunks` and `chunk_mins` */
    size_t first_cap; /* the capacity of the first chunk */
    size_t node_count;
    uint64_t mask; /* 2^(L+1) - 1 */
    uint64_t seed;
    size_t count;
    size_t long_count;
    size_t expiring;
    size_t bytes;
    int64_t expire_min;
    size_t max_fill;       /* no node has more items than this (I3) */
    size_t max_fill_since; /* the most items in a node that was stored since max_fill_reset (I3) */
    size_t max_fill_start; /* node count when max_fill_since was reset */
    struct cow *cow;
    bool has_values;
};

/* ---- directory ---- */

static struct packed_node **node_ref(const struct packed_table *t, size_t index) {
    return &t->chunks[index / CHUNK][index % CHUNK];
}

static size_t node_index(const struct packed_table *t, uint64_t hash) {
    uint64_t index = hash & t->mask;
    return (size_t)(index < t->node_count ? index : index & t->mask >> 1);
}

static uint8_t hash_tag(uint64_t hash) {
    return (uint8_t)(hash >> 56);
}

/* Stores a node and adds it to the accounting. */
static void node_put(struct packed_table *t, size_t index, struct packed_node *n) {
    size_t count = packed_node_count(n);
    cow_note_new(&t->cow, n);
    *node_ref(t, index) = n;
    t->bytes += packed_node_bytes(n); /* I2 */
    t->max_fill = MAX_OF(count, t->max_fill);
    t->max_fill_since = MAX_OF(count, t->max_fill_since);
}

/* Returns a node and subtracts it from the accounting. Call node_put after modifying it. */
static struct packed_node *node_take(struct packed_table *t, size_t index) {
    struct packed_node *n = cow_take(&t->cow, *node_ref(t, index));
    cow_preserve(&t->cow, t->chunks[index / CHUNK]);
    t->bytes -= packed_node_bytes(n);
    return n;
}

static void *counted_alloc(struct packed_table *t, size_t bytes) {
    void *block = mem_alloc(bytes);
    cow_note_new(&t->cow, block);
    t->bytes += mem_usable(block);
    return block;
}

static void *counted_realloc(struct packed_table *t, void *block, size_t bytes) {
    if (block != NULL)
        t->bytes -= mem_usable(block);
    block = mem_realloc(cow_take(&t->cow, block), bytes);
    cow_note_new(&t->cow, block);
    t->bytes += mem_usable(block);
    return block;
}

static void counted_free(struct packed_table *t, void *block) {
    t->bytes -= mem_usable(block);
    cow_free(&t->cow, block);
}

static void set_chunk_min(struct packed_table *t, size_t chunk, int64_t expire_ms) {
    if (cow_undo_buffer(&t->cow) != NULL)
        undo_buffer_preserve_bytes(cow_undo_buffer(&t->cow), t->chunk_mins, &t->chunk_mins[chunk],
                                   sizeof expire_ms);
    t->chunk_mins[chunk] = expire_ms;
}

static void directory_set_cap(struct packed_table *t, size_t cap) {
    t->chunks = counted_realloc(t, t->chunks, cap * sizeof *t->chunks);
    if (t->chunk_mins != NULL)
        t->chunk_mins = counted_realloc(t, t->chunk_mins, cap * sizeof *t->chunk_mins);
    t->chunk_cap = cap;
}

/* Appends an empty directory slot. */
static void directory_push(struct packed_table *t) {
    size_t index = t->node_count;
    if (index % CHUNK == 0) {
        cow_preserve(&t->cow, t->chunks);
        if (t->chunk_count == t->chunk_cap)
            directory_set_cap(t, t->chunk_cap == 0 ? 1 : t->chunk_cap * 2);
        size_t cap = index == 0 ? FIRST_CHUNK_START : CHUNK;
        if (index == 0)
            t->first_cap = cap;
        t->chunks[t->chunk_count] = counted_alloc(t, cap * sizeof(struct packed_node *));
        if (t->chunk_mins != NULL)
            set_chunk_min(t, t->chunk_count, PACKED_NO_EXPIRE);
        t->chunk_count++;
    } else if (index == t->first_cap && index < CHUNK) {
        t->first_cap *= 2;
        cow_preserve(&t->cow, t->chunks);
        t->chunks[0] = counted_realloc(t, t->chunks[0], t->first_cap * sizeof(struct packed_node *));
    }
    t->node_count++;
    cow_preserve(&t->cow, t->chunks[index / CHUNK]);
    *node_ref(t, index) = NULL;
}

/* Removes the last directory slot. */
static void directory_pop(struct packed_table *t) {
    t->node_count--;
    if (t->node_count % CHUNK == 0 && t->node_count != 0) {
        counted_free(t, t->chunks[--t->chunk_count]);
        if (t->chunk_count <= t->chunk_cap / 4)
            directory_set_cap(t, t->chunk_cap / 2);
    }
}

/* ---- expiry bounds ---- */

/* Lowers the expiry bounds for an item in `node`. */
static void lower_expire_bound(struct packed_table *t, size_t node, int64_t expire_ms) {
    if (t->chunk_mins == NULL) {
        t->chunk_mins = counted_alloc(t, t->chunk_cap * sizeof *t->chunk_mins);
        for (size_t c = 0; c < t->chunk_count; c++)
            t->chunk_mins[c] = PACKED_NO_EXPIRE;
    }
    if (expire_ms < t->chunk_mins[node / CHUNK])
        set_chunk_min(t, node / CHUNK, expire_ms);
    t->expire_min = MIN_OF(expire_ms, t->expire_min); /* I4 */
}

/* Carries the expiry bound over when items move between nodes. */
static void inherit_expire_bound(struct packed_table *t, size_t from, size_t to) {
    if (t->chunk_mins != NULL && t->chunk_mins[from / CHUNK] != PACKED_NO_EXPIRE)
        lower_expire_bound(t, to, t->chunk_mins[from / CHUNK]);
}

/* ---- growing and shrinking ---- */

/* Tightens max_fill when the node count reaches a power of two. Every node has been stored again since the previous
 * power of two, so max_fill_since bounds them all. */
static void max_fill_reset(struct packed_table *t) {
    if (t->max_fill_start != t->node_count) { /* I3 */
        t->max_fill = t->max_fill_since;
        t->max_fill_since = 0;
        t->max_fill_start = t->node_count;
    }
}

static void grow(struct packed_table *t) {
    size_t to = t->node_count;
    size_t from = to & (size_t)(t->mask >> 1);
    struct packed_node *without;
    struct packed_node *with;
    packed_node_split(node_take(t, from), (t->mask >> 1) + 1, t->seed, t->has_values, &without, &with);
    directory_push(t);
    node_put(t, from, without);
    node_put(t, to, with);
    inherit_expire_bound(t, from, to);
    if (t->node_count == t->mask + 1) {
        t->mask = t->mask * 2 + 1;
        max_fill_reset(t);
    }
}

static void shrink_table(struct packed_table *t) {
    size_t from = t->node_count - 1;
    if (t->node_count == (t->mask >> 1) + 1)
        t->mask >>= 1;
    size_t to = from & (size_t)(t->mask >> 1);
    struct packed_node *last = node_take(t, from);
    inherit_expire_bound(t, from, to);
    node_put(t, to, packed_node_join(node_take(t, to), last, t->has_values));
    directory_pop(t);
    if (t->node_count == (t->mask >> 1) + 1)
        max_fill_reset(t);
}

/* True if the load is below its minimum, so that the table must shrink (I5). */
static bool is_underfull(const struct packed_table *t) {
    return t->node_count > 1 && t->count < t->node_count * (LOAD / 2);
}

uint64_t packed_table_seed(const struct packed_table *t) {
    return t->seed;
}

size_t packed_table_node_count(const struct packed_table *t) {
    return t->node_count;
}

void packed_table_grow_to(struct packed_table *t, size_t node_count) {
    while (t->node_count < MIN_OF(node_count, t->count / (LOAD / 2))) /* I5 */
        grow(t);
}

/* ---- creating and freeing ---- */

struct packed_table *packed_table_new(bool has_values, uint64_t seed) {
    struct packed_table *t = mem_zalloc(sizeof *t);
    t->bytes = mem_usable(t);
    t->mask = 1;
    t->seed = seed;
    t->expire_min = PACKED_NO_EXPIRE;
    t->max_fill = t->max_fill_since = t->max_fill_start = 1;
    t->has_values = has_values;
    directory_push(t);
    return t;
}

/* Frees the blocks of a node's long items; returns their number. */
static size_t free_long_items(const struct packed_table *t, struct packed_node *n) {
    size_t freed = 0;
    for (size_t slot = 0; t->long_count != 0 && slot < packed_node_count(n); slot++) {
        const unsigned char *record = packed_node_record(n, slot);
        if (packed_record_is_long(record)) {
            mem_free(packed_record_block(record));
            freed++;
        }
    }
    return freed;
}

bool packed_table_free_step(struct packed_table *t, struct budget *budget) {
    if (cow_abandon(&t->cow))
        return true;
    while (t->node_count > 0) {
        if (!budget_has_left(budget))
            return false;
        struct packed_node *n = *node_ref(t, t->node_count - 1);
        budget_charge(budget, (int64_t)(1 + free_long_items(t, n)) * BUDGET_BLOCK_WORK);
        mem_free(n);
        directory_pop(t);
    }
    counted_free(t, t->chunks[0]);
    mem_free(t->chunks);
    mem_free(t->chunk_mins);
    mem_free(t);
    return true;
}

void packed_table_free(struct packed_table *t) {
    if (t != NULL)
        must(packed_table_free_step(t, BUDGET_UNLIMITED));
}

/* Deep-copies the long items of a copied node. */
static void dup_long_items(const struct packed_table *t, struct packed_node *n) {
    for (size_t slot = 0; t->long_count != 0 && slot < packed_node_count(n); slot++) {
        unsigned char *record = (unsigned char *)n + (packed_node_record(n, slot) - (unsigned char *)n);
        if (!packed_record_is_long(record))
            continue;
        struct packed_item item = packed_record_item(record, t->has_values);
        size_t bytes = PACKED_LONG_HEADER + item.field.len + item.value.len;
        char *block = mem_alloc(bytes);
        memcpy(block, packed_record_block(record), bytes);
        memcpy(record + 1, &block, sizeof(block));
    }
}

struct packed_table *packed_table_dup(const struct packed_table *t) {
    struct packed_table *copy = mem_alloc(sizeof *copy);
    *copy = *t;
    copy->cow = NULL;
    copy->chunks = mem_alloc(t->chunk_cap * sizeof *t->chunks);
    for (size_t c = 0; c < t->chunk_count; c++)
        copy->chunks[c] = mem_alloc((c == 0 ? t->first_cap : CHUNK) * sizeof(struct packed_node *));
    for (size_t i = 0; i < t->node_count; i++) {
        struct packed_node *n = packed_node_copy(*node_ref(t, i));
        dup_long_items(t, n);
        *node_ref(copy, i) = n;
    }
    if (t->chunk_mins != NULL) {
        copy->chunk_mins = mem_alloc(t->chunk_cap * sizeof *t->chunk_mins);
        memcpy(copy->chunk_mins, t->chunk_mins, t->chunk_count * sizeof *t->chunk_mins);
    }
    return copy;
}

bool packed_table_defrag(struct packed_table *t, uint64_t *cursor, struct mem_defrag *defrag) {
    for (; *cursor < t->node_count; ++*cursor) {
        if (!budget_has_left(defrag->budget))
            return false;
        if (*cursor % CHUNK == 0)
            t->chunks[*cursor / CHUNK] = mem_defrag(defrag, t->chunks[*cursor / CHUNK]);
        struct packed_node *n = mem_defrag(defrag, *node_ref(t, *cursor));
        *node_ref(t, *cursor) = n;
        for (size_t slot = 0; t->long_count != 0 && slot < packed_node_count(n); slot++) {
            unsigned char *record = (unsigned char *)n + (packed_node_record(n, slot) - (unsigned char *)n);
            if (!packed_record_is_long(record))
                continue;
            char *block = mem_defrag(defrag, packed_record_block(record));
            memcpy(record + 1, &block, sizeof(block));
        }
    }
    t->chunks = mem_defrag(defrag, t->chunks);
    t->chunk_mins = mem_defrag(defrag, t->chunk_mins);
    return true;
}

/* ---- size ---- */

size_t packed_table_count(const struct packed_table *t) {
    return t->count;
}

size_t packed_table_bytes(const struct packed_table *t) {
    return t->bytes;
}

size_t packed_table_free_effort(const struct packed_table *t) {
    return t->node_count + t->long_count + t->chunk_count + 2;
}

size_t packed_table_expiring(const struct packed_table *t) {
    return t->expiring;
}

int64_t packed_table_expire_hint(const struct packed_table *t) {
    return t->expiring == 0 ? PACKED_NO_EXPIRE : t->expire_min;
}

/* ---- records ---- */

/* An encoded record that is not in a node yet. */
struct draft {
    size_t bytes;
    unsigned char text[PACKED_RECORD_MAX];
};

/* Encodes an item. Returns false if a long item's block cannot be allocated. */
static bool draft_make(struct packed_table *t, const struct packed_item *item, struct draft *draft) {
    unsigned char *at = draft->text;
    size_t field_len = item->field.len;
    size_t value_len = t->has_values ? item->value.len : 0;
    if (field_len + value_len <= PACKED_INLINE_MAX) {
        *at++ = (unsigned char)field_len;
        if (t->has_values)
            *at++ = (unsigned char)value_len;
    } else {
        uint32_t lens[2] = {(uint32_t)field_len, (uint32_t)value_len};
        must(lens[0] == field_len);
        must(lens[1] == value_len);
        char *block = mem_try_alloc(PACKED_LONG_HEADER + field_len + value_len);
        if (block == NULL)
            return false;
        cow_note_new(&t->cow, block);
        t->long_count++;
        t->bytes += mem_usable(block);
        *at++ = PACKED_HEAD_LONG;
        memcpy(at, &block, sizeof(block));
        at += sizeof(block);
        memcpy(block, lens, sizeof(lens));
        draft->bytes = (size_t)(at - draft->text);
        at = (unsigned char *)block + PACKED_LONG_HEADER;
    }
    if (field_len != 0)
        memcpy(at, item->field.ptr, field_len);
    if (value_len != 0)
        memcpy(at + field_len, item->value.ptr, value_len);
    if (!packed_record_is_long(draft->text))
        draft->bytes = (size_t)(at - draft->text) + field_len + value_len;
    if (item->expire_ms != PACKED_NO_EXPIRE) {
        draft->text[0] |= PACKED_HEAD_EXPIRES;
        memcpy(draft->text + draft->bytes, &item->expire_ms, 8);
        draft->bytes += 8;
    }
    return true;
}

/* Frees the block of a long item. */
static void record_drop(struct packed_table *t, const unsigned char *record) {
    if (UNLIKELY(packed_record_is_long(record))) {
        counted_free(t, packed_record_block(record));
        t->long_count--;
    }
}

static const unsigned char *record_at(const struct packed_table *t, struct packed_at at) {
    dcheck(at.node < t->node_count);
    const struct packed_node *n = *node_ref(t, at.node);
    dcheck(at.slot < packed_node_count(n));
    return packed_node_record(n, at.slot);
}

/* Replaces a record with the draft. */
static void record_replace(struct packed_table *t, struct packed_at at, const struct draft *draft) {
    struct packed_node *n = node_take(t, at.node);
    node_put(t, at.node, packed_node_replace(n, at.slot, draft->text, draft->bytes, t->has_values));
}

/* ---- single items ---- */

static bool find_hashed(const struct packed_table *t, struct bytes field, uint64_t hash,
                        struct packed_at *at_out) {
    size_t index = node_index(t, hash);
    int slot = packed_node_find(*node_ref(t, index), hash_tag(hash), field, t->has_values);
    *at_out = (struct packed_at){index, (uint32_t)slot};
    return slot != PACKED_NODE_NO_SLOT;
}

bool packed_table_find(const struct packed_table *t, struct bytes field, struct packed_at *at_out) {
    return find_hashed(t, field, keyhash_hash(field, t->seed), at_out);
}

void packed_table_prefetch(const struct packed_table *t, struct bytes field, unsigned stage, uint64_t *hash) {
    if (stage == 0)
        *hash = keyhash_hash(field, t->seed);
    struct packed_node **ref = node_ref(t, node_index(t, *hash));
    if (stage == 0)
        prefetch_line(ref);
    else if (stage == 1 && *ref != NULL)
        prefetch_line(*ref);
    else if (stage == 2 && *ref != NULL)
        packed_node_prefetch(*ref, hash_tag(*hash));
}

void packed_table_prefetch_all(const struct packed_table *t) {
    for (size_t i = 0; i < t->node_count; i++)
        if (*node_ref(t, i) != NULL)
            prefetch_line(*node_ref(t, i));
    for (size_t i = 0; i < t->node_count; i++) {
        const struct packed_node *n = *node_ref(t, i);
        for (size_t slot = 0, count = packed_node_count(n); slot < count; slot++) {
            const unsigned char *record = packed_node_record(n, slot);
            bool is_long = t->long_count != 0 && packed_record_is_long(record);
            prefetch_line(is_long ? (const void *)packed_record_block(record) : (const void *)record);
        }
    }
}

struct packed_item packed_table_get(const struct packed_table *t, struct packed_at at) {
    return packed_record_item(record_at(t, at), t->has_values);
}

enum packed_result packed_table_add(struct packed_table *t, struct bytes field, struct bytes value,
                                    struct packed_at *at_out) {
    uint64_t hash = keyhash_hash(field, t->seed);
    struct packed_item item = {field, value, PACKED_NO_EXPIRE};
    struct draft draft;
    struct packed_at at;
    if (find_hashed(t, field, hash, &at)) {
        *at_out = at;
        return PACKED_PRESENT;
    }
    if (!draft_make(t, &item, &draft))
        return PACKED_NO_MEMORY;
    t->count++;
    if (t->count > t->node_count * LOAD) { /* I5 */
        grow(t);
        at.node = node_index(t, hash);
    }
    struct packed_node *n = packed_node_add(node_take(t, at.node), hash_tag(hash), draft.text, draft.bytes);
    node_put(t, at.node, n);
    *at_out = (struct packed_at){at.node, n->count - 1u};
    return PACKED_ADDED;
}

/* Overwrites the value in place. Returns false if the lengths differ. */
static bool overwrite(const struct packed_item *item, struct bytes value) {
    if (item->value.len != value.len)
        return false;
    char *data;
    memcpy(&data, &item->value.ptr, sizeof(data)); /* casts away const */
    if (value.len != 0)
        memcpy(data, value.ptr, value.len);
    return true;
}

bool packed_table_set_value(struct packed_table *t, struct packed_at *at, struct bytes value) {
    struct packed_item item = packed_table_get(t, *at);
    struct draft draft;
    must(t->has_values);
    if (LIKELY(t->cow == NULL) && overwrite(&item, value))
        return true;
    item.value = value;
    if (!draft_make(t, &item, &draft))
        return false;
    record_drop(t, record_at(t, *at));
    record_replace(t, *at, &draft);
    return true;
}

void packed_table_set_expire(struct packed_table *t, struct packed_at *at, int64_t expire_ms) {
    const unsigned char *record = record_at(t, *at);
    struct draft draft;
    bool had = packed_record_expires(record);
    draft.bytes = packed_record_plain_bytes(record, t->has_values);
    memcpy(draft.text, record, draft.bytes);
    draft.text[0] &= (unsigned char)~PACKED_HEAD_EXPIRES;
    if (had)
        t->expiring--;
    if (expire_ms != PACKED_NO_EXPIRE) {
        if (t->expiring++ == 0)
            t->expire_min = PACKED_NO_EXPIRE;
        draft.text[0] |= PACKED_HEAD_EXPIRES;
        memcpy(draft.text + draft.bytes, &expire_ms, 8);
        draft.bytes += 8;
        lower_expire_bound(t, at->node, expire_ms);
    } else if (!had) {
        return;
    }
    record_replace(t, *at, &draft);
}

/* Removes an item without shrinking the table. */
static void remove_only(struct packed_table *t, struct packed_at at) {
    const unsigned char *record = record_at(t, at);
    t->count--;
    t->expiring -= packed_record_expires(record);
    record_drop(t, record);
    node_put(t, at.node, packed_node_remove(node_take(t, at.node), at.slot, t->has_values));
}

void packed_table_remove(struct packed_table *t, struct packed_at at) {
    remove_only(t, at);
    if (is_underfull(t))
        shrink_table(t);
}

bool packed_table_remove_field(struct packed_table *t, struct bytes field) {
    struct packed_at at;
    bool is_found = packed_table_find(t, field, &at);
    if (is_found)
        packed_table_remove(t, at);
    return is_found;
}

/* ---- iteration and sampling ---- */

struct packed_at packed_table_random(const struct packed_table *t, struct rng *rng) {
    must(t->count > 0);
    for (;;) { /* I3 */
        uint64_t pos = rng_below(rng, (uint64_t)t->node_count * t->max_fill);
        struct packed_at at = {(size_t)(pos / t->max_fill), (uint32_t)(pos % t->max_fill)};
        if (at.slot < packed_node_count(*node_ref(t, at.node)))
            return at;
    }
}

bool packed_table_next(const struct packed_table *t, struct packed_at *at) {
    at->slot++; /* UINT32_MAX becomes 0 */
    while (at->node < t->node_count && at->slot >= packed_node_count(*node_ref(t, at->node))) {
        at->node++;
        at->slot = 0;
    }
    return at->node < t->node_count;
}

uint64_t packed_table_scan(const struct packed_table *t, uint64_t cursor, struct packed_visitor visitor) {
    size_t index = node_index(t, cursor);
    const struct packed_node *n = *node_ref(t, index);
    for (size_t slot = 0; slot < packed_node_count(n); slot++) {
        struct packed_item item = packed_record_item(packed_node_record(n, slot), t->has_values);
        visitor.visit(&item, visitor.ctx);
    }
    uint64_t half = (t->mask >> 1) + 1;
    bool is_split = index >= half || index + half < t->node_count;
    uint64_t bits = is_split ? t->mask : t->mask >> 1; /* hash bits that select this node */
    return num_reverse_bits(num_reverse_bits((cursor & bits) | ~bits) + 1);
}

/* ---- snapshots ---- */

struct cow **packed_table_cow(struct packed_table *t) {
    return &t->cow;
}

bool packed_reader_next(struct packed_reader *reader, struct packed_item *item_out) {
    const struct packed_table *t = reader->table;
    struct packed_at *at = reader->at;
    while (at->slot >= packed_node_count(reader->node)) {
        if (at->node == t->node_count)
            return false;
        if (reader->node == NULL) {
            struct packed_node **const *chunks = cow_read(reader->cow, t->chunks);
            struct packed_node *const *chunk = cow_read(reader->cow, chunks[at->node / CHUNK]);
            reader->node = cow_read(reader->cow, chunk[at->node % CHUNK]);
        }
        if (at->slot >= packed_node_count(reader->node)) {
            *at = (struct packed_at){at->node + 1, 0};
            reader->node = NULL;
        }
    }
    /* A long item's block is never changed while the table is frozen, and cow_free leaves it in place. */
    *item_out = packed_record_item(packed_node_record(reader->node, at->slot++), t->has_values);
    return true;
}

/* ---- expiry ---- */

/* Removes the expired items of one chunk. Returns false if it stopped early at items_max. */
static bool sweep_chunk(struct packed_table *t, size_t chunk, int64_t now_ms, size_t items_max,
                        struct packed_visitor visitor, size_t *removed) {
    int64_t min = PACKED_NO_EXPIRE;
    for (size_t i = chunk * CHUNK; i < (chunk + 1) * CHUNK && i < t->node_count; i++) {
        for (size_t slot = packed_node_count(*node_ref(t, i)); slot-- > 0;) {
            struct packed_at at = {i, (uint32_t)slot};
            int64_t expire_ms = packed_record_expire_ms(record_at(t, at), t->has_values);
            if (expire_ms > now_ms || expire_ms == PACKED_NO_EXPIRE) {
                min = MIN_OF(expire_ms, min);
                continue;
            }
            if (*removed >= items_max)
                return false;
            struct packed_item item = packed_table_get(t, at);
            visitor.visit(&item, visitor.ctx);
            remove_only(t, at); /* the last item, seen already, takes this slot */
            ++*removed;
        }
    }
    set_chunk_min(t, chunk, min);
    return true;
}

bool packed_table_expire_step(struct packed_table *t, int64_t now_ms, size_t items_max,
                              struct packed_visitor visitor) {
    size_t removed = 0;
    int64_t min = PACKED_NO_EXPIRE;
    bool is_done = true;
    if (packed_table_expire_hint(t) > now_ms || t->expiring == 0)
        return true;
    for (size_t c = 0; c < t->chunk_count && is_done; c++) {
        if (t->chunk_mins[c] <= now_ms)
            is_done = sweep_chunk(t, c, now_ms, items_max, visitor, &removed);
        min = MIN_OF(t->chunk_mins[c], min);
    }
    if (is_done)
        t->expire_min = min; /* I4 */
    while (is_underfull(t))
        shrink_table(t);
    return is_done;
}

/* ---- validation ---- */

/* Checks one node and adds it to the totals. */
static void check_node(const struct packed_table *t, size_t index, size_t *count, size_t *long_count,
                       size_t *expiring, size_t *bytes) {
    const struct packed_node *n = *node_ref(t, index);
    packed_node_check(n, t->has_values);
    must(packed_node_count(n) <= t->max_fill); /* I3 */
    *count += packed_node_count(n);
    *bytes += packed_node_bytes(n);
    for (size_t slot = 0; slot < packed_node_count(n); slot++) {
        const unsigned char *record = packed_node_record(n, slot);
        struct packed_item item = packed_record_item(record, t->has_values);
        struct packed_at at;
        must(packed_table_find(t, item.field, &at)); /* I1 */
        must(at.node == index);
        must(at.slot == slot);
        if (packed_record_is_long(record)) {
            *long_count += 1;
            *bytes += mem_usable(packed_record_block(record));
        }
        if (packed_record_expires(record)) {
            *expiring += 1;
            must(t->chunk_mins[index / CHUNK] <= item.expire_ms); /* I4 */
            must(t->expire_min <= item.expire_ms);
        }
    }
}

void packed_table_check(const struct packed_table *t) {
    size_t count = 0;
    size_t long_count = 0;
    size_t expiring = 0;
    size_t bytes = mem_usable(t) + mem_usable(t->chunks);
    if (t->chunk_mins != NULL)
        bytes += mem_usable(t->chunk_mins);
    must(t->node_count > t->mask >> 1);
    must(t->node_count <= t->mask);
    must(t->chunk_count == (t->node_count + CHUNK - 1) / CHUNK);
    for (size_t c = 0; c < t->chunk_count; c++)
        bytes += mem_usable(t->chunks[c]);
    for (size_t i = 0; i < t->node_count; i++)
        check_node(t, i, &count, &long_count, &expiring, &bytes);
    must(count == t->count); /* I2 */
    must(long_count == t->long_count);
    must(expiring == t->expiring);
    must(bytes == t->bytes);
    must(t->count <= t->node_count * LOAD); /* I5 */
}
