/* baton.c: waiting for a baton.
 *
 * Visits are short, so the owner spins first. It then calls sched_yield, in case the visitor runs a long command or
 * was preempted and needs this CPU. */
#include "shards/runtime/baton.h"

#include "shards/runtime/spin.h"
#include "shards/runtime/yield.h"

#include <sched.h>

enum { BATON_SPINS = 2000 };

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
