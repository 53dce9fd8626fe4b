/* hash_names.h: lists of field names that small hashes share, and the pools in which a shard finds them.
 *
 * A million hashes with the fields `name`, `email` and `age` need to store these names only once. Each such hash holds
 * its values and a reference to a *name list* (hash_shared.c).
 *
 * Each database has its own *pool* of lists on each shard. A list counts towards the database's memory limit while a
 * hash uses it. The pools of a shard form a *store*, which frees their unused lists.
 *
 * A list has immutable names and is reference-counted: any thread that holds a reference may read, retain and release
 * it, also after its pool is gone. Only the thread that is running a shard may use that shard's store and pools. */
#pragma once

#include "core/base/blob.h"
#include "core/base/budget.h"
#include "core/base/link.h"
#include "core/ds/hashtable.h"

#include <stdatomic.h>

enum {
    HASH_NAMES_COUNT_MIN = 2, /* a reference takes as much room as one name */
    HASH_NAMES_NAME_BYTES_MAX = 255,
    HASH_NAMES_TEXT_BYTES_MAX = 8192,
    HASH_NAMES_POOL_BYTES_MAX = 2 << 20, /* a full pool admits only lists from other pools */
    HASH_NAMES_NO_DB = INT32_MAX,        /* the number of a pool that counts towards no database */
};

struct hash_names_pool;
struct hash_names_store;

/* A name list, which is the data of a blob. After starts[count] come one tag for each name (hash_names_tag), and then
 * the *text*: for each name, one byte with its length and then the name. The counts of gaps come last. */
struct hash_names {
    struct hashtable_node node;   /* node.hash is the hash of the text; only the pool uses the rest */
    struct link link;             /* in the pool's sweep order; only the store uses it */
    struct hash_names_pool *pool; /* valid while a hash uses the list */
    atomic_uint_least64_t refs;   /* see hash_names.c */
    uint32_t bytes;               /* the memory of the list, including its bucket in the pool's table */
    uint16_t count;
    uint16_t starts[]; /* the offset of each name in the text, and the size of the text */
};

/* ---- lists ---- */

/* One byte that depends on the length of a name and on its first and last eight bytes. Names that collide cost one
 * comparison each, as in a linear search. */
static inline uint8_t hash_names_tag(struct bytes name) {
    uint64_t head = 0;
    uint64_t tail = 0;
    if (name.len >= 8) {
        memcpy(&head, name.ptr, 8);
        memcpy(&tail, name.ptr + name.len - 8, 8);
    } else if (name.len >= 4) {
        uint32_t halves[2];
        memcpy(&halves[0], name.ptr, 4);
        memcpy(&halves[1], name.ptr + name.len - 4, 4);
        head = halves[0];
        tail = halves[1];
    } else if (name.len != 0) {
        head = (uint64_t)(uint8_t)name.ptr[0] << 8 | (uint8_t)name.ptr[name.len / 2];
        tail = (uint8_t)name.ptr[name.len - 1];
    }
    uint64_t mixed = head * UINT64_C(0x9e3779b97f4a7c15) + __builtin_bswap64(tail) + name.len;
    return (uint8_t)((mixed ^ mixed >> 32) * UINT64_C(0xd6e8feb86659fd93) >> 56);
}

static inline const unsigned char *hash_names_tags(const struct hash_names *names) {
    return (const unsigned char *)(names->starts + names->count + 1);
}

static inline struct bytes hash_names_text(const struct hash_names *names) {
    return bytes_of(hash_names_tags(names) + names->count, names->starts[names->count]);
}

static inline struct bytes hash_names_get(const struct hash_names *names, size_t index) {
    const char *at = hash_names_text(names).ptr + names->starts[index];
    return bytes_of(at + 1, (uint8_t)at[0]);
}

/* The index of a name, or names->count if the list does not have it. */
size_t hash_names_find(const struct hash_names *names, struct bytes name);

/* True if few hashes use the list. */
bool hash_names_is_rare(const struct hash_names *names);

/* Counts a hash that lacks the name with this index (`change` 1), or no longer does (-1). The hash must hold its
 * reference. */
void hash_names_count_gap(struct hash_names *names, size_t index, int change);

/* False if every hash that uses the list lacks this name. A hash that another thread is just freeing may count as one
 * that has it. */
bool hash_names_is_live(struct hash_names *names, size_t index);

void hash_names_retain(struct hash_names *names);
void hash_names_release(struct hash_names *names);

/* ---- the store ---- */

/* Creates an empty store for the databases below `db_count`. All higher numbers share one more pool. `seed` is secret,
 * and must be the same for all stores that exchange lists. */
struct hash_names_store *hash_names_store_new(uint64_t seed, int db_count);

/* NULL is allowed. Lists that are in use live on until their last release, and no store accounts for them. */
void hash_names_store_free(struct hash_names_store *store);

/* The pool of a database. It is valid until hash_names_store_drop for that database. */
struct hash_names_pool *hash_names_store_pool(struct hash_names_store *store, int db);

/* Gives a database a new pool, for FLUSHDB. The old lists no longer count for it, even before its hashes are freed.
 * They become garbage, so free those hashes before hash_names_store_free_step. */
void hash_names_store_drop(struct hash_names_store *store, int db);

/* Exchanges the pools of two databases, for SWAPDB. If only one has a pool of its own, that is dropped instead. */
void hash_names_store_swap(struct hash_names_store *store, int a, int b);

/* The memory of all lists, used or not. */
size_t hash_names_store_bytes(const struct hash_names_store *store);

/* The memory of those lists in the pool of a database that hashes use. */
size_t hash_names_store_db_bytes(const struct hash_names_store *store, int db);

/* Returns bit `db % 64` for each database whose pool has gained or lost a list since the last call. */
uint64_t hash_names_store_take_changed_dbs(struct hash_names_store *store);

/* Makes garbage of a pool's unused lists, if they are over 1/32 of its memory. The first function does so for
 * each pool that has lists. The second takes O(1), and leaves up to `small_bytes` or 64 KiB, whichever is less. */
void hash_names_store_review(struct hash_names_store *store);
void hash_names_store_review_db(struct hash_names_store *store, int db, size_t small_bytes);

/* True if hash_names_store_free_step has any work, or work on a dropped pool. */
bool hash_names_store_has_garbage(const struct hash_names_store *store);
bool hash_names_store_has_dropped_garbage(const struct hash_names_store *store);

/* Frees garbage until none is left or the budget ends. A list that is in use by then stays. */
void hash_names_store_free_step(struct hash_names_store *store, struct budget *budget);

/* ---- a pool ---- */

/* Notes a hash of `count` fields whose last field is `last`, and returns whether such a hash was noted recently. This
 * test takes O(1). It spares most hashes with unique names the work of collecting the names for
 * hash_names_pool_intern. */
bool hash_names_pool_may_repeat(struct hash_names_pool *pool, size_t count, struct bytes last);

/* Gives a reference to the list with this text of `count` names, for the hash under `key`. Creates the list if another
 * key recently had the same names, or `key` is NULL, and there is room. Otherwise returns NULL. */
struct hash_names *hash_names_pool_intern(struct hash_names_pool *pool, struct bytes text, size_t count,
                                          const struct bytes *key);

/* Takes a reference to a list of another pool, and gives a reference to an equal list. The result is this pool's own
 * list, even if the pool is full. Only when out of memory is it `names` itself. */
struct hash_names *hash_names_pool_adopt(struct hash_names_pool *pool, struct hash_names *names);
