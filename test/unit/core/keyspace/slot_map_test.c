/* slot_map_test.c: compares a map with a plain array. */
#include "core/base/rng.h"
#include "core/keyspace/slot_map.h"

#include <criterion/criterion.h>

Test(slot_map, agrees_with_an_array_and_stores_only_the_used_slots) {
    struct rng rng;
    rng_init(&rng, 1);
    for (unsigned stride = 1; stride <= 64; stride *= 8) {
        uint32_t expected[KEYHASH_SLOT_COUNT] = {0};
        struct slot_map *map = slot_map_new(sizeof *expected);
        for (uint32_t i = 1; i < 50000; i++) {
            unsigned slot = (unsigned)rng_below(&rng, KEYHASH_SLOT_COUNT) | (stride - 1);
            *(uint32_t *)slot_map_open(map, slot) += i;
            expected[slot] += i;
        }
        for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++) {
            const uint32_t *item = slot_map_find(map, slot);
            cr_assert(expected[slot] != 0 ? *item == expected[slot] : item == NULL);
        }
        cr_assert_eq(map->bytes, sizeof *map + sizeof expected / stride);
        slot_map_free(map);
    }
}
