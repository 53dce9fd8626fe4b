/* peer_pool.c: an LRU list of idle connections.
 *
 *   I1  An idle connection is closed as soon as it ends or receives anything, so its next user gets no stray reply. */
#include "shards/cluster/rpc/peer_pool.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "shards/runtime/server.h"

enum { IDLE_MS_MAX = 10000 }; /* as for MIGRATE in Redis */

static void close_pooled(struct peer_pool_conn *conn) {
    atomic_fetch_sub(&conn->pool->shard->server->conn_count, conn->pool->counts_as_clients);
    conn->pool->idle_count -= link_is_linked(&conn->link);
    link_remove(&conn->link);
    outbound_close(conn->outbound);
    mem_free(conn);
}

static void on_pooled_data(void *ctx, struct bytes data) {
    struct peer_pool_conn *conn = ctx;
    if (conn->ctx != NULL)
        conn->pool->ops->on_data(conn->ctx, data);
    else
        close_pooled(conn); /* I1 */
}

static void on_pooled_end(void *ctx) {
    struct peer_pool_conn *conn = ctx;
    if (conn->ctx != NULL)
        conn->pool->ops->on_end(conn->ctx);
    else
        close_pooled(conn); /* I1 */
}

struct peer_pool_conn *peer_pool_take(struct peer_pool *pool, struct peer peer, void *ctx) {
    static const struct outbound_ops ops = {on_pooled_data, on_pooled_end};
    must(peer.kind == pool->kind);
    for (struct link *node = pool->idle.prev; node != &pool->idle; node = node->prev) {
        struct peer_pool_conn *idle = CONTAINER_OF(node, struct peer_pool_conn, link);
        if (idle->target.port == peer.target.port && strcmp(idle->target.host, peer.target.host) == 0) {
            link_remove(node);
            pool->idle_count--;
            idle->is_reused = true;
            idle->ctx = ctx;
            return idle;
        }
    }
    struct peer_pool_conn *conn = mem_alloc(sizeof *conn);
    *conn = (struct peer_pool_conn){.pool = pool, .ctx = ctx, .target = peer.target};
    pool->sockets->io = pool->shard->io;
    pool->sockets->ops = &ops;
    conn->outbound = peer_connect(pool->sockets, &peer, pool->resolver, conn);
    if (conn->outbound == NULL) {
        mem_free(conn);
        return NULL;
    }
    atomic_fetch_add(&pool->shard->server->conn_count, pool->counts_as_clients);
    return conn;
}

void peer_pool_release(struct peer_pool_conn *conn, bool is_reusable) {
    if (!is_reusable) {
        close_pooled(conn);
        return;
    }
    conn->ctx = NULL;
    conn->idle_since_ns = io_now_ns(conn->pool->shard->io);
    link_push_back(&conn->pool->idle, &conn->link);
    conn->pool->idle_count++;
}

void peer_pool_trim(struct peer_pool *pool, unsigned idle_max) {
    LINK_FOR_EACH_SAFE (struct peer_pool_conn, conn, &pool->idle, link)
        if (pool->idle_count > idle_max || atomic_load(&pool->shard->server->is_stopping) ||
            (io_now_ns(pool->shard->io) - conn->idle_since_ns) / NS_PER_MS > IDLE_MS_MAX)
            close_pooled(conn);
}
