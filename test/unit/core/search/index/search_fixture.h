/* An index whose keys are decimal IDs, and queries on it that pause wherever they can. */
#pragma once

#include "core/base/keyhash.h"
#include "core/search/index/search_match.h"
#include "core/types/json/json.h"
#include "core/value/hash.h"

#include <criterion/criterion.h>

enum { SEED = 99, KEYS_MAX = 4500, ARGS_MAX = 64, WORDS_MAX = 24, SHARDS = 3 };

static const struct hash_limits limits = {.fields_max = 128, .string_bytes_max = 1024};

struct fixture {
    struct search_schema *schema;
    struct search_index *index;
    struct arena arena;
    int64_t now_ms;
};

static inline int split(const char *text, const char *separator, struct bytes *argv) {
    for (int argc = 0;; text++) {
        argv[argc] = bytes_of(text, strcspn(text, separator));
        text += argv[argc++].len;
        if (*text == 0)
            return argc;
    }
}

static inline struct fixture open_index(const char *definition) {
    struct bytes argv[ARGS_MAX];
    struct buf why = {0};
    struct search_schema *schema = search_schema_new(argv, split(definition, " ", argv), &why);
    cr_assert(schema, "%.*s", (int)why.len, why.ptr);
    return (struct fixture){.schema = schema, .index = search_index_new(schema, SEED), .now_ms = 1};
}

static inline void close_index(struct fixture *f) {
    search_index_check(f->index);
    while (!search_index_free_step(f->index, BUDGET_FIXED(1)))
        must(search_index_bytes(f->index) > 0);
    search_schema_free(f->schema);
    arena_deinit(&f->arena);
}

static inline int64_t update(struct fixture *f, unsigned id, const struct entry *entry) {
    char text[NUM_INT_TEXT_MAX];
    struct bytes key = bytes_of(text, num_from_uint(text, id));
    /* The update pauses wherever it can. */
    struct budget budget = budget_fixed(1);
    bool is_done =
        search_index_update(f->index, key, keyhash_hash(key, SEED),
                            (struct search_document){.entry = entry, .now_ms = f->now_ms}, &budget);
    while (!is_done) {
        struct budget step = budget_fixed(1);
        is_done = search_index_continue_update(f->index, &step);
        must(budget_spent(&step) < 20000);
        budget_charge(&budget, budget_spent(&step));
    }
    return budget_spent(&budget);
}

static inline unsigned id_of(struct bytes key) {
    uint64_t id;
    must(num_parse_uint(key, &id));
    return (unsigned)id;
}

/* JSON text, or the fields and values of a hash between bars. */
static inline struct entry *entry_of(const char *text) {
    if (*text == '{') {
        struct json_build build;
        json_build_init(&build, SEED, 0);
        must(json_parse(bytes_cstr(text), json_build_add, &build, NULL) == JSON_PARSED);
        struct entry *entry = json_new(BYTES_LIT("k"), json_build_take(&build));
        json_build_deinit(&build);
        return entry;
    }
    struct bytes argv[ARGS_MAX];
    struct entry *entry = hash_new_entry(BYTES_LIT("k"));
    for (int i = 0, argc = split(text, "|", argv); i + 1 < argc; i += 2)
        must(hash_put(entry, &limits, argv[i], argv[i + 1], HASH_NO_EXPIRE) == HASH_ADDED);
    return entry;
}

static inline int64_t put(struct fixture *f, unsigned id, const char *text) {
    struct entry *entry = entry_of(text);
    int64_t work = update(f, id, entry);
    entry_free(entry);
    return work;
}

/* $v is a vector of zeros. */
static inline const struct search_query *parse(struct fixture *f, struct bytes text, const char *option) {
    struct bytes parameters[] = {BYTES_LIT("PARAMS"), BYTES_LIT("2"), BYTES_LIT("v"), BYTES_LIT("\0\0")};
    struct bytes argv[ARGS_MAX];
    struct search_query_options options;
    struct buf why = {0};
    search_query_options_init(&options, 2);
    must(search_query_options_add(&options, parameters, 4, &why) == 4);
    must(search_query_options_add(&options, argv, split(option, " ", argv), &why) >= 0);
    const struct search_query *query = search_query_parse(text, f->schema, &options, &f->arena, &why);
    cr_assert(query, "%.*s: %.*s", (int)text.len, text.ptr, (int)why.len, why.ptr);
    return query;
}

static inline unsigned slot_of(unsigned id) {
    char text[NUM_INT_TEXT_MAX];
    return keyhash_slot(bytes_of(text, num_from_uint(text, id)));
}

static inline struct search_match *prepare_filtered(struct fixture *f, const struct search_query *query,
                                                    const char *scorer, struct search_key_filter filter) {
    struct search_match_options options = {
        .query = query, .scorer = search_scorer_find(bytes_cstr(scorer)), .filter = filter};
    struct search_match *match = search_match_new(f->index, &options);
    for (struct budget budget = budget_fixed(1); !search_match_prepare(match, &budget);
         budget = budget_fixed(1))
        must(budget_allowance(&budget) > -20000);
    return match;
}

static inline struct search_match *prepare(struct fixture *f, const struct search_query *query,
                                           const char *scorer) {
    return prepare_filtered(f, query, scorer, (struct search_key_filter){0});
}

struct outcome {
    char ids[16]; /* the last digits of the first hits */
    unsigned count;
    int64_t work, step_work_max;
    bool has_failed;
};

/* Takes the matcher. */
static inline struct outcome run(struct fixture *f, struct search_match *match, double *scores) {
    struct outcome outcome = {0};
    for (enum search_match_result result = SEARCH_MATCH_PAUSED; result != SEARCH_MATCH_END;) {
        struct search_hit hit;
        struct budget budget = budget_fixed(0);
        result = search_match_next(match, &budget, &hit);
        outcome.work += budget_spent(&budget);
        outcome.step_work_max =
            budget_spent(&budget) > outcome.step_work_max ? budget_spent(&budget) : outcome.step_work_max;
        if (result != SEARCH_MATCH_HIT)
            continue;
        unsigned id = id_of(search_index_key(f->index, hit.number));
        if (++outcome.count < sizeof outcome.ids)
            outcome.ids[outcome.count - 1] = (char)('0' + id % 10);
        if (scores != NULL)
            scores[id] = hit.score;
    }
    struct buf why = {0};
    outcome.has_failed = search_match_has_failed(match, &why);
    must(search_match_bytes(match) > 0);
    buf_deinit(&why);
    search_match_free(match);
    return outcome;
}
