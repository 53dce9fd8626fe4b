/* cgroup.h: the CPU and memory limits that control groups impose on this process. */
#pragma once

#include <stdint.h>

/* Returns the smallest quota of the process's cgroup (v1 or v2) and its visible ancestors, in CPUs rounded up; 0 when
 * there is none or it cannot be read. `root` is prepended to every path: "" except in tests. Any thread. */
unsigned cgroup_cpu_quota(const char *root);

/* Where the hierarchies with one controller are mounted. All zeros: nowhere. */
struct cgroup_mounts {
    const char *root;
    char lines[8192]; /* those of mountinfo, as many as fit */
};

/* Finds the mounts for the functions below, which takes milliseconds among thousands of others. Keeps `root`. */
void cgroup_find_memory(struct cgroup_mounts *mounts_out, const char *root);

/* Returns the least memory that the process's cgroup and its visible ancestors have left, counting their page cache as
 * free; UINT64_MAX when none has a limit that can be read. Any thread. */
uint64_t cgroup_free_bytes(const struct cgroup_mounts *mounts);

/* Returns the smallest memory limit of the same cgroups; UINT64_MAX when none can be read. Any thread. */
uint64_t cgroup_limit_bytes(const struct cgroup_mounts *mounts);
