/* event_order.h: puts keyspace events in order, on the shard of their subscribers.
 *
 * The rule: **events arrive in the order of their changes if those have one key, one connection or one command, or if a
 * client has seen the first before it sent the second.** No client can tell the order of any other two.
 *
 * The events of one key come from its owner, in order. A command with several owners has its keys lent (plan.h), so its
 * events come from one shard too. A reply waits for the events that it reveals (receipt.h). That leaves pipelines,
 * whose commands run on their owners at the same time:
 *
 *   position 7   SET a 1   on shard 1 -- "set a", late ------------------------> delivered first
 *   position 8   SET b 1   on shard 2 -- "set b" --> queued, until the coordinator has the reply of position 7
 *
 * Each owner sends its events before its reply. Once the coordinator has the replies before a position, their events
 * have therefore all arrived (delivery.h). A queued event also keeps back the later events of its key. Running the
 * commands one at a time instead would let other clients into the pipeline.
 *
 * On a replica, the primary's writes are one such pipeline while anyone subscribes to events (replica_rounds.c).
 *
 * **The events of a blocked client count as those of the write that wakes it**, its *waker*. If a later transaction
 * serves the client, an *event hold* keeps back the waker's reply, and the events of its connection's later commands.
 * The receipts of that transaction, also those of its invalidations, then take over the reply.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "shards/runtime/request.h"

struct conn;
struct event_hold;
struct shard;

/* What an event, or a message of a transaction, must follow. */
struct event_order_rank {
    struct push_cause cause; /* the earlier events of this connection; all zero: of none */
    uint64_t key_id;         /* the earlier events with this hash of the key name; 0: of no key */
    bool is_pipelined;       /* earlier commands of the connection may not have run yet */
};

/* An event that waits. Embed it, and set `rank` and `deliver`. */
struct event_order_item {
    struct event_order_rank rank;
    void (*deliver)(struct shard *shard, struct event_order_item *item); /* takes the item */
    /* Private. */
    struct link link;           /* in the list of those that are due */
    struct hashtable_node node; /* in event_order.keys, while it is the last of its key */
    struct event_order_item *next_of_key;
    uint64_t arrival;
    bool follows_key; /* an earlier event of its key is queued */
};

/* shard->event_order; zero-initialize it. Only `waker` and `stopped` are public. The queue is bounded by
 * the commands in flight, because their replies wait for it. */
struct event_order {
    struct hashtable writers; /* the connections with queued events, by ID */
    struct hashtable keys;
    struct hashtable holds; /* the first hold of each of this shard's connections, by ID */
    uint64_t arrivals;
};

/* On the coordinator: holds the connection's last command, which has been routed and has no reply yet. Outputs that
 * command. Returns NULL, and outputs nothing, if no event or invalidation needs a hold. */
struct event_hold *event_order_hold(struct shard *shard, struct conn *conn, struct push_cause *waker_out);

/* On any shard, once the events have been caused. Takes the hold, which may be NULL. */
void event_order_release(struct shard *shard, struct event_hold *hold);

/* At shutdown: runs the event loop until no event is queued. */
void event_order_drain(struct shard *shard);

/* Delivers all queued events without waiting for answers. The events of all commands so far must have arrived. */
void event_order_flush(struct shard *shard);

/* On the coordinator of a connection whose replies wait for no events, when all its commands have ended: delivers its
 * events before those of any later command. */
void event_order_end_conn(struct shard *shard, const struct conn *conn);

/* True if some client may receive keyspace events. */
bool event_order_is_observed(const struct shard *shard);

/* On the coordinator: REQUEST_IS_PIPELINED if the connection's next command needs that flag, else 0. */
uint16_t event_order_flag(const struct shard *shard, const struct conn *conn);

/* True if an event of this rank cannot be delivered at once. */
bool event_order_must_wait(const struct event_order *order, const struct event_order_rank *rank);

/* Takes an item for which event_order_must_wait is true, and delivers it when its turn has come. */
void event_order_add(struct shard *shard, struct event_order_item *item);
