/* replicas.h: chooses the replica to promote, and changes what replicas follow. */
#pragma once

#include "cluster/acceptor/elector.h"
#include "cluster/sentinel/state.h"

/* Describes the group's data nodes, each with itself as the owner. Only a node that has reported `since` then can
 * vouch. */
struct elector sentinel_replicas_describe(const struct sentinel_group *group, bool needs_proof,
                                          int64_t since);

/* Chooses the replica to promote. A proof is for the failover's term (struct elector), and from reports of the current
 * failover or handover. */
struct elector_choice sentinel_replicas_select(const struct sentinel_group *group, bool needs_proof);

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
