/* Two writers, one file: values of all types and some that are larger than any block, in steps and at once, read
 * back. */
#include "persist/rdb/snapshot_frame.h"
#include "persist/rdb/snapshot_writer.h"

#include "core/base/mem.h"
#include "core/rdb/rdb_file_reader.h"
#include "test/unit/core/rdb/rdb_samples.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

enum { ENTRIES = 1500, LARGE_EVERY = 250 };

struct rig {
    struct rng rng;
    struct io *io;
    struct io_fs *fs;
    int fd;
    uint64_t end;
    struct snapshot_frame frame;
    struct snapshot_writer writers[2];
    struct entry *entries[ENTRIES];
    bool is_saved[ENTRIES];
};

static uint64_t reserve(void *ctx, uint64_t bytes) {
    struct rig *rig = ctx;
    uint64_t at = rig->end;
    rig->end += bytes;
    return at;
}

static void on_written(void *ctx) {
    (void)ctx;
}

/* Longer than what is written as one record. */
static struct entry *make_large(struct rng *rng) {
    struct entry *e = hash_new_entry(SAMPLE_KEY);
    char field[32], value[48];
    for (int i = 0; i < 60000; i++) {
        size_t field_len = (size_t)snprintf(field, sizeof field, "field%d", i);
        size_t value_len = (size_t)snprintf(value, sizeof value, "value %lu", (unsigned long)rng_next(rng));
        enum hash_result put = hash_put(e, &sample_rules.hash, bytes_of(field, field_len),
                                        bytes_of(value, value_len), HASH_NO_EXPIRE);
        cr_assert_neq(put, HASH_NO_MEMORY);
    }
    return e;
}

static void turn(struct rig *rig) {
    for (int i = 0; i < 2; i++)
        snapshot_writer_submit(&rig->writers[i], rig->io, rig->fd);
    io_poll(rig->io, 0);
    io_dispatch(rig->io);
}

static void save(struct rig *rig, size_t i) {
    if (rig->is_saved[i])
        return;
    snapshot_writer_save(&rig->writers[i % 2], (int)(i % 3), rig->entries[i]);
    rig->is_saved[i] = true;
}

/* Takes the steps of one entry while others come at once, perhaps the same one. */
static void walk(struct rig *rig, size_t i) {
    struct snapshot_writer *w = &rig->writers[i % 2];
    struct snapshot_stream *stream = rng_below(&rig->rng, 4) ? &w->walk : &w->apart;
    snapshot_writer_begin(stream, w, (int)(i % 3), rig->entries[i]);
    while (!rig->is_saved[i] && !snapshot_writer_step(stream, w)) {
        if (rng_below(&rig->rng, 5) == 0)
            save(rig, rng_below(&rig->rng, ENTRIES));
        if (rng_below(&rig->rng, 20) == 0)
            turn(rig);
    }
    rig->is_saved[i] = true;
}

static enum err read_file(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    const struct rig *rig = ctx;
    return io_fs_read(rig->fs, rig->fd, to, len, offset, read_out);
}

static void check_entry(struct rig *rig, struct rdb_file_reader *f) {
    enum rdb_loaded result;
    int64_t id;
    cr_assert(num_parse_int(f->key.bytes, &id) && id >= 0 && id < ENTRIES);
    struct entry *e = rdb_file_load(f, &sample_rules, &result);
    cr_assert_not_null(e, "%s", f->why);
    cr_assert_not_null(rig->entries[id], "entry %ld is there twice", id);
    struct digest found = sample_digest(e), wanted = sample_digest(rig->entries[id]);
    cr_expect(memcmp(&found, &wanted, sizeof found) == 0, "entry %ld differs", id);
    cr_expect_eq(f->db, (uint64_t)id % 3);
    entry_free(rig->entries[id]);
    entry_free(e);
    rig->entries[id] = NULL;
}

static void check_file(struct rig *rig) {
    struct rdb_file_reader f;
    size_t count = 0;
    rdb_file_open(&f, (struct rdb_source){read_file, rig});
    for (enum rdb_item item; (item = rdb_file_next(&f)) != RDB_ITEM_END;) {
        cr_assert_neq(item, RDB_ITEM_BAD, "%s", f.why);
        if (item == RDB_ITEM_ENTRY) {
            check_entry(rig, &f);
            count++;
        }
    }
    cr_expect_eq(count, ENTRIES);
    cr_expect(f.checksum_stored != 0 && f.checksum_stored == f.checksum_computed);
    cr_expect_eq(f.checksum_stored, rig->frame.crc);
    rdb_file_close(&f);
}

Test(snapshot_writer, writers_share_a_file) {
    static struct rig rig;
    char path[] = "/tmp/basalt-snapshot-XXXXXX";
    rng_init(&rig.rng, 3);
    rig.fs = io_fs_real();
    rig.fd = mkstemp(path);
    cr_assert_geq(rig.fd, 0);
    cr_assert_eq(io_open(&(struct io_options){.backend = IO_EPOLL}, &rig.io), ERR_OK);
    snapshot_frame_init(&rig.frame, &(struct rdb_file_info){.redis_version = "7.0.15"}, true);
    rig.end = rig.frame.end;
    for (int i = 0; i < 2; i++)
        snapshot_writer_init(&rig.writers[i], &(struct snapshot_writer_options){.reserve = reserve,
                                                                                .on_written = on_written,
                                                                                .ctx = &rig,
                                                                                .is_compressing = i == 0,
                                                                                .is_summing = true});
    for (size_t i = 0; i < ENTRIES; i++) {
        char key[16];
        struct entry *e =
            i % LARGE_EVERY ? samples[i % COUNT_OF(samples)].make(&rig.rng) : make_large(&rig.rng);
        rig.entries[i] = entry_rekey(e, bytes_of(key, (size_t)snprintf(key, sizeof key, "%zu", i)));
    }
    for (size_t i = 0; i < ENTRIES; i++)
        if (!rig.is_saved[i])
            walk(&rig, i);
    for (int i = 0; i < 2; i++) {
        struct snapshot_writer *w = &rig.writers[i];
        snapshot_writer_finish(w);
        while (!snapshot_writer_is_idle(w))
            turn(&rig);
        cr_expect_eq(w->fault, ERR_OK);
        cr_expect_eq(snapshot_writer_memory(w), 0);
        rig.frame.sum ^= w->sum;
        rig.frame.version = w->version > rig.frame.version ? w->version : rig.frame.version;
        snapshot_writer_deinit(w);
    }
    rig.frame.end = rig.end;
    cr_assert_eq(snapshot_frame_write(&rig.frame, rig.fs, rig.fd), ERR_OK);
    check_file(&rig);
    snapshot_frame_deinit(&rig.frame);
    io_close(rig.io);
    io_fs_close(rig.fs, rig.fd);
    unlink(path);
}

static struct entry *make_text(struct rng *rng, bool is_random) {
    char text[500];
    for (size_t i = 0; i < sizeof text; i++)
        text[i] = (char)(is_random ? rng_next(rng) : 'a');
    return entry_new_str(SAMPLE_KEY, bytes_of(text, sizeof text), ENTRY_NO_EXPIRE);
}

static size_t bytes_written(struct snapshot_writer *w, struct rng *rng, bool is_random) {
    size_t before = snapshot_writer_memory(w);
    for (int i = 0; i < 400; i++) {
        struct entry *e = make_text(rng, is_random);
        snapshot_writer_begin(&w->walk, w, 0, e);
        while (!snapshot_writer_step(&w->walk, w)) {
        }
        entry_free(e);
    }
    return snapshot_writer_memory(w) - before;
}

/* Packing is given up on data that does not get smaller, and taken up again. */
Test(snapshot_writer, packs_again_after_data_that_does_not_get_smaller) {
    struct snapshot_writer w;
    struct rng rng;
    rng_init(&rng, 4);
    snapshot_writer_init(&w, &(struct snapshot_writer_options){.is_compressing = true});
    cr_expect_gt(bytes_written(&w, &rng, true), 400 * 500);
    cr_expect_lt(bytes_written(&w, &rng, false), 400 * 100);
    snapshot_writer_drop(&w);
    snapshot_writer_deinit(&w);
}
