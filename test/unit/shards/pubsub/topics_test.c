/* Compares the subscription relation with a matrix. */
#include "shards/pubsub/topics.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>

enum { CONNS = 40, NAMES = 60 };

static struct bytes name_of(unsigned n, char *scratch) {
    scratch[0] = (char)('A' + n);
    return bytes_of(scratch, 1);
}

static uint64_t hash_of(struct bytes name) {
    return keyhash_hash(name, 5);
}

static void leave_and_release(struct topics *topics, struct topic *topic, struct conn *conn) {
    cr_assert(topics_unsubscribe(topics, topic, conn));
    topics_release(topics, topic);
}

Test(topics, both_sides_agree) {
    static bool listens[CONNS][NAMES];
    struct shard_conn *conns = mem_zalloc(CONNS * sizeof *conns);
    struct topics topics;
    struct rng rng;
    rng_init(&rng, 3);
    topics_init(&topics, TOPIC_PATTERNS);
    for (int step = 0; step < 50000; step++) {
        char scratch[1];
        unsigned c = (unsigned)rng_below(&rng, CONNS);
        unsigned n =
            (unsigned)(rng_below(&rng, NAMES) * rng_below(&rng, NAMES) / NAMES); /* some are popular */
        struct bytes name = name_of(n, scratch);
        if (rng_below(&rng, 2)) {
            struct topic *topic = topics_get(&topics, name, hash_of(name));
            cr_assert_eq(topics_subscribe(&topics, topic, &conns[c].conn), !listens[c][n]);
            listens[c][n] = true;
        } else {
            struct topic *topic = topics_find(&topics, name, hash_of(name));
            cr_assert(topic || !listens[c][n]);
            if (topic) {
                cr_assert_eq(topics_unsubscribe(&topics, topic, &conns[c].conn), listens[c][n]);
                topics_release(&topics, topic);
            }
            listens[c][n] = false;
        }
        if (step % 100 == 0)
            topics_check(&topics);
    }
    for (unsigned c = 0; c < CONNS; c++) {
        while (topics_count(&conns[c].conn, TOPIC_PATTERNS))
            leave_and_release(&topics, topics_at(&conns[c].conn, TOPIC_PATTERNS, 0), &conns[c].conn);
        topics_free_subscriptions(&conns[c].conn);
    }
    cr_expect_eq(topics.names.count, 0);
    topics_deinit(&topics);
    mem_free(conns);
}

Test(topics, a_home_topic_survives_without_local_subscribers) {
    struct topics topics;
    struct bytes name = BYTES_LIT("news");
    topics_init(&topics, TOPIC_CHANNELS);
    struct topic *topic = topics_get(&topics, name, hash_of(name));
    topic->shards = 1;
    topics_release(&topics, topic);
    cr_expect_eq(topics_find(&topics, name, hash_of(name)), topic);
    topic->shards = 0;
    topics_release(&topics, topic);
    cr_expect_null(topics_find(&topics, name, hash_of(name)));
    topics_deinit(&topics);
}

static unsigned count_candidates(const struct topics *topics, const char *name) {
    struct topics_candidates candidates = topics_candidates_of(topics, bytes_cstr(name));
    unsigned count = 0;
    while (topics_next_candidate(&candidates) != NULL)
        count++;
    return count;
}

Test(topics, only_patterns_with_a_prefix_of_the_channel_are_candidates) {
    struct topics topics;
    char text[32];
    topics_init(&topics, TOPIC_PATTERNS);
    for (unsigned i = 0; i < 5000; i++) {
        struct bytes name = bytes_of(text, (size_t)snprintf(text, sizeof text, "tenant:%u:*", i));
        (void)topics_get(&topics, name, hash_of(name));
    }
    cr_assert_eq(count_candidates(&topics, "tenant:42:news"), 1);
    cr_assert_eq(count_candidates(&topics, "tenant:42"), 0);
    struct topic *any = topics_get(&topics, BYTES_LIT("*s"), hash_of(BYTES_LIT("*s")));
    (void)topics_get(&topics, BYTES_LIT("tenant:?2*"), hash_of(BYTES_LIT("tenant:?2*")));
    cr_assert_eq(count_candidates(&topics, "tenant:42:news"), 3);
    cr_assert_eq(count_candidates(&topics, ""), 1);
    topics_release(&topics, any);
    cr_assert_eq(count_candidates(&topics, "other"), 0);
    topics_deinit(&topics);
}
