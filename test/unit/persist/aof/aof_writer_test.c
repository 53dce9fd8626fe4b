/* aof_writer_test.c: frames reported durable are durable, on real files and on a failing simulated disk. */
#include "persist/aof/aof_writer.h"

#include "core/base/mem.h"
#include "core/base/rng.h"
#include "persist/aof/segment_scan.h"
#include "test/unit/persist/aof/segment_fixture.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

struct writer_fixture {
    struct aof_writer writer;
    struct io_sim *sim; /* NULL: real files */
    struct io_fs *fs;
    struct io *io;
    uint64_t reported;
    unsigned faults;
    unsigned heals;
    int64_t step_ns; /* simulated time per event loop iteration */
};

static void on_progress(struct aof_writer *w) {
    struct writer_fixture *fixture = CONTAINER_OF(w, struct writer_fixture, writer);
    cr_assert_geq(w->durable, fixture->reported);
    fixture->reported = w->durable;
}

static void on_fault(struct aof_writer *w) {
    struct writer_fixture *fixture = CONTAINER_OF(w, struct writer_fixture, writer);
    if (w->fault == ERR_OK)
        fixture->heals++;
    else
        fixture->faults++;
}

static void on_latency(struct aof_writer *w, enum io_file_kind kind, int64_t ns) {
    (void)w;
    (void)kind;
    cr_assert_geq(ns, 0);
}

static const struct aof_writer_ops ops = {on_progress, on_fault, on_latency, NULL};

static void fixture_init(struct writer_fixture *fixture, const char *path) {
    struct buf head = {0};
    int fd;
    fixture_put_header(&head, 7, 0, 1);
    cr_assert_eq(io_fs_open(fixture->fs, path, O_RDWR | O_CREAT | O_TRUNC, 0644, &fd), ERR_OK);
    cr_assert_eq(io_fs_write(fixture->fs, fd, buf_bytes(&head), 0), ERR_OK);
    cr_assert_eq(io_fs_fsync(fixture->fs, fd), ERR_OK);
    aof_writer_open(
        &fixture->writer,
        &(struct aof_writer_options){
            .ops = &ops, .io = fixture->io, .fs = fixture->fs, .fd = fd, .id = 7, .offset = head.len});
    buf_deinit(&head);
}

static struct writer_fixture *fixture_new_sim(uint64_t seed) {
    static struct writer_fixture fixture; /* stays at its address: the writer is embedded */
    fixture = (struct writer_fixture){.sim = io_sim_new(&(struct io_sim_options){.seed = seed}),
                                      .step_ns = 5000000};
    fixture.fs = io_sim_fs(fixture.sim, 0);
    cr_assert_eq(io_open(&(struct io_options){.backend = io_sim_backend(fixture.sim)}, &fixture.io), ERR_OK);
    fixture_init(&fixture, "s");
    cr_assert_eq(io_fs_sync_dir(fixture.fs, "."), ERR_OK);
    return &fixture;
}

static void fixture_append(struct writer_fixture *fixture, enum aof_sync sync) {
    struct segment_frame f = {.kind = SEGMENT_EFFECTS, .is_always = sync == AOF_SYNC_ALWAYS};
    aof_writer_append(&fixture->writer, &f, BYTES_LIT("*1\r\n$4\r\nPING\r\n"));
}

static void fixture_iterate(struct writer_fixture *fixture, enum aof_sync sync) {
    aof_writer_flush(&fixture->writer, sync);
    if (fixture->sim)
        io_sim_advance(fixture->sim, fixture->step_ns);
    io_poll(fixture->io, fixture->sim ? 0 : 5000000);
    io_dispatch(fixture->io);
}

/* Number of the last frame that the file has now. */
static uint64_t fixture_last_seq(struct writer_fixture *fixture, const char *path,
                                 struct segment_scan *scan) {
    struct segment_reader r;
    char why[512];
    cr_assert_eq(segment_reader_open(&r, fixture->fs, path), ERR_OK);
    cr_assert_eq(segment_scan(&r, scan, why, sizeof why), ERR_OK, "%s", why);
    segment_reader_close(&r);
    uint64_t seq = scan->seq;
    segment_scan_deinit(scan);
    return seq;
}

Test(aof_writer, on_real_files_every_frame_becomes_durable) {
    static const struct io_backend *const backends[] = {IO_URING, IO_EPOLL};
    static const enum aof_sync syncs[] = {AOF_SYNC_ALWAYS, AOF_SYNC_EVERYSEC};
    for (size_t b = 0; b < COUNT_OF(backends) * COUNT_OF(syncs); b++) {
        static struct writer_fixture fixture;
        char path[] = "/tmp/basalt-writer-XXXXXX";
        struct segment_scan scan;
        enum aof_sync sync = syncs[b / 2];
        int fd = mkstemp(path);
        cr_assert_geq(fd, 0);
        close(fd);
        fixture = (struct writer_fixture){.fs = io_fs_real()};
        cr_assert_eq(io_open(&(struct io_options){.backend = backends[b % 2]}, &fixture.io), ERR_OK);
        fixture_init(&fixture, path);
        for (int i = 0; i < 200; i++) {
            for (int n = 0; n < 5; n++)
                fixture_append(&fixture, sync);
            fixture_iterate(&fixture, sync);
        }
        for (int i = 0; fixture.reported < 1000; i++) {
            cr_assert_lt(i, 1000);
            fixture_iterate(&fixture, sync);
        }
        while (!aof_writer_is_idle(&fixture.writer))
            fixture_iterate(&fixture, sync);
        cr_assert_eq(fixture_last_seq(&fixture, path, &scan), 1000);
        cr_assert_eq(fixture.faults, 0);
        uint64_t end = fixture.writer.offset;
        struct stat file;
        cr_assert(stat(path, &file) == 0 && ((uint64_t)file.st_size > end) == (sync == AOF_SYNC_ALWAYS));
        aof_writer_close(&fixture.writer);
        cr_assert(stat(path, &file) == 0 && (uint64_t)file.st_size == end, "preallocated space is released");
        io_close(fixture.io);
        unlink(path);
    }
}

Test(aof_writer, frames_reported_durable_survive_power_loss, .timeout = 120) {
    for (uint64_t seed = 1; seed <= 400; seed++) {
        struct writer_fixture *fixture = fixture_new_sim(seed);
        struct segment_scan scan;
        struct rng rng;
        rng_init(&rng, seed);
        enum aof_sync sync = (enum aof_sync)rng_below(&rng, 3);
        for (uint64_t steps = rng_below(&rng, 400); steps > 0; steps--) {
            for (uint64_t n = rng_below(&rng, 4); n > 0; n--)
                fixture_append(fixture, sync);
            fixture_iterate(fixture, sync);
        }
        uint64_t reported = fixture->reported, appended = fixture->writer.appended;
        io_sim_power_cut(fixture->sim, 0);
        io_sim_kill(fixture->io, true);
        uint64_t kept = fixture_last_seq(fixture, "s", &scan);
        cr_assert(kept >= reported && kept <= appended, "seed %zu: %zu of %zu", (size_t)seed, (size_t)kept,
                  (size_t)reported);
        buf_deinit(&fixture->writer.fill);
        buf_deinit(&fixture->writer.flight);
        if (fixture->writer.is_growing)
            mem_free((void *)(uintptr_t)fixture->writer.grow.data.ptr);
        io_sim_free(fixture->sim);
    }
}

Test(aof_writer, enospc_truncates_to_complete_frames_and_recovers) {
    struct writer_fixture *fixture = fixture_new_sim(1);
    struct segment_scan scan;
    io_sim_faults(fixture->sim, 0)->capacity_bytes = 5000;
    for (int i = 0; i < 500; i++) {
        fixture_append(fixture, AOF_SYNC_ALWAYS);
        fixture_iterate(fixture, AOF_SYNC_ALWAYS);
    }
    cr_assert(fixture->faults > 0 && fixture->writer.fault == ERR_NOSPACE && !fixture->writer.is_poisoned);
    uint64_t size;
    cr_assert_eq(io_fs_size(fixture->fs, fixture->writer.fd, &size), ERR_OK);
    cr_assert_eq(size, fixture->writer.offset, "data follows the last complete frame");
    cr_assert_eq(fixture_last_seq(fixture, "s", &scan), fixture->writer.written);
    cr_assert_eq(fixture->reported, fixture->writer.written);
    io_sim_faults(fixture->sim, 0)->capacity_bytes = 0;
    for (int i = 0; i < 500 && fixture->reported < 500; i++)
        fixture_iterate(fixture, AOF_SYNC_ALWAYS);
    cr_assert_eq(fixture->reported, 500);
    cr_assert_eq(fixture->heals, 1);
    cr_assert_eq(fixture_last_seq(fixture, "s", &scan), 500);
    aof_writer_close(&fixture->writer);
    io_close(fixture->io);
    io_sim_free(fixture->sim);
}

Test(aof_writer, a_failed_write_is_repeated) {
    struct writer_fixture *fixture = fixture_new_sim(1);
    struct segment_scan scan;
    io_sim_faults(fixture->sim, 0)->fail_writes = 3;
    fixture_append(fixture, AOF_SYNC_EVERYSEC);
    for (int i = 0; i < 2000 && fixture->reported < 1; i++)
        fixture_iterate(fixture, AOF_SYNC_EVERYSEC);
    cr_assert_eq(fixture->reported, 1);
    cr_assert(fixture->faults == 3 && fixture->heals == 1);
    cr_assert_eq(fixture_last_seq(fixture, "s", &scan), 1);
    aof_writer_close(&fixture->writer);
    io_close(fixture->io);
    io_sim_free(fixture->sim);
}

/* The kernel reports a failed fsync once. A retry would succeed without the data. */
Test(aof_writer, nothing_is_written_or_reported_durable_after_a_failed_fsync) {
    static const enum aof_sync syncs[] = {AOF_SYNC_ALWAYS, AOF_SYNC_EVERYSEC};
    for (size_t s = 0; s < COUNT_OF(syncs); s++) {
        struct writer_fixture *fixture = fixture_new_sim(s + 1);
        io_sim_faults(fixture->sim, 0)->fail_fsyncs = 1;
        for (int i = 0; i < 1000; i++) {
            fixture_append(fixture, syncs[s]);
            fixture_iterate(fixture, syncs[s]);
        }
        cr_assert(fixture->writer.is_poisoned && fixture->faults == 1 && fixture->heals == 0);
        cr_assert_eq(fixture->reported, 0);
        cr_assert(aof_writer_is_idle(&fixture->writer));
        aof_writer_close(&fixture->writer);
        io_close(fixture->io);
        io_sim_free(fixture->sim);
    }
}

Test(aof_writer, under_everysec_writes_go_on_while_an_fsync_is_slow) {
    struct writer_fixture *fixture = fixture_new_sim(1);
    bool has_overtaken = false;
    fixture->step_ns = 100000;
    for (int i = 0; i < 50000 && !has_overtaken; i++) {
        fixture_append(fixture, AOF_SYNC_EVERYSEC);
        fixture_iterate(fixture, AOF_SYNC_EVERYSEC);
        has_overtaken = fixture->writer.is_syncing && fixture->writer.written > fixture->writer.syncing;
    }
    cr_assert(has_overtaken, "no write was completed beside an fsync");
    while (!aof_writer_is_idle(&fixture->writer))
        fixture_iterate(fixture, AOF_SYNC_NO);
    aof_writer_close(&fixture->writer);
    io_close(fixture->io);
    io_sim_free(fixture->sim);
}
