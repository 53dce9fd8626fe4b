/* replica_internal.h: the state of the replica role (ADR 51). All of it belongs to the holder of shard 0's baton.
 *
 * Commands only record the wanted role. replica_role__run, on shard 0's own thread, then moves towards it. */
#pragma once

#include "cluster/replication/repl_stream.h"
#include "net/outbound.h"
#include "shards/replication/repl_internal.h"
#include "shards/request/drain.h"
#include "shards/runtime/resolver.h"

enum replica_link_state {
    REPLICA_LINK_DOWN,
    REPLICA_LINK_HANDSHAKE,
    REPLICA_LINK_SYNC, /* receiving or loading an RDB file */
    REPLICA_LINK_UP,
    REPLICA_LINK_CLOSING, /* the socket is closed; routed commands or a load have not finished */
    REPLICA_LINK_TAIL,    /* no socket: a promotion applies `tail` */
};

enum replica_failover { REPLICA_FAILOVER_NONE, REPLICA_FAILOVER_WAITING, REPLICA_FAILOVER_IN_PROGRESS };

/* server->replica. Times are those of repl_now_ms. */
struct replica {
    /* The role. */
    char host[RESOLVER_HOST_SIZE]; /* of the wanted primary or FAILOVER target; empty: none */
    int port;
    bool is_changing;       /* a promotion or demotion waits for the shards */
    struct drain drain;     /* before the demotion of a failover */
    bool is_holding_writes; /* until the wanted role is reached */
    bool is_paused;         /* see replication_set_role */
    struct link callers;    /* struct deferred: REPLICAOF commands to answer then */
    struct link parked;     /* struct repl_session: replicas to attach then */
    enum replica_failover failover;
    int64_t failover_deadline_ms; /* 0: none */
    int64_t failover_offset;      /* that the target must reach before the demotion; -1: not known yet */
    bool is_failover_forced;

    /* The link. */
    enum replica_link_state state;
    struct outbound_set sockets;
    struct outbound *socket; /* NULL in states DOWN and CLOSING */
    struct resolver resolver;
    char ip[INET6_ADDRSTRLEN]; /* of the primary on this link */
    struct repl_handshake handshake;
    struct repl_stream stream;
    bool is_obsolete; /* the wanted primary has changed */
    bool is_input_ended;
    bool is_stopped;             /* propagation-error-behavior stop: only REPLICAOF reconnects */
    bool has_diverged;           /* from a failed command until a full sync or a promotion */
    bool is_emptied;             /* the data was freed for a full sync; until one succeeds, or a promotion */
    bool has_failed_sync;        /* on this link, for a reason that may well persist */
    unsigned failures;           /* consecutive links that ended so, or with a failed command (ADR 143) */
    char error[REPL_ERROR_SIZE]; /* why the link is down; may be empty */
    int64_t connect_at_ms, last_input_ms, last_ack_ms;
    int64_t down_since_ms;  /* 0: it has never been up */
    int64_t state_since_ms; /* of state SYNC or UP */
    int64_t sync_ms;        /* duration of the last full sync, or attempt at one */
    int64_t acked_offset, fsynced_offset, fsyncing_offset;
    int64_t loaded_offset;     /* of this link's full sync, which the AOF rewrite after it fsyncs; -1: none */
    uint64_t fsyncing_epoch;   /* the AOF marker that covers fsyncing_offset; 0: none */
    struct replica_load *load; /* the full sync in progress, or NULL */
    size_t buffered_peak_bytes; /* of replica_link__buffered_bytes */
    uint64_t old_data_bytes;    /* used memory when the full sync began */
    bool has_filled_buffer;     /* on this link */
    bool needs_large_buffer;    /* the last link ended soon after that, too far behind to resume */

    /* Shard streams (ADR 149). */
    struct replica_streams *streams; /* of this link, or NULL */
    struct replica_rounds *rounds;   /* whose references have been read, until they are applied; or NULL */
    unsigned last_coordinator;
    int64_t rounds_bytes_max; /* of the rounds that are applied together, unless there is only one */
    bool has_lost_round;      /* one cannot be applied, so the link must close */
    bool has_stream_start;    /* whatever the streams hold follows the offset, or `merged_end` */
    int64_t merged_end;       /* of the last rounds that were merged into `stream` */
    /* Writes that the last link's streams had received beyond the offset, as a standard stream. A primary may have
     * acknowledged them, but they are no prefix of its order, so only a promotion applies them. */
    struct buf tail;
    size_t tail_start;   /* the bytes before it have been removed */
    int64_t tail_offset; /* the stream up to here has been subtracted from it */
    bool has_own_id;     /* a promotion has begun, and no link has been opened since */

    /* The primary as a client without a socket. */
    struct conn *conn;
    struct conn_host conn_host;
    bool is_halted; /* an unsupported command was reached */
};

/* ---- replica_role.c ---- */

/* Records the wanted primary, also in the configuration. An empty host means none. */
void replica_role__set(struct shard *shard, const char *host, int port);

/* Holds writes and starts a FAILOVER to replica->host, or to any replica if that is empty. */
void replica_role__begin_failover(struct shard *shard);

/* Ends the FAILOVER, if any: as a replica if `failure` is NULL, and otherwise as a primary. */
void replica_role__end_failover(struct shard *shard, const char *failure);

/* True if a new replica can be attached now. Otherwise takes the session, and parks or refuses it. */
bool replica_role__admit(struct shard *shard, struct repl_session *session);

/* True if this server is a replica that has stopped applying, so that `follower` would take stale data for current. */
bool replica_role__starves(const struct server *server, const struct repl_replica *follower);

/* Makes the current replication ID the previous one, and disconnects the replicas so that they learn the next. */
void replica_role__retire_id(struct shard *shard);

/* Declares that the data is that of this point in a stream, and starts an empty backlog there. */
void replica_role__adopt_history(struct server *server, const char *id, int64_t offset, int db);

/* For a former replica that starts as a primary, with a tail. Runs the event loop until the promotion is complete. */
void replica_role__promote_restored(struct shard *shard);

void replica_role__run(struct shard *shard);

/* ---- replica_link.c ---- */

void replica_link__init(struct shard *shard);
void replica_link__deinit(struct replica *replica);

/* Advances the link, and opens one if there is none and `may_connect`. */
void replica_link__run(struct shard *shard, bool may_connect);

/* A view of what is left of replica->tail. */
struct bytes replica_link__tail(const struct replica *replica);

/* Starts applying replica->tail. The link is DOWN again when that has ended. */
void replica_link__apply_tail(struct shard *shard);

/* Bytes of the stream that wait for a full sync to be loaded. */
size_t replica_link__buffered_bytes(const struct replica *replica);

/* True if the link is down because of a failure, and naming the same primary again should retry at once. */
bool replica_link__has_failed(const struct replica *replica);

/* Records and logs why the link is down. */
void replica_link__report(struct shard *shard, const char *reason);

/* ---- replica_apply.c ---- */

/* Create and free replica->conn. The second requires replica_apply__is_idle. */
void replica_apply__begin(struct shard *shard);
void replica_apply__end(struct shard *shard);

/* True if a primary may send this command, which may be NULL. Any thread. */
bool replica_apply__is_supported(const struct command *command, int argc);

bool replica_apply__can_evict(const struct config *config);

/* Logs the failure of a command and returns true if the replica continues after it. Any shard. */
bool replica_apply__may_skip(struct shard *shard, const char *failure);

/* Routes the commands that the link has received. */
void replica_apply__run(struct shard *shard);

/* Advances the offset over the commands that have been answered. */
void replica_apply__collect(struct shard *shard);

/* True if replica_apply__run would make progress. */
bool replica_apply__can_route(struct shard *shard);

/* True if the data is exactly that of the backlog's end. */
bool replica_apply__is_idle(const struct replica *replica);

/* ---- replica_load.c ---- */

enum replica_load_result { REPLICA_LOAD_PENDING, REPLICA_LOAD_DONE, REPLICA_LOAD_FAILED };

/* Sets replica->load, for the file that replica->handshake announces. */
void replica_load__begin(struct shard *shard);

/* Copies the next piece of the file. The caller stops while the load is full. */
void replica_load__append(struct replica_load *load, struct bytes data);
bool replica_load__is_full(const struct replica_load *load);

/* Advances the load, or cancels it if the link is closing and the file is incomplete or no longer wanted. Unless it is
 * pending, replica->load is NULL afterwards. */
enum replica_load_result replica_load__run(struct shard *shard);

/* Lets saves and the AOF continue after a load or a promotion, except while replica->is_emptied. */
void replica_load__resume_persistence(struct shard *shard);

/* True while the shards are decoding the file. */
bool replica_load__is_loading(const struct replica_load *load);

/* True while the file lacks blocks that the shard streams carry. */
bool replica_load__awaits_blocks(const struct replica_load *load);
