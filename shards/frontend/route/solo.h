/* solo.h: lets one connection run a part of its input while the other clients wait.
 *
 * During a *solo*, no shard starts another client's command on keys or channels. The connection's own commands take
 * their usual ways, with all their waits, so they behave as they always do. Commands such as PING and INFO go on.
 *
 *   1. The coordinator sends the request to all shards, in one multicast. So all queue the solos in the same order.
 *   2. A shard closes its gate for the first in its queue, and *grants* it once all that it has routed is on its way.
 *      The connection continues when all have, and its commands therefore follow all those.
 *   3. When the solo is over, a second multicast opens the gates. Each shard lets the clients that have waited run,
 *      before it grants the next.
 *
 * A solo is over when its last command has its place in the serial order. It ends early if its connection blocks, is
 * paused or closes, or if it proves slow (I6 and I7 of turn.h). While a script is busy, it holds nobody back. A *local*
 * solo skips the first two steps, and closes only its coordinator's gate.
 *
 * While keyspace events are on, a barrier follows step 2. No other client's event is under way afterwards, so the
 * connection may change its event topics (event_topics.h). A command that does nothing else needs no solo of its own.
 * It waits for a *shared solo*, in which all shards run all such commands that have reached them, in *rounds*.
 *
 * A solo costs two messages per shard and delays all clients, so it is the last resort of route_stretch.h. Only on the
 * shard's own thread. */
#pragma once

#include "shards/runtime/shard.h"

struct conn_request;

/* One per shard. The fields are private. */
struct solo_queue {
    struct link parts; /* oldest first */
    uint64_t
        waiters_iteration;   /* the iteration in which the clients run that have waited for the last solo */
    uint64_t rest_end_ticks; /* until then, other shards that wait for those clients delay the next (I4) */
    unsigned shared_count;   /* the shared solos that this shard has asked for or queued */
    uint64_t round_end;      /* the iteration with which the shard's part of a round ends; 0: it is in none */
};

/* Asks for a solo for the rest of a stretch, and suspends the connection. It must have no outstanding reply, and
 * gives up an earlier solo. */
void solo_begin(struct shard *shard, struct conn *conn, const struct shard_conn_stretch *stretch);

/* Like solo_begin, for a pipeline whose earlier commands have just run on this shard. The solo runs at once, and holds
 * back only this shard's clients. Does nothing if the shard cannot grant a solo now. */
void solo_begin_local(struct shard *shard, struct conn *conn, const struct shard_conn_stretch *stretch);

/* For a connection with a solo: true if writes already had to wait for the server when it asked for that. */
bool solo_is_throttled(const struct conn *conn);

/* True if the connection has a solo, which may be waiting, and this command of the current window belongs to it. */
bool solo_includes(const struct conn *conn, const struct conn_request *parsed);

/* For such a command: returns true after suspending the connection, if the solo has not been granted yet, or is a
 * trial (route_stretch.h) that must first see how long its earlier commands take. */
bool solo_postpone(const struct shard *shard, struct conn *conn);

/* Call when routing has shown that a command may take a later place. What runs before it in a solo can cause that. */
void solo_note_late(struct conn *conn, const struct conn_request *parsed);

/* True if the gate need not hold this command of the current window for a solo. */
bool solo_exempts(const struct shard *shard, const struct conn *conn, const struct conn_request *parsed);

/* Returns true after suspending the connection, if its admitted command would change event topics and must wait. */
bool solo_postpone_change(struct shard *shard, struct conn *conn, const struct conn_request *parsed);

/* For a subscriber that is about to close: returns true after suspending it, if a solo may be running. */
bool solo_postpone_leaving(const struct shard *shard, struct conn *conn);

/* False if solo_run need not be called. */
static inline bool solo_has_work(const struct shard *shard) {
    return UNLIKELY(!link_is_empty(&shard->solos->parts));
}

/* With solo_has_work: true if solo_run must be called again soon, even if no message arrives. */
bool solo_needs_polling(const struct shard *shard);

/* Grants and ends solos. Call it once per iteration, when the outbox has been pushed. */
void solo_run(struct shard *shard);
