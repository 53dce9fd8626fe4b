/* Quantized copies of vectors never overestimate a distance, so they save work without changing the graph. */
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "core/search/index/search_vectors_space.h"
#include "core/vector/hnsw_update.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>

enum { DIMENSION = 67, NODES = 600 };

static const enum search_metric metrics[] = {SEARCH_L2, SEARCH_IP, SEARCH_COSINE};

static struct search_vector_options options_of(enum search_metric metric) {
    return (struct search_vector_options){.is_hnsw = true,
                                          .component = SEARCH_FLOAT32,
                                          .metric = metric,
                                          .dimension = DIMENSION,
                                          .blob_bytes = DIMENSION * sizeof(float),
                                          .degree = 8};
}

static float random_component(struct rng *rng) {
    return (float)rng_below(rng, 20001) / 10000 - 1;
}

/* Besides random vectors of any length, it makes some that round exactly, and some whose errors all point one way. */
static struct vector *awkward_vector(const struct search_space *space, struct rng *rng) {
    static const float scales[] = {0,  1e-40f, 1e-20f, 1e-12f, 1e-4f, 1,     1,
                                   -1, 3,      1e5f,   1e11f,  1e19f, 3e38f, INFINITY};
    float floats[DIMENSION], scale = scales[rng_below(rng, COUNT_OF(scales))];
    uint64_t kind = rng_below(rng, 3);
    for (unsigned i = 0; i < DIMENSION; i++)
        floats[i] = scale * (kind == 0 ? random_component(rng) : kind == 1 || i == 0 ? 1 : 0.499f / INT8_MAX);
    return search_vectors__from_blob(space, (const char *)floats, 0);
}

Test(search_quantized, the_bound_never_exceeds_the_distance) {
    struct rng rng;
    rng_init(&rng, test_seed());
    for (unsigned round = 0; round < 20000; round++) {
        struct search_vector_options options = options_of(metrics[round % COUNT_OF(metrics)]);
        struct search_space space;
        search_vectors__init_space(&space, &options);
        const struct hnsw *graph = &space.graph;
        struct vector *a = awkward_vector(&space, &rng), *b = awkward_vector(&space, &rng);
        float bound = graph->distance_min(graph, hnsw_quantized_of(graph, a), hnsw_quantized_of(graph, b));
        must(isnan(bound) || bound <= graph->space.distance(&graph->space, a, b));
        mem_free(a);
        mem_free(b);
    }
}

/* Adds random vectors, and returns the work. */
static int64_t build(struct search_space *space, uint64_t seed) {
    struct budget budget = budget_fixed(INT64_MAX);
    struct rng rng;
    rng_init(&rng, seed);
    for (uint32_t id = 0; id < NODES; id++) {
        float floats[DIMENSION];
        struct hnsw_update update = {0};
        for (unsigned i = 0; i < DIMENSION; i++)
            floats[i] = random_component(&rng);
        must(hnsw_add(&space->graph, search_vectors__from_blob(space, (const char *)floats, 0), NULL,
                      hnsw_choose_level(&space->graph, id), NULL));
        hnsw_update_connect(&update, &space->graph, id, 16);
        must(hnsw_update_step(&update, &budget));
        hnsw_update_deinit(&update);
    }
    return budget_spent(&budget);
}

Test(search_quantized, the_graph_is_the_same_for_less_work) {
    uint64_t seed = test_seed();
    for (size_t i = 0; i < COUNT_OF(metrics); i++) {
        struct search_vector_options options = options_of(metrics[i]);
        struct search_space quantized, plain;
        search_vectors__init_space(&quantized, &options);
        search_vectors__init_space(&plain, &options);
        plain.graph.quantized_bytes = 0;
        cr_expect_lt(build(&quantized, seed), build(&plain, seed));
        for (uint32_t id = 0; id < NODES; id++) {
            const struct hnsw_edges *edges = hnsw_get_edges(&plain.graph, id, 0);
            must(memcmp(edges, hnsw_get_edges(&quantized.graph, id, 0),
                        sizeof *edges + edges->count * sizeof *edges->ids) == 0);
        }
        must(hnsw_free_step(&quantized.graph, NODES));
        must(hnsw_free_step(&plain.graph, NODES));
    }
}
