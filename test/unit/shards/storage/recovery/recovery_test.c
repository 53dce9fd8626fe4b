/* recovery_test.c: recovery from intact, torn, resharded, incomplete and swapped AOF files. */
#include "shards/storage/recovery/recovery.h"

#include "persist/aof/manifest.h"
#include "persist/aof/segment.h"
#include "test/unit/shards/aof_fixture.h"

#include <fcntl.h>

static void put_file(struct aof_fixture *fixture, const char *path, struct bytes text) {
    int fd;
    cr_assert_eq(io_fs_open(fixture->fs, path, O_RDWR | O_CREAT | O_TRUNC, 0644, &fd), ERR_OK);
    cr_assert_eq(io_fs_write(fixture->fs, fd, text, 0), ERR_OK);
    cr_assert_eq(io_fs_close(fixture->fs, fd), ERR_OK);
}

/* Reads a file without its preallocated trailing zeros. */
static struct buf get_file(struct aof_fixture *fixture, const char *path) {
    struct buf text = {0};
    uint64_t size;
    size_t got;
    int fd;
    cr_assert_eq(io_fs_open(fixture->fs, path, O_RDONLY, 0, &fd), ERR_OK);
    cr_assert_eq(io_fs_size(fixture->fs, fd, &size), ERR_OK);
    cr_assert_eq(io_fs_read(fixture->fs, fd, buf_room(&text, (size_t)size + 1), (size_t)size, 0, &got),
                 ERR_OK);
    buf_commit(&text, got);
    while (text.len > 0 && text.ptr[text.len - 1] == 0)
        text.len--;
    cr_assert_eq(io_fs_close(fixture->fs, fd), ERR_OK);
    return text;
}

#define SEGMENT_0 "appendonlydir/appendonly.aof.1.0-of-2.seg"
#define SEGMENT_1 "appendonlydir/appendonly.aof.1.1-of-2.seg"
#define MANIFEST  "appendonlydir/appendonly.aof.manifest"

/* Creates a two-shard AOF with keys on both shards and common markers. */
static void fixture_fill(struct aof_fixture *fixture) {
    fixture_begin(fixture);
    cr_assert(fixture_start(fixture, 2));
    for (int round = 0; round < 4; round++) {
        for (int i = 0; i < 20; i++) {
            char key[32], value[32];
            snprintf(key, sizeof key, "key%d", i);
            snprintf(value, sizeof value, "v%d-%d", round, i);
            RUN(fixture, 0, "SET", key, value);
        }
        for (int i = 0; i < 4; i++)
            fixture_iterate(fixture);
    }
    fixture_kill(fixture);
}

Test(recovery, keeps_writes_across_two_restarts) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 2));
    RUN(&fixture, 0, "SET", "a", "1");
    RUN(&fixture, 3, "SET", "a", "3");
    fixture_iterate(&fixture);
    fixture_kill(&fixture);
    cr_assert(fixture_start(&fixture, 2));
    cr_assert_value(&fixture, 0, "a", "1");
    RUN(&fixture, 0, "APPEND", "a", "1");
    fixture_iterate(&fixture);
    fixture_kill(&fixture);
    cr_assert(fixture_start(&fixture, 2));
    cr_assert_value(&fixture, 0, "a", "11");
    cr_assert_value(&fixture, 3, "a", "3");
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

/* Repairing a torn tail must not hide later writes: truncate, write, restart. */
Test(recovery, keeps_writes_after_a_truncated_tail) {
    for (size_t lost = 1; lost < 60; lost++) {
        struct aof_fixture fixture;
        fixture_begin(&fixture);
        cr_assert(fixture_start(&fixture, 1));
        RUN(&fixture, 0, "SET", "a", "1");
        fixture_iterate(&fixture);
        fixture_kill(&fixture);
        static const char path[] = "appendonlydir/appendonly.aof.1.0-of-1.seg";
        struct buf text = get_file(&fixture, path);
        /* A partly written frame. */
        segment_put_frame(&text, 1, &(struct segment_frame){.kind = SEGMENT_EFFECTS, .seq = 99},
                          BYTES_LIT("*1\r\n$4\r\nPING\r\n"));
        put_file(&fixture, path, bytes_of(text.ptr, text.len - (lost < 40 ? lost : 0)));
        buf_deinit(&text);
        cr_assert(fixture_start(&fixture, 1));
        RUN(&fixture, 0, "SET", "b", "2");
        fixture_iterate(&fixture);
        fixture_kill(&fixture);
        cr_assert(fixture_start(&fixture, 1));
        cr_assert_value(&fixture, 0, "a", "1");
        cr_assert_value(&fixture, 0, "b", "2");
        fixture_kill(&fixture);
        fixture_end(&fixture);
    }
}

Test(recovery, rejects_a_torn_tail_with_aof_load_truncated_no) {
    struct aof_fixture fixture;
    static const char path[] = "appendonlydir/appendonly.aof.1.0-of-1.seg";
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 1));
    fixture_kill(&fixture);
    struct buf text = get_file(&fixture, path);
    BUF_PUT_LIT(&text, "#e 2 ");
    put_file(&fixture, path, buf_bytes(&text));
    fixture.refuses_tails = true;
    cr_assert_not(fixture_start(&fixture, 1));
    fixture_kill(&fixture);
    fixture.refuses_tails = false;
    cr_assert(fixture_start(&fixture, 1));
    fixture_kill(&fixture);
    buf_deinit(&text);
    fixture_end(&fixture);
}

Test(recovery, resharding_preserves_keys_and_flushes) {
    static const int counts[] = {2, 3, 1, 4, 4, 2};
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    for (size_t n = 0; n < COUNT_OF(counts); n++) {
        cr_assert(fixture_start(&fixture, counts[n]));
        for (size_t i = 0; i < 50 * n; i++) {
            char key[32], value[32];
            snprintf(key, sizeof key, "key%zu", i);
            snprintf(value, sizeof value, "%zu", i % 7 == 0 ? n - 1 : i / 50);
            cr_assert_value(&fixture, 0, key, value);
            cr_assert_value(&fixture, 1, key, NULL);
        }
        for (size_t i = 0; i < 50 * (n + 1); i++) {
            char key[32], value[32];
            snprintf(key, sizeof key, "key%zu", i);
            snprintf(value, sizeof value, "%zu", n);
            if (i % 7 == 0 || i >= 50 * n)
                RUN(&fixture, 0, "SET", key, value);
            RUN(&fixture, 1, "SET", key, value);
        }
        for (int k = 0; k < counts[n]; k++) { /* FLUSHDB of database 1, part by part */
            struct shard *shard = fixture.server->shards[k];
            struct bytes argv[1] = {BYTES_LIT("FLUSHDB")};
            struct request r = {
                .command = command_find(1, argv), .argv = argv, .argc = 1, .db = 1, .proto = 2};
            struct buf reply = {0};
            uint64_t lsn;
            cr_assert(execute_request(shard, &r, &reply, &lsn));
            buf_deinit(&reply);
        }
        fixture_iterate(&fixture);
        fixture_kill(&fixture);
    }
    fixture_end(&fixture);
}

static void cr_assert_refused(struct aof_fixture *fixture, int shards, const char *what) {
    cr_assert_not(fixture_start(fixture, shards), "an AOF with %s was loaded", what);
    for (unsigned k = 0; k < fixture->server->shard_count; k++)
        cr_assert(fixture->server->shards[k]->aof == NULL);
    fixture_kill(fixture);
}

Test(recovery, missing_exchanged_and_stale_files_are_refused) {
    struct aof_fixture fixture;
    fixture_fill(&fixture);
    struct buf zero = get_file(&fixture, SEGMENT_0), one = get_file(&fixture, SEGMENT_1),
               manifest = get_file(&fixture, MANIFEST);

    cr_assert_eq(io_fs_unlink(fixture.fs, SEGMENT_1), ERR_OK);
    cr_assert_refused(&fixture, 2, "a missing segment");
    put_file(&fixture, SEGMENT_1, buf_bytes(&zero));
    cr_assert_refused(&fixture, 2, "a segment twice");
    put_file(&fixture, SEGMENT_0, buf_bytes(&one));
    cr_assert_refused(&fixture, 2, "exchanged segments");
    put_file(&fixture, SEGMENT_0, buf_bytes(&zero));
    put_file(&fixture, SEGMENT_1, bytes_of(one.ptr, one.len / 2));
    fixture.refuses_tails = true;
    cr_assert_refused(&fixture, 2, "half a segment, of which all had been on the disk");
    fixture.refuses_tails = false;
    put_file(&fixture, SEGMENT_1, BYTES_NONE);
    cr_assert_refused(&fixture, 2, "an empty file");
    put_file(&fixture, SEGMENT_1, buf_bytes(&one));
    cr_assert_eq(io_fs_unlink(fixture.fs, MANIFEST), ERR_OK);
    cr_assert_refused(&fixture, 2, "segments and no manifest");
    put_file(&fixture, MANIFEST, BYTES_LIT("file appendonly.aof.1.base.rdb seq 1 type b\n"));
    cr_assert_refused(&fixture, 2, "a manifest of Redis");
    put_file(&fixture, MANIFEST, buf_bytes(&manifest));
    put_file(&fixture, "appendonlydir/appendonly.aof.9.0-of-1.seg", BYTES_LIT("unknown"));
    put_file(&fixture, "appendonlydir/something.else", BYTES_LIT("unknown"));
    cr_assert(fixture_start(&fixture, 2), "nothing of all this has changed the files");
    cr_assert_value(&fixture, 0, "key7", "v3-7");
    cr_assert_value(&fixture, 0, "key8", "v3-8");
    fixture_kill(&fixture);
    buf_deinit(&zero);
    buf_deinit(&one);
    buf_deinit(&manifest);
    fixture_end(&fixture);
}

Test(recovery, a_damaged_redis_aof_is_not_treated_as_missing) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    put_file(&fixture, "appendonly.aof", BYTES_LIT("hello\r\n"));
    cr_assert_refused(&fixture, 1, "a damaged file of Redis");
    cr_assert_eq(io_fs_unlink(fixture.fs, "appendonly.aof"), ERR_OK);
    cr_assert(fixture_start(&fixture, 1));
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

Test(recovery, retries_an_interrupted_first_start) {
    struct aof_fixture fixture;
    struct buf head = {0};
    fixture_begin(&fixture);
    cr_assert_eq(io_fs_mkdir(fixture.fs, "appendonlydir"), ERR_OK);
    segment_put_header(&head,
                       &(struct segment_header){.id = 5, .generation = 1, .shard = 0, .shard_count = 2});
    put_file(&fixture, SEGMENT_0, buf_bytes(&head));
    put_file(&fixture, SEGMENT_1, BYTES_NONE);
    put_file(&fixture, MANIFEST ".tmp", BYTES_LIT("file"));
    cr_assert(fixture_start(&fixture, 2));
    fixture_kill(&fixture);
    buf_deinit(&head);
    fixture_end(&fixture);
}

Test(recovery, rejects_effects_that_cannot_be_replayed) {
    static const char *const payloads[] = {
        "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*2\r\n$3\r\nGET\r\n$1\r\na\r\n",          /* not a write */
        "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*1\r\n$7\r\nNOTHING\r\n",                 /* unknown */
        "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*2\r\n$3\r\nSET\r\n$1\r\na\r\n",          /* arity */
        "*2\r\n$6\r\nSELECT\r\n$2\r\n99\r\n",                                       /* database */
        "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\nb\r\n",                                /* no database */
        "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\nb\r", /* truncated */
        "hello\r\n",
    };
    for (size_t i = 0; i < COUNT_OF(payloads); i++) {
        struct aof_fixture fixture;
        struct buf text = {0};
        struct manifest m = {0};
        fixture_begin(&fixture);
        cr_assert_eq(io_fs_mkdir(fixture.fs, "appendonlydir"), ERR_OK);
        manifest_add(&m, placement_of(PLACEMENT_RANGES, 1), (const uint64_t[]){5});
        cr_assert_eq(
            manifest_write(&(struct manifest_location){fixture.fs, "appendonlydir", "appendonly.aof"}, &m),
            ERR_OK);
        segment_put_header(&text,
                           &(struct segment_header){.id = 5, .generation = 1, .shard = 0, .shard_count = 1});
        segment_put_frame(&text, 5,
                          &(struct segment_frame){.kind = SEGMENT_EFFECTS, .seq = 1, .is_always = true},
                          bytes_cstr(payloads[i]));
        put_file(&fixture, "appendonlydir/appendonly.aof.1.0-of-1.seg", buf_bytes(&text));
        cr_assert_refused(&fixture, 1, payloads[i]);
        buf_deinit(&text);
        manifest_deinit(&m);
        fixture_end(&fixture);
    }
}
