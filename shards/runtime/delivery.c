/* delivery.c: the sending side of ordered delivery (steps P1 and P2 of test/model/inbox.pml).
 *
 * A message to a single shard only reads the stamp clock, so a workload without multicasts writes no cache line that
 * all shards share.
 *
 * Why does a single message need a number at all? Suppose a connection sends command A to shard 1 and then B to shard
 * 2. Meanwhile both shards have a part of multicast X, whose stamp is still open. Shard 2 runs B, and so puts B before
 * X. Then X gets its number, and only now shard 1 reads its inbox, where X arrived before A. In order of arrival A
 * would follow X, which follows B, although A was sent first. The number of A is lower than that of X, and so puts A
 * before X.
 *
 * The parts of a multicast are ordered by their number, so they may take a lane (inbox.h). A sender never reads how
 * full its lane is. It has DELIVERY_CREDITS *credits* per destination, and a request holds one until it has returned.
 * The lane from A to B thus holds at most that many requests of A, and as many replies to B. All other messages take
 * the stack. Fewer credits are slower with skewed keys. Lent keys, commit notices and unpipelined commands travel as
 * single messages, and so gain little from lanes. */
#include "shards/runtime/delivery.h"

#include "core/base/min_max.h"
#include "core/base/optimization.h"
#include "core/base/shard_set.h"
#include "core/io/io.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"

enum { DELIVERY_CREDITS = INBOX_LANE_SLOTS / 2 };

enum delivery_way { DELIVERY_STACK, DELIVERY_LANE };

ATTR_HOT_INLINE void push(struct shard *from, unsigned to, struct message *message, enum delivery_way way) {
    struct shard *target = from->server->shards[to];
    shard_assert_baton(from);
    prefetch_line(&target->baton); /* for outbox_notify */
    YIELD_POINT();
    if (way == DELIVERY_LANE)
        inbox_push_lane(target->inbox, from->index, from->lanes[to].position++, message);
    else
        inbox_push(target->inbox, message);
    YIELD_POINT();
    shard_set_add(&from->outbox.to_notify, to);
}

void delivery_send(struct shard *from, unsigned to, struct message *message) {
    shard_send_collected(from);
    inbox_prefetch(from->server->shards[to]->inbox); /* overlaps with the miss on the clock */
    message->stamp = NULL;
    message->has_credit = message->is_reply = false;
    message->number = stamp_clock_read(&from->server->stamp_clock);
    push(from, to, message, DELIVERY_STACK);
}

void delivery_prefetch_reply(const struct shard *from, unsigned to, const struct message *message) {
    const struct inbox *inbox = from->server->shards[to]->inbox;
    if (message->has_credit)
        prefetch_line(inbox);
    else
        inbox_prefetch(inbox);
}

ATTR_LINK_INLINE void delivery_reply(struct shard *from, unsigned to, struct message *message) {
    shard_send_collected(from);
    message->is_reply = true;
    message->number = MAX_OF(from->sequencer.highest, from->last_stamp);
    bool takes_lane = message->has_credit && inbox_is_stack_drained(from->server->shards[to]->inbox);
    push(from, to, message, takes_lane ? DELIVERY_LANE : DELIVERY_STACK);
}

/* A message.run_while_busy that always postpones. Its address also marks a posted message (delivery_is_posted). */
static bool postpone_posted([[maybe_unused]] struct shard *shard, [[maybe_unused]] struct message *message,
                            [[maybe_unused]] const struct message_busy *busy) {
    return false;
}

bool delivery_is_posted(const struct message *message) {
    return message->run_while_busy == postpone_posted;
}

void delivery_post(struct shard *to, struct message *message) {
    message->run_while_busy = postpone_posted;
    message->stamp = NULL;
    message->is_reply = false;
    message->number = stamp_clock_read(&to->server->stamp_clock);
    inbox_push(to->inbox, message);
    io_wake(to->io);
}

ATTR_HOT_INLINE void push_part(struct shard *from, unsigned to, struct message *part, struct stamp *stamp,
                               enum stamp_release release) {
    struct delivery_lane *lane = &from->lanes[to];
    bool has_credit =
        OPTIMIZATION(lanes) && release == STAMP_RELEASE_ON_RETURN && lane->credits_used < DELIVERY_CREDITS;
    lane->credits_used += has_credit;
    part->stamp = stamp;
    part->number = STAMP_OPEN;
    part->has_credit = has_credit;
    part->is_reply = false;
    push(from, to, part, has_credit ? DELIVERY_LANE : DELIVERY_STACK);
}

ATTR_HOT_INLINE void multicast(struct shard *from, const struct shard_set *set,
                               struct message *const *messages, enum stamp_release release) {
    shard_send_collected(from);
    unsigned count = shard_set_count(set);
    struct stamp *stamp = count > 1 && !INJECTED(NO_STAMP) ? stamp_new(count, release) : NULL;
    SHARD_SET_FOR_EACH (to, set) {
        if (stamp)
            push_part(from, to, messages[to], stamp, release);
        else
            delivery_send(from, to, messages[to]);
        INJECTED_PAUSE(20);
    }
    if (stamp)
        from->last_stamp = stamp_close(stamp, &from->server->stamp_clock);
}

void delivery_multicast(struct shard *from, const struct shard_set *set, struct message *const *messages) {
    multicast(from, set, messages, STAMP_RELEASE_ON_RECEIPT);
}

void delivery_multicast_requests(struct shard *from, const struct shard_set *set,
                                 struct message *const *messages) {
    multicast(from, set, messages, STAMP_RELEASE_ON_RETURN);
}

void delivery_end_request(struct shard *from, unsigned to, struct message *message) {
    dcheck(from->lanes[to].credits_used >= message->has_credit);
    from->lanes[to].credits_used -= message->has_credit;
    if (message->stamp)
        stamp_release(message->stamp);
}

void delivery_broadcast(struct shard *from, struct message *const *messages) {
    struct shard_set all = server_all_shards(from->server);
    delivery_multicast(from, &all, messages);
}
