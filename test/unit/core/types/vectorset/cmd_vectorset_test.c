/* The effects of vector set commands, and failed allocations. */
#include "test/unit/core/handlers/cmd_harness.h"

STEPS_TEST(cmd_vectorset, writes_are_propagated_verbatim_without_events,
           {"VADD k VALUES 2 1 2 a", ":1", "VADD k VALUES 2 1 2 a", ""},
           {"VADD k VALUES 2 2 1 a SETATTR x", ":0", "VADD k VALUES 2 2 1 a SETATTR x", ""},
           {"VADD k VALUES 1 1 b", NULL, "", ""}, {"VSETATTR k b y", ":0", "", ""},
           {"VSETATTR k a y", ":1", "VSETATTR k a y", ""}, {"VREM k b", ":0", "", ""},
           {"VREM k a", ":1", "VREM k a", ""}, {"EXISTS k", ":0"})

/* The harness compares the data with that of an engine that has got only the effects. */
Test(cmd_vectorset, a_failed_allocation_changes_nothing) {
    static const struct {
        const char *line;
        uint64_t allocations;
    } writes[] = {
        {"VADD k REDUCE 1 VALUES 2 1 2 a SETATTR x", 4},
        {"VADD k REDUCE 1 VALUES 2 1 2 b SETATTR x", 3},
        {"VADD k REDUCE 1 VALUES 2 -1 -2 a SETATTR y", 1},
        {"VSETATTR k a z", 1},
    };
    struct harness h;
    struct buf effects = {0};
    harness_init(&h);
    for (size_t i = 0; i < COUNT_OF(writes); i++) {
        effects.len = 0;
        for (h.fail_nth = 1; h.fail_nth <= writes[i].allocations; h.fail_nth++)
            cr_expect(strncmp(harness_run(&h, writes[i].line, &effects), "-OOM", 4) == 0, "%s",
                      writes[i].line);
        cr_expect_eq(effects.len, 0);
        cr_expect_eq(harness_run(&h, writes[i].line, &effects)[0], ':');
    }
    buf_deinit(&effects);
    harness_deinit(&h);
}

Test(cmd_vectorset, a_filter_without_memory_is_an_error) {
    struct harness h;
    struct buf effects = {0};
    harness_init(&h);
    (void)harness_run(&h, "VADD k VALUES 1 1 a SETATTR '{\"l\":[1]}'", &effects);
    for (h.fail_nth = 1; h.fail_nth <= 2; h.fail_nth++) /* the member's name, and the list */
        cr_expect(strncmp(harness_run(&h, "VSIM k ELE a FILTER .l", &effects), "-OOM", 4) == 0);
    cr_expect_str_eq(harness_run(&h, "VSIM k ELE a FILTER .l", &effects), "*1 $1 a");
    buf_deinit(&effects);
    harness_deinit(&h);
}

Test(cmd_vectorset, replay_accepts_the_infinite_vectors_of_redis) {
    struct harness h;
    harness_init(&h);
    harness_feed(&h.twin, &h.twin_db, 2,
                 BYTES_LIT("VADD k VALUES 2 inf 1 a\r\nVADD k VALUES 2 1 1 b\r\nVSIM k ELE b\r\n"), &h.reply,
                 NULL);
    cr_expect_str_eq(harness_flatten(&h.reply), ":1 :1 *2 $1 b $1 a");
    harness_deinit(&h);
}
