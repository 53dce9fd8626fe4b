/* memory_reclaim.h: reclaim runs, and the clients that wait for them.
 *
 * A run is a message that moves to whichever shard offers the best victim and evicts there, until memory is a little
 * below its limit or its budget (maxmemory-eviction-tenacity) is spent. Then it returns to the shard that started it.
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/link.h"
#include "shards/runtime/message.h"
#include "shards/storage/memory/eviction_victim.h"

struct command;
struct conn;

enum memory_reclaim_state {
    RECLAIM_IDLE,
    RECLAIM_RUNNING,
    RECLAIM_LATE,       /* running, but held up by a slow command or script; nobody waits for it */
    RECLAIM_UNFINISHED, /* the budget ran out; the event loop starts the next run */
    RECLAIM_STUCK,      /* all victims were locked; the next run starts a millisecond later at the earliest */
};

/* A reclaim run. It belongs to the shard that it was last sent to. */
struct memory_reclaim_run {
    alignas(CACHE_LINE_BYTES) struct message message;
    struct eviction *origin; /* the state of the limit on the shard that has started the run */
    int64_t budget_keys;     /* the keys that the run may still evict */
    struct eviction_choice choice;
};

struct memory_reclaim {
    struct memory_reclaim_run run;
    enum memory_reclaim_state state;
    int64_t started_ms;
    uint64_t started_dirty, returned_dirty; /* engine.stats.dirty at the start and return of the last run */
};

/* Starts a run and does this shard's part of it. False if one is under way already or nothing can be evicted. */
bool memory_reclaim_start(struct eviction *eviction);

/* Lets the next run start at once, although the last one has found no victim. */
void memory_reclaim_unstick(struct eviction *eviction);

/* Starts the next run if the last one has used up its budget. Call once per event loop iteration. */
void memory_reclaim_continue(struct eviction *eviction);

/* True if simple commands need neither memory_reclaim_must_wait nor eviction_free_memory. */
bool memory_reclaim_allows_fast_path(struct eviction *eviction);

/* For background work that adds memory, before each slice. Starts a run if memory is over the limit. Returns false if
 * the work must wait for eviction, as a write would; it then asks again in a later iteration. */
bool memory_reclaim_allows_growth(struct eviction *eviction);

/* Starts a run if memory is over the limit. Returns true if the connection's next command must wait for the run. The
 * connection is then suspended, and resumed automatically. `may_grow` says whether the command can add data. */
bool memory_reclaim_must_wait(struct eviction *eviction, struct conn *conn, const struct command *command,
                              bool may_grow);

/* Frees the tables of emptied databases. Resumes the waiting clients if the run has been away for a second, or a script
 * is busy. Call at each tick. */
void memory_reclaim_tick(struct eviction *eviction);
