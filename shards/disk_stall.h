/* disk_stall.h: detects background file operations that neither complete nor fail.
 *
 * An operation that has run for disk-stall-timeout counts as a persistence error until it returns: it is logged, INFO
 * shows it, and admission refuses writes with MISCONF (docs/HOSTS.md).
 *
 * Invariant: only shard 0 writes this state. `is_stalled` publishes no other data and is written only when it
 * changes, so any thread may read it for each command. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct server;

/* The state of one kind of persistence. All zeros is the initial state. */
struct disk_stall {
    atomic_bool is_stalled;
    int64_t pending_ms; /* shard 0: age of the oldest running operation at the last tick; 0: none */
};

/* Updates server->aof_stall and server->rdb_stall. On shard 0, once per tick. */
void disk_stall_tick(struct server *server);

/* Any thread. */
static inline bool disk_stall_is_active(const struct disk_stall *stall) {
    return atomic_load_explicit(&stall->is_stalled, memory_order_relaxed);
}

/* True while the AOF or a snapshot is stalled. Any thread. */
bool disk_stall_is_any(const struct server *server);
