/* delivery.h: ordered delivery of messages to shards.
 *
 * All messages, except replies, have one global order:
 *
 *   - Two multicasts run in the same order on every shard that they share.
 *   - If one send returns before another begins, on any threads, it is earlier in that order.
 *   - A message that is sent after a part of a multicast has run, on any shard, is later than the multicast.
 *
 * Senders and receivers never wait for each other. The protocol is in stamp.h and sequencer.h.
 *
 * The caller holds the baton of `from`. Sending takes the messages and cannot fail; outbox_notify later visits or wakes
 * the destinations. */
#pragma once

#include <stdbool.h>

struct message;
struct shard;
struct shard_set;

/* Sends one message to shard `to`, which may be the sender. */
void delivery_send(struct shard *from, unsigned to, struct message *message);

/* Sends messages[i] to each shard i of `set`, at one point of the global order. */
void delivery_multicast(struct shard *from, const struct shard_set *set, struct message *const *messages);

/* The same for all shards; `messages` has one entry per shard. */
void delivery_broadcast(struct shard *from, struct message *const *messages);

/* A cheaper delivery_multicast for requests. Each must come back by delivery_reply, unless it was sent to `from`
 * itself, and then be passed to delivery_end_request. */
void delivery_multicast_requests(struct shard *from, const struct shard_set *set,
                                 struct message *const *messages);

/* Releases what a request holds. Does nothing if it was sent by delivery_send. */
void delivery_end_request(struct message *message);

/* Sends a request back to shard `to`. The reply follows the messages that `from` has sent or run, and their causes. It
 * may overtake any other multicast, which saves reading the stamp clock. */
void delivery_reply(struct shard *from, unsigned to, struct message *message);

/* Sends a message from a thread that is not a shard, and wakes `to`, whose event loop must be open. */
void delivery_post(struct shard *to, struct message *message);

/* True if a message that has not run yet came from delivery_post. It waits for a busy script, but could as well have
 * been posted later, so the messages of shards may overtake it. */
bool delivery_is_posted(const struct message *message);
