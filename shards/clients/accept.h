/* accept.h: new connections: shard 0 accepts, the least loaded shard keeps them. */
#pragma once

#include "net/conn.h"
#include "net/listener.h"

struct message;
struct server;
struct shard;

/* io_listener.on_accept: runs on shard 0. */
void accept_on_connection(struct io_listener *listener, int fd);

/* Opens the connections that were handed to this shard; on its own thread, once a turn. */
void accept_open_pending(struct shard *shard);

/* If the message is such a connection, notes it for accept_open_pending: true. */
bool accept_handle_while_busy(struct shard *shard, struct message *message);

/* conn_host.on_gone: the connection is closed and nothing points to it. */
void accept_on_closed(struct conn *conn);
