/* mem.c: implements mem.h with the current heap (heap.h) or, without one, malloc, which mimalloc's library replaces.
 * No other file includes mimalloc.
 *
 * Sanitizer builds replace mimalloc by the libc allocator. TSan builds keep the heaps, and so check who uses them. ASan
 * builds bypass them, so that every block has red zones, a quarantine and a leak report; there, defragmentation moves
 * every block, which exposes any pointer that it fails to update.
 *
 * Fault injection counters are thread-local, so test threads do not affect each other.
 *
 * Which memory is counted:
 *
 *   a client's buffers, a blocked command's arguments   uncounted; added while the client holds them
 *   a reply                                             uncounted, whichever layer writes it
 *   a blob                                              uncounted; added while a key stores it
 *   the replication backlog                             uncounted; added at each tick, up to its configured size
 *   what a report, a query or a snapshot holds          subtracted until it is freed
 *   what an empty shard consists of                     counted for one shard, whatever their number
 *   the Lua interpreters                                uncounted, as in Redis; script-memory-limit applies
 *   OpenSSL and PCRE2                                   counted, through their allocation hooks
 *   the stemmer, the JSON parser, other threads         uncounted
 *
 * A buffer that a feature keeps, but first fills through core/resp or buf_printf, is not counted: call buf_grow
 * first.
 *
 * A visitor uses the heap of the visited shard; doing without visits for writes would cost a wake-up per command.
 * Loading and lazy freeing use the heap of the key's owner, but an AOF of Redis or of another shard count fills the
 * heap of the shard that replays it. Huge pages are left to `disable-thp`: mimalloc's option for large pages would also
 * take those that are reserved for other programs, and MADV_COLLAPSE takes milliseconds per page.
 *
 * MEMORY USAGE, FT.INFO and used_memory_dataset keep their own sums, so an error in those cannot break maxmemory. If
 * used_memory were the sum of what each structure reports, a forgotten allocation would be invisible.
 *
 * Counting one empty shard lets maxmemory hold the same keys on any machine. mem_alloc rounds small blocks more
 * coarsely than mem_alloc_tight, because they tend to grow. Huge pages trade tail latency for throughput, and less
 * memory is returned after deletions. */
#include "core/base/mem.h"

#include "core/base/heap.h"
#include "core/base/min_max.h"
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
#else
#define MEM_LIBC 0
#endif

#if !MEM_LIBC || defined(__SANITIZE_THREAD__)
#define MEM_HEAPS 1
#else
#define MEM_HEAPS 0
#endif

#if !MEM_LIBC
#include <mimalloc.h>
#endif

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>
#else
#define ASAN_POISON_MEMORY_REGION(from, len) (void)0
#endif

enum {
    MEM_ALIGNMENT = 16,
    MEM_COARSE_MIN = 256, /* between these sizes, mem_alloc uses only 8 classes per doubling */
    MEM_COARSE_MAX = 4096,
    MEM_COARSE_STEP_BITS = 3,
    MEM_DEFRAG_BYTES_PER_WORK = 256 / BUDGET_BLOCK_WORK,
    MEM_LAZY_ZERO_BYTES_MIN = 1 << 20,
};

/* mem_counter is the heap that counts this thread's blocks, or NULL. mem_heap is that heap if it also provides the
 * blocks, and NULL if they come from malloc. */
static thread_local struct heap *mem_counter __attribute__((tls_model("initial-exec")));
static thread_local struct heap *mem_heap __attribute__((tls_model("initial-exec")));

struct heap *mem_use_heap(struct heap *heap) {
    struct heap *previous = mem_counter;
    mem_counter = heap;
    mem_heap = heap != NULL && heap_has_slabs(heap) ? heap : NULL;
    return previous;
}

void mem_leave_heap(const struct heap *heap) {
    if (mem_counter == heap)
        mem_counter = mem_heap = NULL;
}

bool mem_adjust_count(int64_t bytes) {
    if (mem_counter != NULL)
        heap_count(mem_counter, bytes);
    return mem_counter != NULL;
}

int64_t mem_counted_bytes(void) {
    return mem_counter != NULL ? heap_counted_bytes(mem_counter) : 0;
}

void mem_exemption_add(struct mem_exemption *exemption, int64_t counted_before) {
    int64_t bytes = mem_counted_bytes() - counted_before;
    if (mem_adjust_count(-bytes))
        exemption->bytes += bytes;
}

void mem_exemption_end(struct mem_exemption *exemption) {
    if (mem_adjust_count(exemption->bytes))
        exemption->bytes = 0;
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

static thread_local uint64_t mem_fail_countdown;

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
static thread_local uint64_t mem_abort_countdown;

void mem_abort_nth(uint64_t n) {
    mem_abort_countdown = n;
}

static bool mem_should_abort(void) {
    return mem_abort_countdown != 0 && --mem_abort_countdown == 0;
}
#endif

[[noreturn]] ATTR_COLD static void mem_exhausted(size_t bytes) {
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

/* ---- blocks from malloc ----
 *
 * A shard takes its blocks from malloc in ASan builds and under a limit on address space (core/os/address_space.c). In
 * such a process, every block from malloc ends with a label, which has two uses:
 *   - mem_free reads from the label how many bytes to subtract, and from which heap's count.
 *   - mem_usable reads the size from the label. Callers rely on a copy of a block having the same mem_usable as the
 *     original, which glibc's malloc does not guarantee. */

struct __attribute__((packed)) mem_label {
    size_t bytes;
    struct heap *counter; /* NULL: the block is not counted */
};

static bool mem_has_labels = MEM_LIBC; /* constant once main runs */

#if !MEM_LIBC
static bool mem_is_replaced; /* true if malloc is not mimalloc's; constant once main runs */

__attribute__((constructor(101))) static void mem_find_allocator(void) {
    Dl_info in_use, own;
    mem_is_replaced = dladdr(dlsym(RTLD_DEFAULT, "malloc"), &in_use) &&
                      dladdr(dlsym(RTLD_DEFAULT, "mi_malloc"), &own) && in_use.dli_fbase != own.dli_fbase;
    mem_has_labels = mem_is_replaced || heap_address_limit_bytes() != UINT64_MAX;
}
#endif

/* The usable size of a labelled block. Sanitizers get the exact size, so that they see every overflow. */
static size_t mem_labelled_size(size_t bytes) {
    return MEM_LIBC ? bytes + (bytes == 0) : mem_good_size(bytes);
}

/* The size to request from malloc for a block of `bytes`, including its label if there is one. */
static size_t mem_padded(size_t bytes) {
    if (UNLIKELY(mem_has_labels) && bytes <= PTRDIFF_MAX)
        return mem_labelled_size(bytes) + sizeof(struct mem_label);
    return bytes ? bytes : 1;
}

/* glibc's parameter is not const, but the block is only read. */
static size_t mem_malloc_size(const void *block) {
    return malloc_usable_size((void *)(uintptr_t)block);
}

static struct mem_label *mem_label_of(const void *block) {
    return (struct mem_label *)((uintptr_t)block + mem_malloc_size(block)) - 1;
}

/* The label of a block from malloc, or zeros if there is none. Under ASan the label is poisoned as part of the red
 * zone, so this function is not instrumented. */
ATTR_NOINLINE __attribute__((no_sanitize_address)) static struct mem_label mem_read_label(const void *block) {
    if (LIKELY(!mem_has_labels) || block == NULL)
        return (struct mem_label){0};
    const volatile struct mem_label *label = mem_label_of(block);
    return (struct mem_label){label->bytes, label->counter};
}

static struct mem_label mem_count_malloc(size_t bytes, bool is_counted) {
    struct mem_label label = {bytes, is_counted ? mem_counter : NULL};
    if (label.counter != NULL)
        heap_count_malloc(label.counter, bytes);
    return label;
}

static void mem_uncount_malloc(struct mem_label label) {
    if (label.counter != NULL)
        heap_uncount_malloc(mem_counter, label.counter, label.bytes);
}

/* Labels and counts a new block, if this process uses labels. `block` is the result of malloc(mem_padded(bytes)) and
 * may be NULL. Returns `block`. */
static void *mem_put_label(void *block, size_t bytes, bool is_counted) {
    if (UNLIKELY(mem_has_labels) && block != NULL) {
        *mem_label_of(block) = mem_count_malloc(mem_labelled_size(bytes), is_counted);
        ASAN_POISON_MEMORY_REGION(mem_label_of(block), sizeof(struct mem_label));
    }
    return block;
}

/* The four mem_malloc functions are not inlined, so that the fast paths through a heap need not save registers for
 * them. */
ATTR_NOINLINE static void *mem_malloc(size_t bytes, bool is_counted) {
    return mem_put_label(malloc(mem_padded(bytes)), bytes, is_counted);
}

ATTR_NOINLINE static size_t mem_malloc_usable(const void *block) {
    return mem_has_labels ? mem_read_label(block).bytes : mem_malloc_size(block);
}

ATTR_NOINLINE static void *mem_malloc_resize(void *block, size_t bytes) {
    struct mem_label label = mem_read_label(block);
    void *moved = realloc(block, mem_padded(bytes));
    if (moved != NULL)
        mem_uncount_malloc(label);
    return mem_put_label(moved, bytes, label.counter != NULL);
}

ATTR_NOINLINE static void mem_malloc_free(void *block) {
    mem_uncount_malloc(mem_read_label(block));
    free(block);
}

/* A library's block has its label in front, in any process. */
void *mem_library_realloc(void *block, size_t bytes) {
    struct mem_label *label = block != NULL ? (struct mem_label *)block - 1 : NULL;
    struct mem_label old = label != NULL ? *label : (struct mem_label){0};
    struct mem_label *moved = bytes <= PTRDIFF_MAX ? realloc(label, sizeof *label + bytes) : NULL;
    if (moved == NULL)
        return NULL;
    mem_uncount_malloc(old);
    *moved = mem_count_malloc(mem_malloc_size(moved), true);
    return moved + 1;
}

void mem_library_free(void *block) {
    if (block == NULL)
        return;
    struct mem_label *label = (struct mem_label *)block - 1;
    mem_uncount_malloc(*label);
    free(label);
}

/* ---- allocating ---- */

static inline void *mem_raw_alloc(size_t bytes, bool is_counted) {
    if (!mem_has_heap())
        return mem_malloc(bytes, is_counted);
    bytes = mem_good_size(bytes);
    return is_counted ? heap_alloc(mem_heap, bytes) : heap_alloc_uncounted(mem_heap, bytes);
}

static bool mem_is_counted(const void *block) {
    return mem_is_in_heap(block) ? heap_is_counted(block) : mem_read_label(block).counter != NULL;
}

static void *mem_heap_realloc(void *block, size_t bytes) {
    size_t usable = heap_block_bytes(block);
    /* A large block is rounded up only to a whole page. Moving it with 1/32 of slack keeps the total cost of growing it
     * in small steps linear. */
    size_t slack = usable > SIZE_CLASS_BYTES_MAX ? usable >> SIZE_CLASS_STEP_BITS : 0;
    if (bytes <= usable && mem_good_size(bytes) + slack >= usable)
        return block;
    if (bytes > usable && heap_grow(mem_heap, block, bytes))
        return block;
    void *moved = mem_raw_alloc(bytes > usable && bytes < usable + slack ? usable + slack : bytes,
                                mem_is_counted(block));
    if (moved) {
        memcpy(moved, block, MIN_OF(bytes, usable));
        heap_free(mem_heap, block);
    }
    return moved;
}

static void *mem_raw_realloc(void *block, size_t bytes) {
    if (!block)
        return mem_raw_alloc(bytes, true);
    if (mem_is_in_heap(block))
        return mem_heap_realloc(block, bytes);
    return mem_malloc_resize(block, bytes);
}

void *mem_alloc(size_t bytes) {
    void *block = mem_should_abort() ? NULL : mem_raw_alloc(bytes, true);
    if (UNLIKELY(!block))
        mem_exhausted(bytes);
    return block;
}

void *mem_alloc_uncounted(size_t bytes) {
    void *block = mem_should_abort() ? NULL : mem_raw_alloc(bytes, false);
    if (UNLIKELY(!block))
        mem_exhausted(bytes);
    return block;
}

void *mem_zalloc_uncounted(size_t bytes) {
    return memset(mem_alloc_uncounted(bytes), 0, bytes);
}

void *mem_realloc_uncounted(void *block, size_t bytes) {
    return block != NULL ? mem_realloc(block, bytes) : mem_alloc_uncounted(bytes);
}

void *mem_try_alloc_uncounted(size_t bytes) {
    return mem_should_fail() ? NULL : mem_raw_alloc(bytes, false);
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
    void *block = mem_should_abort() ? NULL : mem_put_label(calloc(1, mem_padded(bytes)), bytes, true);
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

static void *mem_malloc_aligned(size_t bytes, size_t alignment, bool is_counted) {
    /* mimalloc 2.0.9 wrongly takes a small block as aligned if its size is a multiple of the alignment. */
    enum { MISALIGNED_BYTES_MAX = 1024 };
    if (alignment > CACHE_LINE_BYTES && bytes <= MISALIGNED_BYTES_MAX)
        bytes |= 1;
#if !MEM_LIBC
    enum { COLLECT_BYTES_MIN = 4 << 20 };
    if (bytes >= COLLECT_BYTES_MIN)
        mi_collect(false); /* unmaps this thread's regions that other threads have freed */
#endif
    void *block = NULL;
    return posix_memalign(&block, alignment, mem_padded(bytes)) == 0 ? mem_put_label(block, bytes, is_counted)
                                                                     : NULL;
}

void *mem_try_alloc_aligned(size_t bytes, size_t alignment) {
    return mem_malloc_aligned(bytes, alignment, false);
}

static inline void *mem_try_raw_alloc_aligned(size_t bytes, size_t alignment, bool is_counted) {
    must(alignment <= PAGE_HEAP_PAGE_BYTES);
    size_t rounded_bytes = ((bytes - (bytes != 0)) | (alignment - 1)) + 1;
    return mem_has_heap() ? heap_alloc_aligned(mem_heap, mem_good_size(rounded_bytes), alignment, is_counted)
                          : mem_malloc_aligned(bytes, alignment, is_counted);
}

static inline void *mem_raw_alloc_aligned(size_t bytes, size_t alignment, bool is_counted) {
    void *block = mem_should_abort() ? NULL : mem_try_raw_alloc_aligned(bytes, alignment, is_counted);
    if (UNLIKELY(!block))
        mem_exhausted(bytes);
    return block;
}

void *mem_try_alloc_aligned_uncounted(size_t bytes, size_t alignment) {
    return mem_try_raw_alloc_aligned(bytes, alignment, false);
}

void *mem_alloc_aligned(size_t bytes, size_t alignment) {
    return mem_raw_alloc_aligned(bytes, alignment, true);
}

void *mem_zalloc_aligned(size_t bytes, size_t alignment) {
    return memset(mem_alloc_aligned(bytes, alignment), 0, bytes);
}

void *mem_zalloc_aligned_uncounted(size_t bytes, size_t alignment) {
    return memset(mem_raw_alloc_aligned(bytes, alignment, false), 0, bytes);
}

void *mem_try_alloc(size_t bytes) {
    return mem_should_fail() ? NULL : mem_raw_alloc(bytes, true);
}

void *mem_try_realloc(void *block, size_t bytes) {
    return mem_should_fail() ? NULL : mem_raw_realloc(block, bytes);
}

void mem_free(void *block) {
    if (mem_is_in_heap(block)) {
        heap_free(mem_heap, block);
        return;
    }
    if (block != NULL)
        mem_malloc_free(block);
}

void mem_free_tight(void *block, size_t bytes) {
    if (mem_is_in_heap(block))
        heap_recycle(mem_heap, block, bytes);
    else
        mem_malloc_free(block);
}

size_t mem_usable(const void *block) {
    if (mem_is_in_heap(block))
        return heap_block_bytes(block);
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

/* Allocates a replacement for `block`, whose mem_usable is `bytes`. The new block has the same usable size, and is
 * counted if `block` is. */
static void *mem_alloc_twin(const void *block, size_t bytes) {
    if (!MEM_HEAPS)
        return mem_malloc(bytes, mem_is_counted(block));
    return mem_is_counted(block) ? heap_alloc(mem_heap, bytes) : heap_alloc_uncounted(mem_heap, bytes);
}

void *mem_defrag(struct mem_defrag *defrag, void *block) {
    budget_charge(defrag->budget, BUDGET_BLOCK_WORK);
    if (!block)
        return NULL;
    size_t bytes = mem_usable(block);
    void *moved = NULL;
    if (mem_should_move(defrag->mode, block))
        moved = mem_alloc_twin(block, bytes);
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

/* Returns the whole system pages in a range to the system, after which they read as zeros. *begin_out and *end_out are
 * the offsets of those pages in the range. Both are 0 if no page was dropped. */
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
    mem_drop_pages(from, bytes, &begin, &end); /* after a failure, the pages stay resident */
}

/* Fills a new block, which may be NULL, with zeros, without touching most pages of a large one. Returns the block. */
static void *mem_zero_lazily(char *block, size_t bytes) {
    if (!block)
        return NULL;
    size_t begin = 0, end = 0;
    if (bytes >= MEM_LAZY_ZERO_BYTES_MIN)
        mem_drop_pages(block, bytes, &begin, &end);
    memset(block, 0, begin);
    memset(block + end, 0, bytes - end);
    return block;
}

char *mem_dup_text(struct bytes text) {
    char *copy = mem_alloc(text.len + 1);
    if (text.len != 0)
        memcpy(copy, text.ptr, text.len);
    copy[text.len] = '\0';
    return copy;
}

void *mem_zalloc_sparse(size_t bytes) {
    return mem_zero_lazily(mem_alloc(bytes), bytes);
}

void *mem_try_zalloc_tight(size_t bytes) {
    if (mem_should_fail())
        return NULL;
    return mem_zero_lazily(
        mem_has_heap() ? heap_alloc(mem_heap, bytes) : mem_malloc(mem_tight_size(bytes), true), bytes);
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
