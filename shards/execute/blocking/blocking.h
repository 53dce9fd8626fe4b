/* blocking.h: the coordinator's side of blocked clients (BLPOP, XREAD BLOCK, WAITAOF; see blocked_client.h).
 *
 * It unblocks a client on timeout, CLIENT UNBLOCK or disconnect, delivers the reply, and frees the blocked client once
 * all owners have returned their parts.
 *
 * The caller holds the shard's baton. Timers run only on the shard's own thread. */
#pragma once

#include "shards/execute/blocking/blocked_client.h"

struct shard;

struct blocking {
    struct link ack_waits;    /* the clients in WAIT or WAITAOF, by `link` */
    struct link ended;        /* unblocked clients with parts still to be returned, by `link` */
    unsigned count;           /* the number of blocked clients */
    unsigned timed_count;     /* the number of blocked clients with a timeout */
    struct timer_wheel wheel; /* the timeouts, in milliseconds of the monotonic clock */
};

/* Call blocking_set_clock before any client blocks. */
void blocking_init(struct blocking *blocking);
void blocking_deinit(struct blocking *blocking);

/* Starts the timer wheel at the time of the shard's last poll. */
void blocking_set_clock(struct shard *shard);

/* For a request with REQUEST_MAY_BLOCK that is about to run for the first time, on any shard. Returns true after
 * appending an error to `out`, if its connection has been closed meanwhile, so that nobody would get what it pops. */
bool blocking_refuses_closed(struct shard *shard, const struct request *request, struct buf *out);

/* Takes a client that blocked on this shard. Its parts, if any, travel to the owners with the returned keys. */
void blocking_begin(struct shard *shard, struct blocked_client *w);

/* Handles `begun`: the command has blocked on the owner of all its keys. */
void blocking_on_begun(struct shard *shard, struct message *message);

/* Handles `served`: delivers the reply from a key owner. */
void blocking_on_served(struct shard *shard, struct message *message);

/* Handles a part's `cancel` when the owner sends it back. */
void blocking_on_part_returned(struct shard *shard, struct message *message);

/* CLIENT UNBLOCK. Returns LOST if no client with this ID is blocked here. */
enum blocked_client_race blocking_unblock(struct shard *shard, uint64_t conn_id, bool is_error);

/* Unblocks the client with `error`, unless it has been served. Waits for an owner that is trying at this moment.
 * The statistics count the call as rejected or else as failed. May free `w`. */
void blocking_refuse(struct shard *shard, struct blocked_client *w, struct bytes error, bool is_rejected);

/* Records when the command that may block on keys has arrived, which decides its place in the wait queues. Call it
 * before sending the command, on the shard's own thread. */
void blocking_note_arrival(struct shard *shard, struct conn *conn);

/* Ends the wait of a client whose connection is being closed, or whose peer has left (conn_host.on_abandoned).
 * From now on no owner serves it, even if its command is still on its way. */
void blocking_conn_closing(struct conn *conn);

/* Frees what is kept for a connection that has no command in flight any more. */
void blocking_conn_gone(struct conn *conn);

/* Unblocks the WAIT and WAITAOF clients whose condition is met. Called at each cron tick, and when new
 * acknowledgements of replicas arrive. */
void blocking_check_acks(struct shard *shard);

/* Unblocks the clients that have timed out. Called once per event loop iteration. */
void blocking_tick(struct shard *shard);

/* When blocking_tick is next due, by io_now_ns; INT64_MAX: never. */
int64_t blocking_next_ns(const struct blocking *blocking);
