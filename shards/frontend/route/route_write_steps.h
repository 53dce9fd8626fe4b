/* route_write_steps.h: runs a long write on all shards as a series of short ones (struct exec_write_step).
 *
 * Thread: the coordinator's own. The request's reply position must be open, and the connection's
 * later commands must wait for the reply. */
#pragma once

#include "core/exec/exec.h"
#include "shards/runtime/request.h"

struct shard;

/* True if the request may take several steps. A command of a replication stream never does. */
bool route_write_steps_applies(const struct shard *shard, const struct conn *conn,
                               const struct request *request);

/* Sends one step of the request to all shards. Pass a zeroed `step` for the first. The slow
 * log adds `earlier_ticks`, the time of the earlier steps, to the time of the last one. */
void route_write_steps_send(struct shard *shard, const struct request *request, struct exec_write_step step,
                            uint64_t earlier_ticks);
