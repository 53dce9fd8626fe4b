/* atomic_file_test.c: failures and power cuts at each step of a replacement, on the simulated disk. */
#include "core/io/atomic_file.h"

#include "core/io/io_fs_ops.h"
#include "test/sim/io/io_sim.h"

#include <criterion/criterion.h>
#include <fcntl.h>
#include <string.h>

#define FINAL     "dir/file"
#define TEMPORARY "dir/file.0123456789ab.tmp"

enum { SEEDS = 40, OLD_BYTES = 9000, NEW_BYTES = 20000 }; /* several pages each, so that they can be torn */
enum step { STEP_OPEN, STEP_WRITE, STEP_FSYNC, STEP_RENAME, STEP_SYNC_DIR, STEP_NONE };
enum version { VERSION_OLD, VERSION_NEW, VERSION_BROKEN };

/* The simulated disk, with operations that can fail before they have any effect. */
static struct disk {
    struct io_sim *sim;
    struct io_fs *fs;
    const struct io_fs_ops *real;
    struct io_fs_ops ops;
    enum step failing;
    enum err error;
    bool is_fatal; /* the power fails at that step, so the clean-up has no effect either */
    bool has_failed;
} disk;

static bool fails(enum step step) {
    disk.has_failed |= step == disk.failing;
    return step == disk.failing || (disk.is_fatal && disk.has_failed);
}

static enum err failing_open(struct io_fs *fs, const char *path, int flags, mode_t mode, int *fd_out) {
    return fails(STEP_OPEN) ? disk.error : disk.real->open(fs, path, flags, mode, fd_out);
}

static enum err failing_write(struct io_fs *fs, int fd, struct bytes data, uint64_t offset) {
    return fails(STEP_WRITE) ? disk.error : disk.real->write(fs, fd, data, offset);
}

static enum err failing_fsync(struct io_fs *fs, int fd) {
    return fails(STEP_FSYNC) ? disk.error : disk.real->fsync(fs, fd);
}

static enum err failing_rename(struct io_fs *fs, const char *from, const char *to) {
    return fails(STEP_RENAME) ? disk.error : disk.real->rename(fs, from, to);
}

static enum err failing_sync_dir(struct io_fs *fs, const char *path) {
    return fails(STEP_SYNC_DIR) ? disk.error : disk.real->sync_dir(fs, path);
}

static enum err failing_unlink(struct io_fs *fs, const char *path) {
    return disk.is_fatal && disk.has_failed ? disk.error : disk.real->unlink(fs, path);
}

static struct bytes contents_of(enum version version) {
    static char text[NEW_BYTES];
    memset(text, version == VERSION_OLD ? 'o' : 'n', sizeof text);
    return bytes_of(text, version == VERSION_OLD ? OLD_BYTES : NEW_BYTES);
}

/* Gives a disk that holds the old version durably. */
static void disk_begin(uint64_t seed) {
    int fd;
    disk = (struct disk){.sim = io_sim_new(&(struct io_sim_options){.seed = seed}), .error = ERR_IO};
    disk.fs = io_sim_fs(disk.sim, 0);
    disk.real = disk.fs->ops;
    cr_assert_eq(io_fs_mkdir(disk.fs, "dir"), ERR_OK);
    cr_assert_eq(io_fs_open(disk.fs, FINAL, O_WRONLY | O_CREAT, 0644, &fd), ERR_OK);
    cr_assert_eq(io_fs_write(disk.fs, fd, contents_of(VERSION_OLD), 0), ERR_OK);
    cr_assert(io_fs_fsync(disk.fs, fd) == ERR_OK && io_fs_sync_dir(disk.fs, "dir") == ERR_OK);
    io_fs_close(disk.fs, fd);
}

static enum err replace_failing_at(enum step step, enum atomic_file_kind kind) {
    struct atomic_file file = {.fs = disk.fs, .path = FINAL, .temporary = TEMPORARY, .kind = kind};
    disk.ops = *disk.real;
    disk.ops.open = failing_open;
    disk.ops.write = failing_write;
    disk.ops.fsync = failing_fsync;
    disk.ops.rename = failing_rename;
    disk.ops.sync_dir = failing_sync_dir;
    disk.ops.unlink = failing_unlink;
    disk.failing = step;
    disk.has_failed = false;
    disk.fs->ops = &disk.ops;
    enum err e = atomic_file_replace(&file, contents_of(VERSION_NEW));
    disk.fs->ops = disk.real;
    return e;
}

static enum version find_version(void) {
    char text[NEW_BYTES + 1];
    size_t len;
    int fd;
    if (io_fs_open(disk.fs, FINAL, O_RDONLY, 0, &fd) != ERR_OK)
        return VERSION_BROKEN;
    cr_assert_eq(io_fs_read(disk.fs, fd, text, sizeof text, 0, &len), ERR_OK);
    io_fs_close(disk.fs, fd);
    enum version version = VERSION_OLD;
    while (version != VERSION_BROKEN && !bytes_equal(bytes_of(text, len), contents_of(version)))
        version++;
    return version;
}

static bool has_temporary(void) {
    int fd;
    if (io_fs_open(disk.fs, TEMPORARY, O_RDONLY, 0, &fd) != ERR_OK)
        return false;
    io_fs_close(disk.fs, fd);
    return true;
}

Test(atomic_file, a_power_cut_at_any_step_leaves_the_old_or_the_new_file) {
    for (enum step step = STEP_OPEN; step <= STEP_NONE; step++) {
        unsigned counts[VERSION_BROKEN + 1] = {0};
        for (uint64_t seed = 0; seed < SEEDS; seed++) {
            enum atomic_file_kind kind = (enum atomic_file_kind)(seed % (ATOMIC_FILE_LOCKED + 1));
            disk_begin(seed);
            disk.is_fatal = true;
            cr_assert_eq(replace_failing_at(step, kind), step == STEP_NONE ? ERR_OK : ERR_IO);
            io_sim_power_cut(disk.sim, 0);
            counts[find_version()]++;
            cr_assert_eq(replace_failing_at(STEP_NONE, kind), ERR_OK); /* despite any leftover */
            cr_assert(find_version() == VERSION_NEW && !has_temporary());
            io_sim_free(disk.sim);
        }
        cr_expect_eq(counts[VERSION_BROKEN], 0, "step %d", step);
        cr_expect_eq(counts[VERSION_OLD] != 0, step != STEP_NONE, "step %d", step);
        cr_expect_eq(counts[VERSION_NEW] != 0, step >= STEP_SYNC_DIR, "step %d", step);
    }
}

Test(atomic_file, a_failed_step_is_reported_and_leaves_no_temporary_file) {
    for (enum step step = STEP_OPEN; step < STEP_NONE; step++) {
        for (enum atomic_file_kind kind = ATOMIC_FILE_PLAIN; kind <= ATOMIC_FILE_LOCKED; kind++) {
            disk_begin(1);
            disk.error = ERR_NOSPACE;
            cr_expect_eq(replace_failing_at(step, kind), ERR_NOSPACE, "step %d", step);
            cr_expect_eq(find_version(), step == STEP_SYNC_DIR ? VERSION_NEW : VERSION_OLD, "step %d", step);
            cr_expect(!has_temporary(), "step %d", step);
            io_sim_free(disk.sim);
        }
    }
}

/* A second fsync would succeed, although the data of the first is lost. */
Test(atomic_file, nothing_is_committed_after_a_failed_fsync) {
    disk_begin(1);
    struct atomic_file file = {.fs = disk.fs, .path = FINAL, .temporary = TEMPORARY};
    cr_assert_eq(atomic_file_open(&file), ERR_OK);
    cr_assert_eq(io_fs_write(disk.fs, file.fd, contents_of(VERSION_NEW), 0), ERR_OK);
    io_sim_faults(disk.sim, 0)->fail_fsyncs = 1;
    cr_expect_eq(atomic_file_sync(&file), ERR_IO);
    cr_expect_eq(atomic_file_commit(&file), ERR_IO);
    atomic_file_close(&file);
    cr_expect(find_version() == VERSION_OLD && !has_temporary());
    io_sim_free(disk.sim);
}

Test(atomic_file, a_file_system_that_cannot_sync_directories_is_accepted) {
    disk_begin(1);
    disk.error = ERR_INVALID;
    cr_expect_eq(replace_failing_at(STEP_SYNC_DIR, ATOMIC_FILE_PLAIN), ERR_OK);
    cr_expect_eq(find_version(), VERSION_NEW);
    io_sim_free(disk.sim);
}

Test(atomic_file, a_name_without_a_directory_becomes_durable_too) {
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        int fd;
        disk_begin(seed);
        struct atomic_file file = {.fs = disk.fs, .path = "new", .temporary = "new.tmp"};
        cr_assert_eq(atomic_file_replace(&file, BYTES_LIT("text")), ERR_OK);
        io_sim_power_cut(disk.sim, 0);
        cr_assert_eq(io_fs_open(disk.fs, "new", O_RDONLY, 0, &fd), ERR_OK);
        io_sim_free(disk.sim);
    }
}
