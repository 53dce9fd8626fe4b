/* fencing.h: the step before a replica asks for votes under min-replicas-to-ack. fencing.c
 * explains the terms. */
#pragma once

#include "cluster/gossip/state.h"

/* True if the records of this shard ask for a proof (elector_needs_proof), and the election is not forced. */
bool gossip_fencing_is_needed(const struct gossip *g);

/* True if an election needs a proof, and by the last records of this shard `replica` would win it. */
bool gossip_fencing_is_provable(const struct gossip *g, const struct gossip_node *replica);

/* On a primary: true if a manual failover would give `replica` a proof, or needs none. */
bool gossip_fencing_can_hand_over(const struct gossip *g, const struct gossip_node *replica);

/* False if an election needs a proof and fencing would not give this replica one. Appends why, unless `why` is NULL. */
bool gossip_fencing_can_succeed(const struct gossip *g, struct buf *why);

/* True if this replica has a proof for the term of g->election, or needs none. Only then may it take an epoch. */
bool gossip_fencing_is_done(const struct gossip *g);

/* Starts or continues fencing for g->election. Returns gossip_fencing_is_done. */
bool gossip_fencing_run(struct gossip *g);

/* Once per tick: repeats a candidate's request, and passes new IDs on to a primary's acceptor. */
void gossip_fencing_tick(struct gossip *g);

/* Write and read the text of BUS_EXT_ACCEPTOR. Nothing is written for a node that has no use for it. */
void gossip_fencing_put(const struct gossip *g, const struct gossip_node *to, struct buf *text);
void gossip_fencing_receive(struct gossip *g, struct gossip_node *sender, struct bytes text);
