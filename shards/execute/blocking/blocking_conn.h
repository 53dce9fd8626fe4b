/* blocking_conn.h: what is kept for a connection that has used a command that may block. It lasts until the
 * connection is gone (blocking_conn_gone). */
#pragma once

#include "core/base/mem.h"
#include "shards/runtime/shard_conn.h"

#include <stdatomic.h>

struct blocking_conn {
    /* The coordinator sets these. Any shard may read them while it has a command of the connection. */
    atomic_bool has_left;  /* closed, or the peer has left */
    atomic_bool is_closed; /* no reply can reach the peer */

    int64_t
        arrived_ns; /* of the command that may block, and not before the last one ended; goes with the request */
    struct wake_entry *wake_entry; /* the indexed command, or NULL; goes with the request (wake_index.h) */
};

/* NULL until the first blocking_conn_get. */
static inline struct blocking_conn *blocking_conn_find(const struct conn *conn) {
    return shard_conn_of(conn)->blocking;
}

/* Only on the coordinator. */
static inline struct blocking_conn *blocking_conn_get(struct conn *conn) {
    if (shard_conn_of(conn)->blocking == NULL)
        shard_conn_of(conn)->blocking = mem_zalloc(sizeof(struct blocking_conn));
    return shard_conn_of(conn)->blocking;
}
