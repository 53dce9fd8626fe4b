/* prefix_list.c: a sorted array, in which each prefix links to the longest other one that it begins with.
 *
 * All prefixes of a key sort at or before it, and are prefixes of the last item that does. So a lookup is a binary
 * search, and then follows the links. */
#include "shards/server/prefixes/prefix_list.h"

#include "core/base/mem.h"

#include <stdlib.h>

struct listed_prefix {
    struct bytes text;
    unsigned shorter; /* a group; PREFIX_REST if there is no shorter prefix */
};

struct prefix_list {
    struct prefix_groups groups;
    struct listed_prefix items[]; /* by group; that of PREFIX_REST is empty */
};

static unsigned list_longest(const struct prefix_list *list, unsigned group, struct bytes key) {
    while (group != PREFIX_REST && !bytes_starts_with(key, list->items[group].text))
        group = list->items[group].shorter;
    return group;
}

static unsigned list_find(const struct prefix_groups *groups, [[maybe_unused]] int db, struct bytes key) {
    const struct prefix_list *list = CONTAINER_OF(groups, const struct prefix_list, groups);
    unsigned low = PREFIX_REST, end = groups->count;
    while (end - low > 1) {
        unsigned middle = (low + end) / 2;
        *(bytes_compare(list->items[middle].text, key) <= 0 ? &low : &end) = middle;
    }
    return list_longest(list, low, key);
}

static int list_describe(const struct prefix_groups *groups, unsigned group, struct buf *pattern) {
    prefix_groups_put_literal(pattern,
                              CONTAINER_OF(groups, const struct prefix_list, groups)->items[group].text);
    buf_put_char(pattern, '*');
    return PREFIX_ANY_DB;
}

static void list_free(struct prefix_groups *groups) {
    mem_free(CONTAINER_OF(groups, struct prefix_list, groups));
}

static int compare_listed(const void *a, const void *b) {
    return bytes_compare(((const struct listed_prefix *)a)->text, ((const struct listed_prefix *)b)->text);
}

struct prefix_groups *prefix_list_new(const struct bytes *prefixes, size_t count) {
    must(count <= PREFIX_LIST_MAX);
    size_t bytes = sizeof(struct prefix_list) + (count + 1) * sizeof(struct listed_prefix);
    struct prefix_list *list = mem_zalloc(bytes);
    list->groups = (struct prefix_groups){list_find, list_describe, list_free, 1, bytes};
    for (size_t i = 0; i < count; i++)
        list->items[i + 1].text = prefixes[i];
    qsort(list->items + 1, count, sizeof list->items[0], compare_listed);
    for (size_t i = 1; i <= count; i++) {
        struct bytes text = list->items[i].text;
        unsigned last = list->groups.count - 1;
        if (last == PREFIX_REST || !bytes_equal(text, list->items[last].text))
            list->items[list->groups.count++] = (struct listed_prefix){text, list_longest(list, last, text)};
    }
    return &list->groups;
}
