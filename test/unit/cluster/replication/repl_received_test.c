/* repl_received_test.c: the unapplied writes that a reader finds in the input frames of a replica's AOF. */
#include "cluster/replication/repl_received.h"

#include "core/exec/exec.h"

#include <criterion/criterion.h>

/* With two shards, `b` belongs to shard 0 and `a` to shard 1. */
#define INCR(key)  "*2\r\n$4\r\nINCR\r\n$1\r\n" key "\r\n"
#define SELECT(db) "*2\r\n$6\r\nSELECT\r\n$1\r\n" db "\r\n"
#define MULTI      "*1\r\n$5\r\nMULTI\r\n"
#define EXEC       "*1\r\n$4\r\nEXEC\r\n"

enum { FIRST_NUMBER = 100 };

static void put_link(struct buf *payload, const char *earlier, const char *input) {
    struct repl_received_link link = {
        .flags = REPL_RECEIVED_REPLACES, .id = "id", .offset = 7, .number = FIRST_NUMBER, .input_offset = 7};
    repl_received_put_link(payload, &link, &(struct repl_received_ends){0}, bytes_cstr(earlier),
                           bytes_cstr(input));
}

static struct repl_received_result read_input_frame(struct bytes payload, uint64_t applied_0,
                                                    uint64_t applied_1) {
    struct placement placement = placement_of(PLACEMENT_RANGES, 2);
    struct repl_received *received = repl_received_new();
    struct repl_received_result result;
    repl_received_add(received, &(struct repl_received_frame){&placement, 0, applied_0, payload, true});
    repl_received_add(received, &(struct repl_received_frame){&placement, 1, applied_1, BYTES_NONE, true});
    repl_received_finish(received, &(struct engine){0}, &result);
    repl_received_free(received);
    return result;
}

Test(repl_received, each_write_is_unapplied_unless_its_owner_has_run_it) {
    static const struct {
        const char *earlier, *input;
        uint64_t applied[2];
        const char *unapplied, *id;
    } cases[] = {
        {"", INCR("b") INCR("a"), {0, 99}, SELECT("0") INCR("b") INCR("a"), "id"},
        {"",
         INCR("b") INCR("a") SELECT("1") INCR("b") INCR("a"),
         {103, 0},
         SELECT("0") INCR("a") SELECT("1") INCR("a"),
         ""},
        {"", MULTI INCR("a") INCR("b") EXEC INCR("b") MULTI INCR("a"), {0, 103}, SELECT("0") INCR("b"), ""},
        /* The link has brought the first of the earlier writes again. */
        {SELECT("0") INCR("a") INCR("b"), INCR("a"), {0, 100}, SELECT("0") INCR("b"), ""},
        /* A command that no input frame has may be any of the earlier writes. */
        {SELECT("0") INCR("a") INCR("b"), INCR("a"), {101, 100}, "", ""},
        {"", INCR("a"), {FIRST_NUMBER + REPL_RECEIVED_NUMBER_GAP, 0}, "", ""},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf payload = {0};
        put_link(&payload, cases[i].earlier, cases[i].input);
        struct repl_received_result result =
            read_input_frame(buf_bytes(&payload), cases[i].applied[0], cases[i].applied[1]);
        cr_assert(bytes_equal(buf_bytes(&result.unapplied), bytes_cstr(cases[i].unapplied)), "case %zu", i);
        cr_assert_str_eq(result.id, cases[i].id, "case %zu", i);
        buf_deinit(&result.unapplied);
        buf_deinit(&payload);
    }
}

Test(repl_received, a_changed_input_frame_is_read_within_its_bounds) {
    struct buf payloads[3] = {{0}};
    put_link(&payloads[0], SELECT("0") INCR("a"), "");
    repl_received_put_records(&payloads[1], &(struct repl_received_records){0},
                              BYTES_LIT("\0\0\0\0\0\0\0\0\3\0\0\0\1\1\1"),
                              buf_span_plain(BYTES_LIT("records")));
    repl_received_put_round(&payloads[2], &(struct repl_received_ends){.count = 2});
    for (struct buf *payload = payloads; payload < payloads + COUNT_OF(payloads); payload++) {
        cr_assert(!read_input_frame(buf_bytes(&payloads[1]), 0, 0).is_malformed);
        for (size_t at = 1; at < payload->len; at++) {
            struct repl_received_result result = read_input_frame(bytes_of(payload->ptr, at), 0, 0);
            cr_assert(result.is_malformed && result.unapplied.len == 0);
            payload->ptr[at] ^= 0x7f;
            result = read_input_frame(buf_bytes(payload), 0, 0);
            buf_deinit(&result.unapplied);
            payload->ptr[at] ^= 0x7f;
        }
    }
    for (size_t i = 0; i < COUNT_OF(payloads); i++)
        buf_deinit(&payloads[i]);
}

Test(repl_received, a_stream_counts_only_in_the_segment_of_its_host) {
    for (uint64_t index = 0; index < 4; index++) {
        struct buf payload = {0};
        repl_received_put_records(&payload, &(struct repl_received_records){.index = index}, BYTES_NONE,
                                  buf_span_plain(BYTES_LIT("records")));
        cr_assert_eq(read_input_frame(buf_bytes(&payload), 0, 0).is_malformed, index % 2 != 0);
        buf_deinit(&payload);
    }
}
