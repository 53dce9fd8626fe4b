/* Tests when an fsync waits for more writers. Times are in nanoseconds; an fsync takes 1000. */
#include "shards/durability/group_commit.h"

#include <criterion/criterion.h>

enum { SYNC_NS = 1000 };

static void write_some(struct group_commit *g, unsigned count) {
    while (count--)
        group_commit_count_write(g);
}

/* Simulates an fsync of `batch_count` writes that ends at `now_ns`, during which `meanwhile` more arrive. */
static void sync_once(struct group_commit *g, unsigned batch_count, unsigned meanwhile, int64_t now_ns) {
    write_some(g, batch_count);
    group_commit_begin(g);
    write_some(g, meanwhile);
    group_commit_end(g, now_ns, SYNC_NS);
}

Test(group_commit, a_single_client_never_waits) {
    struct group_commit g = {0};
    for (int64_t now = 0; now < 20 * SYNC_NS; now += SYNC_NS) {
        write_some(&g, 1);
        cr_assert_not(group_commit_must_wait(&g, now, true));
        sync_once(&g, 0, 0, now);
    }
}

Test(group_commit, two_groups_become_one) {
    struct group_commit g = {0};
    sync_once(&g, 8, 8, 0);
    cr_assert(group_commit_must_wait(&g, 1, true), "the released clients have not written again");
    write_some(&g, 5);
    cr_assert(group_commit_must_wait(&g, 200, true));
    write_some(&g, 1);
    cr_assert_not(group_commit_must_wait(&g, 300, true), "nearly all are");
    sync_once(&g, 0, 0, 2 * SYNC_NS);
    cr_assert_eq(g.expected, 14);
}

Test(group_commit, delay_ends_after_a_quarter_fsync_without_writes) {
    struct group_commit g = {0};
    sync_once(&g, 8, 2, 0);
    cr_assert(group_commit_must_wait(&g, 200, true));
    write_some(&g, 1);
    cr_assert(group_commit_must_wait(&g, 240, true));
    cr_assert(group_commit_must_wait(&g, 480, true));
    cr_assert_not(group_commit_must_wait(&g, 490, true));
}

Test(group_commit, waiting_ends_after_the_time_of_an_fsync) {
    struct group_commit g = {0};
    sync_once(&g, 1000, 1, 0);
    for (int64_t now = 100; now < SYNC_NS; now += 100) {
        write_some(&g, 1);
        cr_assert(group_commit_must_wait(&g, now, true));
    }
    write_some(&g, 1);
    cr_assert_not(group_commit_must_wait(&g, SYNC_NS, true));
}

Test(group_commit, backs_off_after_a_useless_delay) {
    struct group_commit g = {0};
    sync_once(&g, 8, 1, 0);
    cr_assert_not(group_commit_must_wait(&g, SYNC_NS, true));
    for (int i = 1; i < GROUP_COMMIT_BACKOFF; i++) {
        sync_once(&g, 8, 1, i * SYNC_NS);
        cr_assert_not(group_commit_must_wait(&g, i * SYNC_NS + 1, true));
    }
    sync_once(&g, 8, 1, GROUP_COMMIT_BACKOFF * SYNC_NS);
    cr_assert(group_commit_must_wait(&g, GROUP_COMMIT_BACKOFF * SYNC_NS + 1, true));
}

Test(group_commit, no_delay_without_new_writes) {
    struct group_commit g = {0};
    sync_once(&g, 8, 0, 0);
    cr_assert_not(group_commit_must_wait(&g, 1, true));
}

Test(group_commit, caller_can_override_the_delay) {
    struct group_commit g = {0};
    sync_once(&g, 8, 1, 0);
    cr_assert(group_commit_must_wait(&g, 1, true));
    cr_assert(g.is_delaying);
    cr_assert_not(group_commit_must_wait(&g, 2, false));
    cr_assert_not(g.is_delaying);
}

Test(group_commit, one_slow_fsync_barely_changes_the_estimate) {
    struct group_commit g = {0};
    sync_once(&g, 8, 1, 0);
    group_commit_end(&g, 0, 10000 * SYNC_NS);
    cr_assert_leq(g.sync_ns, SYNC_NS * 5 / 4);
}
