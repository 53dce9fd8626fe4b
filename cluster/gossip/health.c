/* health.c: detects failed nodes.
 *
 * A node is suspected (PFAIL) after a node timeout without an answer. Heartbeats spread these suspicions as failure
 * reports. The node has failed (FAIL) once a majority of the voters, the primaries with slots, has reported it within
 * two node timeouts. Only FAIL allows an automatic election.
 *
 * The nodes send their PINGs at different times, so the first suspicion of a primary is not left to the next
 * heartbeats. A replica tells all nodes, and a voter tells one other voter, which is the same for all. A node that
 * hears of a suspicion shares it if its own PING is overdue, and the last sign of life is a node timeout old.
 *
 * A replica also declares its primary failed when an unknown node answers at that address: the primary has lost its
 * files, and Redis voters never report such a node. A failed primary that answers again stays failed for two node
 * timeouts, so that an election can finish, unless it has no replicas.
 *
 * Those reports take a number of packets that is linear in the number of nodes. Redis and Valkey nodes report only with
 * their next heartbeats. In a partition, the majority may elect a successor before the minority stops writing. */
#include "cluster/gossip/health.h"

#include "cluster/gossip/heartbeat.h"
#include "cluster/gossip/link.h"
#include "cluster/gossip/node.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"

enum {
    RANDOM_PING_PERIOD_MS = 1000,
    RANDOM_PING_SAMPLES = 5,
    HANDSHAKE_MS_MIN = 1000,
    CLOCK_SKEW_MS_MAX = 500,
    RESTART_MS = 2000,
    REJOIN_MS_MIN = 500,
    REJOIN_MS_MAX = 5000,
};

unsigned gossip_health_count_reports(const struct gossip *g, const struct gossip_node *node) {
    const struct gossip_failure_report *reports = node->reports.items;
    unsigned count = 0;
    for (size_t i = 0; i < node->reports.count; i++)
        count += reports[i].reporter->slot_count != 0 &&
                 g->now_ms - reports[i].at_ms <= 2 * g->settings.timeout_ms;
    return count;
}

bool gossip_health_is_doubtful(const struct gossip *g, const struct gossip_node *node) {
    return (node->flags & NODE_FAILING) ||
           (node->ping_ms != 0 &&
            g->now_ms - MAX_OF(node->ping_ms, node->input_ms) > g->settings.timeout_ms / 4);
}

/* A replica repeats the news, so that it precedes its request for votes on every bus link, and so that its siblings
 * learn its offset. */
void gossip_health_mark_failed(struct gossip *g, struct gossip_node *node,
                               const struct gossip_node *reporter) {
    if (!node || (node->flags & (NODE_FAIL | NODE_MYSELF)))
        return;
    gossip_log(g, LOGLEVEL_NOTICE, "Node %s%s%.*s has failed, according to %s", node->id,
               node->nodename.len ? " named " : "", (int)node->nodename.len,
               node->nodename.len ? node->nodename.ptr : "",
               reporter == g->myself ? "this node" : reporter->id);
    gossip_node_set_flags(g, node, NODE_FAILING, NODE_FAIL);
    node->failed_ms = g->now_ms;
    g->is_failure_new |= node == g->myself->primary;
    if (reporter != g->myself && node != g->myself->primary)
        return;
    struct bus_packet packet = gossip_packet_of(g, BUS_FAIL);
    memcpy(packet.subject, node->id, BUS_ID_CHARS);
    gossip_link_broadcast(g, &packet);
}

/* If we suspect the node and a majority of the voters agrees, marks it as failed. */
static void check_quorum(struct gossip *g, struct gossip_node *node) {
    if ((node->flags & NODE_PFAIL) &&
        gossip_health_count_reports(g, node) + (g->myself->slot_count != 0) >= gossip_quorum(g))
        gossip_health_mark_failed(g, node, g->myself);
}

static void suspect(struct gossip *g, struct gossip_node *node) {
    const struct gossip_node *collector = NULL; /* the working voter with the smallest ID */
    if (node->flags & NODE_FAILING)
        return;
    gossip_log(g, LOGLEVEL_VERBOSE, "Node %s does not answer", node->id);
    gossip_node_set_flags(g, node, NODE_PFAIL, NODE_PFAIL);
    g->has_suspects = true;
    if (node == g->myself->primary)
        gossip_heartbeat_broadcast(g);
    GOSSIP_EACH_NODE(other, g) {
        if (other->slot_count != 0 && other->outbound && !gossip_health_is_doubtful(g, other) &&
            (!collector || strcmp(other->id, collector->id) < 0))
            collector = other;
    }
    if (collector && node->slot_count != 0 && g->myself->slot_count != 0)
        gossip_heartbeat_send(collector->outbound, BUS_PONG);
    check_quorum(g, node);
}

/* A primary with slots and replicas stays failed for a while, so that an election in progress can finish. */
void gossip_health_on_pong(struct gossip *g, struct gossip_node *node) {
    node->pong_ms = g->now_ms;
    node->ping_ms = 0;
    if (node->flags & NODE_FAIL) {
        if (node->slot_count != 0 && !link_is_empty(&node->replicas) &&
            g->now_ms - node->failed_ms <= 2 * g->settings.timeout_ms)
            return;
        gossip_log(g, LOGLEVEL_NOTICE, "Node %s is reachable again", node->id);
    }
    gossip_node_set_flags(g, node, NODE_FAILING, 0);
}

void gossip_health_on_entry(struct gossip *g, const struct gossip_node *sender, struct gossip_node *node,
                            const struct bus_entry *entry) {
    gossip_node_report(g, node, sender, sender->slot_count != 0 && (entry->flags & NODE_FAILING));
    if (entry->flags & NODE_FAILING) {
        if (gossip_health_is_doubtful(g, node) && node->pong_ms != 0 &&
            g->now_ms - MAX_OF(node->input_ms, node->pong_ms) > g->settings.timeout_ms)
            suspect(g, node);
        check_quorum(g, node);
    } else if (node->flags & NODE_FAILING) {
        if (!(entry->flags & NODE_NO_ADDRESS) && entry->address.ip[0] && entry->ping_s == 0)
            gossip_node_set_address(g, node, &entry->address);
    } else if (node->ping_ms == 0 && !(node->flags & NODE_MEET) &&
               gossip_health_count_reports(g, node) == 0) {
        /* A recent PONG that another node has received saves us a PING. Without this, traffic would grow with the
         * square of the number of nodes. */
        int64_t pong_ms = (int64_t)entry->pong_s * MS_PER_S - g->wall_offset_ms;
        if (pong_ms > node->pong_ms && pong_ms <= g->now_ms + CLOCK_SKEW_MS_MAX)
            node->pong_ms = pong_ms;
    }
}

static void ping_random_node(struct gossip *g) {
    struct gossip_node *oldest = NULL;
    g->random_ping_ms = g->now_ms;
    for (int i = 0; i < RANDOM_PING_SAMPLES; i++) {
        struct gossip_node *node = g->nodes[rng_below(&g->rng, g->node_count)];
        if (node->outbound && node->ping_ms == 0 && (!oldest || node->pong_ms < oldest->pong_ms))
            oldest = node;
    }
    if (oldest)
        gossip_heartbeat_ping(g, oldest);
}

static void monitor(struct gossip *g, struct gossip_node *node) {
    int64_t timeout_ms = g->settings.timeout_ms;
    if (!node->outbound) {
        if (!(node->flags & NODE_NO_ADDRESS))
            gossip_link_connect(g, node);
        gossip_heartbeat_ping(g, node);
    } else if (node->ping_ms == 0 && g->now_ms - node->pong_ms > g->settings.ping_interval_ms) {
        gossip_heartbeat_ping(g, node);
    }
    if (node->ping_ms == 0 || (node->flags & NODE_HANDSHAKE))
        return;
    /* The bus link may be broken although the node is not. If the node is sending, the PING may just be queued behind
     * messages, so it gets longer. */
    int64_t waited_ms = g->now_ms - node->ping_ms;
    int64_t silent_ms = CLAMP(g->now_ms - node->input_ms, 0, waited_ms);
    int64_t age_ms = node->outbound ? g->now_ms - node->outbound->created_ms : 0;
    if ((silent_ms > timeout_ms / 2 && age_ms > timeout_ms) ||
        (waited_ms > 4 * timeout_ms && age_ms > 4 * timeout_ms))
        gossip_link_close(node->outbound);
    if (silent_ms > timeout_ms)
        suspect(g, node);
}

void gossip_health_tick(struct gossip *g) {
    int64_t handshake_ms = MAX_OF(g->settings.timeout_ms, HANDSHAKE_MS_MIN);
    unsigned all_flags = 0;
    if (g->is_restarting)
        g->down_until_ms = g->now_ms + RESTART_MS;
    g->is_restarting = false;
    GOSSIP_EACH_NODE(node, g) {
        if ((node->flags & NODE_HANDSHAKE) && g->now_ms - node->created_ms > handshake_ms) {
            gossip_log(g, LOGLEVEL_NOTICE, "The cluster handshake with %s:%d timed out", node->address.ip,
                       node->address.bus_port);
            gossip_node_remove(g, node);
        } else if (node != g->myself) {
            monitor(g, node);
            all_flags |= node->flags;
        }
    }
    g->has_suspects = (all_flags & NODE_PFAIL) != 0;
    if (g->now_ms - g->random_ping_ms >= RANDOM_PING_PERIOD_MS)
        ping_random_node(g);
    gossip_link_close_anonymous(g, g->now_ms - 2 * handshake_ms);
}

/* True once this node should have heard whether a replica has replaced it. A voter reports that in an UPDATE on the bus
 * link that the voter opens, which can arrive after its PONG. So a node that has restarted or lost the majority waits
 * RESTART_MS after a majority of the voters has first answered. */
static bool is_informed(struct gossip *g) {
    if (g->informed_ms == 0) {
        unsigned answered = 0;
        GOSSIP_EACH_NODE(node, g) {
            answered += node->slot_count != 0 && (node == g->myself || (node->pong_ms != 0 && node->inbound));
        }
        if (answered < gossip_quorum(g))
            return false;
        g->informed_ms = g->now_ms + (g->down_until_ms != 0 ? RESTART_MS : 0);
    }
    return g->now_ms >= g->informed_ms;
}

void gossip_health_evaluate(struct gossip *g) {
    unsigned covered = 0, reachable = 0;
    GOSSIP_EACH_NODE(node, g) {
        covered += node->flags & NODE_FAIL ? 0 : node->slot_count;
        reachable += node->slot_count != 0 && !(node->flags & NODE_FAILING);
    }
    bool has_majority = reachable >= gossip_quorum(g);
    if (!has_majority && g->size != 0)
        g->down_until_ms = g->now_ms + CLAMP(g->settings.timeout_ms, REJOIN_MS_MIN, REJOIN_MS_MAX);
    bool is_up = has_majority && !g->is_restarting &&
                 (covered == KEYHASH_SLOT_COUNT || !g->settings.requires_coverage) &&
                 (g->is_up || gossip_is_replica(g->myself) || g->now_ms >= g->down_until_ms);
    if (is_up != g->is_up) {
        gossip_log(g, is_up ? LOGLEVEL_NOTICE : LOGLEVEL_WARNING, "Cluster state changed: %s",
                   is_up ? "ok" : "fail");
        g->is_up = is_up;
        g->version++;
    }
    /* As in Redis, a restarted node is up until it finds the others failing. Only they know if it has been replaced. */
    unsigned may_found = is_informed(g) && is_up && !gossip_is_replica(g->myself);
    g->version += g->role.decisions.may_found != may_found;
    g->role.decisions.may_found = may_found;
    g->evaluated_version = g->version;
}
