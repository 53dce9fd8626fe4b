/* fencing_test.c: when a proof is needed, and when the record of an electable primary counts in it. */
#include "cluster/gossip/fencing.h"

#include <criterion/criterion.h>

static void ignore_log(ATTR_UNUSED void *ctx, ATTR_UNUSED enum loglevel level, ATTR_UNUSED const char *text) {
}

/* A shard of three whose primary is electable. The first replica has the same data, and the second has failed with data
 * of `last_term`. So each of the first two nodes needs the other for a proof. */
static void expect_proofs(uint64_t last_term, uint64_t last_group, bool is_provable) {
    struct gossip_node nodes[3] = {
        {.is_electable = true}, {.flags = NODE_REPLICA}, {.flags = NODE_REPLICA | NODE_FAIL}};
    link_init_head(&nodes[0].replicas);
    for (unsigned i = 0; i < 3; i++) {
        nodes[i].acceptor = (struct acceptor_record){.group = i == 2 ? last_group : 1,
                                                     .id = 2 * (i + 1),
                                                     .promised = 9,
                                                     .term = i == 2 ? last_term : 5,
                                                     .version = 1,
                                                     .needed = 1,
                                                     .count = 3,
                                                     .settled = 3,
                                                     .members = {2, 4, 6}};
        if (i != 0) {
            nodes[i].primary = &nodes[0];
            link_push_back(&nodes[0].replicas, &nodes[i].sibling);
        }
    }
    struct gossip g = {.env = &(struct gossip_env){.log = ignore_log}, .myself = &nodes[1]};
    cr_assert_eq(gossip_fencing_is_provable(&g, &nodes[1]), is_provable, "the primary vouches");

    g.myself = &nodes[0];
    gossip_fencing_run_as_primary(&g);
    cr_assert_eq(g.role.decisions.fence != 0, is_provable, "the primary stands");
}

Test(fencing, an_electable_primary_stands_and_vouches) {
    expect_proofs(5, 1, true);
}

Test(fencing, it_does_neither_once_a_replica_shows_a_later_term) {
    expect_proofs(9, 1, false);
}

Test(fencing, a_later_term_of_another_group_is_ignored) {
    expect_proofs(9, 2, true);
}

/* A replica has no record after its start and after a move to another shard, until the server reports one. */
Test(fencing, a_replica_with_the_setting_needs_a_proof_before_any_record_is_known) {
    struct gossip_node primary = {.flags = NODE_FAIL}, me = {.flags = NODE_REPLICA, .primary = &primary};
    struct gossip g = {.myself = &me};
    link_init_head(&primary.replicas);
    link_push_back(&primary.replicas, &me.sibling);
    cr_assert(gossip_fencing_is_done(&g));
    g.settings.needs_acks = true;
    cr_assert_not(gossip_fencing_is_done(&g));
    cr_assert_not(gossip_fencing_can_succeed(&g, NULL));
}
