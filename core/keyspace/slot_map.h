/* slot_map.h: an array that is indexed by hash slot, and stores only the items that have been used.
 *
 * A shard has only some of the 16,384 slots. With a plain array on each shard, the memory would grow with the number
 * of shards. A map takes 3 KiB and its items, which are never removed. Not thread-safe. */
#pragma once

#include "core/base/slot_set.h"

enum { SLOT_MAP_GROUP_SLOTS = 1024 };

struct slot_map {
    size_t bytes; /* of the map and its items */
    /* private */
    size_t item_bytes;
    char *groups[KEYHASH_SLOT_COUNT / SLOT_MAP_GROUP_SLOTS];
    uint16_t ranks[KEYHASH_SLOT_COUNT / 64];
    struct slot_set present;
};

struct slot_map *slot_map_new(size_t item_bytes);

/* NULL is allowed. */
void slot_map_free(struct slot_map *map);

/* Borrows the item of a slot until another is added. Returns NULL if it has none. */
void *slot_map_find(const struct slot_map *map, unsigned slot);

/* Like slot_map_find, but adds a zeroed item if there is none. */
void *slot_map_open(struct slot_map *map, unsigned slot);
