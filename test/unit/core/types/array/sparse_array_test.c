/* The sparse array against a sorted list of indexes and texts. */
#include "core/base/num.h"
#include "core/base/rng.h"
#include "core/types/array/sparse_array.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <math.h>
#include <stdlib.h>

enum { MODEL_MAX = 3000, TEXT_MAX = 300 };

struct item {
    uint64_t index;
    uint64_t seed; /* of its text */
};

struct model {
    struct sparse_array array;
    struct item items[MODEL_MAX];
    size_t count;
};

/* Texts of every encoding, and near misses of each. Small seeds give small numbers. */
static struct bytes text_of(uint64_t seed, char text[TEXT_MAX]) {
    static const char *const alphabets[] = {"0123456789", "00123456789999.", "-.01", "ab \x7f",
                                            "a\xff\x80\x01"};
    struct rng rng;
    rng_init(&rng, seed);
    if (seed < 100 || rng_below(&rng, 8) == 0)
        return bytes_of(text, num_from_int(text, (int64_t)seed >> (seed < 100 ? 0 : rng_below(&rng, 4))));
    const char *alphabet = alphabets[rng_below(&rng, COUNT_OF(alphabets))];
    size_t len = rng_below(&rng, rng_below(&rng, 20) == 0 ? TEXT_MAX : 22);
    size_t letters = strlen(alphabet) + (alphabet[0] == 'a'); /* with NUL */
    for (size_t i = 0; i < len; i++)
        text[i] = i == 0 && rng_below(&rng, 4) == 0 ? '-' : alphabet[rng_below(&rng, letters)];
    return bytes_of(text, len);
}

static bool holds(uint64_t cell, uint64_t seed) {
    char text[TEXT_MAX], scratch[ARRAY_CELL_TEXT_MAX];
    return cell != ARRAY_CELL_EMPTY && bytes_equal(array_cell_text(cell, scratch), text_of(seed, text));
}

Test(array_cell, every_text_comes_back_and_has_the_value_of_strtold) {
    struct array_cell_pool pool = {0};
    struct rng rng;
    rng_init(&rng, 1);
    for (int i = 0; i < 100000; i++) {
        char text[TEXT_MAX];
        long double wanted = 0, found = 0;
        uint64_t seed = rng_next(&rng);
        uint64_t cell = array_cell_adopt(&pool, array_cell_new(text_of(seed, text)));
        must(holds(cell, seed));
        must(array_cell_width(cell) == 8 || cell >> 8 * array_cell_width(cell) == 0);
        bool is_number = num_parse_longdouble(text_of(seed, text), &wanted);
        must(array_cell_number(cell, &found) == is_number);
        must(!is_number || (found == wanted && !signbit(found) == !signbit(wanted)));
        array_cell_free(&pool, cell);
    }
    cr_assert_eq(pool.bytes, 0);
}

static size_t rank_of(const struct model *m, uint64_t index) {
    size_t at = 0;
    for (size_t step = 4096; step > 0; step /= 2)
        at += at + step <= m->count && m->items[at + step - 1].index < index ? step : 0;
    return at;
}

static void put(struct model *m, uint64_t index, uint64_t seed) {
    char text[TEXT_MAX];
    size_t at = rank_of(m, index);
    bool is_new = at == m->count || m->items[at].index != index;
    if (is_new && m->count == MODEL_MAX)
        return;
    must(sparse_array_put(&m->array, index, text_of(seed, text)) == is_new);
    if (is_new)
        memmove(m->items + at + 1, m->items + at, (m->count++ - at) * sizeof *m->items);
    m->items[at] = (struct item){index, seed};
}

static void remove_range(struct model *m, uint64_t low, uint64_t high) {
    size_t first = rank_of(m, low), end = rank_of(m, high + 1);
    must(sparse_array_remove(&m->array, low, high) == end - first);
    memmove(m->items + first, m->items + end, (m->count - end) * sizeof *m->items);
    m->count -= end - first;
}

static void compare_range(const struct model *m, const struct sparse_array *a, uint64_t from, uint64_t to) {
    struct sparse_array_iter it;
    size_t first = rank_of(m, from < to ? from : to), end = rank_of(m, (from < to ? to : from) + 1);
    sparse_array_iter_init(&it, a, NULL, from, to);
    for (size_t i = 0; i < end - first; i++) {
        const struct item *item = &m->items[from <= to ? first + i : end - 1 - i];
        must(sparse_array_iter_next(&it) && it.index == item->index && holds(it.cell, item->seed));
        must(sparse_array_find(a, it.index) == it.cell);
    }
    must(!sparse_array_iter_next(&it));
    uint64_t cells[ARRAY_LEAF_COUNT_MAX];
    size_t seen = 0;
    sparse_array_iter_init(&it, a, NULL, from, to);
    for (size_t count; (count = sparse_array_iter_cells(&it, cells)) != 0;)
        for (size_t i = 0; i < count; i++, seen++)
            must(cells[i] ==
                 sparse_array_find(a, m->items[from <= to ? first + seen : end - 1 - seen].index));
    must(seen == end - first);
    must(from != to || end != first || sparse_array_find(a, from) == ARRAY_CELL_EMPTY);
}

static uint64_t pick_index(struct rng *rng, unsigned pattern, unsigned step) {
    switch (pattern) {
    case 0: return step;
    case 1: return SPARSE_ARRAY_INDEX_MAX - step;
    case 2: return rng_below(rng, 300);
    case 3: return 65000 + rng_below(rng, 2000);
    case 4: return rng_below(rng, 1000000);
    case 5: return rng_next(rng) % SPARSE_ARRAY_INDEX_MAX >> rng_below(rng, 64);
    default: return (rng_below(rng, 8) << 61) + rng_below(rng, 400);
    }
}

static void run_model(uint64_t seed) {
    struct model *m = mem_zalloc(sizeof *m);
    struct rng rng;
    rng_init(&rng, seed);
    for (unsigned step = 0; step < 5000; step++) {
        uint64_t index = pick_index(&rng, (unsigned)(seed % 7), step);
        uint64_t known = m->count == 0 ? 0 : m->items[rng_below(&rng, m->count)].index;
        uint64_t choice = rng_below(&rng, 1000);
        if (choice < (step < 3000 ? 900U : 200U))
            put(m, choice < 100 ? known : index, seed / 7 % 2 ? rng_next(&rng) : rng_below(&rng, 101));
        else if (choice < 998)
            remove_range(m, known, known);
        else
            remove_range(m, known < index ? known : index, known < index ? index : known);
        compare_range(m, &m->array, index, step % 100 == 0 ? known : index);
        must(sparse_array_length(&m->array) == (m->count == 0 ? 0 : m->items[m->count - 1].index + 1));
        if (step % 500 != 499)
            continue;
        struct sparse_array copy = sparse_array_dup(&m->array);
        sparse_array_check(&m->array);
        compare_range(m, &copy, 0, SPARSE_ARRAY_INDEX_MAX);
        while (!sparse_array_clear_step(&copy, BUDGET_FIXED(BUDGET_BLOCK_WORK)))
            sparse_array_check(&copy);
        cr_assert_eq(copy.pool.bytes, 0);
    }
    remove_range(m, 0, SPARSE_ARRAY_INDEX_MAX);
    cr_assert_eq(m->array.pool.bytes, 0);
    mem_free(m);
}

Test(sparse_array, matches_the_model) {
    for (uint64_t seed = 0; seed < test_rounds(14); seed++)
        run_model(seed);
}

/* The multiplier visits every index once: ascending, descending or scattered. */
Test(sparse_array, consecutive_indexes_end_up_dense_in_any_order) {
    enum { COUNT = 1 << 16 };
    static const uint64_t multipliers[] = {1, COUNT - 1, 40503};
    for (size_t i = 0; i < COUNT_OF(multipliers); i++) {
        struct sparse_array a = {0};
        for (uint64_t n = 0; n < COUNT; n++)
            sparse_array_put(&a, n * multipliers[i] % COUNT, BYTES_LIT("seven b"));
        sparse_array_check(&a);
        struct sparse_array_stats stats = sparse_array_stats(&a, true);
        cr_assert_eq(stats.leaves, COUNT / ARRAY_LEAF_COUNT_MAX);
        cr_assert_eq(stats.dense_leaves, stats.leaves);
        cr_assert_gt(stats.inner_nodes, 1);
        cr_assert_eq(stats.dense_rows, COUNT);
        for (uint64_t n = 0; n < COUNT; n += 1024) {
            uint64_t low = n * multipliers[i] % COUNT;
            cr_assert_eq(sparse_array_remove(&a, low, low + 1023), 1024);
            sparse_array_check(&a);
        }
        cr_assert_eq(a.pool.bytes, 0);
    }
}

Test(sparse_array, a_frozen_tree_of_three_levels_stays_as_it_was) {
    enum { COUNT = 40000 };
    struct sparse_array a = {0};
    struct rng rng;
    char text[TEXT_MAX];
    rng_init(&rng, 1);
    for (uint64_t n = 0; n < COUNT; n++)
        sparse_array_put(&a, 3 * n, text_of(n, text));
    struct sparse_array frozen = a;
    struct cow_account *account = cow_account_new();
    struct cow *cow = cow_begin(&a.pool.cow, (struct cow_charge){.account = account});
    for (int i = 0; i < COUNT; i++) {
        uint64_t index = rng_below(&rng, 4 * COUNT);
        if (i % 100 == 0)
            sparse_array_remove(&a, index, index + rng_below(&rng, 1000));
        sparse_array_put(&a, index, text_of(rng_next(&rng), text));
    }
    sparse_array_check(&a);
    struct sparse_array_iter it;
    sparse_array_iter_init(&it, &frozen, cow, 0, SPARSE_ARRAY_INDEX_MAX);
    for (uint64_t n = 0; n < COUNT; n++)
        must(sparse_array_iter_next(&it) && it.index == 3 * n && holds(it.cell, n));
    cr_assert(!sparse_array_iter_next(&it));
    cr_assert_gt(cow_account_bytes(account), COUNT);
    cr_assert(!cow_finish(cow) && cow_free_step(cow, BUDGET_UNLIMITED) && !cow_is_frozen(&a.pool.cow));
    mem_free(account);
    cr_assert(sparse_array_clear_step(&a, BUDGET_UNLIMITED));
}
