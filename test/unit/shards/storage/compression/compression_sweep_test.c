/* compression_sweep_test.c: how often a sweep runs, in simulated time. */
#include "shards/storage/compression/compression_sweep.h"

#include "test/unit/shards/aof_fixture.h"

/* Each sweep visits all keys, so more of them cost CPU time although no value is idle. */
Test(compression_sweep, runs_four_times_in_the_idle_period) {
    enum { IDLE_MS = 64000, STEP_MS = 100 };
    struct aof_fixture fixture;
    char value[1000] = "";
    fixture_begin(&fixture);
    fixture.more_config = "compression-enabled yes\ncompression-min-idle-seconds 64";
    cr_assert(fixture_start(&fixture, 1));
    struct shard *shard = fixture.server->shards[0];
    memset(value, 'v', sizeof value - 1);
    fixture_iterate(&fixture);
    int sweeps = 0;
    for (int ms = 0; ms < 2 * IDLE_MS; ms += STEP_MS) {
        int64_t ended_ms = shard->compressor->sweep.ended_ms;
        if (ms % (IDLE_MS / 8) == 0)
            RUN(&fixture, 0, "SET", "k", value);
        io_sim_advance(fixture.sim, STEP_MS * INT64_C(1000000));
        event_loop_run_once(shard, false);
        sweeps += shard->compressor->sweep.ended_ms != ended_ms;
    }
    cr_assert(sweeps >= 7 && sweeps <= 9, "%d sweeps in two periods", sweeps);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}
