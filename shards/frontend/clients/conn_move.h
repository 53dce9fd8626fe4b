/* conn_move.h: moves a connection to another shard. conn_balance.h decides which. The
 * client notices nothing, except for a short delay and `io-thread` in CLIENT LIST.
 *
 * Call these functions on the shard's own thread, unless their comment says otherwise. */
#pragma once

#include "core/base/dynarray.h"
#include "shards/runtime/shard.h"

/* A connection that is to leave the shard. */
struct conn_move_departure {
    uint64_t conn_id;
    int64_t deadline_ms; /* when the move is given up, on the clock of conn_host.now_ms; 0: not tried yet */
    unsigned to;
    bool is_held; /* the connection waits for SUSPEND_LEAVING */
};

/* Per shard. Fields are private. A visiting thread may add to both. */
struct conn_move {
    struct DYNARRAY(struct conn_move_departure) departures; /* oldest first */
    struct link arrivals; /* connections that have moved here and whose sockets are not started yet */
};

void conn_move_init(struct conn_move *move);
void conn_move_deinit(struct conn_move *move);

/* False for a connection that must stay: it is closing, belongs to a shard port, or other shards send it messages
 * unasked, because it subscribes, tracks keys, monitors or replicates. */
bool conn_move_is_possible(const struct conn *conn);

/* Schedules the move of a connection to shard `to`. Nothing happens if this shard has no such connection that can move,
 * or if its replies take too long. Any holder of the baton may call it. */
void conn_move_request(struct shard *shard, uint64_t conn_id, unsigned to);

/* True while a connection is leaving or arriving. */
static inline bool conn_move_has_work(const struct shard *shard) {
    return UNLIKELY(shard->conn_move->departures.count != 0 || !link_is_empty(&shard->conn_move->arrivals));
}

/* Advances the moves. If conn_move_has_work, call it once in each iteration, after io_dispatch. */
void conn_move_run(struct shard *shard);

/* For the event loop of a busy script: starts the connections that have arrived, and cancels the departures. */
void conn_move_while_busy(struct shard *shard);
