/* The order in which a sequencer gives messages, with senders stopped at each step. */
#include "shards/runtime/sequencer.h"

#include "shards/runtime/baton.h"
#include "shards/runtime/stamp.h"

#include <criterion/criterion.h>

static struct stamp_clock stamps;
static struct sequencer sequencer;
static struct message messages[8];

static void set_up(void) {
    stamp_clock_init(&stamps);
    sequencer_init(&sequencer, inbox_new(0), &stamps);
}

static void tear_down(void) {
    cr_assert(sequencer_is_empty(&sequencer));
    inbox_free(sequencer.inbox);
}

TestSuite(sequencer, .init = set_up, .fini = tear_down);

static struct stamp *push_part(unsigned n) {
    messages[n] = (struct message){.stamp = stamp_new(1, STAMP_RELEASE_ON_RECEIPT), .number = STAMP_OPEN};
    inbox_push(sequencer.inbox, &messages[n]);
    return messages[n].stamp;
}

static void push_single(unsigned n, uint64_t number) {
    messages[n] = (struct message){.number = number};
    inbox_push(sequencer.inbox, &messages[n]);
}

/* `expected` has one digit per message. */
static void expect_take(const char *expected) {
    char order[COUNT_OF(messages) + 1] = "";
    char *end = order;
    for (const struct message *m = sequencer_take(&sequencer); m; m = m->next)
        *end++ = (char)('0' + (m - messages));
    cr_assert_str_eq(order, expected);
}

Test(sequencer, parts_run_in_order_of_number_not_of_arrival) {
    struct stamp *first = push_part(0), *second = push_part(1), *third = push_part(2);
    stamp_close(second, &stamps);
    stamp_close(third, &stamps);
    stamp_close(first, &stamps);
    expect_take("120");
}

Test(sequencer, an_open_stamp_delays_nothing_else_and_is_no_work) {
    struct stamp *slow = push_part(0);
    stamp_close(push_part(1), &stamps);
    push_single(2, stamp_clock_read(&stamps));
    expect_take("12");
    cr_assert_not(sequencer_has_work(&sequencer));
    struct baton baton;
    baton_init(&baton);
    cr_assert_not(sequencer_release_baton(&sequencer, &baton));
    stamp_close(slow, &stamps);
    cr_assert(sequencer_has_work(&sequencer));
    expect_take("0");
}

Test(sequencer, a_receiver_numbers_a_ready_stamp) {
    struct stamp *stamp = push_part(0);
    atomic_store(&stamp->number, STAMP_READY);
    expect_take("0");
    cr_assert_eq(stamp_read(stamp, &stamps), messages[0].number);
    stamp_release(stamp);
}

Test(sequencer, a_single_message_precedes_a_multicast_that_was_open_when_it_was_sent) {
    struct stamp *stamp = push_part(0);
    push_single(1, stamp_clock_read(&stamps));
    stamp_close(stamp, &stamps);
    push_single(2, stamp_clock_read(&stamps));
    expect_take("102");
}

Test(sequencer, single_messages_keep_their_order_of_arrival) {
    uint64_t early = stamp_clock_read(&stamps);
    stamp_close(push_part(0), &stamps);
    push_single(1, stamp_clock_read(&stamps));
    push_single(2, early);
    expect_take("012");
}

Test(sequencer, requeued_messages_come_first) {
    stamp_close(push_part(0), &stamps);
    sequencer_requeue(&sequencer, sequencer_take(&sequencer));
    push_single(1, STAMP_READY);
    cr_assert(sequencer_has_work(&sequencer));
    expect_take("01");
}
