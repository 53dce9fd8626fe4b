/* baton.c: waiting for a baton, and checking who holds it.
 *
 * Visits are short, so the owner spins first. It then calls sched_yield, in case the visitor runs a long command or
 * was preempted and needs this CPU. */
#include "shards/runtime/baton.h"

#include "shards/runtime/spin.h"
#include "shards/runtime/yield.h"

#include <pthread.h>
#include <sched.h>

enum { BATON_SPINS = 2000 };

uintptr_t baton_thread_id(void) {
    return YIELD_THREAD((uintptr_t)pthread_self());
}

void baton_claim(struct baton *baton) {
    baton_note_holder(baton);
    atomic_store(&baton->own_thread, atomic_load(&baton->holder));
}

bool baton_is_mine(const struct baton *baton) {
    if (atomic_load_explicit(&baton->own_thread, memory_order_relaxed) == 0)
        return true;
    return atomic_load_explicit(&baton->holder, memory_order_relaxed) == baton_thread_id();
}

bool baton_is_own_thread(const struct baton *baton) {
    uintptr_t own_thread = atomic_load_explicit(&baton->own_thread, memory_order_relaxed);
    return own_thread == 0 || own_thread == baton_thread_id();
}

void baton_pause(unsigned spins) {
    if (spins < BATON_SPINS)
        spin_pause();
    else
        sched_yield();
    YIELD_SPIN();
}

void baton_reacquire(struct baton *baton) {
    for (unsigned spins = 0; !baton_poll(baton, BATON_OWNER); spins++)
        baton_pause(spins);
}
