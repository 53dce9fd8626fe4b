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

/* Takes the message and appends it. Lock-free: one compare-and-swap, retried when another producer was faster. The
 * caller's later loads are ordered after the push. */
void inbox_push(struct inbox *inbox, struct message *message);

/* Starts to fetch the cache line that a push writes. */
void inbox_prefetch(const struct inbox *inbox);

/* Gives everything that was pushed, oldest first, linked by `next`; NULL when empty. Wait-free. */
struct message *inbox_take(struct inbox *inbox);

/* True if nothing has been pushed since the last take. Any thread may ask, but the result may be stale immediately. */
bool inbox_is_empty(const struct inbox *inbox);
