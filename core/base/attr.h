/* attr.h: compiler attributes, prefetch helpers and assertions.
 *
 * must(c)    always compiled; on failure prints the location and aborts (the crash handler adds its report).
 * dcheck(c)  debug builds only; for checks that are too expensive for a hot path. */
#pragma once

#include "core/base/optimization.h"

#include <stddef.h>
#include <stdint.h>

#define ATTR_MUST_USE          __attribute__((warn_unused_result))
#define ATTR_PRINTF(fmt, args) __attribute__((format(printf, fmt, args)))
#define ATTR_USED              __attribute__((used))
#define ATTR_PURE              __attribute__((pure))
#define ATTR_COLD              __attribute__((cold, noinline))
#define ATTR_NOINLINE          __attribute__((noinline))
#define ATTR_FLATTEN           __attribute__((flatten)) /* inlines all callees but those with ATTR_NOINLINE */
#define ATTR_HOT_INLINE        static inline __attribute__((always_inline))

/* Forces link-time inlining across files. For hot-path functions with few callers. Only GCC needs the `inline`
 * keyword. */
#ifdef __clang__
#define ATTR_LINK_INLINE __attribute__((always_inline))
#else
#define ATTR_LINK_INLINE inline __attribute__((always_inline))
#endif

#define LIKELY(x)   __builtin_expect(!!(x), 1)
#define UNLIKELY(x) __builtin_expect(!!(x), 0)

#define CACHE_LINE_BYTES 64

/* Number of elements in an array (not a pointer). */
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

/* The object that holds `member` at address `ptr`. */
#define CONTAINER_OF(ptr, type, member) ((type *)(void *)((char *)(ptr) - offsetof(type, member)))

/* Prefetches the cache line containing `address`, which need not be valid.
 *
 * GCC treats a function that only calls __builtin_prefetch as pure and removes calls to it. The empty asm statement
 * prevents that. */
static inline void prefetch_line(const void *address) {
    if (OPTIMIZATION(prefetch))
        __builtin_prefetch(address);
    __asm__ volatile("" : : "r"(address));
}

/* Like prefetch_line, but fetches the line for exclusive use. A line in another core's cache otherwise travels twice:
 * once to be read, and once more to be written. */
static inline void prefetch_write(const void *address) {
    __builtin_prefetch(address, 1);
    __asm__ volatile("" : : "r"(address));
}

/* Prefetches every cache line of a `len`-byte range. */
static inline void prefetch_lines(const void *from, size_t len) {
    const char *end = (const char *)from + len;
    for (const char *at = (const char *)from - ((uintptr_t)from & (CACHE_LINE_BYTES - 1)); at < end;
         at += CACHE_LINE_BYTES)
        prefetch_line(at);
}

/* Like prefetch_lines, for a range that is about to be written. */
static inline void prefetch_write_lines(const void *from, size_t len) {
    const char *end = (const char *)from + len;
    for (const char *at = (const char *)from - ((uintptr_t)from & (CACHE_LINE_BYTES - 1)); at < end;
         at += CACHE_LINE_BYTES)
        prefetch_write(at);
}

/* Reports a broken invariant and aborts. */
[[noreturn]] ATTR_COLD void attr_must_failed(const char *condition, const char *file, int line);

#define must(condition)                                                                                      \
    do {                                                                                                     \
        if (UNLIKELY(!(condition)))                                                                          \
            attr_must_failed(#condition, __FILE__, __LINE__);                                                \
    } while (0)

#ifdef NDEBUG
#define dcheck(condition) ((void)sizeof((condition) ? 1 : 0))
#else
#define dcheck(condition) must(condition)
#endif
