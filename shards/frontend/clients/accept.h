/* accept.h: accepts connections on shard 0, and assigns each to the shard that has the fewest. */
#pragma once

#include "net/conn.h"
#include "net/listener.h"

struct config;
struct message;
struct server;
struct shard;

/* Per shard. */
struct accept_state {
    uint64_t subnets_hash; /* of the priority-subnets by which the shard's connections are classified */
};

/* Classifies the shard's connections again, if priority-subnets has changed. The caller holds the baton. */
void accept_configure(struct shard *shard);

/* How many connections of maxclients are reserved: none without priority-subnets. Any thread. */
unsigned accept_reserved_count(const struct config *config);

/* True if a new client from outside priority-subnets would be refused. Any thread. */
bool accept_is_full(const struct server *server, const struct config *config);

/* io_listener.on_accept: takes `fd`. On shard 0. */
void accept_on_connection(struct io_listener *listener, int fd);

/* A listening socket of a shard port. */
struct shard_listener {
    struct listener listener;
    struct shard *shard; /* gets every connection that arrives at this socket */
};

/* io_listener.on_accept of a struct shard_listener: takes `fd`. On shard 0. */
void accept_on_shard_port(struct io_listener *listener, int fd);

/* Passes shard 0 a connection without TLS that a thread other than a shard's has accepted (fallback_server.h). Takes
 * `fd` and returns true. If shard 0 has closed, returns false, and the caller keeps `fd`. */
bool accept_post(struct server *server, int fd);

/* Opens the connections assigned to this shard. On its own thread, once per event loop iteration. */
void accept_open_pending(struct shard *shard);

/* Adds a connection of shard->host to the shard's lists. The caller holds the baton. */
void accept_add_conn(struct shard *shard, struct conn *conn);

/* True if the connection was accepted beyond maxclients, and has not logged in as another node. */
bool accept_awaits_node(const struct conn *conn);

/* For such a connection: appends the error for its current command, and closes it after that reply. */
void accept_dismiss(struct shard *shard, struct conn *conn, struct buf *error);

/* Sends such a connection the error and closes it, if it has had time to log in. On the shard's own thread. */
void accept_dismiss_if_late(struct shard *shard, struct conn *conn);

/* conn_host callback: frees a closed connection that is no longer referenced. */
void accept_on_closed(struct conn *conn);
