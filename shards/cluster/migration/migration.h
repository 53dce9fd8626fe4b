/* migration.h: moves keys and slots to other servers. This is the interface for the layers
 * above.
 *
 * There are two mechanisms. Both must move data while all other keys stay available, and lose no write:
 *
 *   - MIGRATE moves single keys. Writes to those keys wait while their values travel. migrate_internal.h has the steps.
 *   - An atomic slot migration moves whole slots, like a full sync of only those slots. Writes wait only at its end.
 *
 * For example, an operator sends CLUSTER MIGRATION IMPORT 0 99 to the destination:
 *
 *   destination (slot_importer.c)                     source (slot_exporter.c)
 *   empties and hides slots 0 to 99
 *   connects, and asks for the slots       ------>    takes a snapshot of the slots, and keeps serving them
 *   runs the commands, like a replica      <------    sends the snapshot, and then the later writes
 *   acknowledges its progress              ------>    pauses writes once the destination is under 1 MiB behind
 *                                          <------    sends the last writes; replicates the pause; sends STREAM-EOF
 *   replicates its claim, and publishes it ------>    gets the new view, ends the pause and deletes its keys
 *
 * The paused writes are then redirected with -MOVED. Deleting the keys of whole slots is called *trimming*.
 * cluster/gossip/moves.c says how the pause and the claim survive the failover of either side.
 *
 *   I1  A node has at most one task (slot_tasks.c), and that task has at most one importer or exporter at a time.
 *   I2  The destination hides the imported keys until it claims the slots, and trims them if the attempt fails.
 *   I3  The source runs no write to the slots from STREAM-EOF until it learns the outcome (slot_pause.c).
 *   I4  No value leaves for good before min-replicas-to-ack replicas have acknowledged it to the current primary.
 *   I5  A MIGRATE that has failed sends nothing afterwards, and neither does the kernel on its behalf. */
#pragma once

#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "shards/runtime/task.h"

struct conn;
struct conn_request;
struct server;
struct shard;
struct slot_set;

/* Per shard; owned by the holder of its baton. */
struct migration {
    struct DYNARRAY(struct key_pause *) pauses; /* the pauses that are on; borrowed */
    bool is_observing;                          /* see shard_observe_changes */
    struct link jobs;                           /* struct migrate_job of this shard's clients */
    /* Data that this shard's connections are sending to the destination (slot_exporter.c). */
    struct link outputs;
    struct slot_pause *slot_pause; /* the pause that the cluster view demands */
    struct task trim;              /* deletes the keys of lost slots in the background */
    struct migrate_queue *queue;   /* shard 0 only */
    struct slot_tasks *tasks;      /* shard 0 in cluster mode, else NULL */
};

/* These two create and free shard->migration. No thread is running. */
void migration_init(struct shard *shard);
void migration_deinit(struct shard *shard);

/* Does all pending work. On the shard's own thread, once per iteration, after the connections have been flushed. */
void migration_run(struct shard *shard);

/* Runs shard 0's event loop until every MIGRATE has ended. All clients must be closed. */
void migration_stop_jobs(struct shard *shard);

/* The number of connections that MIGRATE keeps open. On shard 0. */
unsigned migration_cached_sockets(const struct server *server);

/* ---- for the router, on the connection's thread ---- */

/* True if the connection's open transaction can send its keys before EXEC runs. It must consist of MIGRATE commands and
 * reads, without WATCH and SELECT. */
bool migration_is_migrate_exec(const struct conn *conn);

/* Starts sending the keys of an admitted MIGRATE, or of an EXEC for which migration_is_migrate_exec is true. Returns
 * true while the command must stay in the connection's input. The connection is resumed when the keys have been
 * sent. */
bool migration_postpone_migrate(struct shard *shard, struct conn *conn, const struct conn_request *request);

/* Clears shard_conn.migrate_job if its command has ended. Call before each command of a connection that has such a
 * job. */
void migration_forget_finished(struct conn *conn);

/* Call when a connection that has a migrate_job has consumed a command, whether that was routed or rejected. */
void migration_note_routed(struct conn *conn);

/* ---- notifications; the caller holds the baton ---- */

/* Frees the connection's migration state, just before the connection itself is freed. */
void migration_conn_gone(struct conn *conn);

/* For hooks.on_key_changed. */
void migration_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash);

/* Call when the shard has a new cluster view. */
void migration_note_view(struct shard *shard);

/* On shard 0: this revision of the slot record is confirmed, and so are all earlier changes. */
void migration_note_confirmed(struct shard *shard, uint64_t revision);

/* A database has been flushed or replaced: cancels the slot migration. */
void migration_note_flush(struct shard *shard);

/* ---- atomic slot migration ---- */

/* Routes the commands that an import has received. Only if the shard has `tasks`, on its own thread, at the point where
 * client input is processed. */
void migration_apply(struct shard *shard);

/* True if replies to imported commands are waiting, so that the shard's own thread must run. A visiting thread may have
 * delivered them. */
bool migration_has_replies(const struct shard *shard);

/* Ends the current task and runs the event loop until it is gone. On shard 0's thread, before replication_stop. */
void migration_stop_tasks(struct shard *shard);

/* On shard 0 in cluster mode: hides the keys of lost slots from later commands, and deletes them in the background. */
void migration_trim(struct shard *shard, const struct slot_set *slots);

/* On shard 0 of a replica: hides the keys that its primary is importing. Borrows `text`, the argument of SYNCSLOTS CONF
 * ASM-TASK or the RDB field cluster-asm-task. Does nothing if it is invalid, or outside cluster mode. */
void migration_follow_task(struct shard *shard, struct bytes text);

/* On shard 0 in cluster mode: true if the slot is part of the current task, or paused for a handoff. */
bool migration_is_moving(const struct shard *shard, unsigned slot);

/* True while an atomic slot migration from or to this node is running. Any thread, in cluster mode. */
bool migration_has_task(const struct server *server);

/* Appends the lines for CLUSTER INFO. Any thread, in cluster mode. */
void migration_describe(const struct server *server, struct buf *text);
