/* conn_move.h: moves a connection to the shard that owns most of its keys, so that its commands need no messages
 * (ADR 89). The client notices nothing, except for `io-thread` in CLIENT LIST.
 *
 * A connection moves between two requests, and only if no other shard refers to it: not while it subscribes, tracks
 * keys, watches, blocks or replicates. TLS and shard port connections stay. Only on the shard's own thread. */
#pragma once

#include "net/conn.h"

struct shard;

/* Per shard. Fields are private. */
struct conn_move {
    uint64_t conn_id; /* the connection that is to leave; 0: none */
    unsigned to;
    bool is_holding;      /* its input is only buffered */
    bool is_forced;       /* by conn_move_force */
    struct link arrivals; /* their sockets are not started yet; a visitor may add to this */
    /* At the last tick. */
    uint64_t work_ns;
    int64_t tick_ns;
    unsigned work;
};

void conn_move_init(struct conn_move *move);

/* Counts a command that goes to `owner`, by the Boyer-Moore majority vote over the other shards. */
static inline void conn_move_vote(struct conn *conn, unsigned self, unsigned owner) {
    struct conn_votes *votes = &conn->votes;
    if (owner == self) {
        votes->local++;
        return;
    }
    votes->remote++;
    votes->shard = votes->lead == 0 ? owner : votes->shard;
    votes->lead += votes->shard == owner ? 1 : UINT32_MAX;
}

/* Call at each tick, and then conn_move_consider for some of the connections. */
void conn_move_tick(struct shard *shard);
void conn_move_consider(struct shard *shard, struct conn *conn);

/* Call before and after each io_dispatch of the event loop, after resuming connections. */
void conn_move_before_dispatch(struct shard *shard);
void conn_move_after_dispatch(struct shard *shard);

/* For the event loop of a busy script: starts the connections that have arrived, and cancels a move that has begun. */
void conn_move_while_busy(struct shard *shard);

/* For tests: starts a move whatever the load of shard `to`. Returns false if the shard has no such connection that can
 * move. */
bool conn_move_force(struct shard *shard, uint64_t conn_id, unsigned to);
