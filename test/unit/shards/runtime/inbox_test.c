/* The order between the stack and the lanes of an inbox, and the arithmetic of positions. */
#include "shards/runtime/inbox.h"

#include "core/base/shard_set.h"

#include <criterion/criterion.h>

static void expect_taken(struct inbox *inbox, const struct message *messages, unsigned count) {
    cr_assert_not(inbox_is_empty(inbox));
    const struct message *taken = inbox_take(inbox);
    for (unsigned i = 0; i < count; i++, taken = taken->next)
        cr_assert_eq(taken, &messages[i]);
    cr_assert_null(taken);
    cr_assert(inbox_is_empty(inbox));
}

Test(inbox, the_stack_follows_the_lanes_and_is_drained_by_a_take) {
    struct inbox *inbox = inbox_new(3);
    struct message messages[3] = {0};
    inbox_push_lane(inbox, 2, 0, &messages[0]);
    cr_assert(inbox_is_stack_drained(inbox));
    inbox_push(inbox, &messages[1]);
    inbox_push(inbox, &messages[2]);
    cr_assert_not(inbox_is_stack_drained(inbox));
    expect_taken(inbox, messages, 3);
    cr_assert(inbox_is_stack_drained(inbox));
    inbox_free(inbox);
}

Test(inbox, a_lane_keeps_its_order_when_it_is_full_and_when_positions_wrap) {
    struct inbox *inbox = inbox_new(9);
    struct message messages[INBOX_LANE_SLOTS] = {0};
    uint8_t position = 0;
    for (unsigned round = 0; round < 200; round++) {
        unsigned count = 1 + round % INBOX_LANE_SLOTS;
        for (unsigned i = 0; i < count; i++)
            inbox_push_lane(inbox, 8, position++, &messages[i]);
        expect_taken(inbox, messages, count);
    }
    inbox_free(inbox);
}

Test(inbox, one_take_reads_the_lanes_of_all_shards) {
    struct inbox *inbox = inbox_new(SHARDS_MAX);
    struct message messages[SHARDS_MAX] = {0};
    for (unsigned lane = 0; lane < SHARDS_MAX; lane++)
        inbox_push_lane(inbox, lane, 0, &messages[lane]);
    expect_taken(inbox, messages, SHARDS_MAX);
    inbox_free(inbox);
}
