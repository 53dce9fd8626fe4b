/* disk_stall.h: detects file operations that neither complete nor fail.
 *
 * An operation that has run for disk-stall-timeout counts as a persistence error until it returns: it is logged, INFO
 * shows it, and the gate refuses writes with MISCONF (docs/guides/OPERATING.md).
 *
 * Invariant: each field has one writer and publishes no other data. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

struct server;

/* The state of one kind of persistence. All zeros is the initial state. */
struct disk_stall {
    /* Written by the main thread. */
    _Atomic int64_t pending_ms; /* age of the oldest running operation at the last sample; 0: none */
    /* aof_stall only: when the oldest operation that writes wait for began, on CLOCK_MONOTONIC; 0: none. */
    _Atomic int64_t awaited_since_ms;
    /* Written by any shard. */
    atomic_int throttle_count; /* rdb_stall only: shards whose snapshot part makes writes wait */
    /* Written by shard 0. */
    _Atomic int64_t timeout_ms;   /* a copy of disk-stall-timeout */
    atomic_bool owns_snapshot_io; /* a stall of snapshot I/O is now blamed on this kind of persistence */
    atomic_bool is_abandonable;   /* rdb_stall only: that field of the running snapshot */
};

/* Publishes what disk_stall_monitor needs from shard 0. Before the shards start, then on shard 0 once per tick.
 * `is_rewrite`: an AOF rewrite is running. */
void disk_stall_tick(struct server *server, bool is_rewrite);

enum { DISK_STALL_SAMPLE_MS = 100 };

/* Samples all file I/O until every shard has closed, and calls `on_sample` after each sample. On the main thread,
 * because a disk can block any shard. */
void disk_stall_monitor(struct server *server, void (*on_sample)(void *ctx), void *ctx);

/* True if the thread of any shard has been inside one file operation for half a sample or more. Any thread. */
bool disk_stall_blocks_shard(struct server *server);

/* True if an operation of this age is slow or stalled. A shutdown then gives up a backup's file. Any thread. */
bool disk_stall_is_slow(const struct server *server, int64_t age_ns);

/* True while the AOF or a snapshot is stalled. Any thread. */
bool disk_stall_is_any(const struct server *server);
