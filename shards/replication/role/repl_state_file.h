/* repl_state_file.h: the replication state in the file beside the AOF (persist/aof/aof_repl_state.h).
 *
 * Thread: the holder of shard 0's baton. */
#pragma once

#include "core/base/buf.h"

struct server;

/* Appends the replication ID, the backlog from offset `start` on, and the `unapplied` writes. */
void repl_state_file__encode(const struct server *server, int64_t start, struct bytes unapplied,
                             struct buf *out);

/* Adopts the history and the unapplied writes in `data`. Returns false, and changes nothing, if it is not valid. */
bool repl_state_file__adopt(struct server *server, struct bytes data);

/* Adopts a history with an empty backlog, and its unapplied writes. Returns false if the position is not valid. */
bool repl_state_file__adopt_position(struct server *server, const char *id, int64_t offset, int64_t db,
                                     struct bytes unapplied);
