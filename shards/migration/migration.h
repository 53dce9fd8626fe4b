/* migration.h: moves keys (MIGRATE) and slots to other servers (ADR 63); the interface for the layers above. */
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
    struct link outputs; /* for the destination of a slot migration (slot_exporter.c) */
    struct task trim;
    struct migrate_queue *queue; /* shard 0 only */
    struct slot_tasks *tasks;    /* shard 0 in cluster mode, else NULL */
};

/* Create and free shard->migration. No thread is running. */
void migration_init(struct shard *shard);
void migration_deinit(struct shard *shard);

/* Does all pending work. On the shard's own thread, once per iteration, after the connections have been flushed. */
void migration_run(struct shard *shard);

/* Runs shard 0's event loop until every MIGRATE has ended. All clients must be closed. */
void migration_stop_jobs(struct shard *shard);

/* The number of connections that MIGRATE keeps open. On shard 0. */
unsigned migration_cached_sockets(const struct server *server);

/* ---- for the router, on the connection's thread ---- */

/* True if the open transaction consists of MIGRATE commands and reads. */
bool migration_is_migrate_exec(const struct conn *conn);

/* True if an admitted MIGRATE, or such an EXEC, is postponed until its keys have been sent. */
bool migration_postpone_migrate(struct shard *shard, struct conn *conn, const struct conn_request *request);

/* Before each command of a connection that has a migrate_job: clears it if its command has ended. */
void migration_forget_finished(struct conn *conn);

/* A connection that has a migrate_job has consumed a command, whether it was routed or rejected. */
void migration_note_routed(struct conn *conn);

/* ---- notifications; the caller holds the baton ---- */

void migration_conn_gone(struct conn *conn);

/* For hooks.on_key_changed. */
void migration_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash);

/* The shard has a new cluster view. */
void migration_note_view(struct shard *shard);

/* A database has been flushed or replaced: cancels the slot migration. */
void migration_note_flush(struct shard *shard);

/* ---- atomic slot migration ---- */

/* If the shard has `tasks`: routes imported commands. On its own thread, when client input is processed. */
void migration_apply(struct shard *shard);

/* True if a visitor has delivered replies to them, so that the shard's own thread must run. */
bool migration_has_replies(const struct shard *shard);

/* Ends the current task and runs the event loop until it is gone. On shard 0's thread, before replication_stop. */
void migration_stop_tasks(struct shard *shard);

/* On shard 0 in cluster mode: hides the keys of lost slots from later commands, and deletes them in the background. */
void migration_trim(struct shard *shard, const struct slot_set *slots);

/* On shard 0 of a replica: hides the keys that its primary is importing. Borrows `text`, the argument of SYNCSLOTS CONF
 * ASM-TASK or the RDB field cluster-asm-task. Does nothing if it is invalid, or outside cluster mode. */
void migration_follow_task(struct shard *shard, struct bytes text);

/* On shard 0 in cluster mode: true if the slot is part of the current task. */
bool migration_is_moving(const struct shard *shard, unsigned slot);

/* On shard 0: true if this primary has search indexes, but only others have slots and no import brings any. It then
 * misses the changes to them, and a TEMPORARY one that has ended would delete the keys that arrive later. */
bool migration_has_stale_indexes(const struct shard *shard);

/* Appends the lines for CLUSTER INFO. Any thread, in cluster mode. */
void migration_describe(const struct server *server, struct buf *text);
