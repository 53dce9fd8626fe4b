/* recovery.h: loads the AOF or an RDB file at startup and, with appendonly yes, opens the AOF for writing.
 *
 * All shard threads take part. They scan the segments in parallel, one computes how much of each to keep (the
 * consistent cut), and each replays its segments, directly into its own engine if the shard count is unchanged. Damage
 * that a crash cannot explain stops startup with a log line that gives file, offset and remedy. No segment is modified
 * until its whole generation has been validated. */
#pragma once

#include "persist/aof/manifest.h"

struct recovery;
struct server;
struct shard;

/* True if there is a file to load or an AOF to open. */
bool recovery_is_needed(const struct server *server);

/* True if preload-file names other files than the server's own AOF. It applies only to the first load. */
bool recovery_has_preload(const struct server *server);

/* Logs a warning if the configuration leaves an AOF unloaded that is probably this server's. Call before recovery. */
void recovery_report_unused_aof(struct server *server);

/* Call before the shard threads start. Paths come from the configuration, relative to the working directory (`dir`). */
struct recovery *recovery_new(struct server *server);
void recovery_free(struct recovery *recovery);

/* Makes the shards serve clients while they load (loading.h). Call before recovery_run. */
void recovery_set_serving(struct recovery *recovery);

/* If there is anything to load, sets server->recovery and makes clients get -LOADING. On the main thread, before the
 * shard threads start. */
void recovery_prepare_start(struct server *server);

/* Loads the data without modifying any file or opening an AOF. Call before recovery_run. */
void recovery_set_read_only(struct recovery *recovery);

/* Like recovery_set_read_only, but loads the AOF even with appendonly no. */
void recovery_set_read_only_aof(struct recovery *recovery);

/* For the offline checks: like recovery_set_read_only, but loads the given files instead of the configured ones, takes
 * no lock, and leaves data that must not be used. `file` is an RDB file or, with `is_aof`, one AOF file of Redis. If
 * it is NULL, `location` names an AOF with a manifest. Borrows the strings. */
struct recovery_check {
    bool is_aof;
    const char *file;
    struct manifest_location location;
};

void recovery_set_check(struct recovery *recovery, struct recovery_check check);

/* Makes the load a *dry run*, which finds out whether a start would refuse the configured files. It locks and changes
 * nothing, and keeps no key, so a server may be running beside it. It decodes every value of an RDB file and verifies
 * all checksums, but runs no command of an AOF. Of segments that a server is writing, it reads only the headers. Call
 * before recovery_run. */
void recovery_set_dry_run(struct recovery *recovery);

/* Call on every shard thread after opening its io; returns when all have finished. Returns false on all threads,
 * with the reason logged, if loading failed or a shutdown interrupted it. */
bool recovery_run(struct recovery *recovery, struct shard *shard);

/* True if the load has failed or was interrupted, so that the shards may lack keys. False for NULL. */
bool recovery_has_failed(const struct recovery *recovery);

/* Like recovery_run for all shards on one thread, for the simulator. */
bool recovery_run_single_thread(struct recovery *recovery);
