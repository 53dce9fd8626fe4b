/* repl_replica_test.c: the states of a replica, as seen in the bytes that it is sent. */
#include "cluster/replication/repl_replica.h"

#include <criterion/criterion.h>

static void expect_output(struct buf *out, const char *text) {
    cr_assert(bytes_equal(buf_bytes(out), bytes_cstr(text)), "expected %s", text);
    buf_deinit(out);
}

Test(repl_replica, a_full_sync_sends_keepalives_then_the_file_then_the_stream) {
    struct repl_backlog backlog = {.has_db = true};
    struct repl_replica r;
    struct buf out = {0};
    repl_replica_init(&r, &(struct repl_peer){0}, true, 0);
    repl_backlog_append(&backlog, BYTES_LIT("old"));
    repl_replica_begin_snapshot(&r, &backlog);
    cr_assert(!backlog.has_db);
    repl_backlog_append(&backlog, BYTES_LIT("new"));
    cr_assert_null(repl_replica_find_fault(&r, &backlog, 90000, 5000));
    repl_replica_poll(&r, &backlog, backlog.end, 90000, &out);
    repl_replica_begin_transfer(&r, "id", 9, 90000, &out);
    repl_replica_poll(&r, &backlog, backlog.end, 92000, &out);
    expect_output(&out, "\n+FULLRESYNC id 3\r\n$9\r\n");
    repl_replica_end_transfer(&r);
    repl_replica_poll(&r, &backlog, backlog.end, 93000, &out);
    repl_replica_poll(&r, &backlog, backlog.end, 95000, &out);
    expect_output(&out, "new");
    cr_assert_null(repl_replica_find_fault(&r, &backlog, 95000, 5000));
    cr_assert_not_null(repl_replica_find_fault(&r, &backlog, 97000, 5000));
    r.is_psync = false;
    cr_assert_null(repl_replica_find_fault(&r, &backlog, 97000, 5000));
    repl_backlog_clear(&backlog);
}

Test(repl_replica, a_partial_resync_never_covers_a_command_above_its_level) {
    struct repl_backlog backlog = {.level_end[REPL_LEVEL_REDIS_8] = 4};
    struct repl_replica r;
    struct buf out = {0};
    repl_backlog_append(&backlog, BYTES_LIT("NEW!old"));
    repl_replica_init(&r, &(struct repl_peer){.level = REPL_LEVEL_VALKEY_9}, true, 0);
    cr_assert(!repl_replica_continue(&r, &backlog, "id", 4, &out));
    cr_assert(repl_replica_continue(&r, &backlog, "id", 5, &out));
    repl_replica_poll(&r, &backlog, backlog.end, 0, &out);
    expect_output(&out, "+CONTINUE\r\nold");
    repl_backlog_clear(&backlog);
}

/* An online replica, after a round of ten pieces that was merged at time 0. */
static void begin_owed(struct repl_replica *r, struct repl_backlog *backlog, struct buf *out) {
    static const char block[1 << 16];
    repl_replica_init(r, &(struct repl_peer){0}, true, 0);
    cr_assert(repl_replica_continue(r, backlog, "id", 1, out));
    while (backlog->end < 10 * (int64_t)REPL_PIECE_BYTES)
        repl_backlog_append(backlog, bytes_of(block, sizeof block));
    repl_replica_note_round(r, backlog->end, 0);
}

/* Sends a piece, for which the socket is full for `blocked_ms`. Returns the time afterwards. */
static int64_t send_piece(struct repl_replica *r, struct repl_backlog *backlog, int64_t now_ms,
                          int64_t blocked_ms) {
    struct buf out = {0};
    repl_replica_poll(r, backlog, backlog->end, now_ms, &out);
    buf_deinit(&out);
    repl_replica_note_blocked(r, true, now_ms);
    repl_replica_note_blocked(r, false, now_ms + blocked_ms);
    repl_replica_note_sent(r, backlog);
    return now_ms + blocked_ms;
}

Test(repl_replica, the_next_round_waits_for_a_replica_that_keeps_up) {
    struct repl_backlog backlog = {0};
    struct repl_replica r;
    struct buf out = {0};
    begin_owed(&r, &backlog, &out);
    for (int64_t piece = 0, now_ms = 0; piece < 10; piece++) {
        now_ms += 10 * REPL_CREDIT_MS; /* the primary's own delays do not count */
        cr_assert_eq(repl_replica_lag_bytes(&r, &backlog, now_ms), 0);
        cr_assert_eq(repl_replica_next_round_ms(&r) > now_ms, piece < 2);
        now_ms = send_piece(&r, &backlog, now_ms, REPL_PIECE_BYTES / REPL_BYTES_PER_MS);
    }
    buf_deinit(&out);
    repl_backlog_clear(&backlog);
}

Test(repl_replica, a_slow_replica_is_owed_nothing_until_it_speeds_up) {
    struct repl_backlog backlog = {0};
    struct repl_replica r;
    struct buf out = {0};
    begin_owed(&r, &backlog, &out);
    repl_replica_note_blocked(&r, true, 0);
    cr_assert_eq(repl_replica_next_round_ms(&r), REPL_CREDIT_MS);
    cr_assert_eq(repl_replica_lag_bytes(&r, &backlog, REPL_CREDIT_MS - 1), 0);
    cr_assert_eq(repl_replica_lag_bytes(&r, &backlog, REPL_CREDIT_MS), backlog.end);
    cr_assert_eq(repl_replica_next_round_ms(&r), 0);
    int64_t now_ms = send_piece(&r, &backlog, REPL_CREDIT_MS, 10 * REPL_CREDIT_MS);
    cr_assert_eq(repl_replica_lag_bytes(&r, &backlog, now_ms), backlog.end - r.offset);
    for (int piece = 0; piece < 3; piece++)
        now_ms = send_piece(&r, &backlog, now_ms, 1);
    cr_assert_lt(repl_replica_lag_bytes(&r, &backlog, now_ms), backlog.end - r.offset);
    buf_deinit(&out);
    repl_backlog_clear(&backlog);
}

Test(repl_replica, writes_wait_for_shard_streams_only_while_they_keep_up) {
    enum { BEHIND = REPL_OWED_BYTES + 1, STEP_MS = 100, STEP_BYTES = STEP_MS * REPL_BYTES_PER_MS };
    struct repl_replica r = {.state = REPL_STATE_ONLINE};
    int64_t now_ms = 5000;
    uint64_t drained = 0;
    for (int i = 0; i < 10; i++)
        cr_assert(repl_replica_note_senders(&r, BEHIND, drained += STEP_BYTES, now_ms += STEP_MS));
    for (int i = 1; i < 100; i++) {
        bool must_wait = repl_replica_note_senders(&r, BEHIND, drained += STEP_BYTES / 2, now_ms += STEP_MS);
        cr_assert_eq(must_wait, i * STEP_MS / 2 < REPL_CREDIT_MS);
    }
    cr_assert(repl_replica_note_senders(&r, BEHIND, drained += REPL_OWED_BYTES, now_ms));
    cr_assert(!repl_replica_note_senders(&r, REPL_OWED_BYTES, drained, now_ms));
}

Test(repl_replica, writes_go_at_half_the_rate_of_shard_streams_that_make_up_a_lag) {
    enum { STEP_BYTES = 1 << 20 };
    struct repl_replica r = {.state = REPL_STATE_SENDING};
    uint64_t unsent = 4 * REPL_OWED_BYTES, drained = 0, written = 0;
    cr_assert(!repl_replica_note_senders(&r, unsent, drained, 5000));
    r.state = REPL_STATE_ONLINE;
    for (int64_t now_ms = 5001; drained < 4 * REPL_OWED_BYTES; now_ms++) {
        bool must_wait = repl_replica_note_senders(&r, unsent, drained += STEP_BYTES, now_ms);
        written += must_wait ? 0 : STEP_BYTES;
        unsent = 4 * REPL_OWED_BYTES + written - drained;
    }
    cr_assert(written > drained / 3 && written < 2 * drained / 3, "%zu", (size_t)written);
}

Test(repl_replica, writes_go_at_half_the_rate_of_a_link_that_carries_missed_writes) {
    struct repl_backlog backlog = {0};
    struct repl_replica r = {0};
    struct buf out = {0};
    uint64_t unsent = REPL_OWED_BYTES;
    while (backlog.end < 8 * REPL_PIECE_BYTES)
        repl_backlog_append(&backlog, bytes_of((char[4096]){0}, 4096));
    cr_assert(repl_replica_continue(&r, &backlog, "id", 1, &out));
    r.missed_end = backlog.end;
    for (int i = 0; i < 7; i++) {
        int64_t now_ms = 5000 + i * (REPL_PIECE_BYTES / REPL_BYTES_PER_MS);
        out.len = 0;
        repl_replica_poll(&r, &backlog, backlog.end, now_ms, &out);
        cr_assert(!repl_replica_note_senders(&r, unsent += REPL_PIECE_BYTES / 2, r.resent_bytes, now_ms));
        cr_assert(repl_replica_note_senders(&r, unsent + 1, r.resent_bytes, now_ms));
    }
    buf_deinit(&out);
    repl_backlog_clear(&backlog);
}
