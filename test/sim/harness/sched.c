/* sched.c: picks the next task.
 *
 * A step runs a task until it yields. A preempted task is runnable unless stalled; a sleeping task needs an io
 * event. Simulated time can also advance while a task is preempted. */
#include "test/sim/harness/sched.h"

#include "core/base/attr.h"
#include "core/base/time_units.h"
#include "core/io/io_system.h"
#include "shards/runtime/yield.h"
#include "test/sim/harness/coro.h"

static const int64_t SCHED_ALONE_NS = 100000;

static struct sched *sched_active;
static struct sched_task *sched_running; /* NULL outside of tasks */

void sched_use(struct sched *sched) {
    sched_active = sched;
}

static unsigned sched_pick(struct rng *rng, const unsigned *choices, unsigned count) {
    return choices[rng_below(rng, count)];
}

void sched_init(struct sched *sched, struct io_sim *sim, uint64_t seed) {
    static const unsigned switches[] = {1, 2, 3, 8, 30, 200};
    static const unsigned stalls[] = {20, 60, 200, 1000, 100000};
    static const unsigned lengths[] = {10, 40, 150, 600, 3000};
    *sched = (struct sched){.sim = sim};
    rng_init(&sched->rng, seed ^ 0x5c4ed);
    sched->switch_one_in = sched_pick(&sched->rng, switches, COUNT_OF(switches));
    sched->stall_one_in = sched_pick(&sched->rng, stalls, COUNT_OF(stalls));
    sched->stall_steps_max = sched_pick(&sched->rng, lengths, COUNT_OF(lengths));
    if (sched->stall_one_in < sched->stall_steps_max / 5) /* ensure progress */
        sched->stall_one_in = sched->stall_steps_max / 5;
}

void sched_add(struct sched *sched, const struct io *io, pthread_t *thread, void (*body)(void *ctx),
               void *ctx) {
    must(sched->count < SCHED_TASKS_MAX);
    sched->tasks[sched->count++] =
        (struct sched_task){.coro = coro_new(body, ctx), .io = io, .thread = thread};
}

void sched_drop(struct sched *sched) {
    for (unsigned i = 0; i < sched->count; i++)
        if (sched->tasks[i].coro != NULL)
            coro_free(sched->tasks[i].coro);
    sched->count = 0;
}

void sched_remove(struct sched *sched, const pthread_t *thread) {
    for (unsigned i = 0; i < sched->count; i++) {
        if (sched->tasks[i].thread != thread)
            continue;
        coro_free(sched->tasks[i].coro);
        sched->tasks[i] = (struct sched_task){0}; /* the others stay: yield_thread is their address */
    }
    while (sched->count != 0 && sched->tasks[sched->count - 1].coro == NULL)
        sched->count--;
}

static bool sched_is_done(const struct sched_task *task) {
    return task->coro == NULL || coro_is_done(task->coro);
}

static void sched_run(struct sched_task *task) {
    task->is_asleep = false;
    sched_running = task;
    *task->thread = pthread_self();
    coro_resume(task->coro);
    task->yielded_ns = io_sim_now_ns(sched_active->sim);
    *task->thread = 0;
    sched_running = NULL;
}

/* Picks a runnable preempted task, or NULL. *are_any_out: some task is awake, though possibly stalled. */
static struct sched_task *sched_choose_awake(struct sched *sched, bool *are_any_out) {
    struct sched_task *chosen = NULL;
    unsigned seen = 0;
    *are_any_out = false;
    for (unsigned i = 0; i < sched->count; i++) {
        struct sched_task *task = &sched->tasks[i];
        if (task->is_asleep || sched_is_done(task))
            continue;
        *are_any_out = true;
        /* A resting shard has no timer that would keep the clock from jumping on while it is preempted. */
        if (task->stalled_until != UINT64_MAX &&
            io_sim_now_ns(sched->sim) - task->yielded_ns > 200 * NS_PER_MS)
            task->stalled_until = 0;
        if (task->stalled_until <= sched->step && rng_below(&sched->rng, ++seen) == 0)
            chosen = task;
    }
    return chosen;
}

/* Picks a task with an io event, or NULL. May advance the clock. */
static struct sched_task *sched_choose_by_io(struct sched *sched) {
    const struct io *io = io_sim_step(sched->sim);
    for (unsigned i = 0; io && i < sched->count; i++)
        if (sched->tasks[i].io == io && !sched_is_done(&sched->tasks[i]))
            return &sched->tasks[i];
    return NULL;
}

bool sched_step(struct sched *sched) {
    bool are_any_awake;
    bool is_done = true;
    sched->step++;
    if (sched->has_exited)
        return false;
    for (unsigned i = 0; i < sched->count; i++)
        is_done = is_done && sched_is_done(&sched->tasks[i]);
    if (is_done)
        return false;
    struct sched_task *task = sched_choose_awake(sched, &are_any_awake);
    if (!task || rng_below(&sched->rng, 4) == 0) {
        struct sched_task *other = sched_choose_by_io(sched);
        if (other && other->is_asleep && other->stalled_until <= sched->step)
            task = other;
    }
    if (task)
        sched_run(task);
    return true;
}

/* ---- io_system.h ---- */

/* Servers reach their own disks through server->fs. */
struct io_fs *io_system_fs(void) {
    return io_sim_fs(sched_active->sim, 0);
}

int64_t io_clock_ns(clockid_t clock) {
    return io_sim_clock_ns(sched_active->sim, clock);
}

/* Outside a task, a server is being set up, which takes no time. */
void io_sleep_ns(int64_t ns) {
    if (sched_running)
        io_sim_advance(sched_active->sim, ns);
}

/* ---- yield.h ---- */

void yield_point(void) {
    if (!sched_running)
        return;
    struct sched *sched = sched_active;
    if (rng_below(&sched->rng, sched->stall_one_in) == 0)
        sched_running->stalled_until = sched->step + rng_below(&sched->rng, sched->stall_steps_max);
    else if (rng_below(&sched->rng, sched->switch_one_in) != 0)
        return;
    coro_yield();
}

void yield_spin(void) {
    must(sched_running != NULL); /* spinning outside a task would never end */
    coro_yield();
}

void yield_sleep(void) {
    if (!sched_running) {
        io_sim_advance(sched_active->sim, SCHED_ALONE_NS);
        return;
    }
    const struct io *io = sched_running->io;
    io_sim_begin_sleep(io);
    sched_running->is_asleep = true;
    coro_yield();
    io_sim_end_sleep(io);
}

uint64_t yield_random(void) {
    return rng_next(&sched_active->rng);
}

uint64_t yield_ticks(void) {
    return sched_active != NULL ? ++sched_active->ticks : 0;
}

uintptr_t yield_thread(void) {
    return (uintptr_t)sched_running;
}

void yield_exit(void) {
    sched_active->has_exited = true;
    must(sched_running != NULL);
    for (;;) {
        sched_running->is_asleep = true;
        sched_running->io = NULL; /* nothing wakes it any more */
        coro_yield();
    }
}
