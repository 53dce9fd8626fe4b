/* redis_aof_test.c: commands, transactions and annotations; files truncated at every length. */
#include "persist/aof/redis_aof.h"

#include "core/base/buf.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static int file_with(struct bytes text) {
    char path[] = "/tmp/redis_log_test.XXXXXX";
    int fd = mkstemp(path);
    cr_assert_geq(fd, 0);
    unlink(path);
    cr_assert_eq(write(fd, text.ptr, text.len), (ssize_t)text.len);
    return fd;
}

/* Reads the whole file and appends each command's arguments, followed by a bar, to `words`. */
static enum redis_aof_result read_all(struct bytes text, struct buf *words, uint64_t *valid_out) {
    struct redis_aof aof;
    enum redis_aof_result found;
    int fd = file_with(text);
    redis_aof_open(&aof, io_fs_real(), fd, 0);
    while ((found = redis_aof_next(&aof)) == REDIS_AOF_COMMAND) {
        for (int i = 0; i < aof.parser.argc; i++) {
            buf_put_bytes(words, aof.parser.argv[i]);
            buf_put_char(words, ' ');
        }
        buf_put_char(words, '|');
    }
    *valid_out = aof.valid;
    redis_aof_close(&aof);
    close(fd);
    return found;
}

static const char sample[] = "#TS:1628217470\r\n"
                             "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n"
                             "*1\r\n$5\r\nMULTI\r\n"
                             "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$2\r\n\r\n\r\n"
                             "#TS:1628217471\r\n"
                             "*2\r\n$3\r\nDEL\r\n$1\r\nb\r\n"
                             "*1\r\n$4\r\nEXEC\r\n"
                             "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n";

Test(redis_aof, omits_multi_and_exec) {
    struct buf words = {0};
    uint64_t valid;
    cr_expect_eq(read_all(BYTES_LIT(sample), &words, &valid), REDIS_AOF_END);
    cr_expect(bytes_equal(buf_bytes(&words), BYTES_LIT("SELECT 0 |SET a \r\n |DEL b |INCR n |")));
    cr_expect_eq(valid, sizeof sample - 1);
    buf_deinit(&words);
}

Test(redis_aof, truncated_file_yields_only_complete_transactions) {
    for (size_t cut = 0; cut < sizeof sample - 1; cut++) {
        struct buf words = {0};
        uint64_t valid;
        BUF_PUT_LIT(&words, "|");
        enum redis_aof_result found = read_all(bytes_of(sample, cut), &words, &valid);
        cr_expect(found == REDIS_AOF_TORN || (found == REDIS_AOF_END && valid == cut), "cut at %zu", cut);
        cr_expect_leq(valid, cut);
        bool has_set = memmem(words.ptr, words.len, "SET a", 5) != NULL;
        bool has_del = memmem(words.ptr, words.len, "DEL b", 5) != NULL;
        cr_expect_eq(has_set, has_del, "cut at %zu", cut);
        struct buf again = {0};
        BUF_PUT_LIT(&again, "|");
        cr_expect_eq(read_all(bytes_of(sample, (size_t)valid), &again, &valid), REDIS_AOF_END);
        cr_expect(bytes_equal(buf_bytes(&words), buf_bytes(&again)), "cut at %zu", cut);
        buf_deinit(&words);
        buf_deinit(&again);
    }
}

Test(redis_aof, rejects_invalid_resp) {
    static const char *const texts[] = {"SET a b\r\n", "*1\r\n$x\r\n", "*x\r\n", "*0\r\n", "$3\r\nabc\r\n"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        struct buf words = {0};
        uint64_t valid;
        cr_expect_eq(read_all(bytes_cstr(texts[i]), &words, &valid), REDIS_AOF_BAD, "%s", texts[i]);
        cr_expect_eq(valid, 0);
        buf_deinit(&words);
    }
}

Test(redis_aof, commands_and_transactions_larger_than_the_window) {
    struct buf text = {0}, words = {0};
    uint64_t valid;
    size_t big = 700000;
    BUF_PUT_LIT(&text, "*1\r\n$5\r\nMULTI\r\n");
    for (int i = 0; i < 3; i++) {
        buf_printf(&text, "*2\r\n$4\r\necho\r\n$%zu\r\n", big);
        memset(buf_room(&text, big), 'a' + i, big);
        buf_commit(&text, big);
        BUF_PUT_LIT(&text, "\r\n");
    }
    BUF_PUT_LIT(&text, "*1\r\n$4\r\nEXEC\r\n");
    cr_expect_eq(read_all(buf_bytes(&text), &words, &valid), REDIS_AOF_END);
    cr_expect_eq(words.len, 3 * (big + 7));
    cr_expect_eq(valid, text.len);
    buf_deinit(&text);
    buf_deinit(&words);
}
