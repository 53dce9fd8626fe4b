/* repl_handover.h: a primary that is about to stop has its sentinels or its cluster replace it first
 * (docs/design/failover.md). Thread: the holder of shard 0's baton. */
#pragma once

#include "shards/replication/role/replication.h"

/* Call when a shutdown has paused writes. Does nothing unless this is a primary. */
void repl_handover__begin(struct shard *shard);

/* Withdraws the request, if any. Call before writes resume. */
void repl_handover__end(struct server *server);

/* Notes that no elector can replace this primary. */
void repl_handover__decline(struct server *server);

/* Takes the next step. Call in each event loop iteration in which the state is not REPL_HANDOVER_NONE. */
void repl_handover__run(struct shard *shard);

/* See replication_handover. */
enum replication_handover repl_handover__progress(const struct server *server);

/* Appends INFO's line handover_offset while the request stands. */
void repl_handover__describe(const struct server *server, struct buf *text);
