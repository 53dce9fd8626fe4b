/* handover.h: a primary that is about to stop has a replica take its slots. gossip_handover_request starts that. */
#pragma once

#include "cluster/gossip/state.h"

static inline bool gossip_handover_is_running(const struct gossip *g) {
    return (g->handover.state == GOSSIP_HANDOVER_CHOOSING || g->handover.state == GOSSIP_HANDOVER_ASKING) &&
           !gossip_is_replica(g->myself);
}

void gossip_handover_tick(struct gossip *g);
