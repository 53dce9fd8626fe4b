/* yield.h: preemption points for the simulator.
 *
 * The simulator (test/sim) runs all shards on one thread. With -DBASALT_YIELD=1 these macros call into it, and it
 * may switch shards depending on its seed. In other builds they have no effect.
 *
 *   YIELD_POINT()    between two steps that other threads can observe
 *   YIELD_SPIN()     in every unbounded spin loop: progress depends on another thread
 *   YIELD_SLEEP()    before the shard's thread sleeps in the kernel
 *   YIELD_RANDOM(r)  the kernel's random value r, or a seeded one in the simulator
 *   YIELD_THREAD(t)  the thread's ID t, or that of the simulator's running task
 *   YIELD_EXIT()     where the process would exit immediately */
#pragma once

#ifndef BASALT_YIELD
#define BASALT_YIELD 0
#endif

#if BASALT_YIELD
#include <stdint.h>

void yield_point(void);
void yield_spin(void);
void yield_sleep(void);
uint64_t yield_random(void);
uintptr_t yield_thread(void);
void yield_exit(void);

#define YIELD_POINT()      yield_point()
#define YIELD_SPIN()       yield_spin()
#define YIELD_SLEEP()      yield_sleep()
#define YIELD_RANDOM(real) yield_random()
#define YIELD_THREAD(real) yield_thread()
#define YIELD_EXIT()       yield_exit()
#else
#define YIELD_POINT()      ((void)0)
#define YIELD_SPIN()       ((void)0)
#define YIELD_SLEEP()      ((void)0)
#define YIELD_RANDOM(real) (real)
#define YIELD_THREAD(real) (real)
#define YIELD_EXIT()       ((void)0)
#endif
