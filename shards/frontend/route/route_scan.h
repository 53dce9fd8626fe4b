/* route_scan.h: runs one SCAN on as many shards as its COUNT needs, one after the other. */
#pragma once

#include "shards/runtime/request.h"

struct shard;

/* Routes SCAN on a server with several shards. The connection's later commands must wait for the
 * reply. Only on the shard's own thread. */
void route_scan(struct shard *shard, const struct request *request);
