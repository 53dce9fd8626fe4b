/* io_direct_test.c: direct I/O on every backend, its failpoints and the simulator's faults. */
#include "core/base/time_units.h"
#include "core/io/failpoint.h"
#include "test/sim/io/io_sim.h"

#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { BLOCK = 4096, BLOCKS = 200 /* more than the kernel gets at once */ };

static const struct io_options backends[] = {
    {.backend = IO_SIM},
    {.backend = IO_URING},
    {.backend = IO_URING, .ring_entries = 4},
    {.backend = IO_URING, .forces_workers = true},
    {.backend = IO_EPOLL},
    {.backend = IO_EPOLL_NO_AIO},
};

static alignas(BLOCK) char blocks[BLOCKS][BLOCK];
static struct io_file_op ops[BLOCKS];
static struct {
    struct io_sim *sim;
    struct io *io;
    struct io_fs *fs;
    int fd, other_fd;
    unsigned pending;
    bool reads_back; /* the completion of a write submits a read of the block */
    enum err result; /* of the last completion */
    size_t bytes;
} t;

static void end(void) {
    io_close(t.io);
    io_fs_close(t.fs, t.fd);
    io_fs_close(t.fs, t.other_fd);
    if (t.sim)
        io_sim_free(t.sim);
}

static bool begin(struct io_options options) {
    char real_path[] = "/var/tmp/basalt-direct-XXXXXX";
    unsigned alignment;
    t.sim = options.backend == IO_SIM ? io_sim_new(&(struct io_sim_options){.seed = 1}) : NULL;
    if (t.sim)
        options.backend = io_sim_backend(t.sim);
    t.fs = t.sim ? io_sim_fs(t.sim, 0) : io_fs_real();
    const char *path = t.sim ? "file" : real_path;
    if (!t.sim)
        close(mkstemp(real_path));
    cr_assert_eq(io_open(&options, &t.io), ERR_OK);
    cr_assert_eq(io_fs_open(t.fs, path, O_RDWR | O_CREAT, 0600, &t.other_fd), ERR_OK);
    enum err e = io_fs_open(t.fs, path, O_RDWR | O_DIRECT, 0, &t.fd);
    cr_assert_eq(io_fs_unlink(t.fs, path), ERR_OK);
    if (e == ERR_OK)
        e = io_fs_allocate(t.fs, t.fd, sizeof blocks);
    if (e == ERR_OK)
        e = io_fs_direct_alignment(t.fs, t.fd, &alignment);
    if (e == ERR_UNSUPPORTED) {
        end();
        cr_skip_test("/var/tmp has no direct I/O");
    }
    cr_assert(e == ERR_OK && BLOCK % alignment == 0);
    return true;
}

#define FOR_BACKENDS_FROM(first)                                                                             \
    for (unsigned b = first; b < COUNT_OF(backends) && begin(backends[b]); end(), b++)

static void on_done(struct io_file_op *op, enum err result, size_t bytes) {
    t.result = result;
    t.bytes = bytes;
    if (t.reads_back && op->kind == IO_FILE_WRITE) {
        cr_assert(result == ERR_OK && bytes == BLOCK);
        memset(blocks[op - ops], 0, BLOCK);
        op->kind = IO_FILE_READ;
        io_file_submit(t.io, op);
    } else {
        t.pending--;
    }
}

static void submit(enum io_file_kind kind, int fd, unsigned slot, uint64_t block) {
    ops[slot] = (struct io_file_op){.kind = kind,
                                    .queue = IO_QUEUE_DIRECT,
                                    .fd = fd,
                                    .offset = block * BLOCK,
                                    .data = bytes_of(blocks[slot], BLOCK),
                                    .on_done = on_done};
    t.pending++;
    io_file_submit(t.io, &ops[slot]);
}

/* Sleeps without a timeout, so a lost wake-up hangs the test. */
static void drain(void) {
    for (unsigned i = 0; t.pending > 0; i++) {
        cr_assert(!t.sim || i == 0 || io_sim_step(t.sim));
        io_poll(t.io, -1);
        io_dispatch(t.io);
    }
    cr_assert_eq(io_file_busy_ns(t.io, IO_QUEUE_DIRECT), 0);
}

static void expect(enum io_file_kind kind, int fd, enum err result, size_t bytes) {
    submit(kind, fd, 0, 0);
    drain();
    cr_assert_eq(t.result, result);
    cr_assert_eq(t.bytes, bytes);
}

Test(io_direct, many_writes_are_read_back_from_their_completions) {
    t.reads_back = true;
    FOR_BACKENDS_FROM(0) {
        for (unsigned i = 0; i < BLOCKS; i++) {
            memset(blocks[i], (int)i + 1, BLOCK);
            submit(IO_FILE_WRITE, t.fd, i, i);
        }
        drain();
        for (unsigned i = 0; i < BLOCKS; i++)
            cr_assert(blocks[i][0] == (char)(i + 1) && blocks[i][BLOCK - 1] == (char)(i + 1));
    }
}

Test(io_direct, reads_of_unwritten_blocks_of_the_end_and_of_no_file) {
    FOR_BACKENDS_FROM(0) {
        size_t got;
        blocks[0][0] = 1;
        expect(IO_FILE_READ, t.fd, ERR_OK, BLOCK);
        cr_assert_eq(blocks[0][0], 0);
        cr_assert_eq(io_fs_truncate(t.fs, t.fd, 700), ERR_OK);
        expect(IO_FILE_READ, t.fd, ERR_OK, 700);
        cr_assert_eq(io_fs_read(t.fs, t.fd, blocks[0], BLOCK, 0, &got), ERR_OK);
        cr_assert_eq(got, 700);
        expect(IO_FILE_READ, -1, ERR_IO, 0);
    }
}

Test(io_direct, a_lock_lasts_until_close_or_crash) {
    FOR_BACKENDS_FROM(0) {
        if (t.sim) {
            cr_assert_eq(io_fs_lock(t.fs, t.other_fd), ERR_OK);
            io_sim_unlock_files(t.sim, 0);
        }
        cr_assert_eq(io_fs_lock(t.fs, t.fd), ERR_OK);
        cr_assert_eq(io_fs_lock(t.fs, t.other_fd), ERR_EXISTS);
        io_fs_close(t.fs, t.fd);
        t.fd = -1;
        cr_assert_eq(io_fs_lock(t.fs, t.other_fd), ERR_OK);
    }
}

Test(io_direct, a_simulated_read_races_with_a_write) {
    unsigned new_count = 0;
    begin(backends[0]);
    for (char round = 1; round <= 40; round++) {
        blocks[0][0] = round;
        submit(IO_FILE_WRITE, t.fd, 0, 0);
        submit(IO_FILE_READ, t.fd, 1, 0);
        drain();
        new_count += blocks[1][0] == round;
    }
    cr_assert(new_count > 0 && new_count < 40);
    end();
}

Test(io_direct, simulated_faults_hit_only_direct_descriptors) {
    begin(backends[0]);
    struct io_sim_faults *faults = io_sim_faults(t.sim, 0);
    unsigned *rates[] = {&faults->direct_read_fails_one_in, &faults->direct_read_short_one_in,
                         &faults->direct_read_flipped_one_in, &faults->direct_read_misplaced_one_in,
                         &faults->direct_read_zeros_one_in};
    memset(blocks[0], 'x', BLOCK);
    expect(IO_FILE_WRITE, t.fd, ERR_OK, BLOCK);
    for (unsigned i = 0; i < COUNT_OF(rates); i++) {
        size_t got;
        *rates[i] = 1;
        submit(IO_FILE_READ, t.fd, 1, 0);
        drain();
        cr_assert_eq(t.result, i == 0 ? ERR_IO : ERR_OK);
        cr_assert(i < 2 ? t.bytes < BLOCK : memcmp(blocks[0], blocks[1], BLOCK) != 0);
        cr_assert_eq(io_fs_read(t.fs, t.other_fd, blocks[1], BLOCK, 0, &got), ERR_OK);
        cr_assert_arr_eq(blocks[0], blocks[1], BLOCK);
        *rates[i] = 0;
    }
    faults->direct_write_fails_one_in = 1;
    cr_assert_eq(io_fs_write(t.fs, t.fd, bytes_of(blocks[0], BLOCK), 0), ERR_IO);
    cr_assert_eq(io_fs_write(t.fs, t.other_fd, bytes_of(blocks[0], BLOCK), 0), ERR_OK);
    cr_assert_eq(faults->direct_fault_count, 6);
    end();
}

#if BASALT_FAILPOINTS
static void set_failpoint(const char *name, enum failpoint_action action) {
    unsigned point;
    cr_assert(failpoint_find(bytes_cstr(name), &point));
    failpoint_set(point, &(struct failpoint_config){.action = action});
}

Test(io_direct, failpoints_fail_and_hold_operations) {
    set_failpoint("direct_write", FAILPOINT_EROFS);
    FOR_BACKENDS_FROM(1) {
        expect(IO_FILE_WRITE, t.fd, ERR_READONLY, 0);
        set_failpoint("direct_read", FAILPOINT_HANG);
        submit(IO_FILE_READ, t.fd, 0, 0);
        while (io_file_busy_ns(t.io, IO_QUEUE_DIRECT) < 2 * NS_PER_MS)
            cr_assert_eq(io_poll(t.io, -1), 0);
        int64_t age_ns = io_file_busy_ns(t.io, IO_QUEUE_DIRECT);
        set_failpoint("direct_read", FAILPOINT_OFF);
        cr_assert_eq(io_file_busy_ns(t.io, IO_QUEUE_DIRECT), age_ns);
        drain();
        cr_assert_eq(t.bytes, BLOCK);
    }
}
#endif
