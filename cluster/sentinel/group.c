/* group.c: adds, removes and switches the members of a group. A data node keeps its struct and its sentinel links when
 * its role changes, so a switch can happen inside a reply handler and does not interrupt failure detection. */
#include "cluster/sentinel/group.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/link.h"
#include "cluster/sentinel/parse.h"
#include "cluster/sentinel/settings.h"
#include "core/base/mem.h"

#include <stdio.h>

enum { DEFAULT_PRIORITY = 100 };

/* What was observed under the previous configuration must not trigger a repair or a failover under the new one. */
static void reset_observations(struct sentinel_node *node) {
    node->report.is_primary = node->role == SENTINEL_PRIMARY;
    node->report.role_at = node->report.upstream_at = node->group->sentinel->now;
    node->report.received_at = node->info_sent_at = node->hello_sent_at = node->rebooted_at = 0;
    node->sees_primary_down = false;
    node->asked_at = node->stray_at = 0;
}

static struct sentinel_node *node_new(struct sentinel_group *group, enum sentinel_role role,
                                      const struct sentinel_address *address) {
    struct sentinel *s = group->sentinel;
    struct sentinel_node *node = mem_alloc(sizeof *node);
    *node = (struct sentinel_node){
        .group = group,
        .role = role,
        .address = *address,
        .report = {.priority = DEFAULT_PRIORITY, .handover_offset = -1, .is_announced = true}};
    if (role != SENTINEL_PEER) {
        node->link = sentinel_link_new(s);
        node->subscription = sentinel_link_new(s);
    }
    reset_observations(node);
    s->is_dirty = true;
    return node;
}

static void node_free(struct sentinel_node *node) {
    node->group->sentinel->is_dirty = true;
    sentinel_link_release(node->link, node);
    if (node->subscription)
        sentinel_link_release(node->subscription, node);
    buf_deinit(&node->report.text);
    mem_free(node);
}

static struct sentinel_node **slot_of(struct sentinel_nodes *nodes, const struct sentinel_node *node) {
    size_t i = 0;
    while (i < nodes->count && nodes->items[i] != node)
        i++;
    must(i < nodes->count);
    return &nodes->items[i];
}

void sentinel_node_remove(struct sentinel_node *node) {
    struct sentinel_nodes *nodes = node->role == SENTINEL_PEER ? &node->group->peers : &node->group->replicas;
    *slot_of(nodes, node) = nodes->items[nodes->count - 1];
    nodes->count--;
    node_free(node);
}

bool sentinel_node_is_connected(const struct sentinel_node *node) {
    return node->link->is_established && (!node->subscription || node->subscription->is_established);
}

void sentinel_node_reconnect(struct sentinel_node *node) {
    sentinel_link_reopen(node->link);
    if (node->subscription)
        sentinel_link_reopen(node->subscription);
}

struct sentinel_node *sentinel_group_node(const struct sentinel_group *group, size_t index) {
    if (index == 0)
        return group->primary;
    if (index <= group->replicas.count)
        return group->replicas.items[index - 1];
    index -= 1 + group->replicas.count;
    return index < group->peers.count ? group->peers.items[index] : NULL;
}

struct sentinel_node *sentinel_nodes_find(const struct sentinel_nodes *nodes,
                                          const struct sentinel_address *address) {
    for (size_t i = 0; i < nodes->count; i++)
        if (sentinel_address_equal(&nodes->items[i]->address, address))
            return nodes->items[i];
    return NULL;
}

struct sentinel_node *sentinel_group_find_data_node(const struct sentinel_group *group,
                                                    const struct sentinel_address *address) {
    if (sentinel_address_equal(&group->primary->address, address))
        return group->primary;
    return sentinel_nodes_find(&group->replicas, address);
}

struct sentinel_node *sentinel_group_find_peer(const struct sentinel_group *group, const char *id) {
    for (size_t i = 0; i < group->peers.count; i++)
        if (strcmp(group->peers.items[i]->id, id) == 0)
            return group->peers.items[i];
    return NULL;
}

struct sentinel_node *sentinel_group_add_replica(struct sentinel_group *group,
                                                 const struct sentinel_address *address) {
    if (group->replicas.count == SENTINEL_NODES_MAX)
        return NULL;
    struct sentinel_node *replica = node_new(group, SENTINEL_REPLICA, address);
    group->replicas.items[group->replicas.count++] = replica;
    return replica;
}

struct sentinel_node *sentinel_group_discover(struct sentinel_group *group,
                                              const struct sentinel_address *address) {
    if (!address->ip[0] || address->port == 0 || sentinel_group_find_data_node(group, address))
        return NULL;
    struct sentinel_node *replica = sentinel_group_add_replica(group, address);
    if (replica)
        sentinel_event_notice(replica, "+slave");
    return replica;
}

static struct sentinel_link *acquire_peer_link(struct sentinel *s, const struct sentinel_node *peer) {
    for (size_t i = 0; i < s->group_count; i++) {
        const struct sentinel_node *known = sentinel_group_find_peer(s->groups[i], peer->id);
        if (known && sentinel_address_equal(&known->address, &peer->address)) {
            known->link->refcount++;
            return known->link;
        }
    }
    return sentinel_link_new(s);
}

struct sentinel_node *sentinel_group_add_peer(struct sentinel_group *group,
                                              const struct sentinel_address *address, const char *id) {
    if (group->peers.count == SENTINEL_NODES_MAX)
        return NULL;
    struct sentinel_node *peer = node_new(group, SENTINEL_PEER, address);
    snprintf(peer->id, sizeof peer->id, "%s", id);
    peer->link = acquire_peer_link(group->sentinel, peer);
    group->peers.items[group->peers.count++] = peer;
    return peer;
}

struct sentinel_group *sentinel_group_find(const struct sentinel *s, struct bytes name) {
    for (size_t i = 0; i < s->group_count; i++)
        if (bytes_equal(bytes_cstr(s->groups[i]->name), name))
            return s->groups[i];
    return NULL;
}

/* Returns why the name, port or quorum is refused, or NULL. */
static const char *check_new_group(const struct sentinel *s, const struct bytes *args, int64_t *quorum_out) {
    int64_t port;
    if (!num_parse_int(args[3], quorum_out) || *quorum_out > INT_MAX)
        return "Invalid quorum";
    if (!num_parse_int(args[2], &port))
        return "Invalid port";
    if (*quorum_out < 1)
        return "Quorum must be 1 or greater.";
    if (port < 0 || port > UINT16_MAX)
        return "Invalid port number.";
    if (!sentinel_is_token(args[0], SENTINEL_TEXT_MAX))
        return "Invalid master name: use 1 to 4096 bytes without spaces, commas or control characters";
    if (sentinel_group_find(s, args[0]))
        return "Duplicate master name.";
    return s->group_count == SENTINEL_GROUPS_MAX ? "Too many masters: use another set of sentinels" : NULL;
}

struct sentinel_group *sentinel_group_add(struct sentinel *s, const struct bytes *args, bool must_resolve,
                                          const char **why_out) {
    struct sentinel_address address;
    int64_t quorum = 0;
    *why_out = check_new_group(s, args, &quorum);
    if (*why_out)
        return NULL;
    bool is_valid = sentinel_address_parse(s, args[1], args[2], &address);
    if (is_valid)
        sentinel_address_resolve(s, &address, true);
    if (!is_valid || (!address.ip[0] && (must_resolve || !s->resolve_hostnames))) {
        *why_out = must_resolve || !is_valid ? "Invalid IP address or hostname specified"
                                             : "Use an IP address, or add 'sentinel resolve-hostnames yes'";
        return NULL;
    }
    struct sentinel_group *group = mem_zalloc(sizeof *group);
    group->sentinel = s;
    group->name = mem_dup_text(args[0]);
    group->quorum = quorum;
    group->down_after_ms = s->timing.default_down_after_ms;
    group->failover_timeout_ms = s->timing.default_failover_timeout_ms;
    group->parallel_syncs = 1;
    group->primary = node_new(group, SENTINEL_PRIMARY, &address);
    s->groups[s->group_count++] = group;
    return group;
}

static void free_nodes(struct sentinel_group *group) {
    for (struct sentinel_node *node; (node = sentinel_group_node(group, 1));)
        sentinel_node_remove(node);
    node_free(group->primary);
}

void sentinel_group_remove(struct sentinel_group *group) {
    struct sentinel *s = group->sentinel;
    size_t kept = 0;
    for (size_t i = 0; i < s->group_count; i++)
        if (s->groups[i] != group)
            s->groups[kept++] = s->groups[i];
    s->group_count = kept;
    free_nodes(group);
    for (size_t i = 0; i < group->rename_count; i++) {
        mem_free(group->renames[i].from);
        mem_free(group->renames[i].to);
    }
    sentinel_settings_reset(SETTINGS_GROUP, group);
    mem_free(group->name);
    mem_free(group);
}

struct sentinel_node *sentinel_group_current_primary(const struct sentinel_group *group) {
    return group->failover.phase == FAILOVER_RECONFIGURE ? group->failover.promoted : group->primary;
}

bool sentinel_group_is_handing_over(const struct sentinel_group *group) {
    return group->primary->handover == HANDOVER_ACCEPTED;
}

bool sentinel_group_is_changing(const struct sentinel_group *group) {
    return group->failover.phase != FAILOVER_NONE || sentinel_group_is_handing_over(group);
}

int sentinel_nodes_count_up(const struct sentinel_nodes *nodes) {
    int count = 0;
    for (size_t i = 0; i < nodes->count; i++)
        count += !nodes->items[i]->sdown_at;
    return count;
}

void sentinel_group_clear_failover(struct sentinel_group *group) {
    group->failover = (struct sentinel_failover){0};
    for (size_t i = 0; i <= group->replicas.count; i++)
        sentinel_group_node(group, i)->reconf = RECONF_NONE;
}

void sentinel_group_reset(struct sentinel_group *group) {
    /* In this phase config_epoch already stands for the promoted replica. */
    if (group->failover.phase == FAILOVER_RECONFIGURE)
        sentinel_group_switch(group, group->failover.promoted);
    struct sentinel_address address = group->primary->address;
    sentinel_group_clear_failover(group);
    free_nodes(group);
    group->primary = node_new(group, SENTINEL_PRIMARY, &address);
    group->odown_at = group->attempt_at = 0;
}

void sentinel_group_switch(struct sentinel_group *group, struct sentinel_node *replica) {
    struct sentinel *s = group->sentinel;
    struct sentinel_node *old = group->primary, *node;
    sentinel_group_clear_failover(group);
    if (replica == old)
        return;
    sentinel_event(s, group, "+switch-master", "%s %s %d %s %d", group->name,
                   sentinel_address_host(s, &old->address), old->address.port,
                   sentinel_address_host(s, &replica->address), replica->address.port);
    *slot_of(&group->replicas, replica) = old;
    old->role = SENTINEL_REPLICA;
    old->discovery_until = INT64_MAX;
    group->primary = replica;
    replica->role = SENTINEL_PRIMARY;
    replica->is_unconfirmed = false;
    replica->sdown_at = 0;
    if (replica->link->unanswered_at)
        replica->link->unanswered_at = s->now;
    group->odown_at = group->attempt_at = 0;
    s->is_dirty = true;
    for (size_t i = 0; (node = sentinel_group_node(group, i)); i++) {
        reset_observations(node);
        if (node->role != SENTINEL_REPLICA)
            continue;
        sentinel_event_notice(node, "+slave");
        if (node->sdown_at)
            sentinel_event_warning(node, "+sdown");
    }
}
