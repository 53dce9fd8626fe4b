/* repl_stream_test.c: the offset counts only whole transactions that have succeeded. */
#include "cluster/replication/repl_stream.h"

#include <criterion/criterion.h>

#define COMMAND_TEXT "*1\r\n$1\r\nx\r\n"

/* Routes a command, a transaction of one command, and another command. */
static void expect(const char *replies, int64_t applied_commands, const char *error) {
    static const enum repl_command_kind kinds[] = {
        REPL_COMMAND_PLAIN, REPL_COMMAND_QUEUED, REPL_COMMAND_QUEUED, REPL_COMMAND_EXEC, REPL_COMMAND_GETACK};
    struct repl_stream s;
    struct repl_backlog backlog = {0};
    struct conn_window window;
    repl_stream_init(&s);
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        repl_stream_feed(&s, BYTES_LIT(COMMAND_TEXT));
        repl_stream_parse(&s, &window);
        cr_assert_eq(window.count, 1);
        repl_stream_note_routed(&s, &window.requests[0], kinds[i]);
    }
    repl_stream_confirm(&s, bytes_cstr(replies), &backlog);
    cr_assert_eq(backlog.end, applied_commands * (int64_t)strlen(COMMAND_TEXT));
    cr_assert_eq(s.is_ack_due, applied_commands == 5);
    cr_assert_str_eq(s.error, error);
    repl_stream_deinit(&s);
    repl_backlog_clear(&backlog);
}

Test(repl_stream, the_offset_waits_for_exec) {
    expect("", 0, "");
    expect(":1\r\n+OK\r\n+QUEUED\r\n", 1, "");
    expect(":1\r\n+OK\r\n+QUEUED\r\n*1\r\n$2\r\n-1\r\n+OK\r\n", 5, "");
}

Test(repl_stream, nothing_counts_after_an_error) {
    expect("-ERR no\r\n+OK\r\n", 0, "cannot apply 'x' after offset 0: ERR no");
    expect(":1\r\n+OK\r\n+QUEUED\r\n*1\r\n-ERR no\r\n+OK\r\n", 1, "cannot apply 'x' after offset 11: ERR no");
}
