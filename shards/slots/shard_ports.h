/* shard_ports.h: presents the shards of a standalone server as the nodes of a cluster (ADR 62). The caller holds the
 * shard's baton. */
#pragma once

#include "shards/runtime/shard.h"

/* True if the shard ports use TLS. */
static inline bool shard_ports_is_tls(const struct config *config) {
    return config->tls_cluster || (config->tls_port && !config->port);
}

/* The port that the shard ports follow by default; 0: none. */
static inline int shard_ports_main_port(const struct config *config) {
    return shard_ports_is_tls(config) ? config->tls_port : config->port;
}

/* The TCP port of a shard. It may exceed 65535. */
static inline int shard_ports_port(const struct config *config, unsigned index) {
    return (config->shard_port_base ? config->shard_port_base : shard_ports_main_port(config) + 1) +
           (int)index;
}

/* Appends the error that sends the client to the port of `slot`. */
void shard_ports_put_moved(const struct shard *shard, const struct conn *conn, unsigned slot,
                           struct buf *error);

/* The reply to a CLUSTER subcommand without cluster-enabled. A shard port supports those that describe the
 * topology; everything else is an error. */
void shard_ports_describe(struct exec *x);

/* Replies with the error for a command that needs cluster-enabled. */
void shard_ports_refuse(struct exec *x);
