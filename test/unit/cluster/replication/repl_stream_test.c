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

/* Each letter is a command: a digit selects, and brackets are MULTI and EXEC. */
static struct buf stream_of(const char *letters) {
    struct buf stream = {0};
    for (const char *c = letters; *c != '\0'; c++) {
        if (*c >= '0' && *c <= '9')
            buf_printf(&stream, "*2\r\n$6\r\nSELECT\r\n$1\r\n%c\r\n", *c);
        else if (*c == '[' || *c == ']')
            buf_put_bytes(&stream, bytes_cstr(*c == '[' ? "*1\r\n$5\r\nMULTI\r\n" : "*1\r\n$4\r\nEXEC\r\n"));
        else
            buf_printf(&stream, "*2\r\n$4\r\nINCR\r\n$1\r\n%c\r\n", *c);
    }
    return stream;
}

Test(repl_stream, subtracting_in_steps_leaves_the_rest_in_place) {
    static const char *const steps[][2] = {{"a", "0[b1c]d"}, {"x", "0[b1c]d"}, {"b", "1[c]d"}, {"c", "1d"}};
    struct buf tail = stream_of("0a[b1c]d");
    const char *end = tail.ptr + tail.len;
    size_t start = 0;
    for (size_t i = 0; i < COUNT_OF(steps); i++) {
        struct buf applied = stream_of(steps[i][0]), rest = stream_of(steps[i][1]);
        repl_stream_subtract(&tail, &start, buf_bytes(&applied));
        cr_assert(tail.ptr + start + rest.len == end && memcmp(tail.ptr + start, rest.ptr, rest.len) == 0);
        buf_deinit(&applied);
        buf_deinit(&rest);
    }
    buf_deinit(&tail);
}

Test(repl_stream, subtracting_removes_each_applied_write_once) {
    static const char *const cases[][3] = {
        {"0ab", "xy", "0ab"},     {"0aab", "xa", "0ab"},     {"0a1bc", "a1xb", "1c"},
        {"0a[bc]", "a", "0[bc]"}, {"0[ab]c", "x[ab]", "0c"}, {"0ab", "aabb", ""},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf tail = stream_of(cases[i][0]), applied = stream_of(cases[i][1]),
                   rest = stream_of(cases[i][2]);
        size_t start = 0;
        repl_stream_subtract(&tail, &start, buf_bytes(&applied));
        buf_consume(&tail, start);
        cr_assert(bytes_equal(buf_bytes(&tail), buf_bytes(&rest)), "%s - %s", cases[i][0], cases[i][1]);
        buf_deinit(&tail);
        buf_deinit(&applied);
        buf_deinit(&rest);
    }
}

Test(repl_stream, copying_the_writes_keeps_only_whole_transactions) {
    static const char ping[] = "*1\r\n$4\r\nPING\r\n", torn[] = "*2\r\n$4\r\nINCR\r\n$1\r\n";
    static const char descriptor[] =
        "*5\r\n$8\r\nREPLCONF\r\n$5\r\nROUND\r\n$1\r\n0\r\n$1\r\n0\r\n$1\r\n0\r\n";
    static const struct {
        const char *before, *middle, *after, *expected;
    } cases[] = {
        {"a", ping, "1[bc]", "3a1[bc]"}, {"a[b", "", "c", "3a"},       {"a", torn, "", "3a"},
        {"1", ping, "[a", ""},           {"a", descriptor, "b", "3a"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf before = stream_of(cases[i].before), after = stream_of(cases[i].after);
        struct buf expected = stream_of(cases[i].expected), copy = {0};
        struct repl_stream stream;
        repl_stream_init(&stream);
        repl_stream_feed(&stream, buf_bytes(&before));
        repl_stream_feed(&stream, bytes_cstr(cases[i].middle));
        repl_stream_feed(&stream, buf_bytes(&after));
        repl_stream_copy_writes(&stream, 3, &copy);
        cr_assert(bytes_equal(buf_bytes(&copy), buf_bytes(&expected)), "case %zu", i);
        repl_stream_deinit(&stream);
        buf_deinit(&before);
        buf_deinit(&after);
        buf_deinit(&expected);
        buf_deinit(&copy);
    }
}
