/* cgroup.h: the CPU and memory limits that control groups impose on this process. */
#pragma once

#include <stdint.h>

/* Returns the smallest quota of the process's cgroup (v1 or v2) and its visible ancestors, in CPUs rounded up; 0 when
 * there is none or it cannot be read. `root` is prepended to every path: "" except in tests. Any thread. */
unsigned cgroup_cpu_quota(const char *root);

/* The mounts of the cgroup hierarchies that can have a given controller. All zeros means that there are none. */
struct cgroup_mounts {
    const char *root;
    char lines[8192]; /* the mounts' lines of /proc/self/mountinfo, as many as fit */
};

/* Finds the mounts of the memory controller, for cgroup_free_bytes and cgroup_limit_bytes. This takes milliseconds on a
 * host with thousands of mounts, so keep the result. `root` is prepended to every path, and must stay valid. */
void cgroup_find_memory(struct cgroup_mounts *mounts_out, const char *root);

/* Returns the least memory that the process's cgroup and its visible ancestors have left, counting their page cache as
 * free; UINT64_MAX when none has a limit that can be read. Any thread. */
uint64_t cgroup_free_bytes(const struct cgroup_mounts *mounts);

/* Returns the smallest memory limit of the process's cgroup and its visible ancestors; UINT64_MAX when none can be
 * read. Any thread. */
uint64_t cgroup_limit_bytes(const struct cgroup_mounts *mounts);
