/* hash.h: the hash type, with per-field TTLs.
 *
 * A small hash is a listpack of field-value pairs; one with many or long fields is a packed table. Setting the first
 * TTL switches to the TTL variant of the encoding. That listpack ("listpackex") holds (field, value, expiry or 0)
 * triples sorted by expiry, persistent fields last, as in Redis. These conversions are never reversed.
 *
 * Small hashes without TTLs that have the same field names in the same order share them (hash_names.h). Such a hash
 * behaves exactly like its listpack, and reports that encoding. Commands with several fields use hash_batch.h.
 *
 * A set with member TTLs is stored as a hash with TTLs whose values are all empty (set.h). The functions here and in
 * hash_batch.h therefore also accept its entry.
 *
 * Functions modify the entry's object and never move the entry. For an entry in a keyspace, use key_open_write or
 * key_swap as for any value. They never read a clock: an expired field stays visible until it is removed. The caller
 * deletes an empty hash.
 *
 * String arguments are copied and must not point into the same hash. Views in a struct hash_item are valid until the
 * hash changes or the item is reused. Times are Unix milliseconds. Only allocating a long string can fail, which leaves
 * the contents unchanged. Only the entry's thread may call these functions. */
#pragma once

#include "core/base/buf.h"
#include "core/base/num.h"
#include "core/base/rng.h"
#include "core/value/entry.h"

#define HASH_EXPIRE_MS_MAX INT64_C(0xffffffffffff) /* the latest time that a field can have, as in Redis */
#define HASH_NO_EXPIRE     ENTRY_NO_EXPIRE
#define HASH_KEEP_EXPIRE   INT64_C(-2) /* hash_put: keep the current expiry */

enum hash_encoding {
    HASH_LISTPACK,
    HASH_TABLE,
    HASH_SHARED, /* values only; the field names are shared (hash_shared.c) */
    HASH_LISTPACK_TTL = HASH_LISTPACK | VALUE_ENCODING_TTL,
    HASH_TABLE_TTL = HASH_TABLE | VALUE_ENCODING_TTL,
};

struct hash_names_pool;

/* The listpack size limits, the seed to use after conversion to a table, and where to find shared names. */
struct hash_limits {
    size_t fields_max;       /* hash-max-listpack-entries */
    size_t string_bytes_max; /* hash-max-listpack-value: bytes of a field or a value */
    uint64_t seed;           /* secret; should differ between hashes */
    struct hash_names_pool
        *pool; /* the database's, on the running shard; if NULL, new names are not shared */
};

/* One field with its value. If either is stored as an integer, its view points into the item's own scratch space. */
struct hash_item {
    struct bytes field;
    struct bytes value;
    int64_t expire_ms; /* or HASH_NO_EXPIRE */
    char field_scratch[NUM_INT_TEXT_MAX];
    char value_scratch[NUM_INT_TEXT_MAX];
};

enum hash_result {
    HASH_ADDED,     /* the field is new */
    HASH_REPLACED,  /* an existing field was overwritten */
    HASH_NO_MEMORY, /* nothing changed */
};

extern const struct value_ops hash_value_ops;

/* ---- creating ---- */

/* Creates an entry with an empty hash. */
struct entry *hash_new_entry(struct bytes key);

/* Converts to a table in advance if `fields` exceeds limits->fields_max. */
void hash_reserve(struct entry *e, const struct hash_limits *limits, size_t fields);

/* Call for an entry of any type that arrives from another shard or database. A hash with shared names switches to
 * the equal name list of `pool` where possible. The entry's size does not change. `pool` may be NULL. */
void hash_adopt(struct entry *e, struct hash_names_pool *pool);

/* Like hash_adopt, for an entry that is about to be stored. A listpack that was built without a pool may also become a
 * shared hash. */
void hash_share(struct entry *e, struct hash_names_pool *pool);

/* A *name mark* makes a load share the names of a hash as the saved server did. It has, for each name of the hash's
 * list, the byte 0 if the hash has that field, and otherwise the byte 1, a length byte and the name. Trailing bytes 0
 * are left out. So is a name that all hashes of the list have lost. If the list would get too short, that name is
 * empty instead.
 *
 * A hash needs one if it has lost fields. With `is_exact`, so does one whose list is rare, because a load would not
 * share the first hashes of each list. */
bool hash_needs_name_mark(const struct entry *e, bool is_exact);
void hash_put_name_mark(const struct entry *e, struct buf *out);

/* Like hash_share, for an entry of any type that was saved with a name mark. A wrong mark changes nothing. */
void hash_share_by_mark(struct entry *e, struct hash_names_pool *pool, struct bytes mark);

/* ---- reading ---- */

size_t hash_count(const struct entry *e);

/* Looks up `field`. If found, fills *item_out and returns true. */
bool hash_find(const struct entry *e, struct bytes field, struct hash_item *item_out);

static inline bool hash_is_table(const struct entry *e) {
    return (entry_object_encoding(e) & ~VALUE_ENCODING_TTL) == HASH_TABLE;
}

/* Returns the listpack of a hash that is not a table, for serialisation: pairs, or triples if the hash has TTLs. For a
 * shared hash the listpack is built in *copy_out, which the caller frees with mem_free. For any other hash, *copy_out
 * is NULL and the result is borrowed. */
const unsigned char *hash_listpack(const struct entry *e, unsigned char **copy_out);

/* listpack_has_ambiguous for a hash that is not a table. */
bool hash_has_ambiguous(const struct entry *e);

/* True if the hash uses a TTL encoding, even if no field has a TTL any more. */
static inline bool hash_has_ttls(const struct entry *e) {
    return entry_has_field_ttls(e);
}

/* ---- modifying ---- */

/* Sets a field. `expire_ms` is the field's new expiry, HASH_NO_EXPIRE or HASH_KEEP_EXPIRE. */
enum hash_result hash_put(struct entry *e, const struct hash_limits *limits, struct bytes field,
                          struct bytes value, int64_t expire_ms) ATTR_MUST_USE;

/* Switches to the TTL variant of the encoding. */
void hash_enable_ttls(struct entry *e);

/* The size of the names that the hash shares with other hashes, or 0. The hash would grow by about this much in
 * hash_enable_ttls, which gives it a private copy of the names. */
size_t hash_shared_name_bytes(const struct entry *e);

/* Removes a field, and returns false if there is none. `pool` is as in struct hash_limits. */
bool hash_remove(struct entry *e, struct hash_names_pool *pool, struct bytes field);

struct hash_visitor {
    void (*visit)(void *ctx, const struct hash_item *item); /* must not change the hash */
    void *ctx;
};

/* Removes up to about `max` fields with expiry <= now_ms, calling the visitor before each removal. Returns true if no
 * expired field remains. */
bool hash_remove_expired(struct entry *e, int64_t now_ms, size_t max, struct hash_visitor visitor);

/* ---- iteration ---- */

/* Iterates over all fields. The hash must not change meanwhile.
 *     struct hash_iter iter = hash_iter_begin(e);
 *     while (hash_iter_next(&iter, &item)) ... */
struct hash_iter {
    const struct entry *entry;
    const unsigned char *pos; /* listpack: the next field; shared: the next value */
    size_t node;              /* table: the node of the item seen last; shared: the index of the next name */
    uint32_t slot;            /* table: the slot of the item seen last */
};

struct hash_iter hash_iter_begin(const struct entry *e);
bool hash_iter_next(struct hash_iter *iter, struct hash_item *item_out);

/* HSCAN: visits about `count` fields and returns the next cursor, 0 at the end. Start with 0. A field present
 * throughout the scan is visited at least once. A listpack is visited in one call. */
uint64_t hash_scan(const struct entry *e, uint64_t cursor, size_t count, struct hash_visitor visitor);

/* Visits `count` uniformly random fields, with replacement. The hash must not be empty. */
void hash_sample(const struct entry *e, size_t count, struct rng *rng, struct hash_visitor visitor);

/* Visits `count` distinct random fields in unspecified order. Requires count <= hash_count. */
void hash_sample_distinct(const struct entry *e, size_t count, struct rng *rng, struct hash_visitor visitor);

/* Asserts all invariants. */
void hash_check(const struct entry *e);
