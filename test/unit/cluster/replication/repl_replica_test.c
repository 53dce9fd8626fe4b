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
    repl_replica_poll(&r, &backlog, 90000, &out);
    repl_replica_begin_transfer(&r, "id", 9, 90000, &out);
    repl_replica_poll(&r, &backlog, 92000, &out);
    expect_output(&out, "\n+FULLRESYNC id 3\r\n$9\r\n");
    repl_replica_end_transfer(&r);
    repl_replica_poll(&r, &backlog, 93000, &out);
    repl_replica_poll(&r, &backlog, 95000, &out);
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
    repl_replica_poll(&r, &backlog, 0, &out);
    expect_output(&out, "+CONTINUE\r\nold");
    repl_backlog_clear(&backlog);
}
