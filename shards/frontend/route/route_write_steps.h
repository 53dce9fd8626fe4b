/* route_write_steps.h: runs a long write on all shards as a series of short ones (struct exec_installment).
 *
 * Thread: the coordinator's own. The request's reply position must be open, and the connection's
 * later commands must wait for the reply. */
#pragma once

#include "core/exec/exec.h"
#include "shards/runtime/request.h"

struct shard;

/* True if the request may take several installments. A command of a replication stream never does. */
bool route_installments_applies(const struct shard *shard, const struct conn *conn,
                                const struct request *request);

/* Sends one installment of the request to all shards. Pass a zeroed `installment` for the first. The slow
 * log adds `earlier_ticks`, the time of the earlier installments, to the time of the last one. */
void route_installments_send(struct shard *shard, const struct request *request,
                             struct exec_installment installment, uint64_t earlier_ticks);
