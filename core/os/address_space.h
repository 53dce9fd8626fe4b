/* address_space.h: running under a limit on address space (ulimit -v or -d; see heap_address_limit_bytes).
 *
 * By default a shard reserves about 200 MiB that it may never touch: a region of its heap, an area of mimalloc and the
 * stacks of three threads. Without a limit that costs nothing, and nothing here has an effect. */
#pragma once

#include <pthread.h>

/* Under a limit below 16 GiB, selects the C library's allocator and smaller stacks for new threads. The allocator can
 * only be changed by executing the program again, so call this before it reads or writes anything. Main thread. */
void address_space_prepare(char **argv);

/* False if the limit is too low to give each shard a heap (heap.h). Any thread. */
bool address_space_fits_heaps(unsigned shard_count);

/* The size of a stack on which commands run. Any thread. */
size_t address_space_shard_stack_bytes(void);

/* pthread_create for a thread that runs commands, which needs a larger stack. Returns 0 or an error number. */
int address_space_create_shard_thread(pthread_t *thread_out, void *(*run)(void *ctx), void *ctx);
