/* lent.h: keys lent by their owning shards to the coordinator of a cross-shard transaction.
 *
 * For `RENAME a b` with the keys on two shards, one thread must see both keys. The *coordinator* is the shard that runs
 * the command (shards/txn/txn_lend.c).
 *
 * Each owner locks its keys and hands their entries to the coordinator, which runs the command against a lent_set
 * instead of a keyspace. key_view.h hides the difference from handlers. Modified entries and effects (one buffer per
 * owner) stay in the set until they are returned to the owners.
 *
 * The coordinator owns the set and the entries in it. lent_set_deinit frees any entry that was not returned. */
#pragma once

#include "core/base/buf.h"
#include "core/exec/exec.h"

/* The order in which a lent key was changed, and read by a client with tracking enabled. The sequence is: perhaps a
 * change, then `cycles` times a read and a change, then perhaps a read. When the key returns, its owner repeats the
 * sequence for WATCH and client tracking. */
struct lent_uses {
    bool is_changed_first;
    uint16_t cycles; /* saturates at UINT16_MAX */
    bool is_read_last;
};

static inline void lent_uses_add_change(struct lent_uses *uses) {
    if (uses->is_read_last && uses->cycles < UINT16_MAX)
        uses->cycles++;
    else if (uses->cycles == 0)
        uses->is_changed_first = true;
    uses->is_read_last = false;
}

struct lent_key {
    struct bytes key; /* borrowed from the transaction's arguments */
    uint64_t hash;
    int db;
    unsigned owner;      /* the key's index in lent_set.effects */
    struct entry *entry; /* NULL: absent or deleted */
    struct lent_uses uses;
    bool is_ready; /* the owner must serve blocked clients once the key is returned */
};

/* Effects to append to one owner's AOF segment. */
struct lent_effects {
    struct buf text;
    int db;         /* database last SELECTed in `text`; -1: none */
    uint64_t dirty; /* changes to add to the owner's dirty counter */
};

/* Hash index over an array of lent keys. One EXEC may have 100,000 of them. */
struct lent_index {
    uint32_t *slots; /* array index + 1, or 0 if empty; NULL for small arrays (linear search) */
    unsigned slot_count;
};

/* Initializes an empty index with a fixed capacity. */
void lent_index_init(struct lent_index *index, unsigned key_count_max);
void lent_index_deinit(struct lent_index *index);

/* Adds keys[at], which must be initialized, to the index. */
void lent_index_add(struct lent_index *index, const struct lent_key *keys, unsigned at);

/* Returns the key's index in keys[0..count), or `count` if it is not found. */
unsigned lent_index_find(const struct lent_index *index, const struct lent_key *keys, unsigned count, int db,
                         struct bytes key, uint64_t hash);

struct lent_set {
    struct lent_key *keys;
    unsigned key_count;
    struct lent_index index;
    uint64_t hash_seed;
    struct lent_effects *effects; /* one for each of the owner_count owners */
    unsigned owner_count;
    /* If non-NULL, nothing is lent: this key is looked up locally and all others appear to be missing. A blocking pop
     * on several shards uses this to try one key on its owner. */
    const struct bytes *only_key;
};

/* Allocates the set. The caller fills in set->keys and calls lent_index_add for each key. */
void lent_set_init(struct lent_set *set, unsigned key_count, unsigned owner_count, uint64_t hash_seed);
void lent_set_deinit(struct lent_set *set);

/* The lent key with this name and database, or NULL. */
struct lent_key *lent_set_find(struct lent_set *set, int db, struct bytes key);
