/* health_test.c: when a restarted primary may found a membership. A voter answers a
 * replaced primary's PING on the bus link that brought it, and names the successor in an UPDATE on the other one. */
#include "cluster/gossip/health.h"

#include "cluster/gossip/ownership.h"
#include "test/unit/cluster/gossip/held_links.h"

#include <criterion/criterion.h>

enum { TICK_MS = 100, LONG_MS = 60000 };

/* Ticks a node for that long. Returns whether it could have founded a membership at any time. */
static bool may_found_within(struct gossip *g, int duration_ms) {
    bool may_found = false;
    for (int ms = 0; ms < duration_ms; ms += TICK_MS) {
        gossip_set_clock(g, g->now_ms + TICK_MS, g->now_ms + TICK_MS);
        gossip_tick(g, (struct gossip_fitness){0});
        may_found |= gossip_role(g).decisions.may_found != 0;
    }
    return may_found;
}

/* The primary has been alone for long, and is up, because nobody has failed yet. Then the voter answers its PING. */
static void return_before_voter(struct shard_nodes *s, bool is_replaced) {
    s->g[PRIMARY] = load_node(PRIMARY);
    s->g[VOTER] = load_node(VOTER);
    s->g[VOTER]->settings.requires_coverage = s->g[PRIMARY]->settings.requires_coverage = false;
    struct bus_claim claim = {.epoch = 6, .slots = *gossip_node_slots(s->g[PRIMARY]->myself)};
    struct bytes replica_id = bytes_cstr(gossip_next_in_shard(s->g[PRIMARY], s->g[PRIMARY]->myself)->id);
    if (is_replaced)
        gossip_ownership_on_update(s->g[VOTER], gossip_node_find(s->g[VOTER], replica_id), &claim);
    cr_assert_not(may_found_within(s->g[PRIMARY], LONG_MS));
    cr_assert(s->g[PRIMARY]->is_up);
    accept_link(s, PRIMARY, VOTER);
    deliver_answers(s, VOTER, PRIMARY);
}

static void connect_voter(struct shard_nodes *s) {
    gossip_tick(s->g[VOTER], (struct gossip_fitness){0});
    accept_link(s, VOTER, PRIMARY);
}

static void free_nodes(struct shard_nodes *s) {
    gossip_free(s->g[PRIMARY]);
    gossip_free(s->g[VOTER]);
}

Test(health, a_replaced_primary_founds_no_membership_before_the_update_that_follows_the_pong) {
    struct shard_nodes s;
    return_before_voter(&s, true);
    cr_assert_not(may_found_within(s.g[PRIMARY], LONG_MS), "the voter has no bus link for its UPDATE");
    connect_voter(&s);
    cr_assert_not(may_found_within(s.g[PRIMARY], 1000), "the voter has yet to get the outdated claim");
    deliver_answers(&s, PRIMARY, VOTER);
    deliver(&s, VOTER, PRIMARY);
    cr_assert(gossip_is_replica(s.g[PRIMARY]->myself));
    cr_assert_not(may_found_within(s.g[PRIMARY], LONG_MS));
    free_nodes(&s);
}

Test(health, a_primary_that_nobody_has_replaced_may_found_a_membership_without_its_replicas) {
    struct shard_nodes s;
    return_before_voter(&s, false);
    connect_voter(&s);
    cr_assert(may_found_within(s.g[PRIMARY], 2500));
    free_nodes(&s);
}

Test(health, a_replica_that_has_restarted_long_ago_may_found_a_membership_as_soon_as_it_is_promoted) {
    struct shard_nodes s;
    for (int node = 0; node < NODE_COUNT; node++) {
        s.g[node] = load_node(node);
        gossip_tick(s.g[node], (struct gossip_fitness){0});
    }
    struct gossip *g = s.g[FIRST_REPLICA];
    for (int node = 0; node < NODE_COUNT; node++) {
        if (node == FIRST_REPLICA)
            continue;
        accept_link(&s, FIRST_REPLICA, node);
        deliver_answers(&s, node, FIRST_REPLICA);
        accept_link(&s, node, FIRST_REPLICA);
    }
    cr_assert_not(may_found_within(g, LONG_MS));
    const struct gossip_node *old = g->myself->primary;
    gossip_node_make_primary(g, g->myself);
    gossip_slots_assign(g, gossip_node_slots(old), g->myself);
    cr_assert(may_found_within(g, TICK_MS));
    for (int node = 0; node < NODE_COUNT; node++)
        gossip_free(s.g[node]);
}

Test(health, a_new_primary_may_found_a_membership_at_once) {
    static const struct gossip_env env = {.log = ignore_log};
    struct gossip *g = gossip_new(&(struct gossip_options){
        .env = &env, .secret = "0123456789012345678901234567890123456789", .now_ms = 1});
    gossip_slot_assign(g, 0, g->myself);
    cr_assert(may_found_within(g, TICK_MS));
    gossip_free(g);
}
