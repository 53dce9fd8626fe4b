/* keyspace_scan.c: scanning in hash order, and random sampling.
 *
 * Buckets and subtables are both in hash order, so a position keeps its meaning across any resize. The scan is
 * stateless and, unlike Redis's reverse-binary cursor, never returns a key twice. Each step visits all entries of one
 * home bucket, including displaced ones, and advances to the first hash of the next. A boundary has at most 24 prefix
 * bits and 16 subhash bits, so 40 bits represent it exactly. After a resize a position may fall inside a bucket;
 * entries before it are skipped. A call ends at a multiple of a power of two that is about one bucket wide. So only the
 * first 24 + 6 bits of the position that it returns can be set, and fewer in a small table.
 *
 * Random keys use rejection sampling. A random hash selects a subtable with probability 2^-depth, which is accepted
 * with probability proportional to slots * 2^depth. Then one slot is chosen, so all slots are equally likely. An empty
 * slot causes a retry. */
#include "core/keyspace/keyspace_internal.h"

#include "core/base/min_max.h"

enum {
    /* Buckets prefetched after the current one, whose displaced entries are usually there. */
    SCAN_PREFETCH_BUCKETS = 2,
    KEYSPACE_ATTEMPTS_MAX = 512,       /* attempts before falling back to a linear search */
    KEYSPACE_EMPTY_PER_ENTRY_MAX = 10, /* a scan reads at most this many buckets per requested entry */
};

struct scan_state {
    struct keyspace_visitor visitor;
    uint64_t position;
    uint64_t end; /* position at which this call stops */
    size_t visited;
};

static void scan_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct scan_state *scan = ctx;
    if (keyspace_position(hash) < scan->position || keyspace_position(hash) >= scan->end)
        return;
    scan->visited++;
    scan->visitor.visit(scan->visitor.ctx, e, hash);
}

/* Like keyspace_scan. If `end` is not KEYSPACE_POSITION_END, the scan stops there instead of after `count` entries. */
static uint64_t scan_until(const struct keyspace *ks, uint64_t position, uint64_t end, size_t count,
                           struct keyspace_visitor visitor) {
    struct scan_state scan = {visitor, position, end, 0};
    size_t buckets_max =
        count < SIZE_MAX / KEYSPACE_EMPTY_PER_ENTRY_MAX ? count * KEYSPACE_EMPTY_PER_ENTRY_MAX : SIZE_MAX;
    size_t buckets = 0;
    uint32_t ahead = 0; /* the subtable's first bucket that has not been prefetched */
    if (position >= KEYSPACE_POSITION_END)
        return KEYSPACE_POSITION_END;
    uint64_t hash = position << (64 - KEYSPACE_POSITION_BITS);
    do {
        struct directory_handle handle = directory_open(&ks->directory, hash);
        const struct subtable *s = &handle.subtable;
        uint32_t home = subtable_home(subtable_subhash(hash, s->depth), s->bucket_count);
        for (ahead = MAX_OF(ahead, home); ahead <= home + SCAN_PREFETCH_BUCKETS && ahead < s->bucket_count;
             ahead++)
            subtable_prefetch_bucket(s, ahead, false);
        ahead = home + 1 < s->bucket_count ? ahead : 0;
        subtable_each_at_home(s, home, &ks->env, scan_visit, &scan);

        uint64_t begin = s->depth ? hash >> (64 - s->depth) << (64 - s->depth) : 0;
        if (home + 1 < s->bucket_count)
            hash = begin + ((uint64_t)subtable_first_subhash(home + 1, s->bucket_count)
                                << (64 - SUBTABLE_SUBHASH_BITS) >>
                            s->depth);
        else
            hash = directory_next_hash(&handle, hash);
        bool is_done = scan.visited >= count || ++buckets >= buckets_max;
        if (is_done && hash != 0 && scan.end == KEYSPACE_POSITION_END) {
            unsigned bucket_bits = 31 - (unsigned)__builtin_clz(2 * s->bucket_count - 1); /* rounded up */
            uint64_t low_bits = (KEYSPACE_POSITION_END >> (s->depth + bucket_bits)) - 1;
            scan.end = (keyspace_position(hash) + low_bits) & ~low_bits;
        }
    } while (hash != 0 && keyspace_position(hash) < scan.end);
    return scan.end;
}

uint64_t keyspace_scan(const struct keyspace *ks, uint64_t position, size_t count,
                       struct keyspace_visitor visitor) {
    return scan_until(ks, position, KEYSPACE_POSITION_END, count, visitor);
}

void keyspace__scan_range(const struct keyspace *ks, uint64_t position, uint64_t end,
                          struct keyspace_visitor visitor) {
    dcheck(position < end);
    (void)scan_until(ks, position, end, SIZE_MAX, visitor);
}

/* A random entry of the subtable (with a TTL if `expiring`), or NULL. If the chosen entry has only field TTLs, returns
 * the next one with a key TTL. */
static struct entry *sample_subtable(const struct subtable *s, struct rng *rng, bool expiring) {
    uint32_t candidates = expiring ? s->info->expiring : s->info->used;
    if (candidates == 0)
        return NULL;
    uint64_t nth = rng_below(rng, candidates);
    struct entry *first = NULL;
    for (uint32_t i = 0; i < subtable_slot_count(s); i++) {
        uint64_t word = subtable_slot_word(s, i);
        if (word == 0 || (expiring && !bucket_word_expiring(word)))
            continue;
        struct entry *e = bucket_word_entry(word);
        bool is_passed = nth > 0;
        nth -= is_passed;
        if ((is_passed && first != NULL) || (expiring && !entry_has_expire(e)))
            continue;
        if (!is_passed)
            return e;
        first = e;
    }
    return first;
}

/* Samples the first subtable with an eligible entry, starting at a random hash. One must exist. */
static struct entry *sample_by_search(const struct keyspace *ks, struct rng *rng, bool expiring) {
    uint64_t hash = rng_next(rng);
    for (;;) {
        struct directory_handle handle = directory_open(&ks->directory, hash);
        struct entry *e = sample_subtable(&handle.subtable, rng, expiring);
        if (e)
            return e;
        hash = directory_next_hash(&handle, hash);
    }
}

/* True with probability weight * 2^depth / (bound * 2^depth_max). */
static bool accept(struct rng *rng, uint32_t weight, uint32_t depth, uint64_t bound, uint32_t depth_max) {
    return rng_below(rng, bound << (depth_max - depth)) < weight;
}

struct entry *keyspace_random(const struct keyspace *ks, struct rng *rng) {
    if (ks->count == 0)
        return NULL;
    uint32_t depth_max = directory_depth(&ks->directory);
    for (uint32_t attempt = 0; depth_max > 0 && attempt < KEYSPACE_ATTEMPTS_MAX; attempt++) {
        struct directory_handle handle = directory_open(&ks->directory, rng_next(rng));
        const struct subtable *s = &handle.subtable;
        uint32_t slots = subtable_slot_count(s);
        if (!accept(rng, slots, s->depth, SUBTABLE_SLOTS_MAX, depth_max))
            continue;
        uint64_t word = subtable_slot_word(s, (uint32_t)rng_below(rng, slots));
        if (word != 0)
            return bucket_word_entry(word);
    }
    return sample_by_search(ks, rng, false);
}

struct entry *keyspace_random_expiring(const struct keyspace *ks, struct rng *rng) {
    enum { ATTEMPTS_MAX = 32 };
    if (ks->expiring == 0)
        return NULL;
    uint32_t depth_max = directory_depth(&ks->directory);
    for (uint32_t attempt = 0; depth_max > 0 && attempt < ATTEMPTS_MAX; attempt++) {
        struct directory_handle handle = directory_open(&ks->directory, rng_next(rng));
        const struct subtable *s = &handle.subtable;
        if (!accept(rng, s->info->expiring, s->depth, SUBTABLE_SLOTS_MAX, depth_max))
            continue;
        struct entry *e = sample_subtable(s, rng, true);
        if (e)
            return e;
    }
    return sample_by_search(ks, rng, true);
}

/* A uniformly random bucket, by rejection sampling as for keys. */
static const struct bucket *sample_bucket(const struct keyspace *ks, struct rng *rng) {
    uint32_t depth_max = directory_depth(&ks->directory);
    for (uint32_t attempt = 1;; attempt++) {
        uint64_t ref = directory_ref(&ks->directory, rng_next(rng));
        uint32_t count = subtable_ref_bucket_count(ref);
        if (attempt == KEYSPACE_ATTEMPTS_MAX ||
            accept(rng, count, subtable_ref_depth(ref), SUBTABLE_BUCKETS_MAX, depth_max))
            return subtable_ref_buckets(ref) + rng_below(rng, count);
    }
}

unsigned keyspace__sample(const struct keyspace *ks, struct rng *rng, bool expiring,
                          struct entry *entries_out[KEYSPACE_SAMPLE_MAX]) {
    const struct bucket *buckets[KEYSPACE_SAMPLE_BUCKETS];
    for (unsigned i = 0; i < KEYSPACE_SAMPLE_BUCKETS; i++)
        buckets[i] = sample_bucket(ks, rng);
    for (unsigned i = 0; i < KEYSPACE_SAMPLE_BUCKETS; i++)
        prefetch_line(buckets[i]);
    unsigned count = 0;
    for (unsigned i = 0; i < KEYSPACE_SAMPLE_BUCKETS; i++) {
        for (unsigned slot = 0; slot < BUCKET_SLOTS; slot++) {
            uint64_t word = bucket_word(buckets[i], slot);
            entries_out[count] = bucket_word_entry(word);
            count += expiring ? bucket_word_expiring(word) : word != 0;
        }
    }
    for (unsigned i = 0; i < count; i++)
        prefetch_line(entries_out[i]);
    return count;
}

struct keyspace_wanted {
    uint64_t hash;
    struct entry *found;
};

static void wanted_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct keyspace_wanted *wanted = ctx;
    if (hash == wanted->hash)
        wanted->found = e;
}

struct entry *keyspace__find_hash(const struct keyspace *ks, uint64_t hash) {
    struct directory_handle handle = directory_open(&ks->directory, hash);
    const struct subtable *s = &handle.subtable;
    uint32_t subhash = subtable_subhash(hash, s->depth);
    uint32_t home = subtable_home(subhash, s->bucket_count);
    const struct entry *e =
        bucket_candidate(&s->buckets[home], bucket_match(&s->buckets[home], (uint8_t)subhash), subhash);
    if (e == NULL)
        e = subtable_displaced_candidate(s->buckets, s->bucket_count, home, subhash);
    if (e != NULL && keyspace_hash(ks, entry_key(e)) == hash)
        return (struct entry *)(uintptr_t)e;
    struct keyspace_wanted wanted = {hash, NULL};
    subtable_each_at_home(s, home, &ks->env, wanted_visit, &wanted);
    return wanted.found;
}

/* An entry that the table lists under a wanted prefix and subhash. Its key may show that it has others. */
struct prefix_candidate {
    struct entry *entry;
    uint64_t hash; /* the wanted prefix and subhash */
    uint32_t depth;
};

struct prefix_search {
    const struct keyspace *ks;
    struct keyspace_visitor visitor;
    struct prefix_candidate wanted;
    unsigned count;
    struct prefix_candidate *candidates; /* KEYSPACE_SAMPLE_MAX; their entries are being prefetched */
};

static void search_verify(struct prefix_search *search) {
    for (const struct prefix_candidate *c = search->candidates; c < search->candidates + search->count; c++) {
        uint64_t hash = keyspace_hash(search->ks, entry_key(c->entry));
        if (prefix_set_prefix(hash) == prefix_set_prefix(c->hash) &&
            subtable_subhash(hash, c->depth) == subtable_subhash(c->hash, c->depth))
            search->visitor.visit(search->visitor.ctx, c->entry, hash);
    }
    search->count = 0;
}

static void search_add(void *ctx, struct entry *e) {
    struct prefix_search *search = ctx;
    if (search->count == KEYSPACE_SAMPLE_MAX)
        search_verify(search);
    prefetch_line(search->wanted.entry = e);
    search->candidates[search->count++] = search->wanted;
}

/* In a subtable deeper than 16 bits, a prefix spans several subhashes. */
static void search_prefix(struct prefix_search *search, uint32_t prefix) {
    struct prefix_candidate *wanted = &search->wanted;
    wanted->hash = (uint64_t)prefix << 32;
    struct subtable s = directory_open(&search->ks->directory, wanted->hash).subtable;
    wanted->depth = s.depth;
    do {
        subtable_each_candidate(&s, subtable_subhash(wanted->hash, s.depth), search_add, search);
        wanted->hash += UINT64_C(1) << (64 - SUBTABLE_SUBHASH_BITS - s.depth);
    } while (prefix_set_prefix(wanted->hash) == prefix);
}

/* Prefetches the home bucket of a prefix, and the next one, which has most of its displaced entries. */
static void search_prefetch(const struct keyspace *ks, uint32_t prefix) {
    uint64_t hash = (uint64_t)prefix << 32, ref = directory_ref(&ks->directory, hash);
    uint32_t count = subtable_ref_bucket_count(ref);
    uint32_t home = subtable_home(subtable_subhash(hash, subtable_ref_depth(ref)), count);
    prefetch_line(subtable_ref_buckets(ref) + home);
    prefetch_line(subtable_ref_buckets(ref) + (home + 1 < count ? home + 1 : 0));
}

void keyspace__visit_prefixes(const struct keyspace *ks, const uint32_t *prefixes, size_t count,
                              struct keyspace_visitor visitor) {
    struct prefix_candidate candidates[KEYSPACE_SAMPLE_MAX];
    struct prefix_search search = {.ks = ks, .visitor = visitor, .candidates = candidates};
    for (size_t i = 0; i < count; i++)
        search_prefetch(ks, prefixes[i]);
    for (size_t i = 0; i < count; i++)
        search_prefix(&search, prefixes[i]);
    search_verify(&search);
}
