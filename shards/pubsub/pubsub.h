/* pubsub.h: channels: who listens, and messages on their way to them.
 *
 * Every shard knows what its own connections listen to. A message goes once to each shard that may have listeners
 * (subscriber_index.h), as a command of one phase, so that all shards see it at the same place among other commands:
 * who has heard a message finds everything that its sender did before. There the text is made once and copied to each
 * listener's output. Nobody waits for a listener that reads slowly: it meets its output limit.
 *
 * For PUBSUB and INFO each topic has a *home*, a shard chosen by its hash, which counts the shards with listeners: so a
 * channel that has them on two shards is counted once.
 *
 * Owner: whoever acts as the shard. */
#pragma once

#include "core/base/buf.h"
#include "core/base/shard_set.h"
#include "core/command/command.h"
#include "shards/pubsub/topics.h"

struct shard;

struct pubsub {
    struct topics of[CONN_TOPIC_KINDS];
    uint32_t home_topics[CONN_TOPIC_KINDS]; /* topics of the whole server with listeners, whose home we are */
    uint32_t clients;                       /* our connections that listen to something */
    struct buf text;                        /* of the message that is being copied */
    struct buf notify_text;                 /* names of channels, while an event is told */
};

void pubsub_init(struct pubsub *pubsub);
void pubsub_deinit(struct pubsub *pubsub);

/* Before somebody joins: messages for the topic are sent here from now on. True: all shards have known that for long.
 * False: each must first have answered a question (scatter_gather.h), or the new listener might hear an old message and
 * miss newer ones. */
bool pubsub_pin(struct shard *shard, enum conn_topic_kind kind, struct bytes name);

/* Ends pubsub_pin; all shards know now. */
void pubsub_unpin(struct shard *shard, enum conn_topic_kind kind, struct bytes name);

/* The connection, which is the shard's, begins or ends to listen. */
void pubsub_subscribe(struct shard *shard, struct conn *conn, enum conn_topic_kind kind, struct bytes name);
void pubsub_unsubscribe(struct shard *shard, struct conn *conn, enum conn_topic_kind kind, struct bytes name);

/* It ends to listen to all topics of one kind. */
void pubsub_unsubscribe_kind(struct shard *shard, struct conn *conn, enum conn_topic_kind kind);

/* It ends to listen to anything. */
void pubsub_unsubscribe_all(struct conn *conn);

/* What PUBLISH or SPUBLISH speaks to. */
static inline enum conn_topic_kind pubsub_kind(const struct command *command) {
    return command->id == COMMAND_SPUBLISH ? CONN_SHARD_CHANNELS : CONN_CHANNELS;
}

/* The shards that a message for the channel must reach, by PUBLISH or SPUBLISH; returns their number. Any thread. */
unsigned pubsub_find_shards(const struct shard *shard, const struct command *command, struct bytes channel,
                            struct shard_set *shards_out);

/* How many of this shard's listeners a message would reach. */
uint64_t pubsub_count(const struct shard *shard, enum conn_topic_kind kind, struct bytes channel);

/* Copies the message to this shard's listeners and returns how many there are. kind: CONN_CHANNELS, where patterns
 * count too, or CONN_SHARD_CHANNELS. */
uint64_t pubsub_deliver(struct shard *shard, enum conn_topic_kind kind, struct bytes channel,
                        struct bytes message);
