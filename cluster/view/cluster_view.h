/* cluster_view.h: what a node must know about the cluster to serve or redirect a command.
 *
 * Its creator fills in the fields. Once installed (shards/request/slots/slots.h) a view is immutable, and any thread
 * may read it. Nodes are referred to by their index in `nodes`. */
#pragma once

#include "core/base/slot_set.h"

enum {
    CLUSTER_VIEW_MYSELF = 0,
    CLUSTER_VIEW_NONE = UINT16_MAX,
    CLUSTER_VIEW_ID_CHARS = 40,
    CLUSTER_VIEW_IP_BYTES = 46,
    CLUSTER_VIEW_HOSTNAME_BYTES = 256,
};

/* Strings are NUL-terminated, and empty if unknown. */
struct cluster_view_node {
    char id[CLUSTER_VIEW_ID_CHARS + 1];
    char ip[CLUSTER_VIEW_IP_BYTES];
    char hostname[CLUSTER_VIEW_HOSTNAME_BYTES];
    uint16_t port, tls_port;     /* for clients; 0: none */
    bool is_primary, is_replica; /* neither during the handshake */
    bool has_slots;
    bool is_failed; /* a majority of the primaries cannot reach it */
};

/* Chooses which port of a node a client is sent to: the TLS port for a TLS client and the plain one otherwise, or the
 * other port if the node lacks that one. */
static inline uint16_t cluster_view_client_port(uint16_t port, uint16_t tls_port, bool is_tls) {
    return (is_tls && tls_port != 0) || port == 0 ? tls_port : port;
}

struct cluster_view {
    bool is_ok;       /* cluster_state */
    uint16_t primary; /* the node that this one replicates; CLUSTER_VIEW_NONE on a primary */
    /* By slot: a node, or CLUSTER_VIEW_NONE. */
    uint16_t owner[KEYHASH_SLOT_COUNT];
    uint16_t migrating_to[KEYHASH_SLOT_COUNT];
    uint16_t importing_from[KEYHASH_SLOT_COUNT];
    /* From a primary's slot record (cluster/gossip/moves.c). A replica's view has no open, paused or claimed slots. */
    struct slot_set paused, claimed;
    uint16_t paused_for;  /* the destination of the paused slots; CLUSTER_VIEW_NONE: there are none */
    bool can_ask;         /* see struct slot_change */
    bool has_rival;       /* the destination's shard has another primary, such as one that it has replaced */
    uint64_t revision;    /* of the record */
    unsigned reset_count; /* of CLUSTER RESET since the server has started */
    unsigned node_count;
    struct cluster_view_node nodes[];
};

/* Gives the view of a primary in a cluster that is down, with no slot assigned and `node_count` (1 to 65535) zeroed
 * nodes. Free it with mem_free. */
struct cluster_view *cluster_view_new(unsigned node_count);

/* True if the slot belongs to this node or to its primary. */
static inline bool cluster_view_holds(const struct cluster_view *view, unsigned slot) {
    return view->owner[slot] == (view->primary == CLUSTER_VIEW_NONE ? CLUSTER_VIEW_MYSELF : view->primary);
}

/* True if there is a primary besides this node and its primary. A failed one counts only if it has slots. O(nodes). */
bool cluster_view_has_other_primary(const struct cluster_view *view);
