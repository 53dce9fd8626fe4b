/* task.c: slices of background work. */
#include "shards/runtime/task.h"

#include "core/base/mem.h"
#include "shards/runtime/shard.h"

enum { TASK_FREE_ENTRIES = 256 }; /* freed between two clock reads */

static bool task_lazy_free(struct shard *shard, struct task *task, int64_t deadline_ns) {
    (void)task;
    while (!engine_free_step(&shard->engine, TASK_FREE_ENTRIES))
        if (io_fresh_ns(shard->io) >= deadline_ns)
            return true;
    return false;
}

static void task_scan_on_barrier(struct shard *shard, struct lock_waiter *waiter) {
    struct task_scan *scan = CONTAINER_OF(waiter, struct task_scan, waiter);
    key_locks_leave(&shard->locks, waiter); /* no key can be lent before this returns */
    if (scan->step(shard, scan, io_fresh_ns(shard->io) + TASK_SLICE_NS))
        task_add(shard, &scan->task);
}

static bool task_scan_step(struct shard *shard, struct task *task, int64_t deadline_ns) {
    struct task_scan *scan = CONTAINER_OF(task, struct task_scan, task);
    if (key_locks_may_pass(&shard->locks, LOCK_PASS_TO_LIST))
        return scan->step(shard, scan, deadline_ns);
    scan->waiter = (struct lock_waiter){.on_ready = task_scan_on_barrier, .passing = LOCK_PASS_TO_LIST};
    key_locks_enter(&shard->locks, &scan->waiter, NULL, 0, shard->engine.now_ms);
    key_locks_run_ready(shard, &shard->locks);
    return false;
}

void task_scan_init(struct task_scan *scan,
                    bool (*step)(struct shard *shard, struct task_scan *scan, int64_t deadline_ns)) {
    *scan = (struct task_scan){.task.step = task_scan_step, .step = step};
}

void task_init(struct task_queue *queue) {
    link_init_head(&queue->list);
    link_init_head(&queue->delayed);
    queue->lazy_free = (struct task){.step = task_lazy_free};
}

bool task_is_due(const struct shard *shard) {
    return !link_is_empty(&shard->tasks.list) || engine_has_garbage(&shard->engine);
}

void task_add(struct shard *shard, struct task *task) {
    link_push_back(&shard->tasks.list, &task->link);
}

void task_add_delayed(struct shard *shard, struct task *task, int64_t until_ns) {
    task->not_before_ns = until_ns;
    link_push_back(&shard->tasks.delayed, &task->link);
}

int64_t task_next_ns(const struct shard *shard) {
    int64_t next_ns = INT64_MAX;
    for (const struct link *node = shard->tasks.delayed.next; node != &shard->tasks.delayed;
         node = node->next) {
        const struct task *task = CONTAINER_OF(node, const struct task, link);
        next_ns = task->not_before_ns < next_ns ? task->not_before_ns : next_ns;
    }
    return next_ns;
}

/* Makes the delayed tasks that are due runnable. There is usually at most one. */
static void task_promote_delayed(struct shard *shard) {
    struct link *delayed = &shard->tasks.delayed;
    for (struct link *node = delayed->next, *next; node != delayed; node = next) {
        struct task *task = CONTAINER_OF(node, struct task, link);
        next = node->next;
        if (task->not_before_ns > io_now_ns(shard->io))
            continue;
        link_remove(node);
        task_add(shard, task);
    }
}

void task_run(struct shard *shard) {
    struct task_queue *queue = &shard->tasks;
    if (UNLIKELY(!link_is_empty(&queue->delayed)))
        task_promote_delayed(shard);
    if (LIKELY(!task_is_due(shard)))
        return;
    if (engine_has_garbage(&shard->engine) && !link_is_linked(&queue->lazy_free.link))
        task_add(shard, &queue->lazy_free);
    struct task *task = CONTAINER_OF(link_pop_front(&queue->list), struct task, link);
    if (task->step(shard, task, io_fresh_ns(shard->io) + TASK_SLICE_NS))
        task_add(shard, task);
    outbox_notify(shard); /* the task may have sent messages */
}
