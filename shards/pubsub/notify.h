/* notify.h: keyspace notifications.
 *
 *   class  channel                                   message
 *   K      __keyspace@<db>__:<key>                   <event>
 *   E      __keyevent@<db>__:<event>                 <key>
 *   S      __subkeyspace@<db>__:<key>                <event>|<fields>
 *   T      __subkeyevent@<db>__:<event>              <key length>:<key>|<fields>
 *   I      __subkeyspaceitem@<db>__:<key>\n<field>   <event>
 *   V      __subkeyspaceevent@<db>__:<event>|<key>   <fields>
 *
 * The last four carry only events that name hash fields (key_event.fields).
 *
 * Handlers report every event (exec_event), and notify-keyspace-events filters them. When it is empty, an event
 * costs one comparison. An event is sent to its subscribers before the command's reply (receipt.h), and in the order
 * of event_order.h.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "shards/pubsub/topics.h"

struct command;
struct message;
struct shard;
struct shard_set;
struct undo;

/* The events between these two calls travel in one message per shard, as far as their order with other messages allows.
 * Do not write to a socket in between. */
void notify_begin_batch(struct shard *shard);
void notify_end_batch(struct shard *shard);

/* Sends a copy of a transaction's message to these shards, in order with its events. They deliver it without waiting
 * for the lock on their subscribers, which the transaction holds (publish_txn.h). */
void notify_publish_message(struct shard *shard, const struct shard_set *shards, enum topic_kind kind,
                            struct bytes channel, struct bytes payload);

/* Takes a message, which runs on shard `to` after what was collected for it. Call shard_send_collected before
 * collecting more for that shard. */
void notify_collect_last(struct shard *shard, unsigned to, struct message *message);

/* Applies notify-keyspace-events to the shard. */
void notify_configure(struct shard *shard);

/* Keeps a copy of a PUBLISH or SPUBLISH in the undo log, because a script that is rolled back must publish nothing.
 * PUBSUB NUMSUB and SHARDNUMSUB are kept too, but only for notify_has_same_receivers. */
void notify_hold_message(struct undo *undo, const struct command *command, struct bytes channel,
                         struct bytes payload, uint64_t receivers);

/* True if the running request has locked all subscribers of the held messages, and their numbers are as before. */
bool notify_has_same_receivers(const struct undo *undo);

/* Delivers the messages and events that were held and not rolled back. Call it before undo_end. */
void notify_release_held(const struct undo *undo);
