/* Tests when an fsync waits for more writers. Times are in nanoseconds; an fsync takes 1000. */
#include "shards/storage/persistence/fsync_delay.h"

#include <criterion/criterion.h>

enum { SYNC_NS = 1000 };

static void write_some(struct fsync_delay *g, unsigned count) {
    while (count--)
        fsync_delay_count_write(g);
}

/* Simulates an fsync of `batch_count` writes that ends at `now_ns`, during which `meanwhile` more arrive. */
static void sync_once(struct fsync_delay *g, unsigned batch_count, unsigned meanwhile, int64_t now_ns) {
    write_some(g, batch_count);
    fsync_delay_begin(g);
    write_some(g, meanwhile);
    fsync_delay_end(g, now_ns, SYNC_NS);
}

Test(fsync_delay, a_single_client_never_waits) {
    struct fsync_delay g = {0};
    for (int64_t now = 0; now < 20 * SYNC_NS; now += SYNC_NS) {
        write_some(&g, 1);
        cr_assert_not(fsync_delay_must_wait(&g, now, true));
        sync_once(&g, 0, 0, now);
    }
}

Test(fsync_delay, two_groups_become_one) {
    struct fsync_delay g = {0};
    sync_once(&g, 8, 8, 0);
    cr_assert(fsync_delay_must_wait(&g, 1, true), "the released clients have not written again");
    write_some(&g, 5);
    cr_assert(fsync_delay_must_wait(&g, 200, true));
    write_some(&g, 1);
    cr_assert_not(fsync_delay_must_wait(&g, 300, true), "nearly all are");
    sync_once(&g, 0, 0, 2 * SYNC_NS);
    cr_assert_eq(g.expected, 14);
}

Test(fsync_delay, delay_ends_after_a_quarter_fsync_without_writes) {
    struct fsync_delay g = {0};
    sync_once(&g, 8, 2, 0);
    cr_assert(fsync_delay_must_wait(&g, 200, true));
    write_some(&g, 1);
    cr_assert(fsync_delay_must_wait(&g, 240, true));
    cr_assert(fsync_delay_must_wait(&g, 480, true));
    cr_assert_not(fsync_delay_must_wait(&g, 490, true));
}

Test(fsync_delay, waiting_ends_after_the_time_of_an_fsync) {
    struct fsync_delay g = {0};
    sync_once(&g, 1000, 1, 0);
    for (int64_t now = 100; now < SYNC_NS; now += 100) {
        write_some(&g, 1);
        cr_assert(fsync_delay_must_wait(&g, now, true));
    }
    write_some(&g, 1);
    cr_assert_not(fsync_delay_must_wait(&g, SYNC_NS, true));
}

Test(fsync_delay, backs_off_after_a_useless_delay) {
    struct fsync_delay g = {0};
    sync_once(&g, 8, 1, 0);
    cr_assert_not(fsync_delay_must_wait(&g, SYNC_NS, true));
    for (int i = 1; i < FSYNC_DELAY_BACKOFF; i++) {
        sync_once(&g, 8, 1, i * SYNC_NS);
        cr_assert_not(fsync_delay_must_wait(&g, i * SYNC_NS + 1, true));
    }
    sync_once(&g, 8, 1, FSYNC_DELAY_BACKOFF * SYNC_NS);
    cr_assert(fsync_delay_must_wait(&g, FSYNC_DELAY_BACKOFF * SYNC_NS + 1, true));
}

Test(fsync_delay, no_delay_without_new_writes) {
    struct fsync_delay g = {0};
    sync_once(&g, 8, 0, 0);
    cr_assert_not(fsync_delay_must_wait(&g, 1, true));
}

Test(fsync_delay, caller_can_override_the_delay) {
    struct fsync_delay g = {0};
    sync_once(&g, 8, 1, 0);
    cr_assert(fsync_delay_must_wait(&g, 1, true));
    cr_assert(g.is_delaying);
    cr_assert_not(fsync_delay_must_wait(&g, 2, false));
    cr_assert_not(g.is_delaying);
}

Test(fsync_delay, one_slow_fsync_barely_changes_the_estimate) {
    struct fsync_delay g = {0};
    sync_once(&g, 8, 1, 0);
    fsync_delay_end(&g, 0, 10000 * SYNC_NS);
    cr_assert_leq(g.sync_ns, SYNC_NS * 5 / 4);
}
