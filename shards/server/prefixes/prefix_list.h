/* prefix_list.h: groups of keys by the prefixes that the operator has named. A key belongs to its longest prefix. */
#pragma once

#include "shards/server/prefixes/prefix_groups.h"

enum {
    PREFIX_LIST_MAX = 256,
    PREFIX_LIST_BYTES_MAX = 1024, /* of one prefix */
};

/* Gives a group for each distinct prefix. Copies the array, and borrows the bytes until the groups are freed. */
struct prefix_groups *prefix_list_new(const struct bytes *prefixes, size_t count);
