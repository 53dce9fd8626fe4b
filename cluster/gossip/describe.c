/* describe.c: presents the state to clients, in the reply formats of Redis 8.8, and builds the cluster_view from which
 * the server's threads redirect commands. */
#include "cluster/gossip/describe.h"

#include "cluster/gossip/node.h"
#include "cluster/gossip/nodes_file.h"
#include "core/base/mem.h"

#include <inttypes.h>
#include <stdlib.h>

/* The host that clients should connect to. */
static struct bytes endpoint_of(const struct gossip *g, const struct gossip_node *node) {
    if (g->settings.endpoint == CLUSTER_ENDPOINT_HOSTNAME)
        return node->hostname.len != 0 ? buf_bytes(&node->hostname) : BYTES_LIT("?");
    return bytes_cstr(g->settings.endpoint == CLUSTER_ENDPOINT_IP ? node->address.ip : "");
}

static void put_counters(struct buf *text, const uint64_t *counts, const char *direction) {
    static const char *const names[BUS_TYPE_COUNT] = {"ping",    "pong",     "meet",        "fail",
                                                      "publish", "auth-req", "auth-ack",    "update",
                                                      "mfstart", "module",   "publishshard"};
    uint64_t total = 0;
    for (size_t i = 0; i < BUS_TYPE_COUNT; total += counts[i++])
        if (counts[i] != 0)
            buf_printf(text, "cluster_stats_messages_%s_%s:%" PRIu64 "\r\n", names[i], direction, counts[i]);
    buf_printf(text, "cluster_stats_messages_%s:%" PRIu64 "\r\n", direction, total);
}

void gossip_put_info(const struct gossip *g, struct buf *text) {
    unsigned ok = 0, suspected = 0, failed = 0;
    GOSSIP_EACH_NODE(node, g) {
        *(node->flags & NODE_FAIL    ? &failed
          : node->flags & NODE_PFAIL ? &suspected
                                     : &ok) += node->slot_count;
    }
    buf_printf(text, "cluster_state:%s\r\n", g->is_up ? "ok" : "fail");
    buf_printf(text, "cluster_slots_assigned:%u\r\ncluster_slots_ok:%u\r\n", ok + suspected + failed, ok);
    buf_printf(text, "cluster_slots_pfail:%u\r\ncluster_slots_fail:%u\r\n", suspected, failed);
    buf_printf(text, "cluster_known_nodes:%u\r\ncluster_size:%u\r\n", g->node_count, g->size);
    buf_printf(text, "cluster_current_epoch:%" PRIu64 "\r\n", g->current_epoch);
    buf_printf(text, "cluster_my_epoch:%" PRIu64 "\r\n", gossip_primary_of(g->myself)->config_epoch);
    put_counters(text, g->sent, "sent");
    put_counters(text, g->received, "received");
    buf_printf(text, "total_cluster_links_buffer_limit_exceeded:%" PRIu64 "\r\n", g->overflow_count);
    gossip_put_forecast(g, true, text);
}

void gossip_describe_info(struct gossip *g, const struct gossip_request *r) {
    struct buf text = {0};
    gossip_put_info(g, &text);
    buf_put_bytes(&text, r->extra_info);
    resp_verbatim(r->out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

void gossip_describe_nodes(struct gossip *g, const struct gossip_request *r) {
    struct buf text = {0};
    GOSSIP_EACH_NODE(node, g) {
        gossip_put_node(g, node, r->is_tls ? GOSSIP_LINE_TLS : GOSSIP_LINE_PLAIN, &text);
        buf_put_char(&text, '\n');
    }
    resp_verbatim(r->out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

/* ---- SLOTS ---- */

static void put_range_node(const struct gossip *g, const struct gossip_node *node,
                           const struct gossip_request *r) {
    struct resp_out *out = r->out;
    bool adds_ip = g->settings.endpoint != CLUSTER_ENDPOINT_IP;
    bool adds_hostname = g->settings.endpoint != CLUSTER_ENDPOINT_HOSTNAME && node->hostname.len != 0;
    resp_array(out, 4);
    if (g->settings.endpoint == CLUSTER_ENDPOINT_UNKNOWN)
        resp_null(out);
    else
        resp_bulk(out, endpoint_of(g, node));
    resp_int(out, gossip_client_port(node, r->is_tls));
    resp_bulk_cstr(out, node->id);
    resp_map(out, (size_t)adds_ip + adds_hostname);
    if (adds_ip)
        resp_pair(out, "ip", bytes_cstr(node->address.ip));
    if (adds_hostname)
        resp_pair(out, "hostname", buf_bytes(&node->hostname));
}

void gossip_describe_slots(struct gossip *g, const struct gossip_request *r) {
    size_t ranges = resp_defer(r->out), range_count = 0;
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++) {
        const struct gossip_node *owner = g->owners[slot];
        if (!owner)
            continue;
        size_t items = resp_defer(r->out), item_count = 3;
        resp_int(r->out, slot);
        slot = slot_set_range_last(owner->slots, slot);
        resp_int(r->out, slot);
        put_range_node(g, owner, r);
        GOSSIP_EACH_REPLICA(node, owner) {
            if ((node->flags & NODE_FAIL) || node->offset == 0)
                continue;
            put_range_node(g, node, r);
            item_count++;
        }
        resp_defer_array(r->out, items, item_count);
        range_count++;
    }
    resp_defer_array(r->out, ranges, range_count);
}

/* ---- SHARDS ---- */

static void put_shard_node(const struct gossip *g, const struct gossip_node *node, struct resp_out *out) {
    const struct bus_address *address = &node->address;
    const char *state = gossip_is_replica(node) && node->offset == 0 ? "loading" : "online";
    resp_map(out, (size_t)6 + (address->port != 0) + (address->tls_port != 0) + (node->hostname.len != 0));
    resp_pair(out, "id", bytes_cstr(node->id));
    if (address->port != 0)
        resp_pair_int(out, "port", address->port);
    if (address->tls_port != 0)
        resp_pair_int(out, "tls-port", address->tls_port);
    resp_pair(out, "ip", bytes_cstr(address->ip));
    resp_pair(out, "endpoint", endpoint_of(g, node));
    if (node->hostname.len != 0)
        resp_pair(out, "hostname", buf_bytes(&node->hostname));
    resp_pair(out, "role", bytes_cstr(gossip_is_replica(node) ? "replica" : "master"));
    resp_pair_int(out, "replication-offset", node->offset);
    resp_pair(out, "health", bytes_cstr(node->flags & NODE_FAIL ? "fail" : state));
}

static void put_shard(const struct gossip *g, struct gossip_node *const *nodes, size_t count,
                      struct resp_out *out) {
    resp_map(out, 2);
    resp_bulk_cstr(out, "slots");
    size_t bounds = resp_defer(out), bound_count = 0;
    SLOT_SET_EACH(slot, gossip_node_slots(nodes[0])) {
        resp_int(out, slot);
        slot = slot_set_range_last(nodes[0]->slots, slot);
        resp_int(out, slot);
        bound_count += 2;
    }
    resp_defer_array(out, bounds, bound_count);
    resp_bulk_cstr(out, "nodes");
    resp_array(out, count);
    for (size_t i = 0; i < count; i++)
        put_shard_node(g, nodes[i], out);
}

/* Within a shard: the primary with slots, its replicas, then any primaries that it has replaced. */
static int compare_by_shard(const void *left, const void *right) {
    const struct gossip_node *a = *(struct gossip_node *const *)left,
                             *b = *(struct gossip_node *const *)right;
    const struct gossip_node *top_a = gossip_primary_of(a), *top_b = gossip_primary_of(b);
    const int orders[] = {strcmp(a->shard_id, b->shard_id), (int)top_b->slot_count - (int)top_a->slot_count,
                          strcmp(top_a->id, top_b->id), gossip_is_replica(a) - gossip_is_replica(b)};
    for (size_t i = 0; i < COUNT_OF(orders); i++)
        if (orders[i] != 0)
            return orders[i];
    return strcmp(a->id, b->id);
}

void gossip_describe_shards(struct gossip *g, const struct gossip_request *r) {
    struct gossip_node **nodes = mem_alloc(g->node_count * sizeof(struct gossip_node *));
    size_t count = 0, shards = resp_defer(r->out), shard_count = 0;
    GOSSIP_EACH_NODE(node, g) {
        if (!(node->flags & NODE_HANDSHAKE))
            nodes[count++] = node;
    }
    qsort(nodes, count, sizeof(struct gossip_node *), compare_by_shard);
    for (size_t first = 0, end = 1; end <= count; end++) {
        if (end < count && nodes[end]->slot_count == 0 && gossip_node_shares_shard(nodes[first], nodes[end]))
            continue;
        put_shard(g, nodes + first, end - first, r->out);
        shard_count++;
        first = end;
    }
    resp_defer_array(r->out, shards, shard_count);
    mem_free(nodes);
}

/* ---- LINKS ---- */

static bool put_link(const struct gossip_link *link, struct resp_out *out) {
    if (!link)
        return false;
    resp_map(out, 6);
    resp_pair(out, "direction", bytes_cstr(link->is_inbound ? "from" : "to"));
    resp_pair(out, "node", bytes_cstr(link->node->id));
    resp_pair_int(out, "create-time", link->created_wall_ms);
    resp_pair(out, "events", bytes_cstr(link->unsent_bytes != 0 ? "rw" : "r"));
    resp_pair_int(out, "send-buffer-allocated", (int64_t)(link->unsent_bytes + link->out.cap));
    resp_pair_int(out, "send-buffer-used", (int64_t)(link->unsent_bytes + link->out.len));
    return true;
}

void gossip_describe_links(struct gossip *g, const struct gossip_request *r) {
    size_t links = resp_defer(r->out), count = 0;
    GOSSIP_EACH_NODE(node, g) {
        count += put_link(node->outbound, r->out);
        count += put_link(node->inbound, r->out);
    }
    resp_defer_array(r->out, links, count);
}

/* ---- the view ---- */

struct cluster_view *gossip_view(const struct gossip *g) {
    struct cluster_view *view = cluster_view_new(g->node_count);
    must(g->myself->index == CLUSTER_VIEW_MYSELF);
    view->is_ok = g->is_up;
    view->reset_count = g->reset_count;
    if (g->myself->primary)
        view->primary = (uint16_t)g->myself->primary->index;
    GOSSIP_EACH_NODE(node, g) {
        struct cluster_view_node *copy = &view->nodes[node->index];
        memcpy(copy->id, node->id, sizeof copy->id);
        memcpy(copy->ip, node->address.ip, sizeof copy->ip);
        bytes_copy_short(copy->hostname, node->hostname.len ? buf_bytes(&node->hostname) : BYTES_LIT(""));
        copy->port = node->address.port;
        copy->tls_port = node->address.tls_port;
        copy->is_primary = (node->flags & (NODE_PRIMARY | NODE_HANDSHAKE)) == NODE_PRIMARY;
        copy->is_replica = gossip_is_replica(node);
        copy->has_slots = node->slot_count != 0;
        copy->is_failed = (node->flags & NODE_FAIL) != 0;
    }
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        if (g->owners[slot])
            view->owner[slot] = (uint16_t)g->owners[slot]->index;
    if (gossip_is_replica(g->myself))
        return view;
    view->paused = g->moves.paused;
    view->claimed = g->moves.claimed;
    if (!slot_set_is_empty(&view->paused)) {
        const struct gossip_node *destination = g->moves.destination;
        view->paused_for = (uint16_t)destination->index;
        GOSSIP_EACH_NODE(node, g) {
            view->has_rival |= node != destination && !gossip_is_replica(node) &&
                               gossip_node_shares_shard(node, destination);
        }
    }
    view->can_ask = g->moves.can_ask;
    view->revision = g->moves.revision;
    SLOT_SET_EACH(slot, &g->open) {
        if (slot_set_has(&g->moves.unconfirmed, slot)) /* I1 of moves.c */
            continue;
        if (g->migrating[slot])
            view->migrating_to[slot] = (uint16_t)g->migrating[slot]->index;
        if (g->importing[slot])
            view->importing_from[slot] = (uint16_t)g->importing[slot]->index;
    }
    return view;
}
