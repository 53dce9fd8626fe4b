/* last_writes_test.c: the table keeps every uncommitted write, and its size follows their number. */
#include "core/base/rng.h"
#include "shards/request/commit/last_writes.h"

#include <criterion/criterion.h>

enum { TAGS = 1 << 15 };

Test(last_writes, keeps_uncommitted_writes_while_it_grows_and_shrinks) {
    static uint64_t expected[TAGS];
    struct last_writes table = {0};
    uint64_t committed[2] = {0}, lsn = 1000;
    struct rng rng;
    rng_init(&rng, 1);
    for (unsigned round = 0; round < 20; round++) {
        for (unsigned i = 0; i < (round == 3 ? 8 * TAGS : 100); i++) {
            uint64_t hash = rng_next(&rng);
            lsn += 2;
            last_writes_put(&table, hash, expected[hash % TAGS] = lsn | hash % TAGS % 3 % 2, committed);
        }
        committed[0] = lsn - 21;
        committed[1] = lsn - 101;
        last_writes_trim(&table, committed);
        for (unsigned tag = 0; tag < TAGS; tag++) {
            uint64_t found = last_writes_find(&table, tag);
            cr_assert(found == expected[tag] ||
                      (found == 0 && expected[tag] <= committed[expected[tag] % 2]));
        }
    }
    cr_assert_lt(table.mask, 512);
    last_writes_trim(&table, (uint64_t[]){lsn + 1, lsn + 1});
    cr_assert_null(table.buckets);
}

Test(last_writes, keeps_the_latest_lsn_and_the_highest_uncommitted_level) {
    struct last_writes table = {0};
    last_writes_put(&table, 0, 20, (uint64_t[]){9, 9});
    last_writes_put(&table, TAGS, 11, (uint64_t[]){9, 9});
    cr_assert_eq(last_writes_find(&table, 0), 21);
    last_writes_put(&table, 0, 22, (uint64_t[]){21, 21});
    cr_assert_eq(last_writes_find(&table, 0), 22);
    last_writes_clear(&table);
}
