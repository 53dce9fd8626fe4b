/* rdb_save.h: when a snapshot is saved as an RDB file, and what is known about it: SAVE, BGSAVE, the `save` directive,
 * and the end of the server.
 *
 * The file is written under another name, synced, and renamed over the old one, so that at any moment there is a
 * whole one. Everybody is served meanwhile, whichever command began it; SAVE only answers later than BGSAVE.
 *
 * Owner: shard 0. */
#pragma once

#include "core/base/err.h"
#include "core/base/link.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct exec;
struct deferred;
struct rdb_save_run;
struct server;
struct shard;

enum rdb_save_kind {
    RDB_SAVE_NONE,
    RDB_SAVE_BACKGROUND, /* the caller, if any, is answered when it has begun */
    RDB_SAVE_FOREGROUND, /* when it has ended */
    RDB_SAVE_FINAL,      /* the server stops afterwards */
};

struct rdb_save_request {
    enum rdb_save_kind kind;
    struct deferred *caller; /* NULL: nobody waits */
    bool is_forced;          /* RDB_SAVE_FINAL: the server stops although saving has failed */
    bool is_for_flush;       /* it is FLUSHALL's, and so a short one */
};

struct rdb_save {
    struct rdb_save_run *run;        /* under way; NULL: none */
    struct rdb_save_request next;    /* follows what is under way */
    bool is_last_ok;                 /* how the last one ended */
    atomic_int_fast64_t last_save_s; /* unix time; at first that of the start. Any thread reads it */
    int64_t last_duration_s;         /* -1: there was none */
    int64_t counted_from_ns;         /* the directive's seconds, by a clock that nobody sets; 0: not yet */
    int64_t last_try_ns;             /* when the last one was begun by the directive */
    uint64_t last_peak_bytes;
    uint64_t saves;
    uint64_t saved_dirty; /* changes that the last one holds, since the start */
    struct link flushed; /* runs of FLUSHALL that are answered when the next one has ended; struct deferred */
    atomic_bool is_broken; /* the last snapshot could not be saved */
};

void rdb_save_init(struct rdb_save *save, int64_t now_s);

/* For INFO. Shard 0. */
int64_t rdb_save_current_s(const struct server *server);
uint64_t rdb_save_keys(const struct server *server);
uint64_t rdb_save_keys_done(const struct server *server);

/* True if nobody else's snapshot is under way or waits to begin. Shard 0, as all below. */
bool rdb_save_is_idle(const struct server *server);

/* The same, or the one under way is FLUSHALL's: a client's follows it. */
bool rdb_save_can_request(const struct server *server);

/* Begins one, or as soon as what is under way is over; rdb_save_can_request must be true. Takes `caller`, a command
 * to be answered as `kind` says; may be NULL. */
void rdb_save_request(struct shard *shard, enum rdb_save_kind kind, struct deferred *caller, bool is_forced);

/* Begins what waits, if it may begin now. */
void rdb_save_start_pending(struct shard *shard);

/* The same, or one that the `save` directive wants. Once a tick. */
void rdb_save_tick(struct shard *shard);

/* engine_ops.on_flushed of shard 0. A crash must not bring back what FLUSHALL has deleted: a snapshot that is under
 * way is given up, and where the directive wants snapshots another one follows, for which FLUSHALL waits if it can. */
void rdb_save_on_flushed(void *ctx, struct exec *x);

/* Answers the commands that have waited for this. (rdb_save_run.c) */
void rdb_save_reply_to_flushall(struct shard *shard, struct link *flushed);

/* Saves, and then stops the server if all went well, or in any case with `is_forced`; gives up what is under way. Takes
 * `caller`, the command that is answered if the server goes on; may be NULL. False: that is under way already. */
bool rdb_save_and_stop(struct shard *shard, struct deferred *caller, bool is_forced);

/* False: rdb_save_and_stop would refuse. */
bool rdb_save_can_stop(const struct server *server);

/* SHUTDOWN ABORT. False: there is nothing to abort. */
bool rdb_save_abort_stop(struct shard *shard);

/* Gives up what is under way and waits until nothing is left of it. At the end of shard 0's thread. */
void rdb_save_end(struct shard *shard);
