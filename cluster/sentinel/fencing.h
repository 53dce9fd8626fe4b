/* fencing.h: the sentinel's part in elections under min-replicas-to-ack. fencing.c explains
 * the terms. */
#pragma once

#include "cluster/sentinel/state.h"

/* Called with each reply to PING. If the node is the group's primary, or all other nodes follow it, lets it found a
 * membership during the next seconds. */
void sentinel_fencing_supervise(struct sentinel_node *primary);

/* Called with every fresh report. Notes the name of the data nodes' group. While the primary is down or being replaced,
 * it also adds the members that only the replicas know. */
void sentinel_fencing_read_report(struct sentinel_node *node);

/* Frees the unconfirmed nodes that have turned out to have left the group. Must not be called from a reply handler. */
void sentinel_fencing_forget_foreign(struct sentinel_group *group);

/* True if the reports of the data nodes show that a failover needs a proof (elector_needs_proof). */
bool sentinel_fencing_is_needed(const struct sentinel_group *group);

/* True if the node's record counts as evidence. */
bool sentinel_fencing_is_acceptor(const struct sentinel_node *node);

/* True if the node is known to have joined another group. */
bool sentinel_fencing_is_foreign(const struct sentinel_node *node);

/* Sends REPLCONF with these arguments. False: the sentinel link cannot take it now. */
bool sentinel_fencing_send(struct sentinel_node *node, const char *option, const char *argument);

/* Asks the replicas that have not promised the failover's term to do so. Returns false if it has asked a reachable one,
 * whose answer is then worth waiting for. */
bool sentinel_fencing_request(const struct sentinel_group *group);

/* Tells the candidate to fetch the source's data, unless it has just been told. */
void sentinel_fencing_fetch(struct sentinel_node *candidate, const struct sentinel_node *source);

/* Promotes the replica under the failover's term, if its promise still stands. False: the sentinel link cannot take it
 * now. */
bool sentinel_fencing_promote(struct sentinel_node *node);
