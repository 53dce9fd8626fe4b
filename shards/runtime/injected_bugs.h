/* injected_bugs.h: deliberate bugs that test the checkers, one or two for each.
 *
 * Each bug leaves one rule out, and a checker must then report an anomaly (test/history, test/crash, test/sim). A
 * simulator has bug n when it runs with --inject n. The server of the preset `injected` has it when its environment has
 * BASALT_INJECTED_BUG=n. In a release build, the compiler removes all of this.
 *
 * cmake/tests.cmake names the seed at which the search for each bug begins. If that takes many seeds, give it one
 * that finds the bug. A new row in an existing workload changes what those seeds do. */
#pragma once

enum injected {
    INJECTED_NOTHING,
    INJECTED_NO_STAMP,           /* 1: the parts of a multicast are sent as single messages */
    INJECTED_NO_ROLLBACK,        /* 2: the writes of a failed attempt stay */
    INJECTED_LAST_FIRST,         /* 3: blocked clients are served in LIFO order */
    INJECTED_NO_READ_WAIT,       /* 4: a read does not wait for what it has seen */
    INJECTED_UNORDERED_MARKER,   /* 5: an epoch marker is not a multicast */
    INJECTED_NO_CHAIN,           /* 6: a write can survive without the earlier ones of its pipeline */
    INJECTED_STUB_NOT_KEPT,      /* 7: a snapshot omits a cold value that changes before it is saved */
    INJECTED_NO_UNAPPLIED,       /* 8: a promotion discards the unapplied writes */
    INJECTED_REPLY_BEFORE_MERGE, /* 9: a reply does not wait until its write is in the standard stream */
    INJECTED_EXPORT_UNCHECKED, /* 10: a source hands slots over without asking whether it is still the primary */
    INJECTED_NO_LOADING_RECORD, /* 11: a loading node does not say that a failover needs a proof */
};

/* Defined only by the simulators, the server of the preset `injected`, and the benchmark that models many cores. */
__attribute__((weak)) enum injected injected_bugs_current(void);

#ifdef BASALT_INJECT_AT_RUN_TIME
#define INJECTED(bug) (injected_bugs_current && injected_bugs_current() == INJECTED_##bug)
#else
#define INJECTED(bug) (INJECTED_NOTHING == INJECTED_##bug)
#endif

#ifdef BASALT_INJECTED_SERVER
#include "core/io/io_system.h"
/* Widens the window in which an injected bug does harm. A yield would not, unless another thread wants the same CPU. */
#define INJECTED_PAUSE(us) io_sleep_ns((int64_t)(us) * NS_PER_US)
#else
#define INJECTED_PAUSE(us) ((void)0)
#endif
