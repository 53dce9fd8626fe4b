/* zset.h: the sorted set type: members ordered by score, then name.
 *
 * A small sorted set is a listpack of (name, score) pairs in order. Past the configured limits it becomes a zset index
 * (core/ds/zset_index.h), which OBJECT ENCODING reports as "skiplist".
 *
 * struct zset is a handle: the object and its encoding. Get one with zset_of and, after modifying it, call
 * zset_put_back before using the entry again. The caller deletes an empty sorted set. Names are copied, scores are
 * never NaN and ranks start at 0. Not thread-safe. */
#pragma once

#include "core/base/num.h"
#include "core/ds/listpack.h"
#include "core/ds/zset_index.h"
#include "core/value/entry.h"

enum zset_encoding {
    ZSET_LISTPACK,
    ZSET_INDEX,
};

struct zset {
    void *object; /* a listpack or a struct zset_index, owned */
    enum zset_encoding encoding;
};

/* The limits of the listpack encoding. */
struct zset_limits {
    size_t entries_max; /* zset-max-listpack-entries */
    size_t value_max;   /* zset-max-listpack-value: bytes of a name */
    uint64_t seed;      /* hash seed for the zset index */
};

extern const struct value_ops zset_value_ops;

/* ---- creating ---- */

/* Creates an empty sorted set, choosing the encoding for `count` members of up to `name_bytes` bytes. */
struct zset zset_new(const struct zset_limits *limits, size_t count, size_t name_bytes);

/* Frees the sorted set. */
void zset_free(struct zset *z);

/* Creates an entry that takes ownership of the sorted set. */
struct entry *zset_entry(struct bytes key, const struct zset *z);

/* A handle to the entry's sorted set, which the entry still owns. */
struct zset zset_of(const struct entry *e);
/* Stores the handle in its entry again, because a change may have moved or converted the object. */
void zset_put_back(struct entry *e, const struct zset *z);

/* Converts to a zset index in advance if `count` exceeds the limit. */
void zset_reserve(struct zset *z, const struct zset_limits *limits, size_t count);

/* Allocates a new, empty sorted set's hash table for `count` members, which must not come from untrusted input. */
void zset_expect(const struct zset *z, size_t count);

/* Converts to a listpack if it is within the limits. */
void zset_compact(struct zset *z, const struct zset_limits *limits);

/* ---- reading ---- */

size_t zset_count(const struct zset *z);

/* The result of a lookup, for zset_set and zset_remove. Invalidated by any mutation. */
struct zset_pos {
    bool is_found;
    double score;                /* valid if found */
    struct zset_member *element; /* in a zset index */
    unsigned char *at;           /* in a listpack */
};

/* `finder` is for many lookups in a sorted set that does not change meanwhile. It may be NULL. */
struct zset_pos zset_lookup_with(const struct zset *z, struct bytes name, struct listpack_finder *finder);

static inline struct zset_pos zset_lookup(const struct zset *z, struct bytes name) {
    return zset_lookup_with(z, name, NULL);
}

/* Looks up the nth of several names, and prefetches for those after it (value_prefetch_ahead). */
static inline struct zset_pos zset_lookup_nth(const struct zset *z, struct value_elements names, size_t nth,
                                              struct listpack_finder *finder) {
    value_prefetch_ahead(&zset_value_ops, z->object, (uint8_t)z->encoding, names, nth);
    return zset_lookup_with(z, names.at[nth * names.stride], finder);
}

/* The rank of a name; false if it is not present. */
bool zset_rank(const struct zset *z, struct bytes name, size_t *rank_out, double *score_out);

/* The number of members that sort before the probe (core/ds/rank_tree.h), which is the rank of the first member after
 * the probe. */
size_t zset_find(const struct zset *z, const struct rank_probe *probe);

/* A forward or backward iterator. The sorted set must not change while it is in use. */
struct zset_iter {
    struct bytes name; /* current member; valid until the next step */
    double score;
    /* Private. */
    const struct zset *z;
    const unsigned char *at;
    const unsigned char *score_at; /* of the current member in a listpack */
    struct rank_cursor cursor;
    bool is_backward;
    char scratch[NUM_INT_TEXT_MAX];
};

/* Starts an iteration. The first zset_iter_next returns the member at `rank`. */
void zset_iter_begin(struct zset_iter *w, const struct zset *z, size_t rank, bool is_backward);

/* Advances to the next element; false when there is none. */
bool zset_iter_next(struct zset_iter *w);

/* Like zset_iter_next, but leaves w->score undefined, which saves parsing the score in a listpack. */
bool zset_iter_next_name(struct zset_iter *w);

/* The current score as num_from_double formats it. The result points into `text` or into the sorted set. */
struct bytes zset_iter_score_text(const struct zset_iter *w, char text[NUM_DOUBLE_SHORT_MAX]);

/* `count` consecutive members, starting at the rank `first` and going down if is_backward. All of them must exist. */
struct zset_range {
    size_t first;
    size_t count;
    bool is_backward;
};

/* Gives in *copy_out a new sorted set with the members of the range, encoded as if they were added one by one. Returns
 * false if out of memory. */
bool zset_copy_range(const struct zset *z, const struct zset_limits *limits, struct zset_range range,
                     struct zset *copy_out) ATTR_MUST_USE;

/* A score during ZSCAN. A listpack sets only `text`, and a zset index only `number`. */
struct zset_scanned_score {
    struct bytes text;
    double number;
};

/* ZSCAN: visits about `count` members in unspecified order and returns the next cursor, 0 at the end. Every member
 * present throughout the scan is visited. A listpack is visited in one call. */
struct zset_visitor {
    void (*visit)(void *ctx, struct bytes name, struct zset_scanned_score score);
    void *ctx;
};
uint64_t zset_scan(const struct zset *z, uint64_t cursor, size_t count, struct zset_visitor visitor);

/* ---- modifying ---- */

/* Adds `name` or updates its score. `pos` must be a current zset_lookup result for it. Returns false, leaving the
 * contents unchanged, if a long name cannot be allocated. */
bool zset_set(struct zset *z, const struct zset_limits *limits, const struct zset_pos *pos, struct bytes name,
              double score) ATTR_MUST_USE;

/* Call after zset_set with the score -0, which a listpack stores as 0, to keep the sign. For RDB loading: old Redis
 * versions wrote "-0" into ziplists, and Redis 8.8 preserves it. */
void zset_keep_negative_zero(struct zset *z, struct bytes name);

/* Removes a member found by zset_lookup. */
void zset_remove(struct zset *z, const struct zset_pos *pos);

/* Removes those of the names that are present, and returns their number. */
size_t zset_remove_all(struct zset *z, const struct bytes *names, size_t count);

/* Removes the elements of ranks from .. from + count - 1. */
void zset_remove_range(struct zset *z, size_t from, size_t count);

/* ---- many changes in one pass ----
 *
 * A batch has the result of calling zset_lookup and zset_set for each name, but merges its changes into a listpack at
 * the end. Until then only the batch may use the sorted set, and it borrows the names. It belongs on the stack. */

struct zset_batch { /* private */
    struct zset *z;
    struct listpack_finder *finder; /* NULL: changes are made at once */
    struct zset_change *changes;    /* ordered by offset; has room for a sorted copy too */
    size_t change_count;
    size_t lookups;
    struct listpack_finder room; /* the storage of `finder` */
};

/* Prepares for at most `lookups` names. */
static inline void zset_batch_begin(struct zset_batch *batch, struct zset *z, size_t lookups) {
    batch->z = z;
    batch->finder = z->encoding == ZSET_LISTPACK ? listpack_finder_init(&batch->room, lookups) : NULL;
    batch->changes = NULL;
    batch->change_count = 0;
    batch->lookups = lookups;
}

/* Looks up the nth name as zset_lookup_nth does, and sees the batch's earlier changes. */
struct zset_pos zset_batch_lookup(const struct zset_batch *batch, struct value_elements names, size_t nth);

/* Adds a name or updates its score as zset_set does. `pos` is the result of the last zset_batch_lookup. */
bool zset_batch_set(struct zset_batch *batch, const struct zset_limits *limits, const struct zset_pos *pos,
                    struct bytes name, double score) ATTR_MUST_USE;

/* Completes the changes and releases the batch's memory. */
void zset_batch_end(struct zset_batch *batch);

/* ---- validation ---- */

/* Asserts all invariants. */
void zset_check(const struct zset *z);
