/* route.h: from a parsed command to the shard or shards that run it.
 *
 * Routing switches on the scope column of commands.def and on nothing else. A command whose key is owned here, on a
 * connection that has routed nothing elsewhere this turn, runs at once; everything else goes into batches. Once a
 * connection has routed anything to another shard in a turn, its later local commands go through the local inbox too,
 * in the same flush, instead of overtaking it. */
#pragma once

#include "net/conn.h"
#include "shards/runtime/request.h"

enum {
    ROUTE_GROWTH_ESTIMATE_BYTES = 1 << 20, /* memory that a command in flight is assumed to add */
    ROUTE_ITERATION_OUTPUT_BYTES =
        8 << 20, /* output that one connection's commands may pile up in one turn */
};

struct shard;

/* conn_host.on_command: routes one command; false when the connection has too much under way. */
bool route_command(struct conn *conn, const struct conn_request *request);

/* ---- for commands that route themselves (multi.h) ---- */

/* Sends the request to one shard, or runs it here if that keeps the order. */
void route_to(struct shard *shard, struct conn *conn, unsigned owner, struct request *request);

/* A command with several keys: whole to their owner if they have one, else in parts or by lending. */
void route_keys(struct shard *shard, struct conn *conn, struct request *request);

/* The reply slot of a command that goes to several shards in one ordered flush. */
uint64_t route_open_ordered_slot(struct shard *shard, struct conn *conn);

/* Answers at once with bytes that stand on log record `ticket` (0: none). */
void route_reply(struct shard *shard, struct conn *conn, struct bytes reply, uint64_t lsn);

/* The command waits for EXEC. */
void route_queue(struct shard *shard, struct conn *conn, const struct command *command,
                 const struct conn_request *peeked);

/* The command (NULL: unknown) was not admitted. Takes the error. A transaction fails with the first refusal, and with
 * that of EXEC. */
void route_reject(struct shard *shard, struct conn *conn, const struct command *command, struct buf *error);

/* The command ran here and failed: answers at once with an error (its line, without CR LF). */
void route_fail(struct shard *shard, struct conn *conn, const struct command *command, const char *text);

/* Runs a command that is allowed while a script is busy, on the connection's shard, and answers it. */
void route_busy_run(struct shard *shard, struct conn *conn, struct request *request);

/* SCOPE_MULTI: routes WATCH and EXEC. */
void route_multi(struct shard *shard, struct conn *conn, struct request *request);

/* scripting_may_write for everything that this command will run. */
bool route_may_write(struct shard *shard, const struct conn *conn, const struct conn_request *request);
