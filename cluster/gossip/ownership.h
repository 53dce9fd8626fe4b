/* ownership.h: which primary owns each slot, and which primary this node follows. */
#pragma once

#include "cluster/gossip/state.h"

/* Applies the role and the claim in a heartbeat of another node. */
void gossip_ownership_on_heartbeat(struct gossip *g, struct gossip_node *sender,
                                   const struct bus_packet *packet);

/* Applies a claim that a third node relays, if it is newer than what we know. `owner` may be NULL. */
void gossip_ownership_on_update(struct gossip *g, struct gossip_node *owner, const struct bus_claim *claim);

/* If the claim is outdated, sends the newer one to `sender` and returns true. It is outdated if one of its slots has an
 * owner with a higher epoch, or if a replica has not yet heard that its primary has slots. */
bool gossip_ownership_refute(struct gossip *g, const struct gossip_node *sender,
                             const struct bus_claim *claim);

/* Makes this node a replica, and tells all nodes. */
void gossip_ownership_follow(struct gossip *g, struct gossip_node *primary, const char *reason);

/* Takes a new config epoch without an election, unless ours is already the highest. Returns whether it did. */
bool gossip_ownership_bump_epoch(struct gossip *g);

/* Drops the promises that this node has made in its shard's elections. */
void gossip_ownership_leave_shard(struct gossip *g);
