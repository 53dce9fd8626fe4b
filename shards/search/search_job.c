/* search_job.c: first slices on arrival, within a budget, and one task per shard for all that remains.
 *
 * With a task per job, many queries would crowd out a snapshot, and short jobs would need an iteration each. The queue
 * is round-robin, and holds at most one job per connection. */
#include "shards/search/search_job.h"

#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"

/* The simulator's clock hardly moves during a slice, so there a slice ends after a random number of steps. */
static bool is_preempted(void) {
    return YIELD_RANDOM(0) % 2 != 0;
}

/* Runs at least one step. jobs->now_ns must be fresh, and stays so. Returns true if the job has ended. */
static bool run_until(struct shard *shard, struct search_job *job, int64_t deadline_ns) {
    struct search_jobs *jobs = shard->search;
    do {
        int64_t begun_ns = jobs->now_ns;
        enum search_job_result result = job->step(shard, job);
        jobs->now_ns = io_fresh_ns(shard->io);
        if (result != SEARCH_JOB_INDEXED)
            job->spent_ns += jobs->now_ns - begun_ns;
        if (result == SEARCH_JOB_ENDED)
            return true;
    } while (jobs->now_ns < deadline_ns && !is_preempted());
    YIELD_POINT();
    return false;
}

static bool run_queue(struct shard *shard, struct task_scan *scan, int64_t deadline_ns) {
    struct search_jobs *jobs = CONTAINER_OF(scan, struct search_jobs, scan);
    do {
        struct search_job *job = CONTAINER_OF(link_pop_front(&jobs->queue), struct search_job, link);
        jobs->now_ns = io_fresh_ns(shard->io);
        if (!run_until(shard, job, deadline_ns)) {
            link_push_back(&jobs->queue, &job->link);
            break;
        }
        job->on_ended(shard, job);
    } while (!link_is_empty(&jobs->queue) && jobs->now_ns < deadline_ns);
    jobs->is_scheduled = !link_is_empty(&jobs->queue);
    return jobs->is_scheduled;
}

void search_jobs_init(struct search_jobs *jobs) {
    task_scan_init(&jobs->scan, run_queue);
    link_init_head(&jobs->queue);
}

/* A visitor may go on to all other shards while its own clients wait, so it has only a share of the budget on each. */
static int64_t first_slice_ns(struct shard *shard) {
    struct search_jobs *jobs = shard->search;
    bool is_visit = !pthread_equal(pthread_self(), shard->thread);
    uint64_t period = shard->iteration * 2 + is_visit;
    if (period != jobs->period)
        jobs->arrivals_ns = 0;
    jobs->period = period;
    int64_t left_ns =
        SEARCH_JOB_ARRIVALS_NS / (is_visit ? shard->server->shard_count : 1) - jobs->arrivals_ns;
    return left_ns < TASK_SLICE_NS ? left_ns : TASK_SLICE_NS;
}

bool search_job_start(struct shard *shard, struct search_job *job) {
    shard_assert_baton(shard);
    struct search_jobs *jobs = shard->search;
    int64_t slice_ns = first_slice_ns(shard);
    if (slice_ns > 0) {
        int64_t begun_ns = jobs->now_ns = io_fresh_ns(shard->io);
        bool has_ended = run_until(shard, job, begun_ns + slice_ns);
        jobs->arrivals_ns += jobs->now_ns - begun_ns;
        if (has_ended)
            return true;
    }
    link_push_back(&jobs->queue, &job->link);
    if (!jobs->is_scheduled)
        task_add(shard, &jobs->scan.task);
    jobs->is_scheduled = true;
    return false;
}

void search_job_run_whole(struct shard *shard, struct search_job *job) {
    shard_assert_baton(shard);
    shard->search->now_ns = io_fresh_ns(shard->io);
    while (!run_until(shard, job, INT64_MAX))
        continue;
}
