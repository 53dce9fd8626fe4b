/* hooks.c: the functions that instrumented code calls: ThreadSanitizer's compiler interface, and those of
 * instrument.h. Each charges the running core and then performs the operation. There is one real thread, so plain C
 * is atomic. */
#include "bench/model/cache.h"
#include "bench/model/costs.h"
#include "bench/model/profile.h"
#include "core/base/attr.h"

#include <pthread.h>
#include <string.h>
#include <sys/types.h>

#define SITE __builtin_return_address(0)

/* ---- plain accesses ---- */

static inline void charge_range(enum cache_access access, const void *address, size_t len, const void *site) {
    if (machine.traced)
        cache_range(machine.traced, access, address, len, site);
}

static inline void charge_atomic(enum cache_access access, const volatile void *address, const void *site) {
    if (machine.running)
        cache_atomic(machine.running, access, address, site);
}

/* A volatile access counts as atomic, as libck intends for its loads and stores of integers. */
#define ACCESS_HOOKS(bytes)                                                                                  \
    void __tsan_read##bytes(void *address) {                                                                 \
        if (machine.traced)                                                                                  \
            cache_read(machine.traced, address, SITE);                                                       \
    }                                                                                                        \
    void __tsan_write##bytes(void *address) {                                                                \
        if (machine.traced)                                                                                  \
            cache_write(machine.traced, address, SITE);                                                      \
    }                                                                                                        \
    void __tsan_volatile_read##bytes(void *address) {                                                        \
        charge_atomic(CACHE_READ, address, SITE);                                                            \
    }                                                                                                        \
    void __tsan_volatile_write##bytes(void *address) {                                                       \
        charge_atomic(CACHE_WRITE, address, SITE);                                                           \
    }

ACCESS_HOOKS(1)
ACCESS_HOOKS(2)
ACCESS_HOOKS(4)
ACCESS_HOOKS(8)
ACCESS_HOOKS(16)

void __tsan_init(void) {
}

void __tsan_read_range(void *address, size_t len) {
    charge_range(CACHE_READ, address, len, SITE);
}

void __tsan_write_range(void *address, size_t len) {
    charge_range(CACHE_WRITE, address, len, SITE);
}

void *hooks_memmove(void *to, const void *from, size_t len) {
    charge_range(CACHE_READ, from, len, SITE);
    charge_range(CACHE_WRITE, to, len, SITE);
    return memmove(to, from, len);
}

void *hooks_memset(void *to, int byte, size_t len) {
    charge_range(CACHE_WRITE, to, len, SITE);
    return memset(to, byte, len);
}

int hooks_memcmp(const void *a, const void *b, size_t len) {
    charge_range(CACHE_READ, a, len, SITE);
    charge_range(CACHE_READ, b, len, SITE);
    return memcmp(a, b, len);
}

void hooks_prefetch(const void *address, int is_for_write, ...) {
    if (machine.traced)
        cache_prefetch(machine.traced, is_for_write ? CACHE_WRITE : CACHE_READ, address, SITE);
}

/* ---- atomic operations, with the costs of x86-64: only a sequentially consistent store or fence waits ---- */

#define UPDATE_HOOK(bits, name, result)                                                                      \
    uint##bits##_t __tsan_atomic##bits##_##name(volatile void *address, uint##bits##_t value, int order) {   \
        (void)order;                                                                                         \
        charge_atomic(CACHE_UPDATE, address, SITE);                                                          \
        uint##bits##_t old = *(volatile uint##bits##_t *)address;                                            \
        *(volatile uint##bits##_t *)address = (uint##bits##_t)(result);                                      \
        return old;                                                                                          \
    }

#define COMPARE_HOOK(bits, name)                                                                             \
    bool __tsan_atomic##bits##_##name(volatile void *address, void *expected, uint##bits##_t value,          \
                                      int order, int failure_order) {                                        \
        (void)order, (void)failure_order;                                                                    \
        charge_atomic(CACHE_UPDATE, address, SITE);                                                          \
        return __atomic_compare_exchange_n((volatile uint##bits##_t *)address, (uint##bits##_t *)expected,   \
                                           value, false, __ATOMIC_RELAXED, __ATOMIC_RELAXED);                \
    }

#define ATOMIC_HOOKS(bits)                                                                                   \
    uint##bits##_t __tsan_atomic##bits##_load(const volatile void *address, int order) {                     \
        (void)order;                                                                                         \
        charge_atomic(CACHE_READ, address, SITE);                                                            \
        return *(const volatile uint##bits##_t *)address;                                                    \
    }                                                                                                        \
    void __tsan_atomic##bits##_store(volatile void *address, uint##bits##_t value, int order) {              \
        charge_atomic(order == __ATOMIC_SEQ_CST ? CACHE_UPDATE : CACHE_WRITE, address, SITE);                \
        *(volatile uint##bits##_t *)address = value;                                                         \
    }                                                                                                        \
    UPDATE_HOOK(bits, exchange, value)                                                                       \
    UPDATE_HOOK(bits, fetch_add, old + value)                                                                \
    UPDATE_HOOK(bits, fetch_sub, old - value)                                                                \
    UPDATE_HOOK(bits, fetch_and, (old & value))                                                              \
    UPDATE_HOOK(bits, fetch_or, old | value)                                                                 \
    UPDATE_HOOK(bits, fetch_xor, old ^ value)                                                                \
    COMPARE_HOOK(bits, compare_exchange_strong)                                                              \
    COMPARE_HOOK(bits, compare_exchange_weak)

ATOMIC_HOOKS(8)
ATOMIC_HOOKS(16)
ATOMIC_HOOKS(32)
ATOMIC_HOOKS(64)

void __tsan_atomic_thread_fence(int order) {
    if (machine.traced && order == __ATOMIC_SEQ_CST)
        cache_fence(machine.traced, SITE);
}

void __tsan_atomic_signal_fence(int order) {
    (void)order;
}

/* ---- waiting, clocks and threads ---- */

static void spin(int64_t time, const void *site) {
    if (!machine.running)
        return;
    profile_add(site, 0, time);
    machine_spend(machine.running, SPENT_SPIN, time);
}

void hooks_pause(void) {
    spin(COST_PAUSE, SITE);
}

int hooks_sched_yield(void) {
    spin(COST_YIELD, SITE);
    return 0;
}

int hooks_pthread_mutex_lock(pthread_mutex_t *mutex) {
    for (;; spin(COST_YIELD, SITE)) {
        charge_atomic(CACHE_UPDATE, mutex, SITE);
        if (pthread_mutex_trylock(mutex) == 0)
            return 0;
    }
}

/* One tick per nanosecond. */
unsigned long long hooks_ticks(void) {
    if (!machine.running)
        return 0;
    machine_spend(machine.running, SPENT_WORK, COST_CLOCK);
    return (unsigned long long)(machine.running->now / NS);
}

pthread_t hooks_pthread_self(void) {
    return (pthread_t)(uintptr_t)machine.running;
}

/* Constant hash seeds and identifiers make runs repeatable. */
ssize_t hooks_getrandom(void *to, size_t len, unsigned flags) {
    static unsigned char next;
    (void)flags;
    for (size_t i = 0; i < len; i++)
        ((unsigned char *)to)[i] = next = (unsigned char)(next * 5 + 113);
    return (ssize_t)len;
}
