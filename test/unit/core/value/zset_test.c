/* Tests both sorted set encodings against a model, and conversion between them. */
#include "core/value/zset.h"

#include "core/base/rng.h"
#include "core/ds/listpack.h"
#include "core/value/digest.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <math.h>
#include <stdio.h>

static const struct zset_limits small = {.entries_max = 128, .value_max = 64, .seed = 5};
static const struct zset_limits tiny = {.entries_max = 8, .value_max = 12, .seed = 5};

static void put(struct zset *z, const struct zset_limits *limits, const char *name, double score) {
    struct zset_pos pos = zset_lookup(z, bytes_cstr(name));
    cr_assert(zset_set(z, limits, &pos, bytes_cstr(name), score));
}

/* ---- reference model: scores indexed by member number ---- */

enum { NAMES = 40 };

struct model {
    bool is_found[NAMES];
    double score[NAMES];
    size_t count;
};

static void name_of(unsigned n, char name[16]) {
    snprintf(name, 16, n % 3 == 0 ? "%u" : "n%u", n); /* some are numbers */
}

static size_t model_rank(const struct model *t, unsigned n) {
    size_t rank = 0;
    char mine[16];
    char other[16];
    name_of(n, mine);
    for (unsigned i = 0; i < NAMES; i++) {
        if (!t->is_found[i] || t->score[i] != t->score[n]) {
            rank += t->is_found[i] && t->score[i] < t->score[n];
            continue;
        }
        name_of(i, other);
        rank += strcmp(other, mine) < 0;
    }
    return rank;
}

static void compare(const struct zset *z, const struct model *t) {
    zset_check(z);
    cr_assert_eq(zset_count(z), t->count);
    for (unsigned n = 0; n < NAMES; n++) {
        char name[16];
        name_of(n, name);
        struct zset_pos pos = zset_lookup(z, bytes_cstr(name));
        cr_assert_eq(pos.is_found, t->is_found[n]);
        size_t rank;
        double score;
        cr_assert_eq(zset_rank(z, bytes_cstr(name), &rank, &score), t->is_found[n]);
        if (!t->is_found[n])
            continue;
        cr_assert(pos.score == t->score[n] && score == t->score[n]);
        cr_assert_eq(rank, model_rank(t, n));
        struct zset_iter w;
        for (int back = 0; back <= 1; back++) {
            zset_iter_begin(&w, z, rank, back);
            cr_assert(zset_iter_next(&w));
            cr_assert(bytes_equal(w.name, bytes_cstr(name)));
        }
    }
    size_t seen = 0;
    struct zset_iter w;
    zset_iter_begin(&w, z, t->count - 1, true);
    while (zset_iter_next(&w))
        seen++;
    cr_assert_eq(seen, t->count);
}

static void step(struct zset *z, const struct zset_limits *limits, struct model *t, struct rng *rng) {
    static const double scores[] = {0,    1,  1, 2.5, -3, 1e300, INFINITY, -INFINITY, 4611686018427387904.0,
                                    5e18, 0.1};
    unsigned n = (unsigned)rng_below(rng, NAMES);
    char name[16];
    name_of(n, name);
    struct zset_pos pos = zset_lookup(z, bytes_cstr(name));
    switch (rng_below(rng, 8)) {
    case 0:
        if (!pos.is_found)
            return;
        zset_remove(z, &pos);
        t->is_found[n] = false;
        t->count--;
        return;
    case 1: {
        size_t from = rng_below(rng, t->count + 1);
        size_t count = rng_below(rng, t->count - from + 1) / 4;
        bool is_gone[NAMES];
        for (unsigned i = 0; i < NAMES; i++) {
            size_t rank = t->is_found[i] ? model_rank(t, i) : SIZE_MAX;
            is_gone[i] = rank >= from && rank < from + count;
        }
        for (unsigned i = 0; i < NAMES; i++)
            t->is_found[i] = t->is_found[i] && !is_gone[i];
        zset_remove_range(z, from, count);
        t->count -= count;
        return;
    }
    default: {
        double score = scores[rng_below(rng, COUNT_OF(scores))];
        cr_assert(zset_set(z, limits, &pos, bytes_cstr(name), score));
        t->count += !t->is_found[n];
        t->is_found[n] = true;
        t->score[n] = score;
    }
    }
}

Test(zset, both_encodings_match_model) {
    for (uint64_t seed = 1; seed <= 1 + test_rounds(5); seed++) {
        cr_log_info("seed %llu", (unsigned long long)seed);
        const struct zset_limits *limits = seed % 2 == 0 ? &small : &tiny;
        struct rng rng;
        rng_init(&rng, seed);
        struct model t = {.count = 0};
        struct zset z = zset_new(limits, 0, 0);
        for (int i = 0; i < 1500; i++) {
            step(&z, limits, &t, &rng);
            compare(&z, &t);
        }
        void *copy_object = zset_value_ops.dup(z.object, (uint8_t)z.encoding);
        struct zset copy = {copy_object, z.encoding};
        compare(&copy, &t);
        struct digest digests[2] = {{{0}}, {{0}}};
        zset_value_ops.digest(z.object, (uint8_t)z.encoding, &digests[0]);
        zset_compact(&copy, &small);
        cr_assert_eq(copy.encoding, ZSET_LISTPACK);
        compare(&copy, &t);
        zset_value_ops.digest(copy.object, (uint8_t)copy.encoding, &digests[1]);
        cr_assert_arr_eq(digests[0].of, digests[1].of, sizeof digests[0].of);
        zset_free(&copy);
        zset_free(&z);
    }
}

Test(zset, listpack_converts_to_index_at_the_limits) {
    struct zset z = zset_new(&small, 1, 64);
    char name[80];
    for (unsigned i = 0; i < 128; i++) {
        snprintf(name, sizeof name, "%u", i);
        put(&z, &small, name, i);
    }
    cr_assert_eq(z.encoding, ZSET_LISTPACK);
    put(&z, &small, "5", 77);
    cr_assert_eq(z.encoding, ZSET_LISTPACK);
    put(&z, &small, "new", 1);
    cr_assert_eq(z.encoding, ZSET_INDEX);
    zset_check(&z);
    zset_free(&z);
    z = zset_new(&small, 1, 1);
    memset(name, 'x', 65);
    name[64] = '\0';
    put(&z, &small, name, 1);
    cr_assert_eq(z.encoding, ZSET_LISTPACK);
    name[64] = 'x';
    name[65] = '\0';
    put(&z, &small, name, 1);
    cr_assert_eq(z.encoding, ZSET_INDEX);
    zset_compact(&z, &small);
    cr_assert_eq(z.encoding, ZSET_INDEX);
    zset_free(&z);
    z = zset_new(&small, 129, 1);
    cr_assert_eq(z.encoding, ZSET_INDEX);
    zset_free(&z);
}

Test(zset, a_listpack_holds_pairs_as_redis_writes_them) {
    struct zset z = zset_new(&small, 1, 1);
    put(&z, &small, "b", 1.5);
    put(&z, &small, "a", 2);
    put(&z, &small, "inf", -INFINITY);
    put(&z, &small, "zero", -0.0);
    static const char *const want[] = {"inf", "-inf", "zero", "0", "b", "1.5", "a", "2"};
    const unsigned char *lp = z.object;
    const unsigned char *at = listpack_first(lp);
    for (size_t i = 0; i < COUNT_OF(want); i++, at = listpack_next(lp, at))
        cr_assert(listpack_equals(at, bytes_cstr(want[i])), "%s", want[i]);
    cr_assert_null(at);
    zset_free(&z);
}

static void check_copy(const struct zset *z, struct zset_range range) {
    struct zset copy;
    struct zset_iter ours, theirs;
    cr_assert(zset_copy_range(z, &small, range, &copy));
    zset_check(&copy);
    cr_assert_eq(zset_count(&copy), range.count);
    cr_assert_eq(copy.encoding, range.count > small.entries_max ? ZSET_INDEX : ZSET_LISTPACK);
    zset_iter_begin(&ours, &copy, range.is_backward ? range.count - 1 : 0, range.is_backward);
    zset_iter_begin(&theirs, z, range.first, range.is_backward);
    while (zset_iter_next_name(&ours)) {
        char text[NUM_DOUBLE_SHORT_MAX], expected[NUM_DOUBLE_SHORT_MAX];
        cr_assert(zset_iter_next(&theirs) && bytes_equal(ours.name, theirs.name));
        cr_assert(bytes_equal(zset_iter_score_text(&ours, text),
                              bytes_of(expected, num_from_double(expected, theirs.score))));
    }
    put(&copy, &small, "new", 1.5);
    zset_remove_range(&copy, 0, range.count / 2);
    zset_check(&copy);
    zset_free(&copy);
}

Test(zset, a_copy_of_a_range_has_its_members_and_score_texts_and_can_be_changed) {
    static const double scores[] = {-1e300, -7, 0.1, 1.0 / 3, 0x1p62, 0x1p62 + 1024, 9e18, 1e22, 5e-324};
    static const size_t counts[] = {1, 128, 129, 401, 3781, 4000}; /* 60 * 63 + 1 needs a third level */
    struct zset z = zset_new(&small, 1, 1);
    for (unsigned i = 0; i < 4000; i++) {
        char name[16];
        name_of(i, name);
        put(&z, &small, name, i < COUNT_OF(scores) * 10 ? scores[i / 10] : i / 4.0);
    }
    for (size_t i = 0; i < COUNT_OF(counts); i++) {
        check_copy(&z, (struct zset_range){0, counts[i], false});
        check_copy(&z, (struct zset_range){4000 - counts[i], counts[i], false});
        check_copy(&z, (struct zset_range){3999, counts[i], true});
    }
    zset_free(&z);
}

static void count_visit(void *ctx, struct bytes name, struct zset_scanned_score score) {
    (void)name, (void)score;
    ++*(size_t *)ctx;
}

Test(zset, a_scan_visits_everything) {
    for (unsigned size = 10; size <= 5000; size *= 5) {
        struct zset z = zset_new(&small, 1, 1);
        char name[16];
        for (unsigned i = 0; i < size; i++) {
            snprintf(name, sizeof name, "%u", i);
            put(&z, &small, name, 0);
        }
        size_t seen = 0;
        uint64_t cursor = 0;
        size_t steps = 0;
        do {
            cursor = zset_scan(&z, cursor, 10, (struct zset_visitor){count_visit, &seen});
            steps++;
        } while (cursor != 0);
        cr_assert_eq(seen, size);
        cr_assert(z.encoding == ZSET_LISTPACK ? steps == 1 : steps > size / 15);
        zset_free(&z);
    }
}

Test(zset, adding_long_name_fails_when_out_of_memory) {
    struct zset z = zset_new(&small, 1, 1);
    static char name[5000];
    memset(name, 'x', sizeof name - 1);
    struct zset_pos pos = zset_lookup(&z, bytes_cstr(name));
    mem_fail_nth(1);
    bool is_set = zset_set(&z, &small, &pos, bytes_cstr(name), 1);
    mem_fail_nth(0);
    cr_assert(is_set || zset_count(&z) == 0);
    cr_assert_eq(zset_lookup(&z, bytes_cstr(name)).is_found, is_set);
    zset_check(&z);
    zset_free(&z);
}
