/* conn_read.h: input handling shared within net/. */
#pragma once

#include "net/conn.h"

/* io_stream_ops.on_data of a connection: parses `data` and offers its commands to the host. May free the connection. */
void conn_read_data(struct io_stream *stream, struct bytes data);

/* Calls on_gone if nothing refers to the connection any more. */
void conn_check_gone(struct conn *conn);

/* True when the peer has left and every command that will ever run has been answered. */
bool conn_is_finished(const struct conn *conn);

/* Asks conn_host.try_leave. If that refuses, the connection is blocked, and runs no more commands. */
bool conn_try_leave(struct conn *conn);

/* If the peer has left, cancels a blocking command, and closes the connection once all is executed and sent. */
void conn_check_end(struct conn *conn);

/* Pauses or resumes the socket according to the buffered input. On the shard's own thread. */
void conn_apply_backpressure(struct conn *conn);

/* Carries out close_after_reply when all output is sent: closes the socket or hands it over. Returns false if the
 * backend still uses it; call again in the next iteration. Otherwise the connection may have been freed. */
bool conn_try_close(struct conn *conn) ATTR_MUST_USE;
