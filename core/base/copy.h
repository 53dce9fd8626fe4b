/* copy.h: writing long destinations: a non-temporal copy, and mapping new pages in advance.
 *
 * Overwriting a long uncached string makes the CPU read the old contents first. Streaming stores skip that read.
 * Measured with 4 KiB SETs over 200 MB of values, this saves 15% of the server's time per command. */
#pragma once

#include "core/base/optimization.h"

#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#ifdef __SSE2__
#include <emmintrin.h>
#endif

enum {
    COPY_COLD_MIN = 512, /* copy_cold uses memcpy for fewer bytes than this */
    COPY_LINE_BYTES = 64,
    COPY_PREFAULT_MIN = 1 << 20, /* a shorter block is probably reused, and so already mapped */
};

/* memcpy for a destination that is probably not cached and not needed soon. The ranges must not overlap. */
static inline void copy_cold(char *to, const char *from, size_t len) {
#ifdef __SSE2__
    if (len < COPY_COLD_MIN || !OPTIMIZATION(non_temporal_copy)) {
        memcpy(to, from, len);
        return;
    }
    size_t head = (size_t)(-(uintptr_t)to & (COPY_LINE_BYTES - 1));
    memcpy(to, from, head);
    for (len -= head, to += head, from += head; len >= COPY_LINE_BYTES; len -= COPY_LINE_BYTES) {
        for (size_t i = 0; i < COPY_LINE_BYTES; i += sizeof(__m128i))
            _mm_stream_si128((__m128i *)(void *)(to + i),
                             _mm_loadu_si128((const __m128i *)(const void *)(from + i)));
        to += COPY_LINE_BYTES;
        from += COPY_LINE_BYTES;
    }
    _mm_sfence(); /* a release store does not order streaming stores */
#endif
    memcpy(to, from, len);
}

/* Call before writing all of a new block. One system call then replaces a page fault for each page. Before Linux 5.14,
 * or on any other failure, the pages just fault. */
static inline void copy_prefault(char *to, size_t len) {
    if (len < COPY_PREFAULT_MIN || !OPTIMIZATION(prefault))
        return;
    size_t head = (size_t)(-(uintptr_t)to & ((uintptr_t)sysconf(_SC_PAGESIZE) - 1));
    (void)madvise(to + head, len - head, MADV_POPULATE_WRITE);
}
