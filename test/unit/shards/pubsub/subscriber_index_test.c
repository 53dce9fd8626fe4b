/* The table of who may listen: it may name a shard too many, never one too few. */
#include "shards/pubsub/subscriber_index.h"

#include <criterion/criterion.h>

Test(interest, names_every_shard_with_listeners) {
    struct subscriber_index interest;
    struct shard_set found;
    subscriber_index_init(&interest, 5);
    cr_expect_eq(subscriber_index_find(&interest, CONN_CHANNELS, 77, &found), 0);
    subscriber_index_add(&interest, CONN_CHANNELS, 77, 1);
    subscriber_index_add(&interest, CONN_CHANNELS, 77, 4);
    cr_expect_eq(subscriber_index_find(&interest, CONN_CHANNELS, 77, &found), 2);
    cr_expect(shard_set_has(&found, 1) && shard_set_has(&found, 4));
    cr_expect_eq(subscriber_index_find(&interest, CONN_SHARD_CHANNELS, 77, &found), 0);
    subscriber_index_remove(&interest, CONN_CHANNELS, 77, 1);
    cr_expect_eq(subscriber_index_find(&interest, CONN_CHANNELS, 77, &found), 1);
    cr_expect(shard_set_has(&found, 4));
    subscriber_index_deinit(&interest);
}

Test(interest, patterns_want_every_channel_but_no_shard_channel) {
    struct subscriber_index interest;
    struct shard_set found;
    subscriber_index_init(&interest, 3);
    subscriber_index_add(&interest, CONN_PATTERNS, 123, 2);
    for (uint64_t hash = 0; hash < 5000; hash += 7) {
        cr_expect_eq(subscriber_index_find(&interest, CONN_CHANNELS, hash, &found), 1);
        cr_expect(shard_set_has(&found, 2));
        cr_expect_eq(subscriber_index_find(&interest, CONN_SHARD_CHANNELS, hash, &found), 0);
    }
    subscriber_index_deinit(&interest);
}
