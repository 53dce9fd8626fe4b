/* tier_file_test.c: geometry, the life of a region, and swapped databases. test/stress has a test with threads. */
#include "core/base/rng.h"
#include "core/io/io_fs_ops.h"
#include "shards/storage/flash/tier_file.h"
#include "test/sim/io/io_sim.h"

#include <criterion/criterion.h>

#define MIB (UINT64_C(1) << 20)

enum { DBS = 12 };

static struct io_sim *sim;
static struct io_fs_ops ops;
static char why[512];

static enum err allocate_nothing([[maybe_unused]] struct io_fs *fs, [[maybe_unused]] int fd,
                                 [[maybe_unused]] uint64_t bytes) {
    return ERR_OK;
}

/* The simulated disk is in memory, so it only pretends to reserve space. */
static void set_up(void) {
    sim = io_sim_new(&(struct io_sim_options){0});
    ops = *io_sim_fs(sim, 0)->ops;
    ops.allocate = allocate_nothing;
    io_sim_fs(sim, 0)->ops = &ops;
}

static void tear_down(void) {
    io_sim_free(sim);
}

TestSuite(tier_file, .init = set_up, .fini = tear_down);

static struct tier_file *open_file(uint64_t bytes, unsigned shards) {
    struct tier_file_options options = {
        .fs = io_sim_fs(sim, 0), .dir = ".", .bytes = bytes, .shard_count = shards, .db_count = DBS};
    return tier_file_open(&options, why, sizeof why);
}

Test(tier_file, regions_fit_the_file_and_the_locations) {
    static const unsigned shard_counts[] = {1, 2, 3, 16, SHARDS_MAX};
    for (size_t i = 0; i < COUNT_OF(shard_counts); i++) {
        for (uint64_t bytes = shard_counts[i] * MIB; bytes < MIB * MIB; bytes = bytes * 3 + 1) {
            struct tier_file *file = open_file(bytes, shard_counts[i]);
            uint64_t end = (uint64_t)file->region_count * file->region_bytes;
            cr_assert_leq(TIER_PAGE_BYTES + end, bytes);
            cr_assert_gt(TIER_PAGE_BYTES + end + file->region_bytes, bytes);
            cr_assert_gt((uint64_t)file->capacity_bytes,
                         bytes < 16 * MIB * shard_counts[i] ? bytes / 2 : bytes / 100 * 87);
            cr_assert_lt((uint64_t)file->capacity_bytes,
                         end - (uint64_t)file->reserve_count * file->region_bytes);
            uint64_t offset = end - file->record_bytes_max,
                     location = tier_location(offset, file->record_bytes_max);
            cr_assert_eq(tier_location_offset(location), offset);
            cr_assert_eq(tier_location_bytes(location), file->record_bytes_max);
            cr_assert_eq(tier_file_region_offset(file, tier_file_region(file, offset)),
                         end - file->region_bytes);
            tier_file_close(file);
        }
    }
}

Test(tier_file, common_values_fit_with_many_shards) {
    for (unsigned shards = 1; shards <= 128; shards *= 2) {
        struct tier_file *file = open_file(640 * MIB, shards);
        cr_assert_geq(file->record_bytes_max, 64 << 10);
        tier_file_close(file);
    }
}

Test(tier_file, refuses_impossible_sizes_and_a_second_user) {
    cr_assert_null(open_file(4 * MIB - 1, 4));
    cr_assert_not_null(strstr(why, "4mb"));
    cr_assert_null(open_file(UINT64_MAX, 1));
    struct tier_file *file = open_file(MIB, 1);
    cr_assert_null(open_file(MIB, 1));
    cr_assert_not_null(strstr(why, "another server"));
    tier_file_close(file);
}

Test(tier_file, a_region_is_reused_only_without_pins_and_live_bytes) {
    struct tier_file *file = open_file(MIB, 1);
    for (uint32_t left = file->region_count; left > 0; left--) {
        bool is_reserve = left <= file->reserve_count;
        cr_assert_eq(tier_file_has_free(file, false), !is_reserve);
        cr_assert(!is_reserve || tier_file_take(file, false) == NULL);
        cr_assert_not_null(tier_file_take(file, is_reserve));
    }
    struct tier_region *region = &file->regions[3];
    uint64_t offset = tier_file_region_offset(file, region), seed = tier_file_seed(file, offset);
    cr_assert_neq(tier_file_seed(file, offset + TIER_UNIT_BYTES), seed);
    tier_file_add_holder(region, SHARDS_MAX - 1);
    struct shard_set holders = tier_file_holders(region);
    cr_assert_eq(shard_set_next(&holders, 0), SHARDS_MAX - 1);

    tier_file_retain(region, 64);
    tier_file_release(file, region, TIER_PIN);
    cr_assert_null(tier_file_take(file, true));
    cr_assert(tier_file_try_pin(region));
    tier_file_release(file, region, 64);
    cr_assert_null(tier_file_take(file, true));
    tier_file_release(file, region, TIER_PIN);
    cr_assert(!tier_file_try_pin(region));

    cr_assert(tier_file_take(file, true) == region);
    cr_assert_neq(tier_file_seed(file, offset), seed);
    holders = tier_file_holders(region);
    cr_assert(shard_set_is_empty(&holders));
    tier_file_close(file);
}

/* The databases in the ring of `first`, as bits. */
static unsigned ring_of(const struct tier_file *file, int first) {
    unsigned ring = 0;
    int db = first;
    do {
        cr_assert_eq(ring >> db & 1, 0);
        ring |= 1u << db;
    } while ((db = tier_file_next_db(file, db)) != first);
    return ring;
}

Test(tier_file, a_ring_has_exactly_the_databases_that_swaps_have_connected) {
    struct rng rng;
    rng_init(&rng, 1);
    for (int round = 0; round < 20; round++) {
        struct tier_file *file = open_file(MIB, 1);
        unsigned rings[DBS];
        for (int db = 0; db < DBS; db++)
            rings[db] = 1u << db;
        for (int swap = 0; swap < 2 * DBS; swap++) {
            int a = (int)rng_below(&rng, DBS), b = (int)rng_below(&rng, DBS);
            unsigned joined = rings[a] | rings[b];
            tier_file_note_swap(file, a, b);
            for (int db = 0; db < DBS; db++) {
                rings[db] = joined >> db & 1 ? joined : rings[db];
                cr_assert_eq(ring_of(file, db), rings[db]);
            }
        }
        tier_file_close(file);
    }
}
