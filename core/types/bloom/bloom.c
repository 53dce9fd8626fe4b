/* bloom.c: sizing a scalable Bloom filter, and setting and testing its bits.
 *
 * A Bloom filter answers "has this item been added?" without storing the items. Adding an item sets a few bits that its
 * hash selects. If one of those bits is 0, the item was never added. If all are 1, it probably was. False positives
 * become more frequent as the bits fill up, so a filter accepts only `capacity` items. The value then grows by
 * appending a larger filter to a chain. Each filter has half the error rate of the one before, so the rates of the
 * whole chain add up to less than the rate that the client asked for.
 *
 * Example: after BF.RESERVE seen 0.01 1000 EXPANSION 2 and 1,500 new items, the chain is
 *
 *     filter  capacity  items  error rate  bits per item  hashes  bytes
 *     0       1,000     1,000  0.005       11.03          8       1,384
 *     1       2,000     500    0.0025      12.47          9       3,120
 *
 * An item is hashed twice, to `first` and `step`. In every filter, its bit i is (first + i x step) modulo the number of
 * bits. A lookup tries all filters, newest first.
 *
 *   I1  Only the last filter gains items. Its count is derived from bloom.items, so a struct bloom_filter never changes
 *       after it is pushed, and a snapshot can read it without a copy (core/value/sketch.h).
 *   I2  Every filter has at least one bit and one hash, and the chain has at most BLOOM_FILTERS_MAX filters. */
#include "core/types/bloom/bloom.h"

#include "core/base/digest/murmur.h"

#include <math.h>
#include <stdckdint.h>

/* ln 2 and its square, to the digits that reproduce the sizes in Redis's dumps. */
#define LN2         0.693147180559945
#define LN2_SQUARED 0.480453013918201

#define SEED_32  UINT32_C(0x9747b28c)
#define BITS_MAX 0x1p62

struct bloom *bloom_new(uint32_t options, uint32_t expansion) {
    struct bloom b = {
        .sketch.part_bytes = sizeof(struct bloom_filter), .options = options, .expansion = expansion};
    return sketch_new(&b, sizeof b);
}

uint64_t bloom_filter_items(const struct bloom *b, size_t index) {
    uint64_t end = index + 1 < b->sketch.count ? bloom_filter_get(b, index + 1)->items_before : b->items;
    return end - bloom_filter_get(b, index)->items_before;
}

/* ---- sizes ---- */

bool bloom_plan(uint32_t options, uint64_t capacity, double error, struct bloom_filter *filter_out) {
    struct bloom_filter *f = filter_out;
    *f = (struct bloom_filter){.capacity = capacity, .error = error};
    if (capacity == 0 || capacity > INT64_MAX || error <= 0)
        return false;
    f->bits_per_item = -log(error) / LN2_SQUARED;
    f->hashes = (uint32_t)ceil(LN2 * f->bits_per_item);
    double bits = fmax(1, floor((double)capacity * f->bits_per_item));
    if (bits >= BITS_MAX)
        return false;
    if (!(options & BLOOM_EXACT_SIZE)) {
        f->power = (uint8_t)(ilogb(bits) + 1);
        f->capacity += (uint64_t)((ldexp(1, f->power) - bits) / f->bits_per_item);
        bits = ldexp(1, f->power);
    }
    f->bits.len = ((uint64_t)bits + 63) / 64 * 8;
    return true;
}

bool bloom_plan_next(const struct bloom *b, struct bloom_filter *filter_out) {
    const struct bloom_filter *last = bloom_filter_get(b, b->sketch.count - 1);
    uint64_t capacity;
    if (ckd_mul(&capacity, last->capacity, b->expansion))
        capacity = 0;
    return bloom_plan(b->options, capacity, last->error / 2, filter_out) && bloom_can_push(b, filter_out, 1);
}

bool bloom_options_are_valid(uint64_t options) {
    return (options & ~(uint64_t)(BLOOM_EXACT_SIZE | BLOOM_HASH_64 | BLOOM_NONSCALING)) == 0;
}

/* Validates a description from a file or a client. `x - 1 < max` is false for x = 0, because x is unsigned. */
static bool filter_is_valid(const struct bloom_filter *f) {
    return f->bits.len <= UINT64_MAX / 8 && f->power < 64 && bloom_filter_bits(f) >> f->power != 0 &&
           f->capacity - 1 < INT64_MAX && f->error > 0 && f->error < 1 && f->hashes - 1 < BLOOM_HASHES_MAX &&
           ceil(LN2 * f->bits_per_item) == f->hashes;
}

bool bloom_can_push(const struct bloom *b, const struct bloom_filter *filter, uint64_t items) {
    return b->sketch.count < BLOOM_FILTERS_MAX && items <= UINT64_MAX - b->items && filter_is_valid(filter);
}

void bloom_push(struct bloom *b, struct bloom_filter filter, uint64_t items) {
    dcheck(b->sketch.count < BLOOM_FILTERS_MAX); /* I2 */
    filter.items_before = b->items;
    sketch_push(&b->sketch, &filter);
    b->items += items;
}

/* ---- items ---- */

struct item_hash {
    uint64_t first, step; /* bit i of the item is first + i x step */
};

static struct item_hash hash_item(const struct bloom *b, struct bytes item) {
    if (UNLIKELY(!(b->options & BLOOM_HASH_64))) {
        uint32_t first = murmur_32(item, SEED_32);
        return (struct item_hash){first, murmur_32(item, first)};
    }
    uint64_t first = murmur_64(item, MURMUR_MULTIPLIER_64);
    return (struct item_hash){first, murmur_64(item, first)};
}

/* The modulus for bit positions. */
static uint64_t used_bits(const struct bloom_filter *f) {
    return f->power != 0 ? UINT64_C(1) << f->power : bloom_filter_bits(f);
}

static bool filter_has(const struct bloom_filter *f, struct item_hash hash) {
    uint64_t bits = used_bits(f), at = hash.first;
    for (uint32_t left = f->hashes; left > 0; left--, at += hash.step) {
        uint64_t bit = at % bits;
        if (!(f->bits.data[bit / 8] >> bit % 8 & 1))
            return false;
    }
    return true;
}

static bool chain_has(const struct bloom *b, struct item_hash hash) {
    for (size_t i = b->sketch.count; i-- > 0;)
        if (filter_has(bloom_filter_get(b, i), hash))
            return true;
    return false;
}

bool bloom_has(const struct bloom *b, struct bytes item) {
    return chain_has(b, hash_item(b, item));
}

enum bloom_added bloom_add(struct bloom *b, struct bytes item) {
    struct item_hash hash = hash_item(b, item);
    if (chain_has(b, hash))
        return BLOOM_PRESENT;
    const struct bloom_filter *f = bloom_filter_get(b, b->sketch.count - 1); /* I1 */
    if (b->items - f->items_before >= f->capacity || b->items == UINT64_MAX)
        return BLOOM_FULL;
    struct sketch_array array = f->bits;
    uint64_t bits = used_bits(f), at = hash.first;
    for (uint32_t left = f->hashes; left > 0; left--, at += hash.step) {
        uint64_t bit = at % bits;
        *(unsigned char *)sketch_edit(&b->sketch, array, bit / 8, 1) |= (unsigned char)(1u << bit % 8);
    }
    b->items++;
    return BLOOM_ADDED;
}

static void check(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct bloom *b = object;
    sketch_check(&b->sketch, 0);
    must(bloom_options_are_valid(b->options));
    for (size_t i = 0; i < b->sketch.count; i++) {
        const struct bloom_filter *f = bloom_filter_get(b, i);
        must(filter_is_valid(f)); /* I2 */
        must(f->items_before <= b->items);
    }
}

const struct value_ops bloom_value_ops = SKETCH_VALUE_OPS(check);
