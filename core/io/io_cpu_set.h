/* io_cpu_set.h: a mask of CPUs that is wide enough for any kernel.
 *
 * A cpu_set_t has 1,024 bits, and sched_getaffinity(2) refuses a mask with fewer bits than the kernel has possible
 * CPUs. No architecture allows more than 8,192. Pass `sizeof set` and `set.bits` to the system calls and to the CPU_*_S
 * macros. */
#pragma once

#include <sched.h>

enum { IO_CPU_SET_CPUS = 32768 };

struct io_cpu_set {
    cpu_set_t bits[IO_CPU_SET_CPUS / CPU_SETSIZE];
};
