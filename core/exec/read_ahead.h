/* read_ahead.h: how work outside a command, such as indexing, a query or MIGRATE, gets values without blocking.
 *
 * A value may not be in RAM (cold.h). A request gets such values before it runs, because it declares its keys. A task
 * learns its keys as it goes. So it tests each key, and if one is not ready, it reads ahead and pauses:
 *
 *     if (!read_ahead_is_ready(engine, e)) {
 *         read_ahead_clear(&task->ahead);
 *         read_ahead_add(&task->ahead, engine, e);     and then the keys that it will need next
 *         read_ahead_await(engine, &task->waiter);     once read_ahead_is_waiting
 *         return;
 *     }
 *     use(read_ahead_open(engine, ks, hash, e, READ_AHEAD_BORROW));
 *
 * Reading ahead takes no lock and changes no result. A key may change meanwhile, so test it again after the pause.
 * Thread: the one that runs the engine. */
#pragma once

#include "core/base/link.h"
#include "core/exec/databases.h"
#include "core/exec/exec.h"

struct cold_batch;

/* The values that one task is reading or has read. All zeros is an empty one. Fields are private. */
struct read_ahead {
    struct cold_tier *tier;
    struct cold_batch *batch;
};

/* False if the engine always keeps all its values in RAM. */
static inline bool read_ahead_is_possible(const struct engine *engine) {
    return engine->tier != NULL;
}

/* False if all values of the engine are in RAM. */
static inline bool read_ahead_is_needed(const struct engine *engine) {
    return UNLIKELY(DATABASES_TOTAL(engine, stubs) != 0);
}

/* False if read_ahead_open returns each entry of the engine as it is. */
static inline bool read_ahead_may_copy(const struct engine *engine) {
    return UNLIKELY(engine->may_have_stubs);
}

/* True if read_ahead_open would not block. That lasts until the thread returns to its event loop, or clears a
 * read_ahead. `e` is an entry of the engine, or NULL. */
bool read_ahead_is_ready(const struct engine *engine, const struct entry *e);

/* Starts to read the value of `e` if it is not in RAM, and keeps it until read_ahead_clear. `e` may be NULL. Returns
 * false, and does nothing, if `ahead` is full. An empty one never is. */
bool read_ahead_add(struct read_ahead *ahead, const struct engine *engine, const struct entry *e);

/* True if `ahead` has its greatest number of values, or as many as the memory for cold values allows. */
bool read_ahead_is_full(const struct read_ahead *ahead);

/* True until all its reads have ended, with or without success. An iteration of the event loop follows their end. */
bool read_ahead_is_waiting(const struct read_ahead *ahead);

/* Blocks the thread until none of these is waiting. Work that cannot pause so waits for the device only once for
 * many values. In a global transaction, each may belong to another engine. `count` is at most SHARDS_MAX. */
void read_ahead_finish(const struct read_ahead *aheads, unsigned count);

/* Frees the values, and gives up the reads that have not ended. */
void read_ahead_clear(struct read_ahead *ahead);

struct read_ahead_waiter {
    struct link link;
    void (*wake)(struct read_ahead_waiter *waiter);
};

/* Calls `wake` once, from the event loop: after the next read of the engine has ended, or earlier. Some read_ahead or
 * value_pass of the engine must be waiting. Borrows the waiter until then. */
void read_ahead_await(const struct engine *engine, struct read_ahead_waiter *waiter);

enum read_ahead_purpose {
    READ_AHEAD_BORROW, /* the result is valid until the next call, or the next command */
    READ_AHEAD_USE,    /* like READ_AHEAD_BORROW, for a client, so the value may return to RAM */
    READ_AHEAD_TAKE,   /* the caller owns the result if it has is_copy */
};

struct read_ahead_value {
    struct entry *entry; /* with is_unreadable, it has only the key and the metadata */
    bool is_copy;        /* `entry` is not the one in the table */
    bool is_unreadable;
    int64_t work; /* of getting the value (budget.h) */
};

/* Returns the value of `e`, which is in `ks` under `hash`. Blocks the thread if the value is not ready. If it cannot be
 * read and the policy may evict the key, the result is an expired entry. `e` is invalid afterwards. */
struct read_ahead_value read_ahead_open(struct engine *engine, struct keyspace *ks, uint64_t hash,
                                        struct entry *e, enum read_ahead_purpose purpose);
