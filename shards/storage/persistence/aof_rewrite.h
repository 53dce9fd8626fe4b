/* aof_rewrite.h: AOF rewrite (BGREWRITEAOF), without fork.
 *
 * The AOF rotates to a new generation of segments, and a snapshot taken at the rotation point becomes its base.
 * At every step the files in the manifest hold the whole data set.
 *
 * A *generation* is a set of segments, one per shard. The *manifest* is the file that lists the base and the
 * generations that recovery must load.
 *
 * Only one rewrite or RDB save runs at a time. Owner: shard 0. */
#pragma once

#include "persist/aof/manifest.h"

#include <stdint.h>

struct aof_rewrite_run;
struct server;
struct shard;

/* Detects a server on another host that writes the same AOF, which the lock does not reach. */
struct aof_rewrite_rivalry {
    uint64_t own_number; /* of the last generation that a rewrite has created; 0: none */
    unsigned count;      /* consecutive rewrites that have found a later generation */
};

struct aof_rewrite {
    struct aof_rewrite_run *run; /* NULL: none in progress */
    bool is_scheduled;           /* start one after the current operation */
    /* Like is_scheduled, but reported to the client as started: it only waits for a canceled operation to end. */
    bool is_starting;
    bool is_last_ok;   /* aof_last_bgrewrite_status */
    bool is_suspended; /* see aof_toggle_suspend */
    bool is_replacing; /* from when the AOF is suspended or orphaned until the new one is complete */
    /* No manifest lists the segments: the AOF was enabled at run time and has no base yet, or it is orphaned. */
    bool is_unlisted;
    bool is_orphaned;  /* from aof_rewrite_note_orphaned until a new AOF is complete or appendonly is no */
    unsigned restarts; /* how often the replacement of an orphaned AOF began again because files vanished */
    struct aof_rewrite_rivalry rivalry;
    /* The last rewrite ran with appendonly no. Nothing was appended since, and DEBUG LOADAOF may load it. */
    bool is_standalone;
    int64_t last_duration_s;  /* -1 before the first one */
    int64_t last_try_ns;      /* when the last rewrite started; monotonic clock */
    uint64_t last_peak_bytes; /* memory that the last rewrite's snapshot held */
    uint64_t count;           /* successful rewrites */
    uint64_t failures;        /* since the last success */
    uint64_t closed_bytes;    /* size of the base and the closed segments */
    uint64_t base_bytes;      /* total AOF size after the last rewrite or at startup */
};

void aof_rewrite_init(struct aof_rewrite *rewrite);

/* Starts a rewrite. None may be in progress. */
void aof_rewrite_start(struct shard *shard);

/* BGREWRITEAOF: starts a rewrite as soon as a canceled one has ended and a disabled AOF has closed. Returns false if
 * one is already in progress, unless that replaces an orphaned AOF. */
bool aof_rewrite_request(struct shard *shard);

/* Computes where the AOF belongs if the `dir` directive is `dir` (workdir.h). The location borrows `path_out`, which
 * has MANIFEST_PATH_MAX bytes. After an error, nothing may be written there. Blocks; any thread. */
enum err aof_rewrite_resolve(const struct server *server, const char *dir, char *path_out,
                             struct manifest_location *location_out) ATTR_MUST_USE;

/* Logs that a restart would not find the open AOF, and has an initial rewrite replace it at the next tick. Files that
 * it finds are kept in a subdirectory. If it fails, writes are refused until a retry succeeds. */
void aof_rewrite_note_orphaned(struct server *server, const char *why);

/* While is_orphaned: ends the pause after a failure, so that a shutdown waits for one more attempt. */
void aof_rewrite_retry_orphaned(struct server *server);

/* True if an AOF is open and holds the whole data set. */
bool aof_rewrite_has_aof(const struct shard *shard);

/* True if aof_rewrite_has_aof holds and a restart would find that AOF, with at most its last writes missing. */
bool aof_rewrite_is_aof_loadable(const struct server *server);

/* Starts a rewrite if one is scheduled or auto-aof-rewrite-percentage is reached. Call at each tick. */
void aof_rewrite_tick(struct shard *shard);

/* True unless a rewrite was started in the last `seconds`. */
bool aof_rewrite_backoff_elapsed(const struct shard *shard, int64_t seconds);

/* Cancels the running rewrite, if any. */
void aof_rewrite_cancel(struct server *server);

/* Like aof_rewrite_cancel, but spares a rewrite that was started with appendonly no. */
void aof_rewrite_cancel_unless_standalone(struct server *server);

/* Cancels the running rewrite and waits for it to end. Call when shard 0's thread exits. */
void aof_rewrite_end(struct shard *shard);

/* Seconds since the running rewrite started, or -1. For INFO. */
int64_t aof_rewrite_current_s(const struct server *server);

/* Total AOF size as of each shard's last tick. */
uint64_t aof_rewrite_aof_bytes(const struct server *server);
