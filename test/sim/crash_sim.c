/* crash_sim.c: runs the workloads across process crashes and power losses, with the AOF enabled.
 *
 * A crash can occur at any yield point, and the restart may change the shard count. After each recovery,
 * each workload compares the data with the replies that clients received. Some runs have disk faults, busy scripts
 * or a replaced directory, or crash again immediately to check that recovery is idempotent.
 *
 * See seeds.h for usage. SIM_WORKLOAD=name runs a single workload. */
#include "test/sim/harness/harness.h"
#include "test/sim/harness/seeds.h"

#include <stdlib.h>
#include <string.h>

extern const struct workload workload_announced;

enum {
    CYCLES_MAX = 5,
    CYCLE_STEPS_MAX = 40000,
    FAILED_FSYNC_EVERY = 8,
    VECTORS_EVERY = 11,
    SEARCH_EVERY = 17,
    ANNOUNCED_EVERY = 13,
    SERIES_EVERY = 7
};

static void add_workloads(struct harness *h) {
    if (h->options.has_slow_scripts) {
        harness_add_workload(h, &workload_busy, 500);
        return;
    }
    if (seeds_tier_of(h->seed) == SEEDS_TIER_FLASH) {
        if (workload_flash_add(h, 500) && h->options.tier == NODE_TIER_SPILL_ALL)
            harness_add_workload(h, &workload_walks, 500);
        return;
    }
    unsigned count = 0;
    while (harness_workloads[count])
        count++;
    const char *only = getenv("SIM_WORKLOAD");
    if (only ? strcmp(workload_announced.name, only) == 0 : h->seed % ANNOUNCED_EVERY == 3) {
        harness_add_workload(h, &workload_announced, 500); /* alone, because it turns keyspace events on */
        return;
    }
    for (unsigned k = 0; only && k < count; k++)
        if (strcmp(harness_workloads[k]->name, only) == 0)
            harness_add_workload(h, harness_workloads[k], 500);
    if (only ? strcmp(workload_vectors.name, only) == 0 : h->seed % VECTORS_EVERY == 0)
        harness_add_workload(h, &workload_vectors, 500);
    if (only ? strcmp(workload_series.name, only) == 0 : h->seed % SERIES_EVERY == 1)
        harness_add_workload(h, &workload_series, 500);
    if (only ? strcmp(workload_search.name, only) == 0 : h->seed % SEARCH_EVERY == 2)
        harness_add_workload(h, &workload_search, 500);
    if (only ? strcmp(workload_members.name, only) == 0 : seeds_has_members(h->seed))
        harness_add_workload(h, &workload_members, 500);
    unsigned wanted = only ? 0 : 1 + (unsigned)rng_below(&h->rng, 4);
    for (unsigned i = 0; i < wanted; i++) {
        const struct workload *workload = harness_workloads[rng_below(&h->rng, count)];
        bool is_duplicate = false;
        for (unsigned k = 0; k < h->workload_count; k++)
            is_duplicate = is_duplicate || h->workloads[k] == workload;
        if (!is_duplicate)
            harness_add_workload(h, workload, 500);
    }
}

/* Injects a random disk fault. */
static void inject_disk_fault(struct harness *h) {
    struct io_sim_faults *faults = io_sim_faults(h->sim, 0);
    switch (rng_below(&h->rng, 4)) {
    case 0: faults->fail_fsyncs = 1; return;
    case 1: faults->fail_writes = 1; return;
    case 2: faults->capacity_bytes = 1 + rng_below(&h->rng, 20000); return;
    default: faults->stall_until_ns = io_sim_now_ns(h->sim) + (int64_t)rng_below(&h->rng, 5000000000); return;
    }
}

static void run_until_crash(struct harness *h) {
    harness_check_traffic(h);
    uint64_t steps = rng_below(&h->rng, CYCLE_STEPS_MAX);
    bool is_faulty = rng_below(&h->rng, 3) == 0;
    uint64_t breaks_at = rng_below(&h->rng, steps + 1);
    h->is_disk_broken = is_faulty;
    uint64_t heals_at = breaks_at + rng_below(&h->rng, steps + 1);
    for (uint64_t i = 0; i < steps && !h->has_failed && !h->sched.has_exited && !harness_is_done(h); i++) {
        if (is_faulty && i == breaks_at)
            inject_disk_fault(h);
        if (is_faulty && i == heals_at)
            io_sim_faults(h->sim, 0)->capacity_bytes = 0;
        harness_step(h);
    }
    *io_sim_faults(h->sim, 0) = (struct io_sim_faults){0};
}

/* Restarts the server, and sometimes crashes and restarts it once more. */
static bool restart(struct harness *h) {
    struct node_options options = h->options;
    if (rng_below(&h->rng, 3) == 0)
        options.shards = 1 + (unsigned)rng_below(&h->rng, 5);
    if (!harness_restart(h, &options))
        return false;
    if (rng_below(&h->rng, 4) != 0) {
        if (h->node.has_cold_values)
            harness_check_node(h, &h->node);
        return true;
    }
    uint64_t before = harness_digest(h);
    int64_t crashed_ns = h->crashed_ns;
    node_kill(&h->node, rng_below(&h->rng, 2));
    if (rng_below(&h->rng, 3) == 0)
        options.shards = 1 + (unsigned)rng_below(&h->rng, 5);
    bool is_up = harness_restart(h, &options);
    h->crashed_ns = crashed_ns;
    if (is_up && harness_digest(h) != before)
        harness_fail(h, "the second recovery differs from the first");
    return is_up;
}

/* An fsync fails, the process ends, the next one continues the same files, and the power fails. Random faults rarely
 * come in this order. */
static void run_failed_fsync(struct harness *h) {
    struct io_sim_faults *faults = io_sim_faults(h->sim, 0);
    uint64_t breaks_at = rng_below(&h->rng, CYCLE_STEPS_MAX / 8);
    h->is_disk_broken = true;
    for (uint64_t i = 0; !h->has_failed && !h->sched.has_exited && !harness_is_done(h); i++) {
        if (i == breaks_at)
            faults->fail_fsyncs = 1;
        else if (i > breaks_at && faults->fail_fsyncs == 0) /* before the server can repair anything */
            break;
        harness_step(h);
    }
    *io_sim_faults(h->sim, 0) = (struct io_sim_faults){0};
    if (h->has_failed)
        return;
    struct node_options options = h->options;
    harness_crash(h, false);
    if (!harness_restart(h, &options))
        return;
    run_until_crash(h);
    if (h->has_failed)
        return;
    harness_crash(h, true);
    restart(h);
}

static bool run_seed(uint64_t seed) {
    static const unsigned step_ns[] = {1000, 20000, 500000};
    struct rng rng;
    struct harness h;
    rng_init(&rng, seed ^ 0x11fe5);
    struct node_options options = {
        .shards = 1 + (unsigned)rng_below(&rng, 5),
        .is_visiting_on = rng_below(&rng, 4) != 0,
        .dir = seeds_fault_of(seed) == SEEDS_FAULT_REPLACED_DIR ? REPLACED_DIR : NULL,
        .has_slow_scripts = seeds_fault_of(seed) == SEEDS_FAULT_BUSY,
        .has_aof = true,
        .appendfsync = rng_below(&rng, 2) ? APPENDFSYNC_ALWAYS : APPENDFSYNC_EVERYSEC,
        .is_ticking_fast = rng_below(&rng, 3) == 0,
    };
    options.has_compression = seeds_has_compression(seed);
    options.tier = harness_choose_tier(seed, &rng);
    must(harness_open(&h, seed, &options));
    h.step_ns_max = step_ns[rng_below(&rng, COUNT_OF(step_ns))];
    add_workloads(&h);
    if (options.dir != NULL)
        replaced_dir_run(&h);
    if (seed % FAILED_FSYNC_EVERY == 0)
        run_failed_fsync(&h);
    unsigned cycles = 2 + (unsigned)rng_below(&rng, CYCLES_MAX - 1);
    for (unsigned generation = 1; generation < cycles && !h.has_failed; generation++) {
        run_until_crash(&h);
        if (h.has_failed)
            break;
        harness_crash(&h, !h.sched.has_exited && rng_below(&rng, 2));
        restart(&h);
    }
    harness_check_traffic(&h);
    if (!h.has_failed)
        harness_crash(&h, true);
    if (h.has_failed)
        return false;
    harness_close(&h);
    return true;
}

int main(int argc, char **argv) {
    return seeds_main(argc, argv,
                      &(struct seeds_options){.one = run_seed, .count = 100, .per_child = 10, .leaks = true});
}
