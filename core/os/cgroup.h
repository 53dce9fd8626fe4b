/* cgroup.h: the CPU quota that control groups impose on this process. */
#pragma once

/* Returns the smallest quota of the process's cgroup (v1 or v2) and its visible ancestors, in CPUs rounded up; 0 when
 * there is none or it cannot be read. `root` is prepended to every path: "" except in tests. Any thread. */
unsigned cgroup_cpu_quota(const char *root);
