/* aof_internal.h: a shard's log as its two files see it: aof.c makes frames and tickets, aof_fsync.c
 * follows the frames to the disk. For these alone. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "persist/aof/aof_writer.h"
#include "shards/durability/aof.h"
#include "shards/durability/group_commit.h"
#include "shards/runtime/commit_group.h"

#include <stdatomic.h>

enum { AOF_LAST_WRITES = 32768 };

struct aof_slot {
    struct link link;
    struct segment_frame frame;
    uint64_t seq;
    struct buf payload;
    bool is_filled;
    size_t counted; /* of queued_bytes */
};

struct aof {
    struct shard *shard;
    struct aof_writer writer;
    enum aof_sync sync;
    struct link queue; /* of aof_slot (I1) */
    size_t queued_bytes;
    uint64_t last_seq; /* I2 */
    size_t seen;       /* bytes of pending effects whose origin is known (I4) */
    int seen_db;       /* the database that these have selected */
    bool is_own_frame; /* the command that runs gets a frame of its own */
    bool is_dirty;     /* a frame was made since the last mark */
    bool is_full;      /* counted in server->aof->full_count */
    /* frames that no mark of all shards stands behind */
    bool is_uncovered; /* they are too old */
    uint64_t common_epoch;
    int64_t covered_ns; /* when that mark last went on, or there were none */
    /* marks that are not known to be durable: the oldest such, and the newest */
    uint64_t marker_seq, marker_epoch;
    uint64_t next_marker_seq, next_marker_epoch;
    /* another segment */
    struct aof_rotation *border;    /* who waits for the old one's end; NULL: nobody */
    struct aof_slot *rotation_slot; /* its place in the queue, which is never filled */
    bool is_rotation_reported;
    bool is_leaving; /* the AOF is being disabled: new replies do not wait for it */
    bool is_closing; /* no reply is held any more, and other shards may have stopped */
    /* held replies */
    struct group_commit group;
    struct commit_queue commits;
    uint64_t acked; /* I5 */
    uint64_t floor; /* I4 */
    /* The mark that began this policy: what stands before it is promised to nobody until all shards have it. */
    uint64_t always_seq;
    uint64_t always_end_seq; /* the marker that ended it: frames up to here still need an fsync */
    uint64_t last_write[AOF_LAST_WRITES];
    struct shard_set interested;
    uint64_t *wanted; /* per coordinator: the highest ticket that it may hold a reply for */
};

/* Pending plain effects become a frame. */
void aof__end_frame(struct aof *log);

/* The writer's options for a segment; `seq` and `before` are left to the caller. */
struct aof_writer_options aof__writer_options(const struct shard *shard, struct io_fs *fs,
                                              const struct aof_options *segment);

/* The policy that the writer follows: `always` lasts until its last frame is durable. */
static inline enum aof_sync aof__write_policy(const struct aof *log) {
    return log->writer.durable < log->always_end_seq ? AOF_SYNC_ALWAYS : log->sync;
}

/* Appends a mark. */
void aof__put_marker(struct aof *log, uint64_t epoch, uint64_t settled);

/* While there is a border: tells when the segment before it is complete. On the shard's own thread. */
void aof__check_rotation(struct aof *log);

/* Moves filled places to the writer. */
void aof__drain(struct aof *log);

/* Commits what the writer has stored, and releases the replies that waited for it. */
void aof__commit(struct aof *log);

/* The file that failed is closed; others may be well. */
void aof__reset_errors(struct shard *shard);

/* Closes the file; the shard has no log afterwards. */
void aof__free(struct aof *log);

/* Empties the engine's effects; the next ones select their database anew. */
void aof__clear_effects(struct aof *log);
