/* acceptor_test.c: what terms without a proof, unchecked records, other groups and operators can do to a group. */
#include "test/unit/cluster/acceptor/instant_group.h"

/* ---- terms without a proof ---- */

Test(acceptor, a_detached_replica_returns_without_disturbing_its_primary) {
    enum { PLAIN, CRASHED_BEFORE, CRASHED_AFTER, SWITCHED_OFF_AND_ON, DETACHED_TWICE, VARIANTS };
    for (int variant = 0; variant < VARIANTS; variant++) {
        struct group g;
        start(&g, 3, 1);
        uint64_t term = record_of(&g, 0).term;
        if (variant == CRASHED_BEFORE)
            crash(&g, 2);
        point(&g, 2, NONE);
        if (variant == CRASHED_AFTER)
            crash(&g, 2);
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
    cr_assert(counted(&g, 4) == 0 && record_of(&g, 3).term == record_of(&g, 0).term &&
              record_of(&g, 4).term == record_of(&g, 0).term);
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

Test(acceptor, a_primary_saves_its_promise_before_it_confirms_its_first_term) {
    struct group g;
    start(&g, 1, 1);
    point(&g, 1, 0);
    for (int i = 0; i < SETTLE_STEPS; i++) {
        step_link(&g, &g.nodes[1], &g.nodes[0]);
        acceptor_update(&g.nodes[0].w, &g.nodes[0].facts);
    }
    cr_assert(acceptor_claim(&g.nodes[0].w)->promised != 0 && record_of(&g, 1).term == 0);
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
    struct acceptor_record call = {.group = record_of(g, 0).group,
                                   .id = id,
                                   .promised = promised,
                                   .term = term,
                                   .count = 1,
                                   .members = {record_of(g, 0).id}};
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
        run(&g, LONG_STEPS);
        cr_assert(is_member || acceptor_remove(&g.nodes[0].w, BYTES_LIT("h:3")) == NULL);
        run(&g, SETTLE_STEPS);
        cr_assert_eq(record_of(&g, 0).count, is_member ? 3 : 2);
        point(&g, 2, 0);
        run(&g, SETTLE_STEPS);
        cr_assert_eq(counted(&g, 0), 2);
        cr_assert_eq(record_of(&g, 0).term != term, is_member);
    }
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

/* The caller has crashed, so it cannot tell that the election has had a winner. */
Test(acceptor, a_replaced_primary_does_not_renew_its_term_without_a_proof) {
    struct group g;
    start(&g, 3, 1);
    g.nodes[0].is_down = true;
    elect(&g, 1);
    crash(&g, 2);
    point(&g, 0, NONE);
    point(&g, 2, 0);
    run(&g, 200);
    cr_assert(counted(&g, 0) == 0 && !acceptor_is_current(&g.nodes[0].w));
}

Test(acceptor, a_replica_does_not_promise_the_last_term_to_its_primary) {
    struct group g;
    start(&g, 2, 1);
    struct acceptor_answer answer = {.record = record_of(&g, 0)};
    answer.record.promised = answer.record.term = UINT64_MAX;
    (void)acceptor_call(&g.nodes[1].w);
    cr_assert_not_null(acceptor_accept(&g.nodes[1].w, &answer));
    cr_assert(!acceptor_should_save(&g.nodes[1].w));
}

/* ---- forced promotions and their membership ---- */

Test(acceptor, a_forced_node_that_dies_before_it_confirms_its_term_leaves_the_evidence_intact) {
    struct group g;
    start(&g, 3, 1);
    point(&g, 2, NONE);
    point(&g, 1, 2);
    step_link(&g, &g.nodes[1], &g.nodes[2]);
    cr_assert(g.nodes[1].facts.is_link_up);
    g.nodes[2].is_down = true;
    cr_assert(can_win(&g, 1));
    g.nodes[1].facts.history++;
    update(&g.nodes[1]);
    cr_assert(!can_win(&g, 1));
}

Test(acceptor, a_crashed_node_that_is_forced_needs_an_old_member) {
    struct group g;
    start(&g, 3, 1);
    crash(&g, 2);
    point(&g, 2, NONE);
    point(&g, 3, 2);
    run(&g, LONG_STEPS);
    cr_assert_eq(counted(&g, 2), 0);
    point(&g, 1, 2);
    run(&g, SETTLE_STEPS);
    cr_assert_eq(counted(&g, 2), 2);
}

/* ---- groups and addresses ---- */

/* Nodes 4 and 5 form a group that has had an election. Returns its primary. */
static int start_other_group(struct group *g) {
    point(g, 4, NONE);
    point(g, 5, 4);
    run(g, SETTLE_STEPS);
    elect(g, 5);
    cr_assert(counted(g, 5) == 1 && record_of(g, 5).group != record_of(g, 0).group);
    return 5;
}

Test(acceptor, a_replica_that_visits_another_group_disturbs_neither) {
    struct group g;
    start(&g, 3, 1);
    int other = start_other_group(&g);
    struct acceptor_record before = record_of(&g, 1), other_before = record_of(&g, other);
    point(&g, 1, other);
    run(&g, SETTLE_STEPS);
    cr_assert(counted(&g, other) == 2 && record_of(&g, 1).id != before.id);
    point(&g, 1, 0);
    expect_undisturbed(&g, before.term, 2);
    cr_assert(record_of(&g, 0).count == 3 && record_of(&g, other).promised == other_before.promised);
}

Test(acceptor, a_primary_that_is_pointed_at_another_group_does_not_take_its_replicas_along) {
    struct group g;
    start(&g, 3, 1);
    uint64_t term = record_of(&g, 0).term;
    point(&g, 0, start_other_group(&g));
    run(&g, SETTLE_STEPS);
    point(&g, 1, 0);
    point(&g, 2, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(!g.nodes[1].facts.is_link_up && record_of(&g, 1).term == term && can_win(&g, 1));
}

/* The cluster tells the node before the handshake does. */
Test(acceptor, a_replica_that_a_cluster_moves_proves_nothing_until_it_follows) {
    struct group g;
    start(&g, 3, 1);
    const int primaries[] = {start_other_group(&g), 0};
    for (size_t i = 0; i < COUNT_OF(primaries); i++) {
        acceptor_apply_decisions(&g.nodes[1].w, &(struct acceptor_decisions){0},
                                 &(struct acceptor_decisions){.resets = 1});
        point(&g, 1, primaries[i]);
        cr_assert_null(choose(&g, 1).candidate);
        run(&g, SETTLE_STEPS);
    }
    cr_assert(counted(&g, 0) == 2 && record_of(&g, 0).count == 3);
}

Test(acceptor, a_primary_that_founds_a_group_at_its_old_address_does_not_get_its_old_replicas) {
    struct group g;
    start(&g, 3, 1);
    struct acceptor_record before = record_of(&g, 1);
    g.nodes[1].is_down = g.nodes[2].is_down = true;
    wipe(&g, 0);
    point(&g, 3, 0);
    run(&g, SETTLE_STEPS);
    crash(&g, 2);
    point(&g, 1, 0);
    point(&g, 2, 0);
    expect_undisturbed(&g, record_of(&g, 0).term, 1);
    cr_assert(record_of(&g, 1).term == before.term && record_of(&g, 2).group == before.group);
    cr_assert_null(acceptor_leave(&g.nodes[1].w));
    expect_undisturbed(&g, record_of(&g, 0).term, 2);
    cr_assert_not_null(acceptor_leave(&g.nodes[0].w));
}

Test(acceptor, a_new_primary_knows_that_an_empty_node_has_replaced_the_old_one) {
    struct group g;
    start(&g, 3, 1);
    for (int old = 0; old < 3; old++) {
        g.nodes[old].is_down = true;
        elect(&g, (old + 1) % 3);
        wipe(&g, old);
        point(&g, old, (old + 1) % 3);
        run(&g, SETTLE_STEPS);
        cr_assert_eq(record_of(&g, old).count, 3);
    }
}

Test(acceptor, a_replica_that_restarts_empty_at_once_never_counts_twice) {
    struct group g;
    start(&g, 3, 1);
    wipe(&g, 2);
    for (int i = 0; i < SETTLE_STEPS; i++) {
        run(&g, 1);
        cr_assert_leq(record_of(&g, 0).settled, 3);
    }
    cr_assert(counted(&g, 0) == 2 && record_of(&g, 0).count == 3);
}

static void expect_text(struct buf *text, const char *expected) {
    buf_put_char(text, '\0');
    cr_assert_str_eq(text->ptr, expected);
    buf_deinit(text);
}

/* Node 0 announces the newcomer and sends it a write that no other replica gets. Then node 0 goes down. */
static void crash_during_join(struct group *g, int newcomer) {
    struct node *n = &g->nodes[newcomer], *primary = &g->nodes[0];
    point(g, newcomer, 0);
    primary->facts.offset += 100;
    for (int i = 0; i < SETTLE_STEPS; i++)
        step_link(g, n, primary);
    primary->is_down = true;
    struct acceptor_record record = record_of(g, newcomer);
    cr_assert(record.term != 0 && acceptor_record_find(&record, record.id) == (int)record.settled);
}

Test(acceptor, a_joining_member_with_the_most_data_wins_and_counts_nobody_until_it_is_settled) {
    struct group g;
    start(&g, 3, 1);
    crash_during_join(&g, 3);
    g.nodes[2].is_down = true;
    cr_assert(!can_win(&g, 3));
    point(&g, 2, 4); /* it vouches, but does not follow yet */
    elect(&g, 3);
    cr_assert_eq(counted(&g, 3), 0);
    point(&g, 2, 3);
    run(&g, SETTLE_STEPS);
    cr_assert_eq(counted(&g, 3), 2);
}

Test(acceptor, a_replica_with_a_copy_of_its_primarys_file_becomes_a_member) {
    struct group g;
    start(&g, 2, 1);
    struct acceptor_state file = file_of(&g, 0);
    restart(&g, 2, file, false);
    point(&g, 2, 0);
    expect_undisturbed(&g, file.record.term, 2);
}

/* ---- operators ---- */

Test(acceptor, accepted_data_becomes_the_groups_whatever_has_happened_to_the_primarys_file) {
    enum { KEPT, OUTDATED, LOST, LOST_AND_REFUSED, VARIANTS };
    for (int variant = 0; variant < VARIANTS; variant++) {
        struct group g;
        start(&g, 3, 1);
        struct acceptor_state first = file_of(&g, 0);
        for (int i = 0; i < 2; i++) { /* each goes as far ahead as the last one will */
            cr_assert_null(acceptor_accept_data(&g.nodes[0].w));
            run(&g, SETTLE_STEPS);
        }
        struct acceptor_record before = record_of(&g, 1);
        crash(&g, 0);
        if (variant != KEPT)
            restart(&g, 0, variant == OUTDATED ? first : (struct acceptor_state){0}, false);
        point(&g, 1, 0);
        point(&g, 2, 0);
        run(&g, variant == LOST ? 0 : SETTLE_STEPS);
        cr_assert(variant == LOST || acceptor_is_superseded(&g.nodes[0].w));
        cr_assert_not_null(acceptor_accept_data(&g.nodes[1].w));
        cr_assert_null(acceptor_accept_data(&g.nodes[0].w));
        run(&g, SETTLE_STEPS);
        struct acceptor_record after = record_of(&g, 1);
        cr_assert(counted(&g, 0) == 2 && !acceptor_is_superseded(&g.nodes[0].w) && after.count == 3);
        cr_assert(after.group == before.group && acceptor_term_is_later(after.term, before.term));
    }
}

Test(acceptor, calls_do_not_use_up_the_terms_of_a_primary_whose_data_has_been_accepted) {
    struct group g;
    start(&g, 2, 1);
    uint64_t term = record_of(&g, 0).term;
    cr_assert_null(acceptor_accept_data(&g.nodes[0].w));
    for (int i = 0; i < 200; i++) {
        (void)is_ignored(&g, 2, 0, UINT64_MAX);
        (void)is_ignored(&g, 2, 0, term_after(acceptor_view(&g.nodes[0].w)->term, 1));
    }
    run(&g, SETTLE_STEPS);
    cr_assert_eq(counted(&g, 0), 1);
    cr_assert_lt(acceptor_term_steps(term, record_of(&g, 0).term), 2 * ACCEPTOR_STEPS_MAX);
}

/* In its own membership of two, it needs nobody to vouch. */
Test(acceptor, a_member_that_an_operator_has_dropped_loses_to_its_replacement) {
    for (int accepts = 0; accepts <= 1; accepts++) {
        struct group g;
        struct acceptor *w = &g.nodes[0].w;
        start(&g, 2, 1);
        g.nodes[1].is_down = true;
        point(&g, 2, 0);
        run(&g, SETTLE_STEPS);
        cr_assert_null(accepts ? acceptor_accept_data(w) : acceptor_remove(w, BYTES_LIT("h:2")));
        add_writes(&g, 0, 100);
        g.nodes[0].is_down = true;
        g.nodes[1].is_down = false;
        cr_assert(can_win(&g, 2) && !can_win(&g, 1));
    }
}

Test(acceptor, the_replacement_of_an_only_replica_counts_once_the_old_one_is_removed) {
    struct group g;
    struct buf text = {0};
    struct acceptor *w = &g.nodes[0].w;
    start(&g, 2, 1);
    uint64_t term = record_of(&g, 0).term;
    cr_assert_not_null(acceptor_remove(w, BYTES_LIT("h:2")));
    wipe(&g, 1);
    run(&g, LONG_STEPS);
    cr_assert_eq(counted(&g, 0), 0);
    acceptor_record_put_members(acceptor_view(w), acceptor_find_awaited(w), "", &text);
    expect_text(&text, " h:2");
    cr_assert_not_null(acceptor_remove(w, BYTES_LIT("h:1")));
    cr_assert_not_null(acceptor_remove(w, BYTES_LIT("h:3")));
    cr_assert_not_null(acceptor_remove(&g.nodes[1].w, BYTES_LIT("h:2")));
    cr_assert_null(acceptor_remove(w, BYTES_LIT("h:2")));
    expect_undisturbed(&g, term, 1);
    cr_assert(record_of(&g, 1).count == 2 && can_win(&g, 1));
}

Test(acceptor, a_replaced_primary_cannot_shrink_its_quorum_by_removing_a_member) {
    struct group g;
    start(&g, 3, 1);
    g.nodes[0].is_down = true;
    elect(&g, 1);
    g.nodes[2].is_down = true;
    cr_assert_null(acceptor_remove(&g.nodes[0].w, BYTES_LIT("h:3")));
    point(&g, 0, NONE);
    run(&g, LONG_STEPS);
    cr_assert(record_of(&g, 0).count == 3 && !can_win(&g, 0));
}

/* That replica would refuse it, and the sentinels would take the old members for strangers. */
Test(acceptor, a_primary_that_leaves_founds_no_group_with_a_replica_of_the_old_one) {
    struct group g;
    start(&g, 3, 2);
    g.nodes[2].is_down = true;
    run(&g, SETTLE_STEPS);
    cr_assert_null(acceptor_leave(&g.nodes[0].w));
    cr_assert_eq(counted(&g, 0), 0);
    run(&g, SETTLE_STEPS);
    g.nodes[2].is_down = false;
    cr_assert(record_of(&g, 0).group == 0 && acceptor_is_superseded(&g.nodes[0].w) && can_win(&g, 1));
}

/* ---- min-replicas-to-ack 0 ---- */

Test(acceptor, a_backup_from_a_time_without_acks_does_not_replace_later_writes) {
    struct group g;
    start(&g, 3, 1);
    set_needed(&g.nodes[0], 0);
    struct acceptor_state backup = file_of(&g, 0);
    run(&g, SETTLE_STEPS);
    set_needed(&g.nodes[0], 1);
    add_writes(&g, 0, 100);
    restart(&g, 0, backup, false);
    point(&g, 1, 0);
    point(&g, 2, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(acceptor_is_superseded(&g.nodes[0].w) && can_win(&g, 1));
}
