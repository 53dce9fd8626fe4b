/* peer.h: the one way to connect to another server, a *peer*.
 *
 * The caller says what the connection is for, and that decides which directives apply. Authentication (resp_auth.h) and
 * timeouts belong to the caller's protocol. */
#pragma once

#include "net/outbound.h"
#include "shards/runtime/resolver.h"

struct cluster_view_node;

enum peer_kind { PEER_PRIMARY, PEER_SENTINEL_LINK, PEER_SLOT_SOURCE, PEER_BUS, PEER_MIGRATE, PEER_NODE_CALL };

/* A value that may be copied, kept, and passed to another thread. A later CONFIG SET does not change it. */
struct peer {
    enum peer_kind kind;
    struct outbound_target target;
};

/* Describes a peer with the shard's current TLS directives and bind-source-addr. The caller holds the baton. */
struct peer peer_at(const struct shard *shard, enum peer_kind kind, const char *host, int port);

/* Like peer_at, for a cluster node's client port: its TLS port if this kind of connection uses TLS. */
struct peer peer_of_node(const struct shard *shard, enum peer_kind kind,
                         const struct cluster_view_node *node);

/* Starts connecting without blocking, on the thread of set->io, and gives the connection. NULL on failure.
 *
 * If `resolver` is NULL, the host must be an IP address or come with its addresses, and `peer` is only read. Otherwise
 * the known addresses of a hostname are added to `peer`. While it is being looked up, a failure is not final: the
 * caller may try again. */
struct outbound *peer_connect(struct outbound_set *set, struct peer *peer, struct resolver *resolver,
                              void *ctx);

/* Makes further connections to `peer` lead to the address from which `conn` has received data. A hostname may stand for
 * several servers. */
void peer_pin(struct peer *peer, const struct outbound *conn);
