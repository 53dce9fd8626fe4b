/* Credits: two shards send each other more requests than a lane holds. */
#include "shards/runtime/delivery.h"

#include "shards/runtime/server.h"

#include <criterion/criterion.h>

enum { SHARDS = 2, REQUESTS = 2 * INBOX_LANE_SLOTS };

static struct server server;
static struct shard shards[SHARDS];
static struct shard *shard_of[SHARDS];
static struct message requests[SHARDS][SHARDS][REQUESTS]; /* by sender and destination */

static void set_up(void) {
    server.shards = shard_of;
    server.shard_count = SHARDS;
    stamp_clock_init(&server.stamp_clock);
    for (unsigned i = 0; i < SHARDS; i++) {
        shard_of[i] = &shards[i];
        shards[i].index = i;
        shards[i].server = &server;
        shards[i].inbox = inbox_new(SHARDS);
        sequencer_init(&shards[i].sequencer, shards[i].inbox, &server.stamp_clock);
    }
}

static void tear_down(void) {
    for (unsigned i = 0; i < SHARDS; i++)
        inbox_free(shards[i].inbox);
}

TestSuite(delivery, .init = set_up, .fini = tear_down);

/* Checks that the list begins with the `expected` messages, and returns its rest. */
static struct message *expect_first(struct message *list, const struct message *expected) {
    for (unsigned n = 0; n < REQUESTS; n++, list = list->next)
        cr_assert_eq(list, &expected[n]);
    return list;
}

static void end_requests(unsigned from, unsigned to) {
    for (unsigned n = 0; n < REQUESTS; n++)
        delivery_end_request(&shards[from], to, &requests[from][to][n]);
}

static void send_requests(unsigned from) {
    struct shard_set all = server_all_shards(&server);
    for (unsigned n = 0; n < REQUESTS; n++)
        delivery_multicast_requests(&shards[from], &all,
                                    (struct message *[]){&requests[from][0][n], &requests[from][1][n]});
    cr_assert(requests[from][1 - from][0].has_credit);
    cr_assert_null(expect_first(sequencer_take(&shards[from].sequencer), requests[from][from]));
    end_requests(from, from);
}

static void send_replies(unsigned from) {
    for (unsigned n = 0; n < REQUESTS; n++)
        delivery_reply(&shards[from], 1 - from, &requests[1 - from][from][n]);
}

Test(delivery, requests_and_replies_beyond_the_credits_keep_their_order) {
    for (unsigned round = 0; round < 3; round++) {
        send_requests(0);
        cr_assert_null(expect_first(sequencer_take(&shards[1].sequencer), requests[0][1]));
        send_replies(1);
        send_requests(1); /* the lane from shard 1 to shard 0 is now full */
        struct message *rest = expect_first(sequencer_take(&shards[0].sequencer), requests[0][1]);
        cr_assert_null(expect_first(rest, requests[1][0]));
        end_requests(0, 1);
        send_replies(0);
        cr_assert_null(expect_first(sequencer_take(&shards[1].sequencer), requests[1][0]));
        end_requests(1, 0);
    }
}
