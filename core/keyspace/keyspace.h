/* keyspace.h: the key -> entry hash table of one database on one shard.
 *
 * One large hash table would have to double as it grows, which pauses the shard or needs both tables for a while. A
 * keyspace is made of many small hash tables instead, the *subtables*. Each holds the keys of one hash range, about 500
 * at most, and grows or splits on its own. So there is no rehash pause or memory spike, and the load factor of a
 * growing keyspace stays between 0.8 and 0.92.
 *
 * For example, `GET user:1` hashes the key and reads the hash from its top bit down:
 *
 *     hash:  | prefix: up to 24 bits | subhash: 16 bits | rest |
 *                     |                       |
 *                     v                       v
 *               directory --> subtable --> home bucket --> entry "user:1"
 *               directory.h   subtable.h   bucket.h        core/value/entry.h
 *
 * The bucket is one cache line with nine slots. Each slot has 11 bits of its key's subhash, so the lookup rarely reads
 * an entry of another key. keyspace.c lists the invariants, and keyspace_check asserts them.
 *
 * Terms
 *   hash      keyhash_hash(key, seed); computed once per command and passed in
 *   position  the top 40 bits of a hash; scans run in ascending position order
 *   expiring  has a TTL
 *   due time  the earliest expiry of a key or one of its hash fields
 *
 * The keyspace owns its entries. An entry pointer is valid until the keyspace or the entry changes. Lookups also return
 * expired entries; the caller checks entry_is_expired. Wrap every change to a stored entry in keyspace_edit_begin and
 * keyspace_edit_end, which keep the accounting right. Thread: the owning shard. */
#pragma once

#include "core/base/budget.h"
#include "core/base/link.h"
#include "core/base/rng.h"
#include "core/value/entry.h"

struct lazyfree;
struct keyspace;
struct keyspace_compressor;
struct keyspace_tier;
struct term_index;

enum {
    KEYSPACE_LONG_VALUE_BYTES = 256, /* average entry size from which values are prefetched too */
    KEYSPACE_PLAN_MAX = 32,          /* lookups in one struct keyspace_plan */
};

/* Learns of linked keys (value_link_ops in core/value/value.h). When an entry is put into the keyspace or reindexed,
 * on_link is called for each other key that its value names, on the thread that made the change. */
struct keyspace_link_observer {
    void (*on_link)(void *ctx, struct bytes key, struct bytes other); /* may be NULL */
    void *ctx;
};

/* A sum of Unix times in milliseconds. */
__extension__ typedef __int128 keyspace_time_sum;

enum { KEYSPACE_DB_BITS = 64 };

/* The bit that stands for a database in keyspace_totals.changed_dbs. Databases share the bits. */
static inline uint64_t keyspace_db_bit(int db) {
    return UINT64_C(1) << (unsigned)db % KEYSPACE_DB_BITS;
}

/* What can become of an entry when values can go cold (keyspace_tier.h). */
enum keyspace_class {
    KEYSPACE_PLAIN,        /* little more than a key: a small value, or the stub of one that is not large */
    KEYSPACE_COMPRESSIBLE, /* a value that is compressed before anything else happens to it */
    KEYSPACE_MOVABLE,      /* a value that can move to flash */
    KEYSPACE_FIXED,        /* a value of such a size, whose type keeps it in RAM */
    KEYSPACE_COLD,         /* the stub of a large value; its bytes are those of the cold value */
    KEYSPACE_CLASS_COUNT,
};

struct keyspace_amount {
    size_t count, bytes;
};

/* Key counts summed over several keyspaces. Each keyspace updates the sums as it changes; see keyspace_set_totals. */
struct keyspace_totals {
    size_t count;              /* of keyspace_count */
    size_t expiring;           /* of keyspace_expiring_count */
    size_t stubs;              /* keys whose value is on flash (keyspace_tier.h) */
    size_t flash_bytes;        /* the space that those values take */
    size_t lent_movable_bytes; /* of keyspace_lent.movable_bytes */
    size_t blessed;            /* keys with entry_is_blessed */
    size_t blessed_expiring;   /* blessed keys with a TTL */
    /* Has keyspace_db_bit of each database whose figures have changed. The reader clears it. */
    uint64_t changed_dbs;
    struct link emptied; /* for keyspace_pop_emptied; unused unless it is initialised as a list */
    /* Without a keyspace_tier, only KEYSPACE_COMPRESSIBLE is counted. */
    struct keyspace_amount classes[KEYSPACE_CLASS_COUNT];
};

struct keyspace_options {
    uint64_t hash_seed;
    /* NULL means keyhash_hash. Tests pass a weak function to force collisions. */
    uint64_t (*hash)(struct bytes key, uint64_t seed);
    /* Receives deleted entries and must outlive the keyspace. If NULL, they are freed immediately. */
    struct lazyfree *lazyfree;
    struct keyspace_link_observer links;
    struct keyspace_tier *tier;             /* must outlive the keyspace; NULL without a flash tier */
    struct keyspace_compressor *compressor; /* must outlive the keyspace; may be NULL */
    bool has_slot_index;                    /* enables keyspace_slots.h */
    bool has_slot_bytes;                    /* enables keyspace_slot_bytes */
};

/* Creates an empty keyspace (under 500 bytes without the options for slots). */
struct keyspace *keyspace_new(const struct keyspace_options *options);

/* Frees the keyspace and its entries; NULL is allowed. O(n); see keyspace_clear_step for the incremental way. */
void keyspace_free(struct keyspace *ks);

/* The hash of a key under this table's seed. */
uint64_t keyspace_hash(const struct keyspace *ks, struct bytes key);

/* ---- single keys ---- */

/* The entry of a key, or NULL. Like all functions of this header, it expects `hash` to be keyspace_hash(ks, key). */
struct entry *keyspace_find(const struct keyspace *ks, struct bytes key, uint64_t hash);

/* Inserts e, taking ownership. Returns true if it replaced (and freed) an entry with the same key. */
bool keyspace_put(struct keyspace *ks, uint64_t hash, struct entry *e);

/* Removes a key and returns its entry, which the caller then owns; NULL if not found. */
struct entry *keyspace_take(struct keyspace *ks, struct bytes key, uint64_t hash);

/* What the statistics still count for a key that is out of its table. Zeroed: nothing. */
struct keyspace_loan {
    size_t bytes;
    int64_t expire_ms;
    uint8_t length_bin;
    bool is_counted, is_subexpiring, is_movable;
};

/* Numbers of keys on loan, which keyspace_count and the like leave out. */
struct keyspace_lent {
    uint32_t count, expiring, subexpiring;
    size_t bytes;         /* what these keys took when they were lent */
    size_t movable_bytes; /* the part that can move to flash once it is back */
};

/* Like keyspace_take, for a key that another thread borrows. Until keyspace_end_loan, the key stays in
 * keyspace_deadline_sum and keyspace_length_counts, and the keyspace must not be dropped. */
struct entry *keyspace_lend(struct keyspace *ks, struct bytes key, uint64_t hash,
                            struct keyspace_loan *loan_out);

/* Call once the key has been put back or deleted. `ks` may be NULL if the loan is zeroed. */
void keyspace_end_loan(struct keyspace *ks, const struct keyspace_loan *loan);

/* Counts the loans that have not ended. */
struct keyspace_lent keyspace_count_lent(const struct keyspace *ks);

/* Removes and frees the entry of a key. False if there is none. */
bool keyspace_delete(struct keyspace *ks, struct bytes key, uint64_t hash);

/* ---- prefetching (keyspace_prefetch.c): hints only; callers may deviate from a plan ---- */

/* A batch of upcoming lookups, in order. */
struct keyspace_plan {
    unsigned count;
    uint32_t values; /* bitmask of lookups that access the whole value */
    uint64_t hashes[KEYSPACE_PLAN_MAX];
};

static inline void keyspace_plan_init(struct keyspace_plan *plan) {
    plan->count = 0;
    plan->values = 0;
}

/* Appends a lookup. `touches_value` says that the command will read or write the whole value. */
static inline void keyspace_plan_add(struct keyspace_plan *plan, uint64_t hash, bool touches_value) {
    dcheck(plan->count < KEYSPACE_PLAN_MAX);
    plan->values |= (uint32_t)touches_value << plan->count;
    plan->hashes[plan->count++] = hash;
}

/* Prefetches the buckets and then the entries for a batch. Replaces the previous plan. Does nothing if the keyspace is
 * one of many tiny ones in its totals. */
void keyspace_prefetch_batch(struct keyspace *ks, const struct keyspace_plan *plan);

/* Like keyspace_find, but faster for the next lookup in the plan. */
struct entry *keyspace_find_next(struct keyspace *ks, struct bytes key, uint64_t hash);

/* Like keyspace_find_next, but the lookup stays the next one of the plan. */
const struct entry *keyspace_peek_next(const struct keyspace *ks, struct bytes key, uint64_t hash);

/* The candidate entry for the plan's nth lookup, or NULL. It may belong to another key. */
const struct entry *keyspace_prefetched_entry(const struct keyspace *ks, unsigned nth);

/* Prefetches the home bucket of one hash. */
void keyspace_prefetch(const struct keyspace *ks, uint64_t hash);

/* Runs one prefetch stage for an element lookup in e's value; see value_ops.prefetch. */
void keyspace_prefetch_element(const struct entry *e, struct value_search *search, unsigned stage);

/* Changing an entry that stays in the table:
 *
 *     struct keyspace_edit edit;
 *     keyspace_edit_begin(ks, e, hash, &edit);
 *     e = str_append(e, tail);
 *     keyspace_edit_end(ks, &edit, e);
 *
 * The key must not change, and no other call on the table may come in between. */
struct keyspace_edit {
    const struct entry *before; /* the entry's old address; may dangle, and is never dereferenced */
    uint64_t hash;
    size_t size;           /* entry_size */
    bool is_bare;          /* entry_is_bare */
    unsigned length_bin;   /* entry_length_bin */
    size_t external_bytes; /* entry_external_bytes */
    int64_t expire_ms;
    int64_t field_expire_ms;
    uint8_t packing;
    uint64_t location;                   /* of a value on flash, else 0; not set if is_bare */
    struct entry_compressed_sizes sizes; /* zero unless the entry is compressed; not set if is_bare */
    bool has_field_ttls;                 /* entry_has_field_ttls; not set if is_bare */
    bool is_blessed;                     /* entry_is_blessed; not set if is_bare */
};

void keyspace_edit_begin(struct keyspace *ks, struct entry *e, uint64_t hash, struct keyspace_edit *edit_out);

/* Records the entry's new address, size and expiry. Accesses the table only if the entry moved or an expiry changed.
 * `edit` can then be reused for another change to the same entry. */
void keyspace_edit_end(struct keyspace *ks, struct keyspace_edit *edit, struct entry *now);

/* Call after the terms or the linked keys of a stored entry have changed (value_ops.term and value_ops.links). */
void keyspace_reindex(struct keyspace *ks, const struct entry *e, uint64_t hash);

/* Borrows the index of terms (term_index.h) until the keyspace changes. NULL if no entry has a term. */
const struct term_index *keyspace_terms(const struct keyspace *ks);

/* Presizes an empty keyspace for about `count` entries. Does nothing if it is not empty. `budget` may be NULL. If it
 * ends, the table stays smaller. */
void keyspace_reserve(struct keyspace *ks, size_t count, struct budget *budget);

/* ---- all keys ---- */

size_t keyspace_count(const struct keyspace *ks);
size_t keyspace_expiring_count(const struct keyspace *ks);

/* Number of hashes with field TTLs. */
size_t keyspace_subexpiring_count(const struct keyspace *ks);

/* Writes the number of entries for each entry_length_bin, up to and including ENTRY_LENGTH_NO_BIN. */
void keyspace_length_counts(const struct keyspace *ks, uint32_t *counts_out);

/* The sum of the expiry times of the keys with a TTL. O(1). */
keyspace_time_sum keyspace_deadline_sum(const struct keyspace *ks);

/* Bytes of all entries, and of the table itself with its indexes. */
size_t keyspace_bytes(const struct keyspace *ks);
size_t keyspace_table_bytes(const struct keyspace *ks);

/* The keyspace's own part of its totals, without `changed_dbs` and `emptied`. */
void keyspace_own_totals(const struct keyspace *ks, struct keyspace_totals *totals_out);

/* The database number that expire_schedule_attach has given the keyspace. */
int keyspace_db(const struct keyspace *ks);

/* A uniformly random entry, possibly expired; NULL if the keyspace is empty. */
struct entry *keyspace_random(const struct keyspace *ks, struct rng *rng);

/* A random entry with a TTL, or NULL. Only approximately uniform when such entries are rare. */
struct entry *keyspace_random_expiring(const struct keyspace *ks, struct rng *rng);

#define KEYSPACE_POSITION_BITS 40
#define KEYSPACE_POSITION_END  (UINT64_C(1) << KEYSPACE_POSITION_BITS)

static inline uint64_t keyspace_position(uint64_t hash) {
    return hash >> (64 - KEYSPACE_POSITION_BITS);
}

/* A per-entry scan callback. It must not modify the keyspace or move the entry. */
struct keyspace_visitor {
    void (*visit)(void *ctx, struct entry *e, uint64_t hash);
    void *ctx;
};

/* Visits about `count` entries starting at `position` (fewer if the table is sparse) and returns the next position, or
 * KEYSPACE_POSITION_END. A call visits exactly the entries in [position, result), so a full scan visits each key that
 * is present throughout exactly once, even across resizes. */
uint64_t keyspace_scan(const struct keyspace *ks, uint64_t position, size_t count,
                       struct keyspace_visitor visitor);

/* The first position from `position` on at which a scan may find a blessed key, or KEYSPACE_POSITION_END. Reads no
 * entries. */
uint64_t keyspace_skip_unblessed(const struct keyspace *ks, uint64_t position);

/* Removes and frees entries until the budget ends. Returns true when the table is empty and small again. After the
 * first call, a keyspace with a slot index can only be cleared further or freed. */
bool keyspace_clear_step(struct keyspace *ks, struct budget *budget);

/* The number of entries that keyspace_clear_step has yet to free, including one that is partly freed. */
size_t keyspace_unfreed_count(const struct keyspace *ks);

/* Asserts all invariants. O(n). */
void keyspace_check(const struct keyspace *ks);

/* Replaces keyspace_options.lazyfree, when the keyspace moves to another engine. */
void keyspace_set_lazyfree(struct keyspace *ks, struct lazyfree *lazyfree);

/* Subtracts the keyspace's counts from its previous totals, and adds them to `totals`, which it borrows and keeps up to
 * date. With NULL, the keyspace is part of no totals. */
void keyspace_set_totals(struct keyspace *ks, struct keyspace_totals *totals);

/* Returns the database number (expire_schedule_attach) of a keyspace in `totals` that has become empty and still is, or
 * -1 if there is no other. Amortised O(1). */
int keyspace_pop_emptied(struct keyspace_totals *totals);
