/* task.h: incremental tasks, which split long work into time slices.
 *
 * KEYS on a large database, a snapshot or freeing a large value can take seconds. Done in one piece, such work would
 * stall every client of the shard. A task instead does about 100 microseconds of it, a *slice*, and then lets the event
 * loop go on.
 *
 * Each task belongs to a class. The classes that have runnable tasks take turns, one slice per event loop iteration,
 * and the tasks of a class take turns in its slices. So a thousand queries delay a snapshot no more than one does. The
 * shard does not sleep while a task is runnable. A built-in task does the engine's lazy free work, and a command that
 * returns an exec_task (core/exec/exec.h) becomes a task.
 *
 * The baton holder adds tasks. Only the shard's own thread runs them, except as stated for classes that list keys. */
#pragma once

#include "core/base/budget.h"
#include "core/base/link.h"
#include "core/exec/exec.h"
#include "shards/runtime/key_locks.h"

#include <stdint.h>

struct shard;

enum {
    TASK_SLICE_NS = 100000,
    TASK_LONG_SLICE_NS = 5 * TASK_SLICE_NS,
};

/* The kinds of task. The table SHARES in task.c says how much time each gets.
 *
 * The tasks of some classes *list keys*: they may look at any key. Lent keys are absent from the table, so a slice that
 * ran then would miss keys that exist throughout. While any key may be lent, the slice of such a class therefore waits
 * for the shard lock (key_locks.h, LOCK_PASS_TO_LIST), and may then run during a visit. */
enum task_class {
    TASK_CLASS_BACKGROUND, /* snapshots, lazy free, migration */
    TASK_CLASS_DEFRAG,
    TASK_CLASS_COMMAND,    /* the rest of a command that has locked its key */
    TASK_CLASS_QUERY,      /* the rest of a command that lists keys */
    TASK_CLASS_INDEX_SCAN, /* indexes the keys that are older than an index; lists keys */
    TASK_CLASS_INDEXING,   /* indexes the keys that have changed */
    TASK_CLASS_COUNT,
};

struct task {
    struct link link;
    int64_t not_before_ns; /* see task_add_delayed */
    /* Works until the budget ends. Returns true if work remains; false if the task has finished or now waits
     * elsewhere, in which case it may have freed itself. */
    bool (*step)(struct shard *shard, struct task *task, struct budget *budget);
    enum task_class task_class;
};

/* shard->tasks. Outside task.c, only `delayed` may be tested for being empty. */
struct task_queue {
    struct link turns;       /* the classes that have runnable tasks, the next to run first */
    struct link delayed;     /* tasks that wait for their not_before_ns */
    struct task lazy_free;   /* queued while the engine has garbage */
    uint64_t arrival_period; /* see task_try_now: the iteration, and whether a visit has followed it */
    int64_t arrivals_ns;     /* time that task_try_now has spent in arrival_period */
    struct task_class_queue {
        struct link turn;              /* in task_queue.turns */
        struct link tasks;             /* the runnable tasks of the class */
        struct lock_waiter shard_lock; /* linked while the class waits for the lock */
        int64_t waiting_since_ns;
    } classes[TASK_CLASS_COUNT];
};

void task_init(struct task_queue *queue);

/* True when task_run has something to do. */
bool task_is_due(const struct shard *shard);

/* Runs one slice of one class. Called once per event loop iteration. */
void task_run(struct shard *shard);

/* Queues the task, and borrows it until its step returns false. */
void task_add(struct shard *shard, struct task *task);

/* Like task_add, but delays the task until `until_ns` (io_now_ns clock). Only on the shard's own thread. */
void task_add_delayed(struct shard *shard, struct task *task, int64_t until_ns);

/* Runs a first slice of a task that is not queued, so that short work needs no further iteration. Returns true if the
 * task's step has returned false; otherwise pass the task to task_add.
 *
 * All such slices of an iteration or a visit share TASK_LONG_SLICE_NS. Once that is spent, the function runs nothing
 * and returns false. The caller holds the baton. If the task lists keys, no key may be lent. */
bool task_try_now(struct shard *shard, struct task *task);

/* Call at the end of each visit. */
static inline void task_end_visit(struct task_queue *queue) {
    queue->arrivals_ns = 0;
}

/* Returns the earliest start time of a delayed task, or INT64_MAX. */
int64_t task_next_ns(const struct shard *shard);

/* A budget that ends at a time. Only `budget` is public. */
struct task_slice {
    struct budget budget;
    struct shard *shard;
    int64_t deadline_ns;
    bool is_cut_at_random; /* in the simulator, the slice may end before its deadline */
};

/* Returns a slice for periodic work that is not a task. `deadline_ns` is on the clock of io_fresh_ns. */
struct task_slice task_slice_until(struct shard *shard, int64_t deadline_ns);
