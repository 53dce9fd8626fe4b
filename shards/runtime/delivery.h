/* delivery.h: ordered delivery of messages to shards. Read this file first.
 *
 * Clients must observe one serial order of commands, although each shard runs its own. Suppose two clients send `MSET a
 * 1 b 1` and `MSET a 2 b 2` at the same time, and `a` and `b` have different owners. Each MSET becomes two messages. If
 * every shard ran its messages as they arrive, the result could be one that no serial order gives:
 *
 *   owner of a    a=1, then a=2        a is 2
 *   owner of b    b=2, then b=1        b is 1
 *
 * So the messages of one MSET are sent as a *multicast*. Its parts share a *stamp*, which gets a number from a shared
 * counter after all parts have been pushed (stamp.h). Each receiver's *sequencer* runs the parts in the order of these
 * numbers (sequencer.h).
 *
 *   sender X --+--> inbox of a's owner --> sequencer --> X (7), then Y (8)
 *              |
 *   sender Y --+--> inbox of b's owner --> sequencer --> X (7), then Y (8)
 *
 * All messages, except replies, thus have one global order:
 *
 *   I1  Two multicasts run in the same order on every shard that they share.
 *   I2  If one send returns before another begins, on any threads, the first is earlier in that order.
 *   I3  A message that is sent after a part of a multicast has run, on any shard, is later than the multicast.
 *
 * Senders and receivers never wait for each other. No single thread can check these invariants; test/model/inbox.pml
 * checks them for every interleaving, and the simulator checks the replies that clients see.
 *
 * The caller holds the baton of `from` (baton.h). Sending takes the messages and cannot fail. It only fills inboxes:
 * outbox_notify later visits or wakes the destinations. */
#pragma once

#include <stdint.h>

struct message;
struct shard;
struct shard_set;

/* What a shard knows about its lane in another's inbox (inbox.h). Initially zero. */
struct delivery_lane {
    uint8_t position;     /* pushes so far, modulo 256 */
    uint8_t credits_used; /* requests that took the lane and have not been ended */
};

/* Sends one message to shard `to`, which may be the sender. */
void delivery_send(struct shard *from, unsigned to, struct message *message);

/* Sends messages[i] to each shard i of `set`, at one point of the global order. */
void delivery_multicast(struct shard *from, const struct shard_set *set, struct message *const *messages);

/* Like delivery_multicast, to all shards. `messages` has one entry per shard. */
void delivery_broadcast(struct shard *from, struct message *const *messages);

/* A cheaper delivery_multicast for requests that return to their sender. Each request must come back by delivery_reply,
 * unless it was sent to `from` itself. The sender must then pass it to delivery_end_request. */
void delivery_multicast_requests(struct shard *from, const struct shard_set *set,
                                 struct message *const *messages);

/* Releases the stamp and the credit of a request that has returned from shard `to`. A request that was sent by
 * delivery_send has neither. */
void delivery_end_request(struct shard *from, unsigned to, struct message *message);

/* Sends a request back to shard `to`. The reply follows the messages that `from` has sent or run, and their causes. It
 * may overtake any other multicast, which saves reading the stamp clock. Of the messages sent after it, only the
 * replies of other shards and the parts of delivery_multicast_requests may overtake it. */
void delivery_reply(struct shard *from, unsigned to, struct message *message);

/* Starts to fetch the cache line that delivery_reply would wait for. */
void delivery_prefetch_reply(const struct shard *from, unsigned to, const struct message *message);

/* Sends a message from a thread that is not a shard, and wakes `to`, whose event loop must be open. */
void delivery_post(struct shard *to, struct message *message);

/* True if a message that has not run yet came from delivery_post. Such a message waits while a script is busy. It could
 * as well have been posted later, so the messages of shards may overtake it meanwhile. */
bool delivery_is_posted(const struct message *message);
