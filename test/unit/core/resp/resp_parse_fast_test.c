/* Tests that the fast path agrees with resp_parse on everything it accepts. */
#include "core/resp/resp_parse_fast.h"

#include "core/base/buf.h"
#include "core/base/mem.h"
#include "core/resp/resp_parse.h"

#include <criterion/criterion.h>

/* True if the fast path accepts the input. Uses an exact-size copy, so that ASan detects overreads. */
static bool is_accepted(struct bytes text) {
    static const struct resp_limits unauthenticated = {
        .bulk_max_bytes = 1 << 20, .args_max = 1 << 20, .inline_max_bytes = 64 << 10};
    char *copy = memcpy(mem_alloc(text.len), text.ptr, text.len);
    struct bytes args[RESP_PARSE_FAST_ARGS_MAX];
    size_t used = 0;
    int argc = resp_parse_fast(bytes_of(copy, text.len), args, &used);
    if (argc != 0) {
        struct resp_parser p;
        size_t parsed;
        resp_parser_init(&p);
        cr_assert_eq(resp_parse(&p, &unauthenticated, bytes_of(copy, text.len), &parsed), RESP_COMMAND);
        cr_assert(argc == p.argc && used == parsed);
        for (int i = 0; i < argc; i++)
            cr_assert(args[i].ptr == p.argv[i].ptr && args[i].len == p.argv[i].len);
        resp_parser_deinit(&p);
    }
    mem_free(copy);
    return argc != 0;
}

Test(resp_parse_fast, accepts_complete_commands_within_limits) {
    static const int lengths[] = {0, 1, 9, 10, 99, 100, 999, 1000, 9999, 10000};
    for (size_t i = 0; i < COUNT_OF(lengths); i++) {
        struct buf text;
        buf_init(&text);
        buf_printf(&text, "*2\r\n$4\r\nECHO\r\n$%d\r\n%*s\r\n", lengths[i], lengths[i], "");
        cr_assert_eq(is_accepted(buf_bytes(&text)), lengths[i] <= RESP_PARSE_FAST_ARG_BYTES_MAX);
        for (size_t len = 1; len < text.len; len++)
            cr_assert_not(is_accepted(bytes_of(text.ptr, len)));
        buf_deinit(&text);
    }
}

Test(resp_parse_fast, matches_full_parser_on_corrupt_input) {
    char text[] = "*3\r\n$3\r\nSET\r\n$12\r\n123456789012\r\n$0\r\n\r\n";
    for (size_t at = 0; at < sizeof text - 1; at++) {
        char right = text[at];
        for (int byte = 0; byte < 256; byte++) {
            text[at] = (char)byte;
            cr_assert(is_accepted(bytes_of(text, sizeof text - 1)) || text[at] != right);
        }
        text[at] = right;
    }
}
