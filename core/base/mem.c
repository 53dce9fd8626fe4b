/* mem.c: implements mem.h with the current heap (heap.h) or, without one, malloc, which mimalloc's library replaces.
 * No other file includes mimalloc.
 *
 * Sanitizer builds replace mimalloc by the libc allocator. TSan builds keep the heaps, and so check who uses them. ASan
 * builds bypass them, so that every block has red zones, a quarantine and a leak report; there, defragmentation moves
 * every block, which exposes any pointer that it fails to update.
 *
 * Fault injection counters are thread-local, so test threads do not affect each other. */
#include "core/base/mem.h"

#include "core/base/heap.h"
#include "core/base/page_heap.h"

#include <dlfcn.h>
#include <inttypes.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__) || defined(BASALT_LIBC_MALLOC)
#define MEM_LIBC 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer) || __has_feature(memory_sanitizer)
#define MEM_LIBC 1
#endif
#endif
#ifndef MEM_LIBC
#define MEM_LIBC 0
#endif

#if !MEM_LIBC || defined(__SANITIZE_THREAD__)
#define MEM_HEAPS 1
#elif defined(__has_feature)
#define MEM_HEAPS __has_feature(thread_sanitizer)
#else
#define MEM_HEAPS 0
#endif

#if !MEM_LIBC
#include <mimalloc.h>
#endif

enum {
    MEM_ALIGNMENT = 16,
    MEM_COARSE_MIN = 256, /* between these sizes, mem_alloc uses only 8 classes per doubling */
    MEM_COARSE_MAX = 4096,
    MEM_COARSE_STEP_BITS = 3,
    MEM_DEFRAG_BYTES_PER_WORK = 256 / BUDGET_BLOCK_WORK,
    MEM_LAZY_ZERO_BYTES_MIN = 1 << 20,
};

static _Thread_local struct heap *mem_heap __attribute__((tls_model("initial-exec")));

struct heap *mem_use_heap(struct heap *heap) {
    struct heap *previous = mem_heap;
    mem_heap = heap;
    return previous;
}

void mem_leave_heap(const struct heap *heap) {
    if (mem_heap == heap)
        mem_heap = NULL;
}

static inline bool mem_has_heap(void) {
    return MEM_HEAPS && LIKELY(mem_heap != NULL);
}

static inline bool mem_is_in_heap(const void *block) {
    return MEM_HEAPS && LIKELY(page_heap_contains(block));
}

size_t mem_good_size(size_t bytes) {
    size_t step = MEM_ALIGNMENT;
    if (MEM_HEAPS && bytes > MEM_COARSE_MIN) {
        if (bytes > MEM_COARSE_MAX)
            return bytes <= PTRDIFF_MAX ? size_class_round(bytes) : bytes;
        step = (size_t)1 << (size_class_log2(bytes - 1) - MEM_COARSE_STEP_BITS);
    }
    return ((bytes - (bytes != 0)) | (step - 1)) + 1;
}

size_t mem_tight_size(size_t bytes) {
    return size_class_round(bytes);
}

static _Thread_local uint64_t mem_fail_countdown;

void mem_fail_nth(uint64_t n) {
    mem_fail_countdown = n;
}

static bool mem_should_fail(void) {
    return UNLIKELY(mem_fail_countdown != 0) && --mem_fail_countdown == 0;
}

#ifdef NDEBUG
/* mem_alloc is on the hot path, so release builds omit this fault injection. */
static bool mem_should_abort(void) {
    return false;
}
#else
static _Thread_local uint64_t mem_abort_countdown;

void mem_abort_nth(uint64_t n) {
    mem_abort_countdown = n;
}

static bool mem_should_abort(void) {
    return mem_abort_countdown != 0 && --mem_abort_countdown == 0;
}
#endif

ATTR_NORETURN ATTR_COLD static void mem_exhausted(size_t bytes) {
    uint64_t limit = heap_address_limit_bytes();
    if (limit == UINT64_MAX)
        fprintf(stderr, "basalt: out of memory allocating %zu bytes; lower maxmemory or add memory\n", bytes);
    else
        fprintf(stderr,
                "basalt: out of memory allocating %zu bytes; the address space is limited to %" PRIu64
                " MiB: raise ulimit -v and -d (LimitAS, LimitDATA), or lower shards or maxmemory\n",
                bytes, limit >> 20);
    abort();
}

/* Callers rely on a copy having the mem_usable of its original, which glibc's malloc does not guarantee. If it stands
 * in for mimalloc (core/os/address_space.c), each block therefore records its size in its last word. */

static bool mem_is_replaced; /* constant once main runs */

#if !MEM_LIBC
__attribute__((constructor(101))) static void mem_find_allocator(void) {
    Dl_info in_use, own;
    mem_is_replaced = dladdr(dlsym(RTLD_DEFAULT, "malloc"), &in_use) &&
                      dladdr(dlsym(RTLD_DEFAULT, "mi_malloc"), &own) && in_use.dli_fbase != own.dli_fbase;
}
#endif

/* What to request from malloc. */
static size_t mem_padded(size_t bytes) {
    if (UNLIKELY(mem_is_replaced) && bytes <= PTRDIFF_MAX)
        return mem_good_size(bytes) + sizeof bytes;
    return bytes ? bytes : 1;
}

static void *mem_record_size(void *block, size_t bytes) {
    if (UNLIKELY(mem_is_replaced) && block) {
        bytes = mem_good_size(bytes);
        memcpy((char *)block + malloc_usable_size(block) - sizeof bytes, &bytes, sizeof bytes);
    }
    return block;
}

/* This and the next are not inlined, so that the paths for heaps save no registers for them. */
ATTR_NOINLINE static void *mem_malloc(size_t bytes) {
    return mem_record_size(malloc(mem_padded(bytes)), bytes);
}

ATTR_NOINLINE static size_t mem_malloc_usable(const void *block) {
    /* glibc's parameter is not const, but the block is only read. */
    union {
        const void *in;
        void *out;
    } pun = {.in = block};
    size_t bytes = malloc_usable_size(pun.out);
    if (UNLIKELY(mem_is_replaced) && block)
        memcpy(&bytes, (const char *)block + bytes - sizeof bytes, sizeof bytes);
    return bytes;
}

static void *mem_raw_alloc(size_t bytes) {
    if (mem_has_heap())
        return heap_alloc(mem_heap, mem_good_size(bytes));
    return mem_malloc(bytes);
}

static void *mem_heap_realloc(void *block, size_t bytes) {
    size_t usable = page_heap_span_of(block)->block_bytes;
    /* Large blocks are sized by pages. This keeps the cost of growing one in small steps linear. */
    size_t slack = usable > SIZE_CLASS_BYTES_MAX ? usable >> SIZE_CLASS_STEP_BITS : 0;
    if (bytes <= usable && mem_good_size(bytes) + slack >= usable)
        return block;
    if (bytes > usable && heap_grow(mem_heap, block, bytes))
        return block;
    void *moved = mem_raw_alloc(bytes > usable && bytes < usable + slack ? usable + slack : bytes);
    if (moved) {
        memcpy(moved, block, bytes < usable ? bytes : usable);
        heap_free(mem_heap, block);
    }
    return moved;
}

static void *mem_raw_realloc(void *block, size_t bytes) {
    if (!block)
        return mem_raw_alloc(bytes);
    if (mem_is_in_heap(block))
        return mem_heap_realloc(block, bytes);
    return mem_record_size(realloc(block, mem_padded(bytes)), bytes);
}

void *mem_alloc(size_t bytes) {
    void *block = mem_should_abort() ? NULL : mem_raw_alloc(bytes);
    if (UNLIKELY(!block))
        mem_exhausted(bytes);
    return block;
}

void *mem_alloc_tight(size_t bytes) {
    if (!mem_has_heap())
        return mem_alloc(mem_tight_size(bytes));
    void *block = mem_should_abort() ? NULL : heap_alloc_recycled(mem_heap, bytes);
    if (UNLIKELY(!block))
        mem_exhausted(bytes);
    return block;
}

void *mem_zalloc(size_t bytes) {
    if (mem_has_heap())
        return memset(mem_alloc(bytes), 0, bytes);
    void *block = mem_should_abort() ? NULL : mem_record_size(calloc(1, mem_padded(bytes)), bytes);
    if (UNLIKELY(!block))
        mem_exhausted(bytes);
    return block;
}

void *mem_realloc(void *block, size_t bytes) {
    void *moved = mem_should_abort() ? NULL : mem_raw_realloc(block, bytes);
    if (UNLIKELY(!moved))
        mem_exhausted(bytes);
    return moved;
}

void *mem_try_alloc_aligned(size_t bytes, size_t alignment) {
#if !MEM_LIBC
    mi_collect(false); /* unmaps this thread's regions that other threads have freed */
#endif
    void *block = NULL;
    return posix_memalign(&block, alignment, mem_padded(bytes)) == 0 ? mem_record_size(block, bytes) : NULL;
}

void *mem_zalloc_aligned(size_t bytes, size_t alignment) {
    must(alignment <= PAGE_HEAP_PAGE_BYTES);
    if (mem_has_heap())
        return mem_zalloc(((bytes - (bytes != 0)) | (alignment - 1)) + 1);
    void *block = mem_should_abort() ? NULL : mem_try_alloc_aligned(bytes, alignment);
    if (UNLIKELY(!block))
        mem_exhausted(bytes);
    return memset(block, 0, bytes);
}

void *mem_try_alloc(size_t bytes) {
    return mem_should_fail() ? NULL : mem_raw_alloc(bytes);
}

void *mem_try_realloc(void *block, size_t bytes) {
    return mem_should_fail() ? NULL : mem_raw_realloc(block, bytes);
}

void mem_free(void *block) {
    if (mem_is_in_heap(block)) {
        heap_free(mem_heap, block);
        return;
    }
    free(block);
}

void mem_free_tight(void *block, size_t bytes) {
    if (mem_is_in_heap(block))
        heap_recycle(mem_heap, block, bytes);
    else
        free(block);
}

size_t mem_usable(const void *block) {
    if (mem_is_in_heap(block))
        return page_heap_span_of(block)->block_bytes;
    return mem_malloc_usable(block);
}

bool mem_is_foreign(const void *block) {
    return mem_has_heap() && mem_is_in_heap(block) && heap_is_foreign(mem_heap, block);
}

static bool mem_should_move(enum mem_defrag_mode mode, const void *block) {
    if (!MEM_HEAPS)
        return mem_usable(block) <= SIZE_CLASS_BYTES_MAX;
    if (!mem_has_heap() || !mem_is_in_heap(block))
        return false;
    switch (mode) {
    case MEM_DEFRAG_SPARSE: return heap_should_move(mem_heap, block);
    case MEM_DEFRAG_FOREIGN: return heap_is_foreign(mem_heap, block);
    case MEM_DEFRAG_ALL: break;
    }
    return true;
}

void *mem_defrag(struct mem_defrag *defrag, void *block) {
    budget_charge(defrag->budget, BUDGET_BLOCK_WORK);
    if (!block)
        return NULL;
    size_t bytes = mem_usable(block);
    void *moved = NULL;
    if (mem_should_move(defrag->mode, block))
        moved = MEM_HEAPS ? heap_alloc(mem_heap, bytes) : mem_raw_alloc(bytes);
    if (!moved) {
        defrag->misses++;
        return block;
    }
    memcpy(moved, block, bytes);
    mem_free(block);
    defrag->hits++;
    budget_charge(defrag->budget, (int64_t)(bytes / MEM_DEFRAG_BYTES_PER_WORK));
    return moved;
}

/* glibc sets up its allocator at its first use, which it assumes to be before the second thread starts. While another
 * library provides malloc, the first use would be mem_purge, on all shards at once. */
__attribute__((constructor)) static void mem_prepare_trim(void) {
    malloc_trim(0);
}

void mem_purge(void) {
    if (mem_has_heap())
        heap_purge(mem_heap);
    malloc_trim(0);
#if !MEM_LIBC
    mi_collect(true);
#endif
}

void mem_allocator_name(char *text, size_t size) {
    snprintf(text, size, "libc");
#if !MEM_LIBC
    if (mem_is_replaced)
        return;
    /* Newer releases give the patch and minor numbers two digits: 209 is 2.0.9, 30600 is 3.6.0. */
    int v = mi_version();
    int patch_base = v < 1000 ? 10 : 100;
    int minor_base = v < 10000 ? 10 : 100;
    snprintf(text, size, "mimalloc-%d.%d.%d", v / patch_base / minor_base, v / patch_base % minor_base,
             v % patch_base);
#endif
}

/* Returns the whole system pages in a range to the system, after which they read as zeros. Gives their offsets in the
 * range, which are equal if it has failed. */
static void mem_drop_pages(void *from, size_t bytes, size_t *begin_out, size_t *end_out) {
    uintptr_t mask = (uintptr_t)sysconf(_SC_PAGESIZE) - 1;
    uintptr_t begin = ((uintptr_t)from + mask) & ~mask;
    uintptr_t end = ((uintptr_t)from + bytes) & ~mask;
    bool is_dropped = begin < end && madvise((void *)begin, end - begin, MADV_DONTNEED) == 0;
    *begin_out = is_dropped ? begin - (uintptr_t)from : 0;
    *end_out = is_dropped ? end - (uintptr_t)from : 0;
}

void mem_discard(void *from, size_t bytes) {
    size_t begin, end;
    mem_drop_pages(from, bytes, &begin, &end); /* on failure they just stay resident */
}

void *mem_try_zalloc_tight(size_t bytes) {
    if (mem_should_fail())
        return NULL;
    char *block = mem_has_heap() ? heap_alloc(mem_heap, bytes) : mem_malloc(mem_tight_size(bytes));
    if (!block)
        return NULL;
    size_t begin = 0, end = 0;
    if (bytes >= MEM_LAZY_ZERO_BYTES_MIN)
        mem_drop_pages(block, bytes, &begin, &end);
    memset(block, 0, begin);
    memset(block + end, 0, bytes - end);
    return block;
}

void mem_report(void (*put)(const char *text, void *ctx), void *ctx) {
#if !MEM_LIBC
    if (!mem_is_replaced) {
        mi_stats_print_out(put, ctx);
        return;
    }
#endif
    char *text = NULL;
    size_t len = 0;
    FILE *file = open_memstream(&text, &len);
    if (!file)
        return;
    malloc_info(0, file);
    fclose(file);
    put(text, ctx);
    free(text);
}
