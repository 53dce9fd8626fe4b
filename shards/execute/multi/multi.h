/* multi.h: the MULTI and WATCH state of a connection.
 *
 * Between MULTI and EXEC the router passes admitted commands to multi_queue. EXEC sends them as one request
 * (multi_batch.h). Watched key names are kept here so that EXEC reaches their owners, which track whether they have
 * changed (watch.h).
 *
 * Owner: the connection's shard, on its own thread. */
#pragma once

#include "net/conn.h"
#include "shards/runtime/request.h"

struct multi_batch;
struct shard;

/* What a command does to the state that this module keeps. */
enum multi_action {
    MULTI_NO_ACTION,
    MULTI_OPENS,
    MULTI_EXECUTES,
    MULTI_DISCARDS, /* DISCARD and RESET, which also unwatch */
    MULTI_WATCHES,
    MULTI_UNWATCHES,
    MULTI_SELECTS,
};

enum multi_action multi_action_of(const struct command *command);

/* An EXEC of these commands that no client has sent. Its other fields are those of `model`. */
struct request multi_request_of(struct multi_batch *batch, const struct request *model);

/* True if MULTI is open and the command is to be queued (unlike EXEC, DISCARD, QUIT and similar). */
bool multi_should_queue(const struct conn *conn, const struct command *command);

/* Copies the command into the queue. The caller answers +QUEUED. */
void multi_queue(struct conn *conn, const struct command *command, int argc, const struct bytes *argv);

/* The database of the next command: that of the last queued SELECT, or the selected one. */
int multi_db(const struct conn *conn);
/* The database that is selected after a command that finds `db` selected: only a valid SELECT changes it. */
int multi_db_after(const struct shard *shard, const struct command *command, const struct bytes *argv,
                   int db);

/* Record that a command was rejected, and ask whether one was. If MULTI is open, EXEC will then fail with EXECABORT. */
void multi_mark_aborted(struct conn *conn);
bool multi_is_aborted(const struct conn *conn);

/* Flags (enum command_flag) of everything that this command will run: its own, and for EXEC those of the queue. */
uint32_t multi_flags(const struct conn *conn, const struct command *command);

/* MULTI and DISCARD. They return false if a transaction is already open, or not open, respectively. */
bool multi_open(struct conn *conn);
bool multi_discard(struct conn *conn);

/* Forgets all watched keys. */
void multi_unwatch(struct conn *conn);

/* Feeds the command to MONITOR clients; for EXEC, the queued commands first. */
void multi_monitor(struct shard *shard, const struct conn *conn, const struct command *command, int argc,
                   const struct bytes *argv);

/* Discards the transaction and unwatches all keys by message. The connection must have no request in flight. */
void multi_free(struct conn *conn);

/* Copies the key names of a WATCH request. The caller routes the request to their owners. */
void multi_watch(struct shard *shard, struct conn *conn, const struct request *request);

/* The number of keys that the connection watches. */
unsigned multi_watch_count(const struct conn *conn);

/* The commands queued so far. MULTI must be open. */
const struct multi_batch *multi_queued(const struct conn *conn);

/* The queued commands if `command` is the EXEC that runs them; otherwise NULL. */
const struct multi_batch *multi_executed(const struct conn *conn, const struct command *command);

/* Closes the open MULTI for EXEC and gives its commands and watched keys; `db` is the selected database. Returns NULL,
 * and discards the transaction, if a command was refused while queueing. */
struct multi_batch *multi_take(struct conn *conn, int db);
