/* recent_uses.h: tells whether a cold value was used a short time ago, with two bytes for each use that it remembers.
 *
 * Bringing back each value that is read would let one pass over the keys displace the hot values. So a value returns
 * at its second use. The table is direct-mapped, and has fingerprints. The caller holds the shard's baton. */
#pragma once

#include "core/base/rng.h"

#include <stddef.h>

/* Zero it to begin. Fields are private. */
struct recent_uses {
    uint16_t *slots;
    size_t count;
    struct rng rng; /* not the engine's, whose numbers a retried script must draw again */
};

/* The struct can be used again. */
void recent_uses_deinit(struct recent_uses *recent);

/* Records a use of the key with this hash. Returns true if it was among about the last `count` uses. The table begins
 * anew if `count` has changed by a factor of two. */
bool recent_uses_note(struct recent_uses *recent, uint64_t hash, size_t count);

static inline size_t recent_uses_bytes(const struct recent_uses *recent) {
    return recent->count * sizeof *recent->slots;
}
