/* link_groups.c: a hash table of list heads, in which the ID of a group is its hash.
 *
 *   I1  No group in the table is empty. */
#include "core/ds/link_groups.h"

#include "core/base/mem.h"

struct group {
    struct hashtable_node node;
    struct link members;
};

void link_groups_deinit(struct link_groups *groups) {
    for (struct hashtable_node *n = hashtable_first(&groups->by_id), *next; n != NULL; n = next) {
        next = hashtable_next(&groups->by_id, n);
        mem_free(CONTAINER_OF(n, struct group, node));
    }
    hashtable_deinit(&groups->by_id);
}

struct link *link_groups_find(const struct link_groups *groups, uint64_t id) {
    struct hashtable_node *node = hashtable_find(&groups->by_id, id);
    return node != NULL ? &CONTAINER_OF(node, struct group, node)->members : NULL;
}

void link_groups_add(struct link_groups *groups, uint64_t id, struct link *member) {
    struct link *head = link_groups_find(groups, id);
    if (head == NULL) {
        struct group *group = mem_alloc(sizeof *group);
        group->node.hash = id;
        hashtable_add(&groups->by_id, &group->node);
        head = &group->members;
        link_init_head(head);
    }
    link_push_back(head, member);
}

void link_groups_remove(struct link_groups *groups, struct link *member) {
    if (!link_is_linked(member))
        return;
    bool is_only_member = member->next == member->prev; /* both are the head */
    struct link *neighbor = member->next;
    link_remove(member);
    if (!is_only_member)
        return;
    struct group *group = CONTAINER_OF(neighbor, struct group, members);
    hashtable_remove(&groups->by_id, &group->node); /* I1 */
    mem_free(group);
}
