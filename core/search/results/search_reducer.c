/* search_reducer.c: the REDUCE functions.
 *
 * The state of a reducer counts the values that it has seen. MIN and MAX also keep the extreme, and SUM, AVG and
 * STDDEV keep exact sums (search_sum.h). COUNT_DISTINCT keeps a set (search_set.h), and the other functions keep
 * a tree of rows (search_tree.h):
 *
 *   function                 a row of its tree                         rows kept
 *   TOLIST                   the value                                 all
 *   QUANTILE                 the number, with its frequency            all
 *   FIRST_VALUE              the value, BY, the order of the input     one
 *   RANDOM_SAMPLE            the value, a random rank                  the size of the sample
 *
 * An exported state has these fields (core/base/pack.h):
 *
 *   each row or member         a u8 of ROW_TAG, the values (search_pack.h), and for QUANTILE the frequency as a u64
 *   u8                         the function's kind
 *   without a tree or a set    the count as a u64, and then the extreme as a double or the sums, if it has any */
#include "core/search/results/search_reducer.h"

#include "core/search/results/search_set.h"
#include "core/search/results/search_sum.h"

#include <math.h>

enum { SAMPLE_MAX = 1000, ADD_WORK = 20, FINISH_WORK = 100 };
enum { WIDTH_MAX = 2 + SEARCH_SORT_KEYS_MAX + SEARCH_GROUP_KEYS_MAX };

enum { ROW_TAG = 0xff };

/* The functions from QUANTILE on keep values. */
enum kind { COUNT, MINIMUM, MAXIMUM, SUM, AVERAGE, DEVIATION, QUANTILE, DISTINCT, LIST, FIRST, SAMPLE };

struct function {
    const char *name;
    enum kind kind;
    bool is_numeric;    /* the function skips values that cannot be converted to a number */
    unsigned sum_count; /* the length of state.sums */
    bool (*parse_rest)(struct search_reducer *reducer, struct search_args *args,
                       const struct search_reducer_input *input);
};

struct search_reducer {
    const struct function *function;
    double fraction;             /* QUANTILE */
    struct search_layout layout; /* of the tree */
    struct search_sort_key *keys;
    unsigned columns[]; /* the column of the input for each value in a row of the tree */
};

/* Only the first search_reducer_state_bytes of a state exist. */
struct state {
    uint64_t count; /* of the values that were not skipped */
    union {
        double extreme;
        uint64_t passed;            /* values read so far, while QUANTILE finishes or TOLIST adds an array */
        struct search_value *items; /* while a list finishes */
    };
    union {
        struct search_tree tree;
        struct search_set set;
        struct search_sum sums[2]; /* of the numbers, and of their squares */
    };
};

/* ---- arguments ---- */

static bool parse_column(const struct search_reducer *reducer, struct search_args *args,
                         const struct search_reducer_input *input, unsigned *column_out) {
    *column_out = 0;
    if (args->count == 0)
        return search_fail(args->why, "SEARCH_PARSE_ARGS Missing arguments for %s", reducer->function->name);
    int column =
        input->columns.find(input->columns.ctx, search_args_property(search_args_take(args)), args->why);
    *column_out = (unsigned)column;
    return column >= 0;
}

/* Orders the tree by a further column of the input, instead of by the value. */
static void order_by(struct search_reducer *reducer, struct search_sort_key key) {
    unsigned at = reducer->layout.width++;
    must(at < WIDTH_MAX);
    reducer->columns[at] = key.column;
    reducer->keys[at - 1] = (struct search_sort_key){at, key.is_descending};
    reducer->layout.key_count = at;
}

static bool parse_first(struct search_reducer *reducer, struct search_args *args,
                        const struct search_reducer_input *input) {
    if (search_args_accept(args, "BY")) {
        struct search_sort_key key;
        if (!parse_column(reducer, args, input, &key.column))
            return false;
        key.is_descending = !search_args_accept(args, "ASC") && search_args_accept(args, "DESC");
        order_by(reducer, key);
    }
    for (unsigned i = 0; i < input->order_count; i++)
        order_by(reducer, input->order[i]);
    reducer->layout.rows_max = 1;
    return true;
}

static bool parse_quantile(struct search_reducer *reducer, struct search_args *args,
                           const struct search_reducer_input *input) {
    (void)input;
    int64_t resolution; /* checked but unused, because the result is exact */
    if (!search_args_double(args, "QUANTILE", -HUGE_VAL, HUGE_VAL, &reducer->fraction))
        return false;
    if (reducer->fraction < 0 || reducer->fraction > 1)
        return search_fail(args->why, "SEARCH_PARSE_ARGS Percentage must be between 0.0 and 1.0");
    return args->count == 0 || search_args_int(args, "<resolution>", 1, SAMPLE_MAX, &resolution);
}

static bool parse_sample(struct search_reducer *reducer, struct search_args *args,
                         const struct search_reducer_input *input) {
    (void)input;
    int64_t size;
    if (!search_args_int(args, "<sample size>", 0, INT64_MAX, &size))
        return false;
    /* This only adds the sort column. search_reducer_add_step fills it with a random rank. */
    order_by(reducer, (struct search_sort_key){reducer->columns[0], false});
    reducer->layout.rows_max = (uint64_t)size;
    return size <= SAMPLE_MAX || search_fail(args->why, "SEARCH_PARSE_ARGS Sample size too large");
}

static const struct function functions[] = {
    {"COUNT", COUNT, false, 0, NULL},
    {"MIN", MINIMUM, true, 0, NULL},
    {"MAX", MAXIMUM, true, 0, NULL},
    {"SUM", SUM, true, 1, NULL},
    {"AVG", AVERAGE, true, 1, NULL},
    {"STDDEV", DEVIATION, true, 2, NULL},
    {"QUANTILE", QUANTILE, true, 0, parse_quantile},
    {"COUNT_DISTINCT", DISTINCT, false, 0, NULL},
    {"COUNT_DISTINCTISH", DISTINCT, false, 0, NULL},
    {"TOLIST", LIST, false, 0, NULL},
    {"FIRST_VALUE", FIRST, false, 0, parse_first},
    {"RANDOM_SAMPLE", SAMPLE, false, 0, parse_sample},
};

static bool parse_arguments(struct search_reducer *reducer, struct search_args args,
                            const struct search_reducer_input *input) {
    const struct function *function = reducer->function;
    const struct bytes *first = args.at;
    if (function->kind == COUNT)
        return args.count == 0 || search_fail(args.why, "SEARCH_ATTR_BAD Count accepts 0 values only");
    if (!parse_column(reducer, &args, input, &reducer->columns[0]))
        return false;
    return function->parse_rest == NULL ||
           (function->parse_rest(reducer, &args, input) &&
            (args.count == 0 || search_args_fail_unknown(&args, first, function->name)));
}

const struct search_reducer *search_reducer_parse(struct bytes function, struct search_args args,
                                                  const struct search_reducer_input *input,
                                                  struct arena *arena) {
    for (size_t i = 0; i < COUNT_OF(functions); i++) {
        if (!bytes_is_word(function, functions[i].name))
            continue;
        size_t width = 2 + input->order_count;
        struct search_reducer *reducer = arena_zalloc(arena, sizeof *reducer + width * sizeof(unsigned));
        reducer->function = &functions[i];
        reducer->keys = arena_zalloc(arena, width * sizeof *reducer->keys);
        reducer->layout =
            (struct search_layout){.keys = reducer->keys, .key_count = 1, .width = 1, .rows_max = UINT64_MAX};
        return parse_arguments(reducer, args, input) ? reducer : NULL;
    }
    search_fail(args.why, "SEARCH_REDUCER_NOT_FOUND No such reducer: %.*s", SEARCH_SHOWN(function));
    return NULL;
}

bool search_reducer_picks_values(const struct search_reducer *reducer) {
    enum kind kind = reducer->function->kind;
    return kind == LIST || kind == FIRST || kind == SAMPLE;
}

const struct search_reducer *search_reducer_copy(const struct search_reducer *reducer, unsigned column,
                                                 struct arena *arena) {
    size_t bytes = sizeof *reducer + reducer->layout.width * sizeof *reducer->columns;
    struct search_reducer *copy = memcpy(arena_alloc(arena, bytes), reducer, bytes);
    copy->columns[0] = column;
    return copy;
}

static bool has_tree(enum kind kind) {
    return kind >= QUANTILE && kind != DISTINCT;
}

size_t search_reducer_state_bytes(const struct search_reducer *reducer) {
    enum kind kind = reducer->function->kind;
    if (kind == COUNT)
        return offsetof(struct state, extreme);
    size_t kept_bytes = kind == DISTINCT ? sizeof(struct search_set)
                        : has_tree(kind) ? sizeof(struct search_tree)
                                         : 0;
    return offsetof(struct state, sums) + kept_bytes +
           reducer->function->sum_count * sizeof(struct search_sum);
}

/* ---- adding and merging ---- */

static void add_extreme(enum kind kind, struct state *state, double number) {
    if (state->count == 0)
        state->extreme = number;
    else
        state->extreme = kind == MINIMUM ? fmin(state->extreme, number) : fmax(state->extreme, number);
}

/* Reads the reducer's argument from a row. Returns false if the function skips this row. */
ATTR_HOT_INLINE bool read_value(const struct search_reducer *reducer, const struct search_value *row,
                                struct search_value *value_out) {
    enum kind kind = reducer->function->kind;
    *value_out = search_value_of_number(0);
    if (reducer->function->is_numeric)
        return search_value_to_number(row[reducer->columns[0]], &value_out->number);
    if (kind != COUNT)
        *value_out = row[reducer->columns[0]];
    if (kind == FIRST && value_out->kind == SEARCH_VALUE_ABSENT)
        value_out->kind = SEARCH_VALUE_NULL;
    return value_out->kind != SEARCH_VALUE_ABSENT &&
           !(kind == DISTINCT && value_out->kind == SEARCH_VALUE_NULL);
}

/* Adds each item of an array to the state of TOLIST. Returns false if the budget has ended first. */
static bool add_items(const struct search_reducer *reducer, struct state *state, struct search_value array,
                      struct search_pool *pool) {
    while (state->passed < array.len) {
        search_tree_add(&state->tree, &reducer->layout, pool, &array.items[state->passed++], 1);
        state->count++;
        if (!budget_has_left(pool->budget))
            return false;
    }
    state->passed = 0;
    return true;
}

bool search_reducer_add_step(const struct search_reducer *reducer, void *state,
                             const struct search_value *row, struct search_pool *pool) {
    struct state *own = state;
    struct search_value values[WIDTH_MAX];
    enum kind kind = reducer->function->kind;
    budget_charge(pool->budget, ADD_WORK);
    if (!read_value(reducer, row, &values[0]))
        return true;
    if (kind == LIST && values[0].kind == SEARCH_VALUE_ARRAY)
        return add_items(reducer, own, values[0], pool);
    switch (kind) {
    case COUNT: break;
    case MINIMUM:
    case MAXIMUM: add_extreme(kind, own, values[0].number); break;
    case SUM:
    case AVERAGE:
    case DEVIATION:
        search_sum_add(&own->sums[0], values[0].number);
        if (kind == DEVIATION)
            search_sum_add_product(&own->sums[1], values[0].number, values[0].number);
        break;
    case DISTINCT: search_set_add(&own->set, pool, values[0]); break;
    case QUANTILE:
    case LIST:
    case FIRST:
    case SAMPLE:
        for (unsigned i = 1; i < reducer->layout.width; i++)
            values[i] = kind == SAMPLE ? search_value_of_number((double)rng_next(&pool->rng))
                                       : row[reducer->columns[i]];
        search_tree_add(&own->tree, &reducer->layout, pool, values, 1);
        break;
    }
    own->count++;
    return true;
}

static void add_distinct_batch(const struct search_reducer *reducer, struct search_reducer_batch batch,
                               struct search_pool *pool) {
    struct search_set *sets[SEARCH_SET_BATCH_MAX];
    struct search_value values[SEARCH_SET_BATCH_MAX];
    unsigned count = 0;
    for (size_t i = 0; i < batch.count; i++) {
        struct state *state = batch.states[i];
        if (!read_value(reducer, batch.rows + i * batch.width, &values[count]))
            continue;
        sets[count++] = &state->set;
        state->count++;
    }
    if (count != 0)
        search_set_add_batch(sets, pool, values, count);
}

void search_reducer_add_batch(const struct search_reducer *reducer, struct search_reducer_batch batch,
                              struct search_pool *pool) {
    enum kind kind = reducer->function->kind;
    budget_charge(pool->budget, (int64_t)batch.count * ADD_WORK / 2);
    if (kind == DISTINCT) {
        add_distinct_batch(reducer, batch, pool);
        return;
    }
    for (size_t i = 0; i < batch.count; i++) {
        struct state *state = batch.states[i];
        const struct search_value *row = batch.rows + i * batch.width;
        if (kind == COUNT) {
            state->count++;
        } else if ((kind == SUM || kind == AVERAGE) && row[reducer->columns[0]].kind == SEARCH_VALUE_NUMBER) {
            search_sum_add(&state->sums[0], row[reducer->columns[0]].number);
            state->count++;
        } else {
            must(search_reducer_add_step(reducer, state, row, pool));
        }
    }
}

bool search_reducer_merge_step(const struct search_reducer *reducer, void *state, void *other,
                               struct search_pool *pool) {
    struct state *own = state, *from = other;
    enum kind kind = reducer->function->kind;
    budget_charge(pool->budget, ADD_WORK);
    if (own->count == 0) {
        memcpy(own, from, search_reducer_state_bytes(reducer));
        return true;
    }
    while (kind == DISTINCT && from->set.count != 0) {
        search_set_add(&own->set, pool, search_set_take(&from->set, pool));
        if (!budget_has_left(pool->budget))
            return false;
    }
    while (has_tree(kind) && from->tree.count != 0) {
        struct search_row *row = search_tree_take_first(&from->tree, pool);
        search_tree_add(&own->tree, &reducer->layout, pool, row->values, row->count);
        search_tree_release(row, &reducer->layout, pool);
        if (!budget_has_left(pool->budget))
            return false;
    }
    if ((kind == MINIMUM || kind == MAXIMUM) && from->count != 0)
        add_extreme(kind, own, from->extreme);
    for (unsigned i = 0; i < reducer->function->sum_count; i++)
        search_sum_merge(&own->sums[i], &from->sums[i]);
    own->count += from->count;
    return true;
}

/* ---- other nodes ---- */

bool search_reducer_export_step(const struct search_reducer *reducer, void *state, struct search_pool *pool,
                                struct buf *out) {
    struct state *own = state;
    enum kind kind = reducer->function->kind;
    budget_charge(pool->budget, ADD_WORK);
    while (kind == DISTINCT && own->set.count != 0) {
        struct search_value value = search_set_take(&own->set, pool);
        pack_put_u8(out, ROW_TAG);
        search_pack_put(&value, 1, pool, out);
        if (!budget_has_left(pool->budget))
            return false;
    }
    while (has_tree(kind) && own->tree.count != 0) {
        const struct search_row *row = search_tree_take_first(&own->tree, pool);
        pack_put_u8(out, ROW_TAG);
        search_pack_put(row->values, reducer->layout.width, pool, out);
        if (kind == QUANTILE)
            pack_put_u64(out, row->count);
        if (!budget_has_left(pool->budget))
            return false;
    }
    pack_put_u8(out, (uint8_t)kind);
    if (kind < QUANTILE)
        pack_put_u64(out, own->count);
    if (kind == MINIMUM || kind == MAXIMUM)
        pack_put_double(out, own->extreme);
    for (unsigned i = 0; i < reducer->function->sum_count; i++)
        search_sum_export(&own->sums[i], out);
    return true;
}

static void import_kept_row(const struct search_reducer *reducer, struct state *state,
                            struct search_pool *pool, struct search_pack_input *input) {
    struct search_value values[WIDTH_MAX];
    struct pack_reader *reader = &input->reader;
    bool is_quantile = reducer->function->kind == QUANTILE;
    if (!search_pack_take(input, reducer->layout.width, pool, values))
        return;
    uint64_t count = is_quantile ? pack_take_up_to(reader, SEARCH_PACK_COUNT_MAX - state->count) : 1;
    bool is_valid =
        is_quantile ? values[0].kind == SEARCH_VALUE_NUMBER : values[0].kind != SEARCH_VALUE_ABSENT;
    if (!pack_require(reader, is_valid && count != 0))
        return;
    search_tree_add(&state->tree, &reducer->layout, pool, values, count);
    state->count += count;
}

/* Imports the member whose ROW_TAG has been read, and some that follow it. */
static void import_members(struct state *state, struct search_pool *pool, struct search_pack_input *input) {
    enum { BATCH_BYTES_MAX = 4096 };
    struct search_set *sets[SEARCH_SET_BATCH_MAX];
    struct search_value values[SEARCH_SET_BATCH_MAX];
    const struct bytes *rest = &input->reader.rest;
    unsigned count = 0;
    for (size_t before = rest->len;; (void)pack_take_u8(&input->reader)) {
        if (!search_pack_take(input, 1, pool, &values[count]))
            return;
        sets[count++] = &state->set;
        if (count == SEARCH_SET_BATCH_MAX || before - rest->len > BATCH_BYTES_MAX || rest->len == 0 ||
            (uint8_t)rest->ptr[0] != ROW_TAG)
            break;
    }
    search_set_add_batch(sets, pool, values, count);
    state->count += count;
}

bool search_reducer_import_step(const struct search_reducer *reducer, void *state, struct search_pool *pool,
                                struct search_pack_input *input) {
    struct state *own = state;
    struct pack_reader *reader = &input->reader;
    enum kind kind = reducer->function->kind;
    uint8_t tag;
    budget_charge(pool->budget, ADD_WORK);
    while ((tag = pack_take_u8(reader)) == ROW_TAG && kind >= QUANTILE) {
        if (kind == DISTINCT)
            import_members(own, pool, input);
        else
            import_kept_row(reducer, own, pool, input);
        if (!budget_has_left(pool->budget))
            return false;
    }
    if (!pack_require(reader, tag == kind && (kind != FIRST || own->count != 0)) || kind >= QUANTILE)
        return true;
    uint64_t count = pack_take_up_to(reader, SEARCH_PACK_COUNT_MAX - own->count);
    if (kind == MINIMUM || kind == MAXIMUM) {
        double extreme = pack_take_double(reader);
        if (count != 0)
            add_extreme(kind, own, extreme);
    }
    for (unsigned i = 0; i < reducer->function->sum_count; i++)
        search_sum_import(&own->sums[i], reader);
    own->count += count;
    return true;
}

/* ---- results ---- */

static bool finish_quantile(double fraction, struct state *state, struct search_pool *pool,
                            struct search_value *result) {
    *result = search_value_of_number((double)NAN);
    while (state->tree.count != 0) {
        const struct search_row *row = search_tree_take_first(&state->tree, pool);
        *result = row->values[0];
        state->passed += row->count;
        if ((double)state->passed >= fraction * (double)state->count)
            break;
        if (!budget_has_left(pool->budget))
            return false;
    }
    return true;
}

/* Moves the values of the tree into an array. The items are shared, but count towards the memory limit like copies.
 * Otherwise the reply for lists of lists could grow exponentially. */
static bool finish_list(struct state *state, struct search_pool *pool, struct search_value *result) {
    if (result->kind == SEARCH_VALUE_ABSENT) {
        state->items = arena_alloc(&pool->arena, state->tree.count * sizeof *state->items);
        *result = (struct search_value){.kind = SEARCH_VALUE_ARRAY, .items = state->items};
    }
    while (state->tree.count != 0) {
        struct search_value item = search_tree_take_first(&state->tree, pool)->values[0];
        size_t bytes = search_value_bytes(item);
        state->items[result->len++] = item;
        pool->shared_bytes += bytes;
        if (!budget_spend(pool->budget, (int64_t)(bytes / 4)))
            return false;
    }
    return true;
}

bool search_reducer_finish_step(const struct search_reducer *reducer, void *state, struct search_pool *pool,
                                struct search_value *result) {
    struct state *own = state;
    bool is_empty = own->count == 0;
    double number = (double)own->count;
    budget_charge(pool->budget, FINISH_WORK);
    switch (reducer->function->kind) {
    case COUNT: break;
    case MINIMUM: number = is_empty ? HUGE_VAL : own->extreme; break;
    case MAXIMUM: number = is_empty ? -HUGE_VAL : own->extreme; break;
    case SUM: number = is_empty ? (double)NAN : search_sum_value(&own->sums[0]); break;
    case AVERAGE: number = is_empty ? (double)NAN : search_sum_value(&own->sums[0]) / number; break;
    case DEVIATION: number = search_sum_deviation(own->sums[0], own->sums[1], own->count); break;
    case DISTINCT: number = (double)own->set.count; break;
    case QUANTILE: return finish_quantile(reducer->fraction, own, pool, result);
    case LIST:
    case SAMPLE: return finish_list(own, pool, result);
    case FIRST: *result = own->tree.last->values[0]; return true;
    }
    *result = search_value_of_number(number);
    return true;
}
