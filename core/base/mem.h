/* mem.h: the allocator interface. All dynamic memory comes from here.
 *
 * To enforce maxmemory, the server must know how much memory its data takes, and threads must not share a counter for
 * that. So each shard has a heap of its own (heap.h), which both provides the shard's blocks and counts them. A thread
 * that is not running a shard has no heap and uses malloc, which mimalloc provides.
 *
 *     mem_alloc(100)
 *       +-- on a shard ------> heap.c: a 112-byte block from a slab; the shard's count grows by 112
 *       |                        +--> page_heap.c: the pages of the slab, in a 64 MiB region from mimalloc
 *       +-- other threads ---> malloc; nothing is counted
 *
 * mem_alloc and its variants never return NULL: when memory runs out they abort with a message, as Redis does.
 * Allocations whose size a client controls (a large value, a bitmap) use mem_try_*, and the caller turns NULL into an
 * error reply.
 *
 * Every block that a shard allocates is counted: it is part of used_memory and is compared with maxmemory, until any
 * thread frees it. A feature therefore does not add up its own sizes for maxmemory. The exceptions are under "counting"
 * below. heap.c and page_heap.c list the invariants.
 *
 * Thread: any; a block may be freed by a thread other than the one that allocated it. */
#pragma once

#include "core/base/attr.h"
#include "core/base/budget.h"
#include "core/base/bytes.h"

#include <stdint.h>

struct heap;

/* Makes this thread allocate from `heap`, or from mimalloc if it is NULL, and returns the previous choice. No other
 * thread may use the heap meanwhile. */
struct heap *mem_use_heap(struct heap *heap);

/* Switches this thread to mimalloc if it is using `heap`. */
void mem_leave_heap(const struct heap *heap);

/* Allocates at least `bytes` bytes; aborts when out of memory. */
void *mem_alloc(size_t bytes) ATTR_MUST_USE;

/* Like mem_alloc, for numerous blocks that rarely grow. It allocates mem_tight_size(bytes) bytes, which is at most 7
 * bytes or 1/32 more than `bytes`. `bytes` must not be 0. The block is 8-byte aligned, or 16-byte aligned if `bytes` is
 * a multiple of 16. */
void *mem_alloc_tight(size_t bytes) ATTR_MUST_USE;
size_t mem_tight_size(size_t bytes);

/* Like mem_free, for a block from mem_alloc_tight(bytes). Faster if a block of that size is soon needed again. */
void mem_free_tight(void *block, size_t bytes);

/* Like mem_alloc, but zero-filled. */
void *mem_zalloc(size_t bytes) ATTR_MUST_USE;

/* Like mem_zalloc, for a table that may stay almost empty. The pages of a large one become resident when written. */
void *mem_zalloc_sparse(size_t bytes) ATTR_MUST_USE;

/* Resizes `block` (may be NULL) and returns its new address; aborts when out of memory. */
void *mem_realloc(void *block, size_t bytes) ATTR_MUST_USE;

/* Like mem_alloc and mem_zalloc, with a power-of-two alignment up to 4096. Free with mem_free. Resizing or moving the
 * block loses the alignment. */
void *mem_alloc_aligned(size_t bytes, size_t alignment) ATTR_MUST_USE;
void *mem_zalloc_aligned(size_t bytes, size_t alignment) ATTR_MUST_USE;

/* As mem_alloc and mem_realloc, but NULL when there is no memory (mem_try_realloc then leaves `block` as it was). */
void *mem_try_alloc(size_t bytes) ATTR_MUST_USE;
void *mem_try_realloc(void *block, size_t bytes) ATTR_MUST_USE;

/* As mem_alloc_tight, but zero-filled, and NULL when there is no memory. The pages of a large block are not touched:
 * the system fills each when it is first used. */
void *mem_try_zalloc_tight(size_t bytes) ATTR_MUST_USE;

/* Allocates an uncounted block from mimalloc, with any power-of-two alignment. NULL when there is no memory. */
void *mem_try_alloc_aligned(size_t bytes, size_t alignment) ATTR_MUST_USE;

/* Gives a NUL-terminated copy of the text. */
char *mem_dup_text(struct bytes text) ATTR_MUST_USE;

/* Frees `block`; NULL is allowed. */
void mem_free(void *block);

/* Usable size of the block in bytes: the requested size rounded up to its size class. */
size_t mem_usable(const void *block);

/* The size of the block that mem_alloc(bytes) takes from a heap. It exceeds `bytes` by up to 15 bytes or 1/8, and above
 * 4 KiB by up to 1/32. A caller that wants to use the whole block should request this size, because a thread without a
 * heap might not round up. */
size_t mem_good_size(size_t bytes);

/* True if `block` is below 64 KiB and in another shard's heap. Keeping such a block prevents that shard from freeing
 * the pages around it, so copy the block if it must live for long. */
bool mem_is_foreign(const void *block);

/* ---- counting ----
 *
 * Requests and replies in transit, the buffers of the AOF, replicas and snapshots, and the Lua interpreters must not
 * cause eviction. They are allocated uncounted. test/rules/rules_names.py lists the files that may use this
 * section. A block stays counted or uncounted when it is resized or moved. A thread without a heap counts nothing. */

/* Like the functions without the suffix, but a new block is not counted. mem_realloc_uncounted differs from mem_realloc
 * only if `block` is NULL. */
void *mem_alloc_uncounted(size_t bytes) ATTR_MUST_USE;
void *mem_zalloc_uncounted(size_t bytes) ATTR_MUST_USE;
void *mem_zalloc_aligned_uncounted(size_t bytes, size_t alignment) ATTR_MUST_USE;
void *mem_realloc_uncounted(void *block, size_t bytes) ATTR_MUST_USE;
void *mem_try_alloc_uncounted(size_t bytes) ATTR_MUST_USE;

/* Like mem_try_alloc_uncounted, with a power-of-two alignment up to 4096. */
void *mem_try_alloc_aligned_uncounted(size_t bytes, size_t alignment) ATTR_MUST_USE;

/* Adds `bytes`, which may be negative, to used_memory. Use it for memory that changes its role, such as a deleted value
 * that a snapshot still reads. Any shard of the same server may undo the adjustment. On a thread without a heap, it
 * does nothing and returns false. */
bool mem_adjust_count(int64_t bytes);

/* The count of the current heap, or 0 without one. It may be negative, and only differences have a meaning: read it
 * before and after some work on one shard to learn how many bytes that work has added. O(1). */
int64_t mem_counted_bytes(void);

/* Counted memory that is left out of used_memory while a request holds it. It serves work whose code also builds
 * lasting data, and so cannot allocate uncounted blocks. Zero the struct to begin. */
struct mem_exemption {
    int64_t bytes;
};

/* Exempts what the current heap's count has gained or lost since mem_counted_bytes returned `counted_before`. */
void mem_exemption_add(struct mem_exemption *exemption, int64_t counted_before);

/* Counts the exempt bytes again, on any shard of the same server. Call it in the step that frees the request's blocks.
 * Whatever outlives the request is counted from then on. */
void mem_exemption_end(struct mem_exemption *exemption);

/* realloc and free for an external library. The blocks are counted, but they come from malloc: defragmentation cannot
 * move them, so in a heap they would keep slabs from being freed. Do not pass them to the other functions of this file.
 * mem_library_realloc returns NULL when there is no memory. */
void *mem_library_realloc(void *block, size_t bytes) ATTR_MUST_USE;
void mem_library_free(void *block);

/* ---- defragmentation and maintenance ---- */

enum mem_defrag_mode {
    MEM_DEFRAG_SPARSE,  /* move blocks out of sparsely used pages */
    MEM_DEFRAG_FOREIGN, /* move the blocks for which mem_is_foreign holds */
    MEM_DEFRAG_ALL,     /* move every heap block; for tests */
};

/* The budget and results of a defragmentation step. */
struct mem_defrag {
    enum mem_defrag_mode mode;
    struct budget *budget; /* BUDGET_BLOCK_WORK for each block examined, and for each 256 bytes copied */
    uint64_t hits;         /* blocks moved */
    uint64_t misses;       /* blocks left in place */
};

/* Moves `block` (may be NULL) to a new block of the current heap if the mode calls for it, and returns its address.
 * The contents and mem_usable stay the same. The caller updates every pointer to it. */
void *mem_defrag(struct mem_defrag *defrag, void *block) ATTR_MUST_USE;

/* Returns the unused pages of mimalloc and the current heap to the system; slow, for MEMORY PURGE. */
void mem_purge(void);

/* Returns the whole system pages in a range to the system. The range stays usable, with undefined contents. */
void mem_discard(void *from, size_t bytes);

/* Name and version for INFO's mem_allocator, e.g. "mimalloc-2.0.9". Writes at most `size` bytes with a NUL. */
void mem_allocator_name(char *text, size_t size);

/* Passes the allocator's statistics to `put` as a series of C strings, for MEMORY MALLOC-STATS. */
void mem_report(void (*put)(const char *text, void *ctx), void *ctx);

/* Fault injection: this thread's n-th mem_try_* call from now (1 = the next) returns NULL. 0 disables it. */
void mem_fail_nth(uint64_t n);

#ifndef NDEBUG
/* Fault injection for the functions that never return NULL: the n-th call aborts the process. */
void mem_abort_nth(uint64_t n);
#endif
