/* notify.h: keyspace notifications: what happens to keys is told on channels.
 *
 *     __keyspace@<db>__:<key>     says the event's name
 *     __keyevent@<db>__:<event>   says the key's name
 *
 * Handlers tell every event (exec_event). Whether anybody wants it, directive notify-keyspace-events decides; where
 * it wants nothing, events cost one comparison. An event goes to the shards with listeners before the reply of the
 * command that caused it goes anywhere: who has heard the reply, and then hears something else, has heard the event.
 *
 * Owner: whoever acts as the shard. */
#pragma once

#include "core/base/bytes.h"

struct command;
struct shard;
struct undo;

/* Tells an event that somebody wants to hear. */
void notify_publish(struct shard *shard, int db, struct bytes key, const char *name);

/* Puts the shard's configuration to work. */
void notify_configure(struct shard *shard);

/* PUBLISH or SPUBLISH to listeners of this shard: keeps the message, and gives the number of those whom it will
 * reach. */
uint64_t notify_hold_message(struct undo *undo, const struct command *command, const struct bytes *argv);

/* Delivers the messages and events that were held and not rolled back. Call it before undo_end. */
void notify_release_held(const struct undo *undo);
