/* jobs.c: slices of background work. */
#include "shards/jobs.h"

#include "core/base/mem.h"
#include "shards/fanout_clock.h"
#include "shards/parked.h"
#include "shards/shard.h"

enum { JOB_FREE_ENTRIES = 256 }; /* freed between two looks at the clock */

static bool job_free_dropped(struct shard *shard, struct job *job, int64_t deadline_ns) {
    (void)job;
    while (!engine_free_step(&shard->engine, JOB_FREE_ENTRIES))
        if (io_fresh_ns(shard->io) >= deadline_ns)
            return true;
    return false;
}

void jobs_init(struct jobs *jobs) {
    link_init_head(&jobs->list);
    link_init_head(&jobs->resting);
    jobs->freeing = (struct job){.step = job_free_dropped};
}

bool jobs_are_due(const struct shard *shard) {
    return !link_is_empty(&shard->jobs.list) || engine_has_garbage(&shard->engine);
}

void jobs_add(struct shard *shard, struct job *job) {
    link_push_back(&shard->jobs.list, &job->link);
}

void jobs_rest(struct shard *shard, struct job *job, int64_t until_ns) {
    job->rests_until_ns = until_ns;
    link_push_back(&shard->jobs.resting, &job->link);
}

int64_t jobs_next_ns(const struct shard *shard) {
    int64_t next_ns = INT64_MAX;
    for (const struct link *node = shard->jobs.resting.next; node != &shard->jobs.resting;
         node = node->next) {
        const struct job *job = CONTAINER_OF(node, const struct job, link);
        next_ns = job->rests_until_ns < next_ns ? job->rests_until_ns : next_ns;
    }
    return next_ns;
}

/* Resting jobs whose time has come go to the list. There is one at most, as a rule. */
static void jobs_rouse(struct shard *shard) {
    struct link *resting = &shard->jobs.resting;
    for (struct link *node = resting->next, *next; node != resting; node = next) {
        struct job *job = CONTAINER_OF(node, struct job, link);
        next = node->next;
        if (job->rests_until_ns > io_now_ns(shard->io))
            continue;
        link_remove(node);
        jobs_add(shard, job);
    }
}

void jobs_run(struct shard *shard) {
    struct jobs *jobs = &shard->jobs;
    if (UNLIKELY(!link_is_empty(&jobs->resting)))
        jobs_rouse(shard);
    if (LIKELY(!jobs_are_due(shard)))
        return;
    if (engine_has_garbage(&shard->engine) && !link_is_linked(&jobs->freeing.link))
        jobs_add(shard, &jobs->freeing);
    struct job *job = CONTAINER_OF(link_pop_front(&jobs->list), struct job, link);
    if (job->step(shard, job, io_fresh_ns(shard->io) + JOB_SLICE_NS))
        jobs_add(shard, job);
    flush_look(shard); /* it may have sent something, and this thread may go to sleep */
}
