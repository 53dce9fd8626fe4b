/* migrate_internal.h: the state of MIGRATE commands.
 *
 * In Redis, MIGRATE blocks the server until the target has answered. Here the keys are sent *before* the command runs,
 * while it waits in its connection's input. A *job* is that transfer. Its steps are:
 *
 *   client's shard   postpones the command and sends a job to shard 0                         cmd_migrate.c
 *   shard 0          pauses writes to the keys                                                migrate_queue.c
 *   owners           serialize the values                                                     migrate_dump.c
 *   shard 0          waits for min-replicas-to-ack replicas (repl_ack_wait.h)                  migrate_queue.c
 *   shard 0          sends them and returns the job                                           migrate_queue.c
 *   client's shard   routes the command, whose handler deletes the accepted keys and replies  cmd_migrate.c
 *   shard 0          ends the pause and frees the job                                         migrate_queue.c
 *
 *   I1  `transfer` belongs to the current step, and messages order the steps. The exception is a key's is_modified,
 *       which belongs to the shard that holds the key. */
#pragma once

#include "cluster/migration/key_transfer.h"
#include "shards/cluster/migration/key_pause.h"
#include "shards/cluster/migration/migration.h"
#include "shards/cluster/rpc/peer_pool.h"
#include "shards/replication/primary/repl_ack_wait.h"
#include "shards/runtime/server.h"

enum migrate_step {
    MIGRATE_QUEUED,     /* waits for older jobs that share a key with it */
    MIGRATE_PAUSING,    /* the shards are pausing writes to the keys */
    MIGRATE_CONFIRMING, /* waits for the values to be serialized, and then for the replicas */
    MIGRATE_CONNECTING, /* connects to the target */
    MIGRATE_SENDING,    /* exchanges commands and replies with the target */
    MIGRATE_DELETING,   /* the client's shard runs the command, which deletes the keys */
    MIGRATE_RESUMING,   /* the shards are ending the pause */
};

struct migrate_job {
    struct message message;
    struct key_transfer transfer; /* I1 */
    uint64_t transfer_ticks;      /* I1; the transfer's duration, without the wait for older jobs */

    /* Constant. */
    int argc;
    struct bytes *argv;
    uint32_t user; /* conn_user_get_id */
    unsigned home; /* the client's shard */
    int db;
    /* The jobs of one EXEC run in turn before it is routed. The first stands for all of them on the client's shard. */
    struct migrate_job *first, *previous, *next;
    const struct bytes *queued_argv; /* identifies the command in that EXEC; else NULL */

    /* These fields belong to the client's shard. */
    struct link home_link;
    struct conn *conn; /* NULL: the command has ended, or the client is gone */
    bool is_sent;      /* shard 0 has returned the job */
    bool is_routed;    /* the command has left the connection's input */

    /* These fields belong to shard 0. */
    struct link link;
    enum migrate_step step;
    struct key_pause pause;
    unsigned pending_dumps; /* shards that are still serializing values */
    struct repl_ack_wait ack_wait;
    int64_t polled_ms; /* when `ack_wait` was last advanced */
    struct peer_pool_conn *socket;
    bool is_broken, has_new_input; /* the state of `socket` */
    int64_t progress_ms;           /* when the transfer last made progress, for its timeout */
    uint64_t begun_ticks;
};

/* All jobs of the server, and their connections to the targets. It belongs to shard 0. */
struct migrate_queue {
    struct link jobs;      /* oldest first */
    int64_t held_since_ns; /* when jobs began to wait for slots_hold_keys; 0: they do not */
    int64_t free_until_ns; /* before this time, they ignore it */
    struct peer_pool pool;
    struct outbound_set sockets;
    struct resolver resolver; /* also for the sources of slot migrations */
};

/* ---- cmd_migrate.c: the client's shard ---- */

/* The handler of job->message after the exchange with the target. */
void cmd_migrate__on_sent(struct shard *shard, struct message *message);

/* Sends the jobs whose command has ended back to shard 0. */
void cmd_migrate__run(struct shard *shard);

/* ---- shard 0 ---- */

struct migrate_queue *migrate_queue__new(struct shard *shard);
void migrate_queue__free(struct migrate_queue *queue);
void migrate_queue__run(struct shard *shard);

/* Handlers of job->message: a new job, and one whose command has ended. */
void migrate_queue__add(struct shard *shard, struct message *message);
void migrate_queue__end(struct shard *shard, struct message *message);

/* Asks the owners to serialize the keys in the state TRANSFER_KEY_WANTED. They are done when pending_dumps is 0. */
void migrate_dump__start(struct shard *shard, struct migrate_job *job);
