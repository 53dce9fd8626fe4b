/* hash_names.c: tables of name lists by content, and a Bloom filter that decides which lists are worth creating.
 *
 * While a pool's lists take 2 MiB, hashes with other names keep their own. A load decides anew which names are shared,
 * except for the hashes with a name mark (hash.h). Shared names count towards maxmemory, but not towards a key's MEMORY
 * USAGE. Once compression has been on, MEMORY USAGE counts each hash as if it had its own names.
 *
 *   I1  A list's `refs` is REF_OF_HASH for each hash that uses it, plus REF_OF_POOL while it is in its pool's table.
 *       Whoever takes it to 0 frees the list. `bytes` is the memory of the lists in a pool's table, or in all tables.
 *   I2  Only the store's thread gives a list its first hash. So if it finds a list unused, it may free the list.
 *   I3  A pool's `held_bytes` is the memory of its lists that hashes use, plus 1 while the store needs the pool.
 *       Whoever takes it to 0 frees the pool. Other threads use no other field of the pool.
 *   I4  After a list is created, only `refs`, the counts of gaps, `node.next`, `link` and the blob's stored flag are
 *       written. Only the store reads the last three.
 *   I5  A pool with lists is on the store's `swept` if its `sweep_left` is not 0, and otherwise on `kept`.
 *       On `swept`, the dropped pools come first.
 *
 * Unused lists stay for a while, because the next hash that is built field by field needs the same prefixes. A *sweep*
 * examines all lists of a pool, so it begins only when enough is unused to pay for that. Above IDLE_BYTES each new list
 * also examines a few others, so a long script cannot fill its pool with unused ones.
 *
 * A hash that arrives from another shard or database switches to the local equal list, so each count is normally
 * written by one shard. Lists come from outside the shard's heap, because defragmentation cannot move them.
 *
 * Unused lists are found at a tick, about 100 ms after their last hash has gone at the default hz, so a full server
 * gains that room a little later. Sharing needs several hashes with the same fields on one shard. A hash that has had a
 * field TTL keeps its own names even after HPERSIST; a TTL on the key makes no difference. */
#include "core/value/hash_names.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"

enum {
    FILTER_WORDS = 1024,
    /* A fuller filter is cleared; at this load, about one in 10,000 new items is a false positive. */
    FILTER_ITEMS_MAX = 2048,
    IDLE_BYTES = 64 << 10,
    EXAMINED_PER_NEW_LIST = 4,
    UNUSED_DIVISOR = 32,    /* a sweep begins when this fraction of a pool's memory is unused */
    RARE_HASHES_MAX = 1024, /* with more, the few that keep their own names in a load do not matter */
    REF_OF_POOL = 1,
    REF_OF_HASH = 2,
};

struct hash_names_pool {
    struct hash_names_store *store;
    size_t bytes;
    atomic_size_t held_bytes; /* I3 */
    int db;                   /* store->pools[db] is this pool, unless the pool has been dropped */
    size_t sweep_left;        /* the lists that its sweep has yet to examine */
    struct link link;         /* I5 */
    struct link lists;        /* in the order in which they are examined */
    struct hashtable table;
};

struct hash_names_store {
    size_t bytes;
    uint64_t seed;
    uint64_t changed_dbs;
    size_t filter_items;
    int db_count;
    struct link kept, swept; /* I5 */
    uint64_t filter[FILTER_WORDS];
    struct hash_names_pool *pools[]; /* db_count + 1; each is NULL until it is needed */
};

/* ---- lists ---- */

static struct blob *blob_of(struct hash_names *names) {
    return (struct blob *)(void *)((char *)names - offsetof(struct blob, data));
}

size_t hash_names_find(const struct hash_names *names, struct bytes name) {
    const unsigned char *tags = hash_names_tags(names);
    const unsigned char *end = tags + names->count;
    uint8_t tag = hash_names_tag(name);
    for (const unsigned char *at = tags; (at = memchr(at, tag, (size_t)(end - at))) != NULL; at++)
        if (LIKELY(bytes_equal_short(hash_names_get(names, (size_t)(at - tags)), name)))
            return (size_t)(at - tags);
    return names->count;
}

static uint64_t hash_count_of(const struct hash_names *names) {
    return atomic_load_explicit(&names->refs, memory_order_relaxed) / REF_OF_HASH;
}

bool hash_names_is_rare(const struct hash_names *names) {
    return hash_count_of(names) <= RARE_HASHES_MAX;
}

static size_t gaps_offset(size_t count, size_t text_bytes) {
    size_t end = sizeof(struct hash_names) + (count + 1) * sizeof(uint16_t) + count + text_bytes;
    return end + -end % alignof(atomic_uint);
}

/* For each name, the number of hashes that lack it. */
static atomic_uint *gaps_of(struct hash_names *names) {
    return (void *)((char *)names + gaps_offset(names->count, hash_names_text(names).len));
}

void hash_names_count_gap(struct hash_names *names, size_t index, int change) {
    atomic_fetch_add_explicit(&gaps_of(names)[index], (unsigned)change, memory_order_relaxed);
}

bool hash_names_is_live(struct hash_names *names, size_t index) {
    return atomic_load_explicit(&gaps_of(names)[index], memory_order_relaxed) !=
           (unsigned)hash_count_of(names);
}

static void pool_release(struct hash_names_pool *pool, size_t bytes) {
    if (atomic_fetch_sub_explicit(&pool->held_bytes, bytes, memory_order_acq_rel) == bytes) /* I3 */
        mem_free(pool);
}

void hash_names_retain(struct hash_names *names) {
    if (atomic_fetch_add_explicit(&names->refs, REF_OF_HASH, memory_order_relaxed) < REF_OF_HASH) /* I2 */
        atomic_fetch_add_explicit(&names->pool->held_bytes, names->bytes, memory_order_relaxed);
}

void hash_names_release(struct hash_names *names) {
    /* The store's thread may free the list as soon as it is unused, so read these first. */
    struct hash_names_pool *pool = names->pool;
    size_t bytes = names->bytes;
    uint64_t refs = atomic_fetch_sub_explicit(&names->refs, REF_OF_HASH, memory_order_acq_rel) - REF_OF_HASH;
    if (refs < REF_OF_HASH)
        pool_release(pool, bytes);
    if (refs == 0) /* I1 */
        blob_release(blob_of(names));
}

/* Returns NULL when out of memory. The list is allocated outside the shard's heap: defragmentation cannot move a list,
 * so it would pin a slab there. */
static struct hash_names *name_list_new(struct bytes text, size_t count, uint64_t hash) {
    struct heap *heap = mem_use_heap(NULL);
    struct blob *blob = blob_try_new(gaps_offset(count, text.len) + count * sizeof(atomic_uint));
    mem_use_heap(heap);
    if (blob == NULL)
        return NULL;
    struct hash_names *names = (void *)blob->data;
    *names = (struct hash_names){.node.hash = hash,
                                 .refs = REF_OF_POOL,
                                 .bytes = (uint32_t)(mem_usable(blob) + sizeof(void *)),
                                 .count = (uint16_t)count};
    unsigned char *tags = (unsigned char *)(names->starts + count + 1);
    memcpy(tags + count, text.ptr, text.len);
    names->starts[0] = 0;
    for (size_t i = 0; i < count; i++) {
        struct bytes name = bytes_of(text.ptr + names->starts[i] + 1, (uint8_t)text.ptr[names->starts[i]]);
        tags[i] = hash_names_tag(name);
        names->starts[i + 1] = (uint16_t)(names->starts[i] + 1 + name.len);
    }
    must(names->starts[count] == text.len);
    memset(gaps_of(names), 0, count * sizeof(atomic_uint));
    return names;
}

/* ---- the store ---- */

static void pool_note_change(const struct hash_names_pool *pool) {
    pool->store->changed_dbs |= UINT64_C(1) << pool->db % 64;
}

static size_t pool_used_bytes(const struct hash_names_pool *pool) {
    return atomic_load_explicit(&pool->held_bytes, memory_order_relaxed) - 1; /* I3 */
}

static bool pool_is_dropped(const struct hash_names_pool *pool) {
    return pool->store->pools[pool->db] != pool;
}

/* Puts a pool where I5 says. */
static void pool_set_sweep_left(struct hash_names_pool *pool, size_t count) {
    pool->sweep_left = count;
    link_remove(&pool->link);
    if (count != 0 && pool_is_dropped(pool))
        link_push_front(&pool->store->swept, &pool->link);
    else if (pool->table.count != 0)
        link_push_back(count != 0 ? &pool->store->swept : &pool->store->kept, &pool->link);
}

/* Accounts for a list that enters its pool, with `sign` 1, or leaves it, with -1. */
static void name_list_count(struct hash_names *names, int sign) {
    struct hash_names_store *store = names->pool->store;
    blob_set_stored(blob_of(names), sign > 0);
    names->pool->bytes += (size_t)sign * names->bytes; /* I1 */
    store->bytes += (size_t)sign * names->bytes;
    pool_note_change(names->pool);
}

/* The store needs a dropped pool until the last list has left its table. */
static void pool_release_if_unneeded(struct hash_names_pool *pool) {
    if (pool->table.count != 0 || !pool_is_dropped(pool))
        return;
    hashtable_deinit(&pool->table);
    pool_release(pool, 1); /* I3 */
}

/* Removes a list, which is no longer on pool->lists, from its pool. That may free a dropped pool. */
static void name_list_leave_pool(struct hash_names *names) {
    struct hash_names_pool *pool = names->pool;
    hashtable_remove(&pool->table, &names->node);
    name_list_count(names, -1);
    if (atomic_fetch_sub_explicit(&names->refs, REF_OF_POOL, memory_order_acq_rel) == REF_OF_POOL) /* I1 */
        blob_release(blob_of(names));
    if (pool->table.count == 0)
        pool_set_sweep_left(pool, 0);
    pool_release_if_unneeded(pool);
}

/* Frees the pool's next list if no hash uses it. That may free a dropped pool. */
static void pool_examine_next(struct hash_names_pool *pool) {
    struct hash_names *names = LINK_POP(struct hash_names, &pool->lists, link);
    if (atomic_load_explicit(&names->refs, memory_order_relaxed) == REF_OF_POOL) /* I2 */
        name_list_leave_pool(names);
    else
        link_push_back(&pool->lists, &names->link);
}

/* Begins a sweep if that would free more than `small_bytes`, and is worth its time. */
static void pool_review(struct hash_names_pool *pool, size_t small_bytes) {
    if (pool->sweep_left == 0 &&
        pool->bytes > pool_used_bytes(pool) + MAX_OF(small_bytes, pool->bytes / UNUSED_DIVISOR))
        pool_set_sweep_left(pool, pool->table.count);
}

struct hash_names_store *hash_names_store_new(uint64_t seed, int db_count) {
    struct hash_names_store *store =
        mem_zalloc(sizeof *store + ((size_t)db_count + 1) * sizeof(struct hash_names_pool *));
    store->seed = seed;
    store->db_count = db_count;
    link_init_head(&store->kept);
    link_init_head(&store->swept);
    return store;
}

void hash_names_store_free(struct hash_names_store *store) {
    if (store == NULL)
        return;
    link_move_all(&store->kept, &store->swept);
    for (struct hash_names_pool *pool;
         (pool = LINK_FIRST(struct hash_names_pool, &store->kept, link)) != NULL;)
        name_list_leave_pool(LINK_POP(struct hash_names, &pool->lists, link));
    for (int db = 0; db <= store->db_count; db++)
        hash_names_store_drop(store, db);
    mem_free(store);
}

/* A pool can outlive the shard's heap, as a list can. */
ATTR_NOINLINE static struct hash_names_pool *pool_new(struct hash_names_store *store, int db) {
    struct heap *heap = mem_use_heap(NULL);
    struct hash_names_pool *pool = mem_alloc(sizeof *pool);
    mem_use_heap(heap);
    *pool = (struct hash_names_pool){.store = store, .held_bytes = 1, .db = db};
    link_init_head(&pool->lists);
    return pool;
}

struct hash_names_pool *hash_names_store_pool(struct hash_names_store *store, int db) {
    db = MIN_OF(db, store->db_count);
    if (UNLIKELY(store->pools[db] == NULL))
        store->pools[db] = pool_new(store, db);
    return store->pools[db];
}

void hash_names_store_drop(struct hash_names_store *store, int db) {
    db = MIN_OF(db, store->db_count);
    struct hash_names_pool *pool = store->pools[db];
    store->pools[db] = NULL;
    if (pool == NULL)
        return;
    pool_note_change(pool);
    pool_set_sweep_left(pool, pool->table.count);
    pool_release_if_unneeded(pool);
}

void hash_names_store_swap(struct hash_names_store *store, int a, int b) {
    a = MIN_OF(a, store->db_count);
    b = MIN_OF(b, store->db_count);
    if (a != b && MAX_OF(a, b) == store->db_count) { /* the other high databases still need their pool */
        hash_names_store_drop(store, MIN_OF(a, b));
        return;
    }
    struct hash_names_pool *of_a = store->pools[a];
    store->pools[a] = store->pools[b];
    store->pools[b] = of_a;
    if (store->pools[a] != NULL)
        store->pools[a]->db = a;
    if (store->pools[b] != NULL)
        store->pools[b]->db = b;
}

size_t hash_names_store_bytes(const struct hash_names_store *store) {
    return store->bytes;
}

size_t hash_names_store_db_bytes(const struct hash_names_store *store, int db) {
    const struct hash_names_pool *pool = store->pools[MIN_OF(db, store->db_count)];
    return pool != NULL ? pool_used_bytes(pool) : 0;
}

uint64_t hash_names_store_take_changed_dbs(struct hash_names_store *store) {
    uint64_t changed_dbs = store->changed_dbs;
    store->changed_dbs = 0;
    return changed_dbs;
}

void hash_names_store_review(struct hash_names_store *store) {
    LINK_FOR_EACH_SAFE (struct hash_names_pool, pool, &store->kept, link)
        pool_review(pool, 0);
}

void hash_names_store_review_db(struct hash_names_store *store, int db, size_t small_bytes) {
    struct hash_names_pool *pool = store->pools[MIN_OF(db, store->db_count)];
    if (pool != NULL)
        pool_review(pool, MIN_OF(small_bytes, IDLE_BYTES));
}

ATTR_LINK_INLINE bool hash_names_store_has_garbage(const struct hash_names_store *store) {
    return !link_is_empty(&store->swept);
}

ATTR_LINK_INLINE bool hash_names_store_has_dropped_garbage(const struct hash_names_store *store) {
    return UNLIKELY(hash_names_store_has_garbage(store)) &&
           pool_is_dropped(LINK_FIRST(struct hash_names_pool, &store->swept, link)); /* I5 */
}

void hash_names_store_free_step(struct hash_names_store *store, struct budget *budget) {
    while (hash_names_store_has_garbage(store) && budget_has_left(budget)) {
        struct hash_names_pool *pool = LINK_FIRST(struct hash_names_pool, &store->swept, link);
        if (--pool->sweep_left == 0)
            pool_set_sweep_left(pool, 0);
        pool_examine_next(pool);
        budget_charge(budget, BUDGET_BLOCK_WORK);
    }
}

/* Adds an item to the filter, as six bits of one word. Returns true if it was there already. */
static bool filter_add(struct hash_names_store *store, uint64_t hash) {
    uint64_t *word = &store->filter[(hash >> 40) % FILTER_WORDS];
    uint64_t bits = 0;
#pragma GCC unroll 6
    for (unsigned i = 0; i < 6; i++)
        bits |= UINT64_C(1) << (hash >> 6 * i & 63);
    if ((*word & bits) == bits)
        return true;
    if (UNLIKELY(++store->filter_items > FILTER_ITEMS_MAX)) {
        memset(store->filter, 0, sizeof store->filter);
        store->filter_items = 1;
    }
    *word |= bits;
    return false;
}

/* ---- a pool ---- */

bool hash_names_pool_may_repeat(struct hash_names_pool *pool, size_t count, struct bytes last) {
    struct hash_names_store *store = pool->store;
    return filter_add(store, keyhash_hash(last, store->seed + count * UINT64_C(0x9e3779b97f4a7c15)));
}

static struct hash_names *pool_find(const struct hash_names_pool *pool, struct bytes text, uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&pool->table, hash); n != NULL;
         n = hashtable_find_next(n)) {
        struct hash_names *names = CONTAINER_OF(n, struct hash_names, node);
        if (LIKELY(bytes_equal(hash_names_text(names), text)))
            return names;
    }
    return NULL;
}

/* Creates a list and adds it to the pool. Returns NULL if the pool could exceed `bytes_max`, or when out of memory. */
static struct hash_names *pool_add(struct hash_names_pool *pool, struct bytes text, size_t count,
                                   uint64_t hash, size_t bytes_max) {
    for (unsigned i = 0; i < EXAMINED_PER_NEW_LIST && pool->bytes > IDLE_BYTES; i++)
        pool_examine_next(pool);
    /* The list, its tags and offsets, and the allocator's rounding take less than this. */
    if (pool->bytes + 8 * HASH_NAMES_TEXT_BYTES_MAX > bytes_max)
        return NULL;
    struct hash_names *names = name_list_new(text, count, hash);
    if (names == NULL)
        return NULL;
    hashtable_add(&pool->table, &names->node);
    link_push_back(&pool->lists, &names->link);
    if (pool->table.count == 1)
        pool_set_sweep_left(pool, 0);
    names->pool = pool;
    name_list_count(names, 1);
    return names;
}

/* True if another key than `key` recently had the names with this hash. One key that returns to the same names again
 * and again does not make them worth sharing. */
static bool is_repeated(struct hash_names_store *store, uint64_t hash, struct bytes key) {
    bool is_known = filter_add(store, hash);
    bool is_same_key = filter_add(store, keyhash_hash(key, hash));
    return is_known && !is_same_key;
}

struct hash_names *hash_names_pool_intern(struct hash_names_pool *pool, struct bytes text, size_t count,
                                          const struct bytes *key) {
    dcheck(text.len <= HASH_NAMES_TEXT_BYTES_MAX);
    uint64_t hash = keyhash_hash(text, pool->store->seed);
    struct hash_names *names = pool_find(pool, text, hash);
    if (UNLIKELY(names == NULL) && (key == NULL || is_repeated(pool->store, hash, *key)))
        names = pool_add(pool, text, count, hash, HASH_NAMES_POOL_BYTES_MAX);
    if (names != NULL)
        hash_names_retain(names);
    return names;
}

struct hash_names *hash_names_pool_adopt(struct hash_names_pool *pool, struct hash_names *names) {
    struct hash_names *own = pool_find(pool, hash_names_text(names), names->node.hash);
    if (own == NULL)
        own = pool_add(pool, hash_names_text(names), names->count, names->node.hash, SIZE_MAX);
    if (own == NULL)
        return names;
    hash_names_retain(own);
    hash_names_release(names);
    return own;
}
