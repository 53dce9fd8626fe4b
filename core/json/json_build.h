/* json_build.h: makes a document from tokens (json_parse.h), in one pass. If an object repeats a name, the member keeps
 * its first position and gets the last value. Thread: any. */
#pragma once

#include "core/json/json_doc.h"
#include "core/json/json_tree.h"

/* An array or object that is still open. */
struct json_build_level {
    size_t start;    /* offset in `bytes` of the container */
    uint64_t names;  /* a Bloom filter of the object's names so far */
    uint32_t count;  /* the container's items that are still in `bytes` */
    bool needs_tree; /* the container is a tree, or must become one at its end */
};

struct json_build {
    unsigned depth_max; /* the deepest nesting so far; the other fields are private */
    unsigned depth;
    struct buf bytes; /* the open containers, each followed by its items that are not in a tree */
    struct json_pool pool;
    struct json_build_level levels[JSON_DEPTH_MAX + 1];
};

/* `seed` is a secret for the hashes of names. `bytes_hint` is the size of the input. */
void json_build_init(struct json_build *b, uint64_t seed, size_t bytes_hint);

/* Frees everything that json_build_take has not given away. It may be called after any token. */
void json_build_deinit(struct json_build *b);

/* A json_on_token for a struct json_build; it always returns true. The tokens must be well-formed, and nested at most
 * JSON_DEPTH_MAX deep. Their `depth` is not used, and the `text` of a number may be empty. */
bool json_build_add(void *b, const struct json_token *token);

/* After the last token, json_build_value borrows the value, and json_build_take gives it as a document. */
const struct json_value *json_build_value(const struct json_build *b);
struct json_doc json_build_take(struct json_build *b);
