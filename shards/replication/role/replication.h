/* replication.h: the server as a primary and as a replica; the interface for the layers
 * above.
 *
 *   every shard   effects -> repl_log --(repl_round.c)--> shard 0: backlog, replicas (repl_primary.c, repl_sync.c)
 *   every shard   effects -> repl_log --(repl_sender.c)--> one connection per replica with shard streams
 *   every shard   replica connections (repl_link.c) <-- output, --> acknowledgements
 *   every shard   clients in WAIT (repl_wait.c) <-- acknowledged offsets
 *   shard 0       the link to the primary (replica_link.c) --> every shard: commands and rounds to apply
 *
 * What concerns only the primary's side, the acceptor, a handover or the sentinels is not here: the layers above
 * take it from that module's header. */
#pragma once

#include "core/base/buf.h"

#include <stdint.h>

struct conn;
struct rdb_file_info;
struct server;
struct shard;
struct snapshot;

/* ---- the role across a restart ---- */

/* Allocates server->repl.role, for mem_free. It is needed before there are shards. */
void replication_init_server(struct server *server);

/* Sets `replicaof` to the role in the node's state file, unless the operator has changed the directive since.
 *
 * Also sets min-replicas-to-ack on a member that last ran with it, if the configuration lacks it. Otherwise the
 * replicas would copy whatever data a primary has found at its start, and a replica could not vouch for a successor.
 * Call it before the shards are created. */
void replication_restore_role(struct server *server);

/* Returns false, after logging the remedy, if a newer version has written the state file or the position beside the
 * AOF. A start would otherwise replace them. Locks and changes nothing. */
bool replication_check_file_versions(const struct server *server);

/* Makes the state file keep the role from now on. The caller holds shard 0's baton. */
void replication_keep_role(struct server *server);

/* Records that the configuration file now has the current role. The caller holds shard 0's baton. */
void replication_note_configured_role(struct server *server);

/* True for a standalone replica whose configuration names another primary, or none. False after an operator's
 * REPLICAOF, which may name a server of another group. */
bool replication_has_other_primary(const struct server *server);

/* ---- every shard ---- */

/* Create and free the shard's replication state, and for shard 0 the server's. No thread is running. */
void replication_init(struct shard *shard);
void replication_deinit(struct shard *shard);

/* At each cron tick: ends the wait of replies after min-replicas-ack-timeout. */
void replication_tick(struct shard *shard);

/* When replication_tick is next due, or a check of the time in replication_run (features.def). */
int64_t replication_due_ms(const struct shard *shard);

/* Does all pending work. On the shard's own thread, after the connections have been flushed. */
void replication_run(struct shard *shard);

/* When replication_run is next due, by io_now_ns; INT64_MAX: the next cron tick is soon enough. */
int64_t replication_next_ns(const struct shard *shard);

/* Routes commands received from the primary. On the shard's own thread, directly before the outbox is pushed. */
void replication_apply(struct shard *shard);

/* The number of replicas among the shard's connections. The caller holds the baton. */
unsigned replication_count_links(const struct shard *shard);

/* True for the connection of a candidate, which may sync even from a stale replica. */
bool replication_is_fetching(const struct conn *conn);

/* Loads the shard's part of a full sync, if one is due. On its own thread, between event loop iterations. */
void replication_load(struct shard *shard);

/* True if a visitor has delivered replies to the primary's commands, so that the shard's own thread must run. */
bool replication_has_replies(const struct shard *shard);

/* A database was emptied: engine_ops.on_db_replaced. The caller holds the baton. */
void replication_note_flush(struct shard *shard, int db);

/* Call it before each write of the AOF, so that a flush is stored with the input frame that drops its unapplied
 * writes. */
void replication_log_flush(struct shard *shard);

/* ---- shard 0 ---- */

/* The round that has the shard's latest write; UINT64_MAX until it starts. The caller holds the baton. */
uint64_t replication_written_round(const struct shard *shard);

/* Pauses writes so that the replicas can catch up, and with `may_hand_over` begins a primary's handover.
 * Returns false, and does nothing, if no replica is online and this server is not applying writes of its own
 * primary. */
bool replication_begin_drain(struct shard *shard, bool may_hand_over);

/* True when every online replica has acknowledged every write, and the data matches the offset. */
bool replication_is_drained(const struct server *server);

/* A promotion changes the replication ID, so it must not overlap the final snapshot, which would then not match the
 * state file. The first is false from that snapshot on; the second is true while a promotion is under way. */
bool replication_can_promote(const struct server *server);
bool replication_is_promoting(const struct server *server);

/* Makes the final snapshot, which starts now, record its position in the stream. Writes must be paused. */
void replication_put_position(struct shard *shard, struct snapshot *snapshot, struct rdb_file_info *info);

/* Appends the position and the backlog to the empty buffer, if they are known. With `has_aof`, also saves them beside
 * the AOF. On the main thread, after all others have ended. */
void replication_save_state(struct server *server, bool has_aof, struct buf *state);

/* Continues from that state (loading.repl_state), which may be empty, or from the position in the loaded RDB file.
 * On shard 0's own thread at start-up, while the server is still loading; runs the event loop. */
void replication_restore(struct shard *shard);

/* Ends the handover, if any, and resumes writes. */
void replication_end_drain(struct server *server);

/* Disconnects the replicas and runs the event loop until no work is outstanding. On shard 0's own thread. */
void replication_stop(struct shard *shard);

/* Cluster mode: starts following a primary, or none if `host` is empty and `port` is 0. `id` is its node ID, or empty.
 * With `is_paused` a primary holds writes and stops its stream until the next call. */
void replication_set_role(struct shard *shard, const char *id, const char *host, int port, bool is_paused);

struct resp_out;

/* Returns false after an error reply if a client must not promote this replica. On shard 0, or with all batons. */
bool replication_admit_promotion(const struct server *server, struct resp_out *out);

struct replication_progress {
    bool has_role;    /* the one that was last set */
    bool is_complete; /* a replica's data is that of `offset` */
    int64_t offset;
    int64_t link_idle_ms;   /* -1: the link to the primary is not up */
    bool has_stock_primary; /* the link is up, and leads to Redis or Valkey */
    bool
        has_former_data; /* the primary has restarted empty, and has refused to replace this replica's data */
};

struct replication_progress replication_progress(const struct shard *shard);

/* Lets a replica's stream go on after hooks.follow_slots has returned false. */
void replication_note_slots_saved(struct shard *shard);

/* DEBUG CHANGE-REPL-ID: takes a new replication ID, and tells nobody. */
void replication_change_id(struct server *server);

/* Tells eviction how much of the replication backlog counts as used memory. The backlog shares its blocks with the
 * streams of replicas, so they are allocated uncounted. As in Redis, it counts up to its configured size. What it holds
 * beyond that for lagging replicas does not count, because evictions would add to it. */
void replication_count_backlog(struct shard *shard);

struct replication_info {
    unsigned replica_count;
    int acking_count; /* the replicas that count for min-replicas-to-ack */
    bool has_backlog;
    uint64_t merged_round; /* `offset` includes the writes up to this replication_written_round */
    bool is_syncing;       /* a full sync from the primary is being received or loaded */
    bool is_async_loading;
    const char *failover_state;
    const char *id;          /* master_replid; borrowed */
    const char *previous_id; /* master_replid2; borrowed */
    int64_t previous_id_end; /* second_repl_offset */
    int64_t offset;
    int64_t first_byte;    /* of the backlog, counted from 1; 0 without one */
    int64_t backlog_bytes; /* includes lagging_bytes */
    int64_t lagging_bytes; /* kept beyond repl-backlog-size for replicas that are behind */
    int64_t unsent_bytes;  /* of shard streams whose sockets are full; not part of backlog_bytes */
};

struct replication_info replication_info(const struct server *server);

/* Appends INFO's lines min_slaves_good_slaves, slaveN and repl_linkN. */
void replication_describe(const struct server *server, struct buf *text);

/* On a replica, appends INFO's lines from master_host to replica_announced. */
void replication_describe_link(const struct server *server, struct buf *text);
