/* json_doc_internal.h: the block of a large document, and the ownership of references. Private to core/json.
 *
 * The invariants I1 to I3 are listed in json_doc.c. */
#pragma once

#include "core/json/json_doc.h"
#include "core/json/json_tree.h"

struct json_large {
    struct json_pool pool;
    uint64_t text_bound; /* at least the length of the document's text (I2) */
    struct json_value root[JSON_REFERENCE_BYTES_MAX];
};

/* Gives a document with a copy of the bytes of `root`, and takes the pool's blocks. The pool must be empty unless
 * `root` is a reference. */
struct json_doc json_doc__adopt(const struct json_pool *pool, const struct json_value *root);

/* Returns `value` itself if it is packed. For a reference, copies what it references into the pool, writes the new
 * reference to `to` and returns that. `to` may be the address of `value`. */
const struct json_value *json_doc__copy(struct json_pool *pool, const struct json_value *value, void *to);

/* Frees what the value references. NULL is allowed. */
void json_doc__release(struct json_pool *pool, const struct json_value *value);

/* Adds an item at the end of a tree, which takes its references. If the name exists, replaces that member's value. */
void json_doc__add(struct json_pool *pool, const struct json_value *tree, const struct json_value *name,
                   const struct json_value *value);
