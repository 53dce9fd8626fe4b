/* repl_handover.h: a primary that is about to stop has its sentinels or its cluster replace it first.
 * Thread: the holder of shard 0's baton. */
#pragma once

#include "shards/replication/role/repl_role.h"

/* Call when a shutdown has paused writes. Does nothing unless this is a primary. */
void repl_handover__begin(struct shard *shard);

/* Withdraws the request, if any. Call before writes resume. */
void repl_handover__end(struct server *server);

/* Notes that no elector can replace this primary. */
void repl_handover_decline(struct server *server);

/* Takes the next step. Call in each event loop iteration in which the state is not REPL_HANDOVER_NONE. */
void repl_handover__run(struct shard *shard);

/* How far the handover has come, for the shutdown that waits for it. It is NONE if there is no replica to promote,
 * DRAINING until the request, and REQUESTED for as long as writes must not resume. It is never SEARCHING or CLOSING. */
enum repl_handover repl_handover_progress(const struct server *server);

/* The offset that a successor needs while this primary asks for one, and otherwise -1. */
int64_t repl_handover_offset(const struct server *server);
