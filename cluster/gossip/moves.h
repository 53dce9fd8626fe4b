/* moves.h: the slots that are moving to or from this shard, as replicated state. moves.c has the rules. */
#pragma once

#include "cluster/gossip/state.h"

/* Removes the members of `other` from `set`, and returns true if it had any. */
bool gossip_remove_slots(struct slot_set *set, const struct slot_set *other);

/* Starts a new revision of the slot record. */
void gossip_moves_revise(struct gossip *g);

/* SETSLOT MIGRATING to `to`, or IMPORTING from `from`; the other is NULL. */
void gossip_moves_open(struct gossip *g, unsigned slot, struct gossip_node *to, struct gossip_node *from);

/* Takes the slots under a new epoch, once the claim is confirmed. Only on a primary. */
void gossip_moves_claim(struct gossip *g, const struct slot_set *slots);

/* Drops the unconfirmed claim to an importing slot, if there is one, because a later SETSLOT replaces it. */
void gossip_moves_withdraw_claim(struct gossip *g, unsigned slot);

/* Call before a node is removed. */
void gossip_moves_forget_node(struct gossip *g, const struct gossip_node *forgotten);

/* Starts the time for which the claimed slots are defended. */
void gossip_moves_begin_defense(struct gossip *g);

/* Call before another node's claim takes a slot. Returns false if this shard keeps the slot instead. */
bool gossip_moves_yield(struct gossip *g, unsigned slot, const struct gossip_node *claimant);

/* Forgets all moves, because the data that they describe is gone. */
void gossip_moves_clear(struct gossip *g);

/* Call while this replica's link to a Redis or Valkey primary is up. Those send no slot record. */
void gossip_moves_note_stock_primary(struct gossip *g);

/* True if a replica should replace this shard's primary when that fails. A primary without slots may have the only copy
 * of the keys that it is importing, and under min-replicas-to-ack only a failover ends the effects of its crash. */
static inline bool gossip_moves_need_primary(const struct gossip *g) {
    return gossip_primary_of(g->myself)->slot_count != 0 || g->settings.needs_acks ||
           !slot_set_is_empty(&g->open) || !slot_set_is_empty(&g->moves.paused) ||
           !slot_set_is_empty(&g->moves.claimed);
}

/* True under min-replicas-to-ack if all slots of this shard's primary are claimed ones. A successor may not have heard
 * that they were taken. It then needs replicas to confirm the claim again, so these slots must not keep the other nodes
 * from following it. */
bool gossip_moves_has_only_claimed_slots(const struct gossip *g);

/* Once per tick. */
void gossip_moves_tick(struct gossip *g);

/* Adapts the moves to this node's role and slots. Call it whenever the version has changed. */
void gossip_moves_update(struct gossip *g);

/* ---- moves_record.c ---- */

/* Appends the value of the variable slotMoves in nodes.conf, which may be empty. */
void gossip_moves_put(const struct gossip *g, bool has_open_slots, struct buf *text);

/* Reads that value, once all nodes are known. Returns false if it is invalid. */
bool gossip_moves_load(struct gossip *g, struct bytes text);
