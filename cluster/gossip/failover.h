/* failover.h: elections, manual failover and replica migration. */
#pragma once

#include "cluster/gossip/state.h"

enum gossip_failover_mode {
    FAILOVER_COORDINATED, /* the primary pauses until the replica has caught up */
    FAILOVER_FORCE,       /* without the primary */
    FAILOVER_TAKEOVER,    /* without an election */
};

/* CLUSTER FAILOVER, on a replica. */
void gossip_failover_start(struct gossip *g, enum gossip_failover_mode mode);

/* Handles the part of any packet that concerns failover. */
void gossip_failover_on_packet(struct gossip *g, struct gossip_node *sender, const struct bus_packet *packet);

/* Advances this node's election and manual failover. O(1) if there is none. */
void gossip_failover_run(struct gossip *g);

/* Returns NULL, or a static text that says why this replica's own data keeps it from replacing a failed primary. */
const char *gossip_failover_find_abstention(const struct gossip *g);

/* Moves this replica to a primary that has no working one, if it is the designated spare. O(nodes). */
void gossip_failover_migrate(struct gossip *g);

/* Call once per tick. A primary that has been unable to serve for a node timeout declares itself failed, if a replica
 * is likely to be elected. */
void gossip_failover_make_way(struct gossip *g);
