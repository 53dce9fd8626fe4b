/* A summary pauses often, however many fragments it chooses and however long they are. */
#include "core/search/results/search_excerpt.h"
#include "test/unit/core/search/index/search_fixture.h"

Test(search_excerpt, no_step_is_long) {
    enum { REPEATS = 3000 };
    static const struct {
        const char *repeated;
        uint32_t fragment_count, context_words;
        size_t len;
    } rows[] = {
        {"tea x x x x x x x x ", 2000, 0, 2000 * 3},
        {"tea x x x x x x x x ", 0, 0, 0},
        {"tea tea tea tea tea ", 1, 0, REPEATS * 20 - 1},
        {"x x x x x x x x x x ", 1, 1000000, REPEATS * 20 - 1},
    };
    struct fixture f = open_index("i SCHEMA t TEXT");
    put(&f, 1, "t|tea");
    struct search_match *match = prepare(&f, parse(&f, BYTES_LIT("tea"), "VERBATIM"), "DOCSCORE");
    struct search_hit hit;
    cr_assert_eq(search_match_next(match, BUDGET_UNLIMITED, &hit), SEARCH_MATCH_HIT);
    const uint64_t *clauses = search_match_clauses_of(match, hit.number, &f.arena, BUDGET_UNLIMITED);
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct buf text = {0}, out = {0};
        for (int n = 0; n < REPEATS; n++)
            buf_put_bytes(&text, bytes_cstr(rows[i].repeated));
        struct search_style_option summary = {.separator = BYTES_LIT(""),
                                              .fragment_count = rows[i].fragment_count,
                                              .context_words = rows[i].context_words};
        struct search_excerpt_options options = {
            match, clauses, f.schema, f.schema->fields, {.summary = &summary}};
        struct search_excerpt *e = search_excerpt_new(&options, buf_bytes(&text), &out);
        int64_t work_max = 0;
        for (bool is_done = false; !is_done;) {
            struct budget budget = budget_fixed(1);
            is_done = search_excerpt_step(e, &budget);
            work_max = MAX_OF(work_max, budget_spent(&budget));
        }
        cr_expect_lt(work_max, BUDGET_ALLOWANCE, "row %zu: a step of %lld", i, (long long)work_max);
        cr_expect_eq(out.len, rows[i].len, "row %zu: %zu bytes", i, out.len);
        search_excerpt_free(e);
        buf_deinit(&text);
        buf_deinit(&out);
    }
    search_match_free(match);
    close_index(&f);
}
