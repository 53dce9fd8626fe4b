/* qlist.h: a quicklist: a long list of strings with fast push and pop at both ends and fast indexing.
 *
 * Each node is a listpack of a few hundred short elements, or one long element (a plain node). Interior nodes may be
 * compressed. struct qlist_limits, fixed at creation, sets the node size.
 *
 * String arguments are copied. Returned views are valid until the list changes. Push and pop are amortised O(1),
 * indexing is O(nodes / 128 + elements per node), and an edit in the middle adds O(node bytes). Not thread-safe. */
#pragma once

#include "core/base/mem.h"
#include "core/ds/qlist_node.h"

struct qlist;

/* Creates an empty list. */
struct qlist *qlist_new(const struct qlist_limits *limits);

/* Frees the list; NULL is allowed. */
void qlist_free(struct qlist *q);

/* Frees nodes until the budget ends. Returns true when done; until then no other operation is allowed. */
bool qlist_free_step(struct qlist *q, struct budget *budget);

/* Returns a deep copy, which the caller owns. */
struct qlist *qlist_dup(const struct qlist *q);

/* Element count, node count and allocated bytes. O(1). */
size_t qlist_count(const struct qlist *q);
size_t qlist_nodes(const struct qlist *q);
size_t qlist_bytes(const struct qlist *q);

/* ---- push and pop ---- */

/* Pushes an element. Returns false, changing nothing, if a long element cannot be allocated. */
bool qlist_push(struct qlist *q, enum qlist_end end, struct bytes value) ATTR_MUST_USE;

/* The first or last element of a list that is not empty. An integer is formatted into `scratch`. */
struct bytes qlist_peek(const struct qlist *q, enum qlist_end end, char scratch[NUM_INT_TEXT_MAX]);

/* Removes one element; the list must not be empty. */
void qlist_pop(struct qlist *q, enum qlist_end end);

/* Takes ownership of a listpack of any size and appends it as one node. An empty one is freed. */
void qlist_append_listpack(struct qlist *q, unsigned char *lp);

/* The listpack that is the whole list, or NULL if the list is not one packed node. */
const unsigned char *qlist_only_listpack(const struct qlist *q);

/* Frees a list that consists of one packed node and returns its listpack, which the caller owns. */
unsigned char *qlist_into_listpack(struct qlist *q);

/* ---- access by index or value ---- */

/* Inserts before `index` (0 .. count). Returns false, changing nothing, when out of memory. */
bool qlist_insert(struct qlist *q, size_t index, struct bytes value) ATTR_MUST_USE;

/* Replaces the element at a valid `index`. Returns false, changing nothing, when out of memory. */
bool qlist_replace(struct qlist *q, size_t index, struct bytes value) ATTR_MUST_USE;

/* Removes `count` elements starting at `index`. The range must be in bounds. */
void qlist_remove(struct qlist *q, size_t index, size_t count);

/* Removes the first `limit` elements, from `end`, that equal `value`; returns how many. */
size_t qlist_remove_equal(struct qlist *q, enum qlist_end end, struct bytes value, size_t limit);

/* ---- iteration ---- */

/* A stack-allocated iterator. The list must not change while it is in use. */
struct qlist_iter {
    const struct qlist *q; /* NULL when iterating over a standalone listpack */
    const struct qlist_span *span;
    uint32_t slot;
    bool is_plain;               /* the node is plain and was not returned yet */
    bool is_backward;            /* towards the head */
    const unsigned char *lp;     /* listpack of the node */
    const unsigned char *at;     /* the next element in `lp`; NULL if this node has none left */
    unsigned char *decompressed; /* owned; decompressed copy of an LZF node */
    struct bytes plain;
};

/* Starts at `index`, which must be in range unless the list is empty. */
void qlist_iter_init(struct qlist_iter *it, const struct qlist *q, size_t index, bool is_backward);

/* Like qlist_iter_init, for a standalone listpack. */
void qlist_iter_init_listpack(struct qlist_iter *it, const unsigned char *lp, size_t index, bool is_backward);

void qlist_iter_deinit(struct qlist_iter *it);

/* The next element; false at the end. An integer is formatted into `scratch`; the value is valid until the next
 * call. */
bool qlist_iter_next(struct qlist_iter *it, char scratch[NUM_INT_TEXT_MAX], struct bytes *value_out);

/* Advances past the next element that equals `value`. Compares at most *left elements, and subtracts the number
 * compared from *left. Returns false if none is equal, which ends the iteration. */
bool qlist_iter_find(struct qlist_iter *it, struct bytes value, size_t *left);

/* A borrowed view of a node's stored bytes, for RDB serialisation. */
struct qlist_raw_node {
    bool is_plain;
    struct bytes data; /* listpack or plain element, possibly compressed */
    size_t lzf_of;     /* uncompressed size if `data` is LZF, otherwise 0 */
};

/* The node with this number (0 .. nodes - 1). O(nodes / 128). */
struct qlist_raw_node qlist_raw_node(const struct qlist *q, size_t number);

/* The list's copy-on-write slot (cow.h). */
struct cow **qlist_cow(struct qlist *q);

/* A position among the nodes; initially zero. */
struct qlist_reader {
    const struct qlist_span *span;
    uint32_t done; /* nodes of `span` that have been read */
};

/* Returns the next node, which must exist. To read a list as it was when it was frozen for a snapshot, pass its `cow`,
 * and as `q` a copy of the struct qlist from that time. Otherwise `cow` is NULL. */
struct qlist_raw_node qlist_reader_next(struct qlist_reader *reader, const struct qlist *q,
                                        const struct cow *cow);

/* ---- validation ---- */

/* Passes blocks to mem_defrag until its budget ends; true when done. Start with *cursor = 0; any value is safe.
 * The caller may move the list itself. */
bool qlist_defrag(struct qlist *q, uint64_t *cursor, struct mem_defrag *defrag);

/* Asserts all invariants. */
void qlist_check(const struct qlist *q);
