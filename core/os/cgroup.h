/* cgroup.h: the CPU and memory limits that control groups impose on this process. */
#pragma once

#include <stdint.h>

/* Returns the smallest quota of the process's cgroup (v1 or v2) and its visible ancestors, in CPUs rounded up; 0 when
 * there is none or it cannot be read. `root` is prepended to every path: "" except in tests. Any thread. */
unsigned cgroup_cpu_quota(const char *root);

/* Returns the least memory that those cgroups have left, counting their page cache as free; UINT64_MAX when none has a
 * limit that can be read. */
uint64_t cgroup_free_bytes(const char *root);
