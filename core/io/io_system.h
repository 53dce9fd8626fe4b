/* io_system.h: the clocks and the file system of the process, for code that has no event loop or no server at hand.
 *
 * A simulator defines the three external functions itself, and the linker then leaves io_system.c out. Any thread. */
#pragma once

#include "core/base/time_units.h"
#include "core/io/io_fs.h"

#include <time.h>

/* The file system that the process was started in. */
struct io_fs *io_system_fs(void);

/* Reads a clock of clock_gettime(2). Returns 0 for the CPU clock of a thread that has ended. */
int64_t io_clock_ns(clockid_t clock);

/* Blocks the thread for at least that long, also if a signal arrives. */
void io_sleep_ns(int64_t ns);

static inline int64_t io_clock_ms(clockid_t clock) {
    return io_clock_ns(clock) / NS_PER_MS;
}

/* Converts a time or duration that is not negative, for example for a timed wait on a condition variable. */
static inline struct timespec io_timespec(int64_t ns) {
    return (struct timespec){ns / NS_PER_S, ns % NS_PER_S};
}
