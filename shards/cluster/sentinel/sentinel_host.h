/* sentinel_host.h: runs the state machine of cluster/sentinel in a server with one shard and no data.
 *
 * These functions are only for Sentinel mode. Except for the first two, they run on that shard's thread.
 *
 * A vote must be durable, so there is no failover while most sentinels have read-only or hung disks. Redis's sentinels
 * do fail over with read-only disks. */
#pragma once

#include "core/exec/exec.h"

struct sentinel_host;
struct shard;

/* Selects one shard and turns persistence off. Call it before the server is created. Returns false if there is no
 * configuration file, which a sentinel needs for its state. */
bool sentinel_host_configure(struct config *config);

/* Appends a line for each `sentinel` line that a start would refuse. Resolves hostnames, but writes no file. */
void sentinel_host_check(const struct config *config, struct buf *errors_out);

/* Loads the state and sets server->sentinel. Call it before any client is served. Returns false after logging the
 * reason. */
bool sentinel_host_start(struct shard *shard);

/* Frees the state machine, and runs the event loop until all sentinel links and name lookups have ended. Call it after
 * the clients are closed. */
void sentinel_host_stop(struct shard *shard);

/* Runs the timers and sends the queued commands. Sets the time of the shard's next tick, whatever `hz` is. */
void sentinel_host_tick(struct shard *shard);

/* Runs the current command in the state machine. */
void sentinel_host_execute(struct exec *x);

/* Borrows the state machine, for INFO and the metrics. */
const struct sentinel *sentinel_host_state(const struct sentinel_host *host);
