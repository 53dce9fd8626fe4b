/* shard_log_internal.h: a shard's log as its two files see it: shard_log.c makes frames and tickets, shard_log_disk.c
 * follows the frames to the disk. For these alone. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "persist/aof_writer.h"
#include "shards/group_commit.h"
#include "shards/shard_log.h"

#include <stdatomic.h>

enum { SHARD_LOG_LAST_WRITES = 32768 };

struct log_slot {
    struct link link;
    struct segment_frame frame;
    uint64_t seq;
    struct buf payload;
    bool is_filled;
    size_t counted; /* of queued_bytes */
};

struct shard_log {
    struct shard *shard;
    struct aof_writer writer;
    enum aof_sync sync;
    struct link queue; /* of log_slot (I1) */
    size_t queued_bytes;
    uint64_t last_seq; /* I2 */
    size_t seen;       /* bytes of pending effects whose origin is known (I4) */
    int seen_db;       /* the database that these have selected */
    bool is_own_frame; /* the command that runs gets a frame of its own */
    bool is_dirty;     /* a frame was made since the last mark */
    bool is_full;      /* counted in server->logs_full */
    /* frames that no mark of all shards stands behind */
    bool is_uncovered; /* they are too old */
    uint64_t common_epoch;
    int64_t covered_ns; /* when that mark last went on, or there were none */
    /* marks that are not known to be durable: the oldest such, and the newest */
    uint64_t mark_seq, mark_epoch;
    uint64_t next_mark_seq, next_mark_epoch;
    /* another segment */
    struct shard_log_border *border; /* who waits for the old one's end; NULL: nobody */
    struct log_slot *border_slot;    /* its place in the queue, which is never filled */
    bool is_border_told;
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
    uint64_t last_write[SHARD_LOG_LAST_WRITES];
    struct shard_set interested;
    uint64_t *wanted; /* per coordinator: the highest ticket that it may hold a reply for */
};

/* Pending plain effects become a frame. */
void shard_log__cut(struct shard_log *log);

/* The writer's options for a segment; `seq` and `before` are left to the caller. */
struct aof_writer_options shard_log__writer_options(const struct shard *shard, struct io_fs *fs,
                                                    const struct shard_log_options *segment);

/* The policy that the writer follows: `always` lasts until its last frame is durable. */
static inline enum aof_sync shard_log__write_policy(const struct shard_log *log) {
    return log->writer.durable < log->always_end_seq ? AOF_SYNC_ALWAYS : log->sync;
}

/* Appends a mark. */
void shard_log__put_mark(struct shard_log *log, uint64_t epoch, uint64_t settled);

/* While there is a border: tells when the segment before it is complete. On the shard's own thread. */
void shard_log__check_border(struct shard_log *log);

/* Moves filled places to the writer. */
void shard_log__drain(struct shard_log *log);

/* Commits what the writer has stored, and releases the replies that waited for it. */
void shard_log__commit(struct shard_log *log);

/* The file that failed is closed; others may be well. */
void shard_log__forget_faults(struct shard *shard);

/* Closes the file; the shard has no log afterwards. */
void shard_log__free(struct shard_log *log);

/* Empties the engine's effects; the next ones select their database anew. */
void shard_log__forget_effects(struct shard_log *log);
