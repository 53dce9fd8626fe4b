/* os_memory.h: the memory that this process has, and that it can still get. Both functions read files of /proc, which
 * takes hundreds of microseconds. Any thread. */
#pragma once

#include <stdint.h>

struct cgroup_mounts;

/* The resident size; 0 if it cannot be read. */
uint64_t os_memory_resident_bytes(void);

/* Sets *bytes_out to the memory that the process can still allocate without swapping, being killed or being refused.
 * That is the minimum of what the host, the cgroups and the resource limits leave. The page cache counts as free.
 * Returns false if the amount is unknown.
 *
 * `cgroups` comes from cgroup_find_memory, and its root applies to all paths. `heap_count` is the number of heaps
 * (heap.h) that would allocate the memory, or 0 if malloc would. */
bool os_memory_free_bytes(const struct cgroup_mounts *cgroups, unsigned heap_count, uint64_t *bytes_out);
