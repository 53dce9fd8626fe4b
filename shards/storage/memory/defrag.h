/* defrag.h: active defragmentation.
 *
 * The fragmentation of the whole process decides when it runs. Each shard then makes passes over its own keys, in time
 * slices on its own thread.
 *
 * activedefrag is off by default, because below maxmemory the work is not needed. */
#pragma once

#include "core/base/heap.h"
#include "core/keyspace/keyspace_defrag.h"
#include "shards/runtime/task.h"

#include <stdatomic.h>

/* Per shard; initially zero. */
struct defrag {
    struct task task;
    struct keyspace_defrag pass;
    int db;                      /* the database being scanned */
    bool is_complete;            /* the pass has visited all databases, and then the search indexes */
    bool is_asked;               /* the pass began with activedefrag, and ends if that is turned off */
    bool was_futile;             /* the last pass has ended, and moved almost nothing */
    unsigned cpu_percent;        /* 0: no pass is running */
    enum mem_defrag_mode mode;   /* changed only by tests */
    struct heap_stats published; /* this shard's part of defrag_shared */
    uint64_t pass_hits;          /* blocks that this pass has moved */
    uint64_t pass_misses;        /* blocks that this pass has left in place */
    int64_t pass_ns;             /* time spent in this pass's slices */
    int64_t pass_begun_ms;       /* monotonic */
    int64_t next_pass_ns;        /* the earliest start of the next pass; monotonic */
    size_t reclaimable_min;      /* the lowest defrag_shared.reclaimable since the last pass began */
};

/* Per server; any thread. Invariant: each field is the sum of that field of every shard's `published`. A shard adds
 * its changes once per tick. They publish no other data. */
struct defrag_shared {
    alignas(CACHE_LINE_BYTES) atomic_size_t allocated;
    atomic_size_t resident;
    atomic_size_t reclaimable;
};

/* Starts a pass, or adjusts its effort. Call at each tick, on the shard's own thread. */
void defrag_tick(struct shard *shard);

/* When defrag_tick is next due (features.def). */
int64_t defrag_due_ms(const struct shard *shard);

void defrag_deinit(struct defrag *defrag);

/* Takes an entry that was changed on another shard, and returns it with its blocks in this shard's heap. O(1): a value
 * of many blocks is left to the next pass. The caller holds the baton. */
struct entry *defrag_adopt(struct entry *e) ATTR_MUST_USE;
