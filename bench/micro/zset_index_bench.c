/* zset_index_bench.c: bytes per element and nanoseconds per operation of large sorted sets.
 *
 *   basalt-micro-zset_index_bench            100 thousand, one million, and five million elements
 *   basalt-micro-zset_index_bench COUNT      another number
 *
 * Names are 16 bytes, scores random; "rss" is the growth of the resident set per element, which includes what an
 * earlier, freed one has left behind. "pause" is the longest single add. Times are CPU times, with random
 * names. "Rank+" is a find and rank with prefetching, sixteen at a time (zset_dict_prefetch). */
#include "bench/micro/measure.h"
#include "core/base/min_max.h"
#include "core/base/rng.h"
#include "core/ds/zset_index.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { NAME_BYTES = 16, LOOKUPS = 1000000, BATCH = 16 };

/* Returns the CPU time of this thread. */
static struct bytes make_name(char name[NAME_BYTES + 8], uint64_t n) {
    snprintf(name, NAME_BYTES + 8, "member:%09" PRIu64, n % UINT64_C(1000000000));
    return bytes_of(name, NAME_BYTES);
}

/* Adds `count` elements; with `longest_out` the clock is read around each of them. */
static struct zset_index *fill(size_t count, uint64_t *longest_out) {
    struct rng rng;
    rng_init(&rng, 1);
    struct zset_index *r = zset_index_new(1);
    char text[NAME_BYTES + 8];
    for (size_t i = 0; i < count; i++) {
        struct bytes name = make_name(text, i * 7919 % count);
        double score = rng_unit(&rng);
        uint64_t begin = longest_out != NULL ? thread_cpu_ns() : 0;
        if (zset_index_find(r, name) == NULL && !zset_index_add(r, name, score))
            abort();
        uint64_t took = longest_out != NULL ? thread_cpu_ns() - begin : 0;
        if (longest_out != NULL)
            *longest_out = MAX_OF(*longest_out, took);
    }
    return r;
}

/* Prints the mean and the maximum insert time. */
static struct zset_index *time_fill(size_t count) {
    uint64_t longest = 0;
    zset_index_free(fill(count, &longest));
    uint64_t begin = thread_cpu_ns();
    struct zset_index *r = fill(count, NULL);
    printf("  find and add %.0f ns, pause %.0f us\n", (double)(thread_cpu_ns() - begin) / (double)count,
           (double)longest / 1000);
    return r;
}

/* With or without prefetching; making the names is not counted. */
static double time_batches(const struct zset_index *r, size_t count, bool has_prefetch) {
    struct rng rng;
    rng_init(&rng, 3);
    char buffers[BATCH][NAME_BYTES + 8];
    struct bytes names[BATCH];
    uint64_t hashes[BATCH];
    uint64_t spent = 0;
    size_t ranks = 0;
    for (size_t done = 0; done < LOOKUPS; done += BATCH) {
        for (size_t i = 0; i < BATCH; i++)
            names[i] = make_name(buffers[i], rng_below(&rng, count));
        uint64_t begin = thread_cpu_ns();
        for (size_t i = 0; i < BATCH && has_prefetch; i++)
            hashes[i] = zset_dict_hash(&r->index, names[i]);
        for (unsigned stage = 0; stage < 3 && has_prefetch; stage++)
            for (size_t i = 0; i < BATCH; i++)
                zset_dict_prefetch(&r->index, hashes[i], stage);
        for (size_t i = 0; i < BATCH; i++)
            ranks += rank_tree_rank(&r->tree, zset_index_find(r, names[i]));
        spent += thread_cpu_ns() - begin;
    }
    return ranks == 0 ? 0 : (double)spent / LOOKUPS;
}

static void time_lookups(struct zset_index *r, size_t count) {
    struct rng rng;
    rng_init(&rng, 2);
    char text[NAME_BYTES + 8];
    size_t ranks = 0;
    uint64_t begin = thread_cpu_ns();
    for (size_t i = 0; i < LOOKUPS; i++)
        ranks += make_name(text, rng_below(&rng, count)).len;
    uint64_t name_ns = thread_cpu_ns() - begin;
    begin = thread_cpu_ns();
    for (size_t i = 0; i < LOOKUPS; i++)
        ranks += zset_index_find(r, make_name(text, rng_below(&rng, count))) != NULL;
    uint64_t find_ns = thread_cpu_ns() - begin - name_ns;
    begin = thread_cpu_ns();
    for (size_t i = 0; i < LOOKUPS; i++)
        ranks += rank_tree_rank(&r->tree, zset_index_find(r, make_name(text, rng_below(&rng, count))));
    uint64_t rank_ns = thread_cpu_ns() - begin - name_ns;
    begin = thread_cpu_ns();
    for (size_t i = 0; i < LOOKUPS; i++)
        zset_index_rescore(r, zset_index_find(r, make_name(text, rng_below(&rng, count))), rng_unit(&rng));
    uint64_t rescore_ns = thread_cpu_ns() - begin - name_ns;
    begin = thread_cpu_ns();
    double sum = 0;
    for (struct rank_cursor c = rank_tree_at(&r->tree, 0); c.leaf != NULL; rank_cursor_next(&c))
        sum += rank_cursor_get(&c)->score;
    uint64_t walk_ns = thread_cpu_ns() - begin;
    printf("  find %.0f ns, find and rank %.0f ns, find and rescore %.0f ns, walk %.1f ns (%zu, %g)\n",
           (double)find_ns / LOOKUPS, (double)rank_ns / LOOKUPS, (double)rescore_ns / LOOKUPS,
           (double)walk_ns / (double)count, ranks, sum);
}

static void measure(size_t count) {
    size_t rss = rss_bytes();
    printf("%zu elements\n", count);
    struct zset_index *r = time_fill(count);
    double n = (double)count;
    printf("  bytes: elements %.2f, tree %.2f, index %.2f, all %.2f, rss %.2f\n",
           (double)r->element_bytes / n, (double)r->tree.bytes / n, (double)r->index.bytes / n,
           (double)zset_index_bytes(r) / n, (double)(rss_bytes() - rss) / n);
    time_lookups(r, count);
    printf("  batches: rank %.0f ns, rank+ %.0f ns\n", time_batches(r, count, false),
           time_batches(r, count, true));
    uint64_t begin = thread_cpu_ns();
    uint64_t longest = 0;
    bool is_gone;
    do {
        uint64_t step = thread_cpu_ns();
        is_gone = zset_index_free_step(r, BUDGET_FIXED(1000 * BUDGET_BLOCK_WORK));
        uint64_t took = thread_cpu_ns() - step;
        longest = MAX_OF(took, longest);
    } while (!is_gone);
    printf("  free %.1f ns per element, longest step of 1000 %.0f us\n",
           (double)(thread_cpu_ns() - begin) / n, (double)longest / 1000);
}

int main(int argc, char **argv) {
    if (argc > 1) {
        measure(strtoull(argv[1], NULL, 10));
        return 0;
    }
    measure(100000);
    measure(1000000);
    measure(5000000);
    return 0;
}
