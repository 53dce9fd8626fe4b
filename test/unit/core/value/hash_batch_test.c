/* Tests batches and shared names against an ordered list of rows that is changed one field at a time. A small hash must
 * serialise to exactly the listpack of that list. */
#include "core/value/hash_batch.h"

#include "core/base/mem.h"
#include "core/ds/listpack.h"
#include "core/value/hash_names.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { ROWS_MAX = 400, TEXT_MAX = 300, HASHES = 6, DBS = 2, ARGS_MAX = 1500 };

struct text {
    size_t len;
    char of[TEXT_MAX];
};

struct row {
    struct text field;
    struct text value;
    int64_t expire_ms;
};

struct model {
    struct entry *entry;
    struct row rows[ROWS_MAX];
    size_t count;
    bool has_ttls;
    bool is_table;
};

struct world {
    struct rng rng;
    struct hash_limits limits;
    struct hash_names_store *stores[2];
    size_t name_count;
    size_t shared_seen;
    struct model models[HASHES];
};

static struct bytes view(const struct text *text) {
    return bytes_of(text->of, text->len);
}

/* Short and long strings, integers of several widths, the empty string, and names that differ only in the middle. */
static struct text name_of(size_t n) {
    static const char *const formats[] = {
        "f%zu", "%zu", "field:%zu", "-%zu000000000", "long-prefix-%zu-long-suffix", "%zu.5", "%064zu"};
    struct text text;
    text.len = n == 4 ? 0 : (size_t)snprintf(text.of, TEXT_MAX, formats[n % COUNT_OF(formats)], n);
    return text;
}

static struct text random_value(struct world *w) {
    struct text text = name_of(rng_below(&w->rng, 14));
    if (rng_below(&w->rng, 2) == 0) {
        text.len = rng_below(&w->rng, 400) == 0 ? 120 + rng_below(&w->rng, 12) : 3;
        memset(text.of, 'a' + (int)rng_below(&w->rng, 26), text.len);
    }
    return text;
}

static size_t model_find(const struct model *m, struct bytes field) {
    size_t i = 0;
    while (i < m->count && !bytes_equal(view(&m->rows[i].field), field))
        i++;
    return i;
}

static void model_remove(struct model *m, size_t i) {
    memmove(&m->rows[i], &m->rows[i + 1], (--m->count - i) * sizeof *m->rows);
}

static void model_insert(struct model *m, struct row row) {
    size_t i = row.expire_ms == HASH_NO_EXPIRE ? m->count : 0;
    while (i < m->count && m->rows[i].expire_ms != HASH_NO_EXPIRE && m->rows[i].expire_ms < row.expire_ms)
        i++;
    memmove(&m->rows[i + 1], &m->rows[i], (m->count++ - i) * sizeof *m->rows);
    m->rows[i] = row;
}

static void model_move(struct model *m, size_t i, int64_t expire_ms) {
    struct row row = m->rows[i];
    row.expire_ms = expire_ms;
    model_remove(m, i);
    model_insert(m, row);
}

static enum hash_result model_put(struct model *m, const struct hash_limits *limits, struct row row) {
    size_t i = model_find(m, view(&row.field));
    m->has_ttls |= row.expire_ms >= 0;
    m->is_table |= row.field.len > limits->string_bytes_max || row.value.len > limits->string_bytes_max ||
                   (i == m->count && m->count >= limits->fields_max);
    if (i == m->count) {
        row.expire_ms = row.expire_ms < 0 ? HASH_NO_EXPIRE : row.expire_ms;
        model_insert(m, row);
        return HASH_ADDED;
    }
    m->rows[i].value = row.value;
    if (row.expire_ms >= 0 || (row.expire_ms == HASH_NO_EXPIRE && m->rows[i].expire_ms != HASH_NO_EXPIRE))
        model_move(m, i, row.expire_ms);
    return HASH_REPLACED;
}

static void expect_row(const struct row *row, const struct hash_item *item) {
    must(bytes_equal(item->field, view(&row->field)));
    must(bytes_equal(item->value, view(&row->value)));
    must(item->expire_ms == row->expire_ms);
}

static void expect_sample(void *ctx, const struct hash_item *item) {
    const struct model *m = ctx;
    must(model_find(m, item->field) < m->count);
    expect_row(&m->rows[model_find(m, item->field)], item);
}

static void expect_same(struct world *w, struct model *m) {
    struct hash_item item;
    entry_check(m->entry);
    cr_assert_eq(hash_count(m->entry), m->count);
    cr_assert_str_eq(entry_encoding_name(m->entry), m->is_table   ? "hashtable"
                                                    : m->has_ttls ? "listpackex"
                                                                  : "listpack");
    w->shared_seen += entry_object_encoding(m->entry) == HASH_SHARED;
    unsigned char *wanted = listpack_new(0);
    struct hash_iter iter = hash_iter_begin(m->entry);
    for (const struct row *row = m->rows; row < m->rows + m->count; row++) {
        must(hash_find(m->entry, view(&row->field), &item));
        expect_row(row, &item);
        must(hash_iter_next(&iter, &item));
        if (!m->is_table)
            expect_row(row, &item);
        wanted = listpack_append(listpack_append(wanted, view(&row->field)), view(&row->value));
        if (m->has_ttls)
            wanted = listpack_append_int(wanted, row->expire_ms == HASH_NO_EXPIRE ? 0 : row->expire_ms);
    }
    must(!hash_iter_next(&iter, &item));
    if (!m->is_table) {
        unsigned char *copy;
        const unsigned char *lp = hash_listpack(m->entry, &copy);
        cr_assert(bytes_equal(bytes_of(lp, listpack_bytes(lp)), bytes_of(wanted, listpack_bytes(wanted))));
        mem_free(copy);
    }
    listpack_free(wanted);
    if (m->count > 0)
        hash_sample(m->entry, 1 + rng_below(&w->rng, 8), &w->rng, (struct hash_visitor){expect_sample, m});
}

static int64_t random_expire(struct world *w, const struct model *m) {
    static const int64_t choices[] = {HASH_NO_EXPIRE, HASH_KEEP_EXPIRE, 5,
                                      70000,          1800000000000,    1800000000001};
    return choices[rng_below(&w->rng, m->has_ttls || rng_below(&w->rng, 12) == 0 ? COUNT_OF(choices) : 2)];
}

enum action { PUT, FIND, REMOVE, EXPIRE, MIXED };

static void batch_step(struct world *w, struct model *m, struct hash_batch *batch, enum action action,
                       const struct text *field, int64_t expire_ms) {
    struct hash_item item;
    if (action == PUT) {
        struct row row = {*field, random_value(w), expire_ms};
        must(hash_batch_put(batch, view(field), view(&row.value), expire_ms) ==
             model_put(m, &w->limits, row));
        return;
    }
    size_t i = model_find(m, view(field));
    must(hash_batch_find(batch, view(field), &item) == (i < m->count));
    if (i == m->count)
        return;
    expect_row(&m->rows[i], &item);
    if (action == REMOVE) {
        hash_batch_remove(batch);
        model_remove(m, i);
    } else if (action == EXPIRE && m->has_ttls && expire_ms != HASH_KEEP_EXPIRE) {
        hash_batch_set_expire(batch, expire_ms);
        model_move(m, i, expire_ms);
    }
}

/* Runs of consecutive names make hashes with equal names likely. Some batches repeat names many times. */
static void run_batch(struct world *w, struct model *m, enum action action, bool is_all) {
    static struct text names[ARGS_MAX];
    static struct bytes fields[ARGS_MAX];
    struct hash_batch batch;
    size_t count_max = rng_below(&w->rng, 60) == 0 ? ARGS_MAX : rng_below(&w->rng, 2) ? 3 : w->name_count;
    size_t count = is_all ? w->name_count - rng_below(&w->rng, 2) : 1 + rng_below(&w->rng, count_max);
    size_t first = is_all ? 0 : rng_below(&w->rng, w->name_count);
    bool is_run = is_all || rng_below(&w->rng, 2) == 0;
    int64_t expire_ms = random_expire(w, m);
    for (size_t i = 0; i < count; i++) {
        names[i] = name_of(is_run ? (first + i) % w->name_count : rng_below(&w->rng, w->name_count));
        fields[i] = view(&names[i]);
    }
    hash_batch_begin(&batch, m->entry, &w->limits, (struct value_elements){fields, count, 1});
    for (size_t i = 0; i < count; i++) {
        must(hash_batch_field(&batch, i).ptr == names[i].of);
        if (action == MIXED && rng_below(&w->rng, 8) == 0)
            expire_ms = random_expire(w, m);
        batch_step(w, m, &batch, action == MIXED ? (enum action)rng_below(&w->rng, MIXED) : action, &names[i],
                   expire_ms);
    }
    hash_batch_end(&batch);
}

static void renew(struct world *w, struct model *m) {
    uint64_t key = rng_next(&w->rng);
    entry_free(m->entry);
    m->entry = hash_new_entry(bytes_of(&key, sizeof key));
    m->count = 0;
    m->has_ttls = m->is_table = false;
    run_batch(w, m, PUT, true);
}

static void step(struct world *w) {
    struct model *m = &w->models[rng_below(&w->rng, HASHES)];
    size_t shard = rng_below(&w->rng, 4) == 0;
    int db = rng_below(&w->rng, 4) == 0 ? (int)rng_below(&w->rng, DBS + 2) : 0;
    struct hash_names_pool *pool = hash_names_store_pool(w->stores[shard], db);
    size_t name = rng_below(&w->rng, 2) ? w->name_count - 1 : rng_below(&w->rng, w->name_count);
    struct row row = {name_of(name), random_value(w), random_expire(w, m)};
    size_t i = model_find(m, view(&row.field));
    uint64_t die = rng_below(&w->rng, 16);
    w->limits.pool = pool;
    if (die <= MIXED) {
        run_batch(w, m, (enum action)die, false);
    } else if (die <= 8) {
        renew(w, m);
    } else if (die <= 11) {
        must(hash_put(m->entry, &w->limits, view(&row.field), view(&row.value), row.expire_ms) ==
             model_put(m, &w->limits, row));
    } else if (die <= 13) {
        must(hash_remove(m->entry, pool, view(&row.field)) == (i < m->count));
        if (i < m->count)
            model_remove(m, i);
    } else if (die == 14) {
        struct entry *copy = entry_dup(m->entry, view(&row.field));
        entry_free(m->entry);
        m->entry = copy;
        hash_share(copy, pool);
    } else if (rng_below(&w->rng, 10) != 0) {
        hash_names_store_review(w->stores[shard]);
        hash_names_store_free_step(w->stores[shard], BUDGET_FIXED(5 * BUDGET_BLOCK_WORK));
        hash_names_store_swap(w->stores[shard], 0, db);
    } else if (db != 0) {
        hash_names_store_drop(w->stores[shard], db);
    } else {
        hash_names_store_free(w->stores[shard]);
        w->stores[shard] = hash_names_store_new(1, DBS);
    }
    expect_same(w, m);
}

Test(hash_batch, batches_and_shared_names_match_single_changes) {
    static const struct {
        size_t names, fields_max, string_bytes_max;
        unsigned steps;
    } runs[] = {{3, 512, 64, 3000},   {6, 512, 200, 3000}, {12, 11, 64, 2000},
                {20, 512, 200, 2000}, {70, 512, 200, 600}, {ROWS_MAX, 512, 200, 80}};
    static struct world w;
    rng_init(&w.rng, test_seed());
    for (size_t r = 0; r < COUNT_OF(runs); r++) {
        w.name_count = runs[r].names;
        w.stores[0] = hash_names_store_new(1, DBS);
        w.stores[1] = hash_names_store_new(1, DBS);
        w.limits = (struct hash_limits){runs[r].fields_max, runs[r].string_bytes_max, 7,
                                        hash_names_store_pool(w.stores[0], 0)};
        for (size_t i = 0; i < HASHES; i++)
            renew(&w, &w.models[i]);
        for (size_t i = 0; i < test_rounds(runs[r].steps); i++)
            step(&w);
        for (size_t i = 0; i < HASHES; i++) {
            entry_free(w.models[i].entry);
            w.models[i].entry = NULL;
        }
        for (size_t i = 0; i < COUNT_OF(w.stores); i++) {
            for (int db = 0; db <= DBS; db++)
                cr_assert_eq(hash_names_store_db_bytes(w.stores[i], db), 0);
            hash_names_store_free_step(w.stores[i], BUDGET_UNLIMITED); /* ends the sweeps that have begun */
            hash_names_store_review(w.stores[i]);
            hash_names_store_free_step(w.stores[i], BUDGET_UNLIMITED);
            cr_assert_eq(hash_names_store_bytes(w.stores[i]), 0);
            hash_names_store_free(w.stores[i]);
        }
    }
    cr_assert_gt(w.shared_seen, test_rounds(2000));
}

/* A hash under the key `key` whose names are made from `names`, built field by field. */
static struct entry *build(struct hash_names_pool *pool, size_t key, size_t names, size_t count,
                           size_t value_len) {
    static const char value[TEXT_MAX] = "v";
    struct hash_limits limits = {1000, 200, 7, pool};
    struct entry *e = hash_new_entry(bytes_of(&key, sizeof key));
    char name[40];
    for (size_t i = 0; i < count; i++) {
        size_t len = (size_t)snprintf(name, sizeof name, "n%zu:%zu", names, i);
        must(hash_put(e, &limits, bytes_of(name, len), bytes_of(value, value_len), HASH_NO_EXPIRE) ==
             HASH_ADDED);
    }
    return e;
}

Test(hash_batch, names_of_only_one_key_are_not_pooled) {
    struct hash_names_store *store = hash_names_store_new(1, DBS);
    struct hash_names_pool *pool = hash_names_store_pool(store, 0);
    for (size_t i = 0; i < 30; i++)
        entry_free(build(pool, i / 10, i / 10, 5, 1));
    cr_assert_eq(hash_names_store_bytes(store), 0);
    hash_names_store_free(store);
}

Test(hash_batch, invented_names_fill_the_pool_only_to_its_limit) {
    enum { LISTS = 30000, KEYS = 3 };
    static struct entry *kept[LISTS];
    struct hash_names_store *store = hash_names_store_new(1, DBS);
    struct hash_names_pool *pool = hash_names_store_pool(store, 0);
    for (size_t i = 0; i < LISTS * KEYS; i++) {
        entry_free(kept[i / KEYS]);
        kept[i / KEYS] = build(pool, i, i / KEYS, 2, 1);
    }
    cr_assert_gt(hash_names_store_bytes(store), HASH_NAMES_POOL_BYTES_MAX * 9 / 10);
    cr_assert_leq(hash_names_store_bytes(store), HASH_NAMES_POOL_BYTES_MAX);
    cr_assert_eq(entry_object_encoding(kept[LISTS - 1]), HASH_LISTPACK);
    for (size_t i = 0; i < LISTS; i++)
        entry_free(kept[i]);
    /* New lists sweep the unused ones out. */
    for (size_t i = 0; i < LISTS * KEYS; i++)
        entry_free(build(pool, i, LISTS + i / KEYS, 2, 1));
    cr_assert_lt(hash_names_store_bytes(store), HASH_NAMES_POOL_BYTES_MAX / 16);
    hash_names_store_free(store);
}

Test(hash_batch, too_many_names_or_values_stay_in_a_listpack) {
    static const size_t cases[][3] = {
        {500, 125, HASH_SHARED}, {530, 125, HASH_LISTPACK}, {3, 126, HASH_LISTPACK}};
    for (size_t c = 0; c <= COUNT_OF(cases); c++) {
        struct hash_names_store *store = hash_names_store_new(1, DBS);
        struct hash_names_pool *pool = hash_names_store_pool(store, 0);
        bool is_listed = c < COUNT_OF(cases);
        for (size_t key = 0; key < 6; key++) {
            struct entry *e =
                is_listed ? build(NULL, key, 0, cases[c][0], cases[c][1]) : build(pool, key, 100000, 900, 1);
            hash_share(e, pool);
            entry_check(e);
            must(key < 5 || entry_object_encoding(e) == (is_listed ? cases[c][2] : HASH_LISTPACK));
            entry_free(e);
        }
        hash_names_store_free(store);
    }
}
