/* snapshot.h: writing down all data as of one moment, while the server goes on.
 *
 * Shard 0 sends a *cut* to all shards at one place of the order of arrival, as it does with marks (aof_epoch.h). Each
 * shard, as soon as what arrived before has run and nothing of it is lent, begins to walk through its tables
 * (engine_snapshot.h), in slices between its turns, and writes what it finds into a file
 * (persist/rdb/snapshot_writer.h). Whatever is about to change is written down first. So the file holds what a
 * single-threaded server would have held at that place of the order.
 *
 * A value of many megabytes takes longer to write down than anybody should wait. When a command is about to change
 * one, its key is locked first, as if it were lent (key_locks.h), and written down in slices; the command waits, all
 * others go on.
 *
 * Memory: one block or two per shard, and what commands change faster than the disk takes it; beyond
 * SNAPSHOT_EARLY_BYTES_MAX per shard, writes of all clients wait.
 *
 * One snapshot at a time; rdb_save.h and the log's rewriting are its users. Begun and ended on shard 0. */
#pragma once

#include "core/exec/engine_snapshot.h"
#include "persist/rdb/snapshot_frame.h"
#include "persist/rdb/snapshot_writer.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/message.h"
#include "shards/runtime/request.h"
#include "shards/runtime/task.h"

#include <stdatomic.h>

struct server;
struct shard;
struct snapshot;

enum { SNAPSHOT_EARLY_BYTES_MAX = 64 << 20 };

/* A shard's part. */
struct snapshot_part {
    struct message message; /* the cut on its way there, or the end on its way back */
    struct snapshot *snapshot;
    struct shard *shard;
    struct lock_waiter waiter;
    struct engine_snapshot cut;
    struct snapshot_writer writer;
    struct task job;
    int64_t deadline_ns; /* of the slice */
    int64_t rested_ns;   /* when the last slice ended */
    int64_t delayed_ns;  /* not to go on before, for tests (rdb-key-save-delay) */
    uint64_t commands;   /* that the shard had run by then */
    uint64_t told_keys;  /* of snapshot->keys_done */
    uint64_t dirty;      /* engine_stats.dirty at the cut */
    size_t peak_bytes;   /* the most memory that the writer has had */
    unsigned looked;     /* entries since the last look at the clock */
    struct link wanted;  /* large values that somebody wants to change: struct snapshot_wanted */
    bool is_walked;      /* all entries have been written down */
    bool is_asleep;      /* the job waits for a write to end */
    bool is_resting;     /* or for its time (task_add_delayed) */
    bool is_choked;      /* counted in server->aof->full_count */
};

struct snapshot {
    struct server *server;
    /* To be filled by who begins it. */
    int fd;           /* of an empty file; stays the caller's */
    bool is_aof_base; /* for our own log: nothing is left out that an RDB file has no place for */
    bool is_summing;
    /* On each shard where the cut arrives, in the order of arrival. NULL: nothing is to be done. */
    void (*on_cut)(struct shard *shard, struct snapshot *snapshot);
    /* On shard 0: all blocks have been written, and `frame` is to follow (snapshot_frame_write, then
     * snapshot_frame_deinit); or it was given up (`fault`). */
    void (*on_end)(struct shard *shard, struct snapshot *snapshot);

    struct snapshot_part *shares; /* one per shard */
    unsigned left;                /* shards that are not through; shard 0 */
    uint64_t dirty;               /* at the end: changes that it holds, since the start */
    struct snapshot_frame frame;
    atomic_uint_fast64_t end; /* of the file: where the next block goes */
    atomic_int fault;         /* enum err: why it is given up */
    atomic_uint_fast64_t keys, keys_done;
    atomic_uint_fast64_t peak_bytes; /* at the end: the most memory that each shard needed at once, in all */
};

/* Takes the cut now. The file is open. On shard 0. */
void snapshot_begin(struct shard *shard, struct snapshot *snapshot);

/* Gives it up, for this reason; on_end follows. Any thread. */
void snapshot_fail(struct snapshot *snapshot, enum err why);

/* The request is about to run: locks those of its keys whose values are large and not written down yet. To be called
 * while shard->engine.snapshot is set, before the keys' locks are looked at. */
void snapshot_protect(struct shard *shard, const struct request *request);

/* The same for one key. */
void snapshot_protect_key(struct shard *shard, int db, struct bytes key, uint64_t hash);
