/* route.h: sends a parsed command to the shards that run it. route.c explains how.
 *
 * Call these functions only on the own thread of the connection's shard. */
#pragma once

#include "net/conn.h"
#include "shards/runtime/request.h"

struct shard;

/* conn_host.on_commands: routes a run of simple commands on the fast path, or one command on the slow path. Returns how
 * many it has routed or answered; 0 means that the first must wait in the connection's input. */
int route_commands(struct conn *conn, const struct conn_request *requests, int count);

/* Plans and starts the requests whose first attempt has failed (txn_retry.h). Once per event loop iteration. */
void route_retry_due(struct shard *shard);

/* ---- shared by the files of route/ ---- */

/* Sends the request to one shard, or runs it here if that keeps the order. */
void route_to(struct shard *shard, struct conn *conn, unsigned owner, struct request *request);

/* Routes a multi-key command, a script or EXEC the way that plan.h chooses. SCOPE_NODE stops all shards. */
void route_planned(struct shard *shard, struct conn *conn, struct request *request);

/* Like route_planned, for the transaction of a pipeline (txn_pipeline.h). Its reply is never immediate, and is empty
 * if a retry would stop all shards. Returns false, and does nothing, if the first attempt would. */
bool route_planned_pipeline(struct shard *shard, struct conn *conn, struct request *request);

/* Sends a command to every shard. */
void route_to_all(struct shard *shard, struct conn *conn, struct request *request);

/* Sets request->to, with a new reply position, for a command that is sent in an ordered multicast. */
void route_open_ordered(struct shard *shard, struct conn *conn, struct request *request);

/* Records that the connection has a command in this iteration's ordered multicast, which its others then join. */
void route_note_ordered(struct shard *shard, struct conn *conn);

/* Replies with a copy of `reply`, which depends on the given LSN of this shard (0: none). */
void route_reply(struct shard *shard, struct conn *conn, struct buf_span reply, uint64_t lsn);

/* Queues the command for EXEC and replies +QUEUED. */
void route_queue(struct shard *shard, struct conn *conn, const struct command *command,
                 const struct conn_request *parsed);

/* Rejects a command (NULL: unknown) with `error`, which it takes. An open MULTI is marked as aborted, or discarded
 * if the command is EXEC. */
void route_reject(struct shard *shard, struct conn *conn, const struct command *command, struct buf *error);

/* Answers with an error, and counts the command as called and failed rather than as rejected. `text` is the error's
 * line, without CR LF. */
void route_fail(struct shard *shard, struct conn *conn, const struct command *command, const char *text);

/* SCOPE_NODE: sends the command to shard 0. */
void route_node(struct shard *shard, struct conn *conn, struct request *request);

/* SCOPE_MULTI: routes WATCH and EXEC. */
void route_multi(struct shard *shard, struct conn *conn, struct request *request);

/* Routes a valid command from this server's primary, which is not subject to admission. False if it must wait. */
bool route_replicated(struct conn *conn, const struct conn_request *parsed);

/* Like route_replicated, but never waits. For the commands of a shard stream: MULTI, EXEC, Pub/Sub messages and
 * commands with keys. */
void route_streamed(struct conn *conn, const struct conn_request *parsed);

/* True for MIGRATE, and for an EXEC that contains it, when it is about to run. */
bool route_is_migrate(const struct conn *conn, const struct command *command);

/* True for the SUBSCRIBE family. It replies with push messages, which CLIENT REPLY does not suppress. */
static inline bool route_is_push(const struct command *command) {
    return (command->flags & (CMD_PUBSUB | CMD_NOSCRIPT)) == (CMD_PUBSUB | CMD_NOSCRIPT);
}
