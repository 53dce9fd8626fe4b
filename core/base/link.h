/* link.h: an intrusive doubly linked list.
 *
 * A struct link is a list node. An object embeds one node for each list that it can be on, and the LINK_ macros get
 * from a node back to its object. The head of a list is a node too, so an empty list points to itself. A node that is
 * on no list has NULL pointers; a zeroed node is therefore ready for use, but a head needs link_init_head. */
#pragma once

#include "core/base/attr.h"

struct link {
    struct link *prev;
    struct link *next;
};

static inline void link_init_head(struct link *head) {
    head->prev = head->next = head;
}

static inline bool link_is_empty(const struct link *head) {
    return head->next == head;
}

static inline bool link_is_linked(const struct link *node) {
    return node->next != NULL;
}

/* The number of nodes on the list. Takes linear time. */
static inline size_t link_count(const struct link *head) {
    size_t count = 0;
    for (const struct link *node = head->next; node != head; node = node->next)
        count++;
    return count;
}

static inline void link_insert_before(struct link *node, struct link *at) {
    dcheck(!link_is_linked(node) && at->prev != NULL);
    node->prev = at->prev;
    node->next = at;
    at->prev->next = node;
    at->prev = node;
}

static inline void link_push_back(struct link *head, struct link *node) {
    link_insert_before(node, head);
}

static inline void link_push_front(struct link *head, struct link *node) {
    link_insert_before(node, head->next);
}

/* Unlinks the node; does nothing if it is not linked. */
static inline void link_remove(struct link *node) {
    if (!link_is_linked(node))
        return;
    node->prev->next = node->next;
    node->next->prev = node->prev;
    node->prev = node->next = NULL;
}

/* Unlinks and returns the first node, or NULL. */
static inline struct link *link_pop_front(struct link *head) {
    if (link_is_empty(head))
        return NULL;
    struct link *node = head->next;
    link_remove(node);
    return node;
}

/* Moves all nodes of `from` to the end of the list. */
static inline void link_move_all(struct link *head, struct link *from) {
    struct link *node;
    while ((node = link_pop_front(from)) != NULL)
        link_push_back(head, node);
}

/* The object that has `node` at `offset`, or NULL if `node` is the head of the list or NULL. */
static inline void *link__object(const struct link *head, struct link *node, size_t offset) {
    return node == head || node == NULL ? NULL : (char *)node - offset;
}

/* The first object of a list, or NULL if it is empty. The objects have the type `type` and are linked by `member`. */
#define LINK_FIRST(type, head, member) ((type *)link__object(head, (head)->next, offsetof(type, member)))

/* The object that follows `object` on its list, or NULL if it is the last. */
#define LINK_NEXT(type, object, head, member)                                                                \
    ((type *)link__object(head, (object)->member.next, offsetof(type, member)))

/* Unlinks and returns the first object of a list, or NULL if it is empty. */
#define LINK_POP(type, head, member)                                                                         \
    ((type *)link__object(NULL, link_pop_front(head), offsetof(type, member)))

/* Loops over a list from front to back, and declares `object` as a pointer to `type`:
 *
 *     LINK_FOR_EACH (struct conn, conn, &shard->conns, in_shard)
 *         total += conn->input.len;
 *
 * The body must not unlink `object` unless it then leaves the loop. It may unlink or append other objects. */
#define LINK_FOR_EACH(type, object, head, member)                                                            \
    for (type *object = LINK_FIRST(type, head, member); object != NULL;                                      \
         object = LINK_NEXT(type, object, head, member))

/* Like LINK_FOR_EACH, but the body may unlink or free `object`. It must not unlink the object that follows. */
#define LINK_FOR_EACH_SAFE(type, object, head, member)                                                       \
    for (type *object = LINK_FIRST(type, head, member), *object##__next;                                     \
         object != NULL && (object##__next = LINK_NEXT(type, object, head, member), true);                   \
         object = object##__next)

/* Unlinks the first object and runs the body, until the list is empty. The body may change the list in any way. */
#define LINK_POP_EACH(type, object, head, member)                                                            \
    for (type * object; (object = LINK_POP(type, head, member)) != NULL;)
