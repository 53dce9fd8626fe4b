/* reply_watch.h: waits, on a connection's coordinator, until the replies before a position have arrived or left.
 *
 * The watches are polled at the end of each iteration and visit, so delivering a reply costs nothing more. Keep their
 * number in proportion to the connections that have outstanding replies.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/attr.h"
#include "core/base/link.h"

#include <stdint.h>

struct conn;
struct shard;

struct reply_watch {
    struct link link;
    uint64_t conn_id;
    uint64_t position;
    bool awaits_output; /* the replies must have moved to the output; otherwise they may still be held */
    /* Takes the watch, whose `position` is then the first that has not got that far; UINT64_MAX if the connection is
     * gone, or with awaits_output closing. It may start the watch again, for a later position. */
    void (*on_reached)(struct shard *shard, struct reply_watch *watch);
};

/* shard->reply_watches */
struct reply_watches {
    struct link waiting;
    /* shard->primary_conn, but also after the replication link has closed, until its last command has ended. */
    const struct conn *primary_conn;
};

/* Takes the watch. on_reached is not called before this returns. */
void reply_watch_start(struct shard *shard, struct reply_watch *watch);

/* Ends a hold of reply_order_hold, sends the replies that it has kept back, and releases one in_flight reference. */
void reply_watch_end_hold(struct conn *conn, uint64_t position);

/* Ends the watches whose position has been reached. */
void reply_watch_poll(struct shard *shard);
