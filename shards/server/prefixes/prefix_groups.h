/* prefix_groups.h: a division of all possible keys into numbered groups, each with a glob pattern.
 *
 * Every key is in exactly one group. It matches that group's pattern, and may also match less specific ones. Group
 * PREFIX_REST has the keys that are in no other, and no pattern.
 *
 * prefix_list.h makes groups from the operator's prefixes, and prefix_tree.h from a sample. They are immutable, so any
 * number of threads may use them. */
#pragma once

#include "core/base/buf.h"
#include "core/ds/glob.h"

enum {
    PREFIX_REST = 0,
    PREFIX_ANY_DB = -1,
};

struct prefix_groups {
    /* The group of a key, below `count`. */
    unsigned (*find)(const struct prefix_groups *groups, int db, struct bytes key);
    /* Appends the pattern of a group other than PREFIX_REST. Returns its database, or PREFIX_ANY_DB. */
    int (*describe)(const struct prefix_groups *groups, unsigned group, struct buf *pattern);
    void (*free)(struct prefix_groups *groups);
    unsigned count;
    size_t bytes; /* of memory */
};

/* Appends a glob pattern that matches only `text`. */
static inline void prefix_groups_put_literal(struct buf *pattern, struct bytes text) {
    for (size_t i = 0; i < text.len; i++) {
        if (!glob_is_literal(bytes_of(text.ptr + i, 1)))
            buf_put_char(pattern, '\\');
        buf_put_char(pattern, text.ptr[i]);
    }
}
