/* cycles.c: calibrates the tick rate against the monotonic clock. */
#include "shards/runtime/cycles.h"

#include "core/base/time_units.h"

static double cycles_clock_us(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec * US_PER_S + (double)t.tv_nsec / NS_PER_US;
}

double cycles_per_us(void) {
    double from_us = cycles_clock_us();
    uint64_t from = cycles_read_counter();
    struct timespec pause = {.tv_nsec = 2000000};
    nanosleep(&pause, NULL);
    double us = cycles_clock_us() - from_us;
    return us > 0 ? (double)(cycles_read_counter() - from) / us : 1.0;
}
