/* link_groups.h: intrusive lists that are found by a number, such as the connections of each user.
 *
 * An object embeds a struct link, and is in at most one group through it. A group exists only while it has members, so
 * the numbers may be sparse. Every operation takes constant time. The caller owns the objects. A zeroed struct is
 * empty. Not thread-safe. */
#pragma once

#include "core/base/link.h"
#include "core/ds/hashtable.h"

struct link_groups {
    struct hashtable by_id; /* private */
};

/* Frees the groups, but does not touch their members. */
void link_groups_deinit(struct link_groups *groups);

/* Appends `member`, which must not be on a list, to the group `id`. The ID is used as a hash, so different IDs should
 * differ in their low bits. */
void link_groups_add(struct link_groups *groups, uint64_t id, struct link *member);

/* Removes a member from its group. Does nothing if it is not linked. */
void link_groups_remove(struct link_groups *groups, struct link *member);

/* The head of a group's list, oldest member first; NULL if the group has none. Valid until its last one is removed. */
struct link *link_groups_find(const struct link_groups *groups, uint64_t id);
