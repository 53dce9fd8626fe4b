/* client_eviction.h: maxmemory-clients: how much memory the buffers of all clients together may have.
 *
 * While there is such a limit, each connection is weighed whenever it has read or sent something, and the weights of
 * the whole server are added up. At the end of a turn in which the sum was too much, the heaviest connection of the
 * server is closed, and the next one, until it fits again; CLIENT NO-EVICT protects a connection. Without a limit
 * nothing is weighed.
 *
 * Owner: the shard, on its own thread, except for client_eviction_configure. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>

struct shard;
struct conn;

/* A shard's state. Any thread may read the atomic field. */
struct client_eviction {
    atomic_size_t largest_bytes; /* see client_eviction.c */
    size_t limit_bytes;          /* of maxmemory-clients; 0: none */
    bool is_exceeded;            /* it was exceeded */
};

/* Puts the shard's configuration to work; by whoever acts as the shard. */
void client_eviction_configure(struct shard *shard);

/* conn_host.on_memory_change: the connection's memory may have changed. */
bool client_eviction_update_usage(struct conn *conn);

/* The connection is being closed: it weighs nothing any more. */
void client_eviction_remove(struct conn *conn);

/* Once a turn: closes connections if there is too much. */
void client_eviction_enforce(struct shard *shard);
