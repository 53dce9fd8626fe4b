/* repl_checkpoint.h: keeps a node's acceptor record through a crash, under appendfsync always
 * (docs/design/failover.md).
 *
 * Thread: the holder of shard 0's baton. */
#pragma once

#include "cluster/acceptor/acceptor.h"

struct repl_checkpoint;
struct server;
struct shard;

/* Gives the state of a node whose acceptor starts. `is_valid`: the acceptor has taken the file's record as its own.
 * Any other file will be removed. Blocks. */
struct repl_checkpoint *repl_checkpoint__new(struct server *server, uint64_t incarnation, bool is_valid);

/* `checkpoint` may be NULL. */
void repl_checkpoint__free(struct repl_checkpoint *checkpoint);

/* Starts the next file operation, if one is due. On the shard's own thread, after acceptor_update. */
void repl_checkpoint__run(struct repl_checkpoint *checkpoint, const struct acceptor *w);

/* Waits for the current operation, and closes the file. Runs the event loop. */
void repl_checkpoint__stop(struct repl_checkpoint *checkpoint);

/* The greatest offset that a replica may acknowledge, or for which a primary may count acknowledgements. -1: none. */
int64_t repl_checkpoint__limit(const struct repl_checkpoint *checkpoint, const struct acceptor *w);

/* The text of a checkpoint. `incarnation` is that of the node's state file (acceptor_file.h). */
void repl_checkpoint__put(uint64_t incarnation, const struct acceptor_record *record, struct buf *text);
bool repl_checkpoint__parse(struct bytes text, uint64_t *incarnation_out, struct acceptor_record *record_out);
