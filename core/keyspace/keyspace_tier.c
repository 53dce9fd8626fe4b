/* keyspace_tier.c: classifies entries as they change.
 *
 *   I1  The class of an entry depends on the size of its block, and not on how much of that it uses. Most edits
 *       therefore change nothing here.
 *   I2  Without a flash tier, only marked entries and stubs are counted. A keyspace that is not classified has neither,
 *       so it can begin to be at any time.
 *
 * An entry is compressible by a mark, and not by a rule. So existing keys can get it bit by bit when compression is
 * turned on, and a value that has failed to shrink can lose it. */
#include "core/keyspace/keyspace_tier.h"

#include "core/keyspace/keyspace_internal.h"

enum { TIER_LARGE_BYTES = 8 << 10 }; /* of a cold value; listing its stub costs next to nothing */

/* What decides the class of an entry, besides its key and type. Zeroed: no entry. */
struct tier_shape {
    uint64_t location;                   /* of a value on flash */
    size_t bytes;                        /* entry_bytes (I1) */
    struct entry_compressed_sizes sizes; /* of a compressed value */
    uint8_t packing;
    bool has_field_ttls;
};

static inline struct tier_shape shape_of(const struct entry *e) {
    if (e == NULL)
        return (struct tier_shape){0};
    struct tier_shape shape = {
        .bytes = entry_bytes(e), .packing = e->packing, .has_field_ttls = entry_has_field_ttls(e)};
    if (entry_is_on_flash(e))
        shape.location = entry_location(e);
    else if (entry_is_compressed(e))
        shape.sizes = entry_compressed_sizes(e);
    return shape;
}

static inline bool shape_is_stub(struct tier_shape shape) {
    return shape.location != 0 || shape.sizes.stored_bytes != 0;
}

/* The place of an entry with this shape, and with the key and type of `e`, if it had no mark. */
static inline struct size_place flash_place_of(const struct keyspace_tier *tier, const struct entry *e,
                                               struct tier_shape shape) {
    size_t cold_bytes = shape.location != 0 ? tier->cold_bytes(shape.location) : 0;
    if (cold_bytes >= TIER_LARGE_BYTES)
        return (struct size_place){KEYSPACE_COLD, cold_bytes};
    size_t key_bytes = e != NULL ? entry_key(e).len : 0;
    if (e == NULL || shape.location != 0 ||
        shape.bytes < ENTRY_HEADER_BYTES + key_bytes + tier->value_bytes_min)
        return (struct size_place){KEYSPACE_PLAIN, shape.bytes};
    bool is_movable = !shape.has_field_ttls && key_bytes <= KEYSPACE_TIER_KEY_BYTES_MAX &&
                      shape.bytes <= tier->entry_bytes_max && data_type_get(entry_type(e))->value->is_movable;
    return (struct size_place){is_movable ? KEYSPACE_MOVABLE : KEYSPACE_FIXED, shape.bytes};
}

static inline struct size_place place_of(const struct keyspace_tier *tier, const struct entry *e,
                                         struct tier_shape shape) {
    if (shape.packing == ENTRY_COMPRESSIBLE)
        return (struct size_place){KEYSPACE_COMPRESSIBLE, shape.bytes};
    return tier != NULL ? flash_place_of(tier, e, shape) : (struct size_place){0}; /* I2 */
}

enum keyspace_class keyspace_tier_class(const struct keyspace_tier *tier, const struct entry *e) {
    return entry_is_compressible(e) ? KEYSPACE_COMPRESSIBLE : place_of(tier, e, shape_of(e)).class;
}

bool keyspace_tier_is_movable(const struct keyspace_tier *tier, const struct entry *e) {
    return flash_place_of(tier, e, shape_of(e)).class == KEYSPACE_MOVABLE;
}

struct entry *keyspace_tier_find(const struct keyspace *ks, uint64_t hash) {
    return ks != NULL ? keyspace__find_hash(ks, hash) : NULL;
}

struct entry *keyspace_tier_find_movable(const struct keyspace *ks, uint64_t hash) {
    struct entry *e = keyspace_tier_find(ks, hash);
    return e != NULL && keyspace_tier_is_movable(ks->tier, e) ? e : NULL;
}

/* `e` has the key. */
static void move_place(struct keyspace *ks, const struct entry *e, struct size_place from,
                       struct size_place to) {
    struct keyspace_amount *totals = ks->totals->classes;
    totals[from.class].count -= from.bytes != 0;
    totals[from.class].bytes -= from.bytes;
    totals[to.class].count += to.bytes != 0;
    totals[to.class].bytes += to.bytes;
    if (UNLIKELY(ks->sizes == NULL))
        ks->sizes = size_index_new();
    if (size_index_update(ks->sizes, from, to))
        size_index_relist(ks->sizes, from, to, keyspace_hash(ks, entry_key(e)));
}

/* Accounts for a stub that has entered the table, with `change` 1, or has left it, with -1. */
ATTR_NOINLINE static void count_stub(struct keyspace *ks, struct tier_shape shape, int change) {
    if (shape.packing != 0)
        ks->compressor->count_use(ks->compressor, shape.packing, change);
    if (shape.location == 0) {
        ks->compressor->count_value(ks->compressor, shape.sizes, change);
        return;
    }
    size_t bytes = ks->tier->cold_bytes(shape.location);
    keyspace__note_change(ks);
    ks->flash_bytes += (size_t)change * bytes;
    ks->totals->flash_bytes += (size_t)change * bytes;
    ks->stubs += (size_t)change;
    ks->totals->stubs += (size_t)change;
    ks->tier->on_stub(ks->tier, shape.location, change > 0);
}

/* An entry with the shape `was`, and with the key and type of `old`, has become `e`, with the shape `now`. */
static inline void reclassify(struct keyspace *ks, const struct entry *old, struct tier_shape was,
                              const struct entry *e, struct tier_shape now) {
    struct size_place from = place_of(ks->tier, old, was), to = place_of(ks->tier, e, now);
    if (from.bytes != to.bytes || from.class != to.class)
        move_place(ks, e != NULL ? e : old, from, to);
    if (ks->tier != NULL && UNLIKELY(ks->tier->on_movable != NULL) && e != NULL &&
        keyspace_tier_is_movable(ks->tier, e))
        ks->tier->on_movable(ks->tier, ks, e);
    if (now.location == was.location && now.location != 0)
        return;
    if (shape_is_stub(now))
        count_stub(ks, now, 1);
    if (shape_is_stub(was))
        count_stub(ks, was, -1);
}

/* Decides on the mark of an entry with this shape, unless it is a stub, and returns the new shape. */
static inline struct tier_shape mark(struct keyspace *ks, struct entry *e, struct tier_shape shape) {
    struct keyspace_compressor *compressor = ks->compressor;
    if (e == NULL || entry_is_stub(e))
        return shape;
    bool is_marked = compressor != NULL && compressor->is_enabled &&
                     compressor->admit(compressor, ks, ks->scheduled_db, e, shape.bytes);
    shape.packing = e->packing = is_marked ? ENTRY_COMPRESSIBLE : 0;
    return shape;
}

/* I2 */
static inline bool is_counted(const struct keyspace *ks, const struct entry *e) {
    return e != NULL && (ks->tier != NULL || e->packing != 0);
}

ATTR_NOINLINE void keyspace_tier__replace(struct keyspace *ks, const struct entry *old, struct entry *now) {
    ks->is_classified = true; /* I2 */
    struct tier_shape was = shape_of(is_counted(ks, old) ? old : NULL), shape = mark(ks, now, shape_of(now));
    if (was.bytes != 0 || is_counted(ks, now))
        reclassify(ks, old, was, now, shape);
}

ATTR_NOINLINE void keyspace_tier__edit(struct keyspace *ks, const struct keyspace_edit *edit,
                                       struct entry *now) {
    struct tier_shape was = {.bytes = entry_block_bytes(edit->size) + edit->external_bytes,
                             .packing = edit->packing};
    if (!edit->is_bare)
        was = (struct tier_shape){edit->location, was.bytes, edit->sizes, was.packing, edit->has_field_ttls};
    struct tier_shape shape = shape_of(now);
    ks->is_classified = true; /* I2 */
    if (shape.bytes != was.bytes || shape.has_field_ttls != was.has_field_ttls || shape_is_stub(was) ||
        shape_is_stub(shape))
        shape = mark(ks, now, shape);
    else
        shape.packing = now->packing = was.packing;
    reclassify(ks, now, was, now, shape);
}

void keyspace_tier__expire_fields(struct keyspace *ks, struct entry *e, size_t old_bytes) {
    reclassify(ks, e, (struct tier_shape){.bytes = old_bytes, .has_field_ttls = true}, e, shape_of(e));
}

void keyspace_tier_review(struct keyspace *ks, struct entry *e) {
    struct tier_shape was = shape_of(e);
    ks->is_classified = true; /* I2 */
    if (e != NULL && !entry_is_stub(e))
        reclassify(ks, e, was, e, mark(ks, e, was));
}

void keyspace_tier_unmark(struct keyspace *ks, struct entry *e) {
    struct tier_shape was = shape_of(e);
    must(!entry_is_stub(e));
    e->packing = 0;
    reclassify(ks, e, was, e, shape_of(e));
}

void keyspace_tier__add_totals(const struct keyspace *ks, int sign) {
    ks->totals->stubs += (size_t)sign * ks->stubs;
    ks->totals->flash_bytes += (size_t)sign * ks->flash_bytes;
    ks->totals->lent_movable_bytes += (size_t)sign * ks->lent.movable_bytes;
    for (unsigned i = 0; ks->sizes != NULL && i < KEYSPACE_CLASS_COUNT; i++) {
        ks->totals->classes[i].count += (size_t)sign * ks->sizes->classes[i].count;
        ks->totals->classes[i].bytes += (size_t)sign * ks->sizes->classes[i].bytes;
    }
}

struct tier_samples {
    const struct keyspace_tier *tier;
    enum keyspace_class class;
    struct entry **entries;
    unsigned count, count_max;
};

/* A key of another class may have the same prefix. */
static void samples_add(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct tier_samples *samples = ctx;
    if (samples->count < samples->count_max && keyspace_tier_class(samples->tier, e) == samples->class)
        samples->entries[samples->count++] = e;
}

unsigned keyspace_tier__sample(const struct keyspace *ks, struct size_draw draw, unsigned count,
                               struct entry **entries_out) {
    const uint32_t *drawn[KEYSPACE_SAMPLE_MAX];
    uint32_t prefixes[KEYSPACE_SAMPLE_MAX];
    struct tier_samples samples = {ks->tier, draw.class, entries_out, 0, count};
    must(count <= KEYSPACE_SAMPLE_MAX);
    for (unsigned i = 0; i < count; i++)
        prefetch_line(drawn[i] = size_index_random(ks->sizes, draw));
    for (unsigned i = 0; i < count; i++)
        prefixes[i] = *drawn[i];
    keyspace__visit_prefixes(ks, prefixes, count, (struct keyspace_visitor){samples_add, &samples});
    return samples.count;
}

void keyspace_tier_exchange(struct keyspace *ks, uint64_t hash, struct entry *old, struct entry *now) {
    enum { KEPT_FLAGS = ENTRY_FLAG_SNAPSHOT | ENTRY_FLAG_LOCAL };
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
}
