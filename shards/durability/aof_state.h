/* aof_state.h: AOF state that exists whether or not a segment is open: errors, epochs and back-pressure. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

/* Per shard. Any thread may read the atomic fields; the others belong to the holder of the baton. */
struct aof_status {
    atomic_int fault;                    /* enum err: why our log cannot be written */
    atomic_bool is_lost;                 /* and it never can be again: an fsync has failed */
    atomic_uint_fast64_t appended_epoch; /* the last mark that our log has taken */
    atomic_uint_fast64_t durable_epoch;  /* and the last that it has on its disk */
    uint64_t seq; /* of the last frame of the log before: numbers rise for ever (pending_replies.h) */
    atomic_uint_fast64_t file_bytes; /* the same of aof_sizes.file_bytes */
};

/* Per server. Any thread may use the atomic fields; the others belong to shard 0. */
struct aof_shared {
    atomic_int fault;                /* enum err: writes are refused with MISCONF while it is not ERR_OK */
    atomic_bool is_lost;             /* that lasts until a new log is complete (aof_toggle.h) */
    atomic_bool is_dirty;            /* something was logged since the last mark */
    atomic_uint_fast64_t epoch;      /* the last mark; shard 0 makes them */
    atomic_uint_fast64_t safe_epoch; /* what stands before this mark survives a crash */
    atomic_bool is_always;           /* whatever was answered does */
    /* Shard 0: the mark from which on appendfsync is always; UINT64_MAX: it is not. */
    uint64_t always_epoch;
    /* Shard 0: the first mark of the segments that are being written; 0: the first of all. */
    uint64_t first_epoch;
    int lock;                  /* descriptor that holds the lock on the log's files; -1: none */
    atomic_uint full_count;    /* logs that cannot take more: no commands are read meanwhile */
    atomic_uint closing_count; /* shards whose log is being switched off and is still there */
    int64_t next_marker_ns;    /* shard 0: under appendfsync always */
};
