/* acceptor_test.c: what a term without a proof, and a record that nobody has checked, can do to a group.
 *
 * Links, files and data are instant here. sync_group.h runs the same code with delays and faults. */
#include "cluster/acceptor/acceptor.h"

#include <criterion/criterion.h>

enum { NODES = 6, NONE = -1, STEP_MS = 100, SETTLE_STEPS = 20 };

struct node {
    struct acceptor w;
    struct acceptor_facts facts;
    int upstream;
    bool is_down;
    struct acceptor_follower follower; /* valid while facts.is_link_up */
};

/* Node 0 is the first primary. */
struct group {
    struct node nodes[NODES];
    uint64_t serial;
};

static void update(struct node *n) {
    n->facts.upstream = (uint64_t)(n->upstream + 1);
    acceptor_update(&n->w, &n->facts);
    struct acceptor_record record = acceptor_export(&n->w);
    acceptor_note_saved(&n->w, &record);
}

static void point(struct group *g, int index, int upstream) {
    g->nodes[index].upstream = upstream;
    g->nodes[index].is_down = g->nodes[index].facts.is_link_up = false;
    update(&g->nodes[index]);
}

static void step_link(struct group *g, struct node *n, struct node *primary) {
    if (!n->facts.is_link_up && acceptor_may_connect(&n->w)) {
        struct acceptor_record call = acceptor_call(&n->w);
        n->follower =
            (struct acceptor_follower){.address = (uint64_t)(n - g->nodes + 1) * 2, .serial = ++g->serial};
        struct acceptor_record answer =
            acceptor_answer(&primary->w, &call, &n->follower.ticket, &(const char *){NULL});
        n->facts.is_link_up = acceptor_accept(&n->w, &answer, primary->upstream == NONE) == NULL;
    }
    if (!n->facts.is_link_up)
        return;
    n->facts.offset = primary->facts.offset;
    update(n);
    n->follower.has_acked = acceptor_may_ack(&n->w);
    acceptor_see(&primary->w, &n->follower);
    n->facts.is_link_up = acceptor_may_keep_link(&n->w) && !acceptor_is_outdated(&primary->w, &n->follower);
}

static void run(struct group *g, int steps) {
    for (int i = 0; i < steps; i++) {
        for (struct node *n = g->nodes; n < g->nodes + NODES; n++) {
            n->facts.now_ms += STEP_MS;
            update(n);
            if (!n->is_down && n->upstream != NONE && !g->nodes[n->upstream].is_down)
                step_link(g, n, &g->nodes[n->upstream]);
        }
    }
}

/* The nodes from `count` on are down until `point` is called for them. */
static void start(struct group *g, int count, unsigned needed) {
    *g = (struct group){0};
    for (int i = 0; i < NODES; i++) {
        struct node *n = &g->nodes[i];
        n->facts = (struct acceptor_facts){
            .needed = needed, .absence_ms = 60000, .is_supervised = true, .upstream = i != 0};
        n->upstream = i == 0 ? NONE : 0;
        n->is_down = i >= count;
        acceptor_init(&n->w, (uint64_t)i + 1, &(struct acceptor_record){0}, &n->facts);
    }
    run(g, SETTLE_STEPS);
}

static struct acceptor_record record_of(const struct group *g, int index) {
    return acceptor_publish(&g->nodes[index].w);
}

/* The number of replicas whose acknowledgements count. */
static int counted(const struct group *g, int primary) {
    int count = 0;
    for (const struct node *n = g->nodes; n < g->nodes + NODES; n++)
        count += !n->is_down && n->upstream == primary && n->facts.is_link_up &&
                 acceptor_counts(&g->nodes[primary].w, &n->follower);
    return count;
}

/* True if the nodes that are up would give this candidate a proof. */
static bool can_win(const struct group *g, int candidate) {
    struct acceptor_record own = record_of(g, candidate);
    struct acceptor_proof proof = acceptor_proof_begin(&own, 0);
    for (int i = 0; i < NODES; i++) {
        struct acceptor_record record = record_of(g, i);
        if (!g->nodes[i].is_down)
            acceptor_proof_add(&proof, &record);
    }
    return acceptor_proof_holds(&proof);
}

static void add_writes(struct group *g, int primary, int64_t bytes) {
    g->nodes[primary].facts.offset += bytes;
    run(g, SETTLE_STEPS);
}

static void set_needed(struct node *n, unsigned needed) {
    n->facts.needed = needed;
    update(n);
}

/* The node keeps only its ID and its promise. */
static void crash(struct node *n) {
    struct acceptor_record record = acceptor_export(&n->w);
    n->facts.is_link_up = false;
    acceptor_init(&n->w, record.id, &(struct acceptor_record){.id = record.id, .promised = record.promised},
                  &n->facts);
}

/* Node 0 must stay in `term`, and count `replicas` in the end. */
static void expect_undisturbed(struct group *g, uint64_t term, int replicas) {
    for (int i = 0; i < SETTLE_STEPS; i++) {
        run(g, 1);
        cr_assert(!acceptor_is_superseded(&g->nodes[0].w));
        cr_assert_eq(record_of(g, 0).promised, term);
    }
    cr_assert_eq(counted(g, 0), replicas);
}

/* ---- terms without a proof ---- */

Test(acceptor, a_detached_replica_returns_without_disturbing_its_primary) {
    enum { PLAIN, CRASHED_BEFORE, CRASHED_AFTER, SWITCHED_OFF_AND_ON, DETACHED_TWICE, VARIANTS };
    for (int variant = 0; variant < VARIANTS; variant++) {
        struct group g;
        start(&g, 3, 1);
        uint64_t term = record_of(&g, 0).term;
        if (variant == CRASHED_BEFORE)
            crash(&g.nodes[2]);
        point(&g, 2, NONE);
        if (variant == CRASHED_AFTER)
            crash(&g.nodes[2]);
        for (unsigned needed = 0; variant == SWITCHED_OFF_AND_ON && needed <= 1; needed++)
            set_needed(&g.nodes[2], needed);
        if (variant == DETACHED_TWICE) {
            point(&g, 2, 0);
            point(&g, 2, NONE);
        }
        add_writes(&g, 0, 100);
        point(&g, 2, 0);
        expect_undisturbed(&g, term, 2);
    }
}

Test(acceptor, a_detached_replica_vouches_only_for_the_data_that_it_had) {
    struct group g;
    start(&g, 3, 1);
    point(&g, 2, NONE);
    add_writes(&g, 0, 100);
    add_writes(&g, 2, 5000);
    g.nodes[0].is_down = true;
    cr_assert(can_win(&g, 1) && !can_win(&g, 2));
    point(&g, 2, 0);
    cr_assert(can_win(&g, 1) && !can_win(&g, 2));
}

Test(acceptor, a_chained_replica_confirms_no_term_and_follows_its_upstream_back) {
    struct group g;
    start(&g, 3, 1);
    uint64_t term = record_of(&g, 0).term;
    point(&g, 3, 2);
    point(&g, 2, NONE);
    run(&g, SETTLE_STEPS);
    cr_assert(g.nodes[3].facts.is_link_up);
    cr_assert_eq(counted(&g, 2), 0);
    point(&g, 2, 0);
    point(&g, 3, 2);
    expect_undisturbed(&g, term, 2);
    cr_assert(g.nodes[3].facts.is_link_up);
}

Test(acceptor, fewer_followers_than_needed_give_a_forced_term_no_weight) {
    struct group g;
    start(&g, 5, 2);
    point(&g, 4, NONE);
    point(&g, 3, 4);
    add_writes(&g, 0, 100);
    cr_assert(counted(&g, 4) == 0 && !can_win(&g, 3) && !can_win(&g, 4));
    point(&g, 3, 0);
    point(&g, 4, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(!acceptor_is_superseded(&g.nodes[0].w));
    cr_assert_eq(counted(&g, 0), 4);
}

Test(acceptor, a_forced_term_outranks_the_old_one_as_soon_as_a_write_can_be_acknowledged) {
    struct group g;
    start(&g, 3, 1);
    point(&g, 2, NONE);
    add_writes(&g, 0, 5000);
    point(&g, 1, 2);
    for (int i = 0; i < SETTLE_STEPS && counted(&g, 2) == 0; i++)
        run(&g, 1);
    cr_assert_eq(counted(&g, 2), 1);
    g.nodes[2].is_down = true;
    cr_assert(can_win(&g, 1) && !can_win(&g, 0));
    g.nodes[2].is_down = false;
    g.nodes[1].is_down = true;
    cr_assert(can_win(&g, 2) && !can_win(&g, 0));
}

/* Both forced terms begin from the same promise, so neither is later than the other. */
Test(acceptor, of_two_detached_replicas_the_one_without_followers_does_not_replace_the_others_writes) {
    struct group g;
    start(&g, 3, 1);
    point(&g, 1, NONE);
    point(&g, 2, NONE);
    point(&g, 0, 1);
    run(&g, SETTLE_STEPS);
    cr_assert_eq(counted(&g, 1), 1);
    add_writes(&g, 1, 100);
    point(&g, 0, 2);
    point(&g, 1, 2);
    run(&g, SETTLE_STEPS);
    cr_assert_eq(counted(&g, 2), 0);
    cr_assert(acceptor_is_superseded(&g.nodes[2].w) && can_win(&g, 0) && can_win(&g, 1));
}

Test(acceptor, a_fence_ends_a_provisional_term) {
    struct group g;
    start(&g, 3, 1);
    uint64_t term = acceptor_term_after(record_of(&g, 0).term, 1, &g.nodes[0].w.rng);
    point(&g, 2, NONE);
    cr_assert_null(acceptor_fence(&g.nodes[2].w, term));
    point(&g, 1, 2);
    run(&g, SETTLE_STEPS);
    cr_assert_eq(counted(&g, 2), 0);
    cr_assert(acceptor_can_lead(&g.nodes[2].w, term));
    acceptor_lead(&g.nodes[2].w, term);
    run(&g, SETTLE_STEPS);
    cr_assert(counted(&g, 2) == 1 && record_of(&g, 1).term == term);
}

Test(acceptor, a_primary_saves_its_id_before_it_confirms_its_first_term) {
    struct group g;
    start(&g, 1, 1);
    acceptor_note_saved(&g.nodes[0].w, &(struct acceptor_record){0});
    point(&g, 1, 0);
    for (int i = 0; i < SETTLE_STEPS; i++) {
        step_link(&g, &g.nodes[1], &g.nodes[0]);
        acceptor_update(&g.nodes[0].w, &g.nodes[0].facts);
    }
    cr_assert(!acceptor_is_saved(&g.nodes[0].w) && record_of(&g, 1).term == 0);
    run(&g, SETTLE_STEPS);
    cr_assert_neq(record_of(&g, 1).term, 0);
}

Test(acceptor, a_first_term_needs_its_replicas_too) {
    struct group g;
    start(&g, 2, 2);
    cr_assert(record_of(&g, 0).term == 0 && record_of(&g, 1).term == 0);
    point(&g, 2, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(counted(&g, 0) == 2 && can_win(&g, 1));
}

/* ---- records that nobody has checked ---- */

static uint64_t term_after(uint64_t term, uint64_t steps) {
    return term + (steps << 32);
}

/* Calls node 0 with a record that lists it. Returns true if the claim was ignored. */
static bool is_ignored(struct group *g, uint64_t id, uint64_t promised, uint64_t term) {
    struct acceptor_record call = {
        .id = id, .promised = promised, .term = term, .count = 1, .members = {record_of(g, 0).id}};
    const char *doubt;
    (void)acceptor_answer(&g->nodes[0].w, &call, &(struct acceptor_ticket){0}, &doubt);
    return doubt != NULL;
}

Test(acceptor, no_record_disturbs_a_primary_whose_replicas_are_connected) {
    struct group g;
    start(&g, 3, 1);
    uint64_t term = record_of(&g, 0).term;
    const uint64_t ids[] = {2, record_of(&g, 0).id, record_of(&g, 1).id};
    const uint64_t claims[] = {term + 1, term_after(term, 1), term_after(term, 1024), UINT64_MAX};
    for (size_t i = 0; i < COUNT_OF(ids); i++) {
        for (size_t c = 0; c < COUNT_OF(claims); c++) {
            cr_assert(is_ignored(&g, ids[i], claims[c], 0));
            cr_assert(is_ignored(&g, ids[i], claims[c], term));
            cr_assert(is_ignored(&g, ids[i], claims[c], claims[c]));
            expect_undisturbed(&g, term, 2);
        }
    }
}

Test(acceptor, no_record_deposes_a_primary_that_has_a_replica_but_no_term) {
    struct group g;
    start(&g, 1, 1);
    g.nodes[0].facts.is_supervised = false;
    point(&g, 1, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(is_ignored(&g, 2, 1, 0));
    expect_undisturbed(&g, 0, 1);
}

Test(acceptor, a_later_term_deposes_a_primary_only_while_it_lacks_replicas) {
    struct group g;
    start(&g, 3, 1);
    uint64_t term = record_of(&g, 0).term, later = term_after(term, 1), id = record_of(&g, 2).id;
    g.nodes[2].is_down = true;
    run(&g, SETTLE_STEPS);
    cr_assert(is_ignored(&g, id, later, later));
    expect_undisturbed(&g, term, 1);
    g.nodes[1].is_down = true;
    run(&g, SETTLE_STEPS);
    cr_assert(!is_ignored(&g, id, later, later) && acceptor_is_superseded(&g.nodes[0].w));
    point(&g, 1, 0);
    run(&g, 2);
    expect_undisturbed(&g, term, 1);
}

Test(acceptor, neither_calls_nor_fences_use_up_the_terms) {
    struct group g;
    start(&g, 3, 1);
    uint64_t term = record_of(&g, 0).term, id = record_of(&g, 2).id;
    g.nodes[2].is_down = true;
    run(&g, SETTLE_STEPS);
    cr_assert(is_ignored(&g, id, UINT64_MAX, 0));
    cr_assert_not_null(acceptor_fence(&g.nodes[1].w, UINT64_MAX));
    expect_undisturbed(&g, term, 1);
    for (int i = 0; i < 100; i++) {
        (void)is_ignored(&g, id, term_after(record_of(&g, 0).promised, ACCEPTOR_STEPS_MAX), 0);
        run(&g, SETTLE_STEPS);
    }
    cr_assert_eq(acceptor_term_steps(term, record_of(&g, 0).promised), ACCEPTOR_STEPS_MAX + 1);
    cr_assert_eq(counted(&g, 0), 1);
}

Test(acceptor, a_replica_returns_from_a_failed_election_whether_or_not_it_is_still_a_member) {
    for (int is_member = 0; is_member <= 1; is_member++) {
        struct group g;
        start(&g, 3, 1);
        uint64_t term = record_of(&g, 0).term;
        cr_assert_null(acceptor_fence(&g.nodes[2].w, term_after(term, 1)));
        g.nodes[2].is_down = true;
        run(&g, is_member ? 100 : 700);
        cr_assert_eq(record_of(&g, 0).count, is_member ? 3 : 2);
        point(&g, 2, 0);
        run(&g, SETTLE_STEPS);
        cr_assert_eq(counted(&g, 0), 2);
        cr_assert_eq(record_of(&g, 0).term != term, is_member);
    }
}

Test(acceptor, a_chained_replica_follows_an_upstream_that_has_dropped_its_promise_with_its_id) {
    struct group g;
    start(&g, 3, 1);
    cr_assert_null(acceptor_fence(&g.nodes[2].w, term_after(record_of(&g, 0).term, 1)));
    point(&g, 3, 2);
    run(&g, 1);
    cr_assert_eq(record_of(&g, 3).promised, record_of(&g, 2).promised);
    g.nodes[2].is_down = true;
    run(&g, 700);
    point(&g, 2, 0);
    point(&g, 3, 2);
    run(&g, SETTLE_STEPS);
    cr_assert(counted(&g, 0) == 2 && g.nodes[3].facts.is_link_up);
}

Test(acceptor, a_replica_keeps_its_data_from_a_replaced_primary_that_has_never_listed_it) {
    struct group g;
    start(&g, 3, 1);
    point(&g, 1, NONE);
    point(&g, 2, 1);
    point(&g, 3, 1);
    run(&g, SETTLE_STEPS);
    struct acceptor_record before = record_of(&g, 3);
    point(&g, 3, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(!g.nodes[3].facts.is_link_up && acceptor_is_superseded(&g.nodes[0].w));
    cr_assert(record_of(&g, 3).id == before.id && record_of(&g, 3).term == before.term);
}
