/* peer.c: one row for each kind of connection. Where Redis has the kind too, the same TLS directive applies.
 *
 * All kinds use bind-source-addr. The settings are copied, so the bus thread needs no configuration, and a replica's
 * shard streams reach the primary exactly as its link did. Timeouts stay with each protocol, because no two measure
 * progress in the same way. */
#include "shards/runtime/peer.h"

#include "cluster/view/cluster_view.h"
#include "core/config/sections/network.h"
#include "core/config/sections/tls.h"
#include "shards/runtime/server.h"

#include <stdio.h>

static const struct {
    bool obeys_tls_replication, obeys_tls_cluster;
    bool needs_fresh_address; /* a cached address is not used while its name is being looked up again */
    bool resets_on_close;     /* a request that has been given up could overwrite later writes */
} peer_kinds[] = {
    [PEER_PRIMARY] = {.obeys_tls_replication = true, .needs_fresh_address = true},
    [PEER_SENTINEL_LINK] = {.obeys_tls_replication = true},
    [PEER_SLOT_SOURCE] = {.obeys_tls_replication = true},
    [PEER_BUS] = {.obeys_tls_cluster = true},
    [PEER_MIGRATE] = {.obeys_tls_cluster = true, .resets_on_close = true},
    [PEER_NODE_CALL] = {.obeys_tls_replication = true, .obeys_tls_cluster = true},
};

struct peer peer_at(const struct shard *shard, enum peer_kind kind, const char *host, int port) {
    const struct config *config = shard->engine.config;
    const char *source_ip = config_network(config)->bind_source_addr;
    bool is_tls = (peer_kinds[kind].obeys_tls_replication && config_tls(config)->tls_replication) ||
                  (peer_kinds[kind].obeys_tls_cluster && config_tls(config)->tls_cluster);
    struct peer peer = {kind, {.port = port, .tls = is_tls ? shard->server->tls : NULL}};
    peer.target.resets_on_close = peer_kinds[kind].resets_on_close;
    snprintf(peer.target.host, sizeof peer.target.host, "%s", host);
    snprintf(peer.target.source_ip, sizeof peer.target.source_ip, "%s", source_ip ? source_ip : "");
    return peer;
}

struct peer peer_of_node(const struct shard *shard, enum peer_kind kind,
                         const struct cluster_view_node *node) {
    struct peer peer = peer_at(shard, kind, node->ip, node->port);
    if (peer.target.tls != NULL)
        peer.target.port = node->tls_port;
    return peer;
}

struct outbound *peer_connect(struct outbound_set *set, struct peer *peer, struct resolver *resolver,
                              void *ctx) {
    struct outbound *conn = outbound_open(set, &peer->target, ctx);
    if (conn != NULL || resolver == NULL)
        return conn;
    resolver_find_cached(resolver, peer->target.host, &peer->target.addresses);
    bool must_wait = peer_kinds[peer->kind].needs_fresh_address && resolver->pending != 0;
    return must_wait ? NULL : outbound_open(set, &peer->target, ctx);
}

void peer_pin(struct peer *peer, const struct outbound *conn) {
    peer->target.addresses.count = 1;
    outbound_peer_ip(conn, peer->target.addresses.ips[0]);
}
