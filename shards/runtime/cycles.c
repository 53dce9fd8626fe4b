/* cycles.c: calibrates the tick rate against the monotonic clock. */
#include "shards/runtime/cycles.h"

#include "core/base/time_units.h"

double cycles_per_us(void) {
    int64_t from_ns = io_clock_ns(CLOCK_MONOTONIC);
    uint64_t from = cycles_read_counter();
    io_sleep_ns(2 * NS_PER_MS);
    double us = (double)(io_clock_ns(CLOCK_MONOTONIC) - from_ns) / NS_PER_US;
    return us > 0 ? (double)(cycles_read_counter() - from) / us : 1.0;
}
