/* repl_state_file.h: the replication state in the file beside the AOF (persist/aof/aof_repl_state.h, ADR 213).
 *
 * Thread: the holder of shard 0's baton. */
#pragma once

#include "core/base/buf.h"

struct repl_state_file;
struct server;
struct shard;

/* Create and free role->state_file. */
void repl_state_file__init(struct server *server);
void repl_state_file__deinit(struct server *server);

/* Appends the replication ID, the backlog from offset `start` on, and the `unapplied` writes. */
void repl_state_file__encode(const struct server *server, int64_t start, struct bytes unapplied,
                             struct buf *out);

/* Returns the offset at which the backlog in `data` ends, or -1 if `data` is not valid. `id_out` gets the replication
 * ID as a C string. */
int64_t repl_state_file__find_end(struct bytes data, char *id_out);

/* Adopts the history and the unapplied writes in `data`. Returns false, and changes nothing, if it is not valid. */
bool repl_state_file__adopt(struct server *server, struct bytes data);

/* Adopts a history with an empty backlog, and its unapplied writes. Returns false if the position is not valid. */
bool repl_state_file__adopt_position(struct server *server, const char *id, int64_t offset, int64_t db,
                                     struct bytes unapplied);

/* Saves the writes that a replica has received and is not applying, or removes the file when there are none. Call it at
 * each tick, and when the link has gone down. */
void repl_state_file__update(struct shard *shard);

/* True while the file is being changed. */
bool repl_state_file__is_busy(const struct server *server);
