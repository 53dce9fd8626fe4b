/* lent.h: keys lent by their owning shards to the coordinator of a cross-shard transaction.
 *
 * For `RENAME a b` with the keys on two shards, one thread must see both keys. The *coordinator* is the shard that runs
 * the command (shards/execute/txn/txn_lend.c).
 *
 * Each owner locks its keys and hands their entries to the coordinator, which runs the command against a lent_set
 * instead of a keyspace. key_view.h hides the difference from handlers. Modified entries and effects (one buffer per
 * owner) stay in the set until they are returned to the owners.
 *
 * The set allocates nothing but the text of its effects. Its user takes the entries and those texts out of it. */
#pragma once

#include "core/base/buf.h"
#include "core/ds/hashtable.h"
#include "core/exec/cold_pin.h"
#include "core/exec/exec.h"
#include "core/keyspace/keyspace.h"

/* The order in which a lent key was changed, and read by a client with tracking enabled. The sequence is: perhaps a
 * change, then `cycles` times a read and a change, then perhaps a read. When the key returns, its owner repeats the
 * sequence for WATCH and client tracking. */
struct lent_uses {
    bool is_changed_first;
    uint16_t cycles; /* saturates at UINT16_MAX */
    bool is_read_last;
    bool is_implicit; /* of the last change; see engine_ops.on_changed */
};

static inline void lent_uses_add_change(struct lent_uses *uses, bool is_implicit) {
    uses->is_implicit = is_implicit;
    if (uses->is_read_last && uses->cycles < UINT16_MAX)
        uses->cycles++;
    else if (uses->cycles == 0)
        uses->is_changed_first = true;
    uses->is_read_last = false;
}

struct lent_key {
    struct bytes key; /* borrowed from the transaction */
    uint64_t hash;
    int db;
    unsigned owner;      /* the key's index in lent_set.effects */
    struct entry *entry; /* NULL: absent or deleted */
    /* If `entry` is a stub although needs_value is set, and is_unread is not: why the value could not be read. */
    const struct reply_err *read_error;
    struct cold_pin pin; /* of the stub that was lent */
    struct keyspace_loan loan;
    bool needs_value; /* see cold_needs_values */
    bool is_copy;     /* `entry` is a copy of a cold value, whose stub has stayed in the table */
    bool is_unread;   /* the owner has lent the stub, and left the value to cold_read_lent */
    bool was_expired; /* by its owner's clock, when `entry` was lent */
    struct lent_uses uses;
    bool is_ready;    /* the owner must serve blocked clients once the key is returned */
    bool has_waiters; /* a client is blocked on the key; set only for a request with several commands */
    /* With is_ready: the set's ready_count when the key became so. */
    uint16_t ready_rank;
};

/* A key that has joined a set after its command has begun. */
struct lent_late_key {
    struct hashtable_node node; /* has the key's hash */
    struct lent_key key;
};

/* Effects to append to one owner's AOF segment. */
struct lent_effects {
    struct buf text;
    int db;         /* database last SELECTed in `text`; -1: none */
    uint64_t dirty; /* changes to add to the owner's dirty counter */
};

struct lent_set {
    struct lent_key *keys;
    unsigned key_count;
    /* A hash index, because one EXEC may have 100,000 keys. Each slot is an index into `keys` plus 1, or 0 if it is
     * empty. A small set has no slots. */
    unsigned slot_count;
    uint32_t *slots;
    uint64_t hash_seed;
    const struct hashtable *late_keys; /* of struct lent_late_key, in place of `keys`; may be NULL */
    struct lent_effects *effects;      /* one for each of the owner_count owners */
    unsigned owner_count;
    uint16_t ready_count; /* the keys that have become ready; saturates at UINT16_MAX */
    /* If non-NULL, nothing is lent: this key is looked up locally and all others appear to be missing. A blocking pop
     * on several shards uses this to try one key on its owner. */
    const struct bytes *only_key;
};

struct lent_size {
    unsigned key_count_max;
    unsigned owner_count;
};

/* The memory that a set needs. It is a multiple of 8 bytes. */
size_t lent_set_bytes(struct lent_size size);

/* Initializes an empty set. It borrows `memory`, lent_set_bytes of zeros, for as long as it is used. */
void lent_set_init(struct lent_set *set, struct lent_size size, void *memory, uint64_t hash_seed);

/* Appends a key without an entry, and returns it. Returns NULL if the set has the key already. */
struct lent_key *lent_set_add(struct lent_set *set, int db, struct bytes key, unsigned owner);

/* The lent key with this name and database, or NULL. */
struct lent_key *lent_set_find(struct lent_set *set, int db, struct bytes key);
