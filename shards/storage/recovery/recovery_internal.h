/* recovery_internal.h: recovery state, private to the recovery*.c files. A step reports failure through
 * recovery__fail. */
#pragma once

#include "core/io/io.h"
#include "persist/aof/aof_cut.h"
#include "persist/aof/aof_load.h"
#include "persist/aof/aof_writer.h"
#include "persist/aof/manifest.h"
#include "persist/aof/redis_files.h"
#include "persist/aof/reshard.h"
#include "persist/rdb/rdb_load.h"
#include "shards/storage/recovery/recovery.h"

#include <pthread.h>
#include <stdatomic.h>

enum {
    RECOVERY_WHY_MAX = 1024,
    /* Verifying a segment is one part in this many of its progress; replaying it is the rest. */
    RECOVERY_SCAN_SHARE = 128,
};

/* One segment of the current generation. */
struct recovery_segment {
    bool is_open; /* `reader` is open */
    struct recovery *recovery;
    unsigned index;
    struct segment_reader reader;
    struct segment_scan scan;
    struct aof_cut_tail tail; /* where the cut ends this segment */
    struct aof_load_stats loaded;
    int64_t next_report_ns;  /* earliest time of the next progress log line */
    uint64_t reported_bytes; /* already added to loading.loaded_bytes */
    uint64_t link_frame_seq; /* the last kept frame that is a replica's link frame; 0: none */
};

/* The last link frame of a replica in the generations so far. */
enum recovery_input_frames {
    RECOVERY_INPUT_FRAMES_NONE,
    RECOVERY_INPUT_FRAMES_CURRENT,
    RECOVERY_INPUT_FRAMES_STALE
};

/* recovery_next in recovery.c has the order of the steps. */
enum recovery_step {
    STEP_PREPARE,     /* find the files */
    STEP_RDB_LOAD,    /* load a snapshot, a base or an RDB preamble */
    STEP_RDB_DISCARD, /* empty the engines, after a file with commands or a bad keys file */
    STEP_RDB_VERIFY,
    STEP_WARM_RESTORE, /* what a keys file has besides keys */
    STEP_REDIS_REPLAY, /* the four steps of an import (recovery_redis.c) */
    STEP_REDIS_BEGIN,
    STEP_REDIS_WRITE,
    STEP_REDIS_COMMIT,
    STEP_SCAN,         /* read and verify the segments */
    STEP_CUT,          /* decide how much of each segment is kept */
    STEP_KEEP_DROPPED, /* copy the rest to other files */
    STEP_STORE_CUT,
    STEP_TRUNCATE,
    STEP_END_JOURNAL,   /* the segments no longer need the commit journal */
    STEP_RESHARD_BEGIN, /* the four steps that move the keys to other engines (reshard.h) */
    STEP_RESHARD_TAKE,
    STEP_RESHARD_PUT,
    STEP_RESHARD_END,
    STEP_REPLAY, /* execute the kept frames */
    STEP_NEXT_GENERATION,
    STEP_KEEP_ORIGINALS, /* copy the files in which something was skipped */
    STEP_ADD_GENERATION, /* the placement has changed: create new segments */
    STEP_OPEN_JOURNAL,   /* begin a new commit journal */
    STEP_OPEN,           /* open the segments for appending */
    STEP_FINISH,
    STEP_ABORT,
    STEP_DONE,
};

struct recovery {
    struct server *server;
    enum recovery_step step;
    struct manifest_location location;
    struct manifest manifest;
    pthread_barrier_t barrier;      /* separates the steps unless is_serving */
    atomic_bool has_failed;         /* I1 of recovery.c */
    bool is_serving;                /* clients are served during the load */
    bool is_startup;                /* neither a reload nor a tool */
    struct buf repl_state;          /* from aof_repl_state.h */
    struct repl_received *received; /* the input frames of a replica; NULL unless a start loads segments */
    struct buf indexes;             /* search index definitions for `engines` (search_persist.h) */
    bool is_single_thread;          /* one thread runs every shard's steps in turn */
    bool is_read_only;              /* no file may change */
    bool is_check;                  /* is_read_only, and the data is not used afterwards */
    bool is_dry_run;                /* is_check, of the configured files; see recovery_set_dry_run */
    bool is_aof_in_use;             /* with is_dry_run: a server may change the AOF at any time */
    const char *checked_file; /* with is_check: the one file to load, or NULL for the AOF at `location` */
    bool has_snapshot;        /* the data comes from dbfilename, also if that seeds a new AOF */
    bool is_preload;          /* the data comes from preload-file */
    bool has_kept_originals;  /* STEP_KEEP_ORIGINALS has run */
    /* The load has failed on an item that load-error-behavior skip would leave out. */
    atomic_bool has_unloadable;
    bool is_aof;                   /* loading the AOF rather than dbfilename */
    const char *what;              /* subject of error messages */
    struct recovery_rdb *rdb;      /* NULL: there is none, or it has been loaded */
    unsigned rdb_version;          /* 0: there is no RDB data */
    uint64_t rdb_end;              /* end offset of the RDB data; AOF commands may follow */
    struct recovery_redis *redis;  /* NULL: no Redis files to import */
    unsigned initial_engine_count; /* engines to load the RDB or Redis files into; 0 afterwards */
    struct config *config; /* private copy for temporary engines; CONFIG SET replaces the shards' copies */
    unsigned threads;
    const struct warm *warm;        /* NULL unless this is a warm start */
    struct buf scripts, hit_counts; /* the fields of its keys file */

    struct manifest later; /* the generations that recovery_copy.c has taken out of the manifest */
    /* The current generation; generations_done is its index in the manifest. */
    size_t generations_done;
    struct manifest_generation *generation;
    struct recovery_segment *segments;
    struct segment_patch *patches; /* from the commit journal, one per segment */
    unsigned segment_count;
    struct engine **engines; /* hold the keys loaded so far; NULL at first */
    unsigned engine_count;
    struct engine **previous; /* hold the keys of earlier generations during resharding */
    unsigned previous_count;
    struct reshard *reshard;

    /* Totals over all generations. */
    uint64_t epoch;           /* highest epoch in the last generation; new markers continue above it */
    uint64_t last_ticket;     /* the highest in any segment */
    enum aof_cut_cause cause; /* why the segments of the open generation end where they do */
    bool is_short;            /* the open generation's cut lacks writes that were durable */
    uint64_t settled;         /* the last epoch common to all segments of the open generation */
    uint64_t txn_count;       /* the highest transaction number; new ones continue above it */
    enum recovery_input_frames input_frames;
    uint64_t effects;
    uint64_t bytes;
    int64_t begun_ns;
    enum aof_sync sync;          /* the policy that the AOF is opened with */
    struct aof_journal *journal; /* from STEP_OPEN_JOURNAL until the shards take their queues */
};

/* Marks recovery as failed and logs the reason. Returns false, without logging, if the server is stopping anyway. */
bool recovery__fail(struct recovery *r, const char *file, const char *why);

/* Updates loading.loaded_bytes, given the offsets that the segment's scan and replay have reached. */
void recovery__report(struct recovery_segment *s, uint64_t scanned, uint64_t replayed);

/* Serves clients if the thread of segment k has used up its time slice. Returns ERR_CANCELED if the server is
 * stopping. */
enum err recovery__yield(struct recovery *r, unsigned k);

/* Writes the path of segment k of the current generation (MANIFEST_PATH_MAX bytes). */
void recovery__path(const struct recovery *r, unsigned k, char *path);

/* Closes the segments of the current generation, if there is one. */
void recovery__close_generation(struct recovery *r);

/* Frees what the files have had besides keys. */
void recovery__free_fields(struct recovery *r);

/* ---- recovery_rdb.c: loading an RDB file ---- */

/* Opens the file for loading; copies `path`. `is_base`: AOF commands follow it. */
void recovery__rdb_open(struct recovery *r, const char *path, bool is_base);

/* Makes recovery__rdb_verify require this size and checksum, which the manifest records for a base. A keys file
 * is read only up to `bytes`. */
void recovery__rdb_expect(struct recovery *r, uint64_t bytes, uint64_t crc);
void recovery__rdb_close(struct recovery *r);

/* Thread 0 prepares the load into r->engines; then every thread does its share. */
void recovery__rdb_begin(struct recovery *r);
void recovery__rdb_load(struct recovery *r, unsigned thread);

/* True if the load has stopped at a command in the file. Then every thread discards its keys, and after that thread 0
 * restarts, which asks for one engine. Also true for a keys file that is given up. */
bool recovery__rdb_must_restart(const struct recovery *r);
void recovery__rdb_discard(struct recovery *r, unsigned thread);
void recovery__rdb_restart(struct recovery *r);

/* After all threads have finished: returns why the load has failed, or NULL. */
const char *recovery__rdb_error(const struct recovery *r);

/* Checks the result and the checksum after all threads have finished. */
void recovery__rdb_verify(struct recovery *r);

/* ---- recovery_warm.c: a warm start ---- */

/* Opens the keys file as the RDB file to load. */
void recovery__warm_open(struct recovery *r);

/* At the end of STEP_PREPARE: uses up a keys file that is not guarded. */
void recovery__warm_begin(struct recovery *r);

/* Keeps the value of an AUX field, if it is one of warm.h. */
void recovery__warm_take_field(struct recovery *r, struct bytes name, struct bytes value);

/* STEP_WARM_RESTORE, on each shard. */
void recovery__warm_restore(struct recovery *r, struct shard *shard);

/* STEP_REPLAY for segment k: reads only the input frames of a replica. */
void recovery__warm_skip_replay(struct recovery *r, unsigned k);

/* Calls warm_finish. Returns false if the load has failed. Thread 0. */
bool recovery__warm_finish(struct recovery *r);

/* After STEP_RDB_DISCARD: forgets the keys file, and returns the first step of a start without it. Thread 0. */
enum recovery_step recovery__warm_give_up(struct recovery *r);

/* After a failure: logs how to start without the keys file. */
void recovery__warm_name_remedy(const struct recovery *r);

/* ---- recovery_redis.c: importing Redis files ---- */

/* Looks for Redis files when there is no Basalt manifest. r->redis stays NULL if there are none or the search fails. */
void recovery__redis_find(struct recovery *r);
void recovery__redis_close(struct recovery *r);

/* Replays the commands that follow the RDB data. */
void recovery__redis_replay(struct recovery *r);

/* After resharding: create a base file, write it on all threads, and list it in a new manifest. */
void recovery__redis_begin(struct recovery *r);
void recovery__redis_write(struct recovery *r, unsigned k);
void recovery__redis_commit(struct recovery *r);

/* ---- recovery_preload.c: preload-file; thread 0 ---- */

/* STEP_PREPARE. */
void recovery__preload_open(struct recovery *r);

/* The path in the directive. */
const char *recovery__preload_path(const struct recovery *r);

/* Like redis_files_find, for the files that the directive names. */
enum err recovery__preload_list(const struct recovery *r, struct redis_files *files_out, char *why,
                                size_t why_size) ATTR_MUST_USE;

/* Before generation `number` replaces the AOF: keeps its files, and removes its replication state. */
enum err recovery__preload_keep_aof(struct recovery *r, uint64_t number) ATTR_MUST_USE;

/* Before STEP_FINISH: records the restore durably. If that is not possible, fails the load and returns false. */
bool recovery__preload_commit(struct recovery *r) ATTR_MUST_USE;

/* STEP_FINISH: counts the keys as unsaved, and logs what the operator must do. */
void recovery__preload_finish(struct recovery *r, uint64_t key_count);

/* ---- recovery_skip.c: keys, function libraries and commands that cannot be loaded ---- */

/* True under load-error-behavior skip. */
bool recovery__skips(const struct recovery *r);

/* Decides about an item in the file at `path` that cannot be loaded. If it is to be skipped, logs and counts it and
 * returns true. Otherwise the caller must fail. Any thread. */
bool recovery__try_skip(struct recovery *r, const char *path, const char *why);

/* The context of an aof_skipper, which borrows it. */
struct recovery_file {
    struct recovery *recovery;
    const char *path;
};

/* Returns an aof_skipper that asks recovery__try_skip. */
struct aof_skipper recovery__skipper(struct recovery_file *file);

/* Logs and counts what the loader of an RDB file has skipped, or notes that it could have. */
void recovery__note_unloadable(struct recovery *r, const char *path, const struct rdb_load_result *result);

/* After a failure: logs the remedies, if the cause was something unloadable. */
void recovery__name_skip_option(const struct recovery *r);

/* True if something was skipped, and recovery__keep_originals must run before any file changes. */
bool recovery__must_keep_originals(const struct recovery *r);

/* Copies each file that was loaded, and that the server will later replace, to NAME.unloadable. Thread 0. */
void recovery__keep_originals(struct recovery *r);

/* At the end of a load that has skipped something: logs that, and has the files replaced by loadable ones. */
void recovery__finish_skipped(struct recovery *r);

/* ---- recovery_check.c: validating the current generation ---- */

/* Logs what to do about a damaged AOF, ending with the --fix-aof command for its file or directory. */
void recovery__name_repair(const struct recovery *r, const char *path);

/* Adds all segment sizes to loading.total_bytes, before INFO can be served. */
void recovery__sum_sizes(struct recovery *r);

/* Reads the patches of the current generation. Fails if its commit journal is listed, but missing or wrong. */
void recovery__read_journal(struct recovery *r);

/* STEP_END_JOURNAL and STEP_OPEN_JOURNAL. */
void recovery__end_journal(struct recovery *r);
void recovery__open_journal(struct recovery *r);

/* Opens segment k, reads and verifies it. */
void recovery__scan(struct recovery *r, unsigned k);

/* Decides how much of each segment is kept. */
void recovery__cut(struct recovery *r);

/* Logs what the cut drops from segment k, and copies it to a file of its own. */
void recovery__keep_dropped(struct recovery *r, unsigned k);

/* After the scan: makes a closed generation the last and open one, if it was that when its files were copied. */
void recovery__reopen_copied(struct recovery *r);

/* Before any truncation: removes the generations after such a one from the manifest, and sets their segments aside. */
void recovery__unlist_later(struct recovery *r);

/* Records the cut in the tail table, if it drops frames. */
void recovery__store_cut(struct recovery *r);

/* Truncates segment k to the cut and makes the rest durable. */
void recovery__truncate(struct recovery *r, unsigned k);

/* After the last generation's truncation: tells struct loading how far the AOF reaches. */
void recovery__note_ends(struct recovery *r);

/* ---- recovery_received.c ---- */

/* For aof_load_host.on_replica_frame, with the struct recovery_segment. */
void recovery__on_frame(void *segment);

/* After the segment's replay: reads the input frames of a replica that lie beyond the cut. */
enum err recovery__read_dropped_input_frames(struct recovery_segment *s) ATTR_MUST_USE;

/* Between a generation's replay and its truncation: updates r->input_frames, and records in the tail table if they are
 * stale. Thread 0. */
enum err recovery__check_input_frames(struct recovery *r) ATTR_MUST_USE;

/* After the last replay: passes a replica's unapplied writes, if there are any, and their position to `loading`. */
void recovery__take_received(struct recovery *r);

/* ---- recovery_engines.c ---- */

/* Moves the current engines to `previous` and sets up engines for `placement`. */
void recovery__begin_reshard(struct recovery *r, struct placement placement);

/* Defines the search indexes in an engine that has got its keys, from a file or from the `previous` engines. */
void recovery__define_indexes(const struct recovery *r, struct engine *engine, struct budget *budget);

/* Frees an array of engines, which may be NULL, and those of them that are temporary. */
void recovery__drop_engines(struct recovery *r, struct engine **engines, unsigned count);
