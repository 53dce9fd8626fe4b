/* Vectors against a scan of a model, with changes and other searches between the steps. Components are small integers,
 * which every type holds exactly. */
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "core/search/index/search_vectors.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <math.h>

enum { DIMENSION = 7, DOCUMENTS = 1600, VECTORS_MAX = 3, K = 10, STEP_WORK = 1500, RUNS = 3 };

struct document {
    uint64_t key;
    unsigned count;
    double vectors[VECTORS_MAX][DIMENSION];
    unsigned changed_at;
};

struct fixture {
    struct search_vector_options options;
    struct search_vectors *vectors;
    size_t bytes;
    struct rng rng;
    unsigned clock;
    unsigned found, missed; /* by searches that may be approximate */
    struct document documents[DOCUMENTS];
};

struct run {
    struct search_probe *probe;
    struct search_vector_query query; /* a range if its count is 0 */
    struct buf blob;
    double vector[DIMENSION];
    uint64_t filter[DOCUMENTS / 64];
    bool is_yielded[DOCUMENTS];
    unsigned began_at, count, wanted;
    struct search_neighbor last; /* of the documents that have not changed */
};

static struct fixture *new_fixture(bool is_hnsw, enum search_component component, enum search_metric metric) {
    static const uint32_t widths[] = {4, 8, 2, 2, 1, 1};
    struct fixture *f = mem_zalloc(sizeof *f);
    f->options = (struct search_vector_options){is_hnsw,
                                                component,
                                                metric,
                                                DIMENSION,
                                                DIMENSION * widths[component],
                                                .degree = 6,
                                                .ef_construction = 24};
    f->vectors = search_vectors_new(&f->options, 1, &f->bytes);
    rng_init(&f->rng, test_seed());
    for (size_t i = 0; i < DOCUMENTS; i++)
        f->documents[i].key = rng_next(&f->rng);
    return f;
}

static void free_fixture(struct fixture *f) {
    search_vectors_check(f->vectors);
    while (!search_vectors_free_step(f->vectors, BUDGET_FIXED(STEP_WORK)))
        cr_assert_gt(f->bytes, 0);
    cr_assert_eq(f->bytes, 0);
    mem_free(f);
}

static unsigned below(struct fixture *f, unsigned bound) {
    return (unsigned)rng_below(&f->rng, bound);
}

/* A quarter are one of three vectors. */
static void random_vector(struct fixture *f, double *vector, struct buf *blob) {
    struct rng rng;
    rng_init(&rng, below(f, 4) == 0 ? below(f, 3) : rng_next(&f->rng));
    for (size_t i = 0; i < DIMENSION; i++) {
        vector[i] = (double)rng_below(&rng, 256) - (f->options.component == SEARCH_UINT8 ? 0 : 128);
        must(search_vectors_put_component(&f->options, vector[i], blob));
    }
}

static void put(struct fixture *f, uint32_t number, unsigned count) {
    struct document *document = &f->documents[number];
    struct buf blobs = {0};
    document->count = count;
    document->changed_at = ++f->clock;
    for (unsigned i = 0; i < count; i++)
        random_vector(f, document->vectors[i], &blobs);
    for (int repeat = 0; repeat < 2; repeat++)
        (void)search_vectors_put(f->vectors, number, buf_bytes(&blobs));
    while (search_vectors_unlinked_count(f->vectors) > 300) /* as a writer that is held */
        (void)search_vectors_work_step(f->vectors, BUDGET_FIXED(STEP_WORK));
    buf_deinit(&blobs);
}

static void change(struct fixture *f, uint32_t number) {
    put(f, number, below(f, 4) == 0 ? below(f, VECTORS_MAX + 1) : 1);
}

static double model_distance(const struct fixture *f, const double *a, uint32_t number) {
    double nearest = NAN;
    for (unsigned nth = 0; nth < f->documents[number].count; nth++) {
        const double *b = f->documents[number].vectors[nth];
        double aa = 0, ab = 0, bb = 0;
        for (size_t i = 0; i < DIMENSION; i++) {
            aa += a[i] * a[i];
            ab += a[i] * b[i];
            bb += b[i] * b[i];
        }
        double cosine = ab / sqrt(aa * bb);
        double distances[] = {aa - 2 * ab + bb, 1 - ab,
                              f->options.component == SEARCH_FLOAT64 ? 1 - cosine : 1 - (float)cosine};
        nearest = fmin(nearest, distances[f->options.metric]);
    }
    return nearest;
}

static struct bytes key_of(const void *ctx, uint32_t number) {
    const struct fixture *f = ctx;
    must(f->documents[number].count != 0);
    return bytes_of(&f->documents[number].key, sizeof(uint64_t));
}

static bool is_before(const struct fixture *f, struct search_neighbor a, struct search_neighbor b) {
    if (a.distance != b.distance)
        return a.distance < b.distance;
    return memcmp(&f->documents[a.number].key, &f->documents[b.number].key, sizeof(uint64_t)) < 0;
}

/* ---- searches ---- */

static void begin(struct fixture *f, struct run *run) {
    *run = (struct run){.began_at = f->clock, .last.distance = -INFINITY};
    random_vector(f, run->vector, &run->blob);
    run->query =
        (struct search_vector_query){.blob = buf_bytes(&run->blob), .ef_runtime = 30, .radius = INFINITY};
    run->query.count = below(f, 4) == 0 ? 0 : K;
    run->query.is_exact = below(f, 8) == 0;
    run->wanted = below(f, 12) == 0 ? DOCUMENTS : K * (1 + below(f, 2));
    for (unsigned i = 0; i < 1u << (run->wanted == K ? 7 : 3); i++)
        run->query.radius = fmin(run->query.radius, model_distance(f, run->vector, below(f, DOCUMENTS)));
    run->probe = search_probe_new(f->vectors, &run->query);
    unsigned kind = below(f, 5);
    struct search_knn_options options = {
        .filter = kind == 0 ? NULL : run->filter, .number_end = DOCUMENTS, .key_of = key_of, .ctx = f};
    for (uint32_t i = 0; i < DOCUMENTS; i++) {
        bool is_far = f->documents[i].vectors[0][0] * run->vector[0] < 0;
        bool choices[] = {true, i % 5 != 0, i % 2 == 0, i % 199 == 0, is_far};
        run->filter[i / 64] |= (uint64_t)choices[kind] << i % 64;
        options.filter_count += choices[kind];
    }
    if (run->query.count != 0)
        search_probe_begin_knn(run->probe, &options);
}

static void end(struct run *run) {
    cr_assert_gt(search_probe_bytes(run->probe), 0);
    search_probe_free(run->probe);
    buf_deinit(&run->blob);
}

static void judge(struct fixture *f, const struct run *run, unsigned found, unsigned missed) {
    if (!f->options.is_hnsw || run->query.is_exact) {
        cr_assert_eq(missed, 0);
    } else {
        f->found += found < K ? found : K;
        f->missed += missed < K ? missed : K;
    }
}

static void check_range(struct fixture *f, const struct run *run) {
    unsigned counts[2] = {0};
    for (uint32_t i = 0; i < DOCUMENTS; i++) {
        if (!(model_distance(f, run->vector, i) <= run->query.radius))
            continue;
        bool is_candidate = search_probe_range_candidates(run->probe, i / 64) >> i % 64 & 1;
        must(is_candidate || f->documents[i].changed_at <= run->began_at);
        counts[is_candidate]++;
    }
    judge(f, run, counts[true], counts[false]);
}

static void check_knn(struct fixture *f, const struct run *run) {
    unsigned missed = 0;
    for (uint32_t i = 0; i < DOCUMENTS; i++) {
        const struct document *document = &f->documents[i];
        if (run->is_yielded[i] || !(run->filter[i / 64] >> i % 64 & 1) || document->count == 0 ||
            document->changed_at > run->began_at)
            continue;
        must(run->count == run->wanted);
        missed += is_before(f, (struct search_neighbor){i, model_distance(f, run->vector, i)}, run->last);
    }
    judge(f, run, run->count, missed);
}

/* Returns true when it is done and checked. */
static bool step(struct fixture *f, struct run *run) {
    struct budget budget = budget_fixed(below(f, STEP_WORK));
    if (run->query.count == 0) {
        if (!search_probe_prepare_range(run->probe, &budget))
            return false;
        check_range(f, run);
        return true;
    }
    struct search_neighbor hit;
    enum search_knn_result result = search_probe_next(run->probe, &budget, &hit);
    must(budget_allowance(&budget) > -100000);
    if (result == SEARCH_KNN_FOUND) {
        must(run->filter[hit.number / 64] >> hit.number % 64 & 1);
        must(!run->is_yielded[hit.number]);
        must(hit.distance == model_distance(f, run->vector, hit.number));
        run->is_yielded[hit.number] = true;
        run->count++;
        if (f->documents[hit.number].changed_at <= run->began_at && is_before(f, run->last, hit))
            run->last = hit;
    }
    if (result != SEARCH_KNN_END && run->count < run->wanted)
        return false;
    check_knn(f, run);
    return true;
}

/* Searches always overlap, and some are abandoned. */
static void search(struct fixture *f, unsigned count, unsigned change_percent) {
    struct run runs[RUNS];
    for (size_t i = 0; i < RUNS; i++)
        begin(f, &runs[i]);
    while (count > 0) {
        struct run *run = &runs[below(f, RUNS)];
        if (below(f, 100) < change_percent)
            change(f, below(f, DOCUMENTS));
        if (below(f, 4) == 0)
            (void)search_vectors_work_step(f->vectors, BUDGET_FIXED(STEP_WORK));
        if (below(f, 500) == 0 || step(f, run)) {
            end(run);
            begin(f, run);
            count--;
        }
    }
    for (size_t i = 0; i < RUNS; i++)
        end(&runs[i]);
    search_vectors_check(f->vectors);
}

static struct fixture *fill(struct fixture *f) {
    for (uint32_t i = 0; i < DOCUMENTS; i++)
        change(f, i);
    return f;
}

Test(search_vectors, flat_is_exact) {
    for (enum search_component component = 0; component <= SEARCH_UINT8; component++)
        for (enum search_metric metric = 0; metric <= SEARCH_COSINE; metric++) {
            struct fixture *f = fill(new_fixture(false, component, metric));
            search(f, test_rounds(8), 50);
            cr_assert(!search_vectors_has_work(f->vectors));
            free_fixture(f);
        }
}

Test(search_vectors, graph_keeps_its_recall) {
    for (enum search_metric metric = 0; metric <= SEARCH_COSINE; metric++) {
        struct fixture *f =
            fill(new_fixture(true, metric == SEARCH_IP ? SEARCH_FLOAT32 : SEARCH_FLOAT64, metric));
        search(f, 50 + test_rounds(50), 10);
        printf("found %u, missed %u\n", f->found, f->missed);
        cr_expect_lt(f->missed, f->found / 20, "metric %d", metric);
        free_fixture(f);
    }
}

Test(search_vectors, searches_do_not_starve_updates) {
    struct fixture *f = fill(new_fixture(true, SEARCH_FLOAT64, SEARCH_L2));
    struct run paused;
    begin(f, &paused);
    (void)step(f, &paused);
    while (search_vectors_has_work(f->vectors))
        search(f, 20, 0);
    size_t full_bytes = f->bytes;
    for (uint32_t i = 0; i < DOCUMENTS; i++)
        put(f, i, 0);
    while (search_vectors_has_work(f->vectors) || !step(f, &paused))
        (void)search_vectors_work_step(f->vectors, BUDGET_FIXED(0));
    cr_assert_lt(f->bytes, full_bytes / 5);
    end(&paused);
    free_fixture(f);
}

/* ---- components ---- */

static double distance_between(struct fixture *f, double a, double b) {
    struct buf blobs[2] = {0};
    for (size_t i = 0; i < 2 * DIMENSION; i++)
        if (!search_vectors_put_component(&f->options, i % 2 ? b : a, &blobs[i % 2]))
            buf_put(&blobs[i % 2], &(uint64_t){UINT64_MAX}, f->options.blob_bytes / DIMENSION); /* NaN */
    (void)search_vectors_put(f->vectors, 0, buf_bytes(&blobs[0]));
    struct search_vector_query query = {.blob = buf_bytes(&blobs[1])};
    struct search_probe *probe = search_probe_new(f->vectors, &query);
    double distance = search_probe_distance(probe, 0, BUDGET_FIXED(0));
    search_probe_free(probe);
    buf_deinit(&blobs[0]);
    buf_deinit(&blobs[1]);
    return distance;
}

Test(search_vectors, takes_any_bytes) {
    for (enum search_component component = 0; component <= SEARCH_FLOAT16; component++)
        for (enum search_metric metric = 0; metric <= SEARCH_COSINE; metric++) {
            struct fixture *f = new_fixture(true, component, metric);
            cr_assert_eq(distance_between(f, 1, NAN), INFINITY);
            cr_assert_eq(distance_between(f, NAN, 1), INFINITY);
            cr_assert_eq(distance_between(f, 0, 1), metric == SEARCH_L2 ? DIMENSION : 1);
            cr_assert(metric == SEARCH_IP || distance_between(f, 0.3, 0.3) == 0);
            for (unsigned round = 0; round < test_rounds(60); round++) {
                uint64_t blob[DIMENSION];
                for (size_t i = 0; i < DIMENSION; i++)
                    blob[i] = rng_next(&f->rng);
                (void)search_vectors_put(f->vectors, below(f, 40), bytes_of(blob, f->options.blob_bytes));
                cr_assert(search_vectors_work_step(f->vectors, BUDGET_FIXED(INT64_MAX)));
            }
            free_fixture(f);
        }
}

Test(search_vectors, rounds_components) {
    static const struct {
        enum search_component component;
        double number;
        int64_t bits; /* -1: refused */
    } examples[] = {
        {SEARCH_FLOAT16, -2, 0xc000},
        {SEARCH_FLOAT16, 65519, 0x7bff},
        {SEARCH_FLOAT16, 1e9, 0x7c00},
        {SEARCH_FLOAT16, 0x1p-24, 1},
        {SEARCH_FLOAT16, 2047.5, 0x6800},
        {SEARCH_BFLOAT16, 257, 0x4380},
        {SEARCH_BFLOAT16, 259, 0x4382},
        {SEARCH_FLOAT32, 0.1, 0x3dcccccd},
        {SEARCH_FLOAT64, 0.1, 0x3fb999999999999a},
        {SEARCH_FLOAT64, 0x1p-1074, 1},
        {SEARCH_INT8, -128, 0x80},
        {SEARCH_INT8, 128, -1},
        {SEARCH_UINT8, -1, -1},
        {SEARCH_UINT8, 0.5, -1},
    };
    for (size_t i = 0; i < COUNT_OF(examples); i++) {
        struct search_vector_options options = {.component = examples[i].component};
        struct buf blob = {0};
        int64_t bits = search_vectors_put_component(&options, examples[i].number, &blob) ? 0 : -1;
        for (size_t at = blob.len; at-- > 0;)
            bits = bits << 8 | (uint8_t)blob.ptr[at];
        cr_expect_eq(bits, examples[i].bits, "example %zu", i);
        buf_deinit(&blob);
    }
}
