/* packed_table.h: a compact hash table of small items; the "hashtable" encoding of sets and hashes.
 *
 * An item is a unique field with an optional value and an optional expiry (Unix milliseconds). About a dozen items
 * share one allocation, a node. Only items longer than PACKED_INLINE_MAX ("long items") are allocated separately. The
 * table resizes one node at a time, so there is no rehash pause. A 16-byte field costs about 23 bytes.
 *
 * The table never reads a clock. An expired item stays visible until packed_table_expire_step or the caller removes it.
 *
 * Any mutation invalidates every struct packed_at and packed_item, unless the function says that it updates one.
 *
 * Fields and values are limited to 2^32-1 bytes. Find, add, update and remove are O(1) and touch two or three cache
 * lines besides the directory. Only allocating a long item can fail, which leaves the table unchanged. Not thread-safe,
 * but may be handed to another thread. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "core/ds/cow.h"

enum {
    PACKED_INLINE_MAX = 120, /* longest field + value that is stored inside a node */
};

/* Expiry of an item without a TTL; sorts after all real times. */
#define PACKED_NO_EXPIRE INT64_MAX

struct packed_table;

/* An item's position. Invalidated by any mutation. */
struct packed_at {
    size_t node;
    uint32_t slot;
};

/* A decoded item. The views point into the table. */
struct packed_item {
    struct bytes field;
    struct bytes value; /* empty in a table without values */
    int64_t expire_ms;  /* or PACKED_NO_EXPIRE */
};

enum packed_result {
    PACKED_ADDED,     /* the item is new */
    PACKED_PRESENT,   /* the field exists and was left unchanged */
    PACKED_NO_MEMORY, /* no memory for a long item; nothing changed */
};

/* A per-item callback. It must not modify the table. */
struct packed_visitor {
    void (*visit)(const struct packed_item *item, void *ctx);
    void *ctx;
};

/* ---- creating and freeing ---- */

/* Creates an empty table. `seed` is secret and should differ between tables: copying in scan order to a table with the
 * same seed is the worst-case insertion order. */
struct packed_table *packed_table_new(bool has_values, uint64_t seed);

/* Frees the table; NULL is allowed. */
void packed_table_free(struct packed_table *t);

/* Frees allocations until the budget ends. Returns true when done; until then no other operation is allowed. */
bool packed_table_free_step(struct packed_table *t, struct budget *budget);

/* Returns a deep copy, same seed. */
struct packed_table *packed_table_dup(const struct packed_table *t);

/* ---- size ---- */

size_t packed_table_count(const struct packed_table *t);

/* Allocated bytes; O(1). */
size_t packed_table_bytes(const struct packed_table *t);

/* Number of allocations; O(1). */
size_t packed_table_free_effort(const struct packed_table *t);

/* A table iterates and scans exactly like another if it has the same seed, gets that table's items in the order of
 * iteration, and then grows to the same number of nodes. packed_table_grow_to stops at the lowest valid load. */
uint64_t packed_table_seed(const struct packed_table *t);
size_t packed_table_node_count(const struct packed_table *t);
void packed_table_grow_to(struct packed_table *t, size_t node_count);

/* ---- single items ---- */

/* Looks up `field`. If found, returns true and its position. */
bool packed_table_find(const struct packed_table *t, struct bytes field, struct packed_at *at_out);

/* Prefetches for a lookup of `field`: stage 0 the directory slot, 1 the node, 2 the item. Run each stage over a batch
 * of lookups so that their cache misses overlap. Stage 0 sets *hash for the later stages. */
void packed_table_prefetch(const struct packed_table *t, struct bytes field, unsigned stage, uint64_t *hash);

/* Prefetches every item. For a small table of which a command visits a good part, this is cheaper than hashing. */
void packed_table_prefetch_all(const struct packed_table *t);

/* The item at a position. */
struct packed_item packed_table_get(const struct packed_table *t, struct packed_at at);

/* Adds an item without an expiry unless the field exists. Copies the field and, if the table has values, the value.
 * *at_out is the position of the new or existing item; it is not written on PACKED_NO_MEMORY. */
enum packed_result packed_table_add(struct packed_table *t, struct bytes field, struct bytes value,
                                    struct packed_at *at_out) ATTR_MUST_USE;

/* Replaces the value, keeps the expiry and updates *at. `value` must not point into the table. Returns false, changing
 * nothing, when out of memory. */
bool packed_table_set_value(struct packed_table *t, struct packed_at *at, struct bytes value) ATTR_MUST_USE;

/* Sets the expiry (PACKED_NO_EXPIRE clears it) and updates *at. */
void packed_table_set_expire(struct packed_table *t, struct packed_at *at, int64_t expire_ms);

/* Removes the item. */
void packed_table_remove(struct packed_table *t, struct packed_at at);

/* Removes the item with this field; false if there is none. */
bool packed_table_remove_field(struct packed_table *t, struct bytes field);

/* ---- iteration and sampling ---- */

/* A uniformly random item. The table must not be empty. */
struct packed_at packed_table_random(const struct packed_table *t, struct rng *rng);

/* Advances *at to the next item; start with PACKED_AT_START. Returns false at the end. Do not modify the table while
 * iterating. Unlike scan order, this order is efficient for copying to another table. */
#define PACKED_AT_START ((struct packed_at){0, UINT32_MAX})
bool packed_table_next(const struct packed_table *t, struct packed_at *at);

/* One SCAN step: visits one node (about a dozen items, possibly none) and returns the next cursor, 0 at the end. Start
 * with 0; any cursor is safe. An item present throughout the scan is visited at least once. */
uint64_t packed_table_scan(const struct packed_table *t, uint64_t cursor, struct packed_visitor visitor);

/* Passes blocks to mem_defrag until its budget ends; true when done. Start with *cursor = 0; any value is safe.
 * The caller may move the table itself. */
bool packed_table_defrag(struct packed_table *t, uint64_t *cursor, struct mem_defrag *defrag);

/* ---- snapshots ---- */

/* The table's copy-on-write slot (cow.h). */
struct cow **packed_table_cow(struct packed_table *t);

/* Reads a table as it was when it was frozen for a snapshot (cow.h), in the order of packed_table_next. Make a new
 * reader after each cow_lock, with the same `at`. */
struct packed_reader {
    const struct packed_table *table; /* a copy of the struct packed_table from when it was frozen */
    const struct cow *cow;
    struct packed_at *at;           /* the next item; initially zero */
    const struct packed_node *node; /* private; initially NULL */
};

/* Reads one item and advances; false at the end. */
bool packed_reader_next(struct packed_reader *reader, struct packed_item *item_out);

/* ---- expiry ---- */

/* Number of items with an expiry. */
size_t packed_table_expiring(const struct packed_table *t);

/* A lower bound on the earliest expiry, or PACKED_NO_EXPIRE. packed_table_expire_step tightens it. O(1). */
int64_t packed_table_expire_hint(const struct packed_table *t);

/* Removes up to about `items_max` items with expiry <= now_ms, calling the visitor before each removal. Returns true if
 * no expired item remains. Scans only the chunks (a few hundred items each) that may contain one. */
bool packed_table_expire_step(struct packed_table *t, int64_t now_ms, size_t items_max,
                              struct packed_visitor visitor);

/* ---- validation ---- */

/* Asserts all invariants. O(n). */
void packed_table_check(const struct packed_table *t);
