/* rdb_save.h: schedules RDB saves and tracks their status: SAVE, BGSAVE, the `save` directive and shutdown.
 *
 * The file is written under a temporary name, fsynced and renamed, so a complete file always exists. Clients are
 * served during every kind of save; SAVE differs from BGSAVE only in replying later.
 *
 * Owner: shard 0. */
#pragma once

#include "core/base/err.h"
#include "core/base/link.h"

#include <stdatomic.h>
#include <stdint.h>

struct exec;
struct deferred;
struct rdb_save_run;
struct server;
struct shard;

enum rdb_save_kind {
    RDB_SAVE_NONE,
    RDB_SAVE_BACKGROUND, /* replies when the save starts */
    RDB_SAVE_FOREGROUND, /* replies when the save ends */
    RDB_SAVE_FINAL,      /* the server stops afterwards */
};

/* Which saves may start. Memory that was emptied for a full sync must not replace the files. */
enum rdb_save_hold {
    RDB_SAVE_HOLD_NONE,    /* any save may start */
    RDB_SAVE_HOLD_EMPTIED, /* no save may start; requests are canceled */
    RDB_SAVE_HOLD_ALL,     /* no save may start; requests are queued */
};

struct rdb_save_request {
    enum rdb_save_kind kind;
    struct deferred *caller; /* NULL: no client is waiting */
    bool is_forced;          /* RDB_SAVE_FINAL: stop even if the save fails */
    bool is_for_flush;       /* triggered by FLUSHALL, and therefore short */
    /* The old file has keys that FLUSHALL deleted, so only another FLUSHALL or a shutdown cancels this save. */
    bool follows_flush;
};

struct rdb_save {
    struct rdb_save_run *run;        /* NULL: none in progress */
    struct rdb_save_request next;    /* starts after the current one */
    bool is_last_ok;                 /* rdb_last_bgsave_status */
    uint64_t failures;               /* of background saves, since the last success */
    atomic_int_fast64_t last_save_s; /* Unix time, initially of startup; any thread may read it */
    int64_t last_duration_s;         /* -1 before the first one */
    int64_t counted_from_ns;         /* monotonic time from which save points count; 0: not set yet */
    int64_t last_try_ns;             /* when a save point last triggered a save */
    uint64_t last_peak_bytes;        /* memory that the last successful snapshot held */
    uint64_t saves;                  /* successful saves */
    uint64_t saved_dirty;            /* the dirty counter as of the last snapshot */
    struct link flushall_waiters;    /* struct deferred: FLUSHALLs waiting for the next save */
    atomic_bool has_final;           /* a final save is queued, is running or has succeeded */
    /* The snapshot of a full sync, or NULL. Saves and AOF rewrites wait for it. */
    struct snapshot *sync_snapshot;
    enum rdb_save_hold hold;
    /* On a replica, the final save waits until the replication link has closed and its unapplied writes are known. */
    bool awaits_unapplied;
};

void rdb_save_init(struct rdb_save *save, int64_t now_s);

/* For INFO: elapsed seconds (-1 if idle), total keys and saved keys of the running save. */
int64_t rdb_save_current_s(const struct server *server);
uint64_t rdb_save_keys(const struct server *server);
uint64_t rdb_save_keys_done(const struct server *server);

/* True if no save is running or queued, and one could start. */
bool rdb_save_is_idle(const struct server *server);

/* True if a client may request a save: none is queued, and none is running except for FLUSHALL. */
bool rdb_save_can_request(const struct server *server);

/* Starts or queues a save; requires rdb_save_can_request. Takes `caller` (may be NULL) and replies according to
 * `kind`. */
void rdb_save_request(struct shard *shard, enum rdb_save_kind kind, struct deferred *caller, bool is_forced);

/* BGSAVE CANCEL: abandons the running background save, or else the scheduled one. It spares the save that follows
 * FLUSHALL. Returns the reply, or NULL if there is nothing to cancel. */
const char *rdb_save_cancel(struct server *server);

/* For replacing the data set: cancels the snapshots that no client waits for. Returns true if neither a save nor
 * the snapshot of a full sync is running, and no final save is queued. The end of a running save wakes shard 0. */
bool rdb_save_interrupt(struct server *server);

/* Sets save->hold, and starts a queued save if that allows it. RDB_SAVE_HOLD_ALL requires that none is running. */
void rdb_save_set_hold(struct shard *shard, enum rdb_save_hold hold);

/* Starts the queued save unless a save or rewrite is running. */
void rdb_save_start_pending(struct shard *shard);

/* Starts the queued save or checks the save points. Call at each tick. */
void rdb_save_tick(struct shard *shard);

/* engine_ops.on_flushed of shard 0. A crash must not restore what FLUSHALL deleted, so a running background save is
 * canceled. If save points are configured, a new save follows, and FLUSHALL waits for it when possible. */
void rdb_save_on_flushed(void *ctx, struct exec *x);

/* Replies to the deferred FLUSHALLs in `flushall_waiters`. For rdb_save_run.c. */
void rdb_save_reply_to_flushall(struct shard *shard, struct link *flushall_waiters);

/* Cancels any save or rewrite, saves, and stops the server on success or if `is_forced`. Takes `caller` (may be
 * NULL), which gets an error if the server keeps running. Returns false if a final save is already pending. */
bool rdb_save_and_stop(struct shard *shard, struct deferred *caller, bool is_forced);

/* True unless a final save is running or queued. */
bool rdb_save_can_stop(const struct server *server);

/* False once a final save is completing its file. That file may record the end of the replication stream, so no write
 * must follow it. */
bool rdb_save_can_abort_stop(const struct server *server);

/* SHUTDOWN ABORT; requires rdb_save_can_abort_stop. False: there is nothing to abort. */
bool rdb_save_abort_stop(struct shard *shard);

/* Cancels the running save and waits for it to end. Call when shard 0's thread exits. Clients are still served
 * afterwards, so whoever requests a save must first check that the server is not stopping. */
void rdb_save_end(struct shard *shard);
