/* sched.h: a seeded scheduler that runs shard threads as coroutines. Implements yield.h and io_system.h.
 *
 * At a yield point a task may be preempted briefly or stalled for many steps. The rates depend on the seed, because
 * different bugs need different rates. */
#pragma once

#include "core/base/rng.h"
#include "test/sim/io/io_sim.h"

#include <pthread.h>

enum { SCHED_TASKS_MAX = 16 };

struct coro;

struct sched_task {
    struct coro *coro; /* NULL: the task has been removed */
    const struct io *io;
    pthread_t *thread;
    bool is_asleep;         /* waiting for an io event */
    uint64_t stalled_until; /* step number */
    int64_t yielded_ns;     /* when it last ran */
};

struct sched {
    struct io_sim *sim;
    struct rng rng;
    uint64_t step;
    uint64_t ticks;         /* calls of cycles_now, which has one call per command */
    unsigned switch_one_in; /* preempt at one in N yield points */
    unsigned stall_one_in;  /* stall at one in N yield points */
    unsigned stall_steps_max;
    bool has_exited; /* a task called yield_exit */
    unsigned count;
    struct sched_task tasks[SCHED_TASKS_MAX];
};

/* Draws the rates from the seed. */
void sched_init(struct sched *sched, struct io_sim *sim, uint64_t seed);

/* Adds a task that sleeps in `io`. `*thread` equals pthread_self() exactly while the task runs, and is otherwise 0. */
void sched_add(struct sched *sched, const struct io *io, pthread_t *thread, void (*body)(void *ctx),
               void *ctx);

/* Runs one step. Returns false if all tasks have finished or one has exited the process. */
bool sched_step(struct sched *sched);

/* Frees all tasks without unwinding them. */
void sched_drop(struct sched *sched);

/* The same for the task that was added with `thread`, if there is one. */
void sched_remove(struct sched *sched, const pthread_t *thread);

/* Selects the scheduler that the yield hooks use; NULL for none. */
void sched_use(struct sched *sched);
