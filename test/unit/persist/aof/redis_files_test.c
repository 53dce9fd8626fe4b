/* redis_files_test.c: parsing and detection of Redis manifests. */
#include "persist/aof/redis_files.h"

#include "test/sim/io/io_sim.h"

#include <criterion/criterion.h>

static const struct manifest_location location = {NULL, "dir", "a.aof"};

static void expect_paths(const char *text, size_t count, const char *const *paths) {
    struct redis_files files;
    char why[512] = "";
    cr_expect(redis_files_is_manifest(bytes_cstr(text)));
    cr_assert(redis_files_parse(&location, bytes_cstr(text), &files, why, sizeof why), "%s", why);
    cr_assert_eq(files.count, count);
    for (size_t i = 0; i < count; i++)
        cr_expect_str_eq(files.paths[i], paths[i]);
    redis_files_deinit(&files);
}

static void expect_refused(const char *text, const char *reason) {
    struct redis_files files;
    char why[512] = "";
    cr_expect_not(redis_files_parse(&location, bytes_cstr(text), &files, why, sizeof why));
    cr_expect_not_null(strstr(why, reason), "\"%s\" should tell: %s", why, reason);
    redis_files_deinit(&files);
}

Test(redis_files, parses_redis_manifests) {
    expect_paths(
        "file a.aof.2.base.rdb seq 2 type b\n"
        "file a.aof.1.incr.aof seq 1 type h\n"
        "file a.aof.4.incr.aof seq 4 type i\n"
        "file a.aof.5.incr.aof seq 5 type i startoffset 77\n",
        3, (const char *const[]){"dir/a.aof.2.base.rdb", "dir/a.aof.4.incr.aof", "dir/a.aof.5.incr.aof"});
    expect_paths("file a.1 seq 1 type i\nfile a.base seq 1 type b\n", 2,
                 (const char *const[]){"dir/a.base", "dir/a.1"});
    expect_paths("# a comment\nfile \"a b.1.incr.aof\" seq 1 type i\n", 1,
                 (const char *const[]){"dir/a b.1.incr.aof"});
}

Test(redis_files, rejects_invalid_manifests) {
    expect_refused("file a seq 1 type i\nfile b seq 1 type i\n", "non-monotonic");
    expect_refused("file a seq 1 type b\nfile b seq 2 type b\n", "duplicate base");
    expect_refused("file a seq 1 type x\n", "Unknown AOF file type");
    expect_refused("file ../a seq 1 type i\n", "Invalid AOF manifest file format");
    expect_refused("file a seq 1 type i", "Invalid AOF manifest file format");
    expect_refused("file a seq 0 type i\n", "Invalid AOF manifest file format");
    expect_refused("file a seq 1\n", "Invalid AOF manifest file format");
    expect_refused("*1\r\n", "Invalid AOF manifest file format");
    expect_refused("# only this\n", "names no files");
}

Test(redis_files, tells_basalt_manifests_from_redis_ones) {
    cr_expect_not(redis_files_is_manifest(
        BYTES_LIT("file a.1.0-of-1.seg seq 1 type s shard 0 of 1 id 01\ncheck 00\n")));
    cr_expect_not(
        redis_files_is_manifest(BYTES_LIT("file a.1.base.rdb seq 1 type b end 1 sum 2\ncheck 00\n")));
    cr_expect_not(redis_files_is_manifest(BYTES_LIT("")));
}
