/* keyspace_tier.c: counts stubs and movable bytes.
 *
 *   I1  Whether an entry is movable depends on the size of its block, and not on how much of that it uses. An edit of a
 *       bare entry in place therefore changes nothing here, and keyspace_edit_end keeps its fast path. */
#include "core/keyspace/keyspace_tier.h"

#include "core/base/min_max.h"
#include "core/keyspace/keyspace_internal.h"

/* What one entry adds to the counts. At most one of the fields is not 0. */
struct tier_weight {
    uint64_t location;
    size_t movable_bytes;
};

/* Returns `bytes` if an entry of that size, with the key and type of `e`, is movable; else 0. */
static size_t movable_bytes(const struct keyspace_tier *tier, const struct entry *e, size_t bytes) {
    size_t key_len = entry_key(e).len;
    bool is_movable =
        bytes >= ENTRY_HEADER_BYTES + key_len + tier->value_bytes_min && key_len < ENTRY_KEY_WIDE &&
        bytes <= MIN_OF(tier->entry_bytes_max, data_type_get(entry_type(e))->value->movable_bytes_max);
    return is_movable ? bytes : 0;
}

static struct tier_weight weight_of(const struct keyspace_tier *tier, const struct entry *e) {
    if (e == NULL || entry_has_field_ttls(e))
        return (struct tier_weight){0};
    if (entry_is_stub(e))
        return (struct tier_weight){.location = entry_location(e)};
    return (struct tier_weight){.movable_bytes = movable_bytes(tier, e, entry_bytes(e))}; /* I1 */
}

bool keyspace_tier_is_movable(const struct keyspace_tier *tier, const struct entry *e) {
    return weight_of(tier, e).movable_bytes != 0;
}

static void reweigh(struct keyspace *ks, struct tier_weight was, const struct entry *e) {
    struct tier_weight now = weight_of(ks->tier, e);
    dcheck(ks->movable_bytes >= was.movable_bytes);
    ks->movable_bytes += now.movable_bytes - was.movable_bytes;
    ks->totals->movable_bytes += now.movable_bytes - was.movable_bytes;
    if (UNLIKELY(ks->tier->on_movable != NULL) && now.movable_bytes != 0)
        ks->tier->on_movable(ks->tier, ks, e);
    if (now.location == was.location)
        return;
    size_t added = (size_t)(now.location != 0) - (size_t)(was.location != 0);
    ks->stubs += added;
    ks->totals->stubs += added;
    if (now.location != 0)
        ks->tier->on_stub(ks->tier, now.location, true);
    if (was.location != 0)
        ks->tier->on_stub(ks->tier, was.location, false);
}

ATTR_NOINLINE void keyspace_tier__replace(struct keyspace *ks, const struct entry *old,
                                          const struct entry *now) {
    reweigh(ks, weight_of(ks->tier, old), now);
    dcheck(ks->count != 0 || ks->movable_bytes == 0);
}

ATTR_NOINLINE void keyspace_tier__edit(struct keyspace *ks, const struct keyspace_edit *edit,
                                       const struct entry *now) {
    struct tier_weight was = {.location = edit->is_bare ? 0 : edit->location};
    if (edit->is_bare || (edit->location == 0 && !edit->has_field_ttls))
        was.movable_bytes =
            movable_bytes(ks->tier, now, entry_block_bytes(edit->size) + edit->external_bytes);
    reweigh(ks, was, now);
}

void keyspace_tier_exchange(struct keyspace *ks, uint64_t hash, struct entry *old, struct entry *now) {
    enum { KEPT_FLAGS = ENTRY_FLAG_SNAPSHOT | ENTRY_FLAG_LOCAL };
    must(entry_is_stub(old) != entry_is_stub(now));
    dcheck(entry_is_blessed(old) == entry_is_blessed(now));
    dcheck(entry_expire_ms(old) == entry_expire_ms(now));
    if (entry_is_stub(now))
        keyspace__before_change(ks, old);
    struct directory_handle handle = directory_open(&ks->directory, hash);
    struct subtable_pos pos = subtable_locate(&handle.subtable, hash, BYTES_NONE, old);
    must(pos.found);
    now->flags = (uint8_t)((now->flags & ~KEPT_FLAGS) | (old->flags & KEPT_FLAGS));
    keyspace__add_bytes(ks, now, entry_bytes(now) - entry_bytes(old));
    keyspace__move_length(ks, entry_length_known_bin(old), entry_length_update_bin(now));
    keyspace_tier__replace(ks, old, now);
    subtable_replace(&handle.subtable, pos, now);
    prefetch_cache_invalidate(ks->prefetched, old);
    entry_free(old);
}
