/* aof_internal.h: a shard's AOF state, private to the aof*.c files. The invariants cited here are in aof.c. */
#pragma once

#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/base/link.h"
#include "persist/aof/aof_writer.h"
#include "shards/request/gate/shared_budget.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_journal.h"
#include "shards/storage/persistence/fsync_delay.h"
#include "shards/storage/persistence/ticket.h"

#include <stdatomic.h>

/* A frame in aof->queue: either a place that a waiting request has reserved, or a complete frame behind such a
 * place. */
struct aof_reservation {
    struct link link;
    struct segment_frame frame;
    uint64_t seq; /* the frame's number */
    struct buf payload;
    bool is_filled;  /* the payload is complete */
    bool may_retry;  /* REQUEST_MAY_RETRY */
    uint64_t number; /* of the request, if it is from the link to the primary (aof_follower); otherwise 0 */
    size_t counted;  /* bytes charged to queued_bytes */
};

struct aof {
    struct shard *shard;
    struct aof_writer writer;
    struct ticket_holder tickets;
    uint64_t generation; /* of the writer's segment */
    enum aof_sync sync;  /* the appendfsync policy as of the last marker */
    struct link queue;   /* struct aof_reservation (I1) */
    size_t queued_bytes; /* memory of the queued frames that were not reserved */
    uint64_t last_seq;   /* number of the last frame or reservation */
    uint64_t write_seq;  /* number of the last one that is not a marker */
    size_t seen;         /* bytes of pending effects that have an LSN */
    int seen_db;         /* the database selected after those bytes */
    bool is_own_frame;   /* the running command gets its own frame */
    bool is_dirty;       /* a frame was appended since the last marker */
    /* The transaction from aof_begin_txn. */
    enum { AOF_TXN_NONE, AOF_TXN_WITHOUT_FRAMES, AOF_TXN_WITH_FRAMES } txn_state;
    struct segment_frame txn_part;
    struct shared_budget_loan unwritten;
    bool is_full; /* this AOF has closed GATE_BACKPRESSURE, so writes wait */
    /* The age of the frames after the last marker that all shards have appended (aof_check_marker_lag). */
    bool is_marker_overdue; /* such frames have waited too long for the next marker */
    bool was_covered;       /* there were no such frames at the last check */
    uint64_t common_epoch;  /* of that marker */
    int64_t covered_ns;     /* when common_epoch last advanced, or there were no such frames */
    /* The oldest and the newest marker that are not durable yet; a seq of 0 means none. */
    uint64_t marker_seq, marker_epoch;
    uint64_t next_marker_seq, next_marker_epoch;
    /* Segment rotation. */
    struct aof_rotation *rotation;             /* NULL: no rotation in progress */
    struct aof_reservation *rotation_boundary; /* the boundary in `queue`; never filled */
    bool is_rotation_reported;                 /* rotation->on_complete has been called */
    bool is_disabling;                         /* the AOF is being disabled; see aof_must_wait */
    struct aof_rotation *synced_rotation;      /* of aof_rotate_sync; NULL: none is waiting */
    uint64_t synced_rotation_seq;              /* the frame that it waits for */
    /* The commands of the link to the primary (aof_follower). */
    uint64_t applied;           /* the number of the last that has run here */
    uint64_t applied_written;   /* the highest that a frame of this segment has */
    uint64_t applied_in_writer; /* the highest in any frame that has left `queue` */
    /* The commit journal (aof_commit.c). */
    struct aof_journal_queue *journal_queue; /* NULL: there is none */
    struct aof_journal_progress journal;     /* as last polled */
    unsigned overlap_score;                  /* decides whether writes use the journal */
    /* Pending replies. */
    struct fsync_delay fsync_delay;
    uint64_t acked;                       /* the last frame that is stored, with all that it depends on */
    struct DYNARRAY(uint64_t) frame_cuts; /* the LSN at which each frame after `acked` ends */
    /* The marker that began appendfsync always. Earlier frames are not recorded as acknowledged until it is
     * durable on all shards. */
    uint64_t always_seq;
    /* The marker that ended appendfsync always; frames up to it still need an fsync. */
    uint64_t always_end_seq;
};

/* Turns the engine's pending effects into a frame. */
void aof__end_frame(struct aof *aof);

/* Returns the writer options for a segment; the caller sets `seq` and `base_seq`. */
struct aof_writer_options aof__writer_options(const struct shard *shard, struct io_fs *fs,
                                              const struct aof_options *segment);

/* The policy that the writer follows: `always` lasts until its last frame is durable. */
static inline enum aof_sync aof__write_policy(const struct aof *aof) {
    return aof->writer.durable < aof->always_end_seq ? AOF_SYNC_ALWAYS : aof->sync;
}

/* Appends an epoch marker. */
void aof__put_marker(struct aof *aof, uint64_t epoch, uint64_t settled);

/* During a rotation: calls on_complete once the old segment is complete. On the shard's own thread. */
void aof__check_rotation(struct aof *aof);

/* With aof->synced_rotation: syncs, and then calls its on_complete. On the shard's own thread. */
void aof__check_synced_rotation(struct aof *aof);

/* Moves the filled reservations at the head of the queue to the writer. */
void aof__drain(struct aof *aof);

/* Updates and returns aof->acked. */
uint64_t aof__count_acked(struct aof *aof);

/* Updates aof_status.acked_end. */
void aof__publish_end(struct aof *aof);

/* Reports to commit.h what the writer has stored, which may release replies. */
void aof__commit(struct aof *aof);

/* Call for each new frame other than a marker, before write_seq changes. */
void aof__note_write(struct aof *aof);

/* Updates aof->journal. Follow it with aof__commit. */
void aof__poll_journal(struct aof *aof);

/* Under appendfsync always: writes the buffered frames if they are to be committed through the journal. */
void aof__write_journaled(struct aof *aof);

/* True if an fsync of the segment should start for frames that were given to the journal. */
bool aof__must_sync_journaled(const struct aof *aof);

/* True if no file operation is running or due for frames that have been written. */
static inline bool aof__is_idle(const struct aof *aof) {
    return aof_writer_is_idle(&aof->writer) && aof_journal_is_idle(aof->journal_queue);
}

/* Clears this shard's error state after the failed segment has been closed. */
void aof__reset_errors(struct shard *shard);

/* Closes the file and sets shard->aof to NULL. */
void aof__free(struct aof *aof);

/* Clears the engine's effect buffer; the next effect starts with a SELECT. */
void aof__clear_effects(struct aof *aof);
