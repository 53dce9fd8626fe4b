/* conn_move.h: moves a connection to the shard that owns most of its keys, so that its commands need no messages
 * (docs/design/connections.md). The client notices nothing, except for `io-thread` in CLIENT LIST.
 *
 * A connection moves between two requests, and only if no other shard refers to it. So it stays while it subscribes,
 * tracks keys, watches, blocks or replicates. TLS connections and those of a shard port never move. Call these
 * functions on the shard's own thread. */
#pragma once

#include "net/conn.h"
#include "shards/runtime/shard_conn.h"

struct shard;

/* Per shard. Fields are private, except that a test may lower `votes_min`. */
struct conn_move {
    unsigned votes_min; /* the commands that a connection must have sent before it can be moved */
    uint64_t conn_id;   /* the connection that is to leave; 0: none */
    unsigned to;        /* the shard that the connection is to move to */
    bool is_holding;    /* the move has begun: the connection's input is not parsed */
    bool is_forced;     /* conn_move_force has started the move, so load is ignored */
    /* Connections that have moved here and whose sockets are not started yet; a visiting thread may add to this
     * list. */
    struct link arrivals;
    /* The estimate of the shard's load, as of the last tick. */
    uint64_t work_ns; /* the total so far */
    int64_t tick_ns;  /* the time of that tick; monotonic */
    unsigned work;    /* microseconds per second, between the last two ticks */
};

void conn_move_init(struct conn_move *move);

/* Counts a command that shard `self` routes to shard `owner`. The Boyer-Moore majority vote finds the other shard that
 * gets most of the connection's commands, without a counter per shard. */
static inline void conn_move_vote(struct conn *conn, unsigned self, unsigned owner) {
    struct shard_conn_votes *votes = &shard_conn_of(conn)->votes;
    if (owner == self) {
        votes->local++;
        return;
    }
    votes->remote++;
    votes->shard = votes->lead == 0 ? owner : votes->shard;
    votes->lead += votes->shard == owner ? 1 : UINT32_MAX;
}

/* Publishes the shard's load. Call at each tick, before conn_move_consider. */
void conn_move_tick(struct shard *shard);
/* Chooses the connection for a move if its votes call for one and the shard has no other move under way. */
void conn_move_consider(struct shard *shard, struct conn *conn);

/* Call before and after each io_dispatch of the event loop, after resuming connections. */
void conn_move_before_dispatch(struct shard *shard);
void conn_move_after_dispatch(struct shard *shard);

/* For the event loop of a busy script: starts the connections that have arrived, and cancels a move that has begun. */
void conn_move_while_busy(struct shard *shard);

/* For tests: starts a move whatever the load of shard `to`. Returns false if the shard has no such connection that can
 * move. */
bool conn_move_force(struct shard *shard, uint64_t conn_id, unsigned to);
