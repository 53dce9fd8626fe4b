/* receive.c: splits the input of a bus link into packets, identifies the sender and dispatches. An unknown node gets a
 * PONG and, after MEET, a handshake; nothing else that it says is believed.
 *
 * The handshake that a MEET starts at its receiver can time out. So the node that got CLUSTER MEET keeps NODE_MEET,
 * also in nodes.conf, and repeats MEET until a second packet arrives on one inbound bus link: a node in a handshake
 * gets only one. MEET is never sent after that, because it would undo CLUSTER FORGET and CLUSTER RESET.
 * The exception is a member that an election needs (fencing.c).
 *
 * A replica does not follow a new ID that answers at its primary's address, as after CLUSTER RESET HARD, because that
 * node's data is gone.
 *
 * Unlike in Redis, any malformed packet closes its bus link, so that all parsers have one rule; unknown types are
 * ignored. A heartbeat from an earlier epoch, or from during its sender's election, changes no role or slots, because
 * packets overtake each other on the two bus links. The internal secret is not sent to Valkey, which reads that
 * extension as the node's address. */
#include "cluster/gossip/failover.h"
#include "cluster/gossip/fencing.h"
#include "cluster/gossip/forecast.h"
#include "cluster/gossip/health.h"
#include "cluster/gossip/heartbeat.h"
#include "cluster/gossip/link.h"
#include "cluster/gossip/node.h"
#include "cluster/gossip/ownership.h"
#include "core/base/min_max.h"

enum { DROP_ALL_TYPES = -2, EPOCH_STEP_BITS = 32 };

/* True if our primary has lost its files: it spoke recently, closed its bus link, and a stranger has its address. */
static bool is_lost_primary(const struct gossip *g, const struct gossip_node *node) {
    return node == g->myself->primary && !node->inbound && node->input_ms != 0 &&
           g->now_ms - node->input_ms <= 2 * g->settings.timeout_ms;
}

/* Returns the sender, or NULL if it is unknown or this node itself. May close the bus link. */
static struct gossip_node *identify_sender(struct gossip *g, struct gossip_link *link,
                                           const struct bus_packet *p) {
    struct gossip_node *expected = link->node, *sender = gossip_node_find(g, bytes_cstr(p->sender));
    bool is_peer = sender && !(sender->flags & (NODE_MYSELF | NODE_HANDSHAKE));
    if (!expected) {
        memcpy(link->sender, p->sender, sizeof link->sender);
        if (is_peer)
            gossip_link_identify(link, sender);
    } else if ((expected->flags & NODE_HANDSHAKE) && !sender) {
        gossip_node_rename(g, expected, p->sender);
        expected->flags = (expected->flags & NODE_MEET) | (p->primary[0] ? NODE_REPLICA : NODE_PRIMARY);
        gossip_log(g, LOGLEVEL_NOTICE, "Met node %s at %s:%d", p->sender, expected->address.ip,
                   p->address.port);
    } else if (expected->flags & NODE_HANDSHAKE) {
        if (is_peer && (sender->flags & (NODE_FAILING | NODE_NO_ADDRESS)))
            gossip_node_set_address(g, sender, &expected->address);
        if (is_peer)
            gossip_node_set_flags(g, sender, expected->flags & NODE_MEET, NODE_MEET);
        gossip_node_remove(g, expected);
    } else if (expected != sender) {
        gossip_log(g, LOGLEVEL_NOTICE, "Node %s now has the address of %s", p->sender, expected->id);
        if (!link->is_inbound)
            gossip_node_set_address(g, expected, &(struct bus_address){0});
        if (!sender && is_lost_primary(g, expected))
            gossip_health_mark_failed(g, expected, g->myself);
        gossip_link_close(link);
    }
    if (link->node && !link->node->inbound)
        gossip_link_identify_earlier(g, link->node);
    return link->node;
}

/* PING or MEET on an inbound bus link shows both the sender's address and ours. */
static void learn_addresses(struct gossip *g, const struct gossip_link *link, const struct bus_packet *p) {
    struct bus_address ours = g->myself->address, theirs = p->address;
    if (!g->settings.announces_ip && (p->type == BUS_MEET || !ours.ip[0])) {
        memcpy(ours.ip, link->local_ip, sizeof ours.ip);
        gossip_node_set_address(g, g->myself, &ours);
    }
    if (!theirs.ip[0])
        memcpy(theirs.ip, link->peer_ip, sizeof theirs.ip);
    if (link->node)
        gossip_node_set_address(g, link->node, &theirs);
    else if (p->type == BUS_MEET)
        gossip_node_meet(g, &theirs, 0);
}

static void on_entries(struct gossip *g, const struct gossip_node *sender, struct bytes entries) {
    for (struct bus_entry entry; bus_next_entry(&entries, &entry);) {
        struct bytes id = bytes_of(entry.id, BUS_ID_CHARS);
        struct gossip_node *node = gossip_node_find(g, id);
        entry.address = gossip_wire_address(g, entry.address);
        if (node) {
            if (node != g->myself && node != sender)
                gossip_health_on_entry(g, sender, node, &entry);
        } else if (!(entry.flags & (NODE_NO_ADDRESS | NODE_HANDSHAKE)) && !gossip_is_banned(g, id)) {
            node = gossip_node_add(g, entry.id,
                                   (entry.flags & NODE_REPLICA ? NODE_REPLICA : NODE_PRIMARY) |
                                       (entry.flags & NODE_FAIL));
            if (node)
                gossip_node_set_address(g, node, &entry.address);
        }
    }
}

static void on_forgotten(struct gossip *g, const struct gossip_node *sender, struct bus_extension extension) {
    struct gossip_node *node = gossip_node_find(g, extension.text);
    if (!node || node == sender || node == g->myself || node == g->myself->primary)
        return;
    gossip_ban(g, node->id, extension.ttl_s);
    gossip_node_remove(g, node);
}

/* A replica gets its primary's shard ID, whatever it announces. A Redis 7.0 primary has no shard ID, so each of its
 * newer replicas invents one. */
static void on_shard_id(struct gossip *g, struct gossip_node *sender, struct bytes id) {
    sender->may_be_successor = false;
    if (sender->primary || bytes_equal(id, bytes_cstr(sender->shard_id)))
        return;
    if (sender == g->myself->primary)
        g->role.decisions.former_shard = sender->is_shard_id_invented ? gossip_node_hash_shard(sender) : 0;
    memcpy(sender->shard_id, id.ptr, id.len);
    sender->is_shard_id_invented = false;
    GOSSIP_EACH_REPLICA(node, sender) {
        memcpy(node->shard_id, id.ptr, id.len);
        node->is_shard_id_invented = false;
    }
    g->version++;
}

static void on_extensions(struct gossip *g, struct gossip_node *sender, struct bytes extensions) {
    struct bytes hostname = BYTES_NONE, nodename = BYTES_NONE, acceptor = BYTES_NONE;
    for (struct bus_extension e; bus_next_extension(&extensions, &e);) {
        switch (e.type) {
        case BUS_EXT_HOSTNAME: hostname = e.text; break;
        case BUS_EXT_NODENAME: nodename = e.text; break;
        case BUS_EXT_FORGOTTEN: on_forgotten(g, sender, e); break;
        case BUS_EXT_SHARD_ID: on_shard_id(g, sender, e.text); break;
        case BUS_EXT_SECRET:
            if (memcmp(e.text.ptr, g->secret, BUS_ID_CHARS) < 0)
                memcpy(g->secret, e.text.ptr, BUS_ID_CHARS);
            break;
        case BUS_EXT_ACCEPTOR: acceptor = e.text; break;
        case BUS_EXT_OTHER: break;
        }
    }
    gossip_node_set_name(g, &sender->hostname, hostname);
    gossip_node_set_name(g, &sender->nodename, nodename);
    gossip_fencing_receive(g, sender, acceptor);
}

static void on_peer_packet(struct gossip *g, struct gossip_node *sender, const struct bus_packet *p) {
    sender->offset = p->offset;
    gossip_raise_epoch(g, &g->current_epoch, p->current_epoch);
    if (bus_is_heartbeat(p->type)) {
        sender->has_extensions = p->options & BUS_HAS_EXTENSIONS;
        sender->is_valkey = p->flags & NODE_VALKEY;
        gossip_node_set_flags(g, sender, NODE_NO_FAILOVER, p->flags);
        on_entries(g, sender, p->entries);
        gossip_ownership_on_heartbeat(g, sender, p);
        on_extensions(g, sender, p->extensions);
    } else if (p->type == BUS_FAIL) {
        gossip_health_mark_failed(g, gossip_node_find(g, bytes_cstr(p->subject)), sender);
    } else if (p->type == BUS_UPDATE) {
        gossip_ownership_on_update(g, gossip_node_find(g, bytes_cstr(p->subject)), &p->update);
    } else if (p->type == BUS_PUBLISH || p->type == BUS_PUBLISH_SHARD) {
        g->env->deliver(g->ctx,
                        &(struct gossip_message){p->type == BUS_PUBLISH_SHARD, p->channel, p->message});
    }
    gossip_failover_on_packet(g, sender, p);
}

static void on_packet(struct gossip *g, struct gossip_link *link, const struct bus_packet *p) {
    if (p->type >= BUS_TYPE_COUNT || p->type == g->dropped_type || g->dropped_type == DROP_ALL_TYPES)
        return;
    g->received[p->type]++;
    link->packet_count++;
    struct gossip_node *sender = identify_sender(g, link, p);
    if (sender) {
        sender->input_ms = g->now_ms;
        gossip_forecast_take_marks(g, link, p);
        on_peer_packet(g, sender, p);
    }
    if (sender && sender->inbound && sender->inbound->packet_count > 1)
        gossip_node_set_flags(g, sender, NODE_MEET, 0);
    if (sender && !link->is_inbound && link->packet_count == 1) /* ends the sender's MEETs */
        gossip_heartbeat_send(link, BUS_PONG);
    if (sender && !link->is_inbound && p->type == BUS_PONG)
        gossip_health_on_pong(g, sender);
    if (link->is_inbound && (p->type == BUS_PING || p->type == BUS_MEET)) {
        learn_addresses(g, link, p);
        gossip_heartbeat_send(link, BUS_PONG);
    }
}

/* Keeps a false packet from using up the epochs, which would end all elections. CLUSTER SET-CONFIG-EPOCH can choose any
 * epoch up to INT64_MAX, so the steps are limited only beyond that. A node that is further behind catches up over
 * several packets. */
static void limit_epochs(const struct gossip *g, struct bus_packet *p) {
    uint64_t base = MAX_OF(g->current_epoch, (uint64_t)INT64_MAX);
    uint64_t limit = base + MIN_OF(UINT64_MAX - base, UINT64_C(1) << EPOCH_STEP_BITS);
    p->current_epoch = MIN_OF(p->current_epoch, limit);
    p->claim.epoch = MIN_OF(p->claim.epoch, limit);
    p->update.epoch = MIN_OF(p->update.epoch, limit);
}

/* Handles the first packet and returns its length; 0 if it is incomplete or malformed. */
static size_t read_packet(struct gossip_link *link, struct bytes data) {
    struct bus_packet packet;
    size_t len;
    if (link->is_closed || data.len < BUS_PREFIX_BYTES)
        return 0;
    const char *error = bus_check_prefix(data.ptr, &len);
    if (!error && !link->node && len > BUS_CONTROL_BYTES_MAX)
        error = "too long for an unknown node";
    if (!error && data.len < len)
        return 0;
    if (!error && !(error = bus_decode(bytes_of(data.ptr, len), &packet))) {
        packet.address = gossip_wire_address(link->gossip, packet.address);
        limit_epochs(link->gossip, &packet);
        on_packet(link->gossip, link, &packet);
        return len;
    }
    gossip_log(link->gossip, LOGLEVEL_WARNING,
               "Closing the cluster link with %s after a malformed packet: %s",
               link->is_inbound ? link->peer_ip : link->node->address.ip, error);
    gossip_link_close(link);
    return 0;
}

void gossip_link_receive(struct gossip_link *link, struct bytes data) {
    size_t used = 0;
    if (link->is_closed || data.len == 0)
        return;
    link->input_ms = link->gossip->now_ms;
    buf_put_bytes(&link->in, data);
    for (size_t len; (len = read_packet(link, bytes_of(link->in.ptr + used, link->in.len - used))) != 0;)
        used += len;
    if (used == link->in.len)
        buf_deinit(&link->in);
    else if (used != 0)
        buf_consume(&link->in, used);
}
