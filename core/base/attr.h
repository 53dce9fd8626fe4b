/* attr.h: compiler attributes and the two kinds of assertion.
 *
 * must(c)    a bug if false; always compiled; prints where and aborts (the crash handler adds its report).
 * dcheck(c)  the same in debug builds only; for checks that would cost on a hot path.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#define ATTR_MUST_USE          __attribute__((warn_unused_result))
#define ATTR_PRINTF(fmt, args) __attribute__((format(printf, fmt, args)))
#define ATTR_NORETURN          __attribute__((noreturn))
#define ATTR_UNUSED            __attribute__((unused))
#define ATTR_USED              __attribute__((used))
#define ATTR_PURE              __attribute__((pure))
#define ATTR_COLD              __attribute__((cold, noinline))
#define ATTR_NOINLINE          __attribute__((noinline))
#define ATTR_HOT_INLINE        static inline __attribute__((always_inline))

/* Before the definition of a function that every command passes and few call: link-time optimisation puts it into its
 * callers, in whatever file they are. Only gcc wants the keyword for that. */
#ifdef __clang__
#define ATTR_LINK_INLINE __attribute__((always_inline))
#else
#define ATTR_LINK_INLINE inline __attribute__((always_inline))
#endif

#define LIKELY(x)   __builtin_expect(!!(x), 1)
#define UNLIKELY(x) __builtin_expect(!!(x), 0)

#define CACHE_LINE_BYTES 64

/* Number of elements of a true array. */
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

/* The object that holds `member` at address `ptr`. */
#define CONTAINER_OF(ptr, type, member) ((type *)(void *)((char *)(ptr)-offsetof(type, member)))

/* Starts loading the cache line that `address` is in, without waiting for it. Any address will do.
 *
 * To GCC __builtin_prefetch is no effect: a function that does nothing else is pure for it, and it leaves out the
 * calls. The empty statement behind it is one that it may not leave out. */
static inline void prefetch_line(const void *address) {
    __builtin_prefetch(address);
    __asm__ volatile("" : : "r"(address));
}

/* The same for every line that `len` bytes touch. */
static inline void prefetch_lines(const void *from, size_t len) {
    const char *end = (const char *)from + len;
    for (const char *at = (const char *)from - ((uintptr_t)from & (CACHE_LINE_BYTES - 1)); at < end;
         at += CACHE_LINE_BYTES)
        prefetch_line(at);
}

/* Reports a broken invariant and aborts. */
ATTR_NORETURN ATTR_COLD void attr_must_failed(const char *condition, const char *file, int line);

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
