/* route_stretch_txn.h: runs a stretch (route_stretch.h) as one transaction, which needs only the stretch's keys.
 *
 * That suits scripts and functions among commands with keys. The transaction travels like an EXEC (plan.h), but the
 * client sees its commands one by one (txn_pipeline.h). They stay in the input until it is known which of them have
 * run. If none has, the stretch becomes a solo. Only on the own thread of the connection's shard. */
#pragma once

#include "shards/runtime/shard.h"

/* Sends the connection's stretch, or suspends the connection behind a slow script. The first command is `parsed`, and
 * has been admitted as `request`. No reply may be outstanding. Returns false, and does nothing, if the stretch
 * needs a solo. */
bool route_stretch_txn_begin(struct shard *shard, struct conn *conn, const struct conn_request *parsed,
                             const struct request *request);
