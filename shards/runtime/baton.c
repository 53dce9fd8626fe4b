/* baton.c: the owner's wait for its baton.
 *
 * Visits are short (one inbox), so the owner spins first; a visitor that runs a long command, or was descheduled, is
 * waited for with sched_yield so that it can have this core. */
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
    for (unsigned spins = 0; !baton_try_take(baton, BATON_OWNER); spins++)
        baton_pause(spins);
}
