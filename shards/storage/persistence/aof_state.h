/* aof_state.h: AOF state that exists whether or not a segment is open: errors and epochs. */
#pragma once

#include "core/base/err.h"
#include "shards/request/gate/shared_budget.h"
#include "shards/runtime/background_io.h"
#include "shards/storage/persistence/aof_journal.h"
#include "shards/storage/persistence/ticket.h"

#include <stdatomic.h>
#include <stdint.h>

struct conn;
struct shard;

/* What the AOF needs to know of a replica's link to its primary. The replica sets the
 * fields. */
struct aof_follower {
    /* The commands of this connection have the number `first_number` plus their reply position, and frames record the
     * numbers. NULL: there is no link. Both change only while none of those commands is in flight. */
    _Atomic(const struct conn *) conn;
    atomic_uint_fast64_t first_number;
    /* Set by recovery: the segments have input frames that the next one must replace. */
    bool has_old_input_frames;
    /* Called on each shard when a rewrite begins a segment, to repeat the input frames that still count. If it returns
     * true on shard 0, the old segments are kept until those input frames are durable. */
    bool (*on_new_segment)(struct shard *shard);
};

enum { AOF_POSITION_SEQ_BITS = 36 };

/* Combines the numbers of a generation and of a frame in it, so that a later end is a greater number. */
static inline uint64_t aof_position(uint64_t generation, uint64_t seq) {
    return (generation << AOF_POSITION_SEQ_BITS) + seq;
}

/* Per shard. Any thread may read the fields. */
struct aof_status {
    atomic_int fault;                    /* enum err: why this shard's segment cannot be written */
    atomic_bool is_lost;                 /* the error is permanent: an fsync failed */
    atomic_uint_fast64_t appended_epoch; /* the last marker passed to the writer */
    atomic_uint_fast64_t durable_epoch;  /* the last marker that is durable */
    atomic_bool is_held_up; /* unwritten frames wait for a file operation, and the policy is not `always` */
    atomic_uint_fast64_t file_bytes; /* published copy of aof_sizes.file_bytes */
    /* The last acknowledged frame, as an aof_position. Without appendfsync always it lags by a tick. */
    atomic_uint_fast64_t acked_end;
};

enum aof_listing_job { AOF_LISTING_NONE, AOF_LISTING_LIST, AOF_LISTING_RECORD, AOF_LISTING_UNLIST };

/* The state of aof_listing.h. */
struct aof_listing {
    /* The generation_id of the journal that was closed last, or 0 if its segments depend on it. Any thread. */
    atomic_uint_fast64_t unneeded_id;

    /* Private to aof_listing.c. */
    struct background_io bg_io;
    struct server *server;
    enum aof_listing_job job;          /* the one that is running */
    struct aof_journal_status subject; /* of the job */
    enum err fault;                    /* the result of the last job */
    bool has_warned;                   /* about the failures since the last success */
    struct aof_journal_status seen;    /* at the last check */
    struct aof_journal_status recorded;
    int64_t next_ns; /* of the next check */
};

/* Per server. Any thread may use the atomic fields; the others belong to shard 0. */
struct aof_shared {
    struct ticket_counter tickets;
    struct shared_budget unwritten;     /* frames and effects that wait for their segments */
    atomic_bool is_lost;                /* gate_aof_fault lasts until a new AOF is complete (aof_toggle.h) */
    atomic_bool is_dirty;               /* a frame was appended since the last marker */
    atomic_uint_fast64_t epoch;         /* the last marker sent by shard 0 */
    atomic_uint_fast64_t common_epoch;  /* the lowest appended_epoch, as last computed (aof_epoch.c) */
    atomic_uint_fast64_t durable_epoch; /* all writes before this marker are durable */
    atomic_bool is_always;              /* every acknowledged write is durable */
    /* The epoch at which appendfsync always began; UINT64_MAX under other policies. */
    uint64_t always_epoch;
    /* The first epoch of the current segments; 0 if they were opened by recovery. */
    uint64_t first_epoch;
    /* The size of a commit journal; 0: JOURNAL_FILE_BYTES_MAX. Constant once the shards run. */
    uint64_t journal_bytes;
    /* The marker that follows the last writes, until a later marker records that it is durable. Otherwise 0. */
    uint64_t unsettled_epoch;
    /* Recovery sets `lock` and `fingerprint`. Afterwards only background I/O changes them. */
    atomic_int lock;                  /* descriptor that locks the AOF directory; -1: none */
    atomic_uint_fast64_t fingerprint; /* of the segments in use (aof_dir.h) */
    atomic_uint closing_count;        /* shards that have yet to close an AOF being disabled */
    int64_t next_marker_ns;           /* earliest time of the next marker under appendfsync always */
    struct aof_listing listing;
    struct aof_follower follower;
};
