/* sync.h: Concurrency Kit's (libck's) spin lock and lock-free stack, with the memory order that their users need.
 * Any thread may call these functions, and none of them waits for another thread.
 *
 *   I1  A lock has at most one holder. All that a holder has done happens before the next successful sync_try_lock.
 *   I2  Each pushed node is taken once. All that its producer has done before the push happens before that take ends.
 *   I3  A stack is only taken as a whole, so it has no ABA problem.
 *
 * These structures are not libck's:
 *
 *   an inbox's lanes           the sender of libck's ring reads the receiver's position, and the receiver polls one
 *                              cache line per sender
 *   the backoff of a push      libck's has no random part, so senders that have collided wait equally long
 *   waiting for a lock         libck only spins; a waiter must yield the CPU to a preempted holder
 *   scatter_gather.c's lock    either side may have many holders
 *   spare flash regions        the pool needs a bound, and in libck's ring producers spin behind a preempted one
 *   loading.h's barriers       a waiting shard must run its event loop
 *
 * A further structure from libck needs its primitives added below, and its races in test/stress/sync_stress.c.
 *
 * libck chooses its fences when it is packaged. Debian's amd64 package declares total store order in a header with the
 * same path as that of arm64, so compiling for aarch64 with that one is refused. */
#pragma once

/* At -O0 libck omits `inline`, and gcc would compile hundreds of its unused functions into every unit test. */
#include <ck_cc.h>
#undef CK_CC_INLINE
#define CK_CC_INLINE inline

#include <ck_pr.h>
#include <stdatomic.h>

#if defined(CK_MD_TSO) && defined(__aarch64__)
#error "ck_md.h is configured for another architecture, so libck would omit its fences"
#endif

/* ThreadSanitizer and bench/model set this option, because they cannot see assembly. It is not enough: libck's loads
 * and stores become plain accesses, and TSan ignores fences. So each primitive that this file reaches becomes an atomic
 * operation with the order that I1 and I2 promise. A stronger order would hide races. */
#if CK_USE_CC_BUILTINS
#define ck_pr_md_load_ptr(at)          __atomic_load_n((void *const *)(const void *)(at), __ATOMIC_RELAXED)
#define ck_pr_md_store_uint(at, value) __atomic_store_n(at, value, __ATOMIC_RELEASE)
#define ck_pr_fas_uint(at, value)      __atomic_exchange_n(at, value, __ATOMIC_ACQUIRE)
#define ck_pr_fas_ptr(at, value)       __atomic_exchange_n((void **)(at), value, __ATOMIC_ACQUIRE)
#define ck_pr_cas_ptr(at, old, value)                                                                        \
    __atomic_compare_exchange_n((void **)(at), &(void *){old}, value, false, __ATOMIC_RELEASE,               \
                                __ATOMIC_RELAXED)
#endif

#include <ck_spinlock.h>
#include <ck_stack.h>

/* ---- struct ck_spinlock_fas: a lock, free if zeroed ---- */

/* Returns false if the lock is held. A caller that retries must yield the CPU, because the holder may be preempted. */
static inline bool sync_try_lock(struct ck_spinlock_fas *lock) {
    return ck_spinlock_fas_trylock(lock);
}

/* Orders the caller's earlier loads before its later ones. */
static inline void sync_order_loads(void) {
    ck_pr_fence_load();
}

static inline void sync_unlock(struct ck_spinlock_fas *lock) {
    ck_spinlock_fas_unlock(lock);
}

/* One load with the given order. libck's own test has a full fence on aarch64. */
static inline bool sync_is_locked(const struct ck_spinlock_fas *lock, memory_order order) {
    return __atomic_load_n(&lock->value, (int)order) != 0;
}

/* ---- struct ck_stack: an unbounded stack, empty if zeroed. A node's first word links to the next older node ---- */

/* Takes the node. Returns false, and leaves it to the caller, if another thread has changed the stack meanwhile. */
static inline bool sync_try_push(struct ck_stack *stack, void *node) {
    ck_pr_fence_release(); /* libck's own fence orders earlier stores, but not loads */
    return ck_stack_trypush_upmc(stack, node);
}

/* Gives all nodes, newest first, or NULL. The caller's other accesses stay on their side of the take. */
static inline void *sync_take_all(struct ck_stack *stack) {
    ck_pr_fence_release();
    void *newest = ck_stack_batch_pop_upmc(stack);
    ck_pr_fence_acquire();
    return newest;
}

/* One load with the given order. libck's own test is not atomic. */
static inline bool sync_is_empty(const struct ck_stack *stack, memory_order order) {
    return __atomic_load_n(&stack->head, (int)order) == NULL;
}
