/* ownership_test.c: whom a node follows after an election in its shard, and which claims it yields to. */
#include "cluster/gossip/ownership.h"

#include "cluster/gossip/failover.h"
#include "cluster/gossip/moves.h"
#include "cluster/gossip/node.h"

#include <criterion/criterion.h>

#define OLD_PRIMARY "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
#define WINNER      "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
#define SIBLING     "cccccccccccccccccccccccccccccccccccccccc"

static void discard_log([[maybe_unused]] void *ctx, [[maybe_unused]] enum loglevel level,
                        [[maybe_unused]] const char *text) {
}

/* The old primary has `slots`, and has just imported slot 7. The winner claims the first `known_count` slots. */
static bool follows_winner(bool is_old_primary, const char *slots, unsigned known_count) {
    static const struct gossip_env env = {.log = discard_log};
    struct gossip *g = gossip_new(&(struct gossip_options){.env = &env, .secret = WINNER, .now_ms = 1});
    struct buf file = {0}, error = {0};
    buf_printf(&file, OLD_PRIMARY " 127.0.0.1:1@11 %smaster - 0 0 5 connected %s\n",
               is_old_primary ? "myself," : "", slots);
    buf_printf(&file, WINNER " 127.0.0.1:2@12 slave " OLD_PRIMARY " 0 0 0 connected\n");
    buf_printf(&file, SIBLING " 127.0.0.1:3@13 %sslave " OLD_PRIMARY " 0 0 0 connected\n",
               is_old_primary ? "" : "myself,");
    buf_printf(&file, "vars currentEpoch 5 lastVoteEpoch 0 slotMoves claimed::7-7;\n");
    g->settings.needs_acks = true;
    cr_assert(gossip_load(g, buf_bytes(&file), &error));

    struct gossip_node *winner = gossip_node_find(g, BYTES_LIT(WINNER));
    struct bus_claim claim = {.epoch = 6};
    for (unsigned slot = 0; slot < known_count; slot++)
        slot_set_add(&claim.slots, slot);
    gossip_ownership_on_update(g, winner, &claim);
    bool follows = g->myself->primary == winner;
    buf_deinit(&file);
    gossip_free(g);
    return follows;
}

Test(ownership, a_shard_follows_a_winner_that_has_not_heard_of_its_last_import) {
    for (int is_old_primary = 0; is_old_primary <= 1; is_old_primary++) {
        cr_assert(follows_winner(is_old_primary, "7", 0));
        cr_assert(follows_winner(is_old_primary, "0-7", 7));
    }
}

Test(ownership, a_primary_that_keeps_other_slots_keeps_its_role_and_its_replica) {
    cr_assert_not(follows_winner(true, "0-7", 6));
    cr_assert_not(follows_winner(false, "0-7", 6));
}

/* This node owns slot 7 by a recent claim. The other shard's primary has failed. */
static struct gossip *load_importer(void) {
    static const struct gossip_env env = {.log = discard_log};
    static const char file[] = SIBLING " 127.0.0.1:3@13 myself,master - 0 0 5 connected 7-8\n" OLD_PRIMARY
                                       " 127.0.0.1:1@11 master,fail - 0 0 4 connected 0-6\n" WINNER
                                       " 127.0.0.1:2@12 slave " OLD_PRIMARY " 0 0 0 connected\n"
                                       "vars currentEpoch 6 lastVoteEpoch 0 slotMoves claimed::7-7;\n";
    struct gossip *g = gossip_new(&(struct gossip_options){.env = &env, .secret = WINNER, .now_ms = 1});
    g->settings.needs_acks = true;
    cr_assert(gossip_load(g, BYTES_LIT(file), &(struct buf){0}));
    return g;
}

Test(ownership, an_outdated_claim_gets_no_vote) {
    struct gossip *g = load_importer();
    struct gossip_node *candidate = gossip_node_find(g, BYTES_LIT(WINNER));
    struct bus_packet request = {.type = BUS_VOTE_REQUEST, .current_epoch = 6, .claim.epoch = 4};
    slot_set_add_range(&request.claim.slots, 0, 7);
    gossip_failover_on_packet(g, candidate, &request);
    cr_assert_eq(g->last_vote_epoch, 0);
    slot_set_remove(&request.claim.slots, 7);
    gossip_failover_on_packet(g, candidate, &request);
    cr_assert_eq(g->last_vote_epoch, 6);
    gossip_free(g);
}

Test(ownership, a_claimed_slot_is_defended_against_the_successor_of_its_source) {
    struct gossip *g = load_importer();
    struct gossip_node *winner = gossip_node_find(g, BYTES_LIT(WINNER));
    struct bus_claim claim = {.epoch = 6};
    slot_set_add_range(&claim.slots, 0, 7);
    gossip_ownership_on_update(g, winner, &claim);
    cr_assert_eq(g->owners[6], winner);
    cr_assert_eq(g->owners[7], g->myself);
    cr_assert(g->moves.is_claim_due);
    gossip_free(g);
}

Test(ownership, a_claimed_slot_is_neither_renounced_nor_migrating) {
    struct gossip *g = load_importer();
    struct slot_set slots = {0};
    struct slot_change renounce = {.kind = SLOT_CHANGE_RENOUNCE, .slots = &slots, .peer_id = OLD_PRIMARY};
    slot_set_add(&slots, 6);
    cr_assert_neq(gossip_change_slots(g, &renounce), 0);
    gossip_moves_claim(g, &slots);
    cr_assert_eq(gossip_change_slots(g, &renounce), 0);
    cr_assert(slot_set_has(&g->moves.claimed, 7));
    gossip_moves_open(g, 7, g->owners[0], NULL);
    cr_assert_not(slot_set_has(&g->moves.claimed, 7));
    gossip_free(g);
}
