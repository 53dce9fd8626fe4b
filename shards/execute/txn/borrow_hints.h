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
    BORROW_HINTS_CREDIT =
        32, /* after this many calls in a row that had no need to borrow, the next one does not */
};

struct borrow_hint {
    uint64_t id;
    /* Bit i: some call has used declared key i. The last bit stands for all later keys too. */
    uint64_t used_keys;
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

/* The bit of used_keys for a declared key. */
static inline uint64_t borrow_hints_bit(unsigned index) {
    return UINT64_C(1) << MIN_OF(index, 63);
}
