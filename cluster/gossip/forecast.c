/* forecast.c: describes this node's shard to the elector, and counts the voters.
 *
 * Each replica decides by itself whether it stands for election. It announces that decision in its marks (enum
 * bus_mark), so that all nodes of the shard give the same answer. A Redis or Valkey replica has no marks. It is assumed
 * to stand, and without min-replicas-to-ack also to have its link.
 *
 * A replica must know that its primary is superseded before it learns that the primary has failed, because it may ask
 * for votes at once. But packets on different bus links overtake each other, and a sibling repeats FAIL. So a node
 * announces a change of BUS_MARKS_ORDERED before it sends anything else, on the bus links that also carry its FAIL. The
 * PONGs that answer our PINGs take the other bus link, and may be older.
 *
 * A dead primary never withdraws its mark. After a node timeout of silence, only a replica that has the former data and
 * stands goes on announcing it. So the others wait only while there is a better candidate. */
#include "cluster/gossip/forecast.h"

#include "cluster/gossip/failover.h"
#include "cluster/gossip/heartbeat.h"
#include "cluster/gossip/moves.h"
#include "core/base/min_max.h"

enum { SILENT_MS = 5000 };

static bool has_heard_superseded(const struct gossip *g) {
    const struct gossip_node *primary = g->myself->primary;
    return (primary->marks & BUS_MARK_SUPERSEDED) && g->now_ms - primary->input_ms <= g->settings.timeout_ms;
}

static unsigned find_own_marks(const struct gossip *g) {
    if (!g->myself->primary)
        return g->fitness.is_superseded ? BUS_MARK_SUPERSEDED : 0;
    bool is_willing = gossip_is_fit(g) && !g->fitness.is_stopping && !(g->myself->flags & NODE_NO_FAILOVER);
    bool abstains = gossip_failover_find_abstention(g) != NULL;
    bool is_successor = (g->myself->primary->marks & BUS_MARK_SUPERSEDED) && g->has_former_data &&
                        !abstains && !(g->myself->flags & NODE_NO_FAILOVER);
    return (has_heard_superseded(g) || is_successor ? BUS_MARK_PRIMARY_SUPERSEDED : 0) |
           (is_willing ? BUS_MARK_WILLING : 0) | (g->settings.is_persistent ? 0 : BUS_MARK_VOLATILE) |
           (abstains ? BUS_MARK_ABSTAINS : 0) | (g->has_save_error ? BUS_MARK_SAVE_ERROR : 0) |
           (g->is_link_up && !g->fitness.has_stopped ? BUS_MARK_RECEIVING : 0);
}

/* Any node may become a replica of this shard, so all hear of the ordered marks. */
static void announce_marks(struct gossip *g) {
    unsigned changed = g->myself->marks ^ find_own_marks(g);
    g->myself->marks ^= changed;
    if (changed & BUS_MARKS_ORDERED) {
        gossip_heartbeat_broadcast(g);
    } else if (changed != 0) {
        for (struct gossip_node *node = NULL; (node = gossip_next_in_shard(g, node));)
            gossip_heartbeat_send(node->outbound, BUS_PONG);
    }
}

void gossip_forecast_take_marks(struct gossip *g, const struct gossip_link *link,
                                const struct bus_packet *packet) {
    struct gossip_node *sender = link->node;
    unsigned taken = (link->is_inbound ? BUS_MARKS_ORDERED : 0) |
                     (bus_is_heartbeat(packet->type) ? ~(unsigned)BUS_MARKS_ORDERED : 0);
    unsigned changed = (sender->marks ^ packet->marks) & taken;
    sender->marks ^= changed;
    if (sender == g->myself->primary && ((changed | sender->marks) & BUS_MARK_SUPERSEDED))
        announce_marks(g);
}

/* In a large cluster, gossip replaces most PINGs, but it carries no offsets, marks or records. */
void gossip_forecast_tick(struct gossip *g) {
    announce_marks(g);
    for (struct gossip_node *node = NULL; (node = gossip_next_in_shard(g, node));) {
        if (node != g->myself && node->ping_ms == 0 &&
            g->now_ms - node->input_ms > g->settings.timeout_ms / 2)
            gossip_heartbeat_ping(g, node);
    }
}

/* A process that has ended has closed its bus link. */
bool gossip_forecast_is_silent(const struct gossip *g, const struct gossip_node *node) {
    return node != g->myself &&
           ((node->flags & NODE_FAILING) || !node->inbound ||
            (node->ping_ms != 0 && g->now_ms - MAX_OF(node->ping_ms, node->input_ms) > SILENT_MS));
}

bool gossip_forecast_is_superseded(const struct gossip *g, const struct gossip_node *node) {
    return node == g->myself ? g->fitness.is_superseded
                             : (node->marks & BUS_MARK_SUPERSEDED) && node->inbound;
}

bool gossip_forecast_has_superseded_primary(const struct gossip *g) {
    GOSSIP_EACH_REPLICA(node, g->myself->primary) {
        if (node != g->myself && (node->marks & BUS_MARK_PRIMARY_SUPERSEDED) &&
            !gossip_forecast_is_silent(g, node))
            return true;
    }
    return has_heard_superseded(g);
}

static const char *why_ineligible(const struct gossip *g, const struct gossip_node *node) {
    if (!node->primary)
        return "is the node to be replaced";
    if (gossip_forecast_is_silent(g, node))
        return ELECTOR_WHY_SILENT;
    if (node->flags & NODE_NO_FAILOVER)
        return "has cluster-replica-no-failover";
    return node->marks & BUS_MARK_ABSTAINS ? "is unhealthy or has no recent data" : NULL;
}

/* A node loses its address when another node answers there. It is then shown by its ID, which CLUSTER FORGET takes. */
struct acceptor_address gossip_forecast_address(const struct gossip *g, const struct gossip_node *node) {
    int port = g->settings.replicates_with_tls ? node->address.tls_port : node->address.port;
    struct acceptor_address address = acceptor_address_of(bytes_cstr(node->address.ip), port);
    if (address.port == 0)
        memcpy(address.host, node->id, sizeof node->id);
    return address;
}

struct elector gossip_forecast_describe(const struct gossip *g) {
    const struct gossip_node *primary = gossip_primary_of(g->myself);
    struct elector e = {0};
    for (struct gossip_node *node = NULL; (node = gossip_next_in_shard(g, node));) {
        struct elector_node described = {
            .owner = node,
            .address = gossip_forecast_address(g, node),
            .record = node->acceptor,
            .why_ineligible = why_ineligible(g, node),
            .can_vouch = node == primary ? gossip_forecast_is_superseded(g, node)
                                         : !gossip_forecast_is_silent(g, node),
            .is_up = !(node->flags & NODE_FAILING),
            .is_current = node == g->myself || (node->marks != 0 && node->input_ms >= primary->failed_ms),
            .is_primary = node == primary,
            .is_foreign = acceptor_record_is_foreign(&node->acceptor, g->myself->acceptor.group),
            .is_linked = (node->marks & BUS_MARK_RECEIVING) || (node->marks == 0 && !g->settings.needs_acks),
            .has_save_error = node->marks & BUS_MARK_SAVE_ERROR,
            .good_replicas_needed = g->settings.good_replicas_needed, /* the bus does not carry it */
        };
        DYNARRAY_PUSH(&e.nodes, described);
    }
    bool lacks_record =
        g->settings.needs_acks && g->myself->acceptor.id == 0; /* the host has not reported it yet */
    e.needs_proof = !g->manual.is_forced &&
                    (lacks_record || elector_needs_proof(&e, g->replicated_ms != 0 || primary == g->myself));
    return e;
}

static bool is_other_voter(const struct gossip *g, const struct gossip_node *node) {
    return node->slot_count != 0 && node != gossip_primary_of(g->myself);
}

unsigned gossip_forecast_count_voters(const struct gossip *g) {
    unsigned count = 0;
    GOSSIP_EACH_NODE(node, g) {
        count += is_other_voter(g, node) && !gossip_forecast_is_silent(g, node);
    }
    return count;
}

/* Appends nothing if a failover is possible. */
static void put_obstacles(const struct gossip *g, struct buf *why) {
    struct elector e = gossip_forecast_describe(g);
    bool can_promote = elector_forecast(&e, !(gossip_primary_of(g->myself)->flags & NODE_FAIL), why);
    DYNARRAY_DEINIT(&e.nodes);
    unsigned voters = gossip_forecast_count_voters(g);
    if (voters >= gossip_quorum(g))
        return;
    buf_printf(why, "%s%u of the other primaries must vote but only %u can", can_promote ? "" : "; ",
               gossip_quorum(g), voters);
    GOSSIP_EACH_NODE(node, g) {
        struct acceptor_address address = gossip_forecast_address(g, node);
        if (is_other_voter(g, node) && gossip_forecast_is_silent(g, node))
            elector_put_obstacle(&address, ELECTOR_WHY_SILENT, why);
    }
}

/* redis-py fails on a line of CLUSTER INFO that has a second colon. */
void gossip_put_forecast(const struct gossip *g, bool is_cluster_info, struct buf *text) {
    struct buf why = {0};
    if (!gossip_moves_need_primary(g))
        return;
    put_obstacles(g, &why);
    for (size_t i = 0; is_cluster_info && i < why.len; i++)
        if (why.ptr[i] == ':')
            why.ptr[i] = ' ';
    elector_put_forecast(is_cluster_info ? "cluster_" : "", buf_bytes(&why), text);
    buf_deinit(&why);
}
