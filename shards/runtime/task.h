/* task.h: incremental tasks, which split long work into time slices.
 *
 * Each event loop iteration runs one slice of about TASK_SLICE_NS, round-robin. The shard does not sleep while a
 * task is runnable. A built-in task lazily frees flushed databases, and a command that returns an exec_task
 * (core/exec/exec.h) becomes a task.
 *
 * The baton holder adds tasks. Only the shard's own thread runs them. */
#pragma once

#include "core/base/link.h"
#include "core/exec/exec.h"
#include "shards/runtime/key_locks.h"

#include <stdbool.h>
#include <stdint.h>

struct shard;

enum { TASK_SLICE_NS = 100000 };

struct task {
    struct link link;
    int64_t not_before_ns; /* see task_add_delayed */
    /* Works until about `deadline_ns` (io_fresh_ns clock). Returns true if work remains; false if the task has
     * finished or now waits elsewhere, in which case it may have freed itself. */
    bool (*step)(struct shard *shard, struct task *task, int64_t deadline_ns);
};

/* A task that may look at any key. Lent keys are absent from the table, so a slice that ran then would miss keys that
 * exist throughout. While any key may be lent, the slice therefore waits as a barrier (LOCK_PASS_TO_LIST), and may then
 * run during a visit. */
struct task_scan {
    struct task task;
    struct lock_waiter waiter;
    bool (*step)(struct shard *shard, struct task_scan *scan, int64_t deadline_ns); /* as task.step */
};

/* Afterwards, pass scan->task to task_add. */
void task_scan_init(struct task_scan *scan,
                    bool (*step)(struct shard *shard, struct task_scan *scan, int64_t deadline_ns));

struct task_queue {
    struct link list;
    struct link delayed;
    struct task lazy_free; /* lazy free of flushed databases; queued while there are any */
};

void task_init(struct task_queue *queue);

/* True when task_run has something to do. */
bool task_is_due(const struct shard *shard);

/* Runs one slice of one task. Called once per event loop iteration. */
void task_run(struct shard *shard);

/* Queues the task, and borrows it until its step returns false. */
void task_add(struct shard *shard, struct task *task);

/* Like task_add, but delays the task until `until_ns` (io_now_ns clock). Only on the shard's own thread. */
void task_add_delayed(struct shard *shard, struct task *task, int64_t until_ns);

/* Returns the earliest start time of a delayed task, or INT64_MAX. */
int64_t task_next_ns(const struct shard *shard);
