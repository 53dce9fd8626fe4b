/* cuckoo.c: finding, adding and removing fingerprints in a scalable cuckoo filter.
 *
 * Like a Bloom filter, a cuckoo filter tells whether an item has probably been added, but it can also remove items. It
 * stores a one-byte fingerprint of each item in one of two buckets. The first bucket comes from the item's hash. The
 * second is the first XOR a function of the fingerprint. So a stored fingerprint can move to its other bucket although
 * its item is no longer known.
 *
 * Example: CF.RESERVE seen 1000 BUCKETSIZE 2 creates one table of 512 buckets, 1,024 bytes in all. Suppose that CF.ADD
 * brings fingerprint 77, whose buckets 3 and 9 are both full, and that the other bucket of fingerprint 12 is 40:
 *
 *     bucket   3         9         40
 *     before   [12 85]   [31 64]   [50  0]
 *     after    [77 85]   [31 64]   [50 12]      77 has evicted 12
 *
 * An evicted fingerprint may evict another. After shape.iterations evictions the insertion is undone, and the caller
 * appends a table. Lookups then try every table. After many deletions, a compaction moves fingerprints back to earlier
 * tables and frees the tables that become empty. No choice is random, so replicas end up with the same bytes.
 *
 *   I1  The number of buckets of a table is a power of two, and no table has fewer than an earlier one. The low bits of
 *       a bucket's index are therefore the index of the matching bucket in an earlier table, which compaction relies
 *       on.
 *   I2  A fingerprint is never 0, which marks a free slot. */
#include "core/types/cuckoo/cuckoo.h"

#include "core/base/digest/murmur.h"
#include "core/base/min_max.h"

#define BUCKETS_MAX (UINT64_C(1) << 56) /* keeps the number of slots within 64 bits */
#define NO_SLOT     SIZE_MAX

enum {
    SHORT_BUCKET_MAX = 8, /* slots; a longer bucket is worth a call of memchr */
    FEW_TABLES_MAX = 4,   /* with more tables, compaction remembers which buckets are full */
};

/* What locates an item in a table. For a stored fingerprint, the index of its bucket serves as the hash. */
struct probe {
    uint64_t hash;
    uint8_t fingerprint;
};

struct table {
    struct sketch_array slots;
    uint64_t mask; /* the number of buckets minus 1 */
};

static inline struct table table_get(const struct cuckoo *c, size_t index) {
    return (struct table){sketch_array(&c->sketch, index), cuckoo_buckets(c, index) - 1};
}

/* ---- sizes ---- */

struct cuckoo *cuckoo_new(struct cuckoo_shape shape, uint64_t items, uint64_t deletes) {
    struct cuckoo c = {
        .sketch.part_bytes = sizeof(struct sketch_array), .items = items, .deletes = deletes, .shape = shape};
    return sketch_new(&c, sizeof c);
}

bool cuckoo_shape_is_valid(struct cuckoo_shape shape, uint64_t buckets) {
    return shape.bucket_size != 0 && shape.bucket_size <= CUCKOO_BUCKET_SIZE_MAX && shape.iterations != 0 &&
           __builtin_popcount(shape.expansion) <= 1 && __builtin_popcountll(buckets) == 1 &&
           buckets <= BUCKETS_MAX;
}

uint64_t cuckoo_next_buckets(const struct cuckoo *c) {
    uint64_t last = cuckoo_buckets(c, c->sketch.count - 1), expansion = c->shape.expansion;
    if (expansion == 0 || c->sketch.count == CUCKOO_TABLES_MAX || last > BUCKETS_MAX / expansion)
        return 0;
    return last * expansion; /* I1 */
}

void cuckoo_push(struct cuckoo *c, struct sketch_array slots) {
    sketch_push(&c->sketch, &slots);
}

/* ---- searching ---- */

uint64_t cuckoo_hash(struct bytes item) {
    return murmur_64(item, 0);
}

static struct probe probe_of(uint64_t hash) {
    return (struct probe){hash, (uint8_t)(hash % 255 + 1)}; /* I2 */
}

/* The hash of the probe's other bucket. Applying it twice leads back to the first bucket. */
static uint64_t other_hash(struct probe p) {
    return p.hash ^ (uint64_t)p.fingerprint * MURMUR_MULTIPLIER_32;
}

static size_t first_slot(const struct cuckoo *c, struct table t, uint64_t hash) {
    return (hash & t.mask) * c->shape.bucket_size;
}

static inline size_t find_in_bucket(const struct cuckoo *c, struct table t, uint64_t hash, uint8_t value) {
    size_t slot = first_slot(c, t, hash), size = c->shape.bucket_size;
    if (UNLIKELY(size > SHORT_BUCKET_MAX)) {
        const unsigned char *found = memchr(t.slots.data + slot, value, size);
        return found != NULL ? (size_t)(found - t.slots.data) : NO_SLOT;
    }
    for (size_t end = slot + size; slot < end; slot++)
        if (t.slots.data[slot] == value)
            return slot;
    return NO_SLOT;
}

/* The first slot with `value` in the probe's two buckets, or NO_SLOT. */
static inline size_t find(const struct cuckoo *c, struct table t, struct probe p, uint8_t value) {
    size_t slot = find_in_bucket(c, t, p.hash, value);
    return slot != NO_SLOT ? slot : find_in_bucket(c, t, other_hash(p), value);
}

bool cuckoo_has(const struct cuckoo *c, uint64_t hash) {
    struct probe p = probe_of(hash);
    for (size_t i = 0; i < c->sketch.count; i++)
        if (find(c, table_get(c, i), p, p.fingerprint) != NO_SLOT)
            return true;
    return false;
}

/* If an item's two buckets are the same bucket, each of its fingerprints counts twice, as in Redis. */
uint64_t cuckoo_count(const struct cuckoo *c, uint64_t hash) {
    struct probe p = probe_of(hash);
    uint64_t count = 0;
    for (size_t i = 0; i < c->sketch.count; i++) {
        struct table t = table_get(c, i);
        const uint8_t *one = t.slots.data + first_slot(c, t, hash);
        const uint8_t *other = t.slots.data + first_slot(c, t, other_hash(p));
        for (size_t slot = 0; slot < c->shape.bucket_size; slot++)
            count += (unsigned)(one[slot] == p.fingerprint) + (other[slot] == p.fingerprint);
    }
    return count;
}

/* ---- changing ---- */

/* Stores `value` in a slot and returns what the slot held. */
static uint8_t exchange(struct cuckoo *c, struct table t, size_t slot, uint8_t value) {
    uint8_t *at = sketch_edit(&c->sketch, t.slots, slot, 1), old = *at;
    *at = value;
    return old;
}

/* Stores `value` in the first slot of the probe's two buckets that holds `old`. Returns false if there is none. */
static inline bool replace(struct cuckoo *c, size_t table, struct probe p, uint8_t old, uint8_t value) {
    struct table t = table_get(c, table);
    size_t slot = find(c, t, p, old);
    if (slot != NO_SLOT)
        exchange(c, t, slot, value);
    return slot != NO_SLOT;
}

/* Makes room in the last table by moving fingerprints to their other buckets. On failure it undoes all moves in reverse
 * order. */
static bool add_by_eviction(struct cuckoo *c, struct probe p, uint64_t *evictions) {
    struct table t = table_get(c, c->sketch.count - 1);
    dcheck(p.fingerprint != 0); /* I2 */
    unsigned size = c->shape.bucket_size, step = 0;
    for (; step < c->shape.iterations; step++) {
        ++*evictions;
        p.fingerprint = exchange(c, t, first_slot(c, t, p.hash) + step % size, p.fingerprint);
        p.hash = other_hash(p);
        size_t slot = find_in_bucket(c, t, p.hash, 0);
        if (slot != NO_SLOT) {
            exchange(c, t, slot, p.fingerprint);
            return true;
        }
    }
    while (step-- > 0) {
        p.hash = other_hash(p);
        p.fingerprint = exchange(c, t, first_slot(c, t, p.hash) + step % size, p.fingerprint);
    }
    return false;
}

bool cuckoo_add(struct cuckoo *c, uint64_t hash, uint64_t *evictions) {
    struct probe p = probe_of(hash);
    bool is_added = false;
    for (size_t i = c->sketch.count; !is_added && i-- > 0;)
        is_added = replace(c, i, p, 0, p.fingerprint);
    is_added = is_added || add_by_eviction(c, p, evictions);
    c->items += is_added;
    return is_added;
}

/* The number of leading tables, up to `end`, in which the bucket of `hash` is full. All tables have the same size here.
 * `known` caches the result for each bucket. It stays valid during a compaction, because those tables only gain
 * fingerprints. */
static size_t count_full(const struct cuckoo *c, uint16_t *known, uint64_t hash, size_t end) {
    uint16_t *count = known + (hash & table_get(c, 0).mask);
    while (*count < end && find_in_bucket(c, table_get(c, *count), hash, 0) == NO_SLOT)
        ++*count;
    return *count;
}

/* Moves the fingerprints of a table into free slots of earlier tables (I1). Returns true if the table is empty
 * afterwards. `known` is the cache of count_full, or NULL. */
static bool move_to_earlier_tables(struct cuckoo *c, size_t table, uint16_t *known) {
    struct table t = table_get(c, table);
    bool is_empty = true;
    for (size_t slot = 0; slot < t.slots.len; slot++) {
        if (t.slots.data[slot] == 0)
            continue;
        struct probe p = {slot / c->shape.bucket_size, t.slots.data[slot]};
        size_t to = 0;
        if (known != NULL) {
            size_t one = count_full(c, known, p.hash, table),
                   other = count_full(c, known, other_hash(p), table);
            to = MIN_OF(one, other);
        }
        while (to < table && !replace(c, to, p, 0, p.fingerprint))
            to++;
        if (to < table)
            exchange(c, t, slot, 0);
        is_empty &= to < table;
    }
    return is_empty;
}

/* Empties tables from the last to the second. Unless `is_thorough`, it stops at the first table that it cannot free.
 *
 * A chain can be long only with an expansion of 1. Trying each of its tables for each fingerprint would take quadratic
 * time, which the cache `known` avoids. */
static void compact(struct cuckoo *c, bool is_thorough) {
    uint16_t *known = c->shape.expansion == 1 && c->sketch.count > FEW_TABLES_MAX
                          ? mem_try_zalloc_tight(cuckoo_buckets(c, 0) * sizeof *known)
                          : NULL;
    for (size_t table = c->sketch.count - 1; table > 0; table--) {
        bool is_empty = move_to_earlier_tables(c, table, known);
        if (is_empty && table + 1 == c->sketch.count)
            sketch_pop(&c->sketch);
        else if (!is_thorough)
            break;
    }
    mem_free(known);
    c->deletes = 0;
}

void cuckoo_compact(struct cuckoo *c) {
    compact(c, true);
}

bool cuckoo_remove(struct cuckoo *c, uint64_t hash) {
    struct probe p = probe_of(hash);
    for (size_t i = c->sketch.count; i-- > 0;) {
        if (!replace(c, i, p, p.fingerprint, 0))
            continue;
        c->items -= c->items != 0; /* loaded slots need not agree with the count */
        if (++c->deletes > c->items / 10 && c->sketch.count > 1)
            compact(c, false);
        return true;
    }
    return false;
}

static void check(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct cuckoo *c = object;
    sketch_check(&c->sketch, 0);
    for (size_t i = 0; i < c->sketch.count; i++) {
        must(cuckoo_shape_is_valid(c->shape, cuckoo_buckets(c, i)));
        must(table_get(c, i).slots.len == cuckoo_buckets(c, i) * c->shape.bucket_size);
        must(i == 0 || cuckoo_buckets(c, i) == cuckoo_buckets(c, i - 1) * c->shape.expansion); /* I1 */
    }
}

const struct value_ops cuckoo_value_ops = SKETCH_VALUE_OPS(check);
