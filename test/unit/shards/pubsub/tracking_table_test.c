/* Compares the tracking table with a matrix. */
#include "shards/pubsub/tracking_table.h"

#include "core/base/keyhash.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>

enum { KEYS = 50, READERS = 60 };

static struct bytes name_of(unsigned k, char *scratch) {
    memset(scratch, 'a' + (int)(k % 26), k);
    return bytes_of(scratch, k);
}

Test(tracking_table, readers_are_unique_and_removed_with_their_key) {
    static bool knows[KEYS][READERS];
    struct tracking_table tracked;
    struct rng rng;
    rng_init(&rng, 11);
    tracking_table_init(&tracked);
    for (int step = 0; step < 40000; step++) {
        char scratch[KEYS];
        unsigned k = (unsigned)rng_below(&rng, KEYS);
        struct bytes name = name_of(k, scratch);
        uint64_t hash = keyhash_hash(name, 1);
        if (rng_below(&rng, 50)) {
            unsigned r = (unsigned)rng_below(&rng, READERS);
            tracking_table_add(&tracked, name, hash, tracking_table_reader(r, r % 3));
            knows[k][r] = true;
            continue;
        }
        struct tracked_key *key = tracking_table_take(&tracked, name, hash);
        uint32_t found = 0;
        for (unsigned r = 0; r < READERS; r++) {
            if (!knows[k][r])
                continue;
            cr_assert_eq(tracking_table_reader_conn(key->readers[found]), r);
            cr_assert_eq(tracking_table_reader_shard(key->readers[found]), r % 3);
            found++;
            knows[k][r] = false;
        }
        cr_assert_eq(key ? key->count : 0, found);
        if (key)
            tracking_table_free_key(key);
        tracking_table_check(&tracked);
    }
    while (tracked.keys.count) {
        tracking_table_free_key(tracking_table_take_any(&tracked, rng_next(&rng)));
        tracking_table_check(&tracked);
    }
    tracking_table_deinit(&tracked);
}
