/* gossip_host.h: runs the cluster state machine (cluster/gossip) on the bus thread and applies its decisions to the
 * shards (ADR 60). Except for the first three and gossip_host_debug, the functions require server->gossip. */
#pragma once

#include "cluster/gossip/gossip.h"
#include "core/base/buf.h"

struct command;
struct config;
struct exec;
struct gossip_host;
struct server;
struct shard;
struct slot_set;

/* The TCP port of the bus. It may exceed 65535. */
int gossip_host_bus_port(const struct config *config);

/* True if the configuration allows cluster mode; otherwise the reason is appended. Opens nothing. */
bool gossip_host_check(const struct config *config, struct buf *error_out);

/* Before server_new: locks and loads nodes.conf, sets `replicaof` in the configuration, and gives the value for
 * server->gossip. NULL: the reason is appended. */
struct gossip_host *gossip_host_open(struct config *config, struct buf *error_out);

/* Takes the host, which may be NULL, before server_free. */
void gossip_host_close(struct gossip_host *host);

/* ---- shard 0's own thread ---- */

/* Binds the bus port and starts the thread. False: the reason is logged. */
bool gossip_host_start(struct shard *shard);

/* The data is loaded: starts talking to other nodes. Until then they consider this one failed. */
void gossip_host_join(struct shard *shard);

/* Applies saved changes and reports replication progress. Once per event loop iteration. */
void gossip_host_run(struct shard *shard);

/* Ends the thread and answers all waiting commands. Before replication_stop. With `wants_failover` the replicas
 * start an election at once. */
void gossip_host_stop(struct shard *shard, bool wants_failover);

/* ---- any thread ---- */

void gossip_host_configure(struct server *server, const struct config *config);

/* Has nodes.conf written again, without waiting for that. On shard 0. */
void gossip_host_request_save(struct server *server);

/* Copies a message of PUBLISH or SPUBLISH for the other nodes. */
void gossip_host_publish(struct server *server, const struct command *command, struct bytes channel,
                         struct bytes payload);

/* For INFO. Also works without server->gossip, and is zero then. */
struct gossip_link_stats gossip_host_link_stats(const struct server *server);

/* Appends the lines of CLUSTER INFO, without those about slot migration. */
void gossip_host_put_info(struct server *server, struct buf *text);

/* Writes the password of internal connections: 40 characters and a NUL. */
void gossip_host_secret(struct server *server, char *secret_out);

/* Takes the slots under a new epoch; a view follows once that is durable. False if this node is a replica. */
bool gossip_host_claim_slots(struct server *server, const struct slot_set *slots);

/* DEBUG CLUSTERLINK, DROP-CLUSTER-PACKET-FILTER and INTERNAL_SECRET. */
void gossip_host_debug(struct exec *x);
