/* recovery_redis_test.c: importing Redis files, with a process crash or power loss at every step. */
#include "shards/storage/recovery/recovery.h"

#include "core/base/digest/crc64.h"
#include "core/io/io_fs_ops.h"
#include "core/rdb/rdb_file_writer.h"
#include "test/unit/shards/aof_fixture.h"

#include <fcntl.h>

static void put_file(struct aof_fixture *fixture, const char *path, struct bytes text) {
    int fd;
    cr_assert_eq(io_fs_open(fixture->fs, path, O_RDWR | O_CREAT | O_TRUNC, 0644, &fd), ERR_OK);
    cr_assert_eq(io_fs_write(fixture->fs, fd, text, 0), ERR_OK);
    cr_assert_eq(io_fs_fsync(fixture->fs, fd), ERR_OK);
    cr_assert_eq(io_fs_close(fixture->fs, fd), ERR_OK);
}

/* An RDB file with one key in database 2. */
static struct buf base_text(const char *key, const char *value) {
    struct buf text = {0};
    struct rdb_writer w;
    struct rdb_saver saver;
    struct entry *e = entry_new_str(bytes_cstr(key), bytes_cstr(value), ENTRY_NO_EXPIRE);
    rdb_writer_init(&w, &text, false);
    rdb_file_put_magic(&w, RDB_VERSION_COMMON);
    rdb_file_put_db(&w, 2);
    rdb_file_begin_entry(&w, &saver, e, (struct rdb_access){0});
    while (!rdb_saver_step(&saver, &w, 100)) {
    }
    rdb_file_put_end(&w, crc64_feed(0, text.ptr, text.len));
    entry_free(e);
    return text;
}

static const char commands[] = "*2\r\n$6\r\nSELECT\r\n$1\r\n2\r\n"
                               "*3\r\n$6\r\nRENAME\r\n$1\r\na\r\n$1\r\nb\r\n"
                               "*3\r\n$3\r\nSET\r\n$1\r\nc\r\n$1\r\n3\r\n";

static void put_parts(struct aof_fixture *fixture) {
    struct buf base = base_text("a", "1");
    cr_assert_eq(io_fs_mkdir(fixture->fs, "appendonlydir"), ERR_OK);
    put_file(fixture, "appendonlydir/appendonly.aof.1.base.rdb", buf_bytes(&base));
    put_file(fixture, "appendonlydir/appendonly.aof.1.incr.aof", BYTES_LIT(commands));
    put_file(fixture, "appendonlydir/appendonly.aof.manifest",
             BYTES_LIT("file appendonly.aof.1.base.rdb seq 1 type b\n"
                       "file appendonly.aof.1.incr.aof seq 1 type i\n"));
    cr_assert_eq(io_fs_sync_dir(fixture->fs, "."), ERR_OK);
    cr_assert_eq(io_fs_sync_dir(fixture->fs, "appendonlydir"), ERR_OK);
    buf_deinit(&base);
}

static void put_single(struct aof_fixture *fixture) {
    struct buf text = base_text("a", "1");
    buf_put_bytes(&text, BYTES_LIT(commands));
    put_file(fixture, "appendonly.aof", buf_bytes(&text));
    cr_assert_eq(io_fs_sync_dir(fixture->fs, "."), ERR_OK);
    buf_deinit(&text);
}

/* Redis 7 crashed while upgrading a single-file AOF. */
static void put_unmoved(struct aof_fixture *fixture) {
    put_single(fixture);
    cr_assert_eq(io_fs_mkdir(fixture->fs, "appendonlydir"), ERR_OK);
    put_file(fixture, "appendonlydir/appendonly.aof.manifest",
             BYTES_LIT("file appendonly.aof seq 1 type b\n"));
    cr_assert_eq(io_fs_sync_dir(fixture->fs, "."), ERR_OK);
    cr_assert_eq(io_fs_sync_dir(fixture->fs, "appendonlydir"), ERR_OK);
}

static void put_snapshot(struct aof_fixture *fixture) {
    struct buf text = base_text("b", "1");
    put_file(fixture, "dump.rdb", buf_bytes(&text));
    cr_assert_eq(io_fs_sync_dir(fixture->fs, "."), ERR_OK);
    buf_deinit(&text);
}

/* ---- crash injection ---- */

/* Simulates a process crash: after a set number of modifications, the disk no longer changes. */
static struct {
    const struct io_fs_ops *real;
    struct io_fs_ops ops;
    int steps_left;
} crashing_fs;

static bool has_crashed(void) {
    return crashing_fs.steps_left == 0 || --crashing_fs.steps_left == 0;
}

static enum err crashing_fs_open(struct io_fs *fs, const char *path, int flags, mode_t mode, int *fd_out) {
    return flags & O_CREAT && has_crashed() ? ERR_IO : crashing_fs.real->open(fs, path, flags, mode, fd_out);
}

static enum err crashing_fs_write(struct io_fs *fs, int fd, struct bytes data, uint64_t offset) {
    return has_crashed() ? ERR_IO : crashing_fs.real->write(fs, fd, data, offset);
}

static enum err crashing_fs_fsync(struct io_fs *fs, int fd) {
    return has_crashed() ? ERR_IO : crashing_fs.real->fsync(fs, fd);
}

static enum err crashing_fs_rename(struct io_fs *fs, const char *from, const char *to) {
    return has_crashed() ? ERR_IO : crashing_fs.real->rename(fs, from, to);
}

static enum err crashing_fs_unlink(struct io_fs *fs, const char *path) {
    return has_crashed() ? ERR_IO : crashing_fs.real->unlink(fs, path);
}

static enum err crashing_fs_mkdir(struct io_fs *fs, const char *path, mode_t mode) {
    return has_crashed() ? ERR_IO : crashing_fs.real->mkdir(fs, path, mode);
}

static enum err crashing_fs_sync_dir(struct io_fs *fs, const char *path) {
    return has_crashed() ? ERR_IO : crashing_fs.real->sync_dir(fs, path);
}

static void crashing_fs_init(struct aof_fixture *fixture, int steps) {
    crashing_fs.real = fixture->fs->ops;
    crashing_fs.ops = *crashing_fs.real;
    crashing_fs.ops.open = crashing_fs_open;
    crashing_fs.ops.write = crashing_fs_write;
    crashing_fs.ops.fsync = crashing_fs_fsync;
    crashing_fs.ops.rename = crashing_fs_rename;
    crashing_fs.ops.unlink = crashing_fs_unlink;
    crashing_fs.ops.mkdir = crashing_fs_mkdir;
    crashing_fs.ops.sync_dir = crashing_fs_sync_dir;
    crashing_fs.steps_left = steps;
    fixture->fs->ops = &crashing_fs.ops;
}

/* Imports the files created by `put`, crashing at each step in turn; then restarts twice with a write in between. */
static void check_import(void (*put)(struct aof_fixture *fixture), const char *c, bool is_power_cut) {
    for (int steps = 1;; steps++) {
        struct aof_fixture fixture;
        fixture_begin(&fixture);
        put(&fixture);
        crashing_fs_init(&fixture, steps);
        fixture.is_everysec = true; /* under always, a failed AOF write exits the test process */
        (void)fixture_start(&fixture, 2);
        fixture.is_everysec = false;
        bool is_alive = crashing_fs.steps_left > 0;
        fixture.fs->ops = crashing_fs.real;
        if (is_power_cut)
            io_sim_power_cut(fixture.sim, 0);
        fixture_kill(&fixture);
        for (int start = 0; start < 2; start++) {
            cr_assert(fixture_start(&fixture, 1 + start), "after %d steps", steps);
            cr_assert_value(&fixture, 2, "a", NULL);
            cr_assert_value(&fixture, 2, "b", "1");
            cr_assert_value(&fixture, 2, "c", c);
            cr_assert_value(&fixture, 0, "new", start ? "x" : NULL);
            RUN(&fixture, 0, "SET", "new", "x");
            fixture_iterate(&fixture);
            fixture_kill(&fixture);
        }
        fixture_end(&fixture);
        if (is_alive)
            return;
    }
}

Test(recovery_redis, multi_part_aof_survives_a_crash_at_every_step) {
    check_import(put_parts, "3", false);
}

Test(recovery_redis, multi_part_aof_survives_a_power_cut_at_every_step) {
    check_import(put_parts, "3", true);
}

Test(recovery_redis, a_single_file_survives_a_crash_at_every_step) {
    check_import(put_single, "3", false);
}

Test(recovery_redis, a_single_file_survives_a_power_cut_at_every_step) {
    check_import(put_single, "3", true);
}

Test(recovery_redis, a_single_file_that_redis_had_begun_to_move) {
    check_import(put_unmoved, "3", true);
}

Test(recovery_redis, a_snapshot_survives_a_crash_at_every_step) {
    check_import(put_snapshot, NULL, false);
}

Test(recovery_redis, a_snapshot_survives_a_power_cut_at_every_step) {
    check_import(put_snapshot, NULL, true);
}
