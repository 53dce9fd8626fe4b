/* Queries that are restricted to some hash slots: they behave like an index of only those slots, at a similar cost. */
#include "test/unit/core/search/index/search_fixture.h"

#include <stdio.h>

enum { MANY = KEYHASH_SLOT_COUNT + 500 }; /* enough documents for totals by slot */

#define SCHEMA                                                                                               \
    "i SCHEMA t TEXT g TAG v VECTOR HNSW 10 TYPE INT8 DIM 2 DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 16"

static struct slot_set slots_below(unsigned end) {
    struct slot_set slots = {0};
    for (unsigned slot = 0; slot < end; slot++)
        slot_set_add(&slots, slot);
    return slots;
}

static void put_numbered(struct fixture *f, unsigned id) {
    char text[100];
    snprintf(text, sizeof text, "t|walk%s w%u %s|v|%c%c", id % 3 ? "s" : "ed", id % 1000, id % 5 ? "" : "tea",
             1 + id % 40, 1 + id / 40 % 40);
    put(f, id, text);
}

static struct search_match *begin(struct fixture *f, const char *text, const struct slot_set *slots) {
    return search_match_new(f->index,
                            &(struct search_match_options){.query = parse(f, bytes_cstr(text), ""),
                                                           .scorer = search_scorer_find(BYTES_LIT("BM25STD")),
                                                           .filter.slots = slots});
}

/* Takes the matcher. The outcome's work includes the preparation. */
static struct outcome finish(struct fixture *f, struct search_match *match, double *scores) {
    struct budget budget = budget_fixed(INT64_MAX);
    must(search_match_prepare(match, &budget));
    struct outcome outcome = run(f, match, scores);
    outcome.work += budget_spent(&budget);
    return outcome;
}

/* Takes the matcher, which must score like the query `text` on all of `only`. */
static void expect_scores(struct fixture *f, struct search_match *match, struct fixture *only,
                          const char *text) {
    double scores[MANY] = {0}, expected[MANY] = {0};
    cr_assert_eq(finish(f, match, scores).count, finish(only, begin(only, text, NULL), expected).count);
    cr_assert_arr_eq(scores, expected, sizeof scores, "%s", text);
}

Test(search_slots, a_large_index_scores_like_its_part_and_stays_fast) {
    struct fixture f = open_index(SCHEMA), only = open_index(SCHEMA);
    struct slot_set half = slots_below(KEYHASH_SLOT_COUNT / 2), most = slots_below(KEYHASH_SLOT_COUNT),
                    none = {0};
    slot_set_remove(&most, slot_of(7));
    for (unsigned id = 0; id < MANY; id++) {
        put_numbered(&f, id);
        if (slot_set_has(&half, slot_of(id)))
            put_numbered(&only, id);
    }
    struct search_match *match = begin(&f, "tea", &half);
    unsigned steps = 0;
    for (; !search_match_select(match, BUDGET_FIXED(1)); steps++) { /* writes while the totals are built */
        unsigned id = steps * 997 % MANY;
        for (unsigned i = 0; i <= slot_set_has(&half, slot_of(id)); i++)
            steps % 2 ? update(i ? &only : &f, id, NULL) : put(i ? &only : &f, id, "t|tea tea tea tea tea");
    }
    cr_assert_gt(steps, 100);
    expect_scores(&f, match, &only, "tea");
    expect_scores(&f, begin(&f, "walks w1* -tea", &half), &only, "walks w1* -tea");

    must(search_index_link_step(f.index, BUDGET_UNLIMITED));
    static const char *const queries[] = {"w7", "w1*", "walks", "*=>[KNN 5 @v $v]"};
    for (size_t i = 0; i < COUNT_OF(queries); i++) {
        int64_t work_max = 4 * finish(&f, begin(&f, queries[i], NULL), NULL).work + 2 * KEYHASH_SLOT_COUNT;
        cr_expect_lt(finish(&f, begin(&f, queries[i], &half), NULL).work, work_max, "%s", queries[i]);
        cr_expect_lt(finish(&f, begin(&f, queries[i], &most), NULL).work, work_max, "%s", queries[i]);
        struct outcome empty = finish(&f, begin(&f, queries[i], &none), NULL);
        cr_expect(empty.count == 0 && empty.work < 2000, "%s", queries[i]);
    }
    close_index(&f);
    close_index(&only);
}

Test(search_slots, documents_that_arrive_in_other_slots_change_no_score) {
    struct fixture f = open_index(SCHEMA), only = open_index(SCHEMA);
    struct slot_set half = slots_below(KEYHASH_SLOT_COUNT / 2);
    for (unsigned id = 0; id < 50; id++) {
        if (slot_set_has(&half, slot_of(id))) {
            put_numbered(&f, id);
            put_numbered(&only, id);
        }
    }
    struct search_match *match = begin(&f, "walks", &half);
    must(search_match_select(match, BUDGET_UNLIMITED));
    for (unsigned id = 0; id < 50; id++)
        if (!slot_set_has(&half, slot_of(id)))
            put_numbered(&f, id);
    expect_scores(&f, match, &only, "walks");
    close_index(&f);
    close_index(&only);
}

static void expect_tags(struct fixture *f, const struct slot_set *slots, const char *expected) {
    struct search_match *match = begin(f, "*", slots);
    struct buf tags = {0};
    struct bytes tag;
    must(search_match_prepare(match, BUDGET_UNLIMITED));
    for (enum search_match_result result;
         (result = search_match_next_tag(match, 1, BUDGET_FIXED(1), &tag)) != SEARCH_MATCH_END;)
        if (result == SEARCH_MATCH_HIT)
            buf_put_bytes(&tags, tag);
    buf_put_char(&tags, 0);
    cr_expect_str_eq(tags.ptr, expected);
    buf_deinit(&tags);
    search_match_free(match);
}

Test(search_slots, only_tags_with_a_document_in_the_slots_are_listed) {
    struct fixture f = open_index(SCHEMA);
    struct slot_set half = slots_below(KEYHASH_SLOT_COUNT / 2);
    for (unsigned id = 0; id < 3000; id++) /* in the half, "b" is only in a late block of postings */
        put(&f, id,
            !slot_set_has(&half, slot_of(id)) ? "g|a,b,d"
            : id > 2900                       ? "g|b"
            : id < 20                         ? "g|c"
                                              : "t|none");
    expect_tags(&f, NULL, "abcd");
    expect_tags(&f, &half, "bc");
    expect_tags(&f, &(struct slot_set){0}, "");
    close_index(&f);
}
