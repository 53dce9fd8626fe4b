/* tracking_table.h: who has read which key, as the key's owner remembers it for client-side caching.
 *
 * A *reader* is a connection's number together with the shard it lives on, in one word. A key's readers are told once
 * that it has changed and are then forgotten. Names are remembered without their database, as Redis does.
 *
 * Owner: whoever acts as the shard. Cost: a search in a table, and one among the key's readers, by halves. */
#pragma once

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
    size_t bytes;
};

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

static inline struct bytes tracking_table_name(const struct tracked_key *key) {
    return bytes_of(key->name, key->name_len);
}

/* Remembers that the reader knows the key; copies the name. */
void tracking_table_add(struct tracking_table *tracked, struct bytes name, uint64_t hash, uint64_t reader);

/* Gives the key with its readers, to be freed by tracking_table_free_key, and forgets it; NULL: nobody knows it. */
struct tracked_key *tracking_table_take(struct tracking_table *tracked, struct bytes name, uint64_t hash);

/* The same for some key, chosen by `random`; there must be one. */
struct tracked_key *tracking_table_take_any(struct tracking_table *tracked, uint64_t random);

void tracking_table_free_key(struct tracked_key *key);

/* Verifies order and counts; must() on damage. */
void tracking_table_check(const struct tracking_table *tracked);
