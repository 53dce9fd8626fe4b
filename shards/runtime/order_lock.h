/* order_lock.h: a spin lock that makes a push to several inboxes atomic. Each inbox has one.
 *
 *   R1  When one command, or one connection's commands, go to several shards, the sender takes the locks of all
 *       destinations in ascending shard order, pushes, and releases them.
 *   R2  Others only read the lock: a single push waits until it is free, and so does a shard before it takes its
 *       inbox.
 *
 * Suppose client X sends a1 to shard 1 and a2 to shard 2, and Y sends b1 and b2. R1 prevents shard 1 from seeing a1
 * b1 while shard 2 sees b2 a2. Without R2, a single command could run after X's part on one shard, and the same
 * client's next command before X's part on the other.
 *
 * There is no deadlock: locks are taken in one order, and a holder waits for nothing else. A push takes tens of
 * nanoseconds, so waiters spin. A preempted holder can be gone for milliseconds, and spinning on its CPU delays it
 * further, so after a few microseconds a waiter calls sched_yield between checks. A futex would add a fence to every
 * release, to check for sleepers, for a case that only occurs when shards share CPUs. */
#pragma once

#include "core/base/attr.h"
#include "shards/runtime/spin.h"
#include "shards/runtime/yield.h"

#include <sched.h>
#include <stdatomic.h>
#include <stdbool.h>

enum { ORDER_LOCK_SPINS = 100 };

struct order_lock {
    _Alignas(CACHE_LINE_BYTES) atomic_bool is_held;
};

static inline void order_lock_wait(struct order_lock *lock) {
    for (int spins = 0; UNLIKELY(atomic_load_explicit(&lock->is_held, memory_order_acquire)); spins++) {
        if (spins < ORDER_LOCK_SPINS)
            spin_pause();
        else
            sched_yield();
        YIELD_SPIN();
    }
}

static inline void order_lock_take(struct order_lock *lock) {
    while (atomic_exchange_explicit(&lock->is_held, true, memory_order_seq_cst))
        order_lock_wait(lock);
}

static inline void order_lock_release(struct order_lock *lock) {
    dcheck(atomic_load_explicit(&lock->is_held, memory_order_relaxed));
    atomic_store_explicit(&lock->is_held, false, memory_order_seq_cst);
}
