/* packed_node.c: node mutations.
 *
 * A node is a slotted page: tags and offsets grow up from the start, and records grow down from the end. Offsets are
 * relative to the end, so they stay valid when the block is resized.
 *
 * I1  Records fill the last `used` bytes without gaps, one per item.
 * I2  The block is an allocator size class that fits the contents, and exceeds the smallest such class by at most a
 *     third or one class.
 * I3  An empty node is NULL.
 *
 * Each change compacts immediately, moving a few hundred cached bytes. Deferred compaction would waste memory. */
#include "core/ds/packed_node.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"

/* The size class needed for `count` items with `used` bytes of records. */
static size_t block_bytes(size_t count, size_t used) {
    size_t bytes = PACKED_NODE_HEADER + count * 3 + used;
    if (UNLIKELY(bytes > (size_t)PACKED_NODE_NARROW16 * 16))
        bytes += count * 2;
    bytes = mem_good_size(MAX_OF(bytes, 32));
    return (bytes + 15) & ~(size_t)15; /* I2; classes above 32 bytes are multiples of 16 */
}

/* Returns a block without items. */
static struct packed_node *allocate_node(size_t bytes) {
    must(bytes / 16 <= UINT16_MAX);
    struct packed_node *n = mem_alloc(bytes);
    n->count = 0;
    n->size16 = (uint16_t)(bytes / 16);
    n->used = 0;
    return n;
}

static unsigned char *block_end(struct packed_node *n) {
    return (unsigned char *)n + packed_node_bytes(n);
}

static void set_offset(struct packed_node *n, size_t slot, size_t offset) {
    unsigned char *offsets = n->data + n->count;
    if (LIKELY(packed_node_width(n) == 2)) {
        uint16_t narrow = (uint16_t)offset;
        memcpy(offsets + slot * 2, &narrow, sizeof(narrow));
    } else {
        uint32_t wide = (uint32_t)offset;
        memcpy(offsets + slot * 4, &wide, sizeof(wide));
    }
}

/* Moves n to a block of `bytes` bytes and returns it. */
static struct packed_node *block_resize(struct packed_node *n, size_t bytes) {
    struct packed_node *to = allocate_node(bytes);
    to->count = n->count;
    to->used = n->used;
    memcpy(to->data, n->data, n->count);
    if (LIKELY(packed_node_width(n) == packed_node_width(to))) {
        memcpy(to->data + n->count, n->data + n->count, n->count * packed_node_width(n));
    } else {
        for (size_t slot = 0; slot < n->count; slot++)
            set_offset(to, slot, packed_node_offset(n, slot));
    }
    memcpy(block_end(to) - n->used, block_end(n) - n->used, n->used);
    mem_free(n);
    return to;
}

struct packed_node *packed_node_new(size_t count, size_t used) {
    return count == 0 ? NULL : allocate_node(block_bytes(count, used));
}

/* Appends an item. The caller has ensured capacity. */
static void push(struct packed_node *n, uint8_t tag, const unsigned char *record, size_t record_bytes) {
    memmove(n->data + n->count + 1, n->data + n->count, n->count * packed_node_width(n));
    n->data[n->count] = tag;
    n->count++;
    n->used += (uint32_t)record_bytes;
    set_offset(n, n->count - 1u, n->used);
    memcpy(block_end(n) - n->used, record, record_bytes);
}

struct packed_node *packed_node_add(struct packed_node *n, uint8_t tag, const unsigned char *record,
                                    size_t record_bytes) {
    if (n == NULL) {
        n = packed_node_new(1, record_bytes);
    } else {
        size_t free_bytes =
            packed_node_bytes(n) - PACKED_NODE_HEADER - n->used - n->count * (1 + packed_node_width(n));
        if (free_bytes < record_bytes + 1 + packed_node_width(n))
            n = block_resize(n, block_bytes(n->count + 1u, n->used + record_bytes));
    }
    push(n, tag, record, record_bytes);
    return n;
}

/* Resizes a record, keeping its end fixed and shifting the records before it. The caller has ensured capacity. */
static void resize_record(struct packed_node *n, size_t slot, size_t old_bytes, size_t new_bytes) {
    if (old_bytes == new_bytes)
        return;
    size_t offset = packed_node_offset(n, slot);
    unsigned char *first = block_end(n) - n->used;
    size_t before = n->used - offset;
    memmove(first + old_bytes - new_bytes, first, before);
    for (size_t i = 0; i < n->count; i++) { /* I1 */
        size_t other = packed_node_offset(n, i);
        if (other >= offset)
            set_offset(n, i, other - old_bytes + new_bytes);
    }
    n->used = (uint32_t)(n->used - old_bytes + new_bytes);
}

/* Shrinks the block if that saves at least a quarter. */
static struct packed_node *shrink_to_fit(struct packed_node *n) {
    size_t bytes = block_bytes(n->count, n->used);
    return bytes <= packed_node_bytes(n) - packed_node_bytes(n) / 4 ? block_resize(n, bytes) : n; /* I2 */
}

struct packed_node *packed_node_replace(struct packed_node *n, size_t slot, const unsigned char *record,
                                        size_t record_bytes, bool has_values) {
    size_t old_bytes = packed_record_bytes(packed_node_record(n, slot), has_values);
    size_t needed =
        PACKED_NODE_HEADER + n->count * (1 + packed_node_width(n)) + n->used - old_bytes + record_bytes;
    if (needed > packed_node_bytes(n))
        n = block_resize(n, block_bytes(n->count, n->used - old_bytes + record_bytes));
    resize_record(n, slot, old_bytes, record_bytes);
    memcpy(block_end(n) - packed_node_offset(n, slot), record, record_bytes);
    return record_bytes < old_bytes ? shrink_to_fit(n) : n;
}

struct packed_node *packed_node_remove(struct packed_node *n, size_t slot, bool has_values) {
    if (n->count == 1) { /* I3 */
        mem_free(n);
        return NULL;
    }
    size_t last = n->count - 1u;
    size_t width = packed_node_width(n);
    resize_record(n, slot, packed_record_bytes(packed_node_record(n, slot), has_values), 0);
    n->data[slot] = n->data[last];
    set_offset(n, slot, packed_node_offset(n, last));
    memmove(n->data + last, n->data + last + 1, last * width);
    n->count--;
    return shrink_to_fit(n);
}

/* Appends the items of `from` to n, which has room. */
static void push_all(struct packed_node *n, const struct packed_node *from, bool has_values) {
    for (size_t slot = 0; slot < from->count; slot++) {
        const unsigned char *record = packed_node_record(from, slot);
        push(n, from->data[slot], record, packed_record_bytes(record, has_values));
    }
}

struct packed_node *packed_node_join(struct packed_node *a, struct packed_node *b, bool has_values) {
    if (a == NULL || b == NULL)
        return a == NULL ? b : a;
    struct packed_node *n =
        block_resize(a, block_bytes((size_t)a->count + b->count, (size_t)a->used + b->used));
    push_all(n, b, has_values);
    mem_free(b);
    return n;
}

void packed_node_split(struct packed_node *n, uint64_t bit, uint64_t seed, bool has_values,
                       struct packed_node **without_out, struct packed_node **with_out) {
    enum { BATCH = 64 };
    size_t counts[2] = {0, 0};
    size_t used[2] = {0, 0};
    uint64_t sides = 0; /* caches the first BATCH results; later items are hashed twice */
    struct packed_node *parts[2] = {NULL, NULL};
    for (size_t slot = 0; slot < packed_node_count(n); slot++) {
        const unsigned char *record = packed_node_record(n, slot);
        unsigned side = (keyhash_hash(packed_record_field(record, has_values), seed) & bit) != 0;
        counts[side]++;
        used[side] += packed_record_bytes(record, has_values);
        if (slot < BATCH)
            sides |= (uint64_t)side << slot;
    }
    if (counts[0] != 0 && counts[1] != 0) {
        for (unsigned side = 0; side < 2; side++)
            parts[side] = packed_node_new(counts[side], used[side]);
        for (size_t slot = 0; slot < n->count; slot++) {
            const unsigned char *record = packed_node_record(n, slot);
            unsigned side = slot < BATCH
                                ? (unsigned)(sides >> slot & 1)
                                : (keyhash_hash(packed_record_field(record, has_values), seed) & bit) != 0;
            push(parts[side], n->data[slot], record, packed_record_bytes(record, has_values));
        }
        mem_free(n);
    } else {
        parts[counts[1] != 0] = n;
    }
    *without_out = parts[0];
    *with_out = parts[1];
}

struct packed_node *packed_node_copy(const struct packed_node *n) {
    if (n == NULL)
        return NULL;
    struct packed_node *copy = allocate_node(packed_node_bytes(n));
    memcpy(copy, n, packed_node_bytes(n));
    return copy;
}

void packed_node_check(const struct packed_node *n, bool has_values) {
    if (n == NULL)
        return;
    must(n->count > 0); /* I3 */
    size_t front = PACKED_NODE_HEADER + n->count * (1 + packed_node_width(n));
    must(front + n->used <= packed_node_bytes(n)); /* I2 */
    must(mem_usable(n) >= packed_node_bytes(n));
    must(mem_good_size(packed_node_bytes(n)) == packed_node_bytes(n) || n->size16 > PACKED_NODE_NARROW16);
    size_t total = 0;
    for (size_t slot = 0; slot < n->count; slot++) {
        size_t offset = packed_node_offset(n, slot);
        size_t bytes = packed_record_bytes(packed_node_record(n, slot), has_values);
        must(offset <= n->used);
        must(bytes <= offset);
        total += bytes;
        /* I1: a record ends at another record or at the end of the block. */
        bool is_followed = offset == bytes;
        for (size_t i = 0; i < n->count && !is_followed; i++)
            is_followed = packed_node_offset(n, i) == offset - bytes;
        must(is_followed);
    }
    must(total == n->used); /* I1 */
}
