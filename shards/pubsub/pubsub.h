/* pubsub.h: subscriptions and message delivery. pubsub.c has an example.
 *
 * Each shard stores the subscriptions of its own connections. A message goes once to each shard that may have
 * subscribers (subscriber_index.h). It travels in the same global order as commands, so a subscriber that receives it
 * also sees all of the publisher's earlier writes. A slow subscriber delays no client: it reaches its output buffer
 * limit and is closed. It can only slow down active expiry (notify_pace.h).
 *
 * Each topic has a *home* shard, chosen by the hash of its name, which counts the shards that have subscribers to it.
 * PUBSUB and INFO ask the homes, so that they count each topic once.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/buf.h"
#include "core/base/shard_set.h"
#include "core/command/command.h"
#include "shards/pubsub/embargo.h"
#include "shards/pubsub/notify_pace.h"
#include "shards/pubsub/topics.h"
#include "shards/runtime/request.h"

#include <pthread.h>

struct exec;
struct server;
struct shard;

/* A change of subscriptions that happens outside a running command, and may have to wait (publish_txn_run_change). */
struct pubsub_change {
    struct link link;
    void (*run)(struct shard *shard);
};

struct pubsub {
    /* Held to change the channels or patterns, and by other threads to count their subscribers. */
    pthread_mutex_t mutex;
    struct topics of[TOPIC_KINDS]; /* the topics of this shard's connections, by kind */
    /* The subscribed topics whose home is this shard. Any thread may use them while it holds home_mutex. */
    pthread_mutex_t home_mutex;
    struct topics home[TOPIC_KINDS];
    uint32_t clients; /* local connections with subscriptions */
    /* The event being delivered is about another shard's key, so clients of shard ports do not get it. */
    bool skips_ports;
    const char *event;              /* the name of the keyspace event that is being delivered, or NULL */
    struct embargo_subject subject; /* of the message that is being delivered */
    struct notify_pace pace;
    int64_t next_skip_log_ms; /* Unix time before which a message that skips the patterns is not logged */
    /* Deferred SUBSCRIBE commands: those that the running scatter-gather announces, and those for the next one. */
    struct link announcing;
    struct link unannounced;
    bool
        is_still; /* no message is under way, and none is routed, so a new topic needs no announcement (solo.h) */
    /* A transaction has locked this shard's subscribers, so changes of subscriptions wait (publish_txn.h). */
    bool is_counted;
    struct link waiting_changes;       /* holds `announced` and `view_changed` while they wait */
    struct pubsub_change announced;    /* completes the SUBSCRIBE commands in `announcing` */
    struct pubsub_change view_changed; /* drops the shard channels of slots that have moved */
    /* The lock of an ended transaction, kept until the waiting connections have run; or NULL. */
    struct publish_part *finished;
    /* Keyspace events that have not been sent to other shards yet (notify.c). */
    bool is_collecting;              /* between notify_begin_batch and notify_end_batch */
    struct shard_set collected_for;  /* the shards that have a batch in `collected` */
    struct notify_batch **collected; /* per shard; allocated on first use */
    struct buf text;                 /* scratch: the encoded message */
    struct buf notify_text;          /* scratch: the channel names of a keyspace event */
};

void pubsub_init(struct pubsub *pubsub);
void pubsub_deinit(struct pubsub *pubsub);

/* The number of topics that have subscribers on any shard. O(1); any thread. */
uint32_t pubsub_count_topics(const struct server *server, enum topic_kind kind);

/* Registers this shard for a topic before a client subscribes, until pubsub_unpin. Returns true if all shards already
 * send the topic's messages here. Otherwise the caller must complete a scatter-gather before it subscribes, or the
 * subscriber could receive an old message and miss newer ones. */
bool pubsub_pin(struct shard *shard, enum topic_kind kind, struct bytes name);

/* Releases a pin, once all shards have seen the registration. */
void pubsub_unpin(struct shard *shard, enum topic_kind kind, struct bytes name);

/* Subscribe and unsubscribe a connection of this shard. Both are idempotent. */
void pubsub_subscribe(struct shard *shard, struct conn *conn, enum topic_kind kind, struct bytes name);
void pubsub_unsubscribe(struct shard *shard, struct conn *conn, enum topic_kind kind, struct bytes name);

/* Unsubscribes from all topics of one kind. */
void pubsub_unsubscribe_kind(struct shard *shard, struct conn *conn, enum topic_kind kind);

/* Unsubscribes from everything and frees the connection's lists. */
void pubsub_unsubscribe_all(struct conn *conn);

/* In cluster mode, ends the subscriptions to shard channels whose slot has a new owner or is no longer on this node,
 * and sends `sunsubscribe` to the clients. */
void pubsub_drop_foreign_channels(struct shard *shard);

/* The kind of topic that a command of the SUBSCRIBE family names. */
enum topic_kind pubsub_topic_kind(const struct command *command);

/* Returns the bit 1 << TOPIC_CHANNELS if the command leaves all its channels, and likewise for patterns. */
unsigned pubsub_find_left_kinds(const struct command *command, int argc);

/* The kind of channel that PUBLISH or SPUBLISH addresses. */
static inline enum topic_kind pubsub_kind(const struct command *command) {
    return command_has(command, TRAIT_SHARD_CHANNELS) ? TOPIC_SHARD_CHANNELS : TOPIC_CHANNELS;
}

/* Finds the shards that a PUBLISH or SPUBLISH to the channel must reach, and returns their number. Any thread. */
unsigned pubsub_find_shards(const struct shard *shard, const struct command *command, struct bytes channel,
                            struct shard_set *shards_out);

/* Checks that matching the channel of a PUBLISH with the subscribed patterns stays within command-work-limit. Otherwise
 * replies with an error and returns false. */
bool pubsub_check_channel(struct exec *x, const struct command *command, struct bytes channel);

/* Returns the number of the shard's subscribers that a message would reach, or that PUBSUB NUMSUB or SHARDNUMSUB
 * counts. Any thread. */
uint64_t pubsub_count(const struct shard *shard, const struct command *command, struct bytes channel);

/* Returns the shard's subscribers of the channel, without those of patterns; or NULL. */
const struct topic *pubsub_find_channel(const struct shard *shard, struct bytes channel);

/* Copies the message to the local subscribers and returns their number. `kind` is TOPIC_CHANNELS, which includes
 * pattern subscribers, or TOPIC_SHARD_CHANNELS. Keyspace events and messages from other nodes cannot be refused. If
 * their channel would fail pubsub_check_channel, they skip the pattern subscribers, and a warning is logged. */
uint64_t pubsub_deliver(struct shard *shard, enum topic_kind kind, struct bytes channel,
                        struct bytes message);

/* The running command if its message may announce a write (embargo.h), else all zero. It must not be nested. */
struct push_cause pubsub_find_announcer(const struct shard *shard);

/* Like pubsub_deliver, for the running command, whose reply then waits until the message has been sent (receipt.h). */
uint64_t pubsub_publish(struct shard *shard, enum topic_kind kind, struct bytes channel,
                        struct bytes message);
