/* keyspace_listing.c: divides the positions into equal ranges, each about one bucket wide, and visits each range once.
 *
 * I1  A range that has not been visited has exactly the entries that it had when the listing began.
 *
 * To keep it so, a range is visited before any of its keys is inserted, changed or removed. Lending a key removes it,
 * and so does the lazy free of a flushed database. Resizing the table moves no key to another range.
 *
 * Writes therefore take over a part of the listing's work, but add none, however many keys they create. */
#include "core/keyspace/keyspace_listing.h"

#include "core/base/mem.h"
#include "core/keyspace/keyspace_internal.h"

enum { LISTING_WORD_BITS = 64 };

static size_t range_count(const struct keyspace_listing *listing) {
    return (size_t)1 << listing->range_bits;
}

static unsigned range_shift(const struct keyspace_listing *listing) {
    return KEYSPACE_POSITION_BITS - listing->range_bits;
}

/* Marks a range as visited. Returns false if it was already. */
static bool range_mark(struct keyspace_listing *listing, size_t range) {
    uint64_t *word = &listing->visited[range / LISTING_WORD_BITS];
    uint64_t bit = UINT64_C(1) << range % LISTING_WORD_BITS;
    bool is_new = (*word & bit) == 0;
    *word |= bit;
    return is_new;
}

/* Visits those of the ranges [first, end) that have not been visited. Adjacent ones share a scan. */
static void ranges_visit(struct keyspace_listing *listing, size_t first, size_t end) {
    for (size_t from = first; from < end;) {
        size_t to = from;
        while (to < end && range_mark(listing, to))
            to++;
        if (to > from)
            keyspace__scan_range(listing->ks, (uint64_t)from << range_shift(listing),
                                 (uint64_t)to << range_shift(listing), listing->visitor);
        from = to + 1;
    }
}

void keyspace_listing_begin(struct keyspace_listing *listing, struct keyspace *ks, uint64_t position,
                            struct keyspace_visitor visitor) {
    *listing = (struct keyspace_listing){.ks = ks, .visitor = visitor};
    if (ks == NULL)
        return;
    dcheck(ks->lent.count == 0);
    listing->range_bits = 64 - (unsigned)__builtin_clzll(ks->directory.bytes / sizeof(struct bucket) | 1);
    listing->ranges_left = range_count(listing);
    listing->next_range = position >> range_shift(listing);
    listing->visited =
        mem_zalloc_uncounted((range_count(listing) / LISTING_WORD_BITS + 1) * sizeof(uint64_t));
    link_push_back(&ks->listings, &listing->link);
    keyspace__update_has_readers(ks);
}

bool keyspace_listing_step(struct keyspace_listing *listing, size_t count) {
    if (listing->ks == NULL)
        return true;
    size_t first = listing->next_range;
    size_t ranges_max = MIN_OF(listing->ranges_left, range_count(listing) - first);
    size_t ranges = MIN_OF(count / BUCKET_SLOTS + 1, ranges_max);
    ranges_visit(listing, first, first + ranges);
    listing->next_range = (first + ranges) % range_count(listing);
    listing->ranges_left -= ranges;
    if (listing->ranges_left == 0)
        keyspace_listing_end(listing);
    return listing->ks == NULL;
}

bool keyspace_listing_has_passed(const struct keyspace_listing *listing, uint64_t hash) {
    if (listing->ks == NULL)
        return true;
    size_t range = keyspace_position(hash) >> range_shift(listing);
    return (listing->visited[range / LISTING_WORD_BITS] >> range % LISTING_WORD_BITS & 1) != 0;
}

void keyspace_listing_end(struct keyspace_listing *listing) {
    if (listing->ks == NULL)
        return;
    link_remove(&listing->link);
    keyspace__update_has_readers(listing->ks);
    mem_free(listing->visited);
    *listing = (struct keyspace_listing){0};
}

void keyspace_listing__before_change(struct keyspace *ks, uint64_t hash) {
    LINK_FOR_EACH (struct keyspace_listing, listing, &ks->listings, link) {
        size_t range = keyspace_position(hash) >> range_shift(listing);
        ranges_visit(listing, range, range + 1); /* I1 */
    }
}

void keyspace_listing__end_all(struct keyspace *ks) {
    must(ks->count == 0);
    LINK_FOR_EACH_SAFE (struct keyspace_listing, listing, &ks->listings, link)
        keyspace_listing_end(listing);
}
