/* multi.h: MULTI, WATCH and EXEC at the coordinator: queueing, and sending off what was queued.
 *
 * Between MULTI and EXEC the router hands admitted commands to multi_queue instead of running them. EXEC then sends
 * them as one request to where they can run together (exec_batch.h). What a client watches is known here by name, so
 * that EXEC reaches the owners, and to the owners (watch.h), who know whether it has changed.
 *
 * Owner: the connection's shard, on its own thread. */
#pragma once

#include "net/conn.h"
#include "shards/runtime/request.h"

struct exec_batch;
struct shard;

/* True while the connection queues commands; then this one, unless it is one that steers the transaction. */
bool multi_should_queue(const struct conn *conn, const struct command *command);

/* Copies the command into the queue. The caller answers +QUEUED. */
void multi_queue(struct conn *conn, const struct command *command, int argc, const struct bytes *argv);

/* A command was refused: if the connection queues commands, EXEC will refuse all of them. */
void multi_mark_aborted(struct conn *conn);

/* Flags (enum command_flag) of everything that this command will run: its own, and for EXEC those of the queue. */
uint32_t multi_flags(const struct conn *conn, const struct command *command);

/* Begins and gives up a transaction; false when there is one already, or none. */
bool multi_open(struct conn *conn);
bool multi_discard(struct conn *conn);

/* Forgets all watched keys. */
void multi_unwatch(struct conn *conn);

/* Shows the command to those who MONITOR; before EXEC, what it runs. */
void multi_monitor(struct shard *shard, const struct conn *conn, const struct command *command, int argc,
                   const struct bytes *argv);

/* Frees what the connection has; its marks at other shards are taken back by message. When nothing of it is under
 * way. */
void multi_free(struct conn *conn);

/* Copies the key names of a WATCH request. The caller routes the request to their owners. */
void multi_watch(struct shard *shard, struct conn *conn, const struct request *request);

/* The commands queued so far. MULTI must be open. */
const struct exec_batch *multi_queued(const struct conn *conn);

/* Closes the open MULTI for EXEC and gives its commands and watched keys; `db` is the selected database. Returns NULL,
 * and discards the transaction, if a command was refused while queueing. */
struct exec_batch *multi_take(struct conn *conn, int db);
