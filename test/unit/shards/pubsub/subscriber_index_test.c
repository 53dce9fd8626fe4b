/* The subscriber index may report extra shards but never misses one. */
#include "shards/pubsub/subscriber_index.h"

#include <criterion/criterion.h>

Test(subscriber_index, finds_every_shard_with_subscribers) {
    struct subscriber_index index;
    struct shard_set found;
    subscriber_index_init(&index, 5);
    cr_expect_eq(subscriber_index_find(&index, CONN_CHANNELS, 77, &found), 0);
    subscriber_index_add(&index, CONN_CHANNELS, 77, 1);
    subscriber_index_add(&index, CONN_CHANNELS, 77, 4);
    cr_expect_eq(subscriber_index_find(&index, CONN_CHANNELS, 77, &found), 2);
    cr_expect(shard_set_has(&found, 1) && shard_set_has(&found, 4));
    cr_expect_eq(subscriber_index_find(&index, CONN_SHARD_CHANNELS, 77, &found), 0);
    subscriber_index_remove(&index, CONN_CHANNELS, 77, 1);
    cr_expect_eq(subscriber_index_find(&index, CONN_CHANNELS, 77, &found), 1);
    cr_expect(shard_set_has(&found, 4));
    subscriber_index_deinit(&index);
}

Test(subscriber_index, patterns_apply_to_channels_but_not_shard_channels) {
    struct subscriber_index index;
    struct shard_set found;
    subscriber_index_init(&index, 3);
    subscriber_index_add(&index, CONN_PATTERNS, 123, 2);
    for (uint64_t hash = 0; hash < 5000; hash += 7) {
        cr_expect_eq(subscriber_index_find(&index, CONN_CHANNELS, hash, &found), 1);
        cr_expect(shard_set_has(&found, 2));
        cr_expect_eq(subscriber_index_find(&index, CONN_SHARD_CHANNELS, hash, &found), 0);
    }
    subscriber_index_deinit(&index);
}
