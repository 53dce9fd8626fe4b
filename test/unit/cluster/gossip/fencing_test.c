/* fencing_test.c: when a proof is needed, and when the record of a superseded primary counts in it. */
#include "cluster/gossip/fencing.h"

#include <criterion/criterion.h>

/* The second replica has failed, so the first needs the primary for a proof. */
Test(fencing, a_primary_vouches_only_while_it_is_superseded_and_connected) {
    struct gossip_node nodes[3] = {
        {.flags = NODE_FAIL}, {.flags = NODE_REPLICA}, {.flags = NODE_REPLICA | NODE_FAIL}};
    link_init_head(&nodes[0].replicas);
    for (unsigned i = 0; i < 3; i++) {
        nodes[i].acceptor = (struct acceptor_record){.group = 1,
                                                     .id = 2 * (i + 1),
                                                     .promised = 5,
                                                     .term = 5,
                                                     .needed = 1,
                                                     .count = 3,
                                                     .settled = 3,
                                                     .members = {2, 4, 6}};
        if (i != 0) {
            nodes[i].primary = &nodes[0];
            link_push_back(&nodes[0].replicas, &nodes[i].sibling);
        }
    }
    struct gossip g = {.myself = &nodes[1]};
    for (int state = 0; state < 4; state++) {
        nodes[0].marks = state & 1 ? BUS_MARK_SUPERSEDED : 0;
        nodes[0].inbound = state & 2 ? &(struct gossip_link){0} : NULL;
        cr_assert_eq(gossip_fencing_is_provable(&g, &nodes[1]), state == 3);
    }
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
