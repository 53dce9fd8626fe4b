/* injected_bugs.h: deliberate bugs, used to test the checkers.
 *
 * A build with -DBASALT_INJECTED_BUG=n leaves one rule of the message order or of the AOF out; the simulator or the
 * history checker must then report an anomaly (test/history, test/sim). Every real build has 0, and the compiler
 * removes all of it. */
#pragma once

#ifndef BASALT_INJECTED_BUG
#define BASALT_INJECTED_BUG 0
#endif

enum injected {
    INJECTED_NOTHING,
    INJECTED_NO_ORDER_LOCK,   /* 1: a multicast takes no locks (R1) */
    INJECTED_NO_LOCK_WAIT,    /* 2: single pushes and receivers ignore the lock (R2) */
    INJECTED_EARLY_UNLOCK,    /* 3: lent keys are unlocked when they are lent */
    INJECTED_LOCAL_OVERTAKES, /* 4: local commands overtake those routed to other shards */
    INJECTED_EARLY_RELEASE,   /* 5: all order locks are released after the first push */
    INJECTED_NO_PART_WAIT, /* 6: a part is acknowledged when it is durable here, whatever the others have */
    INJECTED_NO_READ_WAIT, /* 7: a read does not wait for what it has seen */
    INJECTED_UNORDERED_MARKER, /* 8: an epoch marker is sent without order locks */
    INJECTED_TRUST_CACHE,      /* 9: recovery does not write again what a failed fsync may have left out */
    INJECTED_LAST_FIRST,       /* 10: blocked clients are served in LIFO order */
    INJECTED_LATE_ENQUEUE,     /* 11: a client joins the wait queues after its lent keys are unlocked */
};

#define INJECTED(bug) (BASALT_INJECTED_BUG == INJECTED_##bug)

#if BASALT_INJECTED_BUG
#include <sched.h>
/* Widens the window in which an injected bug does harm. */
#define INJECTED_PAUSE() sched_yield()
#else
#define INJECTED_PAUSE() ((void)0)
#endif
