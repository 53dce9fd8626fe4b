/* A small file, byte for byte as stock Redis reads it. */
#include "core/rdb/rdb_file_writer.h"

#include "core/base/digest/crc64.h"
#include "core/value/str.h"

#include <criterion/criterion.h>

static void put_entry(struct rdb_writer *w, const char *key, const char *value, int64_t expire_ms,
                      struct rdb_access access) {
    struct rdb_saver saver;
    struct entry *e = entry_new_str(bytes_cstr(key), bytes_cstr(value), expire_ms);
    rdb_file_begin_entry(w, &saver, e, access);
    while (!rdb_saver_step(&saver, w, 1)) {
    }
    entry_free(e);
}

Test(rdb_file_writer, a_file_has_the_layout_of_redis) {
    static const char expected[] = "REDIS0010"
                                   "\xfa\x09redis-ver\x06"
                                   "7.0.15"
                                   "\xfa\x0aredis-bits\xc0\x40"
                                   "\xfa\x05"
                                   "ctime\xc0\x05"
                                   "\xfa\x08used-mem\xc1\xe8\x03"
                                   "\xfa\x08"
                                   "aof-base\xc0\x00"
                                   "\xfe\x03\xfb\x03\x01"
                                   "\x00\x01"
                                   "a\x01x"
                                   "\xfc\x01\x02\x00\x00\x00\x00\x00\x00\xf8\x41\x00\x00\x01"
                                   "b\xc0\x07"
                                   "\xf9\xff\x00\x01"
                                   "c\x01y"
                                   "\xff";
    struct buf out;
    struct rdb_writer w;
    buf_init(&out);
    rdb_writer_init(&w, &out, true);
    rdb_file_put_magic(&w, RDB_VERSION_COMMON);
    cr_expect_eq(out.len, RDB_FILE_MAGIC_BYTES);
    rdb_file_put_info(&w,
                      &(struct rdb_file_info){.redis_version = "7.0.15", .created_s = 5, .used_bytes = 1000});
    rdb_file_put_db(&w, 3);
    rdb_file_put_sizes(&w, 3, 1);
    put_entry(&w, "a", "x", ENTRY_NO_EXPIRE, (struct rdb_access){0});
    put_entry(&w, "b", "7", 0x201, (struct rdb_access){.idle = 256, .has_idle = true});
    put_entry(&w, "c", "y", ENTRY_NO_EXPIRE, (struct rdb_access){.frequency = 255, .has_frequency = true});
    rdb_file_put_end(&w, crc64_feed(0, out.ptr, out.len));

    size_t checksummed = sizeof expected - 1;
    cr_assert_eq(out.len, checksummed + RDB_FILE_END_BYTES - 1);
    cr_expect_arr_eq(out.ptr, expected, checksummed);
    uint64_t crc;
    memcpy(&crc, out.ptr + checksummed, sizeof crc);
    cr_expect_eq(crc, crc64_feed(0, expected, checksummed));
    buf_deinit(&out);
}
