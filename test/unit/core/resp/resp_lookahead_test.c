/* Tests key extraction from unparsed commands. */
#include "core/resp/resp_lookahead.h"

#include "core/base/mem.h"

#include <criterion/criterion.h>

/* Uses an exact-size copy, so that ASan detects overreads. */
static void assert_key(struct bytes data, const char *want) {
    char *copy = mem_alloc(data.len + 1);
    copy = mem_realloc(copy, data.len ? data.len : 1);
    if (data.len)
        memcpy(copy, data.ptr, data.len);
    struct bytes key = resp_lookahead_key(bytes_of(copy, data.len));
    cr_assert(bytes_equal(key, bytes_cstr(want)), "'%.*s': key '%.*s', want '%s'", (int)data.len, data.ptr,
              (int)key.len, key.ptr, want);
    mem_free(copy);
}

Test(resp_lookahead, finds_the_second_argument) {
    assert_key(BYTES_LIT("*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n"), "key");
    assert_key(BYTES_LIT("*3\r\n$3\r\nSET\r\n$12\r\na longer key\r\n$5\r\nval"), "a longer key");
    assert_key(BYTES_LIT("*12\r\n$5\r\nRPUSH\r\n$1\r\nk\r\n$1\r\n"), "k");
}

Test(resp_lookahead, returns_empty_for_other_input) {
    static const char *const texts[] = {
        "",
        "GET key\r\n",
        "*1\r\n$4\r\nPING\r\n",
        "*-1\r\n",
        "*2\r\n$-1\r\n$3\r\nkey\r\n",
        "*2\r\n:3\r\n$3\r\nkey\r\n",
        "*2\r\n$3\r\nGET\r\n$1000\r\nkey\r\n",
        "*2\r\n$999\r\nGET\r\n$3\r\nkey\r\n",
        "*99999999999999999999\r\n$3\r\nGET\r\n$3\r\nkey\r\n",
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        assert_key(bytes_cstr(texts[i]), "");
}

Test(resp_lookahead, partial_command_yields_key_once_complete) {
    const struct bytes all = BYTES_LIT("*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n");
    for (size_t len = 0; len <= all.len; len++)
        assert_key(bytes_of(all.ptr, len), len >= all.len - 2 ? "key" : "");
}
