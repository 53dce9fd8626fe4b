/* aof_epoch.h: marks: numbered points at which all shards' logs are cut at one place of the serial order.
 *
 * Shard 0 sends a mark to all shards in one flush, under the order locks of all of them (order_lock.h, R1), so it
 * stands at the same place of the order of arrival everywhere, and each shard logs it there. Recovery cuts at the
 * last mark that all segments have (persist/aof/aof_cut.h). A mark also carries the fsync policy, so that it changes at
 * one place too. */
#pragma once

#include "core/config/config.h"
#include "persist/aof/aof_writer.h"

struct message;
struct server;
struct shard;

/* The policy that the configuration asks for. */
enum aof_sync aof_epoch_policy(const struct config *config);

/* Shard 0's thread, at each tick: makes a mark if something was logged since the last one. */
void aof_epoch_tick(struct shard *shard);

/* A message that has come while a script keeps this thread, behind nothing that is still to be run: if it is a mark,
 * and can be taken now, takes it: true. */
bool aof_epoch_handle_while_busy(struct shard *shard, struct message *message);

/* Every shard's, at each tick: looks whether the others take the marks. */
void aof_epoch_check_lag(struct shard *shard);

/* Any thread: asks for a mark behind all that has run by now; gives its epoch. */
uint64_t aof_epoch_request(struct server *server);

/* Any thread: does everything that was answered before the call of aof_epoch_request survive a crash? `epoch` 0:
 * nothing was ordered, and only appendfsync always can tell. Late by up to a tick. */
bool aof_epoch_is_durable(const struct server *server, uint64_t epoch);
