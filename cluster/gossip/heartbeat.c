/* heartbeat.c: builds PING, PONG and MEET packets.
 *
 * Besides the sender, a heartbeat describes a random tenth of the other nodes (three in a small cluster), and all that
 * are suspected. So the failure reports of a majority reach one node before they expire. */
#include "cluster/gossip/heartbeat.h"

#include "cluster/gossip/fencing.h"
#include "cluster/gossip/link.h"
#include "cluster/gossip/node.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"

enum { ENTRIES_MIN = 3, DRAWS_PER_ENTRY = 3 };

/* A heartbeat that is being built. */
struct draft {
    struct gossip *gossip;
    const struct gossip_node *to; /* NULL: unknown */
    struct bus_packet packet;
    struct buf entries, extensions;
};

static void add_entry(struct draft *d, struct gossip_node *node) {
    const struct gossip *g = d->gossip;
    if (node == d->to || (node->flags & (NODE_MYSELF | NODE_HANDSHAKE)) ||
        node->heartbeat == g->heartbeat_count ||
        (node->flags & (NODE_NO_ADDRESS | NODE_FAILING)) == NODE_NO_ADDRESS)
        return;
    struct bus_entry entry = {
        .address = gossip_wire_address(g, node->address),
        .flags = (uint16_t)node->flags,
        .ping_s = (uint32_t)(gossip_wall_ms(g, node->ping_ms) / MS_PER_S),
        .pong_s = (uint32_t)(gossip_wall_ms(g, node->pong_ms) / MS_PER_S),
    };
    memcpy(entry.id, node->id, BUS_ID_CHARS);
    node->heartbeat = g->heartbeat_count;
    bus_encode_entry(&d->entries, &entry);
    d->packet.entry_count++;
}

static void add_entries(struct draft *d) {
    struct gossip *g = d->gossip;
    unsigned wanted = MAX_OF(g->node_count / 10, ENTRIES_MIN);
    g->heartbeat_count++;
    for (unsigned i = 0; i < wanted * DRAWS_PER_ENTRY && d->packet.entry_count < wanted; i++) {
        struct gossip_node *node = g->nodes[rng_below(&g->rng, g->node_count)];
        if (node->outbound || node->slot_count != 0)
            add_entry(d, node);
    }
    for (unsigned i = 0; g->has_suspects && i < g->node_count; i++)
        if (g->nodes[i]->flags & NODE_PFAIL)
            add_entry(d, g->nodes[i]);
}

static void add_extension(struct draft *d, enum bus_extension_type type, struct bytes text, uint64_t ttl_s) {
    if (text.len == 0)
        return;
    bus_encode_extension(&d->extensions, (struct bus_extension){type, text, ttl_s});
    d->packet.extension_count++;
}

/* Redis 7.0 knows only the hostname and logs every other type. Valkey would take the secret for our address. */
static void add_extensions(struct draft *d) {
    const struct gossip *g = d->gossip;
    const struct gossip_ban *bans = g->bans.items;
    add_extension(d, BUS_EXT_HOSTNAME, buf_bytes(&g->myself->hostname), 0);
    if (!d->to || !d->to->has_extensions)
        return;
    add_extension(d, BUS_EXT_NODENAME, buf_bytes(&g->myself->nodename), 0);
    add_extension(d, BUS_EXT_SHARD_ID, bytes_cstr(g->myself->shard_id), 0);
    struct buf acceptor = {0};
    gossip_fencing_put(g, d->to, &acceptor);
    add_extension(d, BUS_EXT_ACCEPTOR, buf_bytes(&acceptor), 0);
    buf_deinit(&acceptor);
    if (!d->to->is_valkey)
        add_extension(d, BUS_EXT_SECRET, bytes_cstr(g->secret), 0);
    for (size_t i = 0; i < g->bans.count; i++)
        if (bans[i].until_ms > g->now_ms)
            add_extension(d, BUS_EXT_FORGOTTEN, bytes_cstr(bans[i].id),
                          (uint64_t)(bans[i].until_ms - g->now_ms) / MS_PER_S);
}

void gossip_heartbeat_send(struct gossip_link *link, enum bus_type type) {
    if (!link)
        return;
    struct draft d = {
        .gossip = link->gossip, .to = link->node, .packet = gossip_packet_of(link->gossip, type)};
    if (d.gossip->handover.state == GOSSIP_HANDOVER_ASKING && !d.gossip->manual.replica && d.to &&
        strcmp(d.to->id, d.gossip->handover.successor) == 0)
        d.packet.marks |= BUS_MARK_TAKE_OVER;
    add_entries(&d);
    add_extensions(&d);
    d.packet.entries = buf_bytes(&d.entries);
    d.packet.extensions = buf_bytes(&d.extensions);
    gossip_link_send(link, &d.packet);
    buf_deinit(&d.entries);
    buf_deinit(&d.extensions);
}

void gossip_heartbeat_ping(struct gossip *g, struct gossip_node *node) {
    if (node->ping_ms == 0)
        node->ping_ms = g->now_ms;
    gossip_heartbeat_send(node->outbound, node->flags & NODE_MEET ? BUS_MEET : BUS_PING);
}

void gossip_heartbeat_broadcast(struct gossip *g) {
    GOSSIP_EACH_NODE(node, g) {
        if (!(node->flags & NODE_HANDSHAKE))
            gossip_heartbeat_send(node->outbound, BUS_PONG);
    }
}
