/* A series against a plain array of samples, and the text of values against strtod. */
#include "core/base/rng.h"
#include "core/types/timeseries/ts_scan.h"
#include "core/types/timeseries/ts_value.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <math.h>
#include <stdlib.h>

enum { SLOTS = 400 };

struct model {
    int64_t times[SLOTS]; /* rising */
    uint64_t values[SLOTS];
    bool is_present[SLOTS];
};

static double double_of(uint64_t bits) {
    return ts_chunk_sample(&(struct ts_coder){.value = bits}).value;
}

static void expect_range(const struct model *m, const struct ts_series *series, int from, int to,
                         bool is_reverse) {
    struct ts_scan scan;
    struct ts_sample sample;
    ts_scan_init(&scan, series, m->times[from], m->times[to], is_reverse);
    for (int n = 0; n <= to - from; n++) {
        int i = is_reverse ? to - n : from + n;
        if (!m->is_present[i])
            continue;
        must(ts_scan_next(&scan, &sample));
        must(sample.time == m->times[i]);
        must(ts_chunk_first_coder(sample).value == m->values[i]);
    }
    must(!ts_scan_next(&scan, &sample));
    ts_scan_deinit(&scan);
}

/* Times and values need codes of every length. */
static void run_model(uint64_t seed) {
    struct rng rng;
    struct model m = {0};
    rng_init(&rng, seed);
    for (int i = 1; i < SLOTS; i++)
        m.times[i] = m.times[i - 1] + 1 +
                     (int64_t)(rng_below(&rng, 3) ? 9 : rng_next(&rng) >> (10 + rng_below(&rng, 54)));
    m.times[SLOTS - 1] = INT64_MAX;
    struct ts_options options = {.chunk_size = seed % 3 ? 48 : 1024, .is_uncompressed = seed % 2};
    struct entry *e = ts_series_new(BYTES_LIT("k"), &options, NULL);
    struct ts_series *series = entry_object(e);
    for (int step = 0; step < 3 * SLOTS; step++) {
        int at =
            rng_below(&rng, 4) ? step / 3 : (int)rng_below(&rng, SLOTS * (uint64_t)step / (3 * SLOTS) + 1);
        int to = at + (int)rng_below(&rng, (uint64_t)(SLOTS - at < 30 ? SLOTS - at : 30));
        if (rng_below(&rng, 20) == 0) {
            uint64_t count = 0;
            for (int i = at; i <= to; m.is_present[i++] = false)
                count += m.is_present[i];
            must(ts_series_delete(series, m.times[at], m.times[to]) == count);
        } else {
            m.values[at] = rng_next(&rng) >> rng_below(&rng, 64) << rng_below(&rng, 64);
            m.is_present[at] = true;
            ts_series_put(series, (struct ts_sample){m.times[at], double_of(m.values[at])});
            if (isnan(double_of(m.values[at])))
                m.values[at] = ts_chunk_first_coder((struct ts_sample){.value = NAN}).value;
        }
        entry_check(e);
        expect_range(&m, series, at / 2, to, step % 2);
    }
    expect_range(&m, series, 0, SLOTS - 1, false);
    entry_free(e);
}

Test(ts_series, agrees_with_an_array) {
    for (uint64_t seed = 0; seed < 6; seed++)
        run_model(seed);
}

Test(ts_series, the_retention_bounds_the_memory) {
    struct entry *e =
        ts_series_new(BYTES_LIT("k"), &(struct ts_options){.chunk_size = 64, .retention_ms = 100}, NULL);
    for (int64_t time = 0; time < 100000; time++)
        ts_series_put(entry_object(e), (struct ts_sample){time, (double)(time % 7)});
    cr_expect_lt(entry_bytes(e), 2000);
    entry_free(e);
}

/* One late sample widens the code of all later ones from 4 to 14 bits, and they are all in the second half. */
Test(ts_series, a_late_sample_cannot_grow_a_chunk_beyond_its_limit) {
    enum { HALF = 1100000 };
    struct entry *e =
        ts_series_new(BYTES_LIT("k"), &(struct ts_options){.chunk_size = TS_CHUNK_SIZE_MAX}, NULL);
    struct ts_series *series = entry_object(e);
    int64_t time = 0;
    const int64_t count_max = test_rounds(2) > 1 ? 2 * HALF : HALF;
    for (int64_t count = HALF; count <= count_max; count += HALF) {
        int64_t begin = time;
        for (; time < begin + 2 * count; time++)
            ts_series_put(series, (struct ts_sample){time, time > begin + count && time % 2 ? 1.5 : 1});
        ts_series_put(series, (struct ts_sample){begin + count + 1, 1.50048828125});
        for (size_t i = 0; i < series->chunks.count; i++)
            cr_assert_leq(ts_series_chunk(series, i)->size, TS_CHUNK_SIZE_MAX + TS_CHUNK_SIZE_MAX / 5);
        time = begin + count;
        cr_assert_eq(ts_series_delete(series, time, INT64_MAX), (uint64_t)count);
    }
    entry_check(e);
    entry_free(e);
}

Test(ts_value, texts_parse_back_to_their_values) {
    struct rng rng;
    rng_init(&rng, 1);
    for (int i = 0; i < 20000; i++) {
        double value = i % 2 ? double_of(rng_next(&rng)) : ldexp((double)rng_below(&rng, 1000), i % 90 - 30),
               back;
        char text[TS_VALUE_TEXT_MAX];
        if (isfinite(value))
            cr_assert(ts_value_parse(bytes_of(text, ts_value_format(text, value)), &back) && back == value,
                      "%a", value);
    }
}
