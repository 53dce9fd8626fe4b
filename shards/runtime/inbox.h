/* inbox.h: a shard's multi-producer, single-consumer message queue. A push never blocks or fails; the router limits the
 * number of commands in flight.
 *
 * An order of arrival across producers costs a compare-and-swap on a word that they all share. The most frequent
 * messages need no such order, so there are two ways in:
 *
 *   the stack   any thread, any number of messages, FIFO across all producers
 *   a lane      one per sending shard: a ring of INBOX_LANE_SLOTS messages, filled with plain stores
 *
 *   I1  A take gives every message whose push returned before the take began.
 *   I2  A message on the stack is given after all whose push returned before its own began.
 *   I3  A message in a lane is given after the earlier ones of that lane. If inbox_is_stack_drained was true before its
 *       push, it also follows all that had been pushed onto the stack by then.
 *
 * Only the holder of the shard's baton may take. */
#pragma once

#include "shards/runtime/message.h"

enum { INBOX_LANE_SLOTS = 16 };

struct inbox;

/* Gives an empty inbox with at most SHARDS_MAX lanes. Each takes 128 bytes. */
struct inbox *inbox_new(unsigned lane_count);
void inbox_free(struct inbox *inbox);

/* Takes the message and pushes it onto the stack. Lock-free: one compare-and-swap, retried when another producer was
 * faster. The caller's later loads are ordered after the push. */
void inbox_push(struct inbox *inbox, struct message *message);

/* Starts to fetch the cache line that inbox_push writes. */
void inbox_prefetch(const struct inbox *inbox);

/* Starts to fetch the cache line that shows the consumer whether the first 64 lanes have messages. */
void inbox_prefetch_lanes(const struct inbox *inbox);

/* Takes the message and appends it to a lane, without a load or a fence. `position` is the number of earlier pushes to
 * the lane, modulo 256. The caller is the lane's only producer, and must know that the message at `position` minus
 * INBOX_LANE_SLOTS has been taken. */
void inbox_push_lane(struct inbox *inbox, unsigned lane, uint8_t position, struct message *message);

/* True if a message that enters a lane now cannot overtake one on the stack (I3). Any thread. */
bool inbox_is_stack_drained(const struct inbox *inbox);

/* Gives everything that was pushed, linked by `next`; NULL when empty. Wait-free. */
struct message *inbox_take(struct inbox *inbox);

/* True if nothing has been pushed since the last take. Any thread may ask, but the result may be stale immediately. */
bool inbox_is_empty(const struct inbox *inbox);
