/* health.h: failure detection, and whether the cluster as a whole is up. */
#pragma once

#include "cluster/gossip/state.h"

/* Connects, pings, and suspects the nodes that do not answer. */
void gossip_health_tick(struct gossip *g);

/* The node has answered on our bus link. */
void gossip_health_on_pong(struct gossip *g, struct gossip_node *node);

/* Handles what `sender` says about a known third node. */
void gossip_health_on_entry(struct gossip *g, const struct gossip_node *sender, struct gossip_node *node,
                            const struct bus_entry *entry);

/* True if the node is suspected, has failed, or has left a PING unanswered for a quarter of the node timeout. */
bool gossip_health_is_doubtful(const struct gossip *g, const struct gossip_node *node);

/* Sets FAIL, if `node` is another node; it may be NULL. Tells all nodes if we are the reporter, or its replica. */
void gossip_health_mark_failed(struct gossip *g, struct gossip_node *node,
                               const struct gossip_node *reporter);

/* The number of other voters that have recently reported the node as failing. */
unsigned gossip_health_count_reports(const struct gossip *g, const struct gossip_node *node);

/* Updates gossip.is_up. O(nodes). */
void gossip_health_evaluate(struct gossip *g);
