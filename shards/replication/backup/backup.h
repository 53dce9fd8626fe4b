/* backup.h: the state of BACKUP (Redis 8.10). There is one backup at a time.
 *
 *     idle --START--> pending --> snapshotting --> incrementing --SEAL--> sealed --CLEANUP--> idle
 *                        '-------------'----------------'--ABORT, an error--> failed --CLEANUP--> idle
 *
 * START is also valid in the state `failed`. A command only records what is wanted, and backup_run does the work.
 * shard->backup is NULL except on shard 0 after START or CLEANUP. The caller holds shard 0's baton. */
#pragma once

#include "persist/backup/backup_files.h"

struct deferred;
struct server;
struct shard;

enum backup_state {
    BACKUP_IDLE,
    BACKUP_PENDING,      /* waits for its files, or for another snapshot to end */
    BACKUP_SNAPSHOTTING, /* the base is being written */
    BACKUP_INCREMENTING, /* the base is complete */
    BACKUP_SEALED,
    BACKUP_FAILED,
};

/* What BACKUP STATUS shows. All zero while idle. */
struct backup_status {
    enum backup_state state;
    char error[BACKUP_ERROR_SIZE]; /* why it has failed */
    int64_t start_s, end_s;        /* Unix times of START and of the seal */
};

/* The result is valid until the next call of another function. */
const struct backup_status *backup_status(const struct server *server);

/* True from START until the backup is sealed or has failed. */
bool backup_is_in_progress(const struct server *server);

/* On shard 0's own thread, in each iteration in which shard->backup is not NULL. */
void backup_run(struct shard *shard);

/* On shard 0's own thread, at a shutdown: deletes a backup that is not sealed, and waits for that unless the disk is
 * slow. */
void backup_stop(struct shard *shard);

/* True if backup_stop has left a file operation running. That uses the server's memory, so the process must exit
 * without freeing it. Also on the main thread, after the shards have ended. */
bool backup_is_abandoned(const struct server *server);

/* On any shard. */
void backup_deinit(struct shard *shard);

/* ---- for the subcommands ----
 *
 * Each takes `caller`, which may be NULL, and replies OK or an error once the directory shows the result. */

/* NULL, or why no backup can be taken now. */
const char *backup__find_obstacle(const struct shard *shard);

/* Requires the state `idle` or `failed`. */
void backup__start(struct shard *shard, struct deferred *caller);

/* True in the state `incrementing` until backup__seal, which requires that. */
bool backup__can_seal(const struct shard *shard);
void backup__seal(struct shard *shard, struct deferred *caller);

/* Deletes the files. The state becomes `failed` or, if `error` is NULL, `idle`. Requires an earlier backup__start. */
void backup__discard(struct shard *shard, const char *error, struct deferred *caller);

/* Like backup__discard without an error, and then deletes what an earlier run of the server has left. Requires that no
 * backup is in progress, and that the server is not stopping. */
void backup__clean_up(struct shard *shard, struct deferred *caller);

/* The absolute path of a file. Requires the state `incrementing` or `sealed`, and is valid while that lasts. */
const char *backup__path(const struct shard *shard, enum backup_file file);
