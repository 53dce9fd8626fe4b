/* recent_uses.c: an earlier use sometimes keeps its place. Otherwise two values that share a place and are read in turn
 * would never return.
 *
 * The record is therefore approximate, and a value sometimes needs a few more reads than two. */
#include "shards/storage/memory/recent_uses.h"

#include "core/base/mem.h"

enum { RECENT_KEPT_ONE_IN = 8 };

void recent_uses_deinit(struct recent_uses *recent) {
    mem_free(recent->slots);
    *recent = (struct recent_uses){0};
}

bool recent_uses_note(struct recent_uses *recent, uint64_t hash, size_t count) {
    if (count >= 2 * recent->count || 2 * count <= recent->count) {
        mem_free(recent->slots);
        recent->slots = mem_zalloc(count * sizeof *recent->slots);
        recent->count = count;
        rng_init(&recent->rng, count);
    }
    uint16_t *slot = &recent->slots[(hash >> 32) * recent->count >> 32], before = *slot;
    if (before == 0 || rng_next(&recent->rng) % RECENT_KEPT_ONE_IN != 0)
        *slot = (uint16_t)(hash | 1);
    return before == (uint16_t)(hash | 1);
}
