/* elector_test.c: the choice of a successor, for a group of three with min-replicas-to-ack 1. */
#include "cluster/acceptor/elector.h"

#include <criterion/criterion.h>

enum { SILENT = -1, PRIMARY = 0, NOBODY = -1, EXCLUDED = 1 };

/* A member's claim, or with term 0 its estimate. Offset SILENT: it does not answer. */
struct member {
    uint64_t term;
    int64_t offset;
    bool is_excluded;
};

static struct elector describe(struct elector_node *nodes, const struct member *members) {
    struct elector e = {.needs_proof = true};
    for (unsigned i = 0; i < 3; i++) {
        nodes[i] = (struct elector_node){
            .owner = &nodes[i],
            .address = {"h", (int)i + 1},
            .record = {.group = 1,
                       .id = 2 * (i + 1),
                       .promised = 5,
                       .term = members[i].term,
                       .version = 5,
                       .offset = members[i].offset,
                       .needed = 1,
                       .count = 3,
                       .settled = members[i].term ? 3 : 0,
                       .members = {2, 4, 6},
                       .addresses = {{"h", 1}, {"h", 2}, {"h", 3}}},
            .why_ineligible =
                i == PRIMARY || members[i].is_excluded || members[i].offset == SILENT ? "is excluded" : NULL,
            .can_vouch = members[i].offset != SILENT,
            .is_primary = i == PRIMARY};
        DYNARRAY_PUSH(&e.nodes, nodes[i]);
    }
    return e;
}

Test(elector, it_prefers_a_proof_then_a_fetch_then_the_best_data) {
    static const struct {
        const char *name;
        struct member members[3];
        int candidate, source;
        bool may_lose_writes;
    } cases[] = {
        {"both replicas", {{5, SILENT, 0}, {5, 10, 0}, {5, 20, 0}}, 2, NOBODY, false},
        {"one replica", {{5, SILENT, 0}, {5, 10, 0}, {5, SILENT, 0}}, NOBODY, NOBODY, false},
        {"the primary vouches", {{5, 10, 0}, {5, 10, 0}, {5, SILENT, 0}}, 1, NOBODY, false},
        {"the primary is no source", {{5, 20, 0}, {5, 10, 0}, {5, SILENT, 0}}, NOBODY, NOBODY, false},
        {"an excluded replica is ahead", {{5, SILENT, 0}, {5, 10, 0}, {5, 20, EXCLUDED}}, 1, 2, false},
        {"a candidate without a claim fetches", {{5, 10, 0}, {0, 0, 0}, {5, 20, EXCLUDED}}, 1, 2, false},
        {"a fetch would make up a second claim",
         {{5, SILENT, 0}, {0, 0, 0}, {5, 20, EXCLUDED}},
         NOBODY,
         NOBODY,
         false},
        {"an estimate does not vouch", {{5, SILENT, 0}, {5, 20, 0}, {0, 10, 0}}, NOBODY, NOBODY, false},
        {"all answer with one claim", {{0, 0, 0}, {5, 20, 0}, {0, 10, 0}}, 1, NOBODY, true},
        {"all answer with estimates", {{0, 10, 0}, {0, 10, 0}, {0, 20, 0}}, 2, NOBODY, true},
        {"the best estimate is excluded", {{0, 10, 0}, {0, 10, 0}, {0, 20, EXCLUDED}}, 1, 2, true},
        {"the primary has the best estimate", {{0, 30, 0}, {0, 10, 0}, {0, 20, 0}}, NOBODY, NOBODY, false},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct elector_node nodes[3];
        struct elector e = describe(nodes, cases[i].members);
        struct elector_choice choice = elector_choose(&e, NULL);
        cr_expect(choice.candidate == (cases[i].candidate == NOBODY ? NULL : &nodes[cases[i].candidate]) &&
                      choice.source == (cases[i].source == NOBODY ? NULL : &nodes[cases[i].source]) &&
                      choice.may_lose_writes == cases[i].may_lose_writes,
                  "%s", cases[i].name);
        DYNARRAY_DEINIT(&e.nodes);
    }
}

/* Changes the description of two equal replicas, and returns whether the first still wins. */
static bool wins_after(void (*change)(struct elector *e)) {
    struct elector_node nodes[3];
    struct elector e = describe(nodes, (struct member[]){{5, SILENT, 0}, {5, 10, 0}, {5, 10, 0}});
    change(&e);
    struct elector_choice choice = elector_choose(&e, &nodes[1]);
    DYNARRAY_DEINIT(&e.nodes);
    return choice.candidate != NULL && choice.source == NULL;
}

static void promise_term(struct elector *e) {
    e->term = 5;
}

static void withhold_promise(struct elector *e) {
    e->term = e->nodes.items[1].record.promised = 6;
}

static void add_original(struct elector *e) {
    struct elector_node original = e->nodes.items[2];
    original.record.offset++;
    DYNARRAY_PUSH(&e->nodes, original);
}

/* Its primary could have replaced it without telling anyone. */
static void join_alone(struct elector *e) {
    e->nodes.items[1].record.count = 2;
    e->nodes.items[1].record.settled = 1;
}

static void move_to_other_group(struct elector *e) {
    e->nodes.items[2].record.group = 2;
}

Test(elector, only_a_promise_of_a_member_vouches) {
    cr_expect(wins_after(promise_term));
    cr_expect_not(wins_after(withhold_promise));
    cr_expect_not(wins_after(add_original), "a copy of a state file does not vouch in place of the original");
    cr_expect_not(wins_after(join_alone));
    cr_expect_not(wins_after(move_to_other_group));
}

Test(elector, a_refusal_names_the_members_that_do_not_vouch) {
    struct elector_node nodes[3];
    struct elector e = describe(nodes, (struct member[]){{5, SILENT, 0}, {5, 10, 0}, {5, SILENT, 0}});
    struct buf why = {0};
    elector_explain(&e, &e.nodes.items[1], &why);
    buf_put_char(&why, '\0');
    cr_assert_str_eq(why.ptr,
                     "2 of the 3 members must vouch for the candidate but only 1 can; missing or not "
                     "caught up: h:3");
    buf_deinit(&why);
    DYNARRAY_DEINIT(&e.nodes);
}

Test(elector, a_successor_has_persistence_if_the_primary_has) {
    struct elector_successor successor = {.record = &(struct acceptor_record){0}, .is_linked = true};
    cr_expect_null(elector_why_unfit(successor));
    successor.is_primary_persistent = true;
    cr_expect_not_null(elector_why_unfit(successor));
    successor.is_persistent = true;
    cr_expect_null(elector_why_unfit(successor));
}

Test(elector, a_joining_member_has_the_best_data_after_the_settled_ones_have_lost_theirs) {
    struct elector_node nodes[3];
    struct elector e = describe(nodes, (struct member[]){{0, 0, 0}, {0, 10, 0}, {5, 20, 0}});
    e.nodes.items[1].record.count = 2; /* it has not heard of the third */
    e.nodes.items[2].record.settled = 2;
    for (unsigned needed = 1; needed <= 2; needed++) {
        for (unsigned i = 0; i < 3; i++)
            e.nodes.items[i].record.needed = needed;
        cr_expect(elector_choose(&e, NULL).candidate == &nodes[2]);
        cr_expect(elector_choose(&e, &nodes[1]).source == &nodes[2]);
    }
    DYNARRAY_DEINIT(&e.nodes);
}
