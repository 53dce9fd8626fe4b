/* task.c: the shard's one scheduler of long work.
 *
 * A task sees only a budget. Whenever an allowance is used up, the slice reads the clock and decides whether to grant
 * another, so no task reads the clock to find out when to stop.
 *
 *   I1  A class that has runnable tasks is in `turns`, waits for the shard lock, or is running. A class in `turns` may
 *       be empty, because the owner of a task may unlink it. */
#include "shards/runtime/task.h"

#include "core/base/min_max.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"

enum { WAIT_SHARE_DIVISOR = 4 };

/* Under load an iteration may take milliseconds, and a fixed slice would be a tiny share of the time. So a slice is
 * extended by 1 / WAIT_SHARE_DIVISOR of the time for which its class has waited, up to `extension_ns_max`. */
static const struct task_share {
    int64_t slice_ns, extension_ns_max;
    bool lists_keys;
    bool is_cut_at_random; /* the simulator's clock hardly moves, so there a slice would never end early */
} SHARES[TASK_CLASS_COUNT] = {
    [TASK_CLASS_BACKGROUND] = {.slice_ns = TASK_SLICE_NS},
    /* Defragmentation pauses after each slice, so long slices mean fewer wake-ups. */
    [TASK_CLASS_DEFRAG] = {.slice_ns = TASK_LONG_SLICE_NS},
    [TASK_CLASS_COMMAND] = {.slice_ns = TASK_SLICE_NS},
    [TASK_CLASS_QUERY] = {.slice_ns = TASK_SLICE_NS, .lists_keys = true, .is_cut_at_random = true},
    [TASK_CLASS_INDEX_SCAN] = {.slice_ns = TASK_SLICE_NS,
                               .extension_ns_max = TASK_LONG_SLICE_NS,
                               .lists_keys = true},
    [TASK_CLASS_INDEXING] = {.slice_ns = 2 * TASK_SLICE_NS,
                             .extension_ns_max = TASK_LONG_SLICE_NS,
                             .is_cut_at_random = true},
};

/* ---- slices ---- */

/* Decides at random whether a slice ends early. Never true outside the simulator. */
static bool is_cut_now(void) {
    return YIELD_RANDOM(0) % 2 != 0;
}

static int64_t slice_renew(struct budget *budget) {
    const struct task_slice *slice = CONTAINER_OF(budget, struct task_slice, budget);
    YIELD_POINT();
    bool is_over =
        io_fresh_ns(slice->shard->io) >= slice->deadline_ns || (slice->is_cut_at_random && is_cut_now());
    return is_over ? 0 : slice->shard->engine.allowance;
}

struct task_slice task_slice_until(struct shard *shard, int64_t deadline_ns) {
    return (struct task_slice){.budget = budget_renewable(shard->engine.allowance, slice_renew),
                               .shard = shard,
                               .deadline_ns = deadline_ns};
}

/* ---- classes ---- */

static const struct task_share *share_of(const struct shard *shard, const struct task_class_queue *queue) {
    return &SHARES[queue - shard->tasks.classes];
}

/* Appends the class to `turns` if it has runnable tasks and is not waiting already (I1). */
static void class_schedule(struct shard *shard, struct task_class_queue *queue) {
    if (link_is_empty(&queue->tasks) || link_is_linked(&queue->turn) ||
        link_is_linked(&queue->shard_lock.link))
        return;
    link_push_back(&shard->tasks.turns, &queue->turn);
    if (share_of(shard, queue)->extension_ns_max != 0)
        queue->waiting_since_ns = io_fresh_ns(shard->io);
}

/* Runs one slice of a class. A task that finishes leaves the rest of the slice to the next one. */
static void class_run_slice(struct shard *shard, struct task_class_queue *queue) {
    const struct task_share *share = share_of(shard, queue);
    int64_t now_ns = io_fresh_ns(shard->io);
    int64_t extension_ns = (now_ns - queue->waiting_since_ns) / WAIT_SHARE_DIVISOR;
    extension_ns = MIN_OF(extension_ns, share->extension_ns_max);
    struct task_slice slice = task_slice_until(shard, now_ns + share->slice_ns + extension_ns);
    slice.is_cut_at_random = share->is_cut_at_random;
    LINK_POP_EACH (struct task, task, &queue->tasks, link) {
        if (task->step(shard, task, &slice.budget)) {
            link_push_back(&queue->tasks, &task->link);
            break;
        }
        if (link_is_empty(&queue->tasks) || !budget_spend(&slice.budget, BUDGET_ALLOWANCE) || is_cut_now())
            break;
    }
    class_schedule(shard, queue);
}

static void class_on_locked(struct shard *shard, struct lock_waiter *waiter) {
    struct task_class_queue *queue = CONTAINER_OF(waiter, struct task_class_queue, shard_lock);
    key_locks_leave(&shard->locks, waiter); /* no key can be lent before this returns */
    class_run_slice(shard, queue);
}

static void class_take_turn(struct shard *shard, struct task_class_queue *queue) {
    if (!share_of(shard, queue)->lists_keys || key_locks_may_pass(&shard->locks, LOCK_PASS_TO_LIST)) {
        class_run_slice(shard, queue);
    } else if (!link_is_empty(&queue->tasks)) {
        queue->shard_lock = (struct lock_waiter){.on_ready = class_on_locked, .passing = LOCK_PASS_TO_LIST};
        key_locks_enter(&shard->locks, &queue->shard_lock, NULL, 0, shard->host.now_ms);
        key_locks_run_ready(shard, &shard->locks);
    }
}

/* ---- tasks ---- */

static bool task_lazy_free(struct shard *shard, [[maybe_unused]] struct task *task, struct budget *budget) {
    return !engine_free_step(&shard->engine, budget);
}

void task_init(struct task_queue *queue) {
    *queue = (struct task_queue){.lazy_free.step = task_lazy_free};
    link_init_head(&queue->turns);
    link_init_head(&queue->delayed);
    for (size_t i = 0; i < TASK_CLASS_COUNT; i++)
        link_init_head(&queue->classes[i].tasks);
}

bool task_is_due(const struct shard *shard) {
    return !link_is_empty(&shard->tasks.turns) || engine_has_garbage(&shard->engine);
}

void task_add(struct shard *shard, struct task *task) {
    struct task_class_queue *queue = &shard->tasks.classes[task->task_class];
    link_push_back(&queue->tasks, &task->link);
    class_schedule(shard, queue);
}

/* The time that task_try_now may still spend in this iteration or visit. A visitor may go on to all other shards while
 * its own clients wait, so it has only a share of the time on each. */
static int64_t arrival_ns_max(struct shard *shard) {
    struct task_queue *queue = &shard->tasks;
    bool is_visit = !pthread_equal(pthread_self(), shard->thread);
    uint64_t period = shard->iteration * 2 + is_visit;
    if (period != queue->arrival_period)
        queue->arrivals_ns = 0;
    queue->arrival_period = period;
    return TASK_LONG_SLICE_NS / (is_visit ? shard->server->shard_count : 1) - queue->arrivals_ns;
}

bool task_try_now(struct shard *shard, struct task *task) {
    shard_assert_baton(shard);
    const struct task_share *share = &SHARES[task->task_class];
    int64_t slice_ns = arrival_ns_max(shard);
    if (slice_ns <= 0)
        return false;
    int64_t begun_ns = io_fresh_ns(shard->io);
    struct task_slice slice = task_slice_until(shard, begun_ns + MIN_OF(slice_ns, share->slice_ns));
    slice.is_cut_at_random = share->is_cut_at_random;
    bool has_more = task->step(shard, task, &slice.budget);
    shard->tasks.arrivals_ns += io_fresh_ns(shard->io) - begun_ns;
    return !has_more;
}

void task_add_delayed(struct shard *shard, struct task *task, int64_t until_ns) {
    task->not_before_ns = until_ns;
    link_push_back(&shard->tasks.delayed, &task->link);
}

int64_t task_next_ns(const struct shard *shard) {
    int64_t next_ns = INT64_MAX;
    LINK_FOR_EACH (const struct task, task, &shard->tasks.delayed, link)
        next_ns = MIN_OF(task->not_before_ns, next_ns);
    return next_ns;
}

/* Makes the delayed tasks that are due runnable. There is usually at most one. */
static void task_promote_delayed(struct shard *shard) {
    LINK_FOR_EACH_SAFE (struct task, task, &shard->tasks.delayed, link) {
        if (task->not_before_ns > io_now_ns(shard->io))
            continue;
        link_remove(&task->link);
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
    class_take_turn(shard, LINK_POP(struct task_class_queue, &queue->turns, turn));
    outbox_notify(shard); /* the task may have sent messages */
}
