/* stress.h: thread and result helpers for stress tests.
 *
 * Negative controls break a rule to show that the test can fail. They contain data races, so they are skipped under
 * TSan. */
#pragma once

#include "core/base/attr.h"

#include <pthread.h>
#include <sched.h>
#include <stdio.h>

#if defined(__SANITIZE_THREAD__)
#define STRESS_IS_TSAN 1
#else
#define STRESS_IS_TSAN 0
#endif

enum { STRESS_THREADS_MAX = 16, STRESS_TRIES = 3000 };

struct stress_threads {
    pthread_t threads[STRESS_THREADS_MAX];
    unsigned count;
};

static inline void stress_start(struct stress_threads *t, void *(*body)(void *ctx), void *ctx) {
    must(t->count < STRESS_THREADS_MAX);
    must(pthread_create(&t->threads[t->count++], NULL, body, ctx) == 0);
}

static inline void stress_join(struct stress_threads *t) {
    for (unsigned i = 0; i < t->count; i++)
        pthread_join(t->threads[i], NULL);
    t->count = 0;
}

/* Call in spin loops; there may be fewer CPUs than threads. */
static inline void stress_pause(void) {
    sched_yield();
}

struct stress_tally {
    unsigned passed, failed;
};

static inline void stress_expect(struct stress_tally *tally, const char *what, bool actual, bool wanted) {
    printf("%s: %s\n", what, actual == wanted ? "ok" : wanted ? "BROKEN" : "NOT DETECTED");
    fflush(stdout);
    tally->passed += actual == wanted;
    tally->failed += actual != wanted;
}

/* Negative control: `holds(how)` must return false within STRESS_TRIES attempts. */
static inline void stress_expect_broken(struct stress_tally *tally, const char *what,
                                        bool (*holds)(unsigned how), unsigned how) {
    bool ok = true;
    for (int i = 0; i < STRESS_TRIES && ok && !STRESS_IS_TSAN; i++)
        ok = holds(how);
    if (!STRESS_IS_TSAN)
        stress_expect(tally, what, ok, false);
}

static inline int stress_end(const struct stress_tally *tally) {
    printf("%u passed, %u failed\n", tally->passed, tally->failed);
    return tally->failed != 0;
}
