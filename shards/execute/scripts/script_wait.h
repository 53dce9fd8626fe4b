/* script_wait.h: commands that wait for a running script until it ends or becomes busy, as all do in Redis.
 *
 * SCRIPT KILL, FUNCTION KILL and FUNCTION STATS wait for any script, so that they see it once it is busy. A command for
 * several shards waits for a *slow* script on one of them, because it cannot get -BUSY after its first part has run.
 * Neither waits for a script that started after it arrived. PING waits for the oldest delay (health.h) to end.
 *
 * The caller holds the shard's baton. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

struct conn;
struct exec;
struct request;
struct shard;

enum { SCRIPT_WAIT_SLOW_MS = 5 }; /* a script is slow after this time */

struct script_wait {
    /* The running script's start time and flags; 0: none. Any thread may read it. */
    atomic_uint_fast64_t running;
    int64_t polled_ms; /* when the waiting commands were last offered again */
    /* While a command is offered again: scripts that began after this are ignored; else 0. */
    int64_t horizon_ms;
    int64_t delay_ms;   /* start of the delay that this shard's PINGs wait for; 0: none */
    bool is_delay_over; /* while commands are offered again: the delay of delay_ms has ended */
};

/* Call these two before and after each run of a script. They write a shared cache line only if the script was slow. */
void script_wait_begin(struct shard *shard, const struct exec *x);
void script_wait_end(struct shard *shard);

/* Marks the running script or command as slow, if it is not yet. For a command, call script_wait_end afterwards. */
void script_wait_note_slow(struct shard *shard, const struct exec *x);

/* Suspends the connection and returns true if its admitted command must wait. `is_busy` is what the caller has read
 * from busy_is_any. */
bool script_wait_postpone(struct shard *shard, struct conn *conn, const struct request *request,
                          bool is_busy);

/* Like script_wait_postpone, for a later command of the connection's pipeline, while nothing is busy. `is_queued`: it
 * will be part of a transaction. */
bool script_wait_postpone_ahead(struct shard *shard, struct conn *conn, const struct request *request,
                                bool is_queued);

/* False if script_wait_postpone_ahead need not be called. */
bool script_wait_is_possible(const struct shard *shard);

/* Offers the waiting commands again, at most once per millisecond. In each iteration with SUSPEND_SCRIPT connections,
 * on the shard's own thread. */
void script_wait_poll(struct shard *shard);
