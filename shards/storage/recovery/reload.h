/* reload.h: reloads the data set at run time from the AOF (DEBUG LOADAOF) or, with appendonly no, from the RDB file
 * (DEBUG RELOAD NOSAVE).
 *
 * This is a shutdown and a recovery with the connections kept. All shards reject commands with -LOADING, finish the
 * requests in flight, fsync and close the AOF, drop their keys and run recovery. With appendonly no, DEBUG LOADAOF
 * reads the files of the last BGREWRITEAOF without modifying them. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

struct exec;
struct deferred;
struct shard;

enum reload_state {
    RELOAD_NONE,
    RELOAD_REQUESTED, /* all shard threads must call reload_run */
    RELOAD_RUNNING,   /* all have joined and stay until the end */
    RELOAD_CANCELED,  /* the server began to stop before all had joined */
};

struct reload {
    atomic_int state;
    atomic_uint arrived; /* threads that have joined */
    atomic_uint busy;    /* shards that had requests in flight in this pass */
    /* Shard 0 writes these while no other thread reads them, such as between two calls of loading_wait_for_threads. */
    struct deferred *deferred; /* the command waiting for its reply, or NULL */
    int64_t deadline_ns;       /* for requests in flight to finish */
    bool is_idle, is_aborted;
    bool is_snapshot; /* load the RDB file instead of the AOF */
};

/* DEBUG LOADAOF, on shard 0. Replies after the reload, or immediately with an error. */
void reload_begin(struct exec *x);

/* Like reload_begin, for DEBUG RELOAD NOSAVE. */
void reload_begin_snapshot(struct exec *x);

static inline bool reload_is_requested(const struct reload *reload) {
    return atomic_load_explicit(&reload->state, memory_order_acquire) == RELOAD_REQUESTED;
}

/* Call on each shard thread between event loop iterations if reload_is_requested. */
void reload_run(struct shard *shard);

/* Fails a waiting reload command when the server stops. On shard 0's thread. */
void reload_refuse(struct shard *shard);
