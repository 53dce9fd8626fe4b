/* os_memory.h: the memory that this process has, and that it can still get. Both functions read files of /proc, which
 * takes hundreds of microseconds, or milliseconds among thousands of mounts. Any thread. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* The resident size; 0 if it cannot be read. */
uint64_t os_memory_resident_bytes(void);

/* What the process can allocate without swapping, being killed or being refused: the least that the host, its cgroups
 * and its resource limits leave. The page cache counts as free. Returns false if that is unknown. `root` is prepended
 * to every path: "" except in tests. `heap_count` heaps (heap.h) would allocate it, or malloc if that is 0. */
bool os_memory_free_bytes(const char *root, unsigned heap_count, uint64_t *bytes_out);
