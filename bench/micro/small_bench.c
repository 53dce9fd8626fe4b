/* small_bench.c: nanoseconds per operation of the small structures: intset, HyperLogLog, geohash.
 *
 *   basalt-micro-small_bench
 *
 * Listpacks are measured by qlist_bench. Times are CPU time. */
#include "bench/micro/measure.h"
#include "core/base/rng.h"
#include "core/ds/geohash.h"
#include "core/ds/hll.h"
#include "core/ds/intset.h"

#include <stdio.h>

static double per(uint64_t begin, size_t count) {
    return (double)(thread_cpu_ns() - begin) / (double)count;
}

static void bench_intset(size_t count) {
    enum { TIMES = 200, LOOKUPS = 1000000 };
    struct rng rng;
    unsigned char *is = NULL;
    size_t found = 0;
    rng_init(&rng, 1);
    uint64_t begin = thread_cpu_ns();
    for (int t = 0; t < TIMES; t++) {
        intset_free(is);
        is = intset_new();
        for (size_t i = 0; i < count; i++) {
            bool is_added;
            is = intset_add(is, (int64_t)rng_below(&rng, 1000000), &is_added);
        }
    }
    double add_ns = per(begin, TIMES * count);
    begin = thread_cpu_ns();
    for (int i = 0; i < LOOKUPS; i++) {
        size_t position;
        found += intset_find(is, (int64_t)rng_below(&rng, 1000000), &position);
    }
    printf("intset of %zu: add %.1f ns, find %.1f ns (%zu)\n", count, add_ns, per(begin, LOOKUPS),
           found % 10);
    intset_free(is);
}

static void bench_hll(void) {
    enum { SPARSE = 500, DENSE = 1000000, COUNTS = 1000, SPARSE_MAX = 3000 };
    struct buf hll;
    buf_init(&hll);
    hll_put_empty(&hll);
    uint64_t begin = thread_cpu_ns();
    for (uint64_t i = 0; i < SPARSE; i++)
        (void)hll_add(&hll, bytes_of(&i, sizeof i), SPARSE_MAX);
    double sparse_ns = per(begin, SPARSE);
    begin = thread_cpu_ns();
    for (uint64_t i = 0; i < DENSE; i++)
        (void)hll_add(&hll, bytes_of(&i, sizeof i), SPARSE_MAX);
    double dense_ns = per(begin, DENSE);
    uint64_t count = 0;
    begin = thread_cpu_ns();
    for (int i = 0; i < COUNTS; i++)
        if (!hll_count(buf_bytes(&hll), &count))
            return;
    printf("HyperLogLog: add, sparse %.0f ns, add, dense %.1f ns, count %.0f ns (%.2f %% off)\n", sparse_ns,
           dense_ns, per(begin, COUNTS), 100.0 * ((double)count / DENSE - 1));
    buf_deinit(&hll);
}

static void bench_geohash(void) {
    enum { POINTS = 1000000 };
    struct rng rng;
    uint64_t sum = 0;
    rng_init(&rng, 2);
    struct geohash_shape shape = {.radius = 10000};
    uint64_t begin = thread_cpu_ns();
    for (int i = 0; i < POINTS; i++)
        sum += geohash_encode((struct geohash_point){rng_unit(&rng) * 360 - 180, rng_unit(&rng) * 170 - 85});
    double encode_ns = per(begin, POINTS);
    begin = thread_cpu_ns();
    for (int i = 0; i < POINTS; i++) {
        double distance;
        struct geohash_point point = geohash_decode(rng_next(&rng) >> 12);
        sum += geohash_is_inside(&shape, point, &distance);
    }
    double inside_ns = per(begin, POINTS);
    begin = thread_cpu_ns();
    for (int i = 0; i < POINTS; i++) {
        struct geohash_range ranges[GEOHASH_CELLS_MAX];
        shape.centre = (struct geohash_point){rng_unit(&rng) * 360 - 180, rng_unit(&rng) * 170 - 85};
        sum += geohash_cover(&shape, ranges);
    }
    printf("geohash: encode %.1f ns, decode and compare %.1f ns, cover %.1f ns (%d)\n", encode_ns, inside_ns,
           per(begin, POINTS), (int)(sum % 10));
}

int main(void) {
    bench_intset(100);
    bench_intset(512);
    bench_hll();
    bench_geohash();
    return 0;
}
