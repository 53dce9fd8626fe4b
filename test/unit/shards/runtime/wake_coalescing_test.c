/* When wake coalescing starts, stops and backs off. */
#include "shards/runtime/wake_coalescing.h"

#include <criterion/criterion.h>

enum { ALONE = 5, COALESCING = 40, SHARED = 350 }; /* run queue delay, per mille */

/* Simulates some periods and returns the planned event count. */
static unsigned pass(struct wake_coalescing *c, int periods, uint64_t reads_per_s, uint64_t senders,
                     int64_t permille) {
    for (int i = 0; i < periods; i++) {
        struct wake_coalescing_sample now = {
            .at_ns = c->last.at_ns + WAKE_COALESCING_PERIOD_NS,
            .reads = c->last.reads + reads_per_s * WAKE_COALESCING_PERIOD_NS / 1000000000,
            .senders = senders,
            .run_delay_ns = c->last.run_delay_ns + WAKE_COALESCING_PERIOD_NS / 1000 * permille,
        };
        cr_assert(wake_coalescing_is_due(c, now.at_ns));
        wake_coalescing_plan(c, &now);
    }
    return c->events;
}

Test(coalesce, dedicated_cpu_never_coalesces_even_after_a_stall) {
    struct wake_coalescing c = {0};
    cr_assert_eq(pass(&c, 100, 100000, 1000, ALONE), 0);
    cr_assert_eq(pass(&c, 1, 100000, 1000, 1000), 0);
}

Test(coalesce, event_count_is_limited_by_clients_and_traffic) {
    struct wake_coalescing c = {0};
    cr_assert_eq(pass(&c, 10, 100000, 1000, SHARED), WAKE_COALESCING_EVENTS_MAX);
    cr_assert_eq(pass(&c, 1, 100000, 24, SHARED), 12);
    cr_assert_eq(pass(&c, 1, 20000, 1000, SHARED), 8);
    cr_assert_eq(pass(&c, 1, 100000, 7, SHARED), 0);
    cr_assert_eq(pass(&c, 1, 5000, 100, SHARED), 0);
}

Test(coalesce, continues_until_cpu_contention_ends_or_it_is_disabled) {
    struct wake_coalescing c = {0};
    pass(&c, 10, 100000, 24, SHARED);
    cr_assert_eq(pass(&c, 100, 100000, 24, COALESCING), 12);
    cr_assert_eq(pass(&c, 10, 100000, 24, ALONE), 0);
    cr_assert_eq(pass(&c, 10, 100000, 24, SHARED), 12);
    wake_coalescing_plan(&c, &(struct wake_coalescing_sample){c.last.at_ns + WAKE_COALESCING_PERIOD_NS,
                                                              c.last.reads + 2000, 24, 0});
    cr_assert_eq(c.events, 0);
}

Test(coalesce, one_quick_client_among_slow_ones_waits_eight_times_a_second) {
    struct wake_coalescing c = {0};
    pass(&c, 10, 100000, 24, SHARED);
    for (int i = 0; i < 1000; i++)
        wake_coalescing_note(&c, i % 10 ? 12 : 1, c.last.at_ns);
    cr_assert_eq(c.events, 12, "now and then is no reason");
    for (int i = 0; i < 8; i++)
        wake_coalescing_note(&c, 1, c.last.at_ns);
    cr_assert_eq(c.events, 0);
    cr_assert_eq(pass(&c, WAKE_COALESCING_BACKOFF_NS / WAKE_COALESCING_PERIOD_NS - 1, 100000, 24, SHARED), 0);
    cr_assert_eq(pass(&c, 1, 100000, 24, SHARED), 12);
}
