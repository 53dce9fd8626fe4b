/* link.h: bus links, the connections between nodes, and their output. Each pair of nodes has two, one opened by each
 * side. */
#pragma once

#include "cluster/gossip/state.h"

/* Sets node->outbound, unless connecting fails at once. */
void gossip_link_connect(struct gossip *g, struct gossip_node *node);

/* Makes an anonymous bus link the node's inbound bus link, and closes the previous one unless that is new. */
void gossip_link_identify(struct gossip_link *link, struct gossip_node *node);

/* Identifies the latest anonymous bus link on which this node spoke before it was known. It would otherwise seem
 * to have no inbound bus link until its next PING, for up to half of the node timeout. */
void gossip_link_identify_earlier(struct gossip *g, struct gossip_node *node);

/* Closes the anonymous bus links that have been silent since before this time. If all of them together hold more than
 * 64 MiB, it also closes those that exceed an equal share of that. */
void gossip_link_close_anonymous(struct gossip *g, int64_t before_ms);

/* A packet with the header that describes this node, and an empty body. */
struct bus_packet gossip_packet_of(const struct gossip *g, enum bus_type type);

/* Queues a packet. It is lost if the bus link is NULL or closed. */
void gossip_link_send(struct gossip_link *link, const struct bus_packet *packet);
void gossip_link_broadcast(struct gossip *g, const struct bus_packet *packet);

/* Passes queued output to the sockets, and frees the closed bus links. Part of gossip_flush. */
void gossip_link_flush_all(struct gossip *g);
