/* route_scan.h: runs one SCAN or RM on as many shards as its COUNT needs. */
#pragma once

#include "shards/runtime/request.h"

struct shard;

/* Routes a command with MERGE_CURSOR on a server with several shards. The connection's later commands must wait for the
 * reply. Only on the shard's own thread. */
void route_scan(struct shard *shard, const struct request *request);

/* Sends a later part of RM, which has passed the gate as a retry (txn_retry.h). Only on the shard's own thread. */
void route_scan_resume(struct shard *shard, const struct request *part);
