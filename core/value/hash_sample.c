/* hash_sample.c: random fields, for HRANDFIELD.
 *
 * With replacement, samples are independent. Indexing a small hash is O(n), so for more than a few samples the row
 * pointers are collected first.
 *
 * Without replacement, a sample of less than a third of a table picks random items and rejects duplicates. Otherwise
 * one pass selects each field with probability wanted / remaining, which is uniform and needs no memory. */
#include "core/value/hash_internal.h"

#include "core/base/mem.h"

enum {
    SAMPLE_FEW = 4,          /* up to this many samples index the listpack directly */
    SAMPLE_SPARSE_RATIO = 3, /* use rejection sampling above this ratio of fields to samples */
};

static void visit_packed_at(const struct packed_table *t, struct packed_at at, struct hash_visitor visitor) {
    struct packed_item packed = packed_table_get(t, at);
    struct hash_item item;
    hash__item_of(&packed, &item);
    visitor.visit(visitor.ctx, &item);
}

/* An iterator whose next field is the one with this index. */
static struct hash_iter iter_at(const struct entry *e, size_t index) {
    struct hash_iter iter = hash_iter_begin(e);
    struct hash_item item;
    if (!hash__is_shared(e))
        iter.pos = listpack_at(entry_object(e), (int64_t)(index * hash__width(hash_has_ttls(e))));
    while (hash__is_shared(e) && index-- > 0)
        (void)hash_iter_next(&iter, &item);
    return iter;
}

static void sample_rows(const struct entry *e, size_t count, struct rng *rng, struct hash_visitor visitor) {
    size_t rows = hash_count(e);
    struct hash_iter iter = hash_iter_begin(e);
    struct hash_item item;
    struct hash_iter *iters = count > SAMPLE_FEW ? mem_alloc(rows * sizeof *iters) : NULL;
    for (size_t i = 0; iters != NULL && i < rows; i++) {
        iters[i] = iter;
        (void)hash_iter_next(&iter, &item);
    }
    for (size_t i = 0; i < count; i++) {
        size_t index = rng_below(rng, rows);
        iter = iters != NULL ? iters[index] : iter_at(e, index);
        (void)hash_iter_next(&iter, &item);
        visitor.visit(visitor.ctx, &item);
    }
    mem_free(iters);
}

void hash_sample(const struct entry *e, size_t count, struct rng *rng, struct hash_visitor visitor) {
    must(hash_count(e) > 0);
    if (!hash__is_table(entry_object_encoding(e))) {
        sample_rows(e, count, rng, visitor);
        return;
    }
    const struct packed_table *t = entry_object(e);
    for (size_t i = 0; i < count; i++)
        visit_packed_at(t, packed_table_random(t, rng), visitor);
}

/* Adds a position to an open-addressing set; returns false if it was present. The set has 2^bits slots, is at most half
 * full and stores position + 1, so that 0 means empty. */
static bool add_if_new(uint64_t *set, unsigned bits, struct packed_at at) {
    uint64_t mark = ((uint64_t)at.node << 16 | at.slot) + 1;
    size_t mask = ((size_t)1 << bits) - 1;
    size_t i = (size_t)(mark * UINT64_C(0x9e3779b97f4a7c15) >> (64 - bits));
    for (; set[i] != 0; i = (i + 1) & mask)
        if (set[i] == mark)
            return false;
    set[i] = mark;
    return true;
}

static void sample_sparse(const struct packed_table *t, size_t count, struct rng *rng,
                          struct hash_visitor visitor) {
    unsigned bits = 4;
    while (((size_t)1 << bits) < count * 2)
        bits++;
    uint64_t *set = mem_zalloc(sizeof *set << bits);
    while (count > 0) {
        struct packed_at at = packed_table_random(t, rng);
        if (!add_if_new(set, bits, at))
            continue;
        visit_packed_at(t, at, visitor);
        count--;
    }
    mem_free(set);
}

void hash_sample_distinct(const struct entry *e, size_t count, struct rng *rng, struct hash_visitor visitor) {
    size_t left = hash_count(e);
    must(count <= left);
    if (hash__is_table(entry_object_encoding(e)) && count < left / SAMPLE_SPARSE_RATIO) {
        sample_sparse(entry_object(e), count, rng, visitor);
        return;
    }
    struct hash_iter iter = hash_iter_begin(e);
    struct hash_item item;
    for (; count > 0 && hash_iter_next(&iter, &item); left--) {
        if (rng_below(rng, left) >= count)
            continue;
        visitor.visit(visitor.ctx, &item);
        count--;
    }
}
