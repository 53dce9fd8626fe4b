/* handover.c: chooses a successor, and asks it for an ordinary manual failover.
 *
 *   NONE -> CHOOSING   pings the replicas until one answers with the last write, so a frozen one is not chosen
 *        -> ASKING     heartbeats to that replica carry BUS_MARK_TAKE_OVER, until it starts the manual failover
 *
 * Either state becomes DECLINED as soon as the failover cannot succeed, so that nodes which are stopped together do
 * not wait for each other.
 *
 * The successor is a healthy Basalt replica without cluster-replica-no-failover, which has persistence or a flash
 * tier if the primary has either. A majority of the primaries must be reachable. A successor or majority that hangs
 * delays the exit by cluster-manual-failover-timeout. With SHUTDOWN FAILOVER, a primary that could not hand over
 * announces its own failure as it exits, so that a replica is elected without the node timeout.
 *
 * A handover is the failover that a primary asks for before it stops. The last step of a slot migration is a *handoff*,
 * as in Redis. */
#include "cluster/gossip/handover.h"

#include "cluster/gossip/fencing.h"
#include "cluster/gossip/forecast.h"
#include "cluster/gossip/heartbeat.h"
#include "cluster/gossip/moves.h"
#include "cluster/gossip/node.h"

enum { NEWS_DELAY_MS = 300 }; /* until a replica that has just become suitable says so */

bool gossip_handover_request(struct gossip *g, int64_t offset) {
    if (offset < 0)
        g->handover = (struct gossip_handover){0};
    else if (g->handover.state == GOSSIP_HANDOVER_NONE)
        g->handover = (struct gossip_handover){
            .state = GOSSIP_HANDOVER_CHOOSING, .since_ms = g->now_ms, .offset = offset};
    return g->handover.state != GOSSIP_HANDOVER_DECLINED;
}

static bool is_suitable_successor(const struct gossip *g, const struct gossip_node *node) {
    struct elector_successor successor = {.record = &node->acceptor,
                                          .is_linked = node->marks & BUS_MARK_RECEIVING,
                                          .is_stopping = !(node->marks & BUS_MARK_WILLING),
                                          .is_persistent = !(node->marks & BUS_MARK_VOLATILE),
                                          .is_primary_persistent = g->settings.is_persistent};
    return elector_why_unfit(successor) == NULL && gossip_fencing_can_hand_over(g, node);
}

/* Chooses the replica if it is ready. Returns false if it is not worth waiting for. */
static bool consider_successor(struct gossip *g, const struct gossip_node *node) {
    struct gossip_handover *h = &g->handover;
    if (gossip_forecast_is_silent(g, node))
        return false;
    if (h->state == GOSSIP_HANDOVER_ASKING)
        return (node->marks & BUS_MARK_WILLING) && strcmp(node->id, h->successor) == 0;
    if (!is_suitable_successor(g, node))
        return node->input_ms - h->since_ms < NEWS_DELAY_MS;
    if (node->input_ms > h->since_ms && node->offset >= h->offset) {
        h->state = GOSSIP_HANDOVER_ASKING;
        memcpy(h->successor, node->id, sizeof h->successor);
    }
    return true;
}

/* Returns NULL, or why the handover must be given up. */
static const char *advance_handover(struct gossip *g) {
    bool has_hope = false;
    if (!gossip_moves_need_primary(g))
        return "this node has no slots";
    if (gossip_forecast_count_voters(g) + (g->myself->slot_count != 0) < gossip_quorum(g))
        return "too few primaries are reachable for an election";
    if (g->now_ms - g->handover.since_ms > g->settings.manual_timeout_ms)
        return "no replica has taken over within cluster-manual-failover-timeout";
    GOSSIP_EACH_REPLICA(node, g->myself) {
        if (!consider_successor(g, node))
            continue;
        has_hope = true;
        if (node->ping_ms == 0)
            gossip_heartbeat_ping(g, node);
    }
    return has_hope ? NULL : "no Basalt replica is able and allowed to take over";
}

void gossip_handover_tick(struct gossip *g) {
    const char *obstacle = gossip_handover_is_running(g) ? advance_handover(g) : NULL;
    if (!obstacle)
        return;
    g->handover.state = GOSSIP_HANDOVER_DECLINED;
    gossip_log(g, LOGLEVEL_WARNING, "Shutting down without a handover: %s.", obstacle);
}
