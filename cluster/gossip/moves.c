/* moves.c: a change of slot ownership is a replicated write.
 *
 * The problem. While a slot moves, its two shards must agree on which of them has each key, although either primary may
 * crash, stall or be replaced at any step. Heartbeats cannot ensure that: they carry only the owners, and an epoch that
 * a node takes for itself proves nothing about its data.
 *
 * So each shard has a *slot record*, which lists the slots that it is moving:
 *
 *   migrating, importing   open for a move key by key, after CLUSTER SETSLOT
 *   paused                 the source of an atomic migration runs no writes to them
 *   claimed                the destination has all keys, and takes the slots over
 *   released               another node has taken them since the last confirmed revision
 *   kept                   not ours, but our keys in them may be the only copy
 *
 * Each change starts a new *revision*. The primary saves it in nodes.conf, and then writes the whole record to the
 * replication stream. The revision is *confirmed* when min-replicas-to-ack replicas have acknowledged it. By the rules
 * of cluster/acceptor every later primary then has it, and a primary that has been replaced gets no confirmation.
 * Without that setting a change takes effect at once, and reaches the replicas as any other write does.
 *
 * Example: an atomic migration of slot 5 from S to D. The last column says what the successor of each does.
 *
 *   S   pauses writes; "paused 5" is confirmed        keeps the pause, and asks D's shard to renounce the slot
 *   S   sends STREAM-EOF                              the same
 *   D   has all keys, and so have its replicas        confirms a record without the claim, and deletes the keys
 *   D   "claimed 5" is confirmed                      keeps the keys, confirms the claim again, and takes the slot
 *   D   takes slot 5 under a new epoch                the same
 *   S   yields the slot; "released 5"                 does not take slot 5 in its election
 *
 *   I1  An open slot takes effect, STREAM-EOF is sent, and a claimed slot is taken only once its revision is confirmed.
 *   I2  A paused slot belongs to this primary. The pause ends when another shard has taken the slot, or the destination
 *       has confirmed that it renounces it. A timeout ends it only without min-replicas-to-ack, or if the destination
 *       cannot be asked. It also ends if the destination joins this shard, or its whole shard is forgotten.
 *   I3  A shard that has claimed a slot does not renounce it. No slot is both claimed and migrating or paused.
 *   I4  A claim takes the epoch after the one that was current when its revision began. So a primary that stalls after
 *       the confirmation cannot outbid a successor that is elected meanwhile.
 *   I5  The source's successor may not have heard of a claim, and may win the slot back with the epoch of its election.
 *       So under min-replicas-to-ack the destination *defends* the slot: it keeps it, and claims it again. That ends
 *       when the voters have had time to learn of the claim, because they then refuse such a candidate.
 *   I6  A start deletes no keys of an importing, claimed or kept slot.
 *   I7  The peer of a move is the current primary of the other shard, as far as this node knows.
 *
 * Under min-replicas-to-ack, a handoff pauses writes for two more round trips to replicas, and for as long as the
 * destination has no primary. So even a primary without slots must be able to fail over. A timeout cannot replace that
 * wait, because an election takes longer than clients would accept. If the source decided the outcome, no write would
 * wait for a missing node, but Basalt would need a second protocol beside that of Redis. */
#include "cluster/gossip/moves.h"

#include "cluster/gossip/heartbeat.h"
#include "cluster/gossip/node.h"
#include "cluster/gossip/ownership.h"
#include "core/base/min_max.h"

enum {
    DEFENSE_TIMEOUTS =
        4, /* node timeouts: for the heartbeats, and for an election that has its votes already */
    DEFENSE_MS_MIN = 4000,
    DEFENSES_MAX = 3, /* ends the contest if an operator has given one slot to two shards */
    STALL_MS = 1000,
};

bool gossip_remove_slots(struct slot_set *set, const struct slot_set *other) {
    uint64_t removed = 0;
    for (size_t i = 0; i < COUNT_OF(set->words); i++) {
        removed |= set->words[i] & other->words[i];
        set->words[i] &= ~other->words[i];
    }
    return removed != 0;
}

/* Returns the slots that this shard's primary does not own. */
static struct slot_set find_foreign_slots(const struct gossip *g) {
    struct slot_set foreign = *gossip_node_slots(gossip_primary_of(g->myself));
    for (size_t i = 0; i < COUNT_OF(foreign.words); i++)
        foreign.words[i] = ~foreign.words[i];
    return foreign;
}

void gossip_moves_revise(struct gossip *g) {
    g->moves.revision++;
    g->moves.epoch = g->current_epoch;
    g->version++;
}

uint64_t gossip_moves_revision(const struct gossip *g) {
    return gossip_is_replica(g->myself) || g->moves.confirmed == g->moves.revision ? 0 : g->moves.revision;
}

/* ---- open slots ---- */

void gossip_moves_open(struct gossip *g, unsigned slot, struct gossip_node *to, struct gossip_node *from) {
    if (g->settings.needs_acks && !(to ? g->migrating[slot] : g->importing[slot]))
        slot_set_add(&g->moves.unconfirmed, slot); /* I1 */
    if (to)
        slot_set_remove(&g->moves.claimed, slot); /* I3 */
    gossip_slot_open(g, slot, to, from);
}

/* Valkey sends SETSLOT before it runs the command. So a slot that it takes stays open here until its claim arrives. */
void gossip_follow_setslot(struct gossip *g, int argc, const struct bytes *argv) {
    unsigned slot;
    if (!slot_parse(argv[2], &slot))
        return;
    struct gossip_node *node = argc > 4 ? gossip_node_find(g, argv[4]) : NULL;
    bool is_ours = node && gossip_node_shares_shard(g->myself, node);
    if (!is_ours)
        gossip_slot_open(g, slot, bytes_is_word(argv[3], "migrating") ? node : NULL,
                         bytes_is_word(argv[3], "importing") ? node : NULL);
    else if (g->owners[slot] == node)
        gossip_slot_open(g, slot, NULL, NULL);
}

/* ---- claims ---- */

void gossip_moves_begin_defense(struct gossip *g) {
    g->moves.defend_until_ms = g->now_ms + MAX_OF(DEFENSE_TIMEOUTS * g->settings.timeout_ms, DEFENSE_MS_MIN);
}

bool gossip_moves_has_only_claimed_slots(const struct gossip *g) {
    struct slot_set others = *gossip_node_slots(gossip_primary_of(g->myself));
    gossip_remove_slots(&others, &g->moves.claimed);
    return g->settings.needs_acks && slot_set_is_empty(&others);
}

static void take_claimed_slots(struct gossip *g) {
    struct gossip_moves *m = &g->moves;
    must(!g->settings.needs_acks || m->confirmed == m->revision);  /* I1 */
    must(!g->settings.needs_acks || m->epoch == g->current_epoch); /* I4 */
    m->is_claim_due = false;
    if (slot_set_is_empty(&m->claimed))
        return;
    SLOT_SET_EACH(slot, &m->claimed) {
        gossip_slot_open(g, slot, NULL, NULL);
        gossip_slot_assign(g, slot, g->myself);
    }
    gossip_ownership_bump_epoch(g);
    gossip_heartbeat_broadcast(g);
    gossip_moves_begin_defense(g);
}

void gossip_moves_claim(struct gossip *g, const struct slot_set *slots) {
    struct gossip_moves *m = &g->moves;
    must(!gossip_is_replica(g->myself));
    gossip_moves_update(g); /* a slot that has just been lost must not be taken back with these */
    slot_set_add_all(&m->claimed, slots);
    gossip_remove_slots(&m->paused, slots); /* I3 */
    m->is_claim_due = true;
    m->defense_count = 0;
    gossip_moves_revise(g);
    if (!g->settings.needs_acks)
        take_claimed_slots(g);
}

void gossip_moves_withdraw_claim(struct gossip *g, unsigned slot) {
    if (!g->importing[slot] || !slot_set_has(&g->moves.claimed, slot))
        return;
    slot_set_remove(&g->moves.claimed, slot);
    gossip_moves_revise(g);
}

/* I5. A replica defends the slot too, or it would follow the claimant of its shard's only slot. */
static bool defend(struct gossip *g, unsigned slot, const struct gossip_node *claimant) {
    struct gossip_moves *m = &g->moves;
    if (!g->settings.needs_acks || !slot_set_has(&m->claimed, slot) ||
        g->owners[slot] != gossip_primary_of(g->myself) || gossip_node_shares_shard(g->myself, claimant))
        return false;
    if (gossip_is_replica(g->myself) || m->is_claim_due)
        return true;
    if (m->defense_count == DEFENSES_MAX)
        return false;
    gossip_log(g, LOGLEVEL_NOTICE, "Node %s has not heard that slot %u has moved here; claiming it again",
               claimant->id, slot);
    m->defense_count++;
    m->is_claim_due = true;
    gossip_moves_revise(g);
    return true;
}

/* A replica closes a slot that has completed its move, because Valkey does not always say so. */
bool gossip_moves_yield(struct gossip *g, unsigned slot, const struct gossip_node *claimant) {
    if (defend(g, slot, claimant))
        return false;
    const struct gossip_node *me = g->myself, *owner = g->owners[slot];
    bool is_ours = gossip_node_shares_shard(me, claimant);
    bool was_ours = owner && gossip_node_shares_shard(me, owner);
    if (gossip_is_replica(me) && is_ours != was_ours && (is_ours ? g->importing[slot] : g->migrating[slot]))
        gossip_slot_open(g, slot, NULL, NULL);
    if (was_ours && !is_ours)
        slot_set_remove(&g->moves.claimed, slot);
    return true;
}

/* Under min-replicas-to-ack, only the time in which this node runs and reaches the voters counts. */
void gossip_moves_tick(struct gossip *g) {
    struct gossip_moves *m = &g->moves;
    bool is_in_touch = g->is_up && g->now_ms - m->ticked_ms < STALL_MS;
    m->ticked_ms = g->now_ms;
    if (m->is_claim_due || (g->settings.needs_acks && !is_in_touch))
        gossip_moves_begin_defense(g);
    else if (g->now_ms > m->defend_until_ms)
        g->version += gossip_remove_slots(&m->claimed, gossip_node_slots(gossip_primary_of(g->myself)));
}

/* ---- the host's requests ---- */

bool gossip_moves_confirm(struct gossip *g, uint64_t revision) {
    struct gossip_moves *m = &g->moves;
    gossip_moves_update(g);
    if (revision == 0 || revision != gossip_moves_revision(g))
        return false;
    if (m->is_claim_due && m->epoch != g->current_epoch) { /* I4 */
        gossip_moves_revise(g);
        return false;
    }
    m->confirmed = revision;
    g->version += !slot_set_is_empty(&m->unconfirmed);
    m->unconfirmed = m->released = (struct slot_set){0};
    if (m->is_claim_due)
        take_claimed_slots(g);
    return true;
}

/* True if the node owns all these slots, and none of them is open or waits for this shard's claim. */
static bool is_sole_owner(const struct gossip *g, const struct gossip_node *node,
                          const struct slot_set *slots) {
    SLOT_SET_EACH(slot, slots) {
        bool is_claimed =
            slot_set_has(&g->moves.claimed, slot) && (node != g->myself || g->moves.is_claim_due);
        if (g->owners[slot] != node || is_claimed || (node == g->myself && slot_set_has(&g->open, slot)))
            return false;
    }
    return true;
}

uint64_t gossip_change_slots(struct gossip *g, const struct slot_change *change) {
    struct gossip_moves *m = &g->moves;
    struct gossip_node *peer = change->peer_id ? gossip_node_find(g, bytes_cstr(change->peer_id)) : NULL;
    if (gossip_is_replica(g->myself))
        return 0;
    switch (change->kind) {
    case SLOT_CHANGE_PAUSE:
        if (!peer || !slot_set_is_empty(&m->paused) || !is_sole_owner(g, g->myself, change->slots))
            return 0;
        m->paused = *change->slots;
        m->destination = peer;
        m->can_ask = change->can_ask;
        gossip_remove_slots(&m->claimed, change->slots); /* I3 */
        break;
    case SLOT_CHANGE_RESUME: m->paused = (struct slot_set){0}; break;
    case SLOT_CHANGE_RECEIVE:
        if (!gossip_remove_slots(&m->kept, change->slots))
            return m->revision;
        break;
    case SLOT_CHANGE_CLAIM: gossip_moves_claim(g, change->slots); return m->revision;
    case SLOT_CHANGE_RENOUNCE:
        if (!peer || peer == g->myself || !is_sole_owner(g, peer, change->slots)) /* I3 */
            return 0;
        break;
    }
    gossip_moves_revise(g);
    return m->revision;
}

void gossip_adopt_keys(struct gossip *g, const struct slot_set *with_keys) {
    struct gossip_moves *m = &g->moves;
    if (gossip_is_replica(g->myself))
        return;
    unsigned kept_count = 0;
    SLOT_SET_EACH(slot, with_keys) {
        if (g->owners[slot] == g->myself || g->importing[slot] || slot_set_has(&m->claimed, slot)) /* I6 */
            continue;
        if (!g->owners[slot])
            gossip_slot_assign(g, slot, g->myself);
        else if (slot_set_has(&m->kept, slot))
            kept_count++;
        else
            slot_set_add(&g->lost, slot);
        g->version++;
    }
    if (kept_count != 0)
        gossip_log(
            g, LOGLEVEL_WARNING,
            "Keeping the keys of %u slot(s) of other nodes, because a resharding may have left the only "
            "copy here. Move them with redis-cli --cluster fix --cluster-search-multiple-owners, or "
            "delete them with TRIMSLOTS",
            kept_count);
}

/* ---- changes of role, of owners and of peers ---- */

void gossip_moves_clear(struct gossip *g) {
    struct gossip_moves *m = &g->moves;
    SLOT_SET_EACH(slot, &g->open) {
        gossip_slot_open(g, slot, NULL, NULL);
    }
    m->paused = m->claimed = m->kept = m->owned = m->released = m->unconfirmed = (struct slot_set){0};
    m->is_claim_due = false;
    gossip_moves_revise(g);
}

/* Redis does not tell its replicas of open slots, so any key in another shard's slot may be the only copy. */
void gossip_moves_note_stock_primary(struct gossip *g) {
    struct gossip_moves *m = &g->moves;
    const struct gossip_node *primary = g->myself->primary;
    if (!primary || primary->input_ms == 0) /* only a heartbeat tells Valkey from Redis */
        return;
    struct slot_set kept = primary->is_valkey ? m->kept : find_foreign_slots(g);
    bool is_outdated = !slot_set_is_empty(&m->paused) || !slot_set_is_empty(&m->claimed) ||
                       (!primary->is_valkey && !slot_set_is_empty(&g->open));
    if (is_outdated)
        gossip_moves_clear(g);
    g->version += memcmp(&kept, &m->kept, sizeof kept) != 0;
    m->kept = kept;
}

/* Returns the node that has replaced `peer` in its shard, or else `peer`, which may be NULL. */
static struct gossip_node *find_successor(const struct gossip *g, struct gossip_node *peer) {
    if (!peer || peer->slot_count != 0 || gossip_node_shares_shard(g->myself, peer))
        return peer;
    struct gossip_node *latest = peer;
    GOSSIP_EACH_NODE(node, g) {
        if (!gossip_is_replica(node) && gossip_node_shares_shard(node, peer) &&
            (gossip_is_replica(latest) || node->config_epoch > latest->config_epoch))
            latest = node;
    }
    return latest;
}

/* I7 */
static void follow_peers(struct gossip *g) {
    struct gossip_node *peer = NULL, *successor = NULL;
    SLOT_SET_EACH(slot, &g->open) {
        struct gossip_node *to = g->migrating[slot], *named = to ? to : g->importing[slot];
        if (named != peer)
            successor = find_successor(g, peer = named);
        if (successor != peer)
            gossip_slot_open(g, slot, to ? successor : NULL, to ? NULL : successor);
    }
    successor = find_successor(g, g->moves.destination);
    g->version += successor != g->moves.destination;
    g->moves.destination = successor;
}

/* I2. Any other node of the destination's shard may have the claim, and may yet be promoted. */
void gossip_moves_forget_node(struct gossip *g, const struct gossip_node *forgotten) {
    struct gossip_moves *m = &g->moves;
    if (m->destination != forgotten)
        return;
    m->destination = NULL;
    GOSSIP_EACH_NODE(node, g) {
        if (node != forgotten && gossip_node_shares_shard(node, forgotten))
            m->destination = node;
    }
    if (!m->destination)
        m->paused = (struct slot_set){0};
    gossip_moves_revise(g);
}

/* A new primary confirms the record that it has inherited, because its predecessor may not have. */
static void inherit_record(struct gossip *g) {
    struct gossip_moves *m = &g->moves;
    struct slot_set missing = m->claimed;
    gossip_remove_slots(&missing, gossip_node_slots(g->myself));
    m->is_claim_due = !slot_set_is_empty(&missing);
    m->defense_count = 0;
    gossip_moves_begin_defense(g);
    gossip_moves_revise(g);
}

static void release_lost_slots(struct gossip *g) {
    struct gossip_moves *m = &g->moves;
    struct slot_set lost = m->owned, foreign = find_foreign_slots(g);
    m->owned = *gossip_node_slots(g->myself);
    gossip_remove_slots(&lost, &m->owned);
    gossip_remove_slots(&m->claimed, m->is_claim_due ? &lost : &foreign);
    gossip_remove_slots(&m->released, &m->owned);
    slot_set_add_all(&m->released, &lost);
    /* A destination that has joined this shard has dropped its slot record, and as a replica it renounces nothing. */
    if (m->destination && gossip_node_shares_shard(g->myself, m->destination))
        slot_set_add_all(&foreign, &m->paused);
    if (gossip_remove_slots(&m->paused, &foreign) || !slot_set_is_empty(&lost)) /* I2 */
        gossip_moves_revise(g);
}

void gossip_moves_update(struct gossip *g) {
    struct gossip_moves *m = &g->moves;
    bool was_primary = m->is_primary;
    m->is_primary = !gossip_is_replica(g->myself);
    follow_peers(g);
    if (m->is_primary) {
        if (!was_primary)
            inherit_record(g);
        release_lost_slots(g);
    } else if (was_primary) {
        m->owned = m->released = m->unconfirmed = (struct slot_set){0};
        m->is_claim_due = false;
    }
    if (m->is_claim_due && !g->settings.needs_acks)
        take_claimed_slots(g);
    gossip_remove_slots(&m->kept, gossip_node_slots(gossip_primary_of(g->myself)));
    dcheck(m->destination || slot_set_is_empty(&m->paused)); /* I7 */
}
