/* io_system.c: the kernel's clocks and file system. Simulators replace this whole file, so add nothing else to it.
 *
 * A process needs only one clock, and the logger, the tools and the worker threads have no server from which to take
 * one. */
#include "core/io/io_system.h"

#include <errno.h>

struct io_fs *io_system_fs(void) {
    return io_fs_real();
}

int64_t io_clock_ns(clockid_t clock) {
    struct timespec now;
    return clock_gettime(clock, &now) == 0 ? (int64_t)now.tv_sec * NS_PER_S + now.tv_nsec : 0;
}

void io_sleep_ns(int64_t ns) {
    struct timespec left = io_timespec(ns);
    while (nanosleep(&left, &left) != 0 && errno == EINTR) {
    }
}
