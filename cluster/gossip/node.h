/* node.h: the node table, the slot table and the log. Every change increases gossip.version. */
#pragma once

#include "cluster/gossip/state.h"

void gossip_log(const struct gossip *g, enum loglevel level, const char *format, ...) ATTR_PRINTF(3, 4);

/* Writes a random node or shard ID with its NUL, BUS_ID_SIZE bytes. */
void gossip_random_id(struct gossip *g, char *id_out);

/* Returns the node with this ID, or NULL. A node in a handshake is found by its placeholder ID. */
struct gossip_node *gossip_node_find(const struct gossip *g, struct bytes id);

/* Add a node, or change its ID. `id` has BUS_ID_CHARS characters and is not in use; NULL means a random one.
 * gossip_node_add returns NULL if there are GOSSIP_NODES_MAX nodes. */
struct gossip_node *gossip_node_add(struct gossip *g, const char *id, unsigned flags);
void gossip_node_rename(struct gossip *g, struct gossip_node *node, const char *id);

/* gossip_node_remove clears all references to the node and frees it. gossip_node_free only closes its bus links and
 * frees it, for the end of the state machine. */
void gossip_node_remove(struct gossip *g, struct gossip_node *node);
void gossip_node_free(struct gossip_node *node);

/* Starts a handshake, unless one with this address is in progress. False at GOSSIP_NODES_MAX. */
bool gossip_node_meet(struct gossip *g, const struct bus_address *address, unsigned flags);

/* Replaces the flags in `mask` with those of `flags`. */
void gossip_node_set_flags(struct gossip *g, struct gossip_node *node, unsigned mask, unsigned flags);
void gossip_node_set_name(struct gossip *g, struct buf *name, struct bytes text);

/* Sets the address. If that changes it, closes the outbound bus link, so that the next tick reconnects. */
void gossip_node_set_address(struct gossip *g, struct gossip_node *node, const struct bus_address *address);
bool gossip_address_equal(const struct bus_address *a, const struct bus_address *b);

void gossip_node_make_primary(struct gossip *g, struct gossip_node *node);

/* Makes the node a replica of `primary`, which is NULL if unknown, and unassigns the node's slots. */
void gossip_node_make_replica(struct gossip *g, struct gossip_node *node, struct gossip_node *primary);

/* The node's shard as the acceptor knows it; never 0. */
uint64_t gossip_node_hash_shard(const struct gossip_node *node);

/* Returns whether the two replicate the same data, or did before a failover. */
bool gossip_node_shares_shard(const struct gossip_node *a, const struct gossip_node *b);

/* Records that `reporter` can or cannot reach the node. */
void gossip_node_report(struct gossip *g, struct gossip_node *node, const struct gossip_node *reporter,
                        bool is_failing);

/* The slots that the node owns; never NULL. */
const struct slot_set *gossip_node_slots(const struct gossip_node *node);

/* Assign slots to the primary `owner`, or unassign them if it is NULL. `slots` may be a node's own set. */
void gossip_slot_assign(struct gossip *g, unsigned slot, struct gossip_node *owner);
void gossip_slots_assign(struct gossip *g, const struct slot_set *slots, struct gossip_node *owner);

/* Sets where a slot is migrating to and importing from; either may be NULL. */
void gossip_slot_open(struct gossip *g, unsigned slot, struct gossip_node *to, struct gossip_node *from);

/* Keeps gossip from adding this ID for a while, and tells the other nodes to forget it. */
void gossip_ban(struct gossip *g, const char *id, uint64_t ttl_s);
bool gossip_is_banned(const struct gossip *g, struct bytes id);

/* Converts between a node's address and that in a packet, in either direction. With tls-cluster, packets have the two
 * client ports the other way round. */
static inline struct bus_address gossip_wire_address(const struct gossip *g, struct bus_address address) {
    struct bus_address swapped = address;
    swapped.port = address.tls_port;
    swapped.tls_port = address.port;
    return g->settings.is_tls ? swapped : address;
}

/* The port that a client is sent to. */
static inline uint16_t gossip_client_port(const struct gossip_node *node, bool is_tls) {
    return cluster_view_client_port(node->address.port, node->address.tls_port, is_tls);
}
