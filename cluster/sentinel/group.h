/* group.h: the monitored groups and their members. Every change of membership marks the state dirty. */
#pragma once

#include "cluster/sentinel/state.h"

/* Adds a group from the four arguments name, host, port and quorum. May block on DNS. NULL: *why_out is a static
 * message. A hostname that does not resolve is accepted only if resolve-hostnames is on and must_resolve is false. */
struct sentinel_group *sentinel_group_add(struct sentinel *s, const struct bytes *args, bool must_resolve,
                                          const char **why_out);
void sentinel_group_remove(struct sentinel_group *group);
struct sentinel_group *sentinel_group_find(const struct sentinel *s, struct bytes name);

/* Forgets replicas, peers, observations and a running failover. Keeps settings, epochs and our vote. */
void sentinel_group_reset(struct sentinel_group *group);

/* The primary that belongs to config_epoch: the promoted replica as soon as it has confirmed its role. */
struct sentinel_node *sentinel_group_current_primary(const struct sentinel_group *group);

/* Makes a data node the primary, and any other primary a replica. Ends any failover. Frees no node or sentinel link. */
void sentinel_group_switch(struct sentinel_group *group, struct sentinel_node *replica);
void sentinel_group_clear_failover(struct sentinel_group *group);

/* Returns the group's nodes by index: the primary at 0, then the replicas, then the peers. NULL past the end. */
struct sentinel_node *sentinel_group_node(const struct sentinel_group *group, size_t index);

/* Loop over a list of nodes, and over the primary and the replicas. The body must not remove a node. */
#define SENTINEL_EACH_IN(node, list)                                                                         \
    for (struct sentinel_node *const *at = (list).items, *node;                                              \
         at < (list).items + (list).count && (node = *at); at++)
#define SENTINEL_EACH_DATA_NODE(node, group)                                                                 \
    for (struct sentinel_node *const *at = (group)->replicas.items, *node = (group)->primary; node;          \
         node = at < (group)->replicas.items + (group)->replicas.count ? *at++ : NULL)

/* Lookups return NULL on a miss, additions at SENTINEL_NODES_MAX. The caller rules out duplicates. */
struct sentinel_node *sentinel_nodes_find(const struct sentinel_nodes *nodes,
                                          const struct sentinel_address *address);
struct sentinel_node *sentinel_group_find_data_node(const struct sentinel_group *group,
                                                    const struct sentinel_address *address);
struct sentinel_node *sentinel_group_find_peer(const struct sentinel_group *group, const char *id);
struct sentinel_node *sentinel_group_add_replica(struct sentinel_group *group,
                                                 const struct sentinel_address *address);

/* Adds and announces a replica that another node has named. Returns NULL if the address is known or unresolved, if the
 * group is full, or for port 0, which tools such as redis-cli --rdb have. */
struct sentinel_node *sentinel_group_discover(struct sentinel_group *group,
                                              const struct sentinel_address *address);
struct sentinel_node *sentinel_group_add_peer(struct sentinel_group *group,
                                              const struct sentinel_address *address, const char *id);

/* Frees a replica or a peer. */
void sentinel_node_remove(struct sentinel_node *node);

/* True if all of the node's sentinel links are established. */
bool sentinel_node_is_connected(const struct sentinel_node *node);

/* Closes the node's sentinel links; the next tick reopens them. */
void sentinel_node_reconnect(struct sentinel_node *node);

/* True while the primary has paused writes and waits for this sentinel to replace it (handover.h). */
bool sentinel_group_is_handing_over(const struct sentinel_group *group);

/* True while a failover or a handover waits for a change in the reports of the group's nodes. */
bool sentinel_group_is_changing(const struct sentinel_group *group);

/* The number of nodes that are not SDOWN. */
int sentinel_nodes_count_up(const struct sentinel_nodes *nodes);
