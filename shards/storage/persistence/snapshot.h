/* snapshot.h: point-in-time snapshots without fork, while the server keeps running.
 *
 * The snapshot point is a barrier on all shards (barrier.h), which shard 0 starts. Once all earlier writes have run
 * and no key is lent to another shard's transaction, each shard scans its keyspace (engine_snapshot.h) in time slices
 * and writes the entries to the file (persist/rdb/snapshot_writer.h). An entry that is about to change is saved first.
 * The file therefore holds what a single-threaded server would have held at that point.
 *
 * The shards do not stop together: each passes the barrier at its own time. The file is still consistent, because the
 * same requests precede the barrier on every shard, so it has all of a cross-shard MSET or nothing.
 *
 * A large value is frozen instead and saved in slices, while commands keep changing it. The
 * parts that they change are kept until then.
 *
 * Memory: the blocks of the scans, plus what changes faster than the disk accepts it. While that exceeds the budget
 * (snapshot_budget.h), all writes wait.
 *
 * One snapshot runs at a time, for rdb_save.h, aof_rewrite.h, a full sync or repl_export.h. It begins and ends on
 * shard 0. */
#pragma once

#include "core/exec/engine_snapshot.h"
#include "persist/rdb/snapshot_frame.h"
#include "persist/rdb/snapshot_writer.h"
#include "shards/runtime/message.h"
#include "shards/runtime/task.h"
#include "shards/storage/persistence/snapshot_budget.h"

#include <stdatomic.h>

struct server;
struct shard;
struct snapshot;

/* One shard's share of a snapshot. */
struct snapshot_part {
    struct message message; /* carries the completion to shard 0 */
    struct snapshot *snapshot;
    struct shard *shard;
    struct engine_snapshot scan;
    struct tier_snapshot *cold; /* NULL unless values on flash remain to be saved */
    enum err cold_fault;        /* why some of them were not saved */
    struct snapshot_writer writer;
    struct snapshot_budget_share share;
    struct task task;
    struct budget *slice;         /* while a slice runs */
    int64_t slice_end_ns;         /* when the last slice ended */
    int64_t delayed_ns;           /* earliest time of the next slice (rdb-key-save-delay) */
    uint64_t commands;            /* the shard's command count after the last slice */
    uint64_t reported_keys;       /* already added to snapshot->keys_done */
    uint64_t reported_bytes;      /* writer.written_bytes at the end of the last slice */
    uint64_t dirty;               /* engine_stats.dirty at the snapshot point */
    size_t peak_bytes;            /* of the memory held */
    size_t retained_bytes;        /* of flushed databases, at the last check of the budget */
    unsigned entries_since_clock; /* entries since the clock was last read */
    bool is_scan_done;            /* all entries have been serialized */
    bool is_asleep;               /* the task is delayed until a write completes or the next poll */
    bool awaits_flash;            /* the last slice has ended because of a read from flash */
    bool is_throttling;           /* this part has closed GATE_BACKPRESSURE, so writes wait */
};

/* Where the file's reader accepts the definitions of search indexes. */
enum snapshot_indexes {
    SNAPSHOT_INDEXES_ANYWHERE,
    SNAPSHOT_INDEXES_IN_HEADER, /* a change just before the snapshot point fails with ERR_CANCELED */
    SNAPSHOT_INDEXES_REFUSED,   /* any index fails with ERR_UNSUPPORTED */
};

struct snapshot {
    struct server *server;
    /* Set by the caller. */
    int fd;                 /* an empty file; borrowed */
    enum rdb_target target; /* RDB_TARGET_BASALT: the base file of an AOF */
    unsigned version_max;   /* a value that needs a newer RDB version fails with ERR_UNSUPPORTED; 0: any */
    atomic_uint refused_version; /* the version that such a value has needed; or 0 */
    unsigned refused_types; /* bits 1 << enum value_type; a value of such a type fails with ERR_UNSUPPORTED */
    const struct slot_set *slots;  /* only these slots are saved; borrowed. NULL: all */
    enum snapshot_indexes indexes; /* no definitions are saved if `slots` is set */
    bool has_checksum;
    bool is_uncompressed;          /* overrides rdbcompression */
    bool omits_name_marks;         /* a replica of 0.3.0 refuses them in the blocks that arrive apart */
    bool is_final;                 /* writes are paused, and the server stops afterwards */
    bool is_abandonable;           /* a shutdown does not wait for a slow write; see has_abandoned */
    int stream_db;                 /* see struct rdb_file_info */
    const char *repl_id;           /* see struct rdb_file_info; read only by snapshot_begin */
    const struct buf *slot_record; /* see struct rdb_file_info; read only by snapshot_begin; may be NULL */
    /* Optional; called on each shard at the snapshot point, in arrival order. */
    void (*on_snapshot_point)(struct shard *shard, struct snapshot *snapshot);
    /* Optional; called on shard 0 when it has run exactly the requests that precede the snapshot point. */
    void (*on_begin)(struct shard *shard, struct snapshot *snapshot);
    /* Called on shard 0 when all blocks are written or the snapshot has failed (`fault`). The user then calls
     * snapshot_frame_write, on success, and snapshot_frame_deinit. */
    void (*on_end)(struct shard *shard, struct snapshot *snapshot);

    /* Optional; called on each shard when all its blocks have been written or dropped. */
    void (*on_part_end)(struct shard *shard);
    /* NULL for a file. Otherwise borrows each block until it calls op->on_done, as snapshot_pipe.h does. */
    void (*send_block)(struct shard *shard, struct snapshot *snapshot, struct io_file_op *op,
                       uint64_t block_end);

    struct snapshot_part *parts; /* one per shard */
    unsigned left;               /* shards that have not finished; owned by shard 0 */
    uint64_t dirty;              /* the dirty counter at the snapshot point, summed over all shards */
    struct snapshot_frame frame;
    atomic_uint_fast64_t end;        /* file offset of the next block */
    atomic_int fault;                /* enum err: the first error */
    atomic_uint refused_types_found; /* the bits of refused_types that occurred */
    bool has_refused_indexes;        /* it failed because of SNAPSHOT_INDEXES_REFUSED; owned by shard 0 */
    uint64_t indexes_version;        /* of the index definitions in the header; owned by shard 0 */
    atomic_uint_fast64_t keys, keys_done; /* at the snapshot point, and saved so far */
    atomic_bool has_abandoned;            /* a write may still run, so `fd` must never be closed */
    atomic_bool has_throttled;            /* writes have had to wait, and that has been logged */
    atomic_uint_fast64_t peak_bytes;      /* sum of the shards' peak memory; valid in on_end */
};

/* Starts a snapshot at the current point. Borrows `snapshot` until on_end. On shard 0. */
void snapshot_begin(struct shard *shard, struct snapshot *snapshot);

/* Aborts the snapshot with error `why`; on_end still runs. Any thread. */
void snapshot_fail(struct snapshot *snapshot, enum err why);

/* Why a snapshot may have reached the limit of its memory, and what to do. A constant text, for messages. */
const char *snapshot_explain_limit(const struct shard *shard);
