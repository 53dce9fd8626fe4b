/* json_path_internal.h: the syntax tree of a path. Private to core/json.
 *
 * Parts refer to each other by their number in json_path.parts. Part 0 is the whole query, so 0 also means none. */
#pragma once

#include "core/json/json_path.h"

enum json_part_kind {
    PART_QUERY,       /* has path segments as children, and each path segment has selectors */
    PART_CHILDREN,    /* a path segment that selects among a value's items */
    PART_DESCENDANTS, /* a path segment that begins with ".." */
    PART_NAME,
    PART_INDEX,
    PART_SLICE,
    PART_WILDCARD,
    PART_FILTER,
    PART_LITERAL,
    PART_LENGTH,
    PART_COUNT,
    PART_VALUE,
    PART_OR, /* from here on, the result is true or false */
    PART_AND,
    PART_NOT,
    PART_EQUAL,
    PART_LESS,
    PART_LESS_EQUAL,
    PART_GREATER,
    PART_GREATER_EQUAL,
    PART_MATCH,
    PART_SEARCH,
};

#define JSON_PART_NO_BOUND INT64_MIN

struct json_part {
    enum json_part_kind kind;
    uint32_t first;                /* the number of the first child, or 0 */
    uint32_t next;                 /* the number of the next sibling, or 0 */
    bool is_absolute, is_singular; /* of a query */
    bool ends_in_tilde;            /* of a name that is not in brackets */
    union {
        struct bytes name;
        struct {
            int64_t start, end, step; /* an index has only `start` */
        };
        size_t offset; /* a byte offset in json_path.literals, or an index in json_path.patterns */
    };
};

/* The regular expression that a PART_MATCH or PART_SEARCH has compiled last. The pattern may come from the document, so
 * it can differ between calls. */
struct json_pattern {
    struct buf text;
    struct regex *regex; /* NULL if the pattern is invalid */
    bool is_set;
};

static inline struct json_part *json_path__part(const struct json_path *path, uint32_t number) {
    return &path->parts.items[number];
}
