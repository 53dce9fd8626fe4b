/* list.h: the list type.
 *
 * A short list is a listpack and a longer one a quicklist (core/ds/qlist.h). As in Redis, a list converts to a
 * quicklist before it would exceed list-max-listpack-size, and back when it shrinks to half of that.
 *
 * struct list is a handle: the object and its encoding. Get one with list_of or list_new, modify it, then store it with
 * list_put or list_entry. Do not use the entry in between, because the object may have moved.
 *
 * String arguments are copied. Returned views are valid until the list changes. A function that fails for lack of
 * memory leaves the contents unchanged. Not thread-safe. */
#pragma once

#include "core/ds/qlist.h"
#include "core/value/entry.h"

enum list_encoding { LIST_LISTPACK, LIST_QUICKLIST };

enum list_end { LIST_HEAD, LIST_TAIL };

struct list {
    void *object; /* listpack or struct qlist */
    uint8_t encoding;
};

/* The list-* configuration. */
struct list_rules {
    int max_listpack_size; /* list-max-listpack-size; list.c explains the values */
    int compress_depth;    /* list-compress-depth: uncompressed nodes at each end */
    size_t element_max;    /* longer elements get a plain node; 0: use max_listpack_size */
};

extern const struct value_ops list_value_ops;

/* Creates an empty list. Store it in an entry or free it with list_free. */
struct list list_new(void);
void list_free(struct list *l);

/* A handle to the entry's list. */
static inline struct list list_of(const struct entry *e) {
    return (struct list){entry_object(e), entry_object_encoding(e)};
}

/* Stores the list in the entry, which owns it afterwards. */
static inline void list_put(struct list *l, struct entry *e) {
    entry_set_object(e, l->encoding, l->object);
}

/* Creates an entry that takes ownership of a non-empty list. */
static inline struct entry *list_entry(struct list *l, struct bytes key) {
    return entry_new_object(key, VALUE_LIST, l->encoding, l->object);
}

/* ---- reading ---- */

size_t list_count(const struct list *l);

/* The first or last element of a list that is not empty. An integer is formatted into `scratch`. */
struct bytes list_peek(const struct list *l, enum list_end end, char scratch[NUM_INT_TEXT_MAX]);

/* An iterator that starts at a valid index; see qlist_iter_next. */
struct list_iter {
    struct qlist_iter in;
};

void list_iter_init(struct list_iter *it, const struct list *l, size_t index, bool is_backward);
void list_iter_deinit(struct list_iter *it);

static inline bool list_iter_next(struct list_iter *it, char scratch[NUM_INT_TEXT_MAX],
                                  struct bytes *value_out) {
    return qlist_iter_next(&it->in, scratch, value_out);
}

/* Advances past the next element that equals `value`. qlist_iter_find describes `left` and the result. */
static inline bool list_iter_find(struct list_iter *it, struct bytes value, size_t *left) {
    return qlist_iter_find(&it->in, value, left);
}

/* ---- modifying ---- */

/* Call before adding or replacing elements: converts to a quicklist if `values` would exceed the limits. */
void list_grow(struct list *l, const struct list_rules *rules, const struct bytes *values, size_t count);

/* Call after removing or replacing elements: converts to a listpack at half the limits. */
void list_shrink(struct list *l, const struct list_rules *rules);

/* Pushes an element; call list_grow first. Returns false when out of memory. */
bool list_push(struct list *l, enum list_end end, struct bytes value) ATTR_MUST_USE;

/* Removes one element; there must be one. */
void list_pop(struct list *l, enum list_end end);

/* Inserts before `index` (0 .. count); call list_grow first. Returns false when out of memory. */
bool list_insert(struct list *l, size_t index, struct bytes value) ATTR_MUST_USE;

/* Replaces the element at a valid `index`; call list_grow first. Returns false when out of memory. */
bool list_replace(struct list *l, size_t index, struct bytes value) ATTR_MUST_USE;

/* Removes `count` elements starting at `index`. The range must be in bounds. */
void list_remove(struct list *l, size_t index, size_t count);

/* Removes the first `limit` elements from `end` that equal `value`; returns how many. */
size_t list_remove_equal(struct list *l, enum list_end end, struct bytes value, size_t limit);

/* ---- RDB support ---- */

/* For loading: takes ownership of a valid listpack and appends it as a quicklist node. Call list_compact after the last
 * one. */
void list_append_listpack(struct list *l, const struct list_rules *rules, unsigned char *lp);

/* Chooses the encoding for a list that has been built completely, for example by loading. */
void list_compact(struct list *l, const struct list_rules *rules);

/* For saving: the nodes, 0 .. list_node_count - 1; a listpack is one node. */
size_t list_node_count(const struct list *l);
struct qlist_raw_node list_raw_node(const struct list *l, size_t number);

/* Asserts all invariants. */
void list_check(const struct list *l);
