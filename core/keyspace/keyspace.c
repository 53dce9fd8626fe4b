/* keyspace.c: single-key operations, the resize policy and accounting.
 *
 * bucket.h, subtable.c and directory.c implement the storage. This file decides when a subtable grows, splits, shrinks
 * or merges.
 *
 * I1  count, expiring (key TTLs), subexpiring (field TTLs) and length_counts are exact. bytes is the sum of
 *     entry_bytes.
 * I2  A subtable's scan_ms is at most any of its entries' due time plus EXPIRE_LATENESS_MS.
 * I3  `terms` has exactly the entries that have terms. To keep it so, add_object is called for every object that enters
 *     the table, and remove_object for every object that leaves.
 *
 * A subtable grows at 92% load or when an insert exceeds the maximum probe length. Below 45% it shrinks to about 70%
 * load. If growing would not help (many equal hashes), the entry goes to the stash.
 *
 * A hit reads the root and ref (usually cached), one bucket and the entry. The slowest step is a split, which hashes
 * about 500 keys. */
#include "core/keyspace/keyspace_internal.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/keyspace/expire.h"
#include "core/keyspace/keyspace_tier.h"
#include "core/keyspace/term_index.h"
#include "core/value/lazyfree.h"

enum {
    KEYSPACE_SHRINK_PERCENT = 45,
    KEYSPACE_LATENESS_PER_ENTRY_MS = 2,
    KEYSPACE_EXPECTED_MAX = 480, /* entries per subtable when presizing */
    KEYSPACE_EXPECTED_DEPTH_MAX = 22,
    KEYSPACE_MERGE_BELOW = 100, /* try to merge subtables with fewer entries */
};

struct keyspace *keyspace_new(const struct keyspace_options *options) {
    struct keyspace *ks = mem_zalloc(sizeof(*ks));
    ks->env.hash = options->hash ? options->hash : keyhash_hash;
    ks->env.seed = options->hash_seed;
    ks->lazyfree = options->lazyfree;
    ks->links = options->links;
    ks->tier = options->tier;
    ks->compressor = options->compressor;
    ks->is_classified = ks->tier != NULL || (ks->compressor != NULL && ks->compressor->is_enabled);
    ks->totals = mem_zalloc(sizeof *ks->totals);
    ks->owns_totals = true;
    link_init_head(&ks->listings);
    keyspace_prefetch__drop_cache(ks);
    if (options->has_slot_index)
        ks->slot_index = slot_index_new();
    if (options->has_slot_bytes)
        ks->slot_bytes = slot_map_new(sizeof(size_t));
    directory_init(&ks->directory, &ks->env);
    return ks;
}

/* Call when a key's expiry time changes. A new key had ENTRY_NO_EXPIRE before, and a removed one has it afterwards. */
static inline void update_expiring_count(struct keyspace *ks, int64_t old_ms, int64_t new_ms) {
    if (old_ms == new_ms)
        return;
    bool had_ttl = old_ms != ENTRY_NO_EXPIRE, has_ttl = new_ms != ENTRY_NO_EXPIRE;
    keyspace__note_change(ks);
    ks->deadline_sum += (keyspace_time_sum)(has_ttl ? new_ms : 0) - (had_ttl ? old_ms : 0);
    ks->expiring += (size_t)has_ttl - (size_t)had_ttl;
    ks->totals->expiring += (size_t)has_ttl - (size_t)had_ttl;
}

/* Call with `change` 1 for an entry that has entered the subtable, and with -1 for one that leaves it. */
static inline void update_blessed_count(struct keyspace *ks, const struct subtable *s, const struct entry *e,
                                        int change) {
    if (entry_is_blessed(e))
        keyspace_blessed__count(ks, s, entry_has_expire(e), change);
}

void keyspace_free(struct keyspace *ks) {
    if (!ks)
        return;
    keyspace_snapshot_end(ks);
    while (!keyspace_clear_step(ks, BUDGET_UNLIMITED))
        ;
    keyspace_listing__end_all(ks);
    directory_deinit(&ks->directory, &ks->env);
    length_counts_shrink(&ks->length_counts);
    keyspace_prefetch__drop_cache(ks);
    link_remove(&ks->emptied_link);
    if (ks->owns_totals)
        mem_free(ks->totals);
    slot_map_free(ks->slot_bytes);
    size_index_free(ks->sizes);
    mem_free(ks);
}

uint64_t keyspace_hash(const struct keyspace *ks, struct bytes key) {
    return ks->env.hash(key, ks->env.seed);
}

/* Slow path of a lookup: searches the following buckets and the stash. */
static struct entry *keyspace_find_displaced(const struct keyspace *ks, struct bytes key, uint64_t hash,
                                             uint64_t ref, uint32_t subhash) {
    const struct bucket *buckets = subtable_ref_buckets(ref);
    uint32_t bucket_count = subtable_ref_bucket_count(ref);
    uint32_t home = subtable_home(subhash, bucket_count);
    struct entry *e = subtable_find_displaced(buckets, bucket_count, home, subhash, key);
    if (!e && bucket_probe_len(&buckets[home]) == BUCKET_PROBE_STASH)
        e = subtable_find_stashed(directory_open(&ks->directory, hash).subtable.info->stash, key);
    return e;
}

struct entry *keyspace_find(const struct keyspace *ks, struct bytes key, uint64_t hash) {
    uint64_t ref = directory_ref(&ks->directory, hash);
    uint32_t subhash = subtable_subhash(hash, subtable_ref_depth(ref));
    const struct bucket *b =
        subtable_ref_buckets(ref) + subtable_home(subhash, subtable_ref_bucket_count(ref));
    for (unsigned match = bucket_match(b, (uint8_t)subhash); match != 0; match &= match - 1) {
        uint64_t word = bucket_word(b, (unsigned)__builtin_ctz(match));
        if (word == 0 || bucket_word_high(word) != bucket_subhash_high(subhash))
            continue;
        struct entry *e = bucket_word_entry(word);
        if (LIKELY(bytes_equal_short(entry_key(e), key)))
            return e;
    }
    if (LIKELY(bucket_probe_len(b) == 0))
        return NULL;
    return keyspace_find_displaced(ks, key, hash, ref, subhash);
}

void keyspace__schedule_expiry(struct keyspace *ks, const struct directory_handle *handle, int64_t due_ms) {
    if (due_ms == ENTRY_NO_EXPIRE)
        return;
    int64_t lateness_ms =
        MIN_OF((int64_t)handle->subtable.info->used * KEYSPACE_LATENESS_PER_ENTRY_MS, EXPIRE_LATENESS_MS);
    int64_t scan_ms = due_ms < INT64_MAX - 1 - lateness_ms ? due_ms + lateness_ms : INT64_MAX - 1;
    bool is_earliest = scan_ms < ks->directory.scan_ms;
    directory_schedule_expiry(&ks->directory, handle, scan_ms); /* I2 */
    if (UNLIKELY(is_earliest))
        expire_schedule__update(ks);
}

static bool has_field_expiry(const struct entry *e) {
    return entry_field_expire_ms(e) != ENTRY_NO_EXPIRE;
}

/* Adds `change` to the count of values with field TTLs or with timed records, whichever the entry's type has. */
static void count_due(struct keyspace *ks, const struct entry *e, int change) {
    if (!entry_may_have_records(e)) {
        keyspace__note_change(ks);
        ks->subexpiring += (size_t)change;
        return;
    }
    ks->with_records += (size_t)change;
    expire_schedule__update(ks);
}

static void index_object(struct keyspace *ks, const struct entry *e, uint64_t hash) {
    const struct value_ops *ops = value_ops(entry_type(e));
    if (ops->term != NULL)
        term_index_add(&ks->terms, e, hash, ks->env.seed);
    if (ops->links == NULL || ks->links.on_link == NULL)
        return;
    struct bytes other;
    for (size_t i = 0; ops->links->get(entry_object(e), i, &other); i++)
        ks->links.on_link(ks->links.ctx, entry_key(e), other);
}

static void unindex_object(struct keyspace *ks, const struct entry *e) {
    if (ks->terms != NULL && value_ops(entry_type(e))->term != NULL)
        term_index_remove(&ks->terms, entry_key(e), keyspace_hash(ks, entry_key(e)));
}

/* Accounts for an entry with an object that enters the table (I3). */
ATTR_NOINLINE static void add_object(struct keyspace *ks, const struct entry *e, uint64_t hash) {
    if (has_field_expiry(e))
        count_due(ks, e, 1);
    index_object(ks, e, hash);
}

ATTR_NOINLINE static void remove_object(struct keyspace *ks, const struct entry *e) {
    if (has_field_expiry(e))
        count_due(ks, e, -1);
    unindex_object(ks, e);
}

void keyspace_reindex(struct keyspace *ks, const struct entry *e, uint64_t hash) {
    unindex_object(ks, e);
    index_object(ks, e, hash);
}

const struct term_index *keyspace_terms(const struct keyspace *ks) {
    return ks->terms;
}

ATTR_NOINLINE void keyspace__show_readers(struct keyspace *ks, struct entry *e) {
    if (ks->snapshot != NULL)
        keyspace__save(ks, e);
    if (!link_is_empty(&ks->listings))
        keyspace_listing__before_change(ks, keyspace_hash(ks, entry_key(e)));
}

/* Adds an entry whose key is not in the table, making room as needed. */
static void keyspace_insert(struct keyspace *ks, struct directory_handle *handle, uint64_t hash,
                            struct entry *e) {
    struct subtable *s = &handle->subtable;
    bool force = false;
    if (UNLIKELY(ks->has_readers))
        keyspace_listing__before_change(ks, hash);
    while (!subtable_add(s, hash, e, force)) {
        uint32_t next = subtable_is_empty(s) ? 1 : subtable_next_size(s->bucket_count);
        if (!subtable_is_empty(s) && !subtable_should_grow(s)) {
            force = true;
        } else if (next != 0) {
            subtable_rebuild(s, next, &ks->env);
            directory_close(&ks->directory, handle);
        } else if (directory_split(&ks->directory, handle, &ks->env)) {
            *handle = directory_open(&ks->directory, hash);
        } else {
            force = true;
        }
    }
    ks->count++;
    ks->totals->count++;
    length_counts_add(&ks->length_counts, entry_length_update_bin(e));
    update_expiring_count(ks, ENTRY_NO_EXPIRE, entry_expire_ms(e));
    update_blessed_count(ks, s, e, 1);
    if (UNLIKELY(entry_payload(e) == ENTRY_OBJECT))
        add_object(ks, e, hash);
    keyspace__add_bytes(ks, e, entry_bytes(e));
    if (UNLIKELY(ks->is_classified | e->packing))
        keyspace_tier__replace(ks, NULL, e);
    if (UNLIKELY(ks->slot_index != NULL))
        slot_index_add(ks->slot_index, keyhash_slot(entry_key(e)), prefix_set_prefix(hash));
}

void keyspace_reserve(struct keyspace *ks, size_t count, struct budget *budget) {
    uint32_t depth = 0;
    while (count >> depth > KEYSPACE_EXPECTED_MAX && depth < KEYSPACE_EXPECTED_DEPTH_MAX)
        depth++;
    uint64_t hash = 0;
    while (ks->count == 0 && count > 0) {
        struct directory_handle handle = directory_open(&ks->directory, hash);
        if (handle.subtable.depth < depth) {
            if (!directory_split(&ks->directory, &handle, &ks->env))
                return;
            continue;
        }
        subtable_rebuild(&handle.subtable, subtable_size_for((uint32_t)(count >> depth) + 1), &ks->env);
        directory_close(&ks->directory, &handle);
        hash = directory_next_hash(&handle, hash);
        if (hash == 0 ||
            (budget != NULL && !budget_spend(budget, (int64_t)((count >> depth) * sizeof(struct entry *)))))
            return;
    }
}

bool keyspace_put(struct keyspace *ks, uint64_t hash, struct entry *e) {
    struct directory_handle handle = directory_open(&ks->directory, hash);
    struct subtable_pos pos = subtable_locate(&handle.subtable, hash, entry_key(e), NULL);
    struct entry *old = NULL;
    entry_set_snapshot_bit(e, ks->snapshot_bit);
    if (pos.found) {
        old = bucket_word_entry(subtable_pos_word(&handle.subtable, pos));
        must(old != e);
        keyspace__before_change(ks, old);
        keyspace__add_bytes(ks, e, entry_bytes(e) - entry_bytes(old));
        keyspace__move_length(ks, entry_length_known_bin(old), entry_length_update_bin(e));
        update_expiring_count(ks, entry_expire_ms(old), entry_expire_ms(e));
        update_blessed_count(ks, &handle.subtable, old, -1);
        update_blessed_count(ks, &handle.subtable, e, 1);
        if (UNLIKELY(entry_payload(old) == ENTRY_OBJECT))
            remove_object(ks, old);
        if (UNLIKELY(entry_payload(e) == ENTRY_OBJECT))
            add_object(ks, e, hash);
        if (UNLIKELY(ks->is_classified | e->packing))
            keyspace_tier__replace(ks, old, e);
        subtable_replace(&handle.subtable, pos, e);
        prefetch_cache_invalidate(ks->prefetched, old);
        lazyfree_put(ks->lazyfree, old);
    } else {
        keyspace_insert(ks, &handle, hash, e);
    }
    keyspace__schedule_expiry(ks, &handle, entry_due_ms(e));
    return old != NULL;
}

struct entry *keyspace__remove(struct keyspace *ks, struct directory_handle *handle,
                               struct subtable_pos pos) {
    if (UNLIKELY(ks->has_readers))
        keyspace__show_readers(ks, bucket_word_entry(subtable_pos_word(&handle->subtable, pos)));
    struct entry *e = subtable_remove(&handle->subtable, pos);
    prefetch_cache_invalidate(ks->prefetched, e);
    ks->count--;
    ks->totals->count--;
    length_counts_remove(&ks->length_counts, entry_length_known_bin(e));
    update_expiring_count(ks, entry_expire_ms(e), ENTRY_NO_EXPIRE);
    update_blessed_count(ks, &handle->subtable, e, -1);
    if (UNLIKELY(entry_payload(e) == ENTRY_OBJECT))
        remove_object(ks, e);
    keyspace__add_bytes(ks, e, -entry_bytes(e));
    if (UNLIKELY(ks->is_classified))
        keyspace_tier__replace(ks, e, NULL);
    if (UNLIKELY(ks->slot_index != NULL))
        slot_index_remove(ks->slot_index, keyhash_slot(entry_key(e)),
                          prefix_set_prefix(keyspace_hash(ks, entry_key(e))));
    return e;
}

static void keyspace_list_if_empty(struct keyspace *ks) {
    if (ks->count == 0 && link_is_linked(&ks->totals->emptied) && !link_is_linked(&ks->emptied_link))
        link_push_back(&ks->totals->emptied, &ks->emptied_link);
}

int keyspace_pop_emptied(struct keyspace_totals *totals) {
    LINK_POP_EACH (struct keyspace, ks, &totals->emptied, emptied_link)
        if (ks->count + ks->lent.count == 0)
            return ks->scheduled_db;
    return -1;
}

/* Frees what a keyspace with only a few entries does not need. */
static void keyspace_shrink_tiny(struct keyspace *ks) {
    length_counts_shrink(&ks->length_counts);
    if (!keyspace_prefetch__wants_cache(ks))
        keyspace_prefetch__drop_cache(ks);
    if (ks->count == 0 && ks->directory.root_bits > 0) {
        directory_deinit(&ks->directory, &ks->env);
        directory_init(&ks->directory, &ks->env);
    }
    keyspace_list_if_empty(ks);
}

void keyspace__compact(struct keyspace *ks, struct directory_handle *handle, uint64_t hash) {
    struct subtable *s = &handle->subtable;
    uint32_t used = s->info->used;
    uint32_t slots = s->bucket_count * BUCKET_SLOTS;
    if (used == 0)
        subtable_drop(s, &ks->env);
    else if (used * 100 < slots * KEYSPACE_SHRINK_PERCENT &&
             subtable_size_for(used + used / 4) < s->bucket_count)
        subtable_rebuild(s, subtable_size_for(used + used / 4), &ks->env);
    else if (s->info->removed > slots)
        subtable_rebuild(s, s->bucket_count, &ks->env);
    directory_close(&ks->directory, handle);
    if (used < KEYSPACE_MERGE_BELOW)
        directory_merge(&ks->directory, hash, &ks->env);
    if (UNLIKELY(ks->count + ks->lent.count <= LENGTH_COUNTS_LISTED_MAX / 2))
        keyspace_shrink_tiny(ks);
}

struct entry *keyspace_take(struct keyspace *ks, struct bytes key, uint64_t hash) {
    struct directory_handle handle = directory_open(&ks->directory, hash);
    struct subtable_pos pos = subtable_locate(&handle.subtable, hash, key, NULL);
    if (!pos.found)
        return NULL;
    struct entry *e = keyspace__remove(ks, &handle, pos);
    keyspace__compact(ks, &handle, hash);
    return e;
}

static inline void count_loan(struct keyspace *ks, const struct keyspace_loan *loan, int change) {
    ks->lent.count += (uint32_t)change;
    ks->lent.bytes += loan->bytes * (size_t)change;
    if (UNLIKELY(loan->is_movable)) {
        ks->lent.movable_bytes += loan->bytes * (size_t)change;
        ks->totals->lent_movable_bytes += loan->bytes * (size_t)change;
    }
    if (UNLIKELY(loan->is_subexpiring))
        ks->lent.subexpiring += (uint32_t)change;
    if (loan->expire_ms == ENTRY_NO_EXPIRE)
        return;
    ks->lent.expiring += (uint32_t)change;
    ks->deadline_sum += (keyspace_time_sum)loan->expire_ms * change;
}

struct entry *keyspace_lend(struct keyspace *ks, struct bytes key, uint64_t hash,
                            struct keyspace_loan *loan_out) {
    size_t subexpiring = ks->subexpiring, bytes = ks->bytes;
    struct entry *e = keyspace_take(ks, key, hash);
    if (e == NULL) {
        *loan_out = (struct keyspace_loan){0};
        return NULL;
    }
    *loan_out =
        (struct keyspace_loan){.bytes = bytes - ks->bytes,
                               .expire_ms = entry_expire_ms(e),
                               .length_bin = (uint8_t)entry_length_known_bin(e),
                               .is_counted = true,
                               .is_subexpiring = ks->subexpiring != subexpiring,
                               .is_movable = ks->tier != NULL && keyspace_tier_is_movable(ks->tier, e)};
    length_counts_add(&ks->length_counts, loan_out->length_bin);
    count_loan(ks, loan_out, 1);
    return e;
}

void keyspace_end_loan(struct keyspace *ks, const struct keyspace_loan *loan) {
    if (!loan->is_counted)
        return;
    must(ks->lent.count != 0);
    length_counts_remove(&ks->length_counts, loan->length_bin);
    count_loan(ks, loan, -1);
    keyspace__note_change(ks);
    if (UNLIKELY(ks->count + ks->lent.count == 0))
        keyspace_shrink_tiny(ks);
}

struct keyspace_lent keyspace_count_lent(const struct keyspace *ks) {
    return ks->lent;
}

bool keyspace_delete(struct keyspace *ks, struct bytes key, uint64_t hash) {
    struct entry *e = keyspace_take(ks, key, hash);
    lazyfree_put(ks->lazyfree, e);
    return e != NULL;
}

static inline void keyspace_edit_record_tier(struct keyspace_edit *edit, const struct entry *e) {
    edit->location = entry_is_on_flash(e) ? entry_location(e) : 0;
    edit->sizes = entry_is_compressed(e) ? entry_compressed_sizes(e) : (struct entry_compressed_sizes){0};
    edit->has_field_ttls = entry_has_field_ttls(e);
}

ATTR_HOT_INLINE void keyspace_edit_record(struct keyspace_edit *edit, const struct entry *e) {
    edit->before = e;
    edit->size = entry_size(e);
    edit->is_bare = entry_is_bare(e);
    edit->packing = e->packing;
    edit->external_bytes = edit->is_bare ? 0 : entry_external_bytes(e);
    edit->expire_ms = entry_expire_ms(e);
    edit->field_expire_ms = edit->is_bare ? ENTRY_NO_EXPIRE : entry_field_expire_ms(e);
    if (!edit->is_bare) {
        keyspace_edit_record_tier(edit, e);
        edit->is_blessed = entry_is_blessed(e);
    }
}

ATTR_LINK_INLINE void keyspace_edit_begin(struct keyspace *ks, struct entry *e, uint64_t hash,
                                          struct keyspace_edit *edit_out) {
    keyspace__before_change(ks, e);
    edit_out->hash = hash;
    edit_out->length_bin = entry_length_known_bin(e);
    keyspace_edit_record(edit_out, e);
}

/* Updates the table after the entry moved, or an expiry or the mark of BLESS changed. */
static void keyspace_edit_update(struct keyspace *ks, const struct keyspace_edit *edit, struct entry *now) {
    int64_t expire_ms = entry_expire_ms(now);
    int64_t field_expire_ms = entry_field_expire_ms(now);
    struct directory_handle handle = directory_open(&ks->directory, edit->hash);
    struct subtable_pos pos = subtable_locate(&handle.subtable, edit->hash, BYTES_NONE, edit->before);
    must(pos.found);
    subtable_replace(&handle.subtable, pos, now);
    prefetch_cache_invalidate(ks->prefetched, edit->before);
    update_expiring_count(ks, edit->expire_ms, expire_ms);
    if (edit->is_blessed)
        keyspace_blessed__count(ks, &handle.subtable, edit->expire_ms != ENTRY_NO_EXPIRE, -1);
    update_blessed_count(ks, &handle.subtable, now, 1);
    if ((field_expire_ms != ENTRY_NO_EXPIRE) != (edit->field_expire_ms != ENTRY_NO_EXPIRE))
        count_due(ks, now, field_expire_ms != ENTRY_NO_EXPIRE ? 1 : -1);
    keyspace__schedule_expiry(ks, &handle, entry_due_ms(now));
}

/* Slow path of keyspace_edit_end: the size or expiry may have changed. */
ATTR_NOINLINE static void keyspace_edit_recount(struct keyspace *ks, struct keyspace_edit *edit,
                                                struct entry *now) {
    size_t external_bytes = entry_external_bytes(now);
    if (UNLIKELY(ks->is_classified | now->packing)) {
        keyspace_tier__edit(ks, edit, now);
        edit->packing = now->packing;
        keyspace_edit_record_tier(edit, now);
    }
    keyspace__add_bytes(ks, now, external_bytes - edit->external_bytes);
    edit->external_bytes = external_bytes;
    if (entry_size(now) != edit->size) {
        keyspace__add_bytes(ks, now, entry_block_bytes(entry_size(now)) - entry_block_bytes(edit->size));
        edit->size = entry_size(now);
    }
    if (edit->is_bare)
        edit->is_blessed = false;
    edit->is_bare = entry_is_bare(now);
    if (LIKELY(now == edit->before && entry_expire_ms(now) == edit->expire_ms &&
               entry_field_expire_ms(now) == edit->field_expire_ms &&
               entry_is_blessed(now) == edit->is_blessed))
        return;
    keyspace_edit_update(ks, edit, now);
    keyspace_edit_record(edit, now);
}

ATTR_LINK_INLINE void keyspace_edit_end(struct keyspace *ks, struct keyspace_edit *edit, struct entry *now) {
    entry_set_snapshot_bit(now, ks->snapshot_bit);
    unsigned length_bin = entry_length_update_bin(now);
    if (UNLIKELY(length_bin != edit->length_bin)) {
        keyspace__move_length(ks, edit->length_bin, length_bin);
        edit->length_bin = length_bin;
    }
    /* An entry that has moved twice may be back at its address, in a block of another size. */
    if (now != edit->before || !edit->is_bare || !entry_is_bare(now) || entry_size(now) != edit->size)
        keyspace_edit_recount(ks, edit, now);
    else
        now->packing = edit->packing; /* a change need not keep it */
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

void keyspace_length_counts(const struct keyspace *ks, uint32_t *counts_out) {
    length_counts_get(&ks->length_counts, counts_out);
}

keyspace_time_sum keyspace_deadline_sum(const struct keyspace *ks) {
    return ks->deadline_sum;
}

size_t keyspace_bytes(const struct keyspace *ks) {
    return ks->bytes;
}

size_t keyspace_table_bytes(const struct keyspace *ks) {
    return sizeof(*ks) + ks->directory.bytes + bucket_pool_spare_bytes(&ks->env.pool) +
           (ks->slot_index ? ks->slot_index->bytes + ks->slot_index->slots->bytes : 0) +
           (ks->sizes ? ks->sizes->bytes : 0) + term_index_bytes(ks->terms) +
           length_counts_bytes(&ks->length_counts) + keyspace_prefetch__cache_bytes(ks);
}

void keyspace_own_totals(const struct keyspace *ks, struct keyspace_totals *totals_out) {
    totals_out->count = ks->count;
    totals_out->expiring = ks->expiring;
    totals_out->stubs = ks->stubs;
    totals_out->flash_bytes = ks->flash_bytes;
    totals_out->lent_movable_bytes = ks->lent.movable_bytes;
    totals_out->blessed = ks->blessed;
    totals_out->blessed_expiring = ks->blessed_expiring;
    for (unsigned i = 0; i < KEYSPACE_CLASS_COUNT; i++)
        totals_out->classes[i] = ks->sizes != NULL ? ks->sizes->classes[i] : (struct keyspace_amount){0};
}

int keyspace_db(const struct keyspace *ks) {
    return ks->scheduled_db;
}

/* Frees a removed entry, leaving the rest of a large one for the next step. */
static void keyspace_free_entry(struct keyspace *ks, struct entry *e, struct budget *budget) {
    size_t bytes = entry_bytes(e);
    if (!entry_free_step(e, budget)) {
        ks->partly_freed = e;
        ks->partly_freed_bytes = bytes;
        ks->bytes += bytes;
    }
}

bool keyspace_clear_step(struct keyspace *ks, struct budget *budget) {
    if (ks->slot_index && !slot_index_free_step(ks->slot_index, budget))
        return false;
    ks->slot_index = NULL;
    if (ks->partly_freed) {
        if (!entry_free_step(ks->partly_freed, budget))
            return false;
        ks->partly_freed = NULL;
        ks->bytes -= ks->partly_freed_bytes;
    }
    while (ks->count > 0 && budget_has_left(budget)) {
        uint64_t hash = ks->clear_hash;
        struct directory_handle handle = directory_open(&ks->directory, hash);
        struct subtable *s = &handle.subtable;
        if (budget_allowance(budget) / BUDGET_BLOCK_WORK >= s->info->used / 2)
            subtable_prefetch(s, false);
        /* A removal may refill this slot from the end of the stash, so examine it again. */
        for (uint32_t i = 0; i < subtable_slot_count(s) && budget_has_left(budget) && !ks->partly_freed;) {
            if (subtable_slot_word(s, i) == 0)
                i++;
            else
                keyspace_free_entry(ks, keyspace__remove(ks, &handle, subtable_pos_of_slot(s, i)), budget);
        }
        if (s->info->used == 0) {
            ks->clear_hash = directory_next_hash(&handle, hash);
            subtable_drop(s, &ks->env);
            directory_close(&ks->directory, &handle);
        }
        if (ks->partly_freed)
            return false;
    }
    if (ks->count > 0)
        return false;
    directory_deinit(&ks->directory, &ks->env);
    directory_init(&ks->directory, &ks->env);
    ks->clear_hash = 0;
    return true;
}

size_t keyspace_unfreed_count(const struct keyspace *ks) {
    return ks->count + (ks->partly_freed != NULL);
}

struct keyspace_sums {
    const struct keyspace *ks;
    size_t count;
    size_t expiring;
    keyspace_time_sum deadline_sum;
    size_t subexpiring;
    size_t with_terms;
    size_t stubs, compressible;
    size_t blessed, blessed_expiring;
    uint32_t length_counts[ENTRY_LENGTH_NO_BIN + 1];
};

static void check_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct keyspace_sums *sums = ctx;
    must(entry_length_known_bin(e) == entry_length_bin(e));
    sums->count++;
    sums->blessed += entry_is_blessed(e);
    sums->blessed_expiring += entry_is_blessed(e) && entry_has_expire(e);
    sums->stubs += entry_is_on_flash(e);
    sums->compressible += entry_is_compressible(e);
    sums->length_counts[entry_length_bin(e)]++;
    sums->deadline_sum += entry_has_expire(e) ? entry_expire_ms(e) : 0;
    sums->expiring += entry_has_expire(e);
    sums->subexpiring += has_field_expiry(e);
    sums->with_terms += term_index_check_entry(sums->ks->terms, e, hash, sums->ks->env.seed);
    if (sums->ks->snapshot == NULL)
        must(entry_snapshot_bit(e) == sums->ks->snapshot_bit); /* I3 of keyspace_snapshot.c */
}

void keyspace_check(const struct keyspace *ks) {
    directory_check(&ks->directory, &ks->env);
    struct keyspace_sums sums = {.ks = ks};
    keyspace_scan(ks, 0, SIZE_MAX, (struct keyspace_visitor){check_visit, &sums});
    must(sums.count == ks->count); /* I1 */
    must(sums.blessed == ks->blessed);
    must(sums.blessed_expiring == ks->blessed_expiring);
    must(sums.stubs == ks->stubs);
    must(ks->stubs != 0 || ks->flash_bytes == 0);
    must(sums.compressible == (ks->sizes != NULL ? ks->sizes->classes[KEYSPACE_COMPRESSIBLE].count : 0));
    must(ks->lent.count != 0 || ks->lent.bytes == 0);
    must(ks->lent.count != 0 || sums.deadline_sum == ks->deadline_sum);
    must(sums.expiring == ks->expiring);
    must(sums.subexpiring == ks->subexpiring + ks->with_records);
    must(sums.with_terms == term_index_key_count(ks->terms)); /* I3 */
    uint32_t length_counts[LENGTH_COUNTS_BINS];
    keyspace_length_counts(ks, length_counts);
    must(ks->lent.count != 0 || memcmp(sums.length_counts, length_counts, sizeof sums.length_counts) == 0);
    for (unsigned i = 0; i < KEYSPACE_PLAN_MAX; i++) {
        const struct entry *e = keyspace_prefetched_entry(ks, i);
        /* I1 of prefetch_cache.h */
        must(e == NULL || keyspace_find(ks, entry_key(e), keyspace_hash(ks, entry_key(e))) == e);
    }
}

void keyspace_set_totals(struct keyspace *ks, struct keyspace_totals *totals) {
    ks->totals->count -= ks->count;
    ks->totals->expiring -= ks->expiring;
    ks->totals->blessed -= ks->blessed;
    ks->totals->blessed_expiring -= ks->blessed_expiring;
    keyspace_tier__add_totals(ks, -1);
    link_remove(&ks->emptied_link);
    if (ks->owns_totals)
        mem_free(ks->totals);
    ks->owns_totals = totals == NULL;
    ks->totals = totals != NULL ? totals : mem_zalloc(sizeof *ks->totals);
    keyspace_list_if_empty(ks);
    ks->totals->count += ks->count;
    ks->totals->expiring += ks->expiring;
    ks->totals->blessed += ks->blessed;
    ks->totals->blessed_expiring += ks->blessed_expiring;
    keyspace_tier__add_totals(ks, 1);
}

void keyspace_set_lazyfree(struct keyspace *ks, struct lazyfree *lazyfree) {
    ks->lazyfree = lazyfree;
}
