/* json_parse_test.c: the tokens of valid texts, and the invalid texts that YAJL alone accepts. Source: RFC 8259. */
#include "core/json/json_parse.h"
#include "core/json/json_string.h"

#include <criterion/criterion.h>
#include <inttypes.h>

static bool describe(void *out, const struct json_token *token) {
    buf_printf(out, "%u%c", token->depth, "nftiudsk[{."[token->kind]);
    if (token->kind == JSON_TOKEN_INT)
        buf_printf(out, "%" PRId64, token->integer);
    if (token->kind == JSON_TOKEN_UINT)
        buf_printf(out, "%" PRIu64, (uint64_t)token->integer);
    if (token->kind == JSON_TOKEN_DOUBLE)
        buf_printf(out, "%.17g", token->number);
    if (token->kind == JSON_TOKEN_STRING || token->kind == JSON_TOKEN_NAME)
        json_string_put_escaped(out, token->text);
    buf_put_char(out, ' ');
    return true;
}

Test(json_parse, valid_texts_give_their_tokens) {
    static const char *const rows[][2] = {
        {" {\"a\":[null,true,false]}\r\n\t", "0{ 1ka 1[ 2n 2t 2f 1. 0. "},
        {"-9223372036854775808", "0i-9223372036854775808 "},
        {"18446744073709551615 ", "0u18446744073709551615 "},
        {"[18446744073709551616,-0,1e-999]", "0[ 1d1.8446744073709552e+19 1d-0 1d0 0. "},
        {"\"\\ud83d\\ude00\\u0000\\\\u\\n\\/\xc3\xa9\"", "0s\xf0\x9f\x98\x80\\u0000\\\\u\\n/\xc3\xa9 "},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct buf out = {0};
        cr_assert_eq(json_parse(bytes_cstr(rows[i][0]), describe, &out, NULL), JSON_PARSED);
        buf_put_char(&out, '\0');
        cr_expect_str_eq(out.ptr, rows[i][1]);
        buf_deinit(&out);
    }
}

Test(json_parse, invalid_texts_are_refused_with_a_place) {
    static const char *const texts[] = {
        "",
        " ",
        "[1,]",
        "01",
        "1e999",
        "1 2",
        "[",
        "\f1",
        "[1\v]",
        "{} \"a",
        "1\"",
        "\"\\ud800\"",
        "\"\\udc00\"",
        "\"\\u12\"",
        "\"\xc0\x80\"",
        "\"\xed\xa0\x80\"",
        "\"\xe2\x82",
        "\"\\ud800\\u0041\"",
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct buf out = {0};
        struct buf why = {0};
        cr_assert_eq(json_parse(bytes_cstr(texts[i]), describe, &out, &why), JSON_INVALID, "%s", texts[i]);
        cr_expect_not_null(memmem(why.ptr, why.len, " at line 1 ", 11));
        buf_deinit(&out);
        buf_deinit(&why);
    }
}

Test(json_parse, nesting_is_limited) {
    char text[2 * JSON_DEPTH_MAX + 2];
    struct buf out = {0};
    memset(text, '[', sizeof text / 2);
    memset(text + sizeof text / 2, ']', sizeof text / 2);
    cr_expect_eq(json_parse(bytes_of(text + 1, sizeof text - 2), describe, &out, NULL), JSON_PARSED);
    cr_expect_eq(json_parse(bytes_of(text, sizeof text), describe, &out, NULL), JSON_INVALID);
    buf_deinit(&out);
}

Test(json_parse, every_byte_is_escaped_at_every_offset_if_it_must_be) {
    for (unsigned byte = 0; byte < 256; byte++) {
        for (size_t at = 0; at < 19; at++) {
            char text[19];
            memset(text, '#', sizeof text);
            text[at] = (char)byte;
            bool is_special = byte < 0x20 || byte == '"' || byte == '\\';
            cr_assert_eq(json_string_plain_len(bytes_of(text, sizeof text)), is_special ? at : sizeof text);
        }
    }
}
