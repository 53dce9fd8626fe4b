/* keyspace.c: single keys, and the books.
 *
 * The work is done below: bucket.h says how nine entries share a cache line, segment.c how some 500 share a range of
 * hashes, directory.c how ranges are found and divided. What is left is to decide when a segment grows, splits,
 * shrinks or merges, and to keep the sums.
 *
 * I1  count is the sum of the segments' used; expiring counts the entries that have an expiry, subexpiring those that
 *     have a part that expires; bytes is the sum of entry_bytes of all entries plus what keyspace_account has added.
 * I2  For every entry that is due some time its segment's visit_ms is at most that time plus EXPIRE_LATENESS_MS.
 *
 * A segment grows when it is 92 per cent full or when an entry finds no room within reach; it shrinks below
 * 45 per cent to some 70, so that it never swings. An entry that would not even gain by a split (thousands of equal
 * hashes) goes to the segment's stash.
 * Cost of a hit: the root and the ref (hot), one bucket, the entry. Longest single step: a split, some 500 keys
 * hashed. */
#include "core/keyspace/keyspace_internal.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/keyspace/expire.h"
#include "core/value/lazyfree.h"

#include <stdio.h>

enum {
    KEYSPACE_SHRINK_PERCENT = 45,
    KEYSPACE_LATENESS_PER_ENTRY_MS = 2,
    KEYSPACE_EXPECTED_MAX = 480, /* entries that are planned for one segment */
    KEYSPACE_EXPECTED_DEPTH_MAX = 22,
    KEYSPACE_MERGE_BELOW = 100, /* entries of a segment from which on its sibling is looked at */
};

struct keyspace *keyspace_new(const struct keyspace_options *options) {
    struct keyspace *ks = mem_zalloc(sizeof(*ks));
    ks->env.hash = options->hash ? options->hash : keyhash_hash;
    ks->env.seed = options->hash_seed;
    ks->lazyfree = options->lazyfree;
    directory_init(&ks->directory, &ks->env);
    return ks;
}

void keyspace_free(struct keyspace *ks) {
    if (!ks)
        return;
    keyspace_snapshot_end(ks);
    while (!keyspace_clear_step(ks, SIZE_MAX))
        ;
    directory_deinit(&ks->directory, &ks->env);
    mem_free(ks);
}

uint64_t keyspace_hash(const struct keyspace *ks, struct bytes key) {
    return ks->env.hash(key, ks->env.seed);
}

/* The entry is not in its home bucket: looks behind it. */
static struct entry *keyspace_find_strayed(const struct keyspace *ks, struct bytes key, uint64_t hash,
                                           uint64_t ref, uint32_t place) {
    const struct bucket *buckets = segment_ref_buckets(ref);
    uint32_t bucket_count = segment_ref_bucket_count(ref);
    uint32_t home = segment_home(place, bucket_count);
    struct entry *e = segment_find_displaced(buckets, bucket_count, home, place, key);
    if (!e && bucket_probe_len(&buckets[home]) == BUCKET_PROBE_STASH)
        e = segment_find_stashed(directory_open(&ks->directory, hash).segment.info->stash, key);
    return e;
}

struct entry *keyspace_find(const struct keyspace *ks, struct bytes key, uint64_t hash) {
    uint64_t ref = directory_ref(&ks->directory, hash);
    uint32_t place = segment_subhash(hash, segment_ref_depth(ref));
    const struct bucket *b = segment_ref_buckets(ref) + segment_home(place, segment_ref_bucket_count(ref));
    for (unsigned match = bucket_match(b, (uint8_t)place); match != 0; match &= match - 1) {
        uint64_t word = bucket_word(b, (unsigned)__builtin_ctz(match));
        if (word == 0 || (word >> 44 & 7) != (place >> 8 & 7))
            continue;
        struct entry *e = bucket_word_entry(word);
        if (LIKELY(bytes_equal_short(entry_key(e), key)))
            return e;
    }
    if (LIKELY(bucket_probe_len(b) == 0))
        return NULL;
    return keyspace_find_strayed(ks, key, hash, ref, place);
}

void keyspace__schedule_expiry(struct keyspace *ks, const struct directory_handle *spot, int64_t due_ms) {
    if (due_ms == ENTRY_NO_EXPIRE)
        return;
    int64_t lateness_ms = (int64_t)spot->segment.info->used * KEYSPACE_LATENESS_PER_ENTRY_MS;
    if (lateness_ms > EXPIRE_LATENESS_MS)
        lateness_ms = EXPIRE_LATENESS_MS;
    int64_t visit_ms = due_ms < INT64_MAX - 1 - lateness_ms ? due_ms + lateness_ms : INT64_MAX - 1;
    directory_schedule_expiry(&ks->directory, spot, visit_ms); /* I2 */
}

static bool has_parts_due(const struct entry *e) {
    return entry_field_expire_ms(e) != ENTRY_NO_EXPIRE;
}

/* Adds an entry whose key is not in the table, making room as needed. */
static void keyspace_insert(struct keyspace *ks, struct directory_handle *spot, uint64_t hash,
                            struct entry *e) {
    struct segment *s = &spot->segment;
    bool force = false;
    while (!segment_add(s, hash, e, force)) {
        uint32_t next = segment_is_empty(s) ? 1 : segment_next_size(s->bucket_count);
        if (!segment_is_empty(s) && !segment_should_grow(s)) {
            force = true;
        } else if (next != 0) {
            segment_rebuild(s, next, &ks->env);
            directory_close(&ks->directory, spot);
        } else if (directory_split(&ks->directory, spot, &ks->env)) {
            *spot = directory_open(&ks->directory, hash);
        } else {
            force = true;
        }
    }
    ks->count++;
    ks->expiring += entry_has_expire(e);
    ks->subexpiring += has_parts_due(e);
    ks->bytes += entry_bytes(e);
}

void keyspace_reserve(struct keyspace *ks, size_t count) {
    uint32_t depth = 0;
    while (count >> depth > KEYSPACE_EXPECTED_MAX && depth < KEYSPACE_EXPECTED_DEPTH_MAX)
        depth++;
    uint64_t hash = 0;
    while (ks->count == 0 && count > 0) {
        struct directory_handle spot = directory_open(&ks->directory, hash);
        if (spot.segment.depth < depth) {
            if (!directory_split(&ks->directory, &spot, &ks->env))
                return;
            continue;
        }
        segment_rebuild(&spot.segment, segment_size_for((uint32_t)(count >> depth) + 1), &ks->env);
        directory_close(&ks->directory, &spot);
        hash = directory_next_hash(&spot, hash);
        if (hash == 0)
            return;
    }
}

bool keyspace_put(struct keyspace *ks, uint64_t hash, struct entry *e) {
    struct directory_handle spot = directory_open(&ks->directory, hash);
    struct segment_pos site = segment_locate(&spot.segment, hash, entry_key(e), NULL);
    struct entry *old = NULL;
    entry_set_snapshot_bit(e, ks->side);
    if (site.found) {
        old = bucket_word_entry(segment_pos_word(&spot.segment, site));
        must(old != e);
        keyspace__before_change(ks, old);
        ks->bytes += entry_bytes(e) - entry_bytes(old);
        ks->expiring += (size_t)entry_has_expire(e) - (size_t)entry_has_expire(old);
        ks->subexpiring += (size_t)has_parts_due(e) - (size_t)has_parts_due(old);
        segment_replace(&spot.segment, site, e);
        prefetch_cache_invalidate(&ks->foreseen, old);
        lazyfree_put(ks->lazyfree, old);
    } else {
        keyspace_insert(ks, &spot, hash, e);
    }
    keyspace__schedule_expiry(ks, &spot, entry_due_ms(e));
    return old != NULL;
}

struct entry *keyspace__remove(struct keyspace *ks, struct directory_handle *spot, struct segment_pos site) {
    struct entry *e = segment_remove(&spot->segment, site);
    prefetch_cache_invalidate(&ks->foreseen, e);
    keyspace__before_change(ks, e);
    ks->count--;
    ks->expiring -= entry_has_expire(e);
    ks->subexpiring -= has_parts_due(e);
    ks->bytes -= entry_bytes(e);
    return e;
}

void keyspace__compact(struct keyspace *ks, struct directory_handle *spot, uint64_t hash) {
    struct segment *s = &spot->segment;
    uint32_t used = s->info->used;
    uint32_t slots = s->bucket_count * BUCKET_SLOTS;
    if (used == 0)
        segment_drop(s, &ks->env);
    else if (used * 100 < slots * KEYSPACE_SHRINK_PERCENT &&
             segment_size_for(used + used / 4) < s->bucket_count)
        segment_rebuild(s, segment_size_for(used + used / 4), &ks->env);
    else if (s->info->removed > slots)
        segment_rebuild(s, s->bucket_count, &ks->env);
    directory_close(&ks->directory, spot);
    if (used < KEYSPACE_MERGE_BELOW)
        directory_merge(&ks->directory, hash, &ks->env);
    if (ks->count == 0 && ks->directory.root_bits > 0) {
        directory_deinit(&ks->directory, &ks->env);
        directory_init(&ks->directory, &ks->env);
    }
}

struct entry *keyspace_take(struct keyspace *ks, struct bytes key, uint64_t hash) {
    struct directory_handle spot = directory_open(&ks->directory, hash);
    struct segment_pos site = segment_locate(&spot.segment, hash, key, NULL);
    if (!site.found)
        return NULL;
    struct entry *e = keyspace__remove(ks, &spot, site);
    keyspace__compact(ks, &spot, hash);
    return e;
}

bool keyspace_delete(struct keyspace *ks, struct bytes key, uint64_t hash) {
    struct entry *e = keyspace_take(ks, key, hash);
    lazyfree_put(ks->lazyfree, e);
    return e != NULL;
}

static inline void keyspace_edit_note(struct keyspace_edit *edit, const struct entry *e) {
    edit->before = e;
    edit->size = entry_size(e);
    edit->is_bare = entry_is_bare(e);
    edit->external_bytes = edit->is_bare ? 0 : entry_external_bytes(e);
    edit->expire_ms = entry_expire_ms(e);
    edit->field_expire_ms = edit->is_bare ? ENTRY_NO_EXPIRE : entry_field_expire_ms(e);
}

ATTR_LINK_INLINE void keyspace_edit_begin(struct keyspace *ks, struct entry *e, uint64_t hash,
                                          struct keyspace_edit *edit_out) {
    keyspace__before_change(ks, e);
    edit_out->hash = hash;
    keyspace_edit_note(edit_out, e);
}

/* The entry has moved, or is due at another time. */
static void keyspace_edit_settle(struct keyspace *ks, const struct keyspace_edit *edit, struct entry *now) {
    int64_t expire_ms = entry_expire_ms(now);
    int64_t field_expire_ms = entry_field_expire_ms(now);
    if (now != edit->before)
        ks->bytes += mem_good_size(entry_size(now)) - mem_good_size(edit->size);
    struct directory_handle spot = directory_open(&ks->directory, edit->hash);
    struct segment_pos site = segment_locate(&spot.segment, edit->hash, BYTES_NONE, edit->before);
    must(site.found);
    segment_replace(&spot.segment, site, now);
    prefetch_cache_invalidate(&ks->foreseen, edit->before);
    ks->expiring += (size_t)(expire_ms != ENTRY_NO_EXPIRE) - (size_t)(edit->expire_ms != ENTRY_NO_EXPIRE);
    ks->subexpiring +=
        (size_t)(field_expire_ms != ENTRY_NO_EXPIRE) - (size_t)(edit->field_expire_ms != ENTRY_NO_EXPIRE);
    keyspace__schedule_expiry(ks, &spot, entry_due_ms(now));
}

/* The entry may have another size or expiry. */
ATTR_NOINLINE static void keyspace_edit_recount(struct keyspace *ks, struct keyspace_edit *edit,
                                                struct entry *now) {
    size_t external_bytes = entry_external_bytes(now);
    ks->bytes += external_bytes - edit->external_bytes;
    edit->external_bytes = external_bytes;
    edit->is_bare = entry_is_bare(now);
    if (LIKELY(now == edit->before && entry_expire_ms(now) == edit->expire_ms &&
               entry_field_expire_ms(now) == edit->field_expire_ms))
        return;
    keyspace_edit_settle(ks, edit, now);
    keyspace_edit_note(edit, now);
}

void keyspace_edit_end(struct keyspace *ks, struct keyspace_edit *edit, struct entry *now) {
    entry_set_snapshot_bit(now, ks->side);
    if (now != edit->before || !edit->is_bare || !entry_is_bare(now))
        keyspace_edit_recount(ks, edit, now);
}

void keyspace_account(struct keyspace *ks, int64_t delta_bytes) {
    ks->bytes += (size_t)delta_bytes;
}

size_t keyspace_count(const struct keyspace *ks) {
    return ks->count;
}

size_t keyspace_expiring_count(const struct keyspace *ks) {
    return ks->expiring;
}

size_t keyspace_subexpiring_count(const struct keyspace *ks) {
    return ks->subexpiring;
}

size_t keyspace_bytes(const struct keyspace *ks) {
    return ks->bytes;
}

size_t keyspace_table_bytes(const struct keyspace *ks) {
    return sizeof(*ks) + ks->directory.bytes + bucket_pool_spare_bytes(&ks->env.pool);
}

/* Frees an entry that has left the table, or keeps it for the next step if it is large. */
static size_t keyspace_bury(struct keyspace *ks, struct entry *e, size_t pieces_max) {
    size_t pieces = entry_free_effort(e);
    if (!entry_free_step(e, pieces_max))
        ks->dying = e;
    return pieces < pieces_max ? pieces : pieces_max;
}

bool keyspace_clear_step(struct keyspace *ks, size_t count_max) {
    size_t freed = 0;
    if (ks->dying) {
        if (!entry_free_step(ks->dying, count_max))
            return false;
        ks->dying = NULL;
        freed = 1;
    }
    while (ks->count > 0 && freed < count_max) {
        uint64_t hash = ks->clear_hash;
        struct directory_handle spot = directory_open(&ks->directory, hash);
        struct segment *s = &spot.segment;
        if (count_max - freed >= s->info->used)
            segment_prefetch(s, false);
        /* Removing brings another entry to a place only from places before it, which are empty, or from the stash's
         * end. */
        for (uint32_t i = 0; i < segment_slot_count(s) && freed < count_max && !ks->dying;) {
            if (segment_slot_word(s, i) == 0)
                i++;
            else
                freed += keyspace_bury(ks, keyspace__remove(ks, &spot, segment_pos_of_slot(s, i)),
                                       count_max - freed);
        }
        if (s->info->used == 0) {
            ks->clear_hash = directory_next_hash(&spot, hash);
            segment_drop(s, &ks->env);
            directory_close(&ks->directory, &spot);
        }
        if (ks->dying)
            return false;
    }
    if (ks->count > 0)
        return false;
    directory_deinit(&ks->directory, &ks->env);
    directory_init(&ks->directory, &ks->env);
    ks->clear_hash = 0;
    return true;
}

struct keyspace_sums {
    const struct keyspace *ks;
    size_t count;
    size_t expiring;
    size_t subexpiring;
};

static void check_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct keyspace_sums *sums = ctx;
    (void)hash;
    sums->count++;
    sums->expiring += entry_has_expire(e);
    sums->subexpiring += has_parts_due(e);
    if (sums->ks->cut == NULL)
        must(entry_snapshot_bit(e) == sums->ks->side); /* I3 of keyspace_snapshot.c */
}

void keyspace_check(const struct keyspace *ks) {
    directory_check(&ks->directory, &ks->env);
    struct keyspace_sums sums = {.ks = ks};
    keyspace_scan(ks, 0, SIZE_MAX, (struct keyspace_visitor){check_visit, &sums});
    must(sums.count == ks->count); /* I1 */
    must(sums.expiring == ks->expiring);
    must(sums.subexpiring == ks->subexpiring);
    for (unsigned i = 0; i < KEYSPACE_PLAN_MAX; i++) {
        const struct entry *e = keyspace_prefetched_entry(ks, i);
        must(e == NULL || keyspace_find(ks, entry_key(e), keyspace_hash(ks, entry_key(e))) == e); /* its I1 */
    }
}

void keyspace_dump(const struct keyspace *ks) {
    uint32_t segments[SEGMENT_BUCKETS_MAX + 1] = {0};
    size_t used[SEGMENT_BUCKETS_MAX + 1] = {0};
    uint64_t hash = 0;
    do {
        struct directory_handle spot = directory_open(&ks->directory, hash);
        uint32_t size = segment_is_empty(&spot.segment) ? 0 : spot.segment.bucket_count;
        segments[size]++;
        used[size] += spot.segment.info->used;
        hash = directory_next_hash(&spot, hash);
    } while (hash != 0);
    fprintf(stderr, "keyspace: %zu entries, %zu expiring, %zu bytes, table %zu bytes, depth %u, 2^%u roots\n",
            ks->count, ks->expiring, ks->bytes, keyspace_table_bytes(ks), directory_depth(&ks->directory),
            ks->directory.root_bits);
    for (uint32_t size = 0; size <= SEGMENT_BUCKETS_MAX; size++)
        if (segments[size] > 0)
            fprintf(stderr, "  %7u segments of %2u buckets, load %.3f\n", segments[size], size,
                    size ? (double)used[size] / ((double)segments[size] * size * BUCKET_SLOTS) : 0.0);
}
