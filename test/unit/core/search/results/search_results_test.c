/* Runs commands on indexes of hashes, in steps of any size and with changes between them. */
#include "core/base/keyhash.h"
#include "core/search/results/search_part.h"
#include "core/search/results/search_set.h"
#include "core/search/results/search_sum.h"
#include "core/value/hash.h"

#include <criterion/criterion.h>
#include <math.h>
#include <stdio.h>

enum { DOCUMENTS = 300, SHARDS_MAX = 5, WORDS_MAX = 64 };

struct world {
    struct search_schema *schema;
    struct search_index *indexes[SHARDS_MAX];
    unsigned shard_count;
    struct entry *entries[DOCUMENTS];
    int64_t step_work;
    bool has_nodes;   /* after the first shard, each two are another node */
    size_t cut_bytes; /* are missing at the end of each node's message */
    bool has_changes;
    struct rng rng;
};

static int split(const char *text, struct bytes words[WORDS_MAX]) {
    int count = 0;
    for (; *text != '\0'; text += *text == ' ') {
        must(count < WORDS_MAX);
        words[count] = bytes_of(text, strcspn(text, " "));
        text += words[count++].len;
    }
    return count;
}

static void replace(struct world *world, unsigned id, bool is_present) {
    char text[100];
    struct bytes words[WORDS_MAX];
    unsigned n = (unsigned)rng_below(&world->rng, 100);
    snprintf(text, sizeof text, "%u n %u copy %u g common,a-tag-of-some-length-%u,%u", id, n, n, n % 7,
             id % 3);
    int count = split(text, words);
    if (world->entries[id] != NULL)
        entry_free(world->entries[id]);
    struct entry *entry = world->entries[id] = is_present ? hash_new_entry(words[0]) : NULL;
    struct hash_limits limits = {.fields_max = 16, .string_bytes_max = 64};
    for (int i = 1; is_present && i < count; i += 2)
        must(hash_put(entry, &limits, words[i], words[i + 1], HASH_NO_EXPIRE) == HASH_ADDED);
    search_index_update(world->indexes[id % world->shard_count], words[0], keyhash_hash(words[0], 1),
                        (struct search_document){.entry = entry}, BUDGET_UNLIMITED);
}

static void world_init(struct world *world) {
    struct bytes words[WORDS_MAX];
    world->schema = search_schema_new(words, split("i SCHEMA n NUMERIC g TAG", words), &(struct buf){0});
    rng_init(&world->rng, 1);
    for (unsigned i = 0; i < world->shard_count; i++)
        world->indexes[i] = search_index_new(world->schema, 1);
    for (unsigned id = 0; id < DOCUMENTS; id++)
        replace(world, id, true);
}

static void world_deinit(struct world *world) {
    for (unsigned id = 0; id < DOCUMENTS; id++)
        replace(world, id, false);
    for (unsigned i = 0; i < world->shard_count; i++)
        must(search_index_free_step(world->indexes[i], BUDGET_FIXED(INT32_MAX)));
    search_schema_free(world->schema);
}

static struct search_document find(void *ctx, struct bytes key) {
    const struct world *world = ctx;
    uint64_t id = 0;
    must(num_parse_uint(key, &id));
    return (struct search_document){.entry = world->entries[id]};
}

/* Changes one document, and recreates two, which can make them trade numbers. */
static void change(struct world *world) {
    unsigned id = (unsigned)rng_below(&world->rng, DOCUMENTS / 4);
    replace(world, (unsigned)rng_below(&world->rng, DOCUMENTS), true);
    for (unsigned i = 0; i < 4; i++)
        replace(world, i % 2 ? DOCUMENTS - 1 - id : id, i >= 2);
}

static struct search_rows *run_part(struct world *world, const struct search_part_options *options) {
    struct buf why = {0};
    struct search_part *part = search_part_new(options, &why);
    while (part != NULL && search_part_step(part, BUDGET_FIXED(world->step_work), &why) == SEARCH_PAUSED)
        if (world->has_changes)
            change(world);
    cr_assert_eq(why.len, 0, "%.*s", (int)why.len, why.ptr);
    struct search_rows *rows = search_part_take_rows(part);
    search_part_free(part);
    return rows;
}

/* Takes `other`, and adds it to `rows` as the result of another node. */
static void send_rows(const struct world *world, struct search_rows *rows, struct search_rows *other) {
    struct buf message = {0}, why = {0};
    while (search_rows_export_step(other, &message, BUDGET_FIXED(world->step_work), &why) == SEARCH_PAUSED)
        continue;
    must(why.len == 0);
    search_rows_free(other);
    message.len -= MIN_OF(message.len, world->cut_bytes);
    size_t bytes = search_rows_bytes(rows) + message.len;
    search_rows_add_exported(rows, &message);
    must(search_rows_bytes(rows) >= bytes);
}

/* Gives the reply, or the error of the merge, as a C string. The documents are gone before the merge. */
static struct buf run(struct world world, enum search_command command, const char *text) {
    struct bytes words[2 + WORDS_MAX] = {0};
    struct search_part_options options = {.command = command,
                                          .argv = words,
                                          .argc = 2 + split(text, words + 2),
                                          .find = find,
                                          .ctx = &world,
                                          .limits = {1000, 10000, 16 << 20, .default_dialect = 2},
                                          .is_alone = true};
    struct search_rows *rows = NULL, *node = NULL;
    world_init(&world);
    for (unsigned i = 0; i < world.shard_count; i++) {
        options.index = world.indexes[i];
        options.random_seed = i;
        struct search_rows *part = run_part(&world, &options);
        if (i == 0) {
            rows = part;
        } else if (!world.has_nodes) {
            search_rows_add(rows, part);
        } else if (i % 2 != 0) {
            node = part;
        } else {
            search_rows_add(node, part);
            send_rows(&world, rows, node);
        }
    }
    world_deinit(&world);

    struct buf reply = {0};
    struct resp_out out;
    while (search_rows_merge_step(rows, BUDGET_FIXED(world.step_work), &reply) == SEARCH_PAUSED)
        continue;
    bool has_failed = reply.len != 0;
    resp_out_init(&out, &reply, 2);
    while (!has_failed && !search_rows_reply_step(rows, UINT64_MAX, &out, BUDGET_FIXED(world.step_work)))
        continue;
    search_rows_free(rows);
    buf_put_char(&reply, '\0');
    return reply;
}

Test(search_results, replies_depend_on_neither_shards_nor_nodes_nor_steps) {
    static const struct {
        enum search_command command;
        const char *text;
    } cases[] = {
        {SEARCH_COMMAND_TAGVALS, "g"},
        {SEARCH_COMMAND_SEARCH, "* SORTBY n DESC LIMIT 20 40"},
        {SEARCH_COMMAND_SEARCH, "* SORTBY g RETURN 1 copy"},
        {SEARCH_COMMAND_AGGREGATE, "* LOAD * FILTER @n>50"},
        {SEARCH_COMMAND_AGGREGATE,
         "* APPLY split(@g) AS s SORTBY 1 @s MAX 30 FILTER @n>9 APPLY upper(@g) AS g"},
        {SEARCH_COMMAND_AGGREGATE,
         "* APPLY split(@g) AS s APPLY @s AS t GROUPBY 2 @s @t REDUCE TOLIST 1 s "
         "REDUCE QUANTILE 2 n 0.9 REDUCE FIRST_VALUE 1 s REDUCE STDDEV 1 n REDUCE MIN 1 n"},
        {SEARCH_COMMAND_AGGREGATE,
         "* SORTBY 1 @g LIMIT 5 99 GROUPBY 1 @g REDUCE TOLIST 1 n AS l GROUPBY 1 @l "
         "REDUCE COUNT 0 AS c REDUCE TOLIST 1 l SORTBY 2 @c DESC LIMIT 2 20"},
        {SEARCH_COMMAND_AGGREGATE, "* APPLY @n%3 AS m GROUPBY 1 @m REDUCE COUNT 0 REDUCE SUM 1 n REDUCE AVG "
                                   "1 n REDUCE MAX 1 n REDUCE MIN 1 g "
                                   "REDUCE COUNT_DISTINCT 1 g REDUCE COUNT_DISTINCTISH 1 n REDUCE "
                                   "FIRST_VALUE 4 g BY n DESC REDUCE RANDOM_SAMPLE 2 m 70"},
        {SEARCH_COMMAND_AGGREGATE, "* GROUPBY 0"},
        {SEARCH_COMMAND_SEARCH, "* LIMIT 0 0"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf expected =
            run((struct world){.shard_count = 1, .step_work = INT32_MAX}, cases[i].command, cases[i].text);
        cr_assert_eq(expected.ptr[0], '*', "%s", expected.ptr);
        for (unsigned k = 0; k < 6; k++) {
            static const int64_t works[] = {1, 100, 10000};
            struct world world = {.shard_count = SHARDS_MAX, .step_work = works[k / 2], .has_nodes = k % 2};
            struct buf reply = run(world, cases[i].command, cases[i].text);
            cr_assert_str_eq(reply.ptr, expected.ptr, "%s", cases[i].text);
            buf_deinit(&reply);
        }
        for (size_t cut = 1; cut < 100000; cut *= 10) {
            struct world world = {.shard_count = 3, .step_work = 100, .has_nodes = true, .cut_bytes = cut};
            struct buf reply = run(world, cases[i].command, cases[i].text);
            cr_assert_not_null(strstr(reply.ptr, "does not fit the query"), "%s", cases[i].text);
            buf_deinit(&reply);
        }
        buf_deinit(&expected);
    }
}

Test(search_results, a_row_shows_one_matching_state_and_no_key_repeats) {
    static const char *const violations[] = {
        "@n:[0\t49] LOAD 1 copy SORTBY 1 @n MAX 60 FILTER @n!=@copy||@n>49 GROUPBY 0",
        "* LOAD 1 __key GROUPBY 1 @__key REDUCE COUNT 0 AS c FILTER @c>1",
        "* APPLY split(@g) AS s GROUPBY 2 @s @g FILTER !contains(@g,@s)",
    };
    for (size_t i = 0; i < COUNT_OF(violations); i++) {
        for (int64_t work = 1; work <= 10000; work *= 10) {
            struct world world = {.shard_count = 1, .step_work = work, .has_changes = true};
            struct buf reply = run(world, SEARCH_COMMAND_AGGREGATE, violations[i]);
            cr_assert_str_eq(reply.ptr, "*1\r\n:0\r\n", "%s", violations[i]);
            buf_deinit(&reply);
        }
    }
}

/* Adds `other` to `sum`, by way of another node. */
static void send_sum(struct search_sum *sum, const struct search_sum *other) {
    struct buf message = {0};
    struct search_sum received = {0};
    search_sum_export(other, &message);
    struct pack_reader reader = {.rest = buf_bytes(&message)};
    search_sum_import(&received, &reader);
    must(pack_require(&reader, reader.rest.len == 0));
    search_sum_merge(sum, &received);
    buf_deinit(&message);
}

Test(search_results, a_sum_does_not_depend_on_the_order_of_its_terms) {
    enum { TERMS = 20 };
    struct rng rng;
    rng_init(&rng, 1);
    for (int exponent = -1100; exponent < 830; exponent++) {
        double terms[TERMS];
        struct search_sum forward = {0}, backward = {0};
        for (int i = 0; i < TERMS; i++) { /* most cancel, so that the lowest digits count */
            terms[i] = i > TERMS / 2 ? -terms[i - TERMS / 2]
                                     : ldexp(rng_unit(&rng), exponent + (int)rng_below(&rng, 190));
            search_sum_add(&forward, terms[i]);
        }
        for (int i = TERMS - 1; i >= 0; i--) {
            struct search_sum one = {0};
            search_sum_add(&one, terms[i]);
            must(search_sum_value(&one) == terms[i]);
            send_sum(&backward, &one);
        }
        must(search_sum_value(&forward) == search_sum_value(&backward));
        search_sum_add(&forward, HUGE_VAL);
        send_sum(&backward, &forward);
        must(search_sum_value(&backward) == HUGE_VAL);
    }
}

/* There are enough values for two levels of splits, and for some with equal hashes. */
Test(search_results, a_set_has_each_value_once_and_grows_in_short_steps) {
    enum { VALUES = 200000 };
    static bool is_taken[VALUES];
    struct search_pool pool = {.budget = BUDGET_UNLIMITED};
    struct search_set set = {0}, special = {0};
    rng_init(&pool.rng, 1);
    for (int i = 0; i < 2 * VALUES; i++) {
        char text[32];
        int n = i % VALUES;
        snprintf(text, sizeof text, "%0*d", n % 16, n);
        int64_t before = budget_spent(pool.budget);
        search_set_add(&set, &pool,
                       n % 3 ? search_value_of_string(bytes_cstr(text)) : search_value_of_number(n));
        must(budget_spent(pool.budget) - before < 3 * BUDGET_ALLOWANCE);
    }
    cr_assert_eq(set.count, VALUES);
    for (double number; set.count != 0; is_taken[(int)number] = true) {
        must(search_value_to_number(search_set_take(&set, &pool), &number));
        must(!is_taken[(int)number]);
    }
    const double numbers[] = {0.0, -0.0, NAN, -NAN};
    for (size_t i = 0; i < COUNT_OF(numbers); i++)
        search_set_add(&special, &pool, search_value_of_number(numbers[i]));
    cr_assert_eq(special.count, 2);
    arena_deinit(&pool.arena);
}
