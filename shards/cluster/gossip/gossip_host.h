/* gossip_host.h: runs the cluster state machine (cluster/gossip) on the bus thread, and applies its decisions to the
 * shards. gossip_internal.h explains how. A function that takes a server or a shard requires
 * cluster mode (server->gossip), unless it says otherwise. */
#pragma once

#include "cluster/gossip/gossip.h"
#include "core/base/buf.h"
#include "shards/runtime/request.h"

struct command;
struct config;
struct exec;
struct gossip_host;
struct server;
struct shard;

/* The TCP port of the bus. It may exceed 65535. */
int gossip_host_bus_port(const struct config *config);

/* True if the configuration allows cluster mode; otherwise the reason is appended. Opens nothing. */
bool gossip_host_check(const struct config *config, struct buf *error_out);

/* The part of gossip_host_check that CONFIG SET repeats: returns false, and appends the reason, if
 * cluster-bus-port-protected-mode forbids the configuration. */
bool gossip_host_check_protection(const struct config *config, struct buf *error_out) ATTR_MUST_USE;

/* Reads nodes.conf as gossip_host_open does, but without its lock, and writes the node's ID to RUN_ID_CHARS + 1 bytes.
 * Requires that gossip_host_check has passed. Returns false after appending the reason to `error_out`. */
bool gossip_host_read_node_id(const struct config *config, char *id_out, struct buf *error_out) ATTR_MUST_USE;

/* Locks and loads nodes.conf, sets `replicaof` in the configuration, and gives the value for server->gossip. Call it
 * before server_new. Returns NULL after appending the reason to `error_out`. */
struct gossip_host *gossip_host_open(struct config *config, struct buf *error_out);

/* Frees the host, which may be NULL. Call it before server_free. */
void gossip_host_close(struct gossip_host *host);

/* ---- shard 0's own thread ---- */

/* Binds the bus port and starts the bus thread. Returns false after logging the reason. */
bool gossip_host_start(struct shard *shard);

/* Starts talking to the other nodes. Call it once the data is loaded. Until then they consider this node failed. */
void gossip_host_join(struct shard *shard);

/* Applies saved changes and reports replication progress. Once per event loop iteration. */
void gossip_host_run(struct shard *shard);

/* Ends the thread and answers all waiting commands. Before replication_stop. With `wants_failover` the replicas
 * start an election at once. */
void gossip_host_stop(struct shard *shard, bool wants_failover);

/* ---- any thread ---- */

/* Copies the directives that the state machine and the bus thread need. The caller holds the shard's baton. */
void gossip_host_configure(struct shard *shard);

/* Has nodes.conf written again, without waiting for that. On shard 0. */
void gossip_host_request_save(struct server *server);

/* Copies a message of PUBLISH or SPUBLISH for the other nodes. It leaves once the writes of `announcer`, which may be
 * all zero, are stored (embargo.h). The caller holds the shard's baton. */
void gossip_host_publish(struct shard *shard, const struct command *command, struct bytes channel,
                         struct bytes payload, struct push_cause announcer);

/* Returns the statistics of the cluster bus links, for INFO. Outside cluster mode they are zero. */
struct gossip_link_stats gossip_host_link_stats(const struct server *server);

/* Appends the lines of CLUSTER INFO, without those about slot migration. */
void gossip_host_put_info(struct server *server, struct buf *text);

/* See gossip_put_forecast. */
void gossip_host_put_forecast(const struct server *server, struct buf *text);

/* Borrows the ID of this node, which is empty outside cluster mode. Only while neither the shards nor the bus run. */
const char *gossip_host_node_id(const struct server *server);

/* Writes the password of internal connections: 40 characters and a NUL. */
void gossip_host_secret(struct server *server, char *secret_out);

/* See gossip_change_slots. The shards get the change with their next view, and migration_note_confirmed follows. */
uint64_t gossip_host_change_slots(struct server *server, const struct slot_change *change);

/* On shard 0, also outside cluster mode: takes the slot record from the primary. `snapshot_task` is NULL for a record
 * in the stream. After a full sync it is the text for migration_follow_task, which may be empty. Returns false if the
 * stream must wait for replication_note_slots_saved, and then pass the record again. */
bool gossip_host_follow_slots(struct shard *shard, struct bytes text, const struct bytes *snapshot_task);

/* DEBUG CLUSTERLINK, DROP-CLUSTER-PACKET-FILTER and INTERNAL_SECRET. */
void gossip_host_debug(struct exec *x);
