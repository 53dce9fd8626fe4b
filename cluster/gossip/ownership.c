/* ownership.c: decides who owns each slot.
 *
 * A slot belongs to the claimant with the highest config epoch. If we have slot 100 with node A at epoch 5, and B
 * claims it at epoch 8, the slot moves to B. If A then repeats its claim, we send it B's claim in an UPDATE packet.
 *
 * An election produces a unique epoch. Epochs that are taken without one, as after a slot migration, may be equal. The
 * node with the smaller ID then takes a new one. So all nodes that can communicate converge to the same owners.
 *
 * If both nodes have keys of an open slot, `redis-cli --cluster fix` may change its owner before it moves them. The
 * source keeps its keys meanwhile, and stays a primary if that was its last slot. A Redis source deletes them if a
 * heartbeat arrives at that moment. */
#include "cluster/gossip/ownership.h"

#include "cluster/gossip/heartbeat.h"
#include "cluster/gossip/link.h"
#include "cluster/gossip/moves.h"
#include "cluster/gossip/node.h"

#include <inttypes.h>

void gossip_ownership_leave_shard(struct gossip *g) {
    g->myself->acceptor = (struct acceptor_record){0};
    g->role.decisions.fence = g->role.decisions.former_shard = 0;
    g->version++;
}

void gossip_ownership_follow(struct gossip *g, struct gossip_node *primary, const char *reason) {
    struct gossip_node *me = g->myself;
    gossip_log(g, LOGLEVEL_NOTICE, "Becoming a replica of %s: %s", primary->id, reason);
    if (!gossip_node_shares_shard(me, primary)) {
        g->replicated_ms = me->offset = 0; /* our data must not win an election there */
        gossip_ownership_leave_shard(g);
        gossip_moves_clear(g);
    }
    gossip_node_make_replica(g, me, primary);
    g->lost = (struct slot_set){0};
    g->manual = (struct gossip_manual_failover){0};
    g->election = (struct gossip_election){0};
    g->role.serial++; /* also for the same primary, to restart replication that has stopped */
    g->version++;
    gossip_heartbeat_broadcast(g);
}

bool gossip_ownership_bump_epoch(struct gossip *g) {
    if (g->myself->config_epoch != 0 && g->myself->config_epoch == g->current_epoch)
        return false;
    g->myself->config_epoch = ++g->current_epoch;
    g->version++;
    return true;
}

/* A slot that its owner stops claiming stays assigned, which keeps the cluster up until the next owner's claim arrives.
 * That claim then wins even if the old owner's epoch has grown in the meantime. */
static void note_disowned(struct gossip *g, const struct gossip_node *owner, const struct bus_claim *claim) {
    const struct slot_set *known = gossip_node_slots(owner);
    for (size_t i = 0; i < COUNT_OF(known->words); i++)
        g->disowned.words[i] =
            (g->disowned.words[i] & ~known->words[i]) | (known->words[i] & ~claim->slots.words[i]);
}

/* True if a claim with this epoch takes the slot from its current owner. */
static bool yields_to(const struct gossip *g, unsigned slot, uint64_t epoch) {
    const struct gossip_node *owner = g->owners[slot];
    if (owner == g->myself && g->importing[slot])
        return false;
    return !owner || owner->config_epoch < epoch || slot_set_has(&g->disowned, slot);
}

/* True if our keys in a slot outlast its loss to the claimant. `redis-cli --cluster fix` may give an open slot to its
 * target first, and move the remaining keys afterwards. */
static bool keeps_keys(const struct gossip *g, unsigned slot, const struct gossip_node *claimant) {
    return g->migrating[slot] && gossip_node_shares_shard(g->migrating[slot], claimant);
}

/* Returns another primary of our shard that has slots, or NULL. It has replaced `ours`, and may have given slots away
 * before we heard of it. An UPDATE does not name the shard, which that primary may have joined while we were away. */
static struct gossip_node *find_our_successor(const struct gossip *g, const struct gossip_node *ours) {
    struct gossip_node *guess = NULL;
    GOSSIP_EACH_NODE(node, g) {
        if (node->slot_count == 0 || node->config_epoch <= ours->config_epoch)
            continue;
        if (gossip_node_shares_shard(ours, node))
            return node;
        guess = node->may_be_successor ? node : guess;
    }
    return guess;
}

static void apply_claim(struct gossip *g, struct gossip_node *owner, const struct bus_claim *claim) {
    const struct gossip_node *ours = gossip_primary_of(g->myself);
    unsigned count_before = ours->slot_count;
    bool is_new = owner->slot_count == 0;
    bool may_have_keys = false; /* that a sync from the claimant would delete */
    struct slot_set slots = claim->slots;
    gossip_node_make_primary(g, owner);
    gossip_raise_epoch(g, &owner->config_epoch, claim->epoch);
    gossip_raise_epoch(g, &g->current_epoch, claim->epoch);
    note_disowned(g, owner, claim);
    gossip_remove_slots(&slots, gossip_node_slots(owner));
    SLOT_SET_EACH(slot, &slots) {
        if (!yields_to(g, slot, claim->epoch) || !gossip_moves_yield(g, slot, owner))
            continue;
        may_have_keys |= g->owners[slot] == ours && keeps_keys(g, slot, owner);
        if (g->owners[slot] == g->myself)
            slot_set_add(keeps_keys(g, slot, owner) ? &g->moves.kept : &g->lost, slot);
        gossip_slot_assign(g, slot, owner);
    }
    owner->may_be_successor |=
        is_new && !may_have_keys && ours->slot_count != 0 && ours->slot_count < count_before;
    bool is_sibling = gossip_node_shares_shard(ours, owner);
    bool is_elected = is_sibling && claim->epoch > ours->config_epoch;
    if (owner == ours || (ours->slot_count != 0 && !(is_elected && gossip_moves_has_only_claimed_slots(g))))
        return;
    struct gossip_node *successor = count_before != 0 && !is_sibling ? find_our_successor(g, ours) : NULL;
    if (successor && successor != g->myself)
        gossip_ownership_follow(g, successor, "it has replaced the primary of this shard");
    else if (count_before != 0 && (is_sibling || (!may_have_keys && (g->settings.allows_migration ||
                                                                     owner->slot_count == count_before))))
        gossip_ownership_follow(g, owner, "it has taken over the last slot of this shard");
    else if (is_elected && gossip_moves_need_primary(g))
        gossip_ownership_follow(g, owner, "it has been elected in this shard, which has no slots");
}

void gossip_ownership_on_update(struct gossip *g, struct gossip_node *owner, const struct bus_claim *claim) {
    if (!owner || (owner->flags & (NODE_MYSELF | NODE_HANDSHAKE)))
        return;
    /* Our primary may have slots under the epoch 0, of which only another node can tell us. */
    bool is_first = owner == g->myself->primary && owner->input_ms == 0 && owner->config_epoch == 0;
    if (claim->epoch > owner->config_epoch || is_first)
        apply_claim(g, owner, claim);
}

static void send_update(struct gossip *g, const struct gossip_node *to, const struct gossip_node *owner) {
    struct bus_packet packet = gossip_packet_of(g, BUS_UPDATE);
    memcpy(packet.subject, owner->id, BUS_ID_CHARS);
    packet.update = (struct bus_claim){owner->config_epoch, *owner->slots};
    gossip_remove_slots(&packet.update.slots, &g->disowned);
    gossip_link_send(to->outbound, &packet);
}

/* True if a replica's claim shows that it has not heard of its primary's slots. It may know the primary only from the
 * gossip of others, and would replace it without taking any slot. A primary with slots can have the epoch 0. */
static bool misses_all_slots(const struct gossip *g, const struct gossip_node *primary,
                             const struct bus_claim *claim) {
    if (!slot_set_is_empty(&claim->slots) || (claim->epoch != 0 && claim->epoch >= primary->config_epoch))
        return false;
    struct slot_set slots = *gossip_node_slots(primary);
    gossip_remove_slots(&slots, &g->disowned);
    return !slot_set_is_empty(&slots);
}

bool gossip_ownership_refute(struct gossip *g, const struct gossip_node *sender,
                             const struct bus_claim *claim) {
    const struct gossip_node *claimant = gossip_primary_of(sender);
    if (sender->primary && misses_all_slots(g, claimant, claim)) {
        send_update(g, sender, claimant);
        return true;
    }
    struct slot_set slots = claim->slots;
    if (claimant->config_epoch <= claim->epoch)
        gossip_remove_slots(&slots, gossip_node_slots(claimant));
    SLOT_SET_EACH(slot, &slots) {
        const struct gossip_node *owner = g->owners[slot];
        if (owner && owner->config_epoch > claim->epoch && !slot_set_has(&g->disowned, slot)) {
            send_update(g, sender, owner);
            return true;
        }
    }
    return false;
}

static void on_primary(struct gossip *g, struct gossip_node *sender, const struct bus_claim *claim) {
    struct gossip_node *me = g->myself;
    if (sender->primary && slot_set_is_empty(&claim->slots))
        gossip_random_id(g, sender->shard_id); /* it was reset, not promoted */
    apply_claim(g, sender, claim);
    if (gossip_is_replica(me) || claim->epoch != me->config_epoch || strcmp(me->id, sender->id) > 0)
        return;
    me->config_epoch = ++g->current_epoch;
    g->version++;
    gossip_log(g, LOGLEVEL_VERBOSE, "Node %s had the same config epoch; ours is now %" PRIu64, sender->id,
               me->config_epoch);
}

static void on_replica(struct gossip *g, struct gossip_node *sender, const struct bus_packet *packet) {
    struct gossip_node *primary = gossip_node_find(g, bytes_cstr(packet->primary));
    if (primary && (primary->flags & NODE_HANDSHAKE))
        primary = NULL;
    /* A replaced primary may reach us before its successor does. Its header has the successor's claim. */
    if (sender->slot_count != 0)
        gossip_ownership_on_update(g, primary, &packet->claim);
    gossip_node_make_replica(g, sender, primary);
}

/* True for a heartbeat that is older than what we know about its sender, and would undo a promotion. It can be
 * overtaken by a packet on the other bus link, or by an UPDATE. A heartbeat from during the election already has the
 * winning epoch, but still the replaced primary's claim. A node that has since been made a replica by hand may say the
 * same, so such a packet is believed once the node timeout has passed. */
static bool is_overtaken(const struct gossip *g, const struct gossip_node *sender,
                         const struct bus_packet *packet) {
    if (packet->current_epoch < sender->seen_epoch || packet->current_epoch < sender->config_epoch)
        return true;
    return packet->primary[0] && sender->slot_count != 0 && packet->claim.epoch < sender->config_epoch &&
           sender->promoted_ms != 0 && g->now_ms - sender->promoted_ms <= g->settings.timeout_ms;
}

void gossip_ownership_on_heartbeat(struct gossip *g, struct gossip_node *sender,
                                   const struct bus_packet *packet) {
    if (is_overtaken(g, sender, packet))
        return;
    sender->seen_epoch = packet->current_epoch;
    if (packet->primary[0])
        on_replica(g, sender, packet);
    else
        on_primary(g, sender, &packet->claim);
    gossip_ownership_refute(g, sender, &packet->claim);
    struct gossip_node *top = g->myself->primary ? g->myself->primary->primary : NULL;
    if (top && (top->flags & NODE_PRIMARY))
        gossip_ownership_follow(g, top, "our primary has become its replica");
}
