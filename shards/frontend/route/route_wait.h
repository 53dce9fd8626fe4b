/* route_wait.h: which commands of a connection must wait for the replies to which others.
 *
 * Most need not, because their keys give them a place in the serial order. Each wait costs a round trip between shards,
 * and would let other clients into a short pipeline, so route_stretch.c must foresee it. Only on the own thread of
 * the connection's shard. */
#pragma once

#include "net/conn.h"
#include "shards/request/gate/gate_request.h"

struct request;
struct shard;

/* True if `parsed`, a command of the current window, is in a short pipeline and not its last. */
static inline bool route_wait_would_interrupt(const struct conn *conn, const struct conn_request *parsed) {
    const struct conn_window *window = &conn->host->window;
    return window->pipeline != NULL && window->pipeline->is_short &&
           (window->pipeline->unparsed.len != 0 || parsed + 1 != window->requests + window->count);
}

/* True if a short pipeline has begun, and may have a command on keys from `parsed` on. */
bool route_wait_would_divide(const struct conn *conn, const struct conn_request *parsed);

/* True if later commands must wait for this one's reply: it is ordered (I3 of route.c), it may block, or it runs on all
 * shards and may finish incrementally. Stream reads block only with BLOCK. That word is looked for among all arguments,
 * because a group or consumer may be named STREAMS. */
bool route_wait_holds_later(const struct request *r);

/* True if command_is_ordered applies to what will run now: the command itself unless it is only queued, or for EXEC any
 * of the queued commands. */
bool route_wait_is_ordered(const struct conn *conn, const struct command *command);

/* True if the command must wait until all older ones of its connection have been answered. */
bool route_wait_for_earlier(struct shard *shard, struct conn *conn, const struct conn_request *parsed,
                            const struct command *command);

/* Describes a command of the current pipeline to the gate, but for what the commands before it may change. */
struct gate_request route_wait_gate_request(const struct shard *shard, const struct conn *conn,
                                            const struct conn_request *parsed);

/* True for the commands that make the connection forget its watched keys by message. */
bool route_wait_unwatches(const struct command *command);

/* Returns true after making the connection wait, if such a command follows a WATCH that has not been answered. So does
 * an EXEC that is aborted, or `is_rejected`. `command` may be NULL. */
bool route_wait_for_watch(struct conn *conn, const struct command *command, bool is_rejected);
