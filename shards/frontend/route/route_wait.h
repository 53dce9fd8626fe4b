/* route_wait.h: which commands of a connection must wait for the replies to which others.
 *
 * Most need not, because their keys give them a place in the serial order. Each wait costs a round trip between shards,
 * and lets other clients into a short pipeline (route.c). Only on the own thread of the connection's shard. */
#pragma once

#include "net/conn.h"

struct request;
struct shard;

/* True if `parsed`, a command of the current window, is in a short pipeline and not its last. */
static inline bool route_wait_would_interrupt(const struct conn *conn, const struct conn_request *parsed) {
    const struct conn_window *window = &conn->host->window;
    return window->pipeline != NULL && window->pipeline->is_short &&
           (window->pipeline->unparsed.len != 0 || parsed + 1 != window->requests + window->count);
}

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

/* True if the command, or one that it is about to run as EXEC, may read the clock of another shard. */
bool route_wait_uses_clock(const struct conn *conn, const struct request *r);

/* Records whether one of the simple commands [first, end), which have just been routed, reads the clock. */
void route_wait_note_clock(struct conn *conn, const struct conn_request *first,
                           const struct conn_request *end);
