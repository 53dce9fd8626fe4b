/* hash_names.c: tables of name lists by content, and a Bloom filter that decides which lists are worth creating.
 *
 *   I1  A pool holds one reference to each of its lists, and `bytes` is their memory. The store has the sum.
 *   I2  A new reference is always made from an existing one. If the pool holds the only reference, no other thread can
 *       make another, so the pool may free the list. Other threads never touch the pool, whichever hash they free.
 *   I3  After a list is created, only its reference count, `node.next`, `link` and the blob's stored flag are written.
 *       Only the pool reads the last three.
 *
 * Unused lists stay until a sweep, because the next hash that is built field by field needs the same prefixes. Above
 * IDLE_BYTES each new list and each eviction also sweep, so unused ones cannot pile up faster than they are freed. */
#include "core/value/hash_names.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"

enum {
    FILTER_WORDS = 1024,
    /* A fuller filter is cleared; at this load, about one in 10,000 new items is a false positive. */
    FILTER_ITEMS_MAX = 2048,
    IDLE_BYTES = 64 << 10,
    SWEEP_PER_LIST = 4,
    REFS_MAX = INT32_MAX,
};

struct hash_names_pool {
    struct hash_names_store *store;
    size_t bytes;
    int db; /* the pool's index in store->pools */
    struct hashtable table;
};

struct hash_names_store {
    size_t bytes;
    size_t list_count;
    uint64_t seed;
    uint64_t changed_dbs;
    size_t filter_items;
    int db_count;
    struct link lists; /* of all pools, in the order of the next sweep */
    uint64_t filter[FILTER_WORDS];
    struct hash_names_pool *pools[]; /* db_count + 1; each is NULL until it is needed */
};

/* ---- lists ---- */

static struct blob *blob_of(struct hash_names *names) {
    return (struct blob *)(void *)((char *)names - offsetof(struct blob, data));
}

/* The memory of a list, including its bucket in the pool's table. */
static size_t name_list_bytes(struct hash_names *names) {
    return mem_usable(blob_of(names)) + sizeof(void *);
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

void hash_names_retain(struct hash_names *names) {
    must(blob_ref_count(blob_of(names)) < UINT32_MAX);
    blob_retain(blob_of(names));
}

/* Adds a reference unless the list has REFS_MAX already. The pool hands out only half of the possible references, and
 * leaves the rest for copies of hashes. */
static bool try_retain(struct hash_names *names) {
    if (UNLIKELY(blob_ref_count(blob_of(names)) >= REFS_MAX))
        return false;
    blob_retain(blob_of(names));
    return true;
}

void hash_names_release(struct hash_names *names) {
    blob_release(blob_of(names));
}

/* Returns NULL when out of memory. The list is allocated outside the shard's heap: defragmentation cannot move a list,
 * so it would pin a slab there. */
static struct hash_names *name_list_new(struct bytes text, size_t count, uint64_t hash) {
    struct heap *heap = mem_use_heap(NULL);
    struct blob *blob =
        blob_try_new(sizeof(struct hash_names) + (count + 1) * sizeof(uint16_t) + count + text.len);
    mem_use_heap(heap);
    if (blob == NULL)
        return NULL;
    struct hash_names *names = (void *)blob->data;
    *names = (struct hash_names){.node.hash = hash, .count = (uint16_t)count};
    unsigned char *tags = (unsigned char *)(names->starts + count + 1);
    memcpy(tags + count, text.ptr, text.len);
    names->starts[0] = 0;
    for (size_t i = 0; i < count; i++) {
        struct bytes name = bytes_of(text.ptr + names->starts[i] + 1, (uint8_t)text.ptr[names->starts[i]]);
        tags[i] = hash_names_tag(name);
        names->starts[i + 1] = (uint16_t)(names->starts[i] + 1 + name.len);
    }
    must(names->starts[count] == text.len);
    return names;
}

/* ---- the store ---- */

/* Accounts for a list that enters its pool, with `sign` 1, or leaves it, with -1. */
static void name_list_count(struct hash_names *names, int sign) {
    struct hash_names_store *store = names->pool->store;
    size_t change = (size_t)sign * name_list_bytes(names);
    names->pool->bytes += change; /* I1 */
    store->bytes += change;
    store->list_count += (size_t)sign;
    store->changed_dbs |= UINT64_C(1) << names->pool->db % 64;
}

/* Drops the pool's reference. */
static void name_list_leave_pool(struct hash_names *names) {
    blob_set_stored(blob_of(names), false);
    hash_names_release(names);
}

struct hash_names_store *hash_names_store_new(uint64_t seed, int db_count) {
    struct hash_names_store *store =
        mem_zalloc(sizeof *store + ((size_t)db_count + 1) * sizeof(struct hash_names_pool *));
    store->seed = seed;
    store->db_count = db_count;
    link_init_head(&store->lists);
    return store;
}

void hash_names_store_free(struct hash_names_store *store) {
    if (store == NULL)
        return;
    LINK_POP_EACH (struct hash_names, names, &store->lists, link)
        name_list_leave_pool(names);
    for (int db = 0; db <= store->db_count; db++) {
        if (store->pools[db] != NULL)
            hashtable_deinit(&store->pools[db]->table);
        mem_free(store->pools[db]);
    }
    mem_free(store);
}

struct hash_names_pool *hash_names_store_pool(struct hash_names_store *store, int db) {
    db = MIN_OF(db, store->db_count);
    if (UNLIKELY(store->pools[db] == NULL)) {
        store->pools[db] = mem_alloc(sizeof(struct hash_names_pool));
        *store->pools[db] = (struct hash_names_pool){.store = store, .db = db};
    }
    return store->pools[db];
}

void hash_names_store_swap(struct hash_names_store *store, int a, int b) {
    a = MIN_OF(a, store->db_count);
    b = MIN_OF(b, store->db_count);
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
    return pool != NULL ? pool->bytes : 0;
}

uint64_t hash_names_store_take_changed_dbs(struct hash_names_store *store) {
    uint64_t changed_dbs = store->changed_dbs;
    store->changed_dbs = 0;
    return changed_dbs;
}

bool hash_names_store_sweep(struct hash_names_store *store, size_t count) {
    size_t before = store->list_count;
    for (size_t left = MIN_OF(count, before); left > 0; left--) {
        struct hash_names *names = LINK_POP(struct hash_names, &store->lists, link);
        if (blob_is_shared(blob_of(names))) {
            link_push_back(&store->lists, &names->link);
            continue;
        }
        hashtable_remove(&names->pool->table, &names->node); /* I2 */
        name_list_count(names, -1);
        name_list_leave_pool(names);
    }
    return store->list_count != before;
}

void hash_names_store_trim(struct hash_names_store *store, size_t small_bytes) {
    if (UNLIKELY(store->bytes > MIN_OF(small_bytes, IDLE_BYTES)))
        hash_names_store_sweep(store, SWEEP_PER_LIST);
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

/* Creates a list and adds it to the pool. Returns NULL if there is no room. */
static struct hash_names *pool_add(struct hash_names_pool *pool, struct bytes text, size_t count,
                                   uint64_t hash) {
    struct hash_names_store *store = pool->store;
    hash_names_store_trim(store, IDLE_BYTES);
    /* The list, its tags and offsets, and the allocator's rounding take less than this. */
    if (store->bytes + 8 * HASH_NAMES_TEXT_BYTES_MAX > HASH_NAMES_STORE_BYTES_MAX)
        return NULL;
    struct hash_names *names = name_list_new(text, count, hash);
    if (names == NULL)
        return NULL;
    blob_set_stored(blob_of(names), true);
    hashtable_add(&pool->table, &names->node);
    link_push_back(&store->lists, &names->link);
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
                                          struct bytes key) {
    dcheck(text.len <= HASH_NAMES_TEXT_BYTES_MAX);
    uint64_t hash = keyhash_hash(text, pool->store->seed);
    struct hash_names *names = pool_find(pool, text, hash);
    if (UNLIKELY(names == NULL) && is_repeated(pool->store, hash, key))
        names = pool_add(pool, text, count, hash);
    return names != NULL && try_retain(names) ? names : NULL;
}

struct hash_names *hash_names_pool_adopt(struct hash_names_pool *pool, struct hash_names *names) {
    struct hash_names *own = pool_find(pool, hash_names_text(names), names->node.hash);
    if (own == NULL)
        own = pool_add(pool, hash_names_text(names), names->count, names->node.hash);
    if (own == NULL || own == names || !try_retain(own))
        return names;
    hash_names_release(names);
    return own;
}
