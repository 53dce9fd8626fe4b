/* sentinel_host.h: runs the state machine of cluster/sentinel in a server with one shard and no data.
 *
 * Except for sentinel_host_configure, these are for that shard's thread, and only in Sentinel mode. */
#pragma once

#include "core/exec/exec.h"

struct sentinel_host;
struct shard;

/* Before the server is created: selects one shard and turns persistence off. False: there is no configuration file. */
bool sentinel_host_configure(struct config *config);

/* Appends a line for each `sentinel` line that a start would refuse. Resolves hostnames, but writes no file. */
void sentinel_host_check(const struct config *config, struct buf *errors_out);

/* Loads the state and sets server->sentinel. Call it before any client is served. False: the reason was logged. */
bool sentinel_host_start(struct shard *shard);

/* Call it after the clients are closed. Runs the event loop until links and lookups have ended. */
void sentinel_host_stop(struct shard *shard);

/* Runs the timers and sends the queued commands. Returns the nanoseconds until the next call. */
int64_t sentinel_host_tick(struct sentinel_host *host);

/* Runs the current command in the state machine. */
void sentinel_host_execute(struct exec *x);

/* Appends the lines of INFO's Sentinel section. */
void sentinel_host_put_info(const struct sentinel_host *host, struct buf *text);

/* Appends the lines of sentinel_put_groups. */
void sentinel_host_put_groups(const struct sentinel_host *host, struct buf *text);
