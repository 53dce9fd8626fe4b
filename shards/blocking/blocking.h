/* blocking.h: the clients of this shard whose command waits (BLPOP, XREAD BLOCK, WAITAOF).
 *
 * The coordinator's side of waiting (blocked_client.h): it knows which connection waits, ends the wait when its time is
 * over, when CLIENT UNBLOCK says so or when the connection closes, runs commands again that need keys of several
 * owners, delivers the reply, and frees the waiter when all owners have given back their parts.
 *
 * Owner: whoever acts as the shard, but timers and transactions run on its own thread, in its turn. */
#pragma once

#include "shards/blocking/blocked_client.h"

struct shard;

struct blocking {
    struct link all;            /* waiters whose clients wait (waiter.link) */
    struct link due;            /* waiters that must be run again as transactions (waiter.due) */
    struct link ended;          /* waiters whose parts are not all home (waiter.link) */
    unsigned count;             /* of `all` */
    unsigned timed_count;       /* of these, with a timeout */
    unsigned ack_wait_count;    /* of these, for copies of data, not for keys */
    unsigned timed_retry_count; /* of these, transactions that may be served by time alone */
    struct timer_wheel wheel;   /* in milliseconds of the wall clock */
};

/* `now_ms` is the wall clock. */
void blocking_init(struct blocking *waiting);
void blocking_deinit(struct blocking *waiting);

/* The wall clock's first value. */
void blocking_set_clock(struct shard *shard, int64_t now_ms);

/* A waiter was made here, by a transaction that this shard has run; its parts go out with the keys. */
void blocking_begin(struct shard *shard, struct blocked_client *w);

/* Message `begun`: a waiter was made by the owner of all its keys. */
void blocking_on_begun(struct shard *shard, struct message *message);

/* Message `served`: an owner has run the command. */
void blocking_on_served(struct shard *shard, struct message *message);

/* Message `ready` of a part: the command should be run again as a transaction. */
void blocking_on_ready(struct shard *shard, struct message *message);

/* Message `forget` of a part: it has come home. */
void blocking_on_part_returned(struct shard *shard, struct message *message);

/* The transaction that ran the waiter's command again is over, the lent keys are on their way home. is_served: it was
 * claimed and has answered, and the reply goes to the waiter's slot next. Else it waits on, or its wait has ended. */
void blocking_txn_ran(struct shard *shard, struct blocked_client *w, bool is_served);

/* CLIENT UNBLOCK: ends the wait of the client with this number. */
enum blocked_client_race blocking_unblock(struct shard *shard, uint64_t conn_id, bool is_error);

/* The client may not wait for this any more: answers with the error, unless the command is being served at this
 * moment. */
void blocking_refuse(struct shard *shard, struct blocked_client *w, struct bytes error);

/* conn_host.on_closing: the connection is being closed. */
void blocking_conn_closing(struct conn *conn);

/* Once a tick: transactions that may be served by now, although nobody has touched their keys, are due. */
void blocking_check_retries(struct shard *shard);

/* Once a tick: ends the waits for copies that are there. */
void blocking_check_acks(struct shard *shard);

/* Once a turn: ends the waits whose time is over. */
void blocking_tick(struct shard *shard);

/* The time, in milliseconds of the wall clock, at which blocking_tick has something to do; INT64_MAX: never. */
int64_t blocking_next_ms(const struct blocking *waiting);

/* The next blocked command to retry as a transaction, or NULL. The caller runs it and calls blocking_txn_ran. */
struct blocked_client *blocking_take_due(struct shard *shard);
