/* aof_test.c: LSNs, reservations and backpressure of a shard's AOF. */
#include "shards/storage/persistence/aof.h"

#include "core/base/digest/crc64.h"
#include "core/base/rng.h"
#include "core/config/sections/aof.h"
#include "persist/aof/segment_reader.h"
#include "shards/execute/command/effect_reservation.h"
#include "shards/request/gate/gate.h"
#include "shards/storage/persistence/aof_internal.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/snapshot_pipe.h"
#include "test/unit/shards/aof_fixture.h"

/* Runs a command on shard 0 and returns the LSN that its reply waits for. */
static uint64_t lsn_of(struct aof_fixture *fixture, const char *name, const char *key, const char *value) {
    struct bytes argv[3] = {bytes_cstr(name), bytes_cstr(key ? key : ""), bytes_cstr(value ? value : "")};
    int argc = 1 + (key != NULL) + (value != NULL);
    struct buf reply = {0};
    uint64_t lsn;
    struct request r = {.command = command_find(argc, argv), .argv = argv, .argc = argc, .proto = 2};
    cr_assert(execute_request(fixture->server->shards[0], &r, &reply, &lsn));
    cr_assert_neq(reply.ptr[0], '-', "%.*s", (int)reply.len, reply.ptr);
    buf_deinit(&reply);
    return lsn;
}

Test(aof, replies_wait_until_the_write_they_saw_is_durable) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 1));
    fixture_iterate(&fixture);
    uint64_t written = lsn_of(&fixture, "SET", "a", "1");
    cr_assert_gt(written, 0);
    cr_assert_eq(lsn_of(&fixture, "SET", "b", "1"), written, "one frame per iteration");
    cr_assert_eq(lsn_of(&fixture, "GET", "a", NULL), written);
    cr_assert_eq(lsn_of(&fixture, "GET", "never-written", NULL), 0);
    cr_assert_eq(lsn_of(&fixture, "SETNX", "a", "2"), written, "a write that changed nothing has read");
    cr_assert_eq(lsn_of(&fixture, "DBSIZE", NULL, NULL), written);
    cr_assert_eq(lsn_of(&fixture, "PING", NULL, NULL), 0);
    event_loop_run_once(fixture.server->shards[0], false);
    uint64_t later = lsn_of(&fixture, "SET", "b", "2");
    cr_assert_gt(later, written);
    cr_assert_eq(lsn_of(&fixture, "GET", "a", NULL), written);
    cr_assert_eq(lsn_of(&fixture, "GET", "b", NULL), later);
    fixture_iterate(&fixture);
    cr_assert_eq(lsn_of(&fixture, "GET", "a", NULL), 0);
    cr_assert_eq(lsn_of(&fixture, "GET", "b", NULL), 0);
    cr_assert_eq(lsn_of(&fixture, "DBSIZE", NULL, NULL), 0);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

Test(aof, flush_counts_as_a_write_to_every_key) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 1));
    lsn_of(&fixture, "SET", "a", "1");
    fixture_iterate(&fixture);
    /* FLUSHALL would defer its reply for a save. */
    uint64_t flushed = lsn_of(&fixture, "FLUSHDB", NULL, NULL);
    cr_assert_gt(flushed, 0);
    cr_assert_eq(lsn_of(&fixture, "GET", "a", NULL), flushed);
    cr_assert_eq(lsn_of(&fixture, "GET", "never-written", NULL), flushed);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

Test(aof, reads_wait_for_eviction_effects) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 1));
    struct shard *shard = fixture.server->shards[0];
    lsn_of(&fixture, "SET", "a", "1");
    fixture_iterate(&fixture);
    cr_assert_eq(lsn_of(&fixture, "GET", "a", NULL), 0);
    /* An effect not produced by a command. */
    struct exec x = {.engine = &shard->engine};
    struct bytes del[2] = {BYTES_LIT("DEL"), BYTES_LIT("a")};
    effect_put_global(&x, 2, del);
    cr_assert_gt(lsn_of(&fixture, "GET", "a", NULL), 0);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

/* A write that waits for its key makes a reservation. Later frames follow it in the file and are not written before
 * it. */
Test(aof, frames_wait_for_an_earlier_reserved_slot) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 1));
    struct shard *shard = fixture.server->shards[0];
    fixture_iterate(&fixture);
    struct shard_set alone = {{1}};
    struct effect_reservation reservation;
    effect_reservation_reserve_part(shard, &reservation, &(struct request){0}, 256, &alone);
    uint64_t behind = lsn_of(&fixture, "SET", "k", "behind");
    fixture_iterate(&fixture);
    cr_assert_eq(lsn_of(&fixture, "GET", "k", NULL), behind,
                 "it became durable before the earlier reservation was filled");
    effect_reservation_append(
        &reservation,
        BYTES_LIT("*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$6\r\nbefore\r\n"));
    uint64_t filled = effect_reservation_finish(shard, &reservation);
    cr_assert(filled != 0 && filled < behind);
    fixture_iterate(&fixture);
    cr_assert_eq(lsn_of(&fixture, "GET", "k", NULL), 0);
    fixture_kill(&fixture);
    cr_assert(fixture_start(&fixture, 1));
    cr_assert_value(&fixture, 0, "k", "behind");
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

/* Writes twice on shard 0 only and returns the last frame of its segment. */
static struct segment_frame write_on_first(struct aof_fixture *fixture) {
    struct segment_reader reader;
    struct segment_frame last = {0};
    enum err fault;
    for (int i = 0; i < 2; i++) {
        lsn_of(fixture, "SET", "a", "1");
        for (int iterate = 0; iterate < 40; iterate++) {
            event_loop_run_once(fixture->server->shards[0], false);
            io_sim_advance(fixture->sim, 10000000);
        }
    }
    cr_assert_eq(segment_reader_open(&reader, fixture->fs, "appendonlydir/appendonly.aof.1.0-of-2.seg"),
                 ERR_OK);
    while (segment_reader_next(&reader, true, &fault) == SEGMENT_READ_FRAME)
        last = reader.frame;
    segment_reader_close(&reader);
    return last;
}

/* Until then a crash may drop the earlier frames, and recovery must not report them as lost. */
Test(aof, frames_before_always_are_acknowledged_once_all_shards_have_the_marker) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 2));
    config_aof_mut(fixture.config)->appendfsync = APPENDFSYNC_EVERYSEC;
    fixture_iterate(&fixture);
    lsn_of(&fixture, "SET", "a", "1");
    fixture_iterate(&fixture);
    config_aof_mut(fixture.config)->appendfsync = APPENDFSYNC_ALWAYS;
    struct segment_frame frame = write_on_first(&fixture);
    cr_assert(frame.is_always && frame.known == 0, "%d %d", frame.is_always, (int)frame.known);
    fixture_iterate(&fixture);
    frame = write_on_first(&fixture);
    cr_assert(frame.is_always && frame.known > 0);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

/* Runs the first `count` shards for `ms` of simulated time, or until writes must wait. Returns true if they must. */
static bool run_until_full(struct aof_fixture *fixture, unsigned count, int ms) {
    for (; ms > 0; ms -= 10) {
        for (unsigned k = 0; k < count; k++)
            event_loop_run_once(fixture->server->shards[k], false);
        if (gate_is_in_force(fixture->server->shards[0], GATE_BACKPRESSURE))
            return true;
        io_sim_advance(fixture->sim, 10000000);
    }
    return false;
}

Test(aof, a_long_tick_is_not_taken_for_a_stalled_shard) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    fixture.is_everysec = true;
    fixture.more_config = "hz 1";
    cr_assert(fixture_start(&fixture, 3));
    cr_assert_not(run_until_full(&fixture, 3, 2500));
    RUN(&fixture, 0, "SET", "b", "1");
    cr_assert_not(run_until_full(&fixture, 3, 5000), "all shards append their markers");
    RUN(&fixture, 0, "SET", "b", "2");
    cr_assert(run_until_full(&fixture, 2, 4000), "shard 2 appends no marker");
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

/* The shards share the lowest epoch that one of them has computed, which must not hide a shard that stalls later. */
Test(aof, is_full_while_one_shard_appends_no_markers) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    fixture.is_everysec = true;
    cr_assert(fixture_start(&fixture, 3));
    struct shard **shards = fixture.server->shards;
    for (int i = 0; i < 4; i++) {
        RUN(&fixture, 0, "SET", "b", "1");
        fixture_iterate(&fixture);
        cr_assert_not(gate_is_in_force(shards[0], GATE_BACKPRESSURE));
    }
    cr_assert_eq(atomic_load(&fixture.server->aof->common_epoch), atomic_load(&fixture.server->aof->epoch));
    RUN(&fixture, 0, "SET", "b", "2");
    for (int ms = 0; ms < 1200; ms += 10) {
        cr_assert(ms > 700 || !gate_is_in_force(shards[0], GATE_BACKPRESSURE));
        event_loop_run_once(shards[0], false);
        event_loop_run_once(shards[1], false);
        io_sim_advance(fixture.sim, 10000000);
    }
    cr_assert(gate_is_in_force(shards[0], GATE_BACKPRESSURE));
    fixture_iterate(&fixture);
    cr_assert_not(gate_is_in_force(shards[0], GATE_BACKPRESSURE));
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

Test(aof, is_full_while_too_much_waits_for_the_disk) {
    struct aof_fixture fixture;
    struct buf big = {0};
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 2));
    fixture_iterate(&fixture);
    memset(buf_room(&big, (1 << 20) + 1), 'x', 1 << 20);
    buf_commit(&big, 1 << 20);
    big.ptr[1 << 20] = '\0';
    io_sim_faults(fixture.sim, 0)->stall_until_ns = io_sim_now_ns(fixture.sim) + 3600000000000;
    int taken = 0;
    for (; !gate_is_in_force(fixture.server->shards[0], GATE_BACKPRESSURE); taken++) {
        cr_assert_lt(taken, 200);
        RUN(&fixture, 0, "SET", "k", big.ptr);
        for (unsigned k = 0; k < 2; k++)
            event_loop_run_once(fixture.server->shards[k], false);
    }
    cr_assert(taken > 60 && taken < 68, "one of two shards may use all 64 MiB, not %d", taken);
    cr_assert(gate_is_in_force(fixture.server->shards[1], GATE_BACKPRESSURE), "all shards must know");
    io_sim_faults(fixture.sim, 0)->stall_until_ns = 0;
    io_sim_advance(fixture.sim, 3600000000000);
    for (int i = 0; i < 10 && gate_is_in_force(fixture.server->shards[0], GATE_BACKPRESSURE); i++)
        fixture_iterate(&fixture);
    cr_assert_not(gate_is_in_force(fixture.server->shards[0], GATE_BACKPRESSURE));
    buf_deinit(&big);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

/* Returns a server whose last write found the disk full. The disk has room again, but no retry is due yet. */
static void start_after_full_disk(struct aof_fixture *fixture, bool is_everysec) {
    fixture_begin(fixture);
    fixture->is_everysec = is_everysec;
    cr_assert(fixture_start(fixture, 1));
    io_sim_faults(fixture->sim, 0)->capacity_bytes = 1;
    RUN(fixture, 0, "SETRANGE", "k", "0", "v");
    fixture_iterate(fixture);
    cr_assert_eq(gate_aof_fault(fixture->server), ERR_NOSPACE);
    io_sim_faults(fixture->sim, 0)->capacity_bytes = 0;
}

/* As in Redis 8.8, whose rewrite does not depend on the old file. */
Test(aof, a_rewrite_works_as_soon_as_the_disk_has_room) {
    for (int is_everysec = 0; is_everysec < 2; is_everysec++) {
        struct aof_fixture fixture;
        start_after_full_disk(&fixture, is_everysec);
        cr_assert(aof_rewrite_request(fixture.server->shards[0]));
        fixture_iterate(&fixture);
        cr_assert_eq(fixture.server->rewrite->count, 1);
        cr_assert_eq(gate_aof_fault(fixture.server), ERR_OK);
        fixture_kill(&fixture);
        cr_assert(fixture_start(&fixture, 1));
        cr_assert_value(&fixture, 0, "k", "v");
        fixture_kill(&fixture);
        fixture_end(&fixture);
    }
}

static void ignore_end([[maybe_unused]] struct shard *shard, [[maybe_unused]] struct snapshot *snapshot) {
}

Test(snapshot_pipe, yields_one_valid_file_under_any_schedule) {
    enum { SHARDS = 3, STEPS_MAX = 100000, LARGE_BYTES = 1500000 };
    static const char *const keys[] = {"a", "b", "c", "d", "e"};
    struct aof_fixture fixture;
    struct rng rng;
    rng_init(&rng, 1);
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, SHARDS));
    struct shard **shards = fixture.server->shards;
    for (size_t i = 0; i < COUNT_OF(keys); i++)
        RUN(&fixture, 0, "SETRANGE", keys[i], "1499999", "x");
    for (int round = 0; round < 8; round++) {
        struct snapshot_pipe pipe = {
            .snapshot = {.server = fixture.server, .has_checksum = true, .on_end = ignore_end}};
        struct buf file = {0};
        snapshot_pipe_begin(shards[0], &pipe, RDB_VERSION_COMMON);
        for (int step = 0; step < STEPS_MAX && !pipe.is_complete; step++) {
            event_loop_run_once(shards[rng_below(&rng, SHARDS)], false);
            io_sim_advance(fixture.sim, 100000);
            if (rng_below(&rng, 4) == 0)
                (void)snapshot_pipe_read(shards[0], &pipe, &file);
        }
        cr_assert(pipe.is_complete);
        cr_assert_eq(file.len / LARGE_BYTES, COUNT_OF(keys));
        cr_assert_eq(crc64_feed(0, file.ptr, file.len - sizeof(uint64_t)), pipe.snapshot.frame.crc);
        snapshot_frame_deinit(&pipe.snapshot.frame);
        buf_deinit(&file);
    }
    fixture_kill(&fixture);
    fixture_end(&fixture);
}
