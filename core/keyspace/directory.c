/* directory.c: two-level extendible hashing.
 *
 * A flat directory doubles whenever one subtable becomes deeper than the rest; with ten thousand subtables, a SET would
 * copy a megabyte. Here tables of at most 256 refs grow independently, under a root array about a hundred times
 * smaller.
 *
 * I1  A table of depth t with b bits covers one t-bit prefix and is indexed by the next b bits. A subtable of depth s
 *     occupies an aligned run of 2^(t+b-s) equal refs.
 * I2  A table of depth t occupies an aligned run of 2^(root_bits-t) equal roots.
 * I3  t <= root_bits <= 16, b <= 8, t <= s <= t+b.
 * I4  directory.scan_ms <= table.scan_ms <= info.scan_ms. These are lower bounds.
 * I5  subtables_at_depth[s] counts the subtables of depth s; `bytes` is the size of roots, tables and buckets.
 *
 * Only a leader's info is valid. Tables are small, so they are replaced rather than resized. The root array (16 bytes
 * per 80,000 entries or so) shrinks only when the keyspace becomes empty. */
#include "core/keyspace/directory.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

enum { DIRECTORY_MERGE_MAX = 200 }; /* siblings merge if they total at most this many entries */

static size_t table_size(uint32_t bits) {
    return sizeof(struct directory_table) + ((sizeof(uint64_t) + sizeof(struct subtable_info)) << bits);
}

static struct subtable_info *table_infos(struct directory_table *table, uint32_t bits) {
    return (struct subtable_info *)(void *)&table->refs[(size_t)1 << bits];
}

static struct directory_table *table_new(struct directory *d, uint32_t bits, int64_t scan_ms) {
    struct directory_table *table = mem_alloc(table_size(bits));
    d->bytes += mem_good_size(table_size(bits));
    table->scan_ms = scan_ms;
    return table;
}

static void table_free(struct directory *d, struct directory_table *table, uint32_t bits) {
    d->bytes -= mem_good_size(table_size(bits));
    mem_free(table);
}

/* Copies `count` refs of `from`, starting at index `source`, to the start of `to`. Each ref is written 1 << shift
 * times. */
static void table_spread(struct directory_table *to, uint32_t to_bits, struct directory_table *from,
                         uint32_t from_bits, uint32_t source, uint32_t count, uint32_t shift) {
    for (uint32_t i = 0; i < count; i++) {
        uint32_t at = i << shift;
        for (uint32_t copy = 0; copy < 1u << shift; copy++)
            to->refs[at + copy] = from->refs[source + i];
        table_infos(to, to_bits)[at] = table_infos(from, from_bits)[source + i];
    }
}

static size_t buckets_bytes(uint64_t ref) {
    if (subtable_ref_buckets(ref) == &subtable_empty_bucket)
        return 0;
    return mem_good_size((size_t)subtable_ref_bucket_count(ref) * sizeof(struct bucket));
}

static size_t roots_size(const struct directory *d) {
    return sizeof(struct directory_root) << d->root_bits;
}

/* Bucket pool callback: a subtable's buckets were moved. */
static void directory_moved(void *ctx, uint64_t first_hash, struct bucket *buckets, uint32_t block) {
    struct directory *d = ctx;
    struct directory_handle handle = directory_open(d, first_hash);
    dcheck(handle.subtable.first_hash == first_hash);
    handle.subtable.buckets = buckets;
    handle.subtable.info->block = block;
    directory_close(d, &handle);
}

void directory_init(struct directory *d, struct subtable_env *env) {
    *d = (struct directory){.scan_ms = INT64_MAX};
    bucket_pool_init(&env->pool, directory_moved, d);
    d->roots = mem_alloc(roots_size(d));
    d->bytes = mem_good_size(roots_size(d));
    struct directory_table *table = table_new(d, 0, INT64_MAX);
    table->refs[0] = subtable_ref_empty(0);
    table_infos(table, 0)[0] = (struct subtable_info){.scan_ms = INT64_MAX};
    d->roots[0] = (struct directory_root){table, 0, 0};
}

/* Frees a table and the subtables in it. */
static void table_drop(struct directory *d, const struct directory_root *r, struct subtable_env *env) {
    uint32_t count = 1u << r->bits;
    for (uint32_t i = 0; i < count;) {
        uint64_t ref = r->table->refs[i];
        struct subtable s = {subtable_ref_buckets(ref), subtable_ref_bucket_count(ref),
                             subtable_ref_depth(ref), 0, &table_infos(r->table, r->bits)[i]};
        i += 1u << (r->depth + r->bits - s.depth); /* I1 */
        subtable_drop(&s, env);
    }
    table_free(d, r->table, r->bits);
}

void directory_deinit(struct directory *d, struct subtable_env *env) {
    uint32_t count = 1u << d->root_bits;
    for (uint32_t i = 0; i < count;) {
        struct directory_root r = d->roots[i];
        i += 1u << (d->root_bits - r.depth); /* I2 */
        table_drop(d, &r, env);
    }
    bucket_pool_deinit(&env->pool);
    mem_free(d->roots);
    mem_free(d->subtables_at_depth);
    d->roots = NULL;
    d->subtables_at_depth = NULL;
}

struct directory_handle directory_open(const struct directory *d, uint64_t hash) {
    uint32_t root = (uint32_t)(hash >> 1 >> (63 - d->root_bits));
    struct directory_root *r = &d->roots[root];
    uint32_t at = (uint32_t)(hash << r->depth >> 1 >> (63 - r->bits));
    uint64_t ref = r->table->refs[at];
    uint32_t depth = subtable_ref_depth(ref);
    uint32_t span = 1u << (r->depth + r->bits - depth); /* I1 */
    uint32_t first = at & ~(span - 1);
    uint64_t first_hash = depth ? hash >> (64 - depth) << (64 - depth) : 0;
    struct subtable subtable = {subtable_ref_buckets(ref), subtable_ref_bucket_count(ref), depth, first_hash,
                                &table_infos(r->table, r->bits)[first]};
    return (struct directory_handle){subtable, root & ~((1u << (d->root_bits - r->depth)) - 1), first, span};
}

void directory_close(struct directory *d, const struct directory_handle *handle) {
    struct directory_table *table = d->roots[handle->root].table;
    uint64_t ref =
        subtable_ref(handle->subtable.buckets, handle->subtable.bucket_count, handle->subtable.depth);
    uint64_t old = table->refs[handle->first];
    if (ref == old)
        return;
    d->bytes += buckets_bytes(ref) - buckets_bytes(old); /* I5 */
    for (uint32_t i = 0; i < handle->span; i++)
        table->refs[handle->first + i] = ref;
}

void directory_schedule_expiry(struct directory *d, const struct directory_handle *handle, int64_t scan_ms) {
    struct directory_table *table = d->roots[handle->root].table;
    if (scan_ms >= handle->subtable.info->scan_ms)
        return;
    handle->subtable.info->scan_ms = scan_ms;
    if (scan_ms < table->scan_ms) /* I4 */
        table->scan_ms = scan_ms;
    if (scan_ms < d->scan_ms)
        d->scan_ms = scan_ms;
}

/* Points all of a table's roots to `r`. */
static void directory_put_root(struct directory *d, uint32_t first, struct directory_root r) {
    uint32_t span = 1u << (d->root_bits - r.depth); /* I2 */
    for (uint32_t i = 0; i < span; i++)
        d->roots[first + i] = r;
}

/* Doubles the root array. Returns false at the limit. */
static bool directory_grow_roots(struct directory *d) {
    if (d->root_bits == DIRECTORY_ROOT_BITS_MAX)
        return false;
    d->bytes -= mem_good_size(roots_size(d));
    d->root_bits++;
    struct directory_root *roots = mem_alloc(roots_size(d));
    d->bytes += mem_good_size(roots_size(d));
    for (uint32_t i = 0; i < 1u << d->root_bits; i++)
        roots[i] = d->roots[i >> 1];
    mem_free(d->roots);
    d->roots = roots;
    return true;
}

/* Doubles a table's refs, or splits it in two at the maximum size. Returns false at the maximum depth. */
static bool directory_refine(struct directory *d, uint32_t root) {
    struct directory_root r = d->roots[root];
    if (r.bits < DIRECTORY_TABLE_BITS_MAX) {
        struct directory_table *finer = table_new(d, r.bits + 1u, r.table->scan_ms);
        table_spread(finer, r.bits + 1u, r.table, r.bits, 0, 1u << r.bits, 1);
        table_free(d, r.table, r.bits);
        directory_put_root(d, root, (struct directory_root){finer, r.depth, (uint8_t)(r.bits + 1)});
        return true;
    }
    if (r.depth == d->root_bits) {
        if (!directory_grow_roots(d))
            return false;
        root *= 2;
    }
    uint32_t half = 1u << (r.bits - 1);
    uint8_t depth = (uint8_t)(r.depth + 1);
    for (uint32_t side = 0; side < 2; side++) {
        struct directory_table *table = table_new(d, r.bits, r.table->scan_ms);
        table_spread(table, r.bits, r.table, r.bits, side * half, half, 1);
        directory_put_root(d, root + (side << (d->root_bits - depth)),
                           (struct directory_root){table, depth, r.bits});
    }
    table_free(d, r.table, r.bits);
    return true;
}

bool directory_split(struct directory *d, const struct directory_handle *handle, struct subtable_env *env) {
    struct directory_handle from = *handle;
    if (from.span == 1) {
        if (!directory_refine(d, from.root))
            return false;
        from = directory_open(d, from.subtable.first_hash);
    }
    const struct directory_root *r = &d->roots[from.root];
    uint32_t half = from.span / 2;
    uint32_t depth = from.subtable.depth;
    struct subtable_info info = *from.subtable.info;
    struct subtable whole = from.subtable;
    whole.info = &info;
    uint64_t middle = whole.first_hash | UINT64_C(1) << (63 - depth);
    struct subtable low = {NULL, 0, depth + 1, whole.first_hash, &table_infos(r->table, r->bits)[from.first]};
    struct subtable high = {NULL, 0, depth + 1, middle, &table_infos(r->table, r->bits)[from.first + half]};
    subtable_split(&whole, &low, &high, env);

    struct directory_handle side = {low, from.root, from.first, half};
    uint64_t old = r->table->refs[from.first];
    directory_close(d, &side);
    /* Both calls subtract the old buckets from d->bytes, so add them back once. */
    side.subtable = high;
    side.first += half;
    directory_close(d, &side);
    d->bytes += buckets_bytes(old); /* I5 */
    if (d->subtables_at_depth == NULL) {
        d->subtables_at_depth = mem_zalloc((DIRECTORY_DEPTH_MAX + 1) * sizeof *d->subtables_at_depth);
        d->subtables_at_depth[0] = 1;
    }
    d->subtables_at_depth[depth]--;
    d->subtables_at_depth[depth + 1] += 2;
    return true;
}

/* Shrinks a table that holds a single subtable to one ref. */
static void directory_fold(struct directory *d, uint32_t root) {
    struct directory_root r = d->roots[root];
    if (r.bits == 0 || subtable_ref_depth(r.table->refs[0]) != r.depth)
        return;
    struct directory_table *small = table_new(d, 0, r.table->scan_ms);
    table_spread(small, 0, r.table, r.bits, 0, 1, 0);
    table_free(d, r.table, r.bits);
    directory_put_root(d, root, (struct directory_root){small, r.depth, 0});
}

/* Merges two sibling tables of one subtable each. */
static void directory_join_tables(struct directory *d, uint32_t root) {
    struct directory_root r = d->roots[root];
    if (r.depth == 0 || r.bits != 0)
        return;
    uint32_t span = 1u << (d->root_bits - r.depth);
    uint32_t low = root & ~span;
    struct directory_root a = d->roots[low];
    struct directory_root b = d->roots[low + span];
    if (a.depth != b.depth || a.bits != 0 || b.bits != 0)
        return;
    int64_t scan_ms = MIN_OF(a.table->scan_ms, b.table->scan_ms);
    struct directory_table *both = table_new(d, 1, scan_ms);
    for (uint32_t side = 0; side < 2; side++) {
        struct directory_table *from = side ? b.table : a.table;
        both->refs[side] = from->refs[0];
        table_infos(both, 1)[side] = table_infos(from, 0)[0];
        table_free(d, from, 0);
    }
    directory_put_root(d, low, (struct directory_root){both, (uint8_t)(r.depth - 1), 1});
}

void directory_merge(struct directory *d, uint64_t hash, struct subtable_env *env) {
    for (;;) {
        struct directory_handle one = directory_open(d, hash);
        directory_fold(d, one.root);
        directory_join_tables(d, one.root);
        one = directory_open(d, hash);
        uint32_t depth = one.subtable.depth;
        if (depth == d->roots[one.root].depth)
            return;
        dcheck(depth > 0);
        struct directory_handle other = directory_open(d, hash ^ UINT64_C(1) << (64 - depth));
        if (other.subtable.depth != depth ||
            one.subtable.info->used + other.subtable.info->used > DIRECTORY_MERGE_MAX)
            return;

        bool is_low = one.first < other.first;
        struct directory_handle to = is_low ? one : other;
        struct directory_handle from = is_low ? other : one;
        d->bytes -= buckets_bytes(d->roots[to.root].table->refs[from.first]); /* I5 */
        to.subtable.depth = from.subtable.depth = depth - 1;
        subtable_merge(&to.subtable, &from.subtable, env);
        to.span *= 2;
        directory_close(d, &to);
        d->subtables_at_depth[depth] -= 2;
        d->subtables_at_depth[depth - 1]++;
    }
}

uint32_t directory_depth(const struct directory *d) {
    uint32_t depth = d->subtables_at_depth != NULL ? DIRECTORY_DEPTH_MAX : 0;
    while (depth > 0 && d->subtables_at_depth[depth] == 0)
        depth--;
    return depth;
}

void directory_refresh_table(struct directory *d, uint64_t hash) {
    uint64_t root = hash >> 1 >> (63 - d->root_bits);
    const struct directory_root *r = &d->roots[root];
    int64_t scan_ms = INT64_MAX;
    for (uint32_t i = 0; i < 1u << r->bits;) {
        const struct subtable_info *info = &table_infos(r->table, r->bits)[i];
        scan_ms = MIN_OF(scan_ms, info->scan_ms);
        i += 1u << (r->depth + r->bits - subtable_ref_depth(r->table->refs[i])); /* I1 */
    }
    r->table->scan_ms = scan_ms; /* I4 */
}

void directory_refresh(struct directory *d) {
    int64_t scan_ms = INT64_MAX;
    for (uint32_t i = 0; i < 1u << d->root_bits; i += 1u << (d->root_bits - d->roots[i].depth))
        scan_ms = MIN_OF(scan_ms, d->roots[i].table->scan_ms);
    d->scan_ms = scan_ms; /* I4 */
}

void directory_check(const struct directory *d, const struct subtable_env *env) {
    uint32_t at_depth[DIRECTORY_DEPTH_MAX + 1] = {0};
    size_t bytes = mem_good_size(roots_size(d));
    uint64_t hash = 0;
    const struct directory_table *table = NULL;
    do {
        struct directory_handle handle = directory_open(d, hash);
        const struct directory_root *r = &d->roots[handle.root];
        must(r->depth <= d->root_bits); /* I3 */
        must(r->bits <= DIRECTORY_TABLE_BITS_MAX);
        must(handle.subtable.depth >= r->depth);
        must(handle.subtable.depth <= (uint32_t)r->depth + r->bits);
        if (r->table != table) {
            table = r->table;
            bytes += mem_good_size(table_size(r->bits));
            must(d->scan_ms <= table->scan_ms); /* I4 */
            for (uint32_t i = 0; i < 1u << (d->root_bits - r->depth); i++)
                must(d->roots[handle.root + i].table == table); /* I2 */
        }
        must(table->scan_ms <= handle.subtable.info->scan_ms); /* I4 */
        for (uint32_t i = 0; i < handle.span; i++)
            must(table->refs[handle.first + i] == table->refs[handle.first]); /* I1 */
        bytes += buckets_bytes(table->refs[handle.first]);
        at_depth[handle.subtable.depth]++;
        subtable_check(&handle.subtable, env);
        hash = directory_next_hash(&handle, hash);
    } while (hash != 0);
    must(bytes == d->bytes); /* I5 */
    for (uint32_t depth = 0; depth <= DIRECTORY_DEPTH_MAX; depth++)
        must(at_depth[depth] ==
             (d->subtables_at_depth != NULL ? d->subtables_at_depth[depth] : depth == 0)); /* I5 */
}
