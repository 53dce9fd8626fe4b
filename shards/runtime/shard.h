/* shard.h: a shard: one thread and the state it owns.
 *
 * Fields are grouped by who may access them:
 *
 *   - Any thread, under the rules of their types.
 *   - The holder of the shard's baton. That is the shard's own thread while it is awake, and may be a *visitor*, the
 *     thread of another shard, while it sleeps (baton.h).
 *   - Only the shard's own thread: its I/O ring and sockets.
 *
 * A visitor that needs the last group sets wants_owner, to have the shard's own thread woken. */
#pragma once

#include "core/base/buf.h"
#include "core/base/shard_set.h"
#include "core/base/time_units.h"
#include "core/exec/exec.h"
#include "core/io/io.h"
#include "net/conn.h"
#include "shards/runtime/baton.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/request.h"
#include "shards/runtime/run.h"
#include "shards/runtime/sequencer.h"
#include "shards/runtime/shard_conn.h"
#include "shards/runtime/task.h"
#include "shards/runtime/turn.h"

#include <pthread.h>
#include <stdatomic.h>

struct server;
struct aof;

/* The place in the replication log that effects go to (effect_log.h). All zero: its end. */
struct effect_target {
    bool is_reserved;
    struct repl_chunk *chunk; /* NULL with is_reserved: nowhere */
};

/* A request's place in the AOF and the replication log; see effect_reservation.h. */
struct effect_reservation {
    struct aof_reservation *aof; /* NULL: there is no AOF, or the request does not write */
    struct repl_chunk *repl;     /* NULL: the replication log was off */
    uint64_t lsn;                /* 0: the shard had no LSNs, or the request does not write */
    uint8_t effects; /* enum commit_effect: what replicas have got outside commit_begin and commit_end */
    /* While entered: the reservation that records `effects`. May be NULL. */
    struct effect_reservation *noted_in;
    /* While entered: the reservation and the replication target that were in use before. */
    struct effect_reservation *outer;
    struct effect_target outer_target;
};

/* The states of a shard's random number generators, which a retry reuses (txn_retry.h). A state of all zeros means that
 * it was not saved. */
struct shard_random {
    struct rng commands; /* engine.rng */
    uint64_t script;     /* shard.script_random */
};

struct shard {
    /* Any thread. Every sender reads the first cache line, so nothing in it changes while the shard runs. */
    struct inbox *inbox;
    unsigned index;
    struct server *server;
    struct io *io; /* other threads may only pass it to io_wake */
    bool is_open;  /* io may be woken; under server->start_mutex */
    struct baton baton;
    atomic_bool wants_owner;              /* a visitor left work for the shard's own thread */
    atomic_bool is_waking;                /* the shard's thread was woken for slow work: do not visit */
    atomic_bool is_wanted;                /* a global transaction waits for the baton, or holds it */
    atomic_uint_fast64_t published_dirty; /* engine.stats.dirty as of the last tick */

    /* Feature state, opaque here: only code that may include a feature's header can look inside. The pointers are
     * constant. */
    alignas(CACHE_LINE_BYTES) struct {
#define SHARD_POINTER(field, tag) struct tag *field;
#include "shards/runtime/features.def"
    };

    /* Baton holder only. */
    alignas(CACHE_LINE_BYTES) struct running_message running;
    struct message *taken; /* messages that the sequencer has given and that have not run yet */
    struct sequencer sequencer;
    uint64_t last_stamp; /* the number of the shard's latest multicast (stamp.h) */
    struct engine engine;
    struct outbox outbox;
    struct turns turns;
    struct key_locks locks;
    struct run *run; /* the innermost run */
    struct run base_run;
    uint64_t script_random;           /* math.random of the running request (script_state.h); 0: not used */
    struct link retries;              /* requests to start again (txn_retry.h) */
    struct link postponed_retries;    /* retries that wait for the end of a pause */
    int change_observers;             /* see shard_observe_changes */
    struct resp_client reply_client;  /* the connection of run->request */
    struct resp_client script_client; /* the running script, as the reader of the replies to its calls */
    struct buf scratch;               /* builds a reply that is then copied into a reply position */
    struct bytes *argv;               /* decoded arguments of a batch item */
    int argv_cap;
    /* Sizes from which COMMANDLOG or other rare handling may apply (commandlog_configure). */
    size_t large_output_bytes; /* compared with a connection's output buffer */

    size_t large_request_bytes;
    uint64_t txn_count;                     /* transactions coordinated so far; source of their IDs */
    struct aof *aof;                        /* NULL: appendonly no */
    bool has_lsns;                          /* replies may have to wait (commit.h) */
    struct task_queue tasks;                /* incremental tasks (task.h) */
    struct delivery_lane lanes[SHARDS_MAX]; /* by destination */

    /* The shard's own thread only. */
    pthread_t thread;
    struct conn_host host;
    struct link conns; /* every connection */
    struct hashtable conns_by_id;
    /* On shard 0 while the replication link is up: the primary as a client. It is not in `conns`; set its close_reason
     * to close it. */
    struct conn *primary_conn;
    struct link resume;           /* connections that may take commands again (conn_suspend.h) */
    struct link gather_parts;     /* scatter-gather parts that need this thread */
    struct link gathers;          /* scatter-gathers that this shard has started and not finished */
    struct link report_queues;    /* one for each kind of running report (report_queue.h) */
    struct link accepted_sockets; /* sockets assigned to this shard, not opened yet */
    struct link waiting_for_keys; /* requests waiting for key locks (lock_wait.h) */
    uint64_t conn_count;
    /* cycles_now() at the end of the last command, or at the start of a window or message. The next command is timed
     * from here, so each needs only one clock read. */
    uint64_t ticks;
    uint64_t iteration;        /* the number of the current event loop iteration */
    int64_t next_tick_ns;      /* when cron_run is due, by io_now_ns; a visitor may lower it (cron.h) */
    int64_t next_removal_ns;   /* next active_expire_run; at most next_tick_ns */
    bool has_spun_for_replies; /* the spin found no replies, so the shard may sleep */
    bool is_cron_paused;       /* DEBUG PAUSE-CRON 1 */
    bool is_trimming_off;      /* DEBUG REPLYBUFFER RESIZING 0: quiet clients keep their buffers */
};

/* In debug builds, aborts unless the calling thread holds the shard's baton. */
static inline void shard_assert_baton(const struct shard *shard) {
    dcheck(baton_is_mine(&shard->baton));
}

/* In debug builds, aborts unless the calling thread is the shard's own thread and holds its baton. */
static inline void shard_assert_own_thread(const struct shard *shard) {
    dcheck(baton_is_mine(&shard->baton));
    dcheck(baton_is_own_thread(&shard->baton));
}

/* True inside a global transaction, which holds the batons of all shards. */
static inline bool shard_stops_all(const struct shard *shard) {
    return shard->run->stopped_by != NULL;
}

/* The shard that runs the requests on this shard's keys, which differs in a global transaction. */
static inline struct shard *shard_runner(struct shard *shard) {
    return shard_stops_all(shard) ? shard->run->stopped_by : shard;
}

/* Sets the heap of a shard that is not running yet. The shard borrows it. Without a heap it allocates from mimalloc. */
static inline void shard_set_heap(struct shard *shard, struct heap *heap) {
    shard->engine.heap = shard->baton.heap = heap;
}

/* The number of ticks per second; at least 1. The caller holds the baton. */
int shard_hz(const struct shard *shard);

/* A count that changes with each use of the shard: its iterations, reads, messages and commands. From one tick to the
 * next, an unused shard's count grows by SHARD_TICK_ACTIVITY. The caller holds the baton. */
uint64_t shard_activity(const struct shard *shard);
enum { SHARD_TICK_ACTIVITY = 1 };

/* The shard that owns a slot. */
unsigned shard_of_slot(const struct server *server, unsigned slot);

/* The shard that owns a key. */
unsigned shard_of_key(const struct server *server, struct bytes key);

/* Returns the shard's connection with this ID, or NULL if it is closed or closing. */
struct conn *shard_find_conn(const struct shard *shard, uint64_t id);

/* Also finds one that is closing, whose commands may still be in flight. */
struct conn *shard_find_any_conn(const struct shard *shard, uint64_t id);

/* Gives a connection without a socket, whose commands run as a primary's do. Initializes and borrows `host`. */
struct conn *shard_new_primary_conn(struct shard *shard, struct conn_host *host, uint64_t id);

/* Sets the shard's clock (Unix microseconds). Backward steps of less than a second are ignored: threads read the
 * time at different moments, and an expired key must not reappear. A larger step is a real clock change. */
void shard_set_clock(struct shard *shard, int64_t wall_us);

/* Sets the shard's clock from the system's, to the microsecond. Plain commands share one reading in milliseconds. Each
 * script and EXEC needs its own, because applications use TIME in them to name and order events. So do the clients
 * that a command unblocks, since the command may have been slow. Never call it in a nested command: the time must not
 * change during a transaction. */
void shard_update_clock(struct shard *shard);

/* The place in the AOF that effects now go to; NULL: its end. */
static inline struct aof_reservation *shard_aof_reservation(const struct shard *shard) {
    return shard->run->reservation != NULL ? shard->run->reservation->aof : NULL;
}

/* The command whose reply goes to this address, which must have a connection. Any thread: its ID is constant. */
static inline struct push_cause shard_cause_of(const struct reply_to *to) {
    return (struct push_cause){to->conn->id, to->position, to->coordinator};
}

/* The command that the shard is working for, if any. */
struct push_cause shard_get_cause(const struct shard *shard);

/* Queues a copy of a push message for one of the shard's connections; see conn_push_after. Returns true if a command of
 * that connection has caused the message. */
bool shard_push(const struct shard *shard, struct conn *conn, struct buf_span message);

/* Like shard_push, but the message overtakes the connection's outstanding replies. None of its commands may be writing
 * a reply (conn_hold_pushes). */
void shard_push_ahead(const struct shard *shard, struct conn *conn, struct buf_span message);

/* engine_ops.find_arg_blob: the blob that holds this argument of the running command, or NULL. `ctx` is the shard. */
struct blob *shard_find_arg_blob(void *ctx, struct bytes arg);

/* Takes a message and sends it to shard `to`, which may be the sender, in the order of delivery.h. The target is
 * visited or woken at the end of the iteration. */
void shard_send(struct shard *from, unsigned to, struct message *message);

/* Sends the messages that a feature has collected (outbox.send_collected). Call it before sending any other message,
 * which must not overtake them. */
static inline void shard_send_collected(struct shard *shard) {
    if (UNLIKELY(shard->outbox.send_collected != NULL))
        shard->outbox.send_collected(shard);
}

/* Runs the messages that the sequencer gives; the caller holds the baton. Returns whether there was anything. */
bool shard_run_inbox(struct shard *shard);

/* A message.run_while_busy that simply calls `run`. Use it for messages whose handler accesses no keys and may overtake
 * others. */
bool shard_run_while_busy(struct shard *shard, struct message *message, const struct message_busy *busy);

/* Returns a new transaction ID, unique within the server. */
uint64_t shard_next_txn_id(struct shard *shard);

/* Registers or removes one observer of key changes; hooks.on_key_changed is called while there is any.
 * `is_registered` is the observer's own flag, initially false, which makes repeated calls harmless. */
void shard_observe_changes(struct shard *shard, bool *is_registered, bool is_wanted);

/* Serves clients and messages until `condition` is true. For the steps of start-up and shutdown, which run in sequence
 * on the shard's own thread; a command or a message handler must not wait this way.
 *
 * The shard sleeps between two tests of the condition, so whatever makes it true must also wake the shard: a message,
 * an I/O completion or io_wake. The destinations of messages that the caller has sent are notified first. */
#define SHARD_WAIT_UNTIL(shard, condition)                                                                   \
    for (outbox_notify(shard); !(condition);)                                                                \
    shard_run_loop_once(shard, true)

/* Runs one event loop iteration, on the shard's own thread. Only for SHARD_WAIT_UNTIL, and for loading, which
 * alternates with the event loop. */
void shard_run_loop_once(struct shard *shard, bool may_sleep);
