/* client_eviction.h: enforces maxmemory-clients, the limit on the total memory of client buffers.
 *
 * With a limit set, a connection's memory usage is updated after each read or write and added to a server-wide
 * total. If the total is over the limit at the end of an event loop iteration, the largest clients are closed until
 * it fits. CLIENT NO-EVICT exempts a client. Without a limit nothing is tracked.
 *
 * Thread: the shard's own, except for client_eviction_configure. */
#pragma once

#include <stdatomic.h>
#include <stddef.h>

struct shard;
struct conn;

/* A shard's state. Any thread may read the atomic field. */
struct client_eviction {
    atomic_size_t largest_bytes; /* an upper bound on the usage of the shard's largest client */
    size_t limit_bytes;          /* maxmemory-clients in bytes; 0: no limit */
    size_t unpublished_bytes;    /* not yet added to server->client_bytes; a decrease wraps around */
    size_t slack_bytes;          /* a larger change is published */
    bool is_implied;             /* the limit is the default of a cache with a flash tier */
    bool is_exceeded;            /* client_eviction_enforce must check the total */
};

/* Applies maxmemory-clients. The caller holds the shard's baton. */
void client_eviction_configure(struct shard *shard);

/* conn_host.on_memory_change: updates the connection's usage. Returns true if the total is over the limit. */
bool client_eviction_update_usage(struct conn *conn);

/* Subtracts a closing connection from the total. */
void client_eviction_remove(struct conn *conn);

/* Evicts clients while the total is over the limit. Call once per event loop iteration. */
void client_eviction_enforce(struct shard *shard);
