/* keyspace_blessed.c: counts blessed keys, and finds the blessed keys or the others where they are rare.
 *
 * If a million keys are blessed and ten are not, random sampling does not find those ten. An index of either kind would
 * cost memory for each key. So each subtable counts its blessed keys, and a search skips the subtables that have
 * nothing for it. That costs one look at the directory per 400 keys, and reads at most one subtable per key found.
 *
 *   I1  The counts of the subtables, the keyspace and the totals are exact.
 *
 * A write gets OOM exactly when no key can be evicted. An overwritten key keeps its mark whoever writes it, so that an
 * application can update a key that the operator has protected. */
#include "core/keyspace/keyspace_internal.h"

#include "core/base/min_max.h"

ATTR_NOINLINE void keyspace_blessed__count(struct keyspace *ks, const struct subtable *s, bool has_ttl,
                                           int change) {
    s->info->blessed.count += (uint32_t)change; /* I1 */
    keyspace__note_change(ks);
    ks->blessed += (size_t)change;
    ks->totals->blessed += (size_t)change;
    if (!has_ttl)
        return;
    s->info->blessed.expiring += (uint32_t)change;
    ks->blessed_expiring += (size_t)change;
    ks->totals->blessed_expiring += (size_t)change;
}

uint64_t keyspace_skip_unblessed(const struct keyspace *ks, uint64_t position) {
    if (ks->blessed == 0 || position >= KEYSPACE_POSITION_END)
        return KEYSPACE_POSITION_END;
    uint64_t hash = position << (64 - KEYSPACE_POSITION_BITS);
    do {
        struct directory_handle handle = directory_open(&ks->directory, hash);
        if (handle.subtable.info->blessed.count != 0)
            return keyspace_position(hash);
        hash = directory_next_hash(&handle, hash);
    } while (hash != 0);
    return KEYSPACE_POSITION_END;
}

/* Like keyspace_blessed__sample_others, in one subtable. */
static unsigned collect_unblessed(const struct subtable *s, struct rng *rng, bool expiring, unsigned count,
                                  struct entry **entries_out) {
    const struct subtable_info *info = s->info;
    count =
        MIN_OF(count, expiring ? info->expiring - info->blessed.expiring : info->used - info->blessed.count);
    if (count == 0)
        return 0;
    unsigned found = 0;
    uint32_t slots = subtable_slot_count(s), at = (uint32_t)rng_below(rng, slots);
    for (uint32_t left = slots; left != 0 && found < count; left--) {
        uint64_t word = subtable_slot_word(s, at);
        struct entry *e = bucket_word_entry(word);
        if ((expiring ? bucket_word_expiring(word) && entry_has_expire(e) : word != 0) &&
            !entry_is_blessed(e))
            entries_out[found++] = e;
        at = at + 1 < slots ? at + 1 : 0;
    }
    return found;
}

unsigned keyspace_blessed__sample_others(const struct keyspace *ks, struct rng *rng, bool expiring,
                                         unsigned count, struct entry **entries_out) {
    count = (unsigned)MIN_OF(count, expiring ? ks->expiring - ks->blessed_expiring : ks->count - ks->blessed);
    uint64_t hash = rng_next(rng);
    for (unsigned found = 0; found < count;) { /* I1: ends within one pass over the table */
        struct directory_handle handle = directory_open(&ks->directory, hash);
        found += collect_unblessed(&handle.subtable, rng, expiring, count - found, entries_out + found);
        hash = directory_next_hash(&handle, hash);
    }
    return count;
}
