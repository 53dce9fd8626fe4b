/* HyperLogLogs, sparse and dense, against an array with a byte for each register. */
#include "core/ds/hll.h"

#include "core/base/rng.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

static uint64_t new_seed(struct rng *rng) {
    uint64_t seed = test_seed();
    rng_init(rng, seed);
    return seed;
}

static void expect_registers(const struct buf *hll, const uint8_t *model) {
    static uint8_t registers[HLL_REGISTERS];
    uint64_t count;
    memset(registers, 0, sizeof registers);
    hll_check(buf_bytes(hll));
    cr_assert(hll_merge(registers, buf_bytes(hll)));
    cr_assert(memcmp(registers, model, sizeof registers) == 0);
    cr_assert(hll_count(buf_bytes(hll), &count));
    cr_assert_eq(count, hll_registers_count(model));
}

Test(hll, matches_register_array_model) {
    static uint8_t model[HLL_REGISTERS];
    struct rng rng;
    struct buf hll;
    bool was_dense = false;
    new_seed(&rng);
    buf_init(&hll);
    hll_put_empty(&hll);
    for (int round = 0; round < 6000; round++) {
        /* Adjacent registers force run splits and merges; later values exceed the sparse maximum. */
        unsigned index = (unsigned)(rng_below(&rng, 40) * 409 + rng_below(&rng, 30));
        unsigned value = 1 + (unsigned)rng_below(&rng, round < 4000 ? 4 : 50);
        enum hll_added added = hll_raise(&hll, index, value, 3000);
        cr_assert_eq(added, value > model[index] ? HLL_CHANGED : HLL_SAME);
        if (value > model[index])
            model[index] = (uint8_t)value;
        if (round % 100 == 0)
            expect_registers(&hll, model);
        was_dense |= hll_is_dense(buf_bytes(&hll));
        cr_assert(round >= 4000 || !was_dense);
    }
    cr_assert(was_dense);
    expect_registers(&hll, model);
    buf_deinit(&hll);
}

/* Corrupt runs are either rejected or decode to valid registers. */
Test(hll, corrupt_runs_are_handled_safely) {
    static uint8_t registers[HLL_REGISTERS];
    struct rng rng;
    struct buf hll;
    int refused = 0;
    new_seed(&rng);
    for (int round = 0; round < 2000; round++) {
        buf_init(&hll);
        hll_put_empty(&hll);
        for (int i = 0; i < 20; i++)
            (void)hll_raise(&hll, (unsigned)rng_below(&rng, HLL_REGISTERS), 1 + (unsigned)rng_below(&rng, 5),
                            3000);
        size_t at = HLL_HEADER_BYTES + (size_t)rng_below(&rng, hll.len - HLL_HEADER_BYTES);
        if (rng_below(&rng, 4) == 0)
            hll.len = at;
        else
            hll.ptr[at] = (char)rng_below(&rng, 256);
        uint64_t count;
        bool is_valid = hll_merge(registers, buf_bytes(&hll));
        cr_assert_eq(hll_count(buf_bytes(&hll), &count), is_valid);
        if (hll_raise(&hll, (unsigned)rng_below(&rng, HLL_REGISTERS), 40, 3000) == HLL_CORRUPT)
            cr_assert_not(is_valid);
        refused += !is_valid;
        buf_deinit(&hll);
    }
    cr_assert(refused > 100 && refused < 2000, "%d of 2000", refused);
}

/* Redis 8.8 also rejects this. */
Test(hll, half_an_opcode_after_the_last_register_is_corrupt) {
    static uint8_t registers[HLL_REGISTERS];
    struct buf hll;
    uint64_t count;
    buf_init(&hll);
    hll_put_empty(&hll);
    buf_put_char(&hll, 0x7f);
    cr_assert_not(hll_merge(registers, buf_bytes(&hll)));
    cr_assert_not(hll_count(buf_bytes(&hll), &count));
    cr_assert_not(hll_make_dense(&hll));
    buf_deinit(&hll);
}

Test(hll, setting_all_registers_leaves_the_bytes_of_raising_each) {
    static uint8_t registers[HLL_REGISTERS];
    struct rng rng;
    new_seed(&rng);
    for (int round = 0; round < 300; round++) {
        struct buf each, all;
        size_t sparse_max = 20 + rng_below(&rng, 300);
        buf_init(&each);
        buf_init(&all);
        hll_put_empty(&each);
        memset(registers, 0, sizeof registers);
        for (int i = 0; i < 200; i++) { /* adjacent registers with few values, so that runs merge */
            unsigned index = (unsigned)(rng_below(&rng, 150) + HLL_REGISTERS - 75) % HLL_REGISTERS;
            uint8_t value = (uint8_t)(1 + rng_below(&rng, 1 + (unsigned)round % 3));
            registers[index] = value > registers[index] ? value : registers[index];
            if (i < round % 100)
                (void)hll_raise(&each, index, value, sparse_max);
        }
        buf_put_bytes(&all, buf_bytes(&each));
        for (unsigned i = 0; i < HLL_REGISTERS; i++)
            if (registers[i] != 0)
                (void)hll_raise(&each, i, registers[i], sparse_max);
        hll_drop_cached_count(each.ptr);
        cr_assert(hll_set(&all, registers, sparse_max));
        cr_assert(bytes_equal(buf_bytes(&all), buf_bytes(&each)));
        buf_deinit(&each);
        buf_deinit(&all);
    }
}
