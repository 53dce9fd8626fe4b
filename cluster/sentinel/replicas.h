/* replicas.h: chooses the replica to promote, and changes what replicas follow. */
#pragma once

#include "cluster/sentinel/state.h"

/* True if the node has recently answered INFO and PING, the latter possibly with an error. */
bool sentinel_replica_is_answering(const struct sentinel_node *node);

/* Returns NULL if the node is eligible for promotion, and otherwise a static text that says why not. If it will have a
 * proof (fencing.h), the age of its data does not matter, and the group's primary may be promoted again if it has been
 * made a replica. */
const char *sentinel_replica_why_ineligible(const struct sentinel_node *node, bool is_proven);

/* The eligible replica with the lowest priority, then the highest offset, then the lowest run id; NULL if none.
 * Among replicas without an offset, one that has keys is preferred.
 * With `term`, only replicas that have a proof for it (acceptor_proof_begin) are considered, settled ones first. */
struct sentinel_node *sentinel_replicas_select(const struct sentinel_group *group, const uint64_t *term);

/* True if the node last reported that it is a replica of `primary`. */
bool sentinel_replica_follows(const struct sentinel_node *node, const struct sentinel_node *primary);

/* Tells the node to follow `primary`, or to become a primary if that is NULL. False: the sentinel link cannot take it
 * now. */
bool sentinel_replica_reconfigure(struct sentinel_node *node, const struct sentinel_node *primary);

/* Makes a node rewrite its configuration file and disconnect its clients, as sentinel_replica_reconfigure does. For a
 * node whose role has changed in another way. */
void sentinel_replica_complete_change(struct sentinel_node *node);

/* Called with a fresh report outside a failover: points a misconfigured replica back at the group's primary. */
void sentinel_replica_repair(struct sentinel_node *node);
