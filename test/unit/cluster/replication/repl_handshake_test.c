/* repl_handshake_test.c: a primary's replies, split at every size. */
#include "cluster/replication/repl_handshake.h"
#include "core/config/sections/config_struct.h"

#include <criterion/criterion.h>

#define ID       "0123456789012345678901234567890123456789"
#define GREETING "+PONG\r\n+OK\r\n-ERR unknown option\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n"

static void expect(const char *id, const char *text, enum repl_event last, const char *payload,
                   const char *rest) {
    size_t len = strlen(text);
    for (size_t step = 1; step <= len; step++) {
        struct repl_handshake h;
        struct buf out = {0}, file = {0};
        struct bytes input = bytes_of(text, 0);
        enum repl_event event = REPL_EVENT_MORE;
        static const struct config config;
        repl_handshake_init(&h, &(struct repl_handshake_options){.config = &config, .id = id}, &out);
        while (event != REPL_EVENT_ERROR && h.state != REPL_HANDSHAKE_DONE) {
            size_t left = len - (size_t)(input.ptr - text) - input.len;
            cr_assert(event != REPL_EVENT_MORE || left != 0, "%s", text);
            input.len += left < step ? left : step;
            event = repl_handshake_read(&h, &input, &out);
            if (event == REPL_EVENT_PAYLOAD)
                buf_put_bytes(&file, h.payload);
        }
        buf_put_char(&file, '\0');
        cr_assert_eq(event, last, "%s", text);
        cr_assert_str_eq(file.ptr, payload);
        cr_assert_str_eq(input.ptr, rest);
        repl_handshake_deinit(&h);
        buf_deinit(&out);
        buf_deinit(&file);
    }
}

Test(repl_handshake, both_framings_end_exactly_where_the_stream_starts) {
    expect(NULL, GREETING "\n+FULLRESYNC " ID " 7\r\n\n$4\r\n\nrdb*1", REPL_EVENT_PAYLOAD_END, "\nrdb", "*1");
    expect(NULL, GREETING "+FULLRESYNC " ID " 7\r\n$EOF:" ID "\r\nrdb012" ID "*1", REPL_EVENT_PAYLOAD_END,
           "rdb012", "*1");
}

Test(repl_handshake, continuing_needs_a_history) {
    expect(ID, GREETING "+CONTINUE\r\n*1", REPL_EVENT_CONTINUE, "", "*1");
    expect(ID, GREETING "+CONTINUE " ID "\r\n", REPL_EVENT_CONTINUE, "", "");
    expect(NULL, GREETING "+CONTINUE " ID "\r\n", REPL_EVENT_ERROR, "", "");
}

Test(repl_handshake, malformed_replies_are_errors) {
    expect(NULL, "HTTP/1.1 400\r\n", REPL_EVENT_ERROR, "", "");
    expect(NULL, GREETING "+FULLRESYNC abc 1\r\n", REPL_EVENT_ERROR, "", "");
    expect(NULL, GREETING "+FULLRESYNC " ID " 9223372036854775807\r\n", REPL_EVENT_ERROR, "", "");
    expect(NULL, GREETING "+FULLRESYNC " ID " 1\r\n$-1\r\n", REPL_EVENT_ERROR, "", "");
}
