/* instrument.h: included before every server source in the `model` build. Redirects to hooks.c what the compiler's
 * instrumentation does not report: bulk memory functions, CPU hints, clocks and calls that concern threads. */
#pragma once

#define sched_yield        hooks_sched_yield
#define pthread_self       hooks_pthread_self
#define pthread_mutex_lock hooks_pthread_mutex_lock
#define getrandom          hooks_getrandom

#include <stddef.h>
#include <string.h>

__attribute__((access(none, 1))) void hooks_prefetch(const void *address, int is_for_write, ...);
void hooks_pause(void);
unsigned long long hooks_ticks(void);
void *hooks_memmove(void *to, const void *from, size_t len);
void *hooks_memset(void *to, int byte, size_t len);
int hooks_memcmp(const void *a, const void *b, size_t len);

#define __builtin_prefetch(...) hooks_prefetch(__VA_ARGS__, 0)
#define __builtin_ia32_pause()  hooks_pause()
#define __builtin_ia32_rdtsc()  hooks_ticks()

/* The compiler turns these sizes into a load and a store, which it instruments. */
#define INSTRUMENT_IS_WORD(len) (__builtin_constant_p(len) && ((len) == 2 || (len) == 4 || (len) == 8))

static inline __attribute__((always_inline)) void *instrument_memcpy(void *to, const void *from, size_t len) {
    return INSTRUMENT_IS_WORD(len) ? __builtin_memcpy(to, from, len) : hooks_memmove(to, from, len);
}

#define memcpy  instrument_memcpy
#define memmove hooks_memmove
#define memset  hooks_memset
#define memcmp  hooks_memcmp
