/* delivery.h: ordered delivery of messages to shards.
 *
 * All messages sent through this interface have one global order: two multicasts arrive in the same order at every
 * shard that they share, and no shard processes its part of a multicast before the other parts are queued. Only
 * delivery.c knows the protocol that guarantees this. Messages that need no order use shard_send.
 *
 * The caller holds the baton of `from`. Sending takes the messages and cannot fail; outbox_notify later visits or wakes
 * the destinations. */
#pragma once

struct message;
struct shard;
struct shard_set;

/* Sends one message to shard `to`, which may be the sender. */
void delivery_send(struct shard *from, unsigned to, struct message *message);

/* Sends messages[i] to each shard i of `set`, at one point of the global order. */
void delivery_multicast(struct shard *from, const struct shard_set *set, struct message *const *messages);

/* The same for all shards; `messages` has one entry per shard. */
void delivery_broadcast(struct shard *from, struct message *const *messages);

/* Sends a message from a thread that is not a shard, and wakes `to`, whose event loop must be open. */
void delivery_post(struct shard *to, struct message *message);

/* Gives the messages that are ready to be processed, oldest first and linked by `next`; NULL if there are none. The
 * caller holds the shard's baton. */
struct message *delivery_receive(struct shard *shard);
