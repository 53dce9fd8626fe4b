/* directory.h: maps a hash to its subtable (two-level extendible hashing).
 *
 *     roots, by the upper root_bits bits        table, by the next `bits` bits         subtables
 *     +-------+-------+-----+                   +------+------+-----+------+
 *     | table | table | ... | ----------------> | ref  | ref  | ... | ref  | ------> 1 .. 64 buckets
 *     +-------+-------+-----+                   +------+------+-----+------+
 *                                               | info | info | ... | info |
 *
 * The *depth* of a subtable or table is the length of the hash prefix that all its keys share. A *ref* is one word with
 * a subtable's bucket address, size and depth (subtable_ref). If a subtable's depth is less than the table can resolve,
 * the subtable occupies several identical adjacent refs. The first one, the *leader*, holds its info. A table can
 * occupy several roots in the same way. A lookup follows three pointers, and the first two are usually cached. A resize
 * copies at most one table of 256 refs, or the root array (one root per 80,000 entries or so). */
#pragma once

#include "core/keyspace/subtable.h"

enum {
    DIRECTORY_TABLE_BITS_MAX = 8,
    DIRECTORY_ROOT_BITS_MAX = 16,
    DIRECTORY_DEPTH_MAX = DIRECTORY_TABLE_BITS_MAX + DIRECTORY_ROOT_BITS_MAX,
};

struct directory_table {
    int64_t scan_ms; /* no later than the scan_ms of any subtable in the table */
    uint64_t refs[]; /* 1 << bits refs, followed by as many struct subtable_info */
};

struct directory_root {
    struct directory_table *table;
    uint8_t depth; /* length of the table's hash prefix, in bits */
    uint8_t bits;  /* 1 << bits refs */
};

struct directory {
    struct directory_root *roots; /* 1 << root_bits */
    uint32_t root_bits;
    uint32_t *subtables_at_depth; /* DIRECTORY_DEPTH_MAX + 1 counts; NULL until the first split */
    size_t bytes;                 /* of roots, tables and buckets */
    int64_t scan_ms;              /* no later than the scan_ms of any table */
};

/* An *open* subtable: a copy of its state, with its place in the directory. directory_close writes changes to
 * `subtable` back, and need not be called if there are none. */
struct directory_handle {
    struct subtable subtable;
    uint32_t root;  /* index of the leading root */
    uint32_t first; /* index of the leading ref */
    uint32_t span;  /* number of refs */
};

/* Initialises a directory with one empty subtable, and the bucket pool in `env`. Neither may move afterwards. */
void directory_init(struct directory *d, struct subtable_env *env);

/* Frees everything but the entries. */
void directory_deinit(struct directory *d, struct subtable_env *env);

static inline const struct directory_root *directory_root(const struct directory *d, uint64_t hash) {
    return &d->roots[hash >> 1 >> (63 - d->root_bits)];
}

/* The ref of the subtable that holds `hash`. A lookup needs nothing else from the directory. */
static inline uint64_t directory_ref(const struct directory *d, uint64_t hash) {
    const struct directory_root *r = directory_root(d, hash);
    return r->table->refs[hash << r->depth >> 1 >> (63 - r->bits)];
}

/* Opens the subtable that holds `hash`. Any split or merge invalidates the handle. */
struct directory_handle directory_open(const struct directory *d, uint64_t hash);

/* Writes the subtable's bucket address, count and depth back to the directory. */
void directory_close(struct directory *d, const struct directory_handle *handle);

/* Schedules active expiry of the open subtable for `scan_ms` (Unix milliseconds) at the latest. */
void directory_schedule_expiry(struct directory *d, const struct directory_handle *handle, int64_t scan_ms);

/* Splits the open subtable and invalidates the handle. Returns false at the maximum depth. */
bool directory_split(struct directory *d, const struct directory_handle *handle, struct subtable_env *env);

/* Merges the subtable that holds `hash` with its sibling for as long as both are small, and shrinks tables that hold
 * only one subtable. Invalidates all handles. */
void directory_merge(struct directory *d, uint64_t hash, struct subtable_env *env);

/* The smallest hash after the open subtable; 0 after the last subtable. */
static inline uint64_t directory_next_hash(const struct directory_handle *handle, uint64_t hash) {
    uint32_t depth = handle->subtable.depth;
    if (depth == 0)
        return 0;
    return ((hash >> (64 - depth)) + 1) << (64 - depth);
}

/* The smallest hash after the table of a hash; 0 after the last table. */
static inline uint64_t directory_table_end(const struct directory_root *r, uint64_t hash) {
    if (r->depth == 0)
        return 0;
    return ((hash >> (64 - r->depth)) + 1) << (64 - r->depth);
}

/* Depth of the deepest subtable. */
uint32_t directory_depth(const struct directory *d);

/* Recomputes the scan_ms of the table that holds `hash` from its subtables. */
void directory_refresh_table(struct directory *d, uint64_t hash);

/* Recomputes the directory's scan_ms from its tables. */
void directory_refresh(struct directory *d);

/* Asserts the invariants of the directory and of all its subtables. O(entries). */
void directory_check(const struct directory *d, const struct subtable_env *env);
