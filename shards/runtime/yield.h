/* yield.h: preemption points for the simulator.
 *
 * The simulator (test/sim) runs all shards on one thread. These macros call into it, and it may switch shards depending
 * on its seed. Its functions are weak symbols, so the other programs of a debug build link the same objects, and the
 * macros then have no effect. Without -DBASALT_YIELD=1 they compile to nothing.
 *
 *   YIELD_IS_ON      true in the simulator
 *   YIELD_POINT()    between two steps that other threads can observe
 *   YIELD_SPIN()     in every unbounded spin loop: progress depends on another thread
 *   YIELD_SLEEP()    before the shard's thread sleeps in the kernel
 *   YIELD_RANDOM(r)  the kernel's random value r, or a seeded one in the simulator
 *   YIELD_TICKS(t)   the CPU's tick count t, or in the simulator the number of times that it has been read
 *   YIELD_THREAD(t)  the thread's ID t, or that of the simulator's running task
 *   YIELD_EXIT()     where the process would exit immediately */
#pragma once

#ifndef BASALT_YIELD
#define BASALT_YIELD 0
#endif

#if BASALT_YIELD
#include <stddef.h>
#include <stdint.h>

__attribute__((weak)) void yield_point(void);
__attribute__((weak)) void yield_spin(void);
__attribute__((weak)) void yield_sleep(void);
__attribute__((weak)) uint64_t yield_random(void);
__attribute__((weak)) uint64_t yield_ticks(void);
__attribute__((weak)) uintptr_t yield_thread(void);
__attribute__((weak)) void yield_exit(void);

#define YIELD_IS_ON        (yield_point != NULL)
#define YIELD_POINT()      (YIELD_IS_ON ? yield_point() : (void)0)
#define YIELD_SPIN()       (YIELD_IS_ON ? yield_spin() : (void)0)
#define YIELD_SLEEP()      (YIELD_IS_ON ? yield_sleep() : (void)0)
#define YIELD_RANDOM(real) (YIELD_IS_ON ? yield_random() : (real))
#define YIELD_TICKS(real)  (YIELD_IS_ON ? yield_ticks() : (real))
#define YIELD_THREAD(real) (YIELD_IS_ON ? yield_thread() : (real))
#define YIELD_EXIT()       (YIELD_IS_ON ? yield_exit() : (void)0)
#else
#define YIELD_IS_ON        0
#define YIELD_POINT()      ((void)0)
#define YIELD_SPIN()       ((void)0)
#define YIELD_SLEEP()      ((void)0)
#define YIELD_RANDOM(real) (real)
#define YIELD_TICKS(real)  (real)
#define YIELD_THREAD(real) (real)
#define YIELD_EXIT()       ((void)0)
#endif
