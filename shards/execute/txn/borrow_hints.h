/* borrow_hints.h: what a coordinator has learned about the scripts that borrow keys (docs/design/scripts.md).
 *
 * A hint belongs to a *subject* (escalations.h). Calls whose first key has a hash tag have hints of their own, because
 * one script often serves both kinds of key. A wrong or lost hint costs only time. The caller holds the shard's
 * baton. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/min_max.h"

#include <stdbool.h>
#include <stdint.h>

enum {
    BORROW_HINTS = 256,
    BORROW_HINTS_FIRST_KEY = 3, /* in argv: after the command, the script and the number of keys */
    BORROW_HINTS_CREDIT =
        32, /* after this many calls in a row that had no need to borrow, the next one does not */
};

struct borrow_hint {
    uint64_t id;
    /* Bit i: some call has used declared key i. The last bit stands for all later keys too. */
    uint64_t used_keys;
    /* Bit i: some call has used ARGV[i + 1] as a key, and some call has not. Only the first 64 have a bit. */
    uint64_t key_args, other_args;
    unsigned credit; /* calls borrow while it is not 0 */
};

/* Initially all zero. */
struct borrow_hints {
    struct borrow_hint *items;
};

void borrow_hints_deinit(struct borrow_hints *hints);

/* Identifies the hint for a call. `first_key` is empty if it declares no key. */
uint64_t borrow_hints_id(uint64_t subject, struct bytes first_key);

/* The hint, or NULL. Valid until the next borrow_hints_get. */
const struct borrow_hint *borrow_hints_find(const struct borrow_hints *hints, uint64_t id);

/* Like borrow_hints_find, but adds a missing hint, without credit. That may displace another. */
struct borrow_hint *borrow_hints_get(struct borrow_hints *hints, uint64_t id);

/* The arguments that have been keys in all calls so far, as bits. `hint` may be NULL. */
static inline uint64_t borrow_hints_key_args(const struct borrow_hint *hint) {
    return hint != NULL ? hint->key_args & ~hint->other_args : 0;
}

/* For the call of a script without declared keys: the index in its argv of the first argument that has always been a
 * key, or 0. Such a call is tried on that key's owner. */
static inline int borrow_hints_find_home(const struct borrow_hint *hint, int argc) {
    uint64_t args = borrow_hints_key_args(hint);
    int index = args != 0 ? BORROW_HINTS_FIRST_KEY + __builtin_ctzll(args) : 0;
    return index < argc ? index : 0;
}

/* The bit of used_keys for a declared key. */
static inline uint64_t borrow_hints_bit(unsigned index) {
    return UINT64_C(1) << MIN_OF(index, 63);
}
