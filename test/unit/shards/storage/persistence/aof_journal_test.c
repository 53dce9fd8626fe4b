/* aof_journal_test.c: the commit journal on a simulated disk: shared flushes, refusals, and what recovery reads. */
#include "shards/storage/persistence/aof_journal.h"

#include "persist/aof/journal_file.h"
#include "shards/storage/persistence/aof_state.h"
#include "test/unit/shards/aof_fixture.h"

#include <fcntl.h>

enum { SHARDS = 3, FRAME_BYTES = 100 };

/* A journal beside the server's own. Frame n of each segment is FRAME_BYTES bytes of value n. */
struct journal_fixture {
    struct aof_fixture aof;
    struct manifest manifest;
    struct manifest_location location;
    struct aof_journal *journal;
    struct aof_journal_queue *queues[SHARDS];
};

static void journal_begin(struct journal_fixture *f) {
    *f = (struct journal_fixture){0};
    fixture_begin(&f->aof);
    cr_assert(fixture_start(&f->aof, SHARDS));
    f->location = (struct manifest_location){f->aof.fs, ".", "other"};
    manifest_add(&f->manifest, f->aof.server->placement, (uint64_t[]){1, 2, 3});
    cr_assert_eq(aof_journal_open(f->aof.server, &f->location, f->manifest.generations, &f->journal), ERR_OK);
    cr_assert_eq(journal_file_list(&f->location, &f->manifest, aof_journal_bytes(f->aof.server)), ERR_OK);
    aof_journal_enable(f->journal, f->manifest.generations->journal.id);
    for (unsigned k = 0; k < SHARDS; k++)
        f->queues[k] = aof_journal_queue(f->journal, k);
}

static void journal_end(struct journal_fixture *f) {
    for (unsigned k = 0; k < SHARDS; k++)
        aof_journal_close(f->queues[k], 0);
    manifest_deinit(&f->manifest);
    fixture_kill(&f->aof);
    fixture_end(&f->aof);
}

static void add(struct journal_fixture *f, unsigned k, uint64_t seq) {
    char frame[FRAME_BYTES];
    memset(frame, (int)seq, sizeof frame);
    aof_journal_add(f->queues[k],
                    &(struct aof_journal_write){bytes_of(frame, sizeof frame), seq * FRAME_BYTES, seq, 1});
}

/* Adds a frame and returns whether it gets committed. */
static bool commits(struct journal_fixture *f, unsigned k, uint64_t seq, uint64_t synced) {
    (void)aof_journal_poll(f->queues[k], synced);
    add(f, k, seq);
    while (!aof_journal_is_idle(f->queues[k])) {
        io_sim_advance(f->aof.sim, 1000000);
        for (unsigned i = 0; i < SHARDS; i++)
            io_poll(f->aof.server->shards[i]->io, 0);
    }
    struct aof_journal_progress progress = aof_journal_poll(f->queues[k], synced);
    cr_assert_neq(progress.committed == seq, progress.must_sync == seq);
    return progress.committed == seq;
}

/* Adds the first frame of segment k while the disk has room for only `bytes` of the journal. The simulated disk has no
 * sparse files, so the file is that short meanwhile. */
static void refuse_on_full_disk(struct journal_fixture *f, unsigned k, uint64_t bytes) {
    int fd = aof_journal_fd(f->journal);
    cr_assert_eq(io_fs_truncate(f->aof.fs, fd, bytes), ERR_OK);
    io_sim_faults(f->aof.sim, 0)->capacity_bytes = 1;
    cr_assert_not(commits(f, k, 1, 0));
    io_sim_faults(f->aof.sim, 0)->capacity_bytes = 0;
    cr_assert_eq(io_fs_truncate(f->aof.fs, fd, aof_journal_bytes(f->aof.server)), ERR_OK);
}

/* Asserts that recovery finds `count` frames of segment k, beginning with frame `first`. */
static void assert_patch(struct journal_fixture *f, unsigned k, uint64_t first, size_t count) {
    struct segment_patch *patches;
    char why[512];
    cr_assert_eq(journal_file_read(&f->location, f->manifest.generations, &patches, why, sizeof why), ERR_OK,
                 "%s", why);
    cr_assert_eq(patches[k].offset, first * FRAME_BYTES);
    cr_assert_eq(patches[k].frames.len, count * FRAME_BYTES);
    for (size_t i = 0; i < patches[k].frames.len; i++)
        cr_assert_eq(patches[k].frames.ptr[i], (char)(first + i / FRAME_BYTES));
    journal_file_free_patches(patches, SHARDS);
}

Test(aof_journal, one_fsync_commits_all_shards) {
    struct journal_fixture f;
    journal_begin(&f);
    io_sim_faults(f.aof.sim, 0)->lie_fsyncs = 10; /* counts them */
    add(&f, 0, 1);
    add(&f, 1, 1);
    cr_assert(commits(&f, 2, 1, 0));
    cr_assert_eq(io_sim_faults(f.aof.sim, 0)->lie_fsyncs, 9);
    for (unsigned k = 0; k < SHARDS; k++) {
        cr_assert_eq(aof_journal_poll(f.queues[k], 0).committed, 1);
        assert_patch(&f, k, 1, 1);
    }
    journal_end(&f);
}

Test(aof_journal, a_patch_begins_after_the_last_gap) {
    struct journal_fixture f;
    journal_begin(&f);
    cr_assert(commits(&f, 0, 1, 0));
    add(&f, 0, 2);
    cr_assert(commits(&f, 0, 4, 3));
    cr_assert(commits(&f, 0, 5, 3));
    assert_patch(&f, 0, 4, 2);
    journal_end(&f);
}

Test(aof_journal, a_full_journal_refuses_frames_until_all_shards_have_synced) {
    struct journal_fixture f;
    journal_begin(&f);
    cr_assert(commits(&f, 1, 1, 0));
    uint64_t seq = 1;
    while (commits(&f, 0, seq, 0))
        seq++;
    cr_assert_not(commits(&f, 0, seq + 1, seq));
    assert_patch(&f, 1, 1, 1);
    cr_assert_eq(aof_journal_poll(f.queues[1], 1).must_sync, 1);
    cr_assert(commits(&f, 0, seq + 2, seq + 1));
    assert_patch(&f, 0, seq + 2, 1);
    assert_patch(&f, 1, 0, 0);
    journal_end(&f);
}

Test(aof_journal, frames_after_refused_ones_are_refused_until_those_are_synced) {
    struct journal_fixture f;
    journal_begin(&f);
    refuse_on_full_disk(&f, 0, JOURNAL_FILE_HEADER_BYTES);
    cr_assert_not(commits(&f, 0, 2, 0));
    cr_assert(commits(&f, 0, 3, 2));
    journal_end(&f);
}

Test(aof_journal, is_not_used_after_a_failed_fsync) {
    struct journal_fixture f;
    journal_begin(&f);
    io_sim_faults(f.aof.sim, 0)->fail_fsyncs = 1;
    cr_assert_not(commits(&f, 0, 1, 0));
    cr_assert_not(aof_journal_has_room(f.queues[1], 1));
    cr_assert_not(commits(&f, 0, 2, 1));
    journal_end(&f);
}

Test(aof_journal, closing_keeps_the_frames_that_no_segment_has_synced) {
    struct journal_fixture f;
    journal_begin(&f);
    cr_assert(commits(&f, 0, 1, 0));
    for (unsigned k = 0; k < SHARDS; k++) {
        aof_journal_close(f.queues[k], 0);
        f.queues[k] = NULL;
    }
    assert_patch(&f, 0, 1, 1);
    cr_assert_eq(f.aof.server->aof->listing.unneeded_id, 0);
    journal_end(&f);
}

Test(aof_journal, reuse_spares_the_last_durable_block) {
    struct journal_fixture f;
    journal_begin(&f);
    cr_assert(commits(&f, 0, 1, 0));
    refuse_on_full_disk(&f, 1, JOURNAL_FILE_HEADER_BYTES + 2 * FRAME_BYTES);
    (void)aof_journal_poll(f.queues[0], 1);
    cr_assert(commits(&f, 1, 2, 1));
    assert_patch(&f, 0, 1, 1);
    journal_end(&f);
}

Test(aof_journal, any_power_cut_leaves_a_valid_journal_if_one_is_listed) {
    for (unsigned round = 0; round < 200; round++) {
        struct io_sim *sim = io_sim_new(&(struct io_sim_options){.seed = round});
        struct manifest_location location = {io_sim_fs(sim, 0), ".", "a"};
        struct manifest m = {0};
        struct segment_patch *patches;
        char why[512];
        int fd;
        manifest_add(&m, placement_of(PLACEMENT_RANGES, 2), (uint64_t[]){1, 2});
        cr_assert_eq(io_fs_open(location.fs, "a.1.journal", O_RDWR | O_CREAT, 0644, &fd), ERR_OK);
        cr_assert_eq(journal_file_list(&location, &m, 4096), ERR_OK);
        for (unsigned attempt = 0; attempt < 2; attempt++) { /* each fails at another step, or not at all */
            struct io_sim_faults *faults = io_sim_faults(sim, 0);
            unsigned fault = attempt == 0 ? round % 4 : round / 4 % 4;
            *faults = (struct io_sim_faults){
                .fail_writes = fault == 1, .fail_fsyncs = fault == 2, .capacity_bytes = fault == 3};
            (void)!journal_file_list(&location, &m, 4096);
            manifest_deinit(&m);
            cr_assert_eq(manifest_read(&location, &m, why, sizeof why), ERR_OK, "%s", why);
        }
        manifest_deinit(&m);
        io_sim_power_cut(sim, 0);
        cr_assert_eq(manifest_read(&location, &m, why, sizeof why), ERR_OK, "%s", why);
        cr_assert_eq(journal_file_read(&location, m.generations, &patches, why, sizeof why), ERR_OK, "%s",
                     why);
        journal_file_free_patches(patches, 2);
        manifest_deinit(&m);
        io_sim_free(sim);
    }
}

Test(aof_journal, damage_does_not_hide_later_blocks) {
    struct journal_fixture f;
    journal_begin(&f);
    int fd = aof_journal_fd(f.journal);
    cr_assert(commits(&f, 0, 1, 0));
    cr_assert(commits(&f, 0, 2, 1));
    cr_assert_eq(io_fs_write(f.aof.fs, fd, BYTES_LIT("damage"), FRAME_BYTES), ERR_OK);
    assert_patch(&f, 0, 2, 1);
    journal_end(&f);
}

Test(aof_journal, reading_skips_a_stale_foreign_malformed_or_damaged_block) {
    static const struct {
        uint64_t number, id_change;
        unsigned shard;
        char damage;
        size_t frames_found;
    } cases[] = {{8, 0, 0, 0, 2}, {2, 0, 0, 0, 1}, {8, 1, 0, 0, 1}, {8, 0, SHARDS, 0, 1}, {8, 0, 0, 1, 1}};
    struct journal_fixture f;
    journal_begin(&f);
    uint64_t id = f.manifest.generations->journal.id;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf file = {0}, first = {0}, second = {0};
        char frame[FRAME_BYTES];
        journal_file_put_record(&first, 0, FRAME_BYTES, bytes_of(memset(frame, 1, FRAME_BYTES), FRAME_BYTES));
        journal_file_put_record(&second, cases[i].shard, 2 * FRAME_BYTES,
                                bytes_of(memset(frame, 2, FRAME_BYTES), FRAME_BYTES));
        journal_file_put_block(&file, id, 7, buf_bytes(&first));
        journal_file_put_block(&file, id + cases[i].id_change, cases[i].number, buf_bytes(&second));
        file.ptr[file.len - 1] ^= cases[i].damage;
        cr_assert_eq(
            io_fs_write(f.aof.fs, aof_journal_fd(f.journal), buf_bytes(&file), JOURNAL_FILE_HEADER_BYTES),
            ERR_OK);
        assert_patch(&f, 0, 1, cases[i].frames_found);
        buf_deinit(&file);
        buf_deinit(&first);
        buf_deinit(&second);
    }
    journal_end(&f);
}
