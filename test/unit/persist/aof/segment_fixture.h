/* segment_fixture.h: segment files on a simulated disk. */
#pragma once

#include "persist/aof/segment_reader.h"
#include "test/sim/io/io_sim.h"

#include <criterion/criterion.h>
#include <fcntl.h>

struct fixture {
    struct io_sim *sim;
    struct io_fs *fs;
};

static inline struct fixture fixture_new(void) {
    struct fixture fixture = {.sim = io_sim_new(&(struct io_sim_options){.seed = 1})};
    fixture.fs = io_sim_fs(fixture.sim, 0);
    return fixture;
}

static inline void fixture_write(const struct fixture *fixture, const char *path, struct bytes text) {
    int fd;
    cr_assert_eq(io_fs_open(fixture->fs, path, O_RDWR | O_CREAT | O_TRUNC, 0644, &fd), ERR_OK);
    cr_assert_eq(io_fs_write(fixture->fs, fd, text, 0), ERR_OK);
    cr_assert_eq(io_fs_close(fixture->fs, fd), ERR_OK);
}

static inline void fixture_put_header(struct buf *b, uint64_t id, unsigned shard, unsigned shard_count) {
    segment_put_header(
        b, &(struct segment_header){.id = id, .generation = 1, .shard = shard, .shard_count = shard_count});
}
