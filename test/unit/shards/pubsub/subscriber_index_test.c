/* The subscriber index may report extra shards, rarely, but never misses one. */
#include "shards/pubsub/subscriber_index.h"

#include "core/base/rng.h"
#include "core/ds/glob.h"

#include <criterion/criterion.h>
#include <stdio.h>

static struct subscriber_index table;
static struct shard_set found;

static unsigned find(enum topic_kind kind, const char *name) {
    return subscriber_index_find(&table, kind, bytes_cstr(name), &found);
}

Test(subscriber_index, finds_every_shard_with_subscribers) {
    static const unsigned shard_counts[] = {2, 5, 64, 65, 192, 256};
    for (size_t i = 0; i < COUNT_OF(shard_counts); i++) {
        unsigned last = shard_counts[i] - 1;
        subscriber_index_init(&table, shard_counts[i], 7);
        cr_expect_eq(find(TOPIC_CHANNELS, "a"), 0);
        subscriber_index_add(&table, TOPIC_CHANNELS, BYTES_LIT("a"), 0);
        subscriber_index_add(&table, TOPIC_CHANNELS, BYTES_LIT("a"), last);
        subscriber_index_add(&table, TOPIC_CHANNELS, BYTES_LIT("a"), last);
        cr_expect(find(TOPIC_CHANNELS, "a") == 2 && shard_set_has(&found, 0) && shard_set_has(&found, last));
        cr_expect_eq(find(TOPIC_SHARD_CHANNELS, "a") + find(TOPIC_PREFIXES, "a"), 0);
        subscriber_index_remove(&table, TOPIC_CHANNELS, BYTES_LIT("a"), 0);
        subscriber_index_remove(&table, TOPIC_CHANNELS, BYTES_LIT("a"), last);
        cr_expect(find(TOPIC_CHANNELS, "a") == 1 && shard_set_has(&found, last));
        subscriber_index_deinit(&table);
    }
}

Test(subscriber_index, a_pattern_applies_to_the_channels_with_its_prefix) {
    subscriber_index_init(&table, 3, 7);
    subscriber_index_add(&table, TOPIC_PATTERNS, BYTES_LIT("news.*.de"), 2);
    cr_expect(find(TOPIC_CHANNELS, "news.sport") == 1 && shard_set_has(&found, 2));
    cr_expect_eq(find(TOPIC_CHANNELS, "news") + find(TOPIC_CHANNELS, "jobs.done"), 0);
    cr_expect_eq(find(TOPIC_SHARD_CHANNELS, "news.sport"), 0);
    subscriber_index_add(&table, TOPIC_PATTERNS, BYTES_LIT("*"), 1);
    cr_expect(find(TOPIC_CHANNELS, "jobs.done") == 1 && shard_set_has(&found, 1));
    subscriber_index_deinit(&table);
}

/* Starts with up to 60 equal bytes, to pass the longest indexed prefix. */
static struct bytes random_text(struct rng *rng, char *text, size_t common, const char *alphabet) {
    size_t len = common + rng_below(rng, 5);
    memset(text, 'a', common);
    for (size_t i = common; i < len; i++)
        text[i] = alphabet[rng_below(rng, strlen(alphabet))];
    return bytes_of(text, len);
}

Test(subscriber_index, no_matching_pattern_is_missed) {
    struct rng rng;
    char pattern_text[64], channel_text[64];
    unsigned matches = 0;
    rng_init(&rng, 1);
    subscriber_index_init(&table, 2, 7);
    for (int i = 0; i < 20000; i++) {
        size_t common = i % 2 ? 0 : rng_below(&rng, 60);
        struct bytes pattern = random_text(&rng, pattern_text, common, "aab**?[]\\");
        struct bytes channel = random_text(&rng, channel_text, common, "aab*]");
        if (!glob_match(pattern, channel, GLOB_CASE))
            continue;
        matches++;
        subscriber_index_add(&table, TOPIC_PATTERNS, pattern, 1);
        cr_assert_eq(subscriber_index_find(&table, TOPIC_CHANNELS, channel, &found), 1);
        subscriber_index_remove(&table, TOPIC_PATTERNS, pattern, 1);
    }
    cr_expect_gt(matches, 1000);
    subscriber_index_deinit(&table);
}

Test(subscriber_index, many_channels_do_not_fill_it) {
    enum { CHANNELS = 64000 };
    char name[32];
    unsigned total = 0;
    subscriber_index_init(&table, 64, 7);
    for (unsigned i = 0; i < CHANNELS; i++)
        subscriber_index_add(&table, TOPIC_CHANNELS,
                             bytes_of(name, (size_t)snprintf(name, sizeof name, "c%u", i)), i % 64);
    for (unsigned i = 0; i < CHANNELS; i++) {
        snprintf(name, sizeof name, "c%u", i);
        total += find(TOPIC_CHANNELS, name);
    }
    cr_expect(total >= CHANNELS && total < CHANNELS + CHANNELS / 10, "%u", total);
    subscriber_index_deinit(&table);
}
