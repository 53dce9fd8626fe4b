/* json_doc_internal.h: the block of a large document, and the ownership of references. Private to core/json.
 *
 *   I1  The root of a large document is a reference. A small document has none.
 *   I2  text_bound is the json_write_bound of the root, so that a snapshot can write a length before the text.
 *   I3  The bytes of a long string never change. It only grows into the spare room of its block, which no reader or
 *       journal looks at, because the length is in the reference. */
#pragma once

#include "core/json/json_doc.h"
#include "core/json/json_tree.h"

struct json_large {
    struct json_pool pool;
    uint64_t text_bound;
    struct json_value root[JSON_REFERENCE_BYTES_MAX];
};

/* Gives a document that takes `root` and the blocks of the pool, which has none unless that is a reference. */
struct json_doc json_doc__adopt(const struct json_pool *pool, const struct json_value *root);

/* Returns `value`, unless it is a reference. Then copies what it references into the pool, and returns the new
 * reference, which is written to `to`. That may be `value` itself. */
const struct json_value *json_doc__copy(struct json_pool *pool, const struct json_value *value, void *to);

/* Frees what the value references. NULL is allowed. */
void json_doc__release(struct json_pool *pool, const struct json_value *value);

/* Adds an item at the end of a tree, which takes its references. If the name exists, replaces that member's value. */
void json_doc__add(struct json_pool *pool, const struct json_value *tree, const struct json_value *name,
                   const struct json_value *value);
