/* recovery_internal.h: the state of a recovery as its files see it: recovery.c takes the steps, recovery_check.c judges
 * the files. For these alone. */
#pragma once

#include "core/io/io.h"
#include "persist/aof/aof_cut.h"
#include "persist/aof/aof_load.h"
#include "persist/aof/aof_writer.h"
#include "persist/aof/manifest.h"
#include "persist/aof/redis_files.h"
#include "persist/aof/reshard.h"
#include "persist/rdb/rdb_load.h"

#include <pthread.h>
#include <stdatomic.h>

enum { RECOVERY_WHY_MAX = 1024 };

/* One segment of the generation at hand. */
struct recovery_segment {
    bool is_open;
    struct recovery *recovery;
    unsigned index;
    struct segment_reader reader;
    struct segment_scan scan;
    struct aof_cut_tail tail;
    struct aof_load_stats loaded;
    int64_t next_tell_ns; /* progress */
    uint64_t told_bytes;  /* of loading.loaded_bytes */
};

enum recovery_step {
    STEP_PREPARE,
    STEP_RDB_LOAD,
    STEP_RDB_JUDGE,
    STEP_REDIS_REPLAY,
    STEP_REDIS_BEGIN,
    STEP_REDIS_WRITE,
    STEP_REDIS_ADOPT,
    STEP_SCAN,
    STEP_CUT,
    STEP_TRIM,
    STEP_TURN_OVER,
    STEP_TAKE,
    STEP_PUT,
    STEP_DROP,
    STEP_REPLAY,
    STEP_NEXT_GENERATION,
    STEP_RENEW,
    STEP_OPEN,
    STEP_FINISH,
    STEP_GIVE_UP,
    STEP_DONE,
};

struct recovery {
    struct server *server;
    enum recovery_step step;
    struct manifest_location place;
    struct manifest manifest;
    pthread_barrier_t barrier;
    atomic_bool has_failed; /* I1 */
    bool is_serving;
    bool is_looking;              /* no file may change */
    bool is_log;                  /* the log is loaded, and not a snapshot */
    const char *what;             /* is loaded, for messages */
    struct recovery_rdb *rdb;     /* NULL: there is none, or it has been loaded */
    uint64_t rdb_end;             /* of the last RDB file: commands may follow */
    struct recovery_redis *redis; /* NULL: there is nothing to take over */
    unsigned engines_first;       /* how many engines these are loaded into; 0: that is done */
    struct config *config;        /* for engines of our own: the shards' snapshots come and go */
    unsigned threads;

    /* the generation at hand; its number in the manifest's array is the number of those before */
    size_t generations_done;
    struct manifest_generation *generation;
    struct recovery_segment *segments;
    unsigned segment_count;
    struct engine **engines; /* where its keys are, or NULL before the first */
    unsigned engine_count;
    struct engine **previous; /* where the keys of the ones before are */
    unsigned previous_count;
    struct reshard *move;

    /* over all generations */
    uint64_t epoch; /* the last mark in any segment of the last generation: marks are numbered above it */
    bool are_tails_complete; /* the open generation lost nothing from the page cache */
    uint64_t settled;        /* the last one that all its segments have */
    uint64_t txn_count;
    uint64_t effects;
    uint64_t bytes;
    int64_t begun_ns;
    enum aof_sync sync; /* the policy under which the logs are opened */
};

/* The start has failed because of this file. False: it was given up anyway, and nothing is told. */
bool recovery__fail(struct recovery *r, const char *file, const char *why);

/* Between two pieces of the work on segment k. ERR_CANCELED: the server is being stopped. */
enum err recovery__yield(struct recovery *r, unsigned k);

/* The path of a segment of the generation at hand. */
void recovery__path(const struct recovery *r, unsigned k, char *path);

/* ---- recovery_rdb.c: steps that concern an RDB file ---- */

/* Opens the file (copies the path), for as many engines as there are shares; `is_base`: a log follows it. The start
 * may have failed then. */
void recovery__rdb_open(struct recovery *r, const char *path, unsigned shares, bool is_base);

/* The file must have this size and checksum. */
void recovery__rdb_expect(struct recovery *r, uint64_t bytes, uint64_t crc);
void recovery__rdb_close(struct recovery *r);

/* Loads the keys of engine k. */
void recovery__rdb_load(struct recovery *r, unsigned k);

/* All shares have been loaded: is the file whole? */
void recovery__rdb_verify(struct recovery *r);

/* ---- recovery_redis.c: steps that take over what a stock Redis has left ---- */

/* There is no manifest of ours: is there anything of Redis? r->redis is NULL if not, or when the start has failed. */
void recovery__redis_find(struct recovery *r);
void recovery__redis_close(struct recovery *r);

/* The commands behind the RDB file. */
void recovery__redis_replay(struct recovery *r);

/* All keys are where they belong: a base of our own is begun, written by all, and named by the manifest. */
void recovery__redis_begin(struct recovery *r);
void recovery__redis_write(struct recovery *r, unsigned k);
void recovery__redis_commit(struct recovery *r);

/* ---- recovery_check.c: steps that judge the files of the generation at hand ---- */

/* Tells those who ask for the progress how much there is to load, before anybody can ask. */
void recovery__sum_sizes(struct recovery *r);

/* Opens segment k, reads and verifies it. */
void recovery__scan(struct recovery *r, unsigned k);

/* Decides how much of each segment is kept. */
void recovery__cut(struct recovery *r);

/* Cuts segment k there and puts what is kept on the disk. */
void recovery__truncate(struct recovery *r, unsigned k);
