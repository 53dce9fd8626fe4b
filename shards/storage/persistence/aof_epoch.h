/* aof_epoch.h: epoch markers: numbered consistent cuts across the AOF segments of all shards.
 *
 * Shard 0 broadcasts a marker by ordered delivery (delivery.h), so every shard appends it at the same point of the
 * serial order. After a power loss, recovery truncates to the last marker common to all segments
 * (persist/aof/aof_cut.h). A marker also carries the appendfsync policy, so that all shards switch at the same
 * point. */
#pragma once

#include "core/config/config.h"
#include "persist/aof/aof_writer.h"

struct message;
struct server;
struct shard;

/* Returns the configured appendfsync policy. */
enum aof_sync aof_epoch_policy(const struct config *config);

/* Sends a marker if anything was appended since the last one. At each tick, on shard 0's thread. */
void aof_epoch_tick(struct shard *shard);

/* Applies backpressure if some shard lags in appending markers. At each tick, on every shard. */
void aof_epoch_check_lag(struct shard *shard);

/* Requests a marker after all commands executed so far and returns its epoch. Any thread. */
uint64_t aof_epoch_request(struct server *server);

/* True if all writes acknowledged before aof_epoch_request returned `epoch` are durable. With epoch 0, true only
 * under appendfsync always. May lag by one tick. Any thread. */
bool aof_epoch_is_durable(const struct server *server, uint64_t epoch);
