/* peer_pool.h: keeps connections to peers for reuse, for MIGRATE and for calls to other nodes.
 *
 * A connection stays authenticated and keeps its selected database. So it returns only to the pool that opened it, and
 * a pool serves one kind of peer: a client's MIGRATE can never get a connection that has the cluster's secret.
 * For the shard's own thread. */
#pragma once

#include "shards/runtime/peer.h"

/* The owner fills in the first group of fields, whose pointers must outlive the pool, and initializes `idle`. */
struct peer_pool {
    struct shard *shard;
    enum peer_kind kind;
    const struct outbound_ops *ops; /* the handlers of connections that are in use */
    struct outbound_set
        *sockets; /* the owner initializes `all` and flushes; only other pools may share the set */
    struct resolver *resolver; /* NULL: all hosts are IP addresses */
    bool counts_as_clients;    /* each connection counts towards maxclients */

    struct link idle; /* struct peer_pool_conn, least recently used first */
    unsigned idle_count;
};

struct peer_pool_conn {
    struct outbound *outbound;
    bool is_reused;
    int64_t db; /* the database that is selected on the peer; the users of the connection maintain it */

    /* Private. */
    struct link link; /* while idle */
    struct peer_pool *pool;
    void *ctx; /* NULL while idle */
    struct outbound_target target;
    int64_t idle_since_ns;
};

/* Gives the most recently used idle connection to the peer's host and port, or else a new one. Its handlers get `ctx`,
 * which is not NULL. Returns NULL if peer_connect does. */
struct peer_pool_conn *peer_pool_take(struct peer_pool *pool, struct peer peer, void *ctx);

/* Takes the connection back, and closes it unless it is reusable. A reusable connection expects no reply. */
void peer_pool_release(struct peer_pool_conn *conn, bool is_reusable);

/* Closes the idle connections beyond `idle_max` and those unused for ten seconds; all if the server is stopping. */
void peer_pool_trim(struct peer_pool *pool, unsigned idle_max);
