/* keyspace_prefetch.c: batch prefetching for key lookups.
 *
 * In a table larger than the cache, a lookup misses on the bucket and then on the entry. The CPU overlaps the misses
 * and page walks of several lookups only if their prefetches are issued close together, so the addresses are computed
 * first, in separate loops.
 *
 * Short entries are prefetched whole, assuming the average size.
 * Prefetching all long values at once would thrash the cache, so each lookup prefetches the value four lookups
 * ahead.
 *
 * GCC removes calls to functions that only prefetch, so all code must use prefetch_line.
 *
 * A command that prefetches its own keys hashes each of them twice. Keys that are lent, or used in a global
 * transaction, are not prefetched.
 *
 * Prefetching the nodes of sorted sets for a whole pipeline gains nothing. */
#include "core/keyspace/keyspace_internal.h"

#include "core/base/mem.h"

enum {
    VALUES_AHEAD = 4,
    HEAD_BYTES = 40,         /* a typical header, expiry and key */
    CACHED_BYTES_MIN = 8192, /* a keyspace gets a cache if its entries take this much, */
    CACHED_SHARE = 4,        /* or if it has a quarter of the keys in its totals */
};

/* Nothing writes to a cache without lookups, so all keyspaces without their own share this one. */
static const struct prefetch_cache no_cache;

void keyspace_prefetch__drop_cache(struct keyspace *ks) {
    if (ks->prefetched != &no_cache)
        mem_free(ks->prefetched);
    ks->prefetched = (struct prefetch_cache *)(uintptr_t)&no_cache;
}

size_t keyspace_prefetch__cache_bytes(const struct keyspace *ks) {
    return ks->prefetched != &no_cache ? sizeof *ks->prefetched : 0;
}

bool keyspace_prefetch__wants_cache(const struct keyspace *ks) {
    return ks->bytes >= CACHED_BYTES_MIN || ks->count >= ks->totals->count / CACHED_SHARE;
}

/* Where the search for a hash begins. */
struct start {
    const struct bucket *home;
    uint32_t subhash;
};

static inline struct start start_of(const struct keyspace *ks, uint64_t hash) {
    uint64_t ref = directory_ref(&ks->directory, hash);
    uint32_t subhash = subtable_subhash(hash, subtable_ref_depth(ref));
    return (struct start){subtable_ref_buckets(ref) + subtable_home(subhash, subtable_ref_bucket_count(ref)),
                          subhash};
}

/* Probes the home buckets. Returns a bitmask of the lookups that must probe further, and prefetches their next
 * bucket. */
static uint32_t probe_home_buckets(struct prefetch_cache *f, const struct start *starts) {
    uint32_t displaced = 0;
    for (unsigned i = 0; i < f->count; i++) {
        const struct start *s = &starts[i];
        f->entries[i] = bucket_candidate(s->home, bucket_match(s->home, (uint8_t)s->subhash), s->subhash);
        if (UNLIKELY(f->entries[i] == NULL) && bucket_probe_len(s->home) != 0) {
            prefetch_line(s->home + 1);
            displaced |= 1U << i;
        }
    }
    return displaced;
}

static const struct entry *probe_further(const struct keyspace *ks, uint64_t hash, struct start s) {
    uint64_t ref = directory_ref(&ks->directory, hash);
    const struct bucket *buckets = subtable_ref_buckets(ref);
    return subtable_displaced_candidate(buckets, subtable_ref_bucket_count(ref), (uint32_t)(s.home - buckets),
                                        s.subhash);
}

/* Prefetches the rest of entry i, if it has a long inline value that the command will access. */
static inline void prefetch_value(const struct prefetch_cache *f, unsigned i) {
    const struct entry *e = f->long_values >> i & 1 ? f->entries[i] : NULL;
    if (e != NULL && e->val_len == ENTRY_VALUE_WIDE && entry_payload(e) == ENTRY_INLINE)
        prefetch_lines((const char *)e + CACHE_LINE_BYTES, entry_size(e) - CACHE_LINE_BYTES);
}

/* Prefetches the first `bytes` of an entry, which is not aligned to a cache line. The number of steps does not
 * depend on the address, so the branch is predictable. */
static inline void prefetch_entry(const struct entry *e, size_t bytes) {
    if (e == NULL) /* prefetching NULL would cost a page walk */
        return;
    prefetch_line(e);
    for (size_t at = CACHE_LINE_BYTES; at < bytes; at += CACHE_LINE_BYTES)
        prefetch_line((const char *)e + at);
    prefetch_line((const char *)e + bytes - 1);
}

void keyspace_prefetch_batch(struct keyspace *ks, const struct keyspace_plan *plan) {
    if (UNLIKELY(ks->prefetched == &no_cache)) {
        if (!keyspace_prefetch__wants_cache(ks))
            return;
        ks->prefetched = mem_zalloc(sizeof *ks->prefetched);
        keyspace__note_change(ks);
    }
    struct start starts[KEYSPACE_PLAN_MAX];
    struct prefetch_cache *f = ks->prefetched;
    unsigned count = plan->count;
    f->next = 0;
    f->count = count;
    bool has_long_values = ks->bytes / KEYSPACE_LONG_VALUE_BYTES >= ks->count;
    size_t ahead_bytes = has_long_values ? HEAD_BYTES : ks->bytes / ks->count;
    f->long_values = has_long_values ? plan->values : 0;
    for (unsigned i = 0; i < count; i++) {
        f->hashes[i] = plan->hashes[i];
        starts[i] = start_of(ks, plan->hashes[i]);
    }
    for (unsigned i = 0; i < count; i++)
        prefetch_line(starts[i].home);
    uint32_t displaced = probe_home_buckets(f, starts);
    for (unsigned i = 0; i < count; i++)
        prefetch_entry(f->entries[i], ahead_bytes);
    for (; displaced != 0; displaced &= displaced - 1) {
        unsigned i = (unsigned)__builtin_ctz(displaced);
        f->entries[i] = probe_further(ks, f->hashes[i], starts[i]);
        prefetch_entry(f->entries[i], ahead_bytes);
    }
    for (unsigned i = 0; f->long_values != 0 && i < VALUES_AHEAD; i++)
        prefetch_value(f, i);
}

ATTR_LINK_INLINE struct entry *keyspace_find_next(struct keyspace *ks, struct bytes key, uint64_t hash) {
    struct prefetch_cache *f = ks->prefetched;
    unsigned i = f->next;
    if (i < f->count && UNLIKELY(f->hashes[i] != hash))
        i++; /* a rejected command may have skipped its lookup */
    if (i >= f->count || UNLIKELY(f->hashes[i] != hash))
        return keyspace_find(ks, key, hash);
    f->next = i + 1;
    if (f->long_values != 0)
        prefetch_value(f, i + VALUES_AHEAD);
    const struct entry *e = f->entries[i];
    if (LIKELY(e != NULL) && LIKELY(bytes_equal_short(entry_key(e), key)))
        return (struct entry *)(uintptr_t)e;
    return keyspace_find(ks, key, hash);
}

ATTR_LINK_INLINE const struct entry *keyspace_peek_next(const struct keyspace *ks, struct bytes key,
                                                        uint64_t hash) {
    const struct prefetch_cache *f = ks->prefetched;
    const struct entry *e = f->next < f->count ? f->entries[f->next] : NULL;
    return LIKELY(e != NULL) && LIKELY(bytes_equal_short(entry_key(e), key)) ? e
                                                                             : keyspace_find(ks, key, hash);
}

const struct entry *keyspace_prefetched_entry(const struct keyspace *ks, unsigned nth) {
    return nth >= ks->prefetched->next && nth < ks->prefetched->count ? ks->prefetched->entries[nth] : NULL;
}

void keyspace_prefetch(const struct keyspace *ks, uint64_t hash) {
    prefetch_line(start_of(ks, hash).home);
}

void keyspace_prefetch_element(const struct entry *e, struct value_search *search, unsigned stage) {
    if (entry_payload(e) != ENTRY_OBJECT)
        return;
    const struct value_ops *ops = value_ops(entry_type(e));
    if (ops->prefetch != NULL)
        ops->prefetch(entry_object(e), entry_object_encoding(e), search, stage);
}
