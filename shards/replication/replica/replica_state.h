/* replica_state.h: the state of the replica's side of replication, and the events that it
 * reports. */
#pragma once

#include "cluster/acceptor/acceptor_record.h"
#include "cluster/replication/repl_compressed.h"
#include "cluster/replication/repl_stream.h"
#include "shards/replication/replica/replica_log.h"
#include "shards/replication/replica/replica_route.h"
#include "shards/replication/replica/replica_unapplied.h"
#include "shards/runtime/peer.h"
#include "shards/runtime/server.h"

/* A connection that must close first receives what is on its way. A primary that has died has closed it, and a live one
 * closes its streams when the link closes. One that hangs or is cut off has nothing on its way for long. */
enum { REPLICA_DRAIN_QUIET_MS = 20, REPLICA_DRAIN_MS_MAX = 1000 };

/* What the link reports to the role. A replica may have replicas of its own, and a FAILOVER may be waiting for the
 * link; this layer knows neither. All calls but on_records are made on shard 0. */
struct replica_events {
    /* The link has failed, for this reason. */
    void (*on_link_error)(struct shard *shard, const char *reason);
    /* The primary has accepted PSYNC. */
    void (*on_psync_accepted)(struct shard *shard, bool is_full_sync);
    /* The data now belongs to another replication ID, or is about to. */
    void (*on_history_changed)(struct shard *shard, const char *reason);
    /* The data matches no offset any more. The history is inactive when the call returns. */
    void (*on_history_lost)(struct shard *shard, const char *reason);
    /* The stream has this announcement of a term and membership. No offset beyond it has been applied yet. */
    void (*on_announcement)(struct shard *shard, struct bytes text);
    /* The shard is applying these records, which count as part of this server's round `number`. */
    void (*on_records)(struct shard *shard, uint64_t number, struct buf_span records);
    /* One of the primary's rounds has been applied, and enters the backlog at offset `start`. */
    void (*on_round)(struct shard *shard, uint64_t number, int64_t start,
                     const struct repl_descriptor *descriptor);
};

/* shard->as_replica. It belongs to the holder of the shard's baton. */
struct replica_shard {
    const struct replica_events *events;
    struct replica_load_part *load_part; /* waits for replica_load_run_part; may be NULL */
    struct link streams;                 /* struct replica_stream */
    unsigned stopping_streams;           /* how many of `streams` are stopping */
    struct replica_router router;
    struct replica_task *task; /* this shard's share of the rounds being applied, while it has to act */
    struct replica_rounds *coordinated; /* the rounds that this shard coordinates, or NULL */
    /* replica_log.c: the input frame being built, and the shard's last round frame. */
    struct buf input_frame, round_frame;
};

/* An offset that is to be reported as fsynced. */
struct replica_fsync {
    int64_t offset;
    uint64_t epoch; /* the AOF marker that covers it; 0: unused */
};

/* replica_state.c has the transitions of the following states, and asserts them. */

enum replica_link_state {
    REPLICA_LINK_DOWN,
    REPLICA_LINK_HANDSHAKE,
    REPLICA_LINK_SYNC, /* receiving or loading an RDB file */
    REPLICA_LINK_UP,
    REPLICA_LINK_CLOSING,   /* the socket is closed; routed commands or a load have not finished */
    REPLICA_LINK_PROMOTING, /* no socket: a promotion applies the unapplied writes */
};

/* Whether the link may follow the primary in replica->host. */
enum replica_target {
    REPLICA_TARGET_CURRENT,
    REPLICA_TARGET_CHANGED, /* the role has named a primary, or none, so the link must close first */
    REPLICA_TARGET_STOPPED, /* by propagation-error-behavior stop: only REPLICAOF reconnects */
};

/* What has happened to the data since the last full sync or promotion. */
enum replica_data {
    REPLICA_DATA_INTACT,
    REPLICA_DATA_DIVERGED, /* a command has failed, or may have been damaged */
    REPLICA_DATA_FLUSHED,  /* it was freed for the full sync that is being loaded */
    REPLICA_DATA_LOST,     /* it was freed, and a command or a full sync has failed */
};

/* Whether more can arrive on this link. */
enum replica_input {
    REPLICA_INPUT_OPEN,
    REPLICA_INPUT_DRAINING, /* the link must close, and first receives what is on its way */
    REPLICA_INPUT_ENDED,
};

/* Why this link can apply nothing more. */
enum replica_fault {
    REPLICA_FAULT_NONE,
    REPLICA_FAULT_SYNC,             /* the full sync has failed, for a reason that may well persist */
    REPLICA_FAULT_COMMAND,          /* an unsupported command was reached */
    REPLICA_FAULT_INCOMPLETE_ROUND, /* a shard stream has ended before it had its part of a round */
    REPLICA_FAULT_MALFORMED_ROUND,  /* the records of a round are invalid, so no later ones are used */
};

/* How much of the stream may wait while a full sync is loaded. */
enum replica_buffer {
    REPLICA_BUFFER_SMALL,
    REPLICA_BUFFER_FILLED, /* the small buffer has been full on this link */
    REPLICA_BUFFER_LARGE,  /* such a link has ended soon afterwards, too far behind to resume */
};

/* server->repl.replica: the link to this server's primary. It belongs to the holder of shard 0's baton. Times are those
 * of repl_now_ms. */
struct replica {
    /* The role sets these three, and then the target REPLICA_TARGET_CHANGED. */
    char host[RESOLVER_HOST_SIZE]; /* of the wanted primary or FAILOVER target; empty: none */
    int port;
    struct acceptor_address source; /* the member to fetch from instead; port 0: none */

    /* Only the functions below change these. */
    enum replica_link_state state;
    enum replica_target target;
    enum replica_data data;
    enum replica_input input;
    enum replica_fault fault;
    enum replica_buffer buffer;

    struct outbound_set sockets;
    struct outbound *socket; /* NULL unless the state is HANDSHAKE, SYNC or UP */
    struct resolver resolver;
    struct peer primary; /* as this link has reached it */
    struct repl_handshake handshake;
    struct repl_compressed compressed; /* the input before `stream` */
    struct repl_stream stream;
    char sync_id[REPL_ID_CHARS + 1]; /* of the last full sync */
    unsigned
        repeated_syncs; /* consecutive full syncs with that ID, none of which has led to a lasting link */
    unsigned failures;  /* consecutive links that ended with a fault that may repeat */
    char error[REPL_ERROR_SIZE]; /* why the link is down; may be empty */
    int64_t connect_at_ms, last_input_ms, last_ack_ms;
    bool has_synced_keys; /* it has synced with its primary in this process, and is not known to be empty */
    bool has_former_data; /* `host` has answered REPL_MAKES_WAY_ERROR, and no link has been up since */
    int64_t draining_since_ms; /* of REPLICA_INPUT_DRAINING */
    unsigned quiet_polls;      /* while draining: the iterations since the last input */
    int64_t down_since_ms;     /* 0: it has never been up */
    int64_t state_since_ms;    /* of state SYNC or UP */
    int64_t sync_ms;           /* duration of the last full sync, or attempt at one */
    int64_t acked_offset, fsynced_offset;
    int64_t loaded_offset; /* of this link's full sync, which the AOF rewrite after it fsyncs; -1: none */
    struct replica_fsync oldest_fsync, newest_fsync; /* the second is unused while the first is */
    struct replica_load *load;                       /* the full sync in progress, or NULL */
    size_t buffered_peak_bytes;                      /* of replica_link_buffered_bytes */
    uint64_t old_data_bytes;                         /* used memory when the full sync began */

    /* Shard streams. */
    struct replica_streams *streams; /* of this link, or NULL */
    struct replica_rounds *rounds;   /* whose descriptors have been read, until they are applied; or NULL */
    unsigned last_coordinator;
    int64_t rounds_bytes_max; /* of the rounds that are applied together, unless there is only one */
    bool has_stream_start;    /* whatever the streams hold follows the offset, or `merged_end` */
    int64_t merged_end;       /* of the last rounds that were merged into `stream` */
    struct replica_unapplied unapplied; /* what the last link had received beyond the offset */
    struct replica_log log;

    /* The primary as a client without a socket. */
    struct conn *conn;
    struct conn_host conn_host;
    bool is_saving_slots; /* the next command is a slot record, which waits for nodes.conf */
};

/* Each of these asserts that the transition is allowed. */
void replica_set_state(struct replica *replica, enum replica_link_state state);
void replica_set_target(struct replica *replica, enum replica_target target);
void replica_set_data(struct replica *replica, enum replica_data data);
void replica_set_input(struct replica *replica, enum replica_input input);
void replica_set_fault(struct replica *replica, enum replica_fault fault);

/* Where the link leads. */
static inline const char *replica_peer_host(const struct replica *replica) {
    return replica->source.port != 0 ? replica->source.host : replica->host;
}

static inline int replica_peer_port(const struct replica *replica) {
    return replica->source.port != 0 ? replica->source.port : replica->port;
}

static inline bool replica_has_diverged(const struct replica *replica) {
    return replica->data == REPLICA_DATA_DIVERGED || replica->data == REPLICA_DATA_LOST;
}

static inline bool replica_is_emptied(const struct replica *replica) {
    return replica->data == REPLICA_DATA_FLUSHED || replica->data == REPLICA_DATA_LOST;
}
