/* link.c: opens, closes and writes to bus links.
 *
 * Sending and closing only put a bus link on gossip.pending_links; gossip_flush does the socket calls. So CLUSTER
 * commands can do both on a thread that does not own the sockets. An inbound bus link is *anonymous* until a packet
 * from a known node identifies it. The number and the memory of anonymous bus links are limited. */
#include "cluster/gossip/link.h"

#include "cluster/gossip/node.h"
#include "core/base/mem.h"

#include <stdio.h>

/* An inbound bus link carries only PONGs, so its limit applies even without cluster-link-sendbuf-limit. */
enum { INBOUND_SEND_BYTES_MAX = 8 << 20, ANONYMOUS_LINKS_MAX = 2048, ANONYMOUS_BYTES_MAX = 64 << 20 };

static struct gossip_link *new_link(struct gossip *g) {
    struct gossip_link *link = mem_alloc(sizeof *link);
    *link = (struct gossip_link){.gossip = g, .created_ms = g->now_ms, .input_ms = g->now_ms};
    link->created_wall_ms = gossip_wall_ms(g, g->now_ms);
    g->link_count++;
    return link;
}

static void mark_pending(struct gossip_link *link) {
    if (!link_is_linked(&link->pending))
        link_push_back(&link->gossip->pending_links, &link->pending);
}

void gossip_link_connect(struct gossip *g, struct gossip_node *node) {
    struct gossip_link *link = node->outbound = new_link(g);
    link->node = node;
    link->socket = g->env->connect(g->ctx, link, &node->address);
    if (!link->socket)
        gossip_link_close(link);
}

struct gossip_link *gossip_link_accept(struct gossip *g, void *socket, const char *peer_ip,
                                       const char *local_ip) {
    struct gossip_link *link = new_link(g);
    link->is_inbound = true;
    link->socket = socket;
    snprintf(link->peer_ip, sizeof link->peer_ip, "%s", peer_ip);
    snprintf(link->local_ip, sizeof link->local_ip, "%s", local_ip);
    link_push_back(&g->anonymous_links, &link->anonymous);
    if (g->link_count > 2 * g->node_count + ANONYMOUS_LINKS_MAX)
        gossip_link_close(LINK_FIRST(struct gossip_link, &g->anonymous_links, anonymous));
    return link;
}

/* A node that hears of this one during a handshake opens a second bus link. The first must still get its PONG, because
 * Valkey 9.1 would repeat the handshake only after a tenth of the node timeout. */
void gossip_link_identify(struct gossip_link *link, struct gossip_node *node) {
    if (node->inbound && node->inbound->packet_count == 1) {
        node->inbound->node = NULL;
        link_push_back(&link->gossip->anonymous_links, &node->inbound->anonymous);
    } else {
        gossip_link_close(node->inbound);
    }
    link_remove(&link->anonymous);
    link->node = node;
    node->inbound = link;
}

void gossip_link_identify_earlier(struct gossip *g, struct gossip_node *node) {
    struct gossip_link *latest = NULL;
    LINK_FOR_EACH (struct gossip_link, link, &g->anonymous_links, anonymous) {
        if (strcmp(link->sender, node->id) == 0)
            latest = link;
    }
    if (latest)
        gossip_link_identify(latest, node);
}

void gossip_link_close(struct gossip_link *link) {
    if (!link)
        return;
    if (link->node)
        *(link->is_inbound ? &link->node->inbound : &link->node->outbound) = NULL;
    link->node = NULL;
    link->is_closed = true;
    link_remove(&link->anonymous);
    mark_pending(link);
}

static size_t link_bytes(const struct gossip_link *link) {
    return link ? sizeof *link + link->in.cap + link->out.cap + link->unsent_bytes : 0;
}

static struct gossip_link_stats anonymous_stats(const struct gossip *g) {
    struct gossip_link_stats stats = {0};
    LINK_FOR_EACH (const struct gossip_link, link, &g->anonymous_links, anonymous) {
        stats.count++;
        stats.bytes += link_bytes(link);
    }
    return stats;
}

void gossip_link_close_anonymous(struct gossip *g, int64_t before_ms) {
    struct gossip_link_stats all = anonymous_stats(g);
    size_t share_bytes = all.bytes > ANONYMOUS_BYTES_MAX ? ANONYMOUS_BYTES_MAX / all.count : SIZE_MAX;
    LINK_FOR_EACH_SAFE (struct gossip_link, link, &g->anonymous_links, anonymous) {
        if (link->input_ms < before_ms || link_bytes(link) > share_bytes)
            gossip_link_close(link);
    }
}

struct bus_packet gossip_packet_of(const struct gossip *g, enum bus_type type) {
    const struct gossip_node *me = g->myself, *primary = gossip_primary_of(me);
    struct bus_packet packet = {
        .type = (uint16_t)type,
        .flags = (uint16_t)me->flags,
        .options =
            (uint8_t)(BUS_HAS_EXTENSIONS | (g->manual.replica && g->manual.has_offset ? BUS_PAUSED : 0)),
        .marks = (uint16_t)(me->marks | (me->acceptor.id != 0 ? BUS_MARK_ACCEPTOR : 0)),
        .is_cluster_down = !g->is_up,
        .address = gossip_wire_address(g, me->address),
        .current_epoch = g->current_epoch,
        .offset = gossip_announced_offset(g),
        .claim = {primary->config_epoch, *gossip_node_slots(primary)},
    };
    memcpy(packet.sender, me->id, BUS_ID_CHARS);
    if (me->primary)
        memcpy(packet.primary, primary->id, BUS_ID_CHARS);
    if (!g->settings.announces_ip)
        packet.address.ip[0] = '\0';
    return packet;
}

void gossip_link_send(struct gossip_link *link, const struct bus_packet *packet) {
    if (!link || link->is_closed)
        return;
    bus_encode(&link->out, packet);
    link->gossip->sent[packet->type]++;
    mark_pending(link);
}

void gossip_link_broadcast(struct gossip *g, const struct bus_packet *packet) {
    GOSSIP_EACH_NODE(node, g) {
        if (!(node->flags & NODE_HANDSHAKE))
            gossip_link_send(node->outbound, packet);
    }
}

/* Passes the queued output to the socket. The limit applies only to what earlier flushes have left unsent, so a burst
 * that the socket accepts does not exceed it. */
static void flush_link(struct gossip *g, struct gossip_link *link) {
    uint64_t limit = link->is_inbound ? INBOUND_SEND_BYTES_MAX : g->settings.send_bytes_max;
    link->unsent_bytes = g->env->send(g->ctx, link->socket, buf_bytes(&link->out));
    if (limit != 0 && link->unsent_bytes > link->out.len && link->unsent_bytes - link->out.len > limit) {
        gossip_log(g, LOGLEVEL_WARNING,
                   "Closing the cluster link with %s: %zu unsent bytes exceed cluster-link-sendbuf-limit",
                   link->node ? link->node->id : link->peer_ip, link->unsent_bytes);
        g->overflow_count++;
        gossip_link_close(link);
    }
    buf_deinit(&link->out);
}

void gossip_link_flush_all(struct gossip *g) {
    LINK_FOR_EACH_SAFE (struct gossip_link, link, &g->pending_links, pending) {
        if (!link->is_closed)
            flush_link(g, link);
        if (link->is_closed || link->unsent_bytes == 0)
            link_remove(&link->pending);
        if (!link->is_closed)
            continue;
        dcheck(link->node == NULL); /* I3 of state.h */
        if (link->socket)
            g->env->close(g->ctx, link->socket);
        buf_deinit(&link->in);
        buf_deinit(&link->out);
        mem_free(link);
        g->link_count--;
    }
}

struct gossip_link_stats gossip_link_stats(const struct gossip *g) {
    struct gossip_link_stats stats = {.count = g->link_count, .bytes = anonymous_stats(g).bytes};
    GOSSIP_EACH_NODE(node, g) {
        stats.bytes += link_bytes(node->inbound) + link_bytes(node->outbound);
    }
    return stats;
}
