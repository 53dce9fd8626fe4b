/* mem.h: the allocator interface (mimalloc). All heap memory comes from here.
 *
 * mem_alloc and its variants never return NULL: when memory runs out they abort with a message, as Redis does.
 * Allocations whose size a client controls (a large value, a bitmap) use mem_try_*, and the caller turns NULL into an
 * error reply.
 *
 * There is no global accounting. mem_usable() returns a block's real size, and each structure keeps its own total.
 * Thread: any; a block may be freed by a thread other than the one that allocated it. */
#pragma once

#include "core/base/attr.h"

#include <stdbool.h>
#include <stdint.h>

/* Allocates at least `bytes` bytes; aborts when out of memory. */
void *mem_alloc(size_t bytes) ATTR_MUST_USE;

/* Like mem_alloc, but zero-filled. */
void *mem_zalloc(size_t bytes) ATTR_MUST_USE;

/* Resizes `block` (may be NULL) and returns its new address; aborts when out of memory. */
void *mem_realloc(void *block, size_t bytes) ATTR_MUST_USE;

/* Like mem_zalloc, with a power-of-two alignment. Free with mem_free. */
void *mem_zalloc_aligned(size_t bytes, size_t alignment) ATTR_MUST_USE;

/* As mem_alloc and mem_realloc, but NULL when there is no memory (mem_try_realloc then leaves `block` as it was). */
void *mem_try_alloc(size_t bytes) ATTR_MUST_USE;
void *mem_try_realloc(void *block, size_t bytes) ATTR_MUST_USE;

/* Frees `block`; NULL is allowed. */
void mem_free(void *block);

/* Usable size of the block in bytes: the requested size rounded up to its size class. */
size_t mem_usable(const void *block);

/* What mem_usable would be for a block of `bytes`, without allocating. */
size_t mem_good_size(size_t bytes);

/* Returns unused pages to the system; slow, for MEMORY PURGE. */
void mem_purge(void);

/* Name and version for INFO's mem_allocator, e.g. "mimalloc-2.0.9". Writes at most `size` bytes with a NUL. */
void mem_allocator_name(char *text, size_t size);

/* Resident set size and its peak, in bytes, as the allocator sees the process. */
void mem_process_info(size_t *rss_bytes_out, size_t *rss_peak_bytes_out, size_t *committed_bytes_out);

/* Passes the allocator's statistics to `put` as a series of C strings, for MEMORY MALLOC-STATS. */
void mem_report(void (*put)(const char *text, void *ctx), void *ctx);

/* Fault injection: this thread's n-th mem_try_* call from now (1 = the next) returns NULL. 0 disables it. */
void mem_fail_nth(uint64_t n);

#ifndef NDEBUG
/* Fault injection for the functions that never return NULL: the n-th call aborts the process. */
void mem_abort_nth(uint64_t n);
#endif
