/* slot_map.c: a bitmap of the slots that have an item, and a dense array for each group of slots.
 *
 * An addition moves the later items of its array. The groups keep that short.
 *
 *   I1  A group's items are in the order of their slots. Its capacity is their number, rounded up to a power of two.
 *   I2  ranks[w] counts the items of the same group that precede word w of `present`. */
#include "core/keyspace/slot_map.h"

#include "core/base/mem.h"

struct slot_map *slot_map_new(size_t item_bytes) {
    struct slot_map *map = mem_zalloc(sizeof *map);
    map->bytes = sizeof *map;
    map->item_bytes = item_bytes;
    return map;
}

void slot_map_free(struct slot_map *map) {
    for (size_t i = 0; map != NULL && i < COUNT_OF(map->groups); i++)
        mem_free(map->groups[i]);
    mem_free(map);
}

/* The number of items of the slot's group, up to and including the slot. */
static inline size_t items_through(const struct slot_map *map, unsigned slot) {
    return map->ranks[slot / 64] +
           (size_t)__builtin_popcountll(map->present.words[slot / 64] << (63 - slot % 64));
}

static inline void *item_of_slot(const struct slot_map *map, unsigned slot) {
    return map->groups[slot / SLOT_MAP_GROUP_SLOTS] + (items_through(map, slot) - 1) * map->item_bytes;
}

void *slot_map_find(const struct slot_map *map, unsigned slot) {
    return slot_set_has(&map->present, slot) ? item_of_slot(map, slot) : NULL;
}

ATTR_NOINLINE static void *add_slot_item(struct slot_map *map, unsigned slot) {
    char **group = &map->groups[slot / SLOT_MAP_GROUP_SLOTS];
    unsigned last = slot | (SLOT_MAP_GROUP_SLOTS - 1);
    size_t count = items_through(map, last), before = items_through(map, slot);
    if ((count & (count - 1)) == 0) { /* I1 */
        size_t capacity = count != 0 ? 2 * count : 1;
        *group = mem_realloc(*group, capacity * map->item_bytes);
        map->bytes += (capacity - count) * map->item_bytes;
    }
    slot_set_add(&map->present, slot);
    for (unsigned word = slot / 64 + 1; word <= last / 64; word++)
        map->ranks[word]++; /* I2 */
    char *item = *group + before * map->item_bytes;
    memmove(item + map->item_bytes, item, (count - before) * map->item_bytes);
    return memset(item, 0, map->item_bytes);
}

void *slot_map_open(struct slot_map *map, unsigned slot) {
    return LIKELY(slot_set_has(&map->present, slot)) ? item_of_slot(map, slot) : add_slot_item(map, slot);
}
