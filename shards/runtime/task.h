/* task.h: work that goes on between turns: what would stop a shard for too long is done in slices.
 *
 * A shard has a list of jobs. Each turn runs one slice of the first, of at most TASK_SLICE_NS, and puts it behind the
 * others; while there are jobs the shard does not sleep. Databases that FLUSHALL has left behind are freed by a job
 * that is always there; a command whose handler gave a rest (core/exec/exec.h) becomes one.
 *
 * Owner: whoever acts as the shard adds jobs; only the shard's own thread runs them, in its turn. */
#pragma once

#include "core/base/link.h"
#include "core/exec/exec.h"

#include <stdbool.h>
#include <stdint.h>

struct shard;

enum { TASK_SLICE_NS = 100000 };

struct task {
    struct link link;
    int64_t not_before_ns; /* task_add_delayed */
    /* Goes on until `deadline_ns` (of io_fresh_ns), roughly. True: there is more to do. False: the job is finished, or
     * has gone to wait elsewhere, and may have freed itself. */
    bool (*step)(struct shard *shard, struct task *job, int64_t deadline_ns);
};

struct task_queue {
    struct link list;
    struct link resting;
    struct task freeing; /* of dropped databases; on the list while there are any */
};

void task_init(struct task_queue *jobs);

/* True when task_run has something to do. */
bool task_is_due(const struct shard *shard);

/* Once a turn: one slice of one job. */
void task_run(struct shard *shard);

/* Borrows the job until its step gives false. */
void task_add(struct shard *shard, struct task *job);

/* As task_add, but not before this time (of io_now_ns); the shard may sleep until then. On the shard's own thread. */
void task_add_delayed(struct shard *shard, struct task *job, int64_t until_ns);

/* When the first resting job wants to go on; INT64_MAX when none rests. */
int64_t task_next_ns(const struct shard *shard);
