/* inbox.h: a shard's multi-producer, single-consumer message queue, FIFO across all producers. A push never blocks
 * or fails; the router limits the number of commands in flight.
 *
 * Any thread may push. Only the holder of the shard's baton may take. */
#pragma once

#include "shards/runtime/message.h"

#include <stdbool.h>

struct inbox;

struct inbox *inbox_new(void);
void inbox_free(struct inbox *inbox);

/* Takes the message. Lock-free: one compare-and-swap, retried when another producer was faster. Full fence. */
void inbox_push(struct inbox *inbox, struct message *message);

/* Gives everything that was pushed, oldest first, linked by `next`; NULL when empty. Wait-free. */
struct message *inbox_take(struct inbox *inbox);

/* Takes back unprocessed messages; the next inbox_take returns them first. Baton holder only, at most once between
 * two takes. */
void inbox_requeue(struct inbox *inbox, struct message *oldest);

/* True if requeued messages are waiting. Baton holder only. */
bool inbox_has_requeued(const struct inbox *inbox);

/* Any thread. The result may be stale immediately. */
bool inbox_is_empty(const struct inbox *inbox);
