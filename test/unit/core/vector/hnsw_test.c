/* The graph against exact searches, through insertions and removals. */
#include "core/base/min_max.h"
#include "core/base/rng.h"
#include "core/vector/hnsw_update.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>

enum { DIMENSION = 24, QUERIES = 50, RESULTS = 10, BREADTH = 40, STEP_WORK = 500 };

struct fixture {
    struct hnsw graph;
    struct rng rng;
    unsigned clusters;
    double spread;
    unsigned twin_percent; /* of the vectors are one and the same */
    int64_t longest_step;
};

/* A short run uses smaller graphs. A long run does not use larger ones, because their recall would be lower. */
static unsigned scaled(unsigned count) {
    return MIN_OF(count, test_rounds(count));
}

static struct fixture fixture_of(enum vector_kind kind, unsigned clusters, double spread) {
    struct fixture f = {.clusters = clusters, .spread = spread};
    hnsw_init(&f.graph, vector_space_of(kind, DIMENSION), 8);
    rng_init(&f.rng, 1);
    return f;
}

static struct vector *random_vector(struct fixture *f) {
    float components[DIMENSION];
    struct rng centre;
    bool is_twin = f->twin_percent != 0 && rng_below(&f->rng, 100) < f->twin_percent;
    rng_init(&centre, is_twin ? 0 : rng_below(&f->rng, f->clusters));
    for (int i = 0; i < DIMENSION; i++)
        components[i] =
            (float)(rng_unit(&centre) - 0.5 + (is_twin ? 0 : f->spread) * (rng_unit(&f->rng) - 0.5));
    return vector_new(&f->graph.space, components);
}

static void note_step(struct fixture *f, const struct budget *budget) {
    if (budget_spent(budget) > f->longest_step)
        f->longest_step = budget_spent(budget);
}

static void finish(struct fixture *f, struct hnsw_update *update) {
    for (bool is_done = false; !is_done;) {
        struct budget budget = budget_fixed(STEP_WORK);
        is_done = hnsw_update_step(update, &budget);
        note_step(f, &budget);
    }
    hnsw_update_deinit(update);
}

static void add(struct fixture *f, unsigned count) {
    while (count-- > 0) {
        struct hnsw_update update = {0};
        void *item = (void *)(uintptr_t)f->graph.count;
        cr_assert(hnsw_add(&f->graph, random_vector(f), item, hnsw_choose_level(&f->graph, rng_next(&f->rng)),
                           NULL));
        hnsw_update_connect(&update, &f->graph, f->graph.count - 1, BREADTH);
        finish(f, &update);
    }
}

static void change(struct fixture *f, unsigned count, bool is_removal) {
    while (count-- > 0) {
        struct hnsw_update update = {0};
        uint32_t id = (uint32_t)rng_below(&f->rng, f->graph.count);
        if (is_removal)
            hnsw_update_remove(&update, &f->graph, id);
        else
            hnsw_update_move(&update, &f->graph, id, random_vector(f), BREADTH);
        finish(f, &update);
    }
    hnsw_check(&f->graph);
}

static void find(struct fixture *f, struct hnsw_search *search, struct hnsw_query query) {
    hnsw_search_begin(search, &f->graph, &query);
    for (bool is_done = false; !is_done;) {
        struct budget budget = budget_fixed(STEP_WORK);
        is_done = hnsw_search_step(search, &budget);
        note_step(f, &budget);
    }
}

static double recall(struct fixture *f, struct hnsw_query query) {
    struct hnsw_search found = {0}, exact = {0};
    unsigned hits = 0;
    for (int i = 0; i < QUERIES; i++) {
        struct vector *vector = random_vector(f);
        find(f, &found, (struct hnsw_query){vector, RESULTS, BREADTH, .accepts = query.accepts});
        find(f, &exact, (struct hnsw_query){vector, RESULTS, .is_exact = true, .accepts = query.accepts});
        cr_assert_eq(hnsw_search_count(&found), RESULTS);
        for (size_t nth = 0; nth < RESULTS; nth++) {
            struct hnsw_result result = hnsw_search_get(&found, nth);
            must(result.distance == hnsw_distance(&f->graph, vector, result.id));
            must(nth == 0 || result.distance >= hnsw_search_get(&found, nth - 1).distance);
            hits += result.distance <= hnsw_search_get(&exact, RESULTS - 1).distance;
        }
        mem_free(vector);
    }
    hnsw_search_deinit(&found);
    hnsw_search_deinit(&exact);
    return (double)hits / QUERIES / RESULTS;
}

static void expect_recall(struct fixture *f, const char *when) {
    double share = recall(f, (struct hnsw_query){0});
    cr_expect_geq(share, 0.92, "%s, %u clusters: %.3f", when, f->clusters, share);
}

Test(hnsw, recall_stays_high_through_removals_and_updates_in_short_steps) {
    struct fixture fixtures[] = {fixture_of(VECTOR_INT8, 1, 100), fixture_of(VECTOR_FLOATS, 15, 0.2),
                                 fixture_of(VECTOR_SIGNS, 4, 2)};
    for (struct fixture *f = fixtures; f < fixtures + COUNT_OF(fixtures); f++) {
        add(f, scaled(1500));
        expect_recall(f, "new");
        change(f, scaled(700), true);
        change(f, scaled(400), false);
        expect_recall(f, "changed");
        change(f, scaled(600), true);
        expect_recall(f, "mostly removed");
        cr_expect_lt(f->longest_step, 5 * STEP_WORK);
        change(f, f->graph.count, true);
        cr_expect_eq(f->graph.bytes, 0);
    }
}

static uint32_t count_reachable(const struct hnsw *graph) {
    uint32_t *queue = mem_zalloc(graph->count * sizeof *queue), count = 1;
    bool *is_seen = mem_zalloc(graph->count);
    is_seen[0] = true;
    for (uint32_t done = 0; done < count; done++) {
        const struct hnsw_edges *links = hnsw_get_edges(graph, queue[done], 0);
        for (uint32_t i = 0; i < links->count; i++) {
            if (!is_seen[links->ids[i]])
                queue[count++] = links->ids[i];
            is_seen[links->ids[i]] = true;
        }
    }
    mem_free(queue);
    mem_free(is_seen);
    return count;
}

Test(hnsw, insertions_keep_tight_clusters_and_duplicates_connected) {
    for (int i = 0; i < 2; i++) {
        struct fixture f = fixture_of(VECTOR_INT8, 8, i * 0.05);
        add(&f, 800);
        cr_expect_eq(count_reachable(&f.graph), 800);
        cr_expect(hnsw_free_step(&f.graph, SIZE_MAX));
    }
}

/* The share of the nodes, other than `twin` and its twins, that a search for their own vector finds. */
static double share_found(struct fixture *f, uint32_t twin) {
    struct hnsw_search search = {0};
    unsigned found = 0, count = 0;
    for (uint32_t id = 0; id < f->graph.count; id += 3) {
        if (hnsw_are_twins(&f->graph, id, twin))
            continue;
        find(f, &search, (struct hnsw_query){hnsw_get(&f->graph, id)->vector, 1, .breadth = BREADTH});
        found += hnsw_search_get(&search, 0).id == id;
        count++;
    }
    hnsw_search_deinit(&search);
    return (double)found / count;
}

static void expect_twins_and_others(struct fixture *f, const char *when) {
    struct hnsw_search search = {0};
    uint32_t twin = 0, twins = 0, found = 0;
    while (!hnsw_are_twins(&f->graph, twin, twin + 1))
        twin++;
    for (uint32_t id = 0; id < f->graph.count; id++)
        twins += hnsw_are_twins(&f->graph, id, twin);
    double share = share_found(f, twin);
    cr_expect_geq(share, 0.97, "%s: %.3f of the others", when, share);
    find(f, &search, (struct hnsw_query){hnsw_get(&f->graph, twin)->vector, .count = twins});
    for (size_t i = 0; i < hnsw_search_count(&search); i++)
        found += hnsw_are_twins(&f->graph, hnsw_search_get(&search, i).id, twin);
    cr_expect_eq(found, twins, "%s: %u of %u twins", when, found, twins);
    hnsw_search_deinit(&search);
}

/* With half of 3,000 vectors equal, Redis 8.8.0 finds 0.94 of the others. */
Test(hnsw, equal_vectors_hide_neither_others_nor_each_other) {
    for (enum vector_kind kind = VECTOR_FLOATS; kind <= VECTOR_INT8; kind++) {
        struct fixture f = fixture_of(kind, 1, 100);
        f.twin_percent = 50;
        add(&f, scaled(1500));
        hnsw_check(&f.graph);
        expect_twins_and_others(&f, "new");
        change(&f, scaled(600), true);
        change(&f, scaled(400), false);
        expect_twins_and_others(&f, "changed");
        cr_expect(hnsw_free_step(&f.graph, SIZE_MAX));
    }
}

Test(hnsw, a_node_that_chooses_fewer_links_is_still_found) {
    struct fixture f = fixture_of(VECTOR_FLOATS, 3, 2);
    f.graph.choices_max = f.graph.degree;
    for (uint32_t id = 0; id < 1000; id++) {
        add(&f, 1);
        cr_assert_leq(hnsw_get_edges(&f.graph, id, 0)->count, f.graph.degree + 1); /* a split gives two */
    }
    cr_expect_eq(count_reachable(&f.graph), 1000);
    expect_recall(&f, "new");
    change(&f, 500, true);
    expect_recall(&f, "half removed");
    cr_expect(hnsw_free_step(&f.graph, SIZE_MAX));
}

static enum hnsw_verdict is_rare([[maybe_unused]] void *ctx, const void *item, struct budget *budget) {
    budget_charge(budget, STEP_WORK);
    return (uintptr_t)item % 20 == 0 ? HNSW_ACCEPTED : HNSW_REJECTED;
}

Test(hnsw, a_filter_is_called_in_steps_and_its_effort_is_limited) {
    struct fixture f = fixture_of(VECTOR_INT8, 1, 100);
    struct hnsw_search search = {0};
    add(&f, 1000);
    cr_expect_geq(recall(&f, (struct hnsw_query){.accepts = is_rare}), 0.98);
    cr_expect_lt(f.longest_step, 5 * STEP_WORK);
    find(&f, &search,
         (struct hnsw_query){hnsw_get(&f.graph, 20)->vector, 50, .expansions_max = 10, .accepts = is_rare});
    cr_expect(hnsw_search_count(&search) > 0 && hnsw_search_count(&search) < 25);
    for (size_t i = 0; i < hnsw_search_count(&search); i++)
        cr_expect_eq(hnsw_search_get(&search, i).id % 20, 0);
    hnsw_search_deinit(&search);
    cr_expect(hnsw_free_step(&f.graph, SIZE_MAX));
}

Test(hnsw, a_resumed_search_ignores_new_nodes) {
    for (int is_exact = 0; is_exact < 2; is_exact++) {
        struct fixture f = fixture_of(VECTOR_FLOATS, 1, 1);
        struct hnsw_search search = {0};
        add(&f, 630); /* the marks need another word from 640 on */
        struct vector *vector = random_vector(&f);
        hnsw_search_begin(&search, &f.graph,
                          &(struct hnsw_query){.vector = vector, .count = 600, .is_exact = is_exact});
        while (search.phase == HNSW_DESCENDING)
            (void)hnsw_search_step(&search, BUDGET_FIXED(1));
        while (!hnsw_search_step(&search, BUDGET_FIXED(STEP_WORK))) {
            add(&f, f.graph.count < 700 ? 7 : 0);
            cr_assert(hnsw_search_resume(&search, &f.graph));
        }
        cr_assert_eq(hnsw_search_count(&search), 600);
        for (size_t i = 0; i < 600; i++)
            cr_assert_lt(hnsw_search_get(&search, i).id, 630);
        hnsw_search_deinit(&search);
        mem_free(vector);
        cr_assert(hnsw_free_step(&f.graph, SIZE_MAX));
    }
}
