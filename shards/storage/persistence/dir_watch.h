/* dir_watch.h: notices when `dir` or the AOF's files are no longer what their paths name.
 *
 * A check runs as background I/O, so a hung disk blocks no shard. It makes the process enter the directory that `dir`
 * names now, and has an orphaned AOF written again (aof_rewrite_note_orphaned).
 *
 * Owner: shard 0.
 *
 * It does not use inotify, whose instances are limited per user. */
#pragma once

#include "core/base/err.h"

#include <limits.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/stat.h>

struct server;
struct shard;

/* All zeros is the initial state. */
struct dir_watch {
    unsigned pending; /* checks in progress */
    int64_t next_ns;  /* of the next periodic check, on the io_now_ns clock */
    bool is_suspect;  /* the last check found the AOF orphaned */
    bool is_foreign;  /* the last check found another user's directory at `dir` */
    bool has_entered; /* the working directory has changed since dir_watch_take_change */
    /* Set before the working directory first changes, so a thread that sees the new directory sees this flag too. */
    atomic_bool has_ever_entered;
    /* The snapshot file that this server last found or wrote, and how many foreign ones it has kept. Both belong to the
     * background thread (snapshot_path.h). */
    struct stat last_snapshot;
    unsigned kept_snapshots;
    /* Like last_snapshot, but only for the path of the start, to which CONFIG SET may return after a save elsewhere. */
    struct stat home_snapshot;
    char home_path[PATH_MAX + NAME_MAX + 1];
};

/* Starts the periodic check when it is due. Call at each tick. */
void dir_watch_tick(struct shard *shard);

/* True if the working directory has been replaced since the last call. */
bool dir_watch_take_change(struct server *server);

/* True if the server has started its shards, and is not stopping. */
bool dir_watch_can_check(const struct server *server);

/* True if there also is a complete AOF. */
bool dir_watch_can_check_aof(const struct server *server);

/* Starts a check at once, and calls `done` on shard 0 after acting on it. Requires dir_watch_can_check.
 * Unless `probe` is NULL, it runs with the check on the background thread, and `done` gets its result. */
typedef enum err dir_watch_probe(const struct server *server);
typedef void dir_watch_done(struct shard *shard, enum err probe_fault);
void dir_watch_check(struct shard *shard, dir_watch_probe *probe, dir_watch_done *done);

/* Waits for the checks in progress. Call when shard 0's thread exits. */
void dir_watch_end(struct shard *shard);
