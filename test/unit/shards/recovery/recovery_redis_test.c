/* recovery_redis_test.c: taking over what Redis left, with the process ending, or the power, at every step. */
#include "shards/recovery/recovery.h"

#include "core/base/crc64.h"
#include "core/io/io_fs_ops.h"
#include "core/rdb/rdb_file_writer.h"
#include "test/unit/shards/aof_fixture.h"

#include <fcntl.h>

static void put_file(struct site *site, const char *path, struct bytes text) {
    int fd;
    cr_assert_eq(io_fs_open(site->fs, path, O_RDWR | O_CREAT | O_TRUNC, 0644, &fd), ERR_OK);
    cr_assert_eq(io_fs_write(site->fs, fd, text, 0), ERR_OK);
    cr_assert_eq(io_fs_fsync(site->fs, fd), ERR_OK);
    cr_assert_eq(io_fs_close(site->fs, fd), ERR_OK);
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

static void put_parts(struct site *site) {
    struct buf base = base_text("a", "1");
    cr_assert_eq(io_fs_mkdir(site->fs, "appendonlydir"), ERR_OK);
    put_file(site, "appendonlydir/appendonly.aof.1.base.rdb", buf_bytes(&base));
    put_file(site, "appendonlydir/appendonly.aof.1.incr.aof", BYTES_LIT(commands));
    put_file(site, "appendonlydir/appendonly.aof.manifest",
             BYTES_LIT("file appendonly.aof.1.base.rdb seq 1 type b\n"
                       "file appendonly.aof.1.incr.aof seq 1 type i\n"));
    cr_assert_eq(io_fs_sync_dir(site->fs, "."), ERR_OK);
    cr_assert_eq(io_fs_sync_dir(site->fs, "appendonlydir"), ERR_OK);
    buf_deinit(&base);
}

static void put_single(struct site *site) {
    struct buf text = base_text("a", "1");
    buf_put_bytes(&text, BYTES_LIT(commands));
    put_file(site, "appendonly.aof", buf_bytes(&text));
    cr_assert_eq(io_fs_sync_dir(site->fs, "."), ERR_OK);
    buf_deinit(&text);
}

/* A Redis 7 has begun to take over the single file, and died. */
static void put_unmoved(struct site *site) {
    put_single(site);
    cr_assert_eq(io_fs_mkdir(site->fs, "appendonlydir"), ERR_OK);
    put_file(site, "appendonlydir/appendonly.aof.manifest", BYTES_LIT("file appendonly.aof seq 1 type b\n"));
    cr_assert_eq(io_fs_sync_dir(site->fs, "."), ERR_OK);
    cr_assert_eq(io_fs_sync_dir(site->fs, "appendonlydir"), ERR_OK);
}

static void put_snapshot(struct site *site) {
    struct buf text = base_text("b", "1");
    put_file(site, "dump.rdb", buf_bytes(&text));
    cr_assert_eq(io_fs_sync_dir(site->fs, "."), ERR_OK);
    buf_deinit(&text);
}

/* ---- a process that ends at some step ---- */

/* The disk as a process sees it that dies when it has changed the disk so often: from then on nothing changes. */
static struct {
    const struct io_fs_ops *real;
    struct io_fs_ops ops;
    int steps_left;
} mortal;

static bool dies(void) {
    return mortal.steps_left == 0 || --mortal.steps_left == 0;
}

static enum err mortal_open(struct io_fs *fs, const char *path, int flags, mode_t mode, int *fd_out) {
    return flags & O_CREAT && dies() ? ERR_IO : mortal.real->open(fs, path, flags, mode, fd_out);
}

static enum err mortal_write(struct io_fs *fs, int fd, struct bytes data, uint64_t offset) {
    return dies() ? ERR_IO : mortal.real->write(fs, fd, data, offset);
}

static enum err mortal_fsync(struct io_fs *fs, int fd) {
    return dies() ? ERR_IO : mortal.real->fsync(fs, fd);
}

static enum err mortal_rename(struct io_fs *fs, const char *from, const char *to) {
    return dies() ? ERR_IO : mortal.real->rename(fs, from, to);
}

static enum err mortal_unlink(struct io_fs *fs, const char *path) {
    return dies() ? ERR_IO : mortal.real->unlink(fs, path);
}

static enum err mortal_mkdir(struct io_fs *fs, const char *path) {
    return dies() ? ERR_IO : mortal.real->mkdir(fs, path);
}

static enum err mortal_sync_dir(struct io_fs *fs, const char *path) {
    return dies() ? ERR_IO : mortal.real->sync_dir(fs, path);
}

static void begin_mortal(struct site *site, int steps) {
    mortal.real = site->fs->ops;
    mortal.ops = *mortal.real;
    mortal.ops.open = mortal_open;
    mortal.ops.write = mortal_write;
    mortal.ops.fsync = mortal_fsync;
    mortal.ops.rename = mortal_rename;
    mortal.ops.unlink = mortal_unlink;
    mortal.ops.mkdir = mortal_mkdir;
    mortal.ops.sync_dir = mortal_sync_dir;
    mortal.steps_left = steps;
    site->fs->ops = &mortal.ops;
}

/* Takes over what `put` leaves, dying at every step in turn; then starts again, twice, with a write between. */
static void take_over(void (*put)(struct site *site), const char *c, bool is_power_cut) {
    for (int steps = 1;; steps++) {
        struct site site;
        site_begin(&site);
        put(&site);
        begin_mortal(&site, steps);
        site.is_everysec = true; /* under always, a failed AOF write exits the test process */
        (void)site_start(&site, 2);
        site.is_everysec = false;
        bool is_alive = mortal.steps_left > 0;
        site.fs->ops = mortal.real;
        if (is_power_cut)
            io_sim_power_cut(site.sim, 0);
        site_kill(&site);
        for (int start = 0; start < 2; start++) {
            cr_assert(site_start(&site, 1 + start), "after %d steps", steps);
            cr_assert_value(&site, 2, "a", NULL);
            cr_assert_value(&site, 2, "b", "1");
            cr_assert_value(&site, 2, "c", c);
            cr_assert_value(&site, 0, "new", start ? "x" : NULL);
            RUN(&site, 0, "SET", "new", "x");
            site_turn(&site);
            site_kill(&site);
        }
        site_end(&site);
        if (is_alive)
            return;
    }
}

Test(recovery_redis, parts_survive_a_death_at_every_step) {
    take_over(put_parts, "3", false);
}

Test(recovery_redis, parts_survive_a_power_cut_at_every_step) {
    take_over(put_parts, "3", true);
}

Test(recovery_redis, a_single_file_survives_a_death_at_every_step) {
    take_over(put_single, "3", false);
}

Test(recovery_redis, a_single_file_survives_a_power_cut_at_every_step) {
    take_over(put_single, "3", true);
}

Test(recovery_redis, a_single_file_that_redis_had_begun_to_move) {
    take_over(put_unmoved, "3", true);
}

Test(recovery_redis, a_snapshot_survives_a_death_at_every_step) {
    take_over(put_snapshot, NULL, false);
}

Test(recovery_redis, a_snapshot_survives_a_power_cut_at_every_step) {
    take_over(put_snapshot, NULL, true);
}
