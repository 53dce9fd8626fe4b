/* keyspace_listing.h: visits the keys that a keyspace had at one moment, while it keeps accepting writes.
 *
 * Each entry that exists when the listing begins is visited exactly once, as it was then: in a step, or during the
 * first change of a key near it. Later entries are not visited. That also holds if the keyspace is cleared or freed.
 *
 * Unlike a snapshot (keyspace_snapshot.h), a listing leaves no mark in the entries. So any number can run at once, also
 * beside a snapshot, and each can end early. In return it visits several entries for one write, which suits only a
 * visitor that is cheap for most of them. A reader that finds its keys by an index need not take any step: it reads
 * those that the listing has not passed, and its visitor gets the others.
 *
 * Cost: about one bit per bucket. Thread: the owning shard. */
#pragma once

#include "core/keyspace/keyspace.h"

/* Fields are private. */
struct keyspace_listing {
    struct link link;    /* in ks->listings */
    struct keyspace *ks; /* NULL once nothing is left to visit */
    struct keyspace_visitor visitor;
    uint64_t *visited;   /* one bit per range */
    unsigned range_bits; /* there are 1 << range_bits ranges */
    size_t next_range;   /* where the next step begins */
    size_t ranges_left;  /* the ranges that no step has passed */
};

/* Begins a listing, whose steps start at `position` and wrap around. `ks` may be NULL, and must have no key on loan.
 * `listing` must not move until keyspace_listing_end. */
void keyspace_listing_begin(struct keyspace_listing *listing, struct keyspace *ks, uint64_t position,
                            struct keyspace_visitor visitor);

/* Visits up to about `count` entries. Returns true when all have been visited. */
bool keyspace_listing_step(struct keyspace_listing *listing, size_t count);

/* The keyspace of a listing, which may have been flushed or swapped since; NULL once nothing is left to visit. */
static inline const struct keyspace *keyspace_listing_keyspace(const struct keyspace_listing *listing) {
    return listing->ks;
}

/* False if the key with this hash is still as it was when the listing began, and has not been visited. */
bool keyspace_listing_has_passed(const struct keyspace_listing *listing, uint64_t hash);

/* Ends a listing, complete or not. May be repeated, but not called by a visitor. */
void keyspace_listing_end(struct keyspace_listing *listing);
