/* repl_node_state.h: reads and writes this node's state file (cluster/acceptor/node_state.h). No other module does.
 *
 * A node has that file once it has been in a group, or a Basalt sentinel has changed its role or watched it as a
 * replica.
 *
 * Thread: the holder of shard 0's baton. */
#pragma once

#include "cluster/acceptor/node_state.h"

#include <time.h>

struct repl_node_state;
struct server;

/* Returns false, after logging the remedy, if the file is of a version that this one cannot read. Locks and
 * changes nothing. Blocks. */
bool repl_node_state__check_version(const struct server *server);

/* Reads the record, for a server that is not running yet. A missing or damaged one is all zeros. A copy may be in
 * another deployment, so it never makes the node a replica. Returns when the file was last written. Blocks. */
struct timespec repl_node_state__peek(const struct server *server, struct node_state *state_out);

struct repl_node_state *repl_node_state__new(struct server *server);
void repl_node_state__free(struct repl_node_state *file);

/* Compares the record with the data that has just been loaded, and starts the acceptor from the result. Blocks. */
void repl_node_state__load(struct repl_node_state *file, struct acceptor *w,
                           const struct acceptor_facts *facts);

/* Makes the record follow the node's role from now on, even outside a group. */
void repl_node_state__keep_role(struct repl_node_state *file);

/* Call when the role, or the role in the configuration, has changed. */
void repl_node_state__note_role(struct repl_node_state *file);

/* False if repl_node_state__run would do nothing for an acceptor that is not active. */
bool repl_node_state__is_used(const struct repl_node_state *file);

/* Starts the writes that are due. On the shard's own thread, after acceptor_update with these facts. */
void repl_node_state__run(struct repl_node_state *file, struct acceptor *w, enum acceptor_data data);

/* Saves the record of a clean stop, whose data ends at `stop`. Runs the event loop. */
void repl_node_state__stop(struct repl_node_state *file, struct acceptor *w, enum acceptor_data data,
                           const struct node_position *stop);

/* The greatest offset that a replica may acknowledge, or for which a primary may count acknowledgements. -1: none. */
int64_t repl_node_state__limit(const struct repl_node_state *file, const struct acceptor *w);

/* True from a failed write until one has succeeded. */
bool repl_node_state__has_error(const struct repl_node_state *file);
