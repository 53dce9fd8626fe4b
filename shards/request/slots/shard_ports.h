/* shard_ports.h: presents the shards of a standalone server as the nodes of a cluster. The
 * caller holds the shard's baton. */
#pragma once

#include "shards/runtime/shard.h"

/* True if the shard ports use TLS. */
bool shard_ports_is_tls(const struct config *config);

/* The port that the shard ports follow by default; 0: none. */
int shard_ports_main_port(const struct config *config);

/* The TCP port of a shard. It may exceed 65535. */
int shard_ports_port(const struct config *config, unsigned index);

/* Appends the error that sends the client to the port of `slot`. */
void shard_ports_put_moved(const struct shard *shard, const struct conn *conn, unsigned slot,
                           struct buf *error);

/* The reply to a CLUSTER subcommand without cluster-enabled. A shard port supports those that describe the
 * topology; everything else is an error. */
void shard_ports_describe(struct exec *x);

/* Replies with the error for a command that needs cluster-enabled. */
void shard_ports_refuse(struct exec *x);
