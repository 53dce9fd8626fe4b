/* hello.c: sends and receives hello messages.
 *
 * Every two seconds a sentinel publishes its own address and its view of a group on each node of that group:
 *
 *   10.0.0.5,26379,ID,5,mymaster,10.0.0.2,6379,5
 *   host, port and ID of the sender, its current epoch; the group, its primary's host and port, its config epoch
 *
 * A receiver adds an unknown sender as a peer, and adopts the primary if the config epoch is higher than its own. */
#include "cluster/sentinel/hello.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/election.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/link.h"
#include "cluster/sentinel/parse.h"
#include "cluster/sentinel/scripts.h"

#include <inttypes.h>

static const char *announced_host(const struct sentinel *s, const struct sentinel_node *to) {
    return s->announce_ip ? s->announce_ip : to->link->local_ip;
}

static int announced_port(const struct sentinel *s) {
    return s->announce_port ? (int)s->announce_port : s->port;
}

void sentinel_hello_send(struct sentinel_node *node) {
    dcheck(node->handover == HANDOVER_NONE); /* I4 of handover.c */
    const struct sentinel_group *group = node->group;
    const struct sentinel *s = group->sentinel;
    const struct sentinel_address *primary = &sentinel_group_current_primary(group)->address;
    struct buf text = {0};
    buf_printf(&text, "%s,%d,%s,%" PRId64 ",%s,%s,%d,%" PRId64, announced_host(s, node), announced_port(s),
               s->id, s->current_epoch, group->name, sentinel_address_host(s, primary), primary->port,
               group->config_epoch);
    buf_put_char(&text, '\0');
    sentinel_link_send(node->link, node, NULL, SENTINEL_ARGS("PUBLISH", SENTINEL_HELLO_CHANNEL, text.ptr));
    node->hello_sent_at = s->now;
    buf_deinit(&text);
}

/* A replica that catches up repeats old hellos, including those of an earlier sentinel at this one's address. As a
 * peer, that address would give this sentinel a second vote. */
static bool is_own_address(const struct sentinel_group *group, const struct sentinel_address *address) {
    const struct sentinel_node *node;
    for (size_t i = 0;
         address->port == announced_port(group->sentinel) && (node = sentinel_group_node(group, i)); i++)
        if (strcmp(address->host, announced_host(group->sentinel, node)) == 0)
            return true;
    return false;
}

/* Keeps ids and addresses unique among the peers, so that no sentinel is counted twice. NULL: it cannot be added. */
static struct sentinel_node *find_or_add_peer(struct sentinel_group *group,
                                              const struct sentinel_address *address, const char *id) {
    struct sentinel_node *known = sentinel_group_find_peer(group, id);
    bool is_new = !known;
    if (!address->ip[0] || (known && sentinel_address_equal(&known->address, address)))
        return known;
    if (is_own_address(group, address))
        return NULL;
    if (known) {
        sentinel_event_detail(group->primary, LOGLEVEL_NOTICE, "+sentinel-address-switch",
                              " ip %s port %d for %s", address->host, address->port, id);
        sentinel_node_remove(known);
    }
    struct sentinel_node *replaced = sentinel_nodes_find(&group->peers, address);
    if (replaced) {
        sentinel_event_notice(replaced, "+sentinel-invalid-addr");
        sentinel_node_remove(replaced);
    }
    struct sentinel_node *peer = sentinel_group_add_peer(group, address, id);
    if (peer && is_new)
        sentinel_event_notice(peer, "+sentinel");
    return peer;
}

static void adopt_config(const struct sentinel_node *peer, const struct sentinel_address *address,
                         int64_t epoch) {
    struct sentinel_group *group = peer->group;
    struct sentinel_node *primary = sentinel_group_find_data_node(group, address);
    if (!primary && address->ip[0])
        primary = sentinel_group_add_replica(group, address);
    if (!primary) /* the hello is repeated, and its hostname may be resolved by then */
        return;
    sentinel_election_observe_epoch(group, epoch);
    if (epoch > group->sentinel->current_epoch)
        return;
    group->config_epoch = epoch;
    group->sentinel->is_dirty = true;
    if (primary != group->primary) {
        sentinel_event_warning(peer, "+config-update-from");
        sentinel_scripts_add_reconfig(group, "observer", &primary->address);
        sentinel_group_switch(group, primary);
    } else if (group->failover.epoch <= epoch) {
        sentinel_group_clear_failover(group);
    }
}

/* True if our primary works as one, and the node at `rival` does not, or is unknown. */
static bool has_better_primary(struct sentinel_group *group, const struct sentinel_address *rival) {
    const struct sentinel_node *ours = group->primary, *node = sentinel_group_find_data_node(group, rival);
    return !ours->sdown_at && ours->report.received_at && ours->report.is_primary &&
           (!node || node->sdown_at || (node->report.received_at && !node->report.is_primary));
}

/* A peer that retraces failovers (entry.c) can take the epoch of a real one, and name another primary. Neither side
 * would ever adopt the other's, so the leader of the real failover moves it to the next epoch. The leader may have
 * stopped or restarted, so a voter does that too if the nodes show that it is right. */
static void resolve_collision(struct sentinel_group *group, const struct sentinel_address *primary,
                              int64_t epoch) {
    if (epoch <= 0 || epoch != group->vote.epoch || epoch == INT64_MAX ||
        group->failover.phase != FAILOVER_NONE || sentinel_address_equal(primary, &group->primary->address))
        return;
    if (epoch != group->led_epoch && !has_better_primary(group, primary))
        return;
    sentinel_election_observe_epoch(group, ++group->config_epoch);
    group->sentinel->is_dirty = true;
}

void sentinel_hello_receive(struct sentinel *s, struct bytes text) {
    struct sentinel_address sender, primary;
    char id[SENTINEL_ID_CHARS + 1];
    int64_t current_epoch, config_epoch;
    struct bytes sender_host = bytes_take_field(&text, ','), sender_port = bytes_take_field(&text, ',');
    if (!sentinel_parse_id(bytes_take_field(&text, ','), id) || strcmp(id, s->id) == 0 ||
        !num_parse_int(bytes_take_field(&text, ','), &current_epoch))
        return;
    struct sentinel_group *group = sentinel_group_find(s, bytes_take_field(&text, ','));
    struct bytes primary_host = bytes_take_field(&text, ','), primary_port = bytes_take_field(&text, ',');
    if (!group || !num_parse_int(bytes_take_field(&text, ','), &config_epoch) || text.len ||
        !sentinel_address_parse(s, sender_host, sender_port, &sender) ||
        !sentinel_address_parse(s, primary_host, primary_port, &primary))
        return;
    struct sentinel_node *peer = find_or_add_peer(group, &sender, id);
    if (!peer)
        return;
    peer->hello_at = s->now;
    sentinel_election_observe_epoch(group, current_epoch);
    if (config_epoch > group->config_epoch)
        adopt_config(peer, &primary, config_epoch);
    else if (config_epoch == group->config_epoch)
        resolve_collision(group, &primary, config_epoch);
}

/* A restarted node that no sentinel has found sends "host:port" to the primary of its configuration, which passes that
 * on. Returns false for any other text. */
static bool receive_introduction(struct sentinel_group *group, struct bytes text) {
    struct acceptor_address named;
    if (!acceptor_address_parse(text, &named) || named.port == 0)
        return false;
    struct sentinel_address address = sentinel_address_of(group->sentinel, &named);
    struct sentinel_node *node = sentinel_group_discover(group, &address);
    if (node)
        node->stray_at = group->sentinel->now;
    return true;
}

static void on_message(struct sentinel_node *node, struct bytes reply) {
    struct bytes count, kind, channel, text;
    struct sentinel *s = node->group->sentinel;
    if (!sentinel_parse_resp(&reply, RESP_ARRAY, &count) || !sentinel_parse_resp(&reply, RESP_BULK, &kind) ||
        !sentinel_parse_resp(&reply, RESP_BULK, &channel) || !sentinel_parse_resp(&reply, RESP_BULK, &text) ||
        !bytes_is_word(kind, "message") || node->is_unconfirmed)
        return;
    if (!bytes_equal(channel, BYTES_LIT(SENTINEL_HANDOVER_CHANNEL))) {
        if (!receive_introduction(node->group, text))
            sentinel_hello_receive(s, text);
    } else if (node->handover == HANDOVER_NONE) {
        node->handover = HANDOVER_ANNOUNCED;
        sentinel_schedule_tick(s, s->now);
    }
}

void sentinel_hello_subscribe(struct sentinel_node *node) {
    node->subscription->subscriber = node;
    node->subscription->on_message = on_message;
    sentinel_link_send(node->subscription, node, NULL, SENTINEL_ARGS("SUBSCRIBE", SENTINEL_HELLO_CHANNEL));
    /* This is a command of its own, because the sentinel's ACL user may be allowed only the first channel. */
    if (node->handover != HANDOVER_DECLINED)
        sentinel_link_send(node->subscription, node, NULL,
                           SENTINEL_ARGS("SUBSCRIBE", SENTINEL_HANDOVER_CHANNEL));
}
