/* heartbeat.h: sends PING, PONG and MEET. */
#pragma once

#include "cluster/gossip/state.h"

/* Queues a heartbeat; `link` may be NULL. */
void gossip_heartbeat_send(struct gossip_link *link, enum bus_type type);

/* Sends PING, or MEET to a node that may not know us. The node's timeout starts even if there is no bus link. */
void gossip_heartbeat_ping(struct gossip *g, struct gossip_node *node);

/* Announces a change of this node with a PONG to all others. */
void gossip_heartbeat_broadcast(struct gossip *g);
