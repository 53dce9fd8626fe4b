/* tier_file_stress.c: threads take, pin and release the few regions of a small flash file.
 *
 * The taker of a region writes a plain variable, and those who pin it read that. So TSan reports a race if a region is
 * handed out while it is in use. */
#include "core/base/rng.h"
#include "shards/storage/flash/tier_file.h"
#include "test/sim/io/io_sim.h"
#include "test/stress/stress.h"

enum { THREADS = 4, ROUNDS = STRESS_IS_TSAN ? 10000 : 100000, HELD = 5, REGIONS_MAX = 16, RECORD_BYTES = 64 };

struct tier_run {
    struct tier_file *file;
    uint32_t contents[REGIONS_MAX]; /* the generation that wrote each region */
    atomic_uint started, pins, mismatches;
};

static void verify(struct tier_run *run, const struct tier_region *region) {
    if (run->contents[region - run->file->regions] != atomic_load(&region->generation))
        atomic_fetch_add(&run->mismatches, 1);
}

/* Returns a region with one live record and no pin, or NULL. */
static struct tier_region *fill(struct tier_run *run, bool may_use_reserve) {
    struct tier_region *region = tier_file_take(run->file, may_use_reserve);
    if (region == NULL)
        return NULL;
    run->contents[region - run->file->regions] = atomic_load(&region->generation);
    if (tier_file_put_spare(run->file, region) && (region = tier_file_take_spare(run->file)) == NULL)
        return NULL; /* another thread continues in it */
    verify(run, region);
    tier_file_retain(region, RECORD_BYTES);
    atomic_store(&region->workers, 0);
    tier_file_release(run->file, region, TIER_PIN);
    return region;
}

static void visit(struct tier_run *run, struct tier_region *region) {
    if (!tier_file_try_pin(region))
        return;
    if (atomic_load(&region->workers) == 0) {
        if (atomic_fetch_add_explicit(&run->pins, 1, memory_order_relaxed) % 1024 == 0)
            stress_pause();
        verify(run, region);
    }
    tier_file_release(run->file, region, TIER_PIN);
}

static void *work(void *ctx) {
    struct tier_run *run = ctx;
    struct tier_region *held[HELD] = {0};
    struct rng rng;
    rng_init(&rng, atomic_fetch_add(&run->started, 1));
    while (atomic_load(&run->started) < THREADS)
        stress_pause();
    for (unsigned i = 0; i < ROUNDS + HELD; i++) {
        struct tier_region **slot = &held[i % HELD];
        if (*slot != NULL) {
            verify(run, *slot);
            tier_file_release(run->file, *slot, RECORD_BYTES);
        }
        *slot = i < ROUNDS ? fill(run, rng_below(&rng, 2)) : NULL;
        visit(run, &run->file->regions[rng_below(&rng, run->file->region_count)]);
    }
    return NULL;
}

int main(void) {
    char why[512];
    struct io_sim *sim = io_sim_new(&(struct io_sim_options){0});
    struct tier_file_options options = {
        .fs = io_sim_fs(sim, 0), .dir = ".", .bytes = 1 << 20, .shard_count = 1, .db_count = 1};
    struct tier_run run = {.file = tier_file_open(&options, why, sizeof why)};
    struct stress_threads threads = {0};
    struct stress_tally tally = {0};
    must(run.file->region_count <= REGIONS_MAX);
    for (int i = 0; i < THREADS; i++)
        stress_start(&threads, work, &run);
    stress_join(&threads);
    bool is_free = run.file->free_count == run.file->region_count;
    for (uint32_t i = 0; i < run.file->region_count; i++)
        is_free &= run.file->regions[i].use == 0;
    stress_expect(&tally, "a region in use keeps its contents", run.pins != 0 && run.mismatches == 0, true);
    stress_expect(&tally, "all regions end up free", is_free, true);
    tier_file_close(run.file);
    io_sim_free(sim);
    return stress_end(&tally);
}
