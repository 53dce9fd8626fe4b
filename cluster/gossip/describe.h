/* describe.h: the replies of CLUSTER INFO, NODES, SLOTS, SHARDS and LINKS. */
#pragma once

#include "cluster/gossip/state.h"

void gossip_describe_info(struct gossip *g, const struct gossip_request *r);
void gossip_describe_nodes(struct gossip *g, const struct gossip_request *r);
void gossip_describe_slots(struct gossip *g, const struct gossip_request *r);
void gossip_describe_shards(struct gossip *g, const struct gossip_request *r);
void gossip_describe_links(struct gossip *g, const struct gossip_request *r);
