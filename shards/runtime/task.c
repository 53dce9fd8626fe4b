/* task.c: slices of background work. */
#include "shards/runtime/task.h"

#include "core/base/mem.h"
#include "shards/runtime/shard.h"

enum { JOB_FREE_ENTRIES = 256 }; /* freed between two looks at the clock */

static bool job_free_dropped(struct shard *shard, struct task *job, int64_t deadline_ns) {
    (void)job;
    while (!engine_free_step(&shard->engine, JOB_FREE_ENTRIES))
        if (io_fresh_ns(shard->io) >= deadline_ns)
            return true;
    return false;
}

void task_init(struct task_queue *jobs) {
    link_init_head(&jobs->list);
    link_init_head(&jobs->resting);
    jobs->freeing = (struct task){.step = job_free_dropped};
}

bool task_is_due(const struct shard *shard) {
    return !link_is_empty(&shard->tasks.list) || engine_has_garbage(&shard->engine);
}

void task_add(struct shard *shard, struct task *job) {
    link_push_back(&shard->tasks.list, &job->link);
}

void task_add_delayed(struct shard *shard, struct task *job, int64_t until_ns) {
    job->not_before_ns = until_ns;
    link_push_back(&shard->tasks.resting, &job->link);
}

int64_t task_next_ns(const struct shard *shard) {
    int64_t next_ns = INT64_MAX;
    for (const struct link *node = shard->tasks.resting.next; node != &shard->tasks.resting;
         node = node->next) {
        const struct task *job = CONTAINER_OF(node, const struct task, link);
        next_ns = job->not_before_ns < next_ns ? job->not_before_ns : next_ns;
    }
    return next_ns;
}

/* Resting jobs whose time has come go to the list. There is one at most, as a rule. */
static void task_rouse(struct shard *shard) {
    struct link *resting = &shard->tasks.resting;
    for (struct link *node = resting->next, *next; node != resting; node = next) {
        struct task *job = CONTAINER_OF(node, struct task, link);
        next = node->next;
        if (job->not_before_ns > io_now_ns(shard->io))
            continue;
        link_remove(node);
        task_add(shard, job);
    }
}

void task_run(struct shard *shard) {
    struct task_queue *jobs = &shard->tasks;
    if (UNLIKELY(!link_is_empty(&jobs->resting)))
        task_rouse(shard);
    if (LIKELY(!task_is_due(shard)))
        return;
    if (engine_has_garbage(&shard->engine) && !link_is_linked(&jobs->freeing.link))
        task_add(shard, &jobs->freeing);
    struct task *job = CONTAINER_OF(link_pop_front(&jobs->list), struct task, link);
    if (job->step(shard, job, io_fresh_ns(shard->io) + TASK_SLICE_NS))
        task_add(shard, job);
    outbox_notify(shard); /* it may have sent something, and this thread may go to sleep */
}
