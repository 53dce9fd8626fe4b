/* rdb_save_run.h: one saving of a snapshot, from the wish to the renamed file; for rdb_save.c. */
#pragma once

#include "shards/durability/rdb_save.h"
#include "shards/durability/snapshot.h"
#include "shards/runtime/background_io.h"

enum { RDB_SAVE_PATH_MAX = 4096 };

/* A message to a shard and back. */
struct rdb_save_fence {
    struct message message;
    struct rdb_save_run *run;
};

struct rdb_save_run {
    struct rdb_save_request wish;
    struct snapshot snapshot;
    struct background_io errand;
    struct io_fs *fs;
    int64_t begun_s;
    uint64_t dirty;      /* changes that it holds, since the start */
    struct link flushed; /* save.flushed, of the time before it began */
    unsigned fences;     /* under way */
    enum err fault;
    char folder[RDB_SAVE_PATH_MAX];
    char path[RDB_SAVE_PATH_MAX * 2];
    char temporary[RDB_SAVE_PATH_MAX * 2];
};

/* Begins one; none may be under way. Takes the wish's caller. On shard 0. */
void rdb_save_run_start(struct shard *shard, const struct rdb_save_request *wish);

/* The run is over and will be freed. True: a final one has done its part, the server may stop. (rdb_save.c) */
bool rdb_save_on_done(struct shard *shard, const struct rdb_save_run *run);
