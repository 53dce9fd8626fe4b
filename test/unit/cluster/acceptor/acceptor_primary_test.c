/* acceptor_primary_test.c: how a primary gets a term again, and who becomes a member. */
#include "test/unit/cluster/acceptor/instant_group.h"

/* ---- a primary that elects itself ---- */

Test(acceptor_primary, after_a_clean_stop_it_is_elected_as_soon_as_a_quorum_has_called) {
    struct group g;
    start(&g, 5, 2);
    uint64_t term = record_of(&g, 0).term;
    g.nodes[2].is_down = g.nodes[3].is_down = g.nodes[4].is_down = true;
    restart(&g, 0, file_of(&g, 0), true);
    run(&g, LONG_STEPS);
    cr_assert(record_of(&g, 0).promised == term && !acceptor_is_superseded(&g.nodes[0].w));
    point(&g, 2, 0);
    run(&g, SETTLE_STEPS);
    cr_assert_eq(counted(&g, 0), 2);
}

Test(acceptor_primary, a_fetch_that_empties_it_ends_its_claim) {
    struct group g;
    start(&g, 3, 1);
    restart(&g, 0, file_of(&g, 0), false);
    g.nodes[0].w.link.is_trusted = true;
    g.nodes[0].facts.data = ACCEPTOR_DATA_LOST;
    update(&g.nodes[0]);
    g.nodes[0].facts.data = ACCEPTOR_DATA_INTACT;
    run(&g, 50);
    cr_assert(record_of(&g, 0).term == 0 && acceptor_is_superseded(&g.nodes[0].w));
}

Test(acceptor_primary, after_a_crash_it_lets_the_replicas_go_first_only_if_they_are_a_quorum) {
    for (int replicas = 1; replicas <= 2; replicas++) {
        struct group g;
        start(&g, 3, 1);
        g.nodes[2].is_down = replicas == 1;
        restart(&g, 0, file_of(&g, 0), false);
        cr_assert(acceptor_is_superseded(&g.nodes[0].w));
        run(&g, 50);
        cr_assert_eq(acceptor_is_superseded(&g.nodes[0].w), replicas == 2);
        run(&g, 100);
        cr_assert(counted(&g, 0) == replicas && !acceptor_may_lack_writes(&g.nodes[0].w));
    }
}

Test(acceptor_primary, it_fetches_what_a_member_has_beyond_its_claim) {
    struct group g;
    start(&g, 3, 1);
    struct acceptor_state file = file_of(&g, 0);
    g.nodes[2].is_down = true;
    add_writes(&g, 0, 1000);
    g.nodes[0].facts.offset = file.record.offset;
    restart(&g, 0, file, false);
    run(&g, 50);
    cr_assert(acceptor_is_superseded(&g.nodes[0].w) && can_win(&g, 1));
    run(&g, 150);
    cr_assert(counted(&g, 0) == 1 && g.nodes[0].facts.offset >= file.record.offset + 1000);
}

Test(acceptor_primary, with_restored_files_it_waits_for_the_operator_instead_of_fetching) {
    struct group g;
    start(&g, 3, 1);
    crash(&g, 0);
    g.nodes[0].w.kept.record.offset = 1; /* the estimate of a snapshot with keys */
    run(&g, LONG_STEPS);
    cr_assert(acceptor_is_superseded(&g.nodes[0].w) && record_of(&g, 0).term == 0 && can_win(&g, 1));
}

Test(acceptor_primary, a_fetch_needs_both_nodes_as_its_election_has_found_them) {
    enum { IN_TIME, LATE, SOURCE_CRASHED, VARIANTS };
    for (int variant = 0; variant < VARIANTS; variant++) {
        struct group g;
        start(&g, 3, 1);
        uint64_t term = acceptor_term_after(record_of(&g, 1).term, 1, &g.nodes[0].w.rng);
        g.nodes[0].is_down = true;
        crash(&g, 1);
        for (int i = 1; i <= 2; i++)
            cr_assert_null(acceptor_fence(&g.nodes[i].w, term));
        if (variant != IN_TIME)
            restart(&g, variant == LATE ? 1 : 2, file_of(&g, variant == LATE ? 1 : 2), false);
        update(&g.nodes[2]);
        acceptor_fetch(&g.nodes[1].w, term, &(struct acceptor_address){"h", 3});
        run(&g, SETTLE_STEPS);
        cr_assert_eq(record_of(&g, 1).term != 0, variant == IN_TIME);
    }
}

/* The elector repeats its request at the moment when the fetch ends, so the host has not closed the link yet. */
Test(acceptor_primary, a_repeated_fetch_ends_too) {
    struct group g;
    start(&g, 3, 1);
    struct node *n = &g.nodes[1];
    uint64_t term = acceptor_term_after(record_of(&g, 1).term, 1, &n->w.rng);
    crash(&g, 1);
    for (int i = 1; i <= 2; i++) {
        cr_assert_null(acceptor_fence(&g.nodes[i].w, term));
        update(&g.nodes[i]);
    }
    acceptor_fetch(&n->w, term, &(struct acceptor_address){"h", 3});
    step_link(&g, n, &g.nodes[2]);
    cr_assert(record_of(&g, 1).term != 0 && acceptor_source(&n->w)->port == 0 && n->facts.is_link_up);
    acceptor_fetch(&n->w, term, &(struct acceptor_address){"h", 3});
    run(&g, LONG_STEPS);
    cr_assert(acceptor_source(&n->w)->port == 0 && counted(&g, 0) == 2);
}

Test(acceptor_primary, without_claims_it_waits_for_all_members_and_reports_the_risk) {
    struct group g;
    start(&g, 3, 1);
    for (int i = 0; i < 3; i++)
        crash(&g, i);
    g.nodes[2].is_down = true;
    run(&g, LONG_STEPS);
    cr_assert(acceptor_is_superseded(&g.nodes[0].w));
    point(&g, 2, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(counted(&g, 0) == 2 && acceptor_may_lack_writes(&g.nodes[0].w));
}

Test(acceptor_primary, an_election_from_before_a_crash_does_not_count) {
    for (int has_stopped = 0; has_stopped <= 1; has_stopped++) {
        struct group g;
        start(&g, 3, 1);
        uint64_t term = acceptor_term_after(record_of(&g, 1).term, 1, &g.nodes[0].w.rng);
        cr_assert_null(acceptor_fence(&g.nodes[1].w, term));
        restart(&g, 1, file_of(&g, 1), has_stopped);
        cr_assert_eq(acceptor_can_lead(&g.nodes[1].w, term), has_stopped);
    }
}

/* ---- the membership ---- */

Test(acceptor_primary, a_change_closes_no_link) {
    struct group g;
    start(&g, 2, 1);
    point(&g, 2, 0);
    run(&g, SETTLE_STEPS);
    unsigned old_links = g.nodes[2].link_count;
    point(&g, 3, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(counted(&g, 0) == 3 && record_of(&g, 1).settled == 4 && record_of(&g, 2).settled == 4);
    cr_assert(g.nodes[1].link_count == 1 && g.nodes[2].link_count == old_links);
}

Test(acceptor_primary, a_replica_without_the_setting_joins_only_while_the_group_needs_it) {
    struct group g;
    start(&g, 1, 1);
    for (int i = 1; i <= 3; i++) {
        set_needed(&g.nodes[i], 0);
        point(&g, i, 0);
        run(&g, SETTLE_STEPS);
    }
    point(&g, 3, 0); /* it has learned nothing that makes its next call look different */
    run(&g, SETTLE_STEPS);
    cr_assert(counted(&g, 0) == 2 && g.nodes[3].facts.is_link_up);
    cr_assert(record_of(&g, 3).count == 0 && record_of(&g, 3).needed == 1,
              "it cannot be promoted without a proof");
    g.nodes[2].is_down = true;
    run(&g, LONG_STEPS);
    cr_assert_eq(counted(&g, 0), 1, "no member leaves by a timeout");
    cr_assert_null(acceptor_remove(&g.nodes[0].w, BYTES_LIT("h:3")));
    run(&g, SETTLE_STEPS);
    cr_assert(counted(&g, 0) == 2 && record_of(&g, 3).settled == 3);
}

/* The cluster has only these two replicas of node 0. The second may be NONE. */
static void set_shard(struct group *g, int one, int other) {
    struct acceptor_decisions decisions = {
        .shard_size = other == NONE ? 2 : 3,
        .member_ids = {record_of(g, one).id, other == NONE ? 0 : record_of(g, other).id}};
    acceptor_apply_decisions(&g->nodes[0].w, &(struct acceptor_decisions){0}, &decisions);
}

Test(acceptor_primary, a_cluster_takes_out_an_absent_member_once_it_has_no_node_that_it_could_be) {
    struct group g;
    start(&g, 4, 1);
    g.nodes[2].is_down = g.nodes[3].is_down = true;
    set_shard(&g, 1, 2);
    run(&g, SETTLE_STEPS);
    cr_assert_eq(record_of(&g, 0).count, 4);
    point(&g, 2, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(record_of(&g, 0).count == 3 && counted(&g, 0) == 2);
}

Test(acceptor_primary, a_member_that_leaves_the_shard_does_not_pass_for_one_that_is_away) {
    for (int connected_steps = 0; connected_steps <= SETTLE_STEPS; connected_steps += SETTLE_STEPS) {
        struct group g;
        start(&g, 3, 1);
        g.nodes[1].is_down = true;
        run(&g, SETTLE_STEPS);
        set_shard(&g, 1, NONE);
        run(&g, connected_steps);
        g.nodes[2].is_down = true;
        run(&g, SETTLE_STEPS);
        point(&g, 1, 0);
        run(&g, SETTLE_STEPS);
        cr_assert(record_of(&g, 0).count == 2 && counted(&g, 0) == 1);
    }
}

/* The primary dies after it has announced the new member to node 1 only. */
Test(acceptor_primary, a_newcomer_vouches_until_it_has_adopted_a_membership) {
    struct group g;
    start(&g, 3, 1);
    g.nodes[2].is_down = true;
    point(&g, 3, 0);
    open_link(&g, &g.nodes[3], &g.nodes[0]);
    update(&g.nodes[3]);
    g.nodes[3].follower.acked_offset = g.nodes[0].facts.offset;
    (void)acceptor_see(&g.nodes[0].w, &g.nodes[3].follower);
    struct acceptor_state file = g.nodes[3].file;
    g.nodes[3].is_down = true;
    run(&g, 1);
    step_link(&g, &g.nodes[1], &g.nodes[0]);
    g.nodes[3].is_down = false;
    cr_assert(record_of(&g, 1).count == 4 && record_of(&g, 3).count == 0);
    restart(&g, 0, file_of(&g, 0), false);
    restart(&g, 3, file, false);
    run(&g, LONG_STEPS);
    cr_assert(counted(&g, 0) == 2 && !acceptor_may_lack_writes(&g.nodes[0].w));

    add_writes(&g, 0, 100);
    crash(&g, 3);
    g.nodes[0].is_down = true;
    g.nodes[2].is_down = false;
    cr_assert_not(can_win(&g, 1), "it is no newcomer now, and has lost writes that it has acknowledged");
}

/* ---- the setting ---- */

Test(acceptor_primary, a_lower_setting_counts_only_once_the_members_with_the_old_one_cannot_win) {
    struct group g;
    start(&g, 5, 2);
    g.nodes[2].is_down = g.nodes[3].is_down = g.nodes[4].is_down = true;
    set_needed(&g.nodes[0], 1);
    add_writes(&g, 0, 100);
    cr_assert_eq(counted(&g, 0), 0, "the other three could elect one of them");
    point(&g, 2, 0);
    run(&g, SETTLE_STEPS);
    g.nodes[2].is_down = true;
    add_writes(&g, 0, 100);
    cr_assert_eq(counted(&g, 0), 1);
    for (int i = 0; i < 5; i++)
        g.nodes[i].is_down = i < 2;
    cr_assert(!can_win(&g, 2) && !can_win(&g, 3));
}

Test(acceptor_primary, a_successor_does_not_assume_that_a_lower_setting_is_known) {
    struct group g;
    start(&g, 5, 2);
    g.nodes[2].is_down = g.nodes[3].is_down = g.nodes[4].is_down = true;
    set_needed(&g.nodes[1], 1);
    set_needed(&g.nodes[0], 1);
    run(&g, SETTLE_STEPS);
    uint64_t term = acceptor_term_after(record_of(&g, 1).promised, 1, &g.nodes[0].w.rng);
    cr_assert_null(acceptor_fence(&g.nodes[1].w, term));
    update(&g.nodes[1]);
    acceptor_lead(&g.nodes[1].w, term); /* the others have promised, but are away again */
    point(&g, 1, NONE);
    point(&g, 0, 1);
    run(&g, SETTLE_STEPS);
    cr_assert(record_of(&g, 0).term == term && counted(&g, 1) == 0);
}

Test(acceptor_primary, a_forced_term_does_not_assume_that_a_lower_setting_is_known) {
    struct group g;
    start(&g, 5, 2);
    g.nodes[2].is_down = g.nodes[3].is_down = g.nodes[4].is_down = true;
    set_needed(&g.nodes[1], 1);
    set_needed(&g.nodes[0], 1);
    run(&g, SETTLE_STEPS);
    point(&g, 1, NONE);
    point(&g, 0, 1);
    run(&g, SETTLE_STEPS);
    cr_assert_eq(counted(&g, 1), 0, "the other three could elect one of them");
    const char *gone[] = {"h:3", "h:4", "h:5"};
    for (int i = 0; i < 3; i++)
        cr_assert_null(acceptor_remove(&g.nodes[1].w, bytes_cstr(gone[i])));
    run(&g, SETTLE_STEPS);
    cr_assert_eq(counted(&g, 1), 1);
}

/* Node 2 is away while the setting returns, and is then promoted. Each bit of `variant` adds an event. */
static void promote_outdated_node(struct group *g, unsigned variant) {
    start(g, 3, 1);
    if (variant & 1) { /* a forced term, which only node 2 promises */
        point(g, 1, NONE);
        point(g, 2, 1);
        open_link(g, &g->nodes[2], &g->nodes[1]);
    }
    int primary = variant & 1;
    for (int i = 0; i < 3; i++)
        set_needed(&g->nodes[i], 0);
    for (int turn = 0; turn < (variant & 2 ? 3 : 1); turn++, primary ^= 1) { /* failovers */
        for (int i = 0; i < 3; i++)
            point(g, i, i == primary ? NONE : primary);
        run(g, SETTLE_STEPS);
    }
    primary ^= 1;
    g->nodes[2].is_down = true;
    if (variant & 4)
        restart(g, primary, file_of(g, primary), true);
    set_needed(&g->nodes[0], 1);
    set_needed(&g->nodes[1], 1);
    add_writes(g, primary, 100);
    cr_assert_eq(counted(g, primary), 1);
    set_needed(&g->nodes[2], variant & 8 ? 1 : 0);
    point(g, 2, NONE);
    if (variant & 16)
        restart(g, 2, file_of(g, 2), true);
}

Test(acceptor_primary, members_refuse_and_depose_a_node_that_has_missed_the_return_of_the_setting) {
    for (unsigned variant = 0; variant < 32; variant++) {
        struct group g;
        promote_outdated_node(&g, variant);
        point(&g, 0, 2);
        point(&g, 1, 2);
        run(&g, SETTLE_STEPS);
        cr_assert(!g.nodes[0].facts.is_link_up && !g.nodes[1].facts.is_link_up, "variant %u", variant);
        cr_assert(acceptor_is_superseded(&g.nodes[2].w), "variant %u", variant);
        elect(&g, can_win(&g, 0) ? 0 : 1);
        cr_assert(g.nodes[2].facts.is_link_up, "variant %u", variant);
    }
}

Test(acceptor_primary, a_replaced_primary_founds_no_membership_after_its_setting_was_off) {
    struct group g;
    start(&g, 3, 1);
    g.nodes[0].is_down = true;
    elect(&g, 1);
    point(&g, 0, NONE);
    g.nodes[0].facts.is_supervised = false;
    set_needed(&g.nodes[0], 0);
    set_needed(&g.nodes[0], 1);
    point(&g, 3, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(acceptor_lacks_supervisor(&g.nodes[0].w) && counted(&g, 0) == 0 && counted(&g, 1) == 1);
    cr_assert_null(acceptor_accept_data(&g.nodes[0].w));
    run(&g, SETTLE_STEPS);
    cr_assert_eq(counted(&g, 0), 1);
}

Test(acceptor_primary, data_that_was_accepted_long_ago_without_the_setting_does_not_replace_a_supervisor) {
    struct group g;
    start(&g, 3, 1);
    set_needed(&g.nodes[0], 0);
    cr_assert_null(acceptor_accept_data(&g.nodes[0].w));
    run(&g, LONG_STEPS);
    g.nodes[0].facts.is_supervised = false;
    point(&g, 1, NONE);
    set_needed(&g.nodes[0], 1);
    run(&g, SETTLE_STEPS);
    cr_assert(acceptor_lacks_supervisor(&g.nodes[0].w) && counted(&g, 0) == 0);
}

Test(acceptor_primary, data_that_was_accepted_without_the_setting_outranks_members_after_a_restart) {
    struct group g;
    start(&g, 3, 1);
    g.nodes[0].is_down = true;
    elect(&g, 1);
    g.nodes[1].is_down = g.nodes[2].is_down = true;
    point(&g, 0, NONE);
    cr_assert_null(acceptor_accept_data(&g.nodes[0].w));
    set_needed(&g.nodes[0], 0);
    restart(&g, 0, file_of(&g, 0), true);
    point(&g, 2, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(!acceptor_is_superseded(&g.nodes[0].w) && g.nodes[2].facts.is_link_up);
}

Test(acceptor_primary, the_end_of_a_membership_is_announced_only_once_it_is_durable) {
    struct group g;
    start(&g, 3, 1);
    struct node *primary = &g.nodes[0];
    primary->facts.needed = 0;
    acceptor_update(&primary->w, &primary->facts);
    cr_assert_eq(acceptor_see(&primary->w, &g.nodes[1].follower), ACCEPTOR_DUTY_NONE);
    update(primary);
    cr_assert_eq(acceptor_see(&primary->w, &g.nodes[1].follower), ACCEPTOR_DUTY_ANNOUNCE);
}

Test(acceptor_primary, a_replaced_primary_cannot_win_by_a_higher_setting_and_new_members) {
    struct group g;
    start(&g, 3, 1);
    g.nodes[0].is_down = true;
    elect(&g, 1);
    for (int i = 0; i < 5; i++)
        g.nodes[i].is_down = i == 1 || i == 2;
    set_needed(&g.nodes[0], 2);
    run(&g, SETTLE_STEPS);
    cr_assert(record_of(&g, 3).count == 5 && !can_win(&g, 0));
}

Test(acceptor_primary, a_replaced_primary_that_gets_the_setting_0_overrules_nobody) {
    struct group g;
    start(&g, 3, 1);
    g.nodes[0].is_down = true;
    elect(&g, 1);
    g.nodes[0].is_down = false;
    set_needed(&g.nodes[0], 0);
    point(&g, 2, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(!g.nodes[2].facts.is_link_up && record_of(&g, 2).term == record_of(&g, 1).term);
}

Test(acceptor_primary, the_setting_can_be_turned_off_and_on_while_a_member_is_away) {
    struct group g;
    start(&g, 3, 1);
    g.nodes[2].is_down = true;
    set_needed(&g.nodes[0], 0);
    add_writes(&g, 0, 100);
    cr_assert(g.nodes[1].link_count == 1 && record_of(&g, 1).needed == 0 && record_of(&g, 1).count == 0);
    set_needed(&g.nodes[0], 1);
    point(&g, 2, 0);
    run(&g, SETTLE_STEPS);
    cr_assert(counted(&g, 0) == 2 && !acceptor_is_superseded(&g.nodes[0].w) && can_win(&g, 2));
}

Test(acceptor_primary, a_member_that_has_missed_a_lower_setting_does_not_win_alone) {
    struct group g;
    start(&g, 3, 2);
    g.nodes[2].is_down = true;
    set_needed(&g.nodes[0], 1);
    add_writes(&g, 0, 100);
    g.nodes[0].is_down = true;
    g.nodes[2].is_down = false;
    cr_assert(!can_win(&g, 2) && can_win(&g, 1));
}

/* Node 3 connects from the address of node 2. */
static void share_address(struct group *g, bool is_first_running) {
    struct node *first = &g->nodes[2], *second = &g->nodes[3], *primary = &g->nodes[0];
    start(g, 3, 1);
    first->is_down = !is_first_running;
    point(g, 3, 0);
    open_link(g, second, primary);
    second->follower.port = first->follower.port;
    for (int i = 0; i < 2 * SETTLE_STEPS; i++) {
        (void)acceptor_see(&primary->w, &first->follower); /* its connection stays open either way */
        run(g, 1);
        cr_assert(is_first_running || record_of(g, 0).settled <= 3);
    }
}

Test(acceptor_primary, a_half_open_connection_never_counts_beside_the_successor_at_its_address) {
    struct group g;
    share_address(&g, false);
    cr_assert(record_of(&g, 0).count == 3 && counted(&g, 0) == 2);
}

Test(acceptor_primary, two_running_replicas_at_one_address_both_come_to_count) {
    struct group g;
    share_address(&g, true);
    cr_assert_eq(counted(&g, 0), 3);
}
