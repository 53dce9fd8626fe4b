/* cycles.h: a cheap clock for timing commands, based on the CPU's time-stamp counter where available. The unit is a
 * tick; cycles_per_us gives the rate. Do not use it for wall-clock time or deadlines. Any thread. */
#pragma once

#include "core/io/io_system.h"
#include "shards/runtime/yield.h"

#include <stdint.h>

static inline uint64_t cycles_read_counter(void) {
#if defined(__x86_64__)
    return __builtin_ia32_rdtsc();
#elif defined(__aarch64__)
    uint64_t ticks;
    __asm__ volatile("mrs %0, cntvct_el0" : "=r"(ticks));
    return ticks;
#else
    return (uint64_t)io_clock_ns(CLOCK_MONOTONIC);
#endif
}

static inline uint64_t cycles_now(void) {
    return YIELD_TICKS(cycles_read_counter());
}

/* Measures the number of ticks per microsecond, which takes about 2 ms. */
double cycles_per_us(void);
