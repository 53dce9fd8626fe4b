/* accept.h: accepts connections on shard 0 and assigns each to a shard that has few. */
#pragma once

#include "net/conn.h"
#include "net/listener.h"

struct message;
struct server;
struct shard;

/* io_listener.on_accept: takes `fd`. On shard 0. */
void accept_on_connection(struct io_listener *listener, int fd);

/* A listening socket of a shard port. */
struct shard_listener {
    struct listener listener;
    struct shard *shard; /* gets all its connections */
};

/* The same for a struct shard_listener. */
void accept_on_shard_port(struct io_listener *listener, int fd);

/* Gives shard 0 a connection without TLS that another thread has accepted. Takes `fd`, unless it returns false because
 * the shard has closed. From a thread that is not a shard's. */
bool accept_post(struct server *server, int fd);

/* Opens the connections assigned to this shard. On its own thread, once per event loop iteration. */
void accept_open_pending(struct shard *shard);

/* Adds a connection of shard->host to the shard's lists. The caller holds the baton. */
void accept_add_conn(struct shard *shard, struct conn *conn);

/* conn_host callback: frees a closed connection that is no longer referenced. */
void accept_on_closed(struct conn *conn);
