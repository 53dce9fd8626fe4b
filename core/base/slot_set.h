/* slot_set.h: a set of hash slots. A zeroed set is empty. */
#pragma once

#include "core/base/keyhash.h"
#include "core/base/num.h"

struct slot_set {
    uint64_t words[KEYHASH_SLOT_COUNT / 64];
};

static inline bool slot_set_has(const struct slot_set *set, unsigned slot) {
    return set->words[slot / 64] >> slot % 64 & 1;
}

static inline unsigned slot_set_count(const struct slot_set *set) {
    unsigned count = 0;
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        count += slot_set_has(set, slot);
    return count;
}

static inline void slot_set_add(struct slot_set *set, unsigned slot) {
    set->words[slot / 64] |= UINT64_C(1) << slot % 64;
}

static inline void slot_set_add_range(struct slot_set *set, unsigned first, unsigned last) {
    for (; first <= last; first = (first | 63) + 1)
        set->words[first / 64] |=
            UINT64_MAX << first % 64 & UINT64_MAX >> (last < (first | 63) ? 63 - last % 64 : 0);
}

static inline void slot_set_remove(struct slot_set *set, unsigned slot) {
    set->words[slot / 64] &= ~(UINT64_C(1) << slot % 64);
}

static inline void slot_set_add_all(struct slot_set *set, const struct slot_set *more) {
    for (size_t i = 0; i < COUNT_OF(set->words); i++)
        set->words[i] |= more->words[i];
}

/* Returns the first slot at or after `from` that is a member (if `skipped` is 0) or is not a member (if `skipped` is
 * UINT64_MAX). Returns KEYHASH_SLOT_COUNT if there is none. */
static inline unsigned slot_set__skip(const struct slot_set *set, unsigned from, uint64_t skipped) {
    for (; from < KEYHASH_SLOT_COUNT; from = (from | 63) + 1) {
        uint64_t bits = (set->words[from / 64] ^ skipped) >> from % 64;
        if (bits != 0)
            return from + (unsigned)__builtin_ctzll(bits);
    }
    return KEYHASH_SLOT_COUNT;
}

/* The first member that is at least `from`; KEYHASH_SLOT_COUNT if there is none. */
static inline unsigned slot_set_next(const struct slot_set *set, unsigned from) {
    return slot_set__skip(set, from, 0);
}

static inline bool slot_set_is_empty(const struct slot_set *set) {
    return slot_set_next(set, 0) == KEYHASH_SLOT_COUNT;
}

/* Parses the number of a slot. Failure writes 0. */
static inline bool slot_parse(struct bytes text, unsigned *slot_out) {
    int64_t slot = 0;
    bool is_valid = num_parse_range(text, 0, KEYHASH_SLOT_COUNT - 1, &slot);
    *slot_out = (unsigned)slot;
    return is_valid;
}

/* The last of the consecutive members that start at the member `first`. */
static inline unsigned slot_set_range_last(const struct slot_set *set, unsigned first) {
    return slot_set__skip(set, first, UINT64_MAX) - 1;
}

/* Iterates in ascending order; the body may remove the current slot. */
#define SLOT_SET_EACH(slot, set)                                                                             \
    for (unsigned slot = slot_set_next(set, 0); slot < KEYHASH_SLOT_COUNT;                                   \
         slot = slot_set_next(set, slot + 1))
