/* prefetch_write.c: not inline, because x86-64 compilers emit PREFETCHW only in a function that enables it. CPUs that
 * lack the instruction ignore it. */
#include "shards/runtime/prefetch_write.h"

#if defined(__x86_64__)
__attribute__((target("prfchw")))
#endif
void prefetch_write(const void *address) {
    __builtin_prefetch(address, 1);
    __asm__ volatile("" : : "r"(address)); /* as in prefetch_line */
}
