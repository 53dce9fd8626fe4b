/* rdb_save_run.h: runs one RDB save: write a temporary file, fsync, rename. Private to rdb_save.c. */
#pragma once

#include "core/io/atomic_file.h"
#include "shards/runtime/background_io.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/persistence/snapshot.h"
#include "shards/storage/persistence/snapshot_path.h"

/* A round trip to one shard, which proves that the shard has seen the pause of writes before the final save. */
struct rdb_save_fence {
    struct message message;
    struct rdb_save_run *run;
};

struct rdb_save_run {
    struct rdb_save_request request;
    struct snapshot snapshot;
    struct background_io bg_io;
    struct io_fs *fs;
    int64_t begun_s;
    uint64_t dirty;               /* the dirty counter at the snapshot point, summed over all shards */
    struct link flushall_waiters; /* FLUSHALLs waiting for this save */
    unsigned fences;              /* round trips that have not returned */
    enum err fault;
    bool is_closing;    /* the last step has begun, which cannot be canceled */
    bool has_left_file; /* succeeded without replacing the snapshot */
    struct snapshot_path names;
    struct atomic_file file;
};

/* Starts a save; none may be in progress. Takes request->caller. On shard 0. */
void rdb_save_run_start(struct shard *shard, const struct rdb_save_request *request);

/* Records the result before `run` is freed. For a final save, returns true if the server may stop. In rdb_save.c. */
bool rdb_save_on_done(struct shard *shard, const struct rdb_save_run *run);
