/* replication.h: the server as a replication primary (ADR 50); the interface for the layers above.
 *
 *   every shard   effects -> repl_log --(repl_round.c)--> shard 0: backlog, replicas (repl_primary.c, repl_sync.c)
 *   every shard   replica connections (repl_link.c) <-- output, --> acknowledgements
 *   every shard   clients in WAIT (repl_wait.c) <-- acknowledged offsets */
#pragma once

#include "core/base/buf.h"

#include <stdint.h>

struct conn;
struct server;
struct shard;

/* ---- every shard ---- */

/* Create and free shard->replication and shard->repl_log, and for shard 0 server->primary. No thread is running. */
void replication_init(struct shard *shard);
void replication_deinit(struct shard *shard);

/* Does all pending work. On the shard's own thread, after the connections have been flushed. */
void replication_run(struct shard *shard);

/* When replication_run is next due, by io_now_ns; INT64_MAX: the next cron tick is soon enough. */
int64_t replication_next_ns(const struct shard *shard);

/* Tells shard 0 if the log has new records. The caller holds the baton. */
void replication_report_log(struct shard *shard);

/* The connection is about to be freed. The caller holds the baton. */
void replication_conn_gone(struct conn *conn);

/* ---- shard 0 ---- */

/* Starts merging what the shards have logged, so that a scatter-gather started next ends with a current offset. */
void replication_collect(struct shard *shard);

/* Pauses writes so that the replicas can catch up. Returns false, and does nothing, if none is online. */
bool replication_begin_drain(struct shard *shard);

/* True when every online replica has acknowledged every write. */
bool replication_is_drained(const struct server *server);

/* Resumes writes. */
void replication_end_drain(struct server *server);

/* Disconnects the replicas and runs the event loop until no work is outstanding. On shard 0's own thread. */
void replication_stop(struct shard *shard);

/* Since the start or CONFIG RESETSTAT. */
struct replication_counters {
    uint64_t full_syncs, partial_syncs, partial_sync_errors, output_bytes;
};

struct replication_info {
    struct replication_counters counters;
    unsigned replica_count;
    bool has_backlog;
    int64_t offset;
    int64_t first_byte;    /* of the backlog, counted from 1; 0 without one */
    int64_t backlog_bytes; /* includes lagging_bytes */
    int64_t lagging_bytes; /* kept beyond repl-backlog-size for replicas that are behind */
};

struct replication_info replication_info(const struct server *server);
void replication_reset_counters(struct server *server);

/* Appends INFO's lines min_slaves_good_slaves and slaveN. */
void replication_describe(const struct server *server, struct buf *text);
