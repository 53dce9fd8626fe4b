/* os_memory.h: the memory that this process has, and that it can still get. Both functions read files of /proc, which
 * takes hundreds of microseconds. Any thread. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct cgroup_mounts;

/* The resident size; 0 if it cannot be read. */
uint64_t os_memory_resident_bytes(void);

/* What the process can allocate without swapping, being killed or being refused: the least that the host, its cgroups
 * and its resource limits leave. The page cache counts as free. Returns false if that is unknown. `cgroups` comes
 * from cgroup_find_memory, whose root applies to all paths. `heap_count` heaps (heap.h) would allocate it, or
 * malloc if that is 0. */
bool os_memory_free_bytes(const struct cgroup_mounts *cgroups, unsigned heap_count, uint64_t *bytes_out);
