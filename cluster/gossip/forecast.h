/* forecast.h: whether this node's shard could fail over now. */
#pragma once

#include "cluster/acceptor/elector.h"
#include "cluster/gossip/state.h"

/* True for a primary that is connected, and says that it waits to be replaced. */
bool gossip_forecast_is_superseded(const struct gossip *g, const struct gossip_node *node);

/* True if this replica's primary has said that it waits to be replaced, to this node or to a sibling. That lasts for
 * a node timeout, and then for as long as a sibling with the former data stands. */
bool gossip_forecast_has_superseded_primary(const struct gossip *g);

/* Takes the marks of a packet from the known node of `link`. Call it before the packet is acted on. */
void gossip_forecast_take_marks(struct gossip *g, const struct gossip_link *link,
                                const struct bus_packet *packet);

/* Once per tick: keeps what the nodes of this shard know about each other up to date. */
void gossip_forecast_tick(struct gossip *g);

/* True if the node does not answer. This does not wait for the node timeout. */
bool gossip_forecast_is_silent(const struct gossip *g, const struct gossip_node *node);

/* The primaries of other shards that can vote. */
unsigned gossip_forecast_count_voters(const struct gossip *g);

/* Describes this node's shard, each node with itself as the owner. */
struct elector gossip_forecast_describe(const struct gossip *g);

/* Where the node accepts replicas. */
struct acceptor_address gossip_forecast_address(const struct gossip *g, const struct gossip_node *node);
