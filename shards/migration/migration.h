/* migration.h: moves keys (MIGRATE) and slots to other servers (ADR 63); the interface for the layers above. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"

struct conn;
struct conn_request;
struct server;
struct shard;

/* Per shard; owned by the holder of its baton. */
struct migration {
    struct buf pauses;           /* array of struct key_pause *; the router's fast path needs it empty */
    struct link paused;          /* connections that wait for one of them, by paused_link */
    bool is_observing;           /* see shard_observe_changes */
    struct link jobs;            /* struct migrate_job of this shard's clients */
    struct migrate_queue *queue; /* shard 0 only */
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

/* True if an admitted write is postponed, because it may change keys that are being moved. */
bool migration_postpone_write(struct shard *shard, struct conn *conn, const struct conn_request *request);

/* True if an admitted MIGRATE is postponed until its keys have been sent. */
bool migration_postpone_migrate(struct shard *shard, struct conn *conn, const struct conn_request *request);

/* A connection that has a migrate_job has consumed a command, whether it was routed or rejected. */
void migration_note_routed(struct conn *conn);

/* ---- notifications; the caller holds the baton ---- */

void migration_conn_gone(struct conn *conn);

/* For hooks.on_key_changed. */
void migration_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash);
