/* search_job.h: shares a shard's time among the queries that run on it.
 *
 * A *job* is one shard's part of a query, or the merging and the reply on its coordinator. However many there are, they
 * take at most SEARCH_JOB_ARRIVALS_NS and one slice from a loop iteration. The caller holds the shard's baton. */
#pragma once

#include "core/base/time_units.h"
#include "shards/runtime/task.h"

enum { SEARCH_JOB_ARRIVALS_NS = 500 * NS_PER_US };

enum search_job_result {
    SEARCH_JOB_WORKED,
    SEARCH_JOB_INDEXED, /* the step went into the index, which is not the query's execution time */
    SEARCH_JOB_ENDED,
};

/* Embedded in a larger object. Both callbacks may run during a visit. */
struct search_job {
    struct link link;
    /* Does about engine.step_work of work. */
    enum search_job_result (*step)(struct shard *shard, struct search_job *job);
    /* After the last step of a job that was queued. May free it. */
    void (*on_ended)(struct shard *shard, struct search_job *job);
    int64_t spent_ns; /* execution time of its steps */
};

/* shard->search. Fields are private. */
struct search_jobs {
    struct task_scan scan;
    bool is_scheduled; /* `scan` is queued, waits or runs */
    struct link queue;
    uint64_t period;     /* the iteration, and whether it has been followed by a visit */
    int64_t arrivals_ns; /* spent in that period on first slices */
    int64_t now_ns;      /* monotonic; when the running step began */
};

void search_jobs_init(struct search_jobs *jobs);

static inline void search_jobs_end_visit(struct search_jobs *jobs) {
    jobs->arrivals_ns = 0;
}

/* For a step: when it began, on the clock of io_fresh_ns. */
static inline int64_t search_jobs_now_ns(const struct search_jobs *jobs) {
    return jobs->now_ns;
}

/* Runs a first slice, if the shard has time for it, and returns true if the job has ended. Otherwise queues the job and
 * borrows it until on_ended. No key is lent during its later steps. */
bool search_job_start(struct shard *shard, struct search_job *job);

/* Runs all its steps now. */
void search_job_run_whole(struct shard *shard, struct search_job *job);
