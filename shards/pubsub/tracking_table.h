/* tracking_table.h: maps a shard's keys to the clients that have read them.
 *
 * A *reader* is a connection ID and its shard, packed into 64 bits. A key is removed when it is invalidated. As in
 * Redis, the database is ignored.
 *
 * The caller holds the shard's baton. An insertion costs a hash lookup and a binary search. */
#pragma once

#include "core/base/budget.h"
#include "core/base/bytes.h"
#include "core/ds/hashtable.h"

enum { TRACKING_TABLE_SHARD_BITS = 8 };

struct tracked_key {
    struct hashtable_node node;
    uint64_t *readers; /* in ascending order; &first while there is one */
    uint64_t first;
    uint32_t count;
    uint32_t cap;
    uint32_t name_len;
    char name[];
};

struct tracking_table {
    struct hashtable keys;
    uint64_t items; /* readers of all keys together */
    uint64_t name_bytes;
    size_t freed_buckets; /* the progress of tracking_table_deinit_step */
};

/* The approximate memory of the keys and their readers. */
static inline uint64_t tracking_table_bytes(const struct tracking_table *tracked) {
    return tracked->keys.count * sizeof(struct tracked_key) + tracked->items * sizeof(uint64_t) +
           tracked->name_bytes;
}

static inline uint64_t tracking_table_reader(uint64_t conn_id, unsigned shard) {
    return conn_id << TRACKING_TABLE_SHARD_BITS | shard;
}

static inline uint64_t tracking_table_reader_conn(uint64_t reader) {
    return reader >> TRACKING_TABLE_SHARD_BITS;
}

static inline unsigned tracking_table_reader_shard(uint64_t reader) {
    return (unsigned)(reader & ((1U << TRACKING_TABLE_SHARD_BITS) - 1));
}

void tracking_table_init(struct tracking_table *tracked);
void tracking_table_deinit(struct tracking_table *tracked);

/* Does a part of tracking_table_deinit. Returns true if work remains; only these two functions may then be called. */
bool tracking_table_deinit_step(struct tracking_table *tracked, struct budget *budget);

static inline struct bytes tracking_table_name(const struct tracked_key *key) {
    return bytes_of(key->name, key->name_len);
}

/* Returns the key, or NULL if it is not tracked. */
struct tracked_key *tracking_table_find(const struct tracking_table *tracked, struct bytes name,
                                        uint64_t hash);

/* Adds a reader to the key. Copies the name. */
void tracking_table_add(struct tracking_table *tracked, struct bytes name, uint64_t hash, uint64_t reader);

/* Removes and gives the key with its readers, or NULL if it is not tracked. Free it with tracking_table_free_key. */
struct tracked_key *tracking_table_take(struct tracking_table *tracked, struct bytes name, uint64_t hash);

/* Like tracking_table_take, for an arbitrary key that `random` selects. The table must not be empty. */
struct tracked_key *tracking_table_take_any(struct tracking_table *tracked, uint64_t random);

void tracking_table_free_key(struct tracked_key *key);

/* Verifies the invariants; aborts on a violation. */
void tracking_table_check(const struct tracking_table *tracked);
