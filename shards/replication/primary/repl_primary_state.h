/* repl_primary_state.h: the state of the primary's side of replication. A replica that has replicas uses it too.
 *
 * Each structure here belongs to the holder of one baton, or travels in a message. Only the atomics and
 * `unsealed` are shared. */
#pragma once

#include "cluster/replication/repl_log.h"
#include "cluster/replication/repl_replica.h"
#include "core/base/dynarray.h"
#include "shards/request/gate/shared_budget.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/server.h"

struct repl_ack_array DYNARRAY(struct repl_ack);

/* What a marker sets in each shard's struct repl_log. */
struct repl_log_settings {
    bool is_logging;
    enum repl_level oldest_reader;
    bool has_only_basalt_replicas;
};

/* shard->as_primary */
struct repl_primary_shard {
    struct repl_log log;
    struct shared_budget_loan unsealed;
    uint64_t sealed_round;      /* the last marker seen */
    uint64_t taken_round;       /* the last one whose log batch has gone to shard 0 */
    bool is_reported;           /* some shard has asked for the round of the newest records */
    bool is_full;               /* the log is so long that writes are paused */
    struct link links;          /* struct repl_link, after SYNC or PSYNC */
    bool is_subscribed;         /* to acknowledgements, for WAIT */
    struct repl_ack_array acks; /* one per online replica, while subscribed */
    struct repl_commit *commit;
    /* The shard has no writes since its last marker, and its sequencer keeps no messages. Valid while the log is on and
     * the baton is free. */
    atomic_bool may_be_skipped;

    /* Shard streams. */
    struct link senders;
    struct link blocks;              /* writes of the snapshot that wait for room in the senders */
    uint64_t block_offset;           /* of the write that must be next, to continue its block; 0: any */
    const struct snapshot *snapshot; /* that they belong to */
    bool has_unsent;                 /* a sender waits for room in its socket */
    int64_t last_heartbeat_ms;
};

/* A replica on the shard of its connection: shard_conn.repl_link. */
struct repl_link {
    struct link link;
    struct conn *conn;
    struct repl_peer peer;
    struct repl_senders *senders; /* until PSYNC; may be NULL */
    struct repl_ack ack;
    uint64_t reported_input_bytes;
    bool has_new_ack;
    bool is_sending; /* shard 0 waits until its last output has been handed to the socket */
    bool is_blocked; /* as last reported: its socket is full */
    bool must_close;
};

/* A replica on shard 0. */
struct repl_session {
    struct message message; /* brings it there */
    struct link link;
    struct repl_replica replica;
    struct repl_senders *senders; /* NULL: it gets the standard stream */
    unsigned home;                /* the shard of its connection */
    uint64_t conn_id;
    /* PSYNC's arguments. A longer ID is truncated, and still differs from ours. */
    char wanted_id[RUN_ID_CHARS + 2];
    int64_t wanted_byte;
    bool is_failover;
    bool may_count;  /* towards min-replicas-to-ack, as far as elections are concerned; the role sets it */
    struct buf out;  /* not yet sent to `home` */
    bool is_sending; /* see struct repl_link */
    bool is_dropped; /* no longer listed; freed once it is no longer reading */
    int64_t soft_limit_since_ms;

    struct repl_sync *sync; /* the full sync that it takes part in, or NULL */
    uint64_t file_offset;
    bool is_reading; /* the background thread owns the next three */
    struct background_io read;
    struct buf read_data;
    enum err read_result;
};

/* server->repl.primary; shard 0. */
struct repl_primary {
    struct shared_budget unsealed; /* the shards' records since their last markers */
    struct link sessions;
    struct link parked; /* struct repl_session: replicas that are attached when a change of role has ended */
    unsigned sender_count; /* sets of senders that have been started and not closed */
    int64_t last_replica_ms, last_ping_ms;

    struct link exports; /* struct repl_export */

    /* Rounds. The history has the numbers of the last ones that were started and merged. */
    struct link rounds;    /* started and not yet merged, oldest first */
    uint64_t urgent_round; /* a client waits for it */
    uint64_t drain_round;  /* holds the last writes before the pause; 0: not draining */
    int64_t next_round_ns;
    struct repl_round *snapshot_round; /* of the one snapshot that runs; constant while the shards read it */
    struct link in_round, after_round; /* struct repl_offset_waiter: for a running round, and the next */
    struct repl_log_settings settings; /* of the last round that was started */
    unsigned last_part_count;          /* shards that had records in the last merged round */

    struct repl_sync *sync;                  /* whose snapshot is running, or NULL */
    unsigned sync_count;                     /* including those that are being sent or closed */
    int64_t sync_after_ms[REPL_LEVEL_COUNT]; /* back-off after a failed full sync */
    bool prefers_file[REPL_LEVEL_COUNT];     /* a streamed sync has failed, so the next one uses a file */
    bool
        has_8_12_keys; /* such a key has failed the snapshot for an older replica, and none has succeeded since */

    /* Shutting down. */
    int64_t final_offset; /* of the final save, or INT64_MAX */
    bool may_save_state;  /* the backlog and the logs describe the data */

    struct shard_set subscribers; /* shards with clients in WAIT */
    bool has_news;                /* `subscribers` need an update */
    bool is_pacing;               /* writes wait for a replica's senders */
    struct repl_goals *goals;     /* repl_commit.c */
    /* The offset after the last GETACK. A new replica resets it to -1, except during a drain: another GETACK would put
     * this node ahead of a successor that is already fenced. */
    int64_t getack_end;

    /* The last round that a shard has asked shard 0 for. Each other shard accesses it at most once per round. */
    alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t reported_round;
    atomic_uint_fast64_t
        sparse_round; /* the last round that may have skipped shards; set before its markers are sent */
};

/* A round that ends after all writes that the shard has run or answered. It is the first one whose marker has neither
 * reached nor skipped the shard, or a later one. */
static inline uint64_t repl_primary__open_round(const struct shard *shard) {
    uint64_t sparse = atomic_load(&shard->server->repl.primary->sparse_round);
    return MAX_OF(sparse, shard->as_primary->sealed_round) + 1;
}

/* Iterates over the sessions; the body may drop the current one. */
#define REPL_EACH_SESSION(session, primary)                                                                  \
    LINK_FOR_EACH_SAFE (struct repl_session, session, &(primary)->sessions, link)
