/* shard.h: a shard: one pinned thread and all it owns.
 *
 * Fields above the line "own" may be touched by any thread, by the rules of their types. The rest belongs to whoever
 * holds the baton, except the parts marked "thread": they need the shard's own thread (its ring and its sockets), so a
 * visitor leaves them alone and asks for a wake-up instead (wants_owner).
 */
#pragma once

#include "core/base/buf.h"
#include "core/base/shard_set.h"
#include "core/exec/exec.h"
#include "core/io/io.h"
#include "net/conn.h"
#include "shards/runtime/baton.h"
#include "shards/runtime/counters.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/order_lock.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/request.h"
#include "shards/runtime/task.h"
#include "shards/runtime/wake_coalescing.h"

#include <pthread.h>
#include <stdatomic.h>

struct server;
struct aof;
struct undo;

struct shard {
    /* any thread */
    struct order_lock order;
    struct baton baton;
    struct inbox *inbox;
    atomic_uint load;                     /* connections, for the choice of the least loaded */
    atomic_bool wants_owner;              /* a visitor left work for the shard's own thread */
    atomic_bool is_waking;                /* that thread has been woken for what no visitor should do */
    atomic_uint_fast64_t published_dirty; /* engine.stats.dirty as of the last tick */
    unsigned index;
    struct server *server;
    struct io *io; /* io_wake only */
    bool is_open;  /* io may be woken; under server->start_mutex */

    /* Feature state, opaque here: only code that may include a feature's header can look inside. The pointers are
     * constant. */
    _Alignas(CACHE_LINE_BYTES) struct stats *metrics;
    struct slowlog *slowlog;
    struct latency *latency;
    struct monitor *monitor;
    struct pending_replies *pending_replies;
    struct client_pause *pause;
    struct busy *busy;
    struct pubsub *pubsub;
    struct tracking *tracking;
    struct eviction *eviction;
    struct memory_reclaim *reclaim;
    struct client_eviction *client_eviction;
    struct aof_status *aof_status;
    struct wait_queue *wait_queue;
    struct blocking *blocking;
    struct acl_log *acl_log;
    struct acl_shard *acl;
    struct watch *watch;
    struct txn_global_queue *global_txns;
    struct scripting *scripting;
    struct functions *functions;
    struct prefetch *prefetch;
    struct busy_loop *busy_loop;

    /* own */
    _Alignas(CACHE_LINE_BYTES) struct message *running; /* that of the inbox which runs at this moment */
    struct message *taken;                              /* from the inbox, not run yet */
    struct engine engine;
    struct outbox outbox;
    struct key_locks locks;
    /* Of the command that runs, if it had to wait for its keys; else NULL. */
    const struct lock_waiter *holder;
    struct undo *undo;             /* of the script that runs here and may have to be taken back; else NULL */
    const struct request *current; /* the request that is running, for handlers that answer later */
    bool is_retry;                 /* `current` was blocked and is running again */
    int change_observers;          /* see shard_observe_changes */
    struct buf scratch;            /* replies that go through a slot */
    struct bytes *argv;            /* decoded arguments of a batch item */
    int argv_cap;
    struct shard_stats stats;
    uint64_t txn_count; /* transactions coordinated so far: their numbers */
    struct aof *aof;    /* NULL: appendonly no */
    struct task_queue tasks;

    /* own, thread */
    pthread_t thread;
    struct conn_host host;
    struct link conns; /* every connection */
    struct hashtable conns_by_id;
    struct link resume;           /* connections that may take commands again (conn->paused_link) */
    struct link stalled;          /* connections whose writes wait for the log (conn->paused_link) */
    struct link questions;        /* of scatter_gather.h, waiting for our thread */
    struct link accepted_sockets; /* sockets handed to us, not opened yet */
    struct link waiting_for_keys; /* requests that do (lock_wait.h) */
    uint64_t conn_count;
    /* cycles_now() when the last command ended, or before the first of a window or message: the time of a command is
     * counted from there, with one look at the clock for each. */
    uint64_t ticks;
    uint64_t iteration;
    int64_t next_tick_ns;
    int64_t next_removal_ns; /* of cron_remove_keys; next_tick_ns at the latest */
    struct wake_coalescing coalesce;
    bool has_spun_for_replies; /* replies of other shards, in vain: it may sleep */
    bool is_cron_paused;       /* DEBUG PAUSE-CRON 1 */
    bool is_trimming_off;      /* DEBUG REPLYBUFFER RESIZING 0: quiet clients keep their buffers */
    bool is_stopping;
};

/* The shard that owns a slot. */
unsigned shard_of_slot(const struct server *server, unsigned slot);

/* The shard that owns a key. */
unsigned shard_of_key(const struct server *server, struct bytes key);

/* The shard's connection with this number, or NULL if it is gone or being closed. */
struct conn *shard_find_conn(const struct shard *shard, uint64_t id);

/* Sets the shard's clock, but not back by less than a second: threads read the time at different moments, and a key
 * that has expired must not come back. A clock that was really set back is followed. */
void shard_set_clock(struct shard *shard, int64_t wall_us);

/* A command that began when the shard's clock was at begun_us has taken so many ticks (cycles.h). Time stands still
 * for it; what runs behind it in the same turn, and must see what has expired since, calls this first. The clock may
 * have gone on meanwhile: other turns run inside some commands. */
void shard_advance_clock(struct shard *shard, int64_t begun_us, uint64_t ticks);

/* What a handler sees of a request that this shard runs; the caller adds what is particular. */
static inline struct exec shard_exec(struct shard *shard, const struct request *r, struct resp_out *out) {
    return (struct exec){
        .engine = &shard->engine,
        .command = r->command,
        .argc = r->argc,
        .argv = r->argv,
        .out = out,
        .db = r->db,
        .is_no_touch = (r->flags & REQUEST_NO_TOUCH) != 0,
        .host = shard,
    };
}

/* Sends a message to a shard (itself included) that needs no order among commands: replies, lends, returns. The
 * target is visited or woken at the end of the turn. */
void shard_send(struct shard *from, unsigned to, struct message *message);

/* Takes and runs the whole inbox; the caller holds the baton. Returns whether there was anything. */
bool shard_run_inbox(struct shard *shard);

/* The number of the next transaction that this shard coordinates; unique in the server. */
uint64_t shard_next_txn_id(struct shard *shard);

/* Registers or removes one observer of key changes; hooks.on_key_changed is called while there is any.
 * `is_registered` is the observer's own flag, initially false, which makes repeated calls harmless. */
void shard_observe_changes(struct shard *shard, bool *is_registered, bool is_wanted);

/* Runs one event loop iteration while the caller waits for something. Only on the shard's own thread. */
void shard_run_loop_once(struct shard *shard, bool may_sleep);
