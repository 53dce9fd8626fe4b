/* repl_internal.h: the state and functions that the files of this folder share.
 *
 * No structure here is accessed by two shards: each belongs to the holder of one baton, or travels in a message.
 * Message handlers may run on a visitor's thread, so they record what happened and leave I/O to replication_run. */
#pragma once

#include "cluster/replication/repl_log.h"
#include "cluster/replication/repl_version.h"
#include "core/base/dynarray.h"
#include "core/base/time_units.h"
#include "shards/replication/repl_feed.h"
#include "shards/replication/replica_route.h"
#include "shards/replication/replication.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/server.h"

struct repl_ack_array DYNARRAY(struct repl_ack);

/* Per shard. */
struct replication {
    struct repl_log log;
    uint64_t sealed_round;               /* the last marker seen */
    uint64_t taken_round;                /* the last one whose segment has gone to shard 0 */
    uint64_t written_round;              /* no command that ran here has effects in a later round */
    bool is_reported;                    /* shard 0 knows that the log has records */
    bool is_full;                        /* the log is so long that writes are paused */
    struct link links;                   /* struct repl_link, after SYNC or PSYNC */
    bool is_subscribed;                  /* to acknowledgements, for WAIT */
    struct repl_ack_array acks;          /* one per online replica, while subscribed */
    struct replica_load_part *load_part; /* waits for replication_load; may be NULL */
    struct repl_commit *commit;

    /* Shard streams, as a primary. */
    struct link feeds;
    struct link blocks;              /* writes of the snapshot that wait for room in the feeds */
    uint64_t block_offset;           /* of the write that must be next, to continue its block; 0: any */
    const struct snapshot *snapshot; /* that they belong to */
    bool has_unsent;                 /* a feed waits for room in its socket */

    /* Shard streams, as a replica. */
    struct link streams;       /* struct replica_stream */
    unsigned stopping_streams; /* how many of `streams` are stopping */
    struct replica_router router;
    struct replica_task *task; /* this shard's share of the rounds being applied, while it has to act */
    struct replica_rounds *coordinated; /* or NULL */
};

/* A replica on the shard of its connection: shard_conn.repl_link. */
struct repl_link {
    struct link link;
    struct conn *conn;
    struct repl_peer peer;
    struct repl_feeds *feeds; /* until PSYNC; may be NULL */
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
    struct repl_feeds *feeds; /* NULL: it gets the standard stream */
    unsigned home;            /* the shard of its connection */
    uint64_t conn_id;
    char wanted_id[RUN_ID_CHARS +
                   2]; /* PSYNC's arguments; a longer ID is truncated and still differs from ours */
    int64_t wanted_byte;
    bool is_failover;
    struct buf out;  /* not yet sent to `home` */
    bool is_sending; /* see struct repl_link */
    bool
        is_dropped; /* no longer listed; freed when its read completes and its feeds have returned their loan */
    bool has_lent; /* the session's feeds may read replica.gap or the file of `sync` (repl_prelude.h) */
    int64_t soft_limit_since_ms;

    struct repl_sync *sync; /* the full sync that it takes part in, or NULL */
    uint64_t file_offset;
    bool is_reading; /* the background thread owns the next three */
    struct background_io read;
    struct buf read_data;
    enum err read_result;
};

/* Per server; shard 0. */
struct repl_primary {
    bool is_active;    /* there is a backlog, and it describes the data */
    bool is_following; /* the backlog is fed by this server's own primary, and the logs are off */
    bool is_sync_due;  /* a full sync waits for that primary's commands in flight */
    char previous_id[RUN_ID_CHARS + 1];
    int64_t previous_id_end; /* the last PSYNC offset for which that ID is valid; -1: none */
    bool is_stopped;
    struct repl_backlog backlog;
    struct link sessions;
    unsigned feed_count; /* sets of feeds that have been started and not closed */
    struct replication_counters counters;
    int64_t last_replica_ms, last_ping_ms;

    bool has_tap;       /* repl_tap.h */
    int64_t tap_offset; /* of its next stream byte; INT64_MAX before its snapshot point */

    /* Rounds are numbered from 1. */
    struct link rounds; /* started and not yet merged, oldest first */
    uint64_t started_round, merged_round;
    uint64_t first_round;  /* the one that turned the logs on */
    uint64_t wanted_round; /* a shard has records for it */
    uint64_t urgent_round; /* a client waits for it */
    uint64_t drain_round;  /* holds the last writes before the pause; 0: not draining */
    int64_t next_round_ns;

    struct repl_sync *sync;                  /* whose snapshot is running, or NULL */
    unsigned sync_count;                     /* including those that are being sent or closed */
    int64_t sync_after_ms[REPL_LEVEL_COUNT]; /* back-off after a failed full sync */
    bool prefers_file[REPL_LEVEL_COUNT];     /* a streamed sync has failed, so the next one uses a file */
    struct repl_versions versions;
    struct repl_witness *witness;

    /* Shutting down. */
    struct repl_round *final_round; /* marks the final save; constant while the shards read it */
    int64_t final_offset;           /* of that round, or INT64_MAX */
    bool may_save_state;            /* the backlog and the logs describe the AOF */

    struct shard_set subscribers; /* shards with clients in WAIT */
    bool has_news;                /* `subscribers` need an update */
    bool is_pacing;               /* writes wait for a replica's feeds */
    struct repl_goals *goals;     /* repl_commit.c */
    int64_t getack_end;           /* offset after the last GETACK */
};

/* Iterates over the sessions; the body may drop the current one. */
#define REPL_EACH_SESSION(session, primary)                                                                  \
    LINK_FOR_EACH_SAFE (struct repl_session, session, &(primary)->sessions, link)

/* Makes the shard's own thread call replication_run soon. */
static inline void repl_wake(struct shard *shard) {
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* Like repl_wake, for shard `to`. */
void replication__wake(struct shard *shard, unsigned to);

/* Monotonic. */
static inline int64_t repl_now_ms(const struct shard *shard) {
    return io_fresh_ns(shard->io) / NS_PER_MS;
}

/* ---- repl_round.c: shard 0, unless noted ---- */

/* Broadcasts a marker, after which the logs are on if the primary is active and not following. */
void repl_round__start(struct shard *shard);
void repl_round__start_then(struct shard *shard, void (*on_merged)(struct shard *shard));

/* A round whose marker the caller broadcasts at once; each shard passes it to repl_round__seal. */
struct repl_round *repl_round__new(struct shard *shard, void (*on_merged)(struct shard *shard));
void repl_round__seal(struct shard *shard, struct repl_round *round);

/* Before that broadcast: makes the session's feeds, if they wait, start after the round. */
void repl_round__add_feeds(struct shard *shard, struct repl_round *round, struct repl_session *session);

/* On any shard: passes the log's sealed segments to the feeds and to shard 0, as far as they are complete. */
void repl_round__take_sealed(void *shard);

/* When the next round is due, by io_now_ns; or INT64_MAX. */
int64_t repl_round__next_ns(const struct shard *shard);

/* Merges what is left in the logs, after all threads have ended. False if that is not possible. */
bool repl_round__merge_rest(struct server *server);

/* ---- repl_restart.c: shard 0 ---- */

/* The offset beyond which nothing is sent, so that no replica gets ahead of the final RDB file; or INT64_MAX. */
int64_t repl_restart__stream_limit(struct server *server);

/* ---- repl_primary.c: shard 0 ---- */

/* Frees a session that was never listed, or has been dropped. */
void repl_primary__free_session(struct repl_session *session);

/* True if the session reads new rounds from the standard stream. */
bool repl_primary__needs_merge(const struct repl_session *session);

/* The handler of repl_session.message. */
void repl_primary__attach(struct shard *shard, struct message *message);

/* Logs the reason, which may be NULL, closes the connection and takes the session. */
void repl_primary__drop(struct shard *shard, struct repl_session *session, const char *reason);
void repl_primary__drop_all(struct shard *shard, const char *reason);

/* Drops a session whose level may be raised, because the data at `offset` needs more. It returns with the next. */
void repl_primary__raise_level(struct shard *shard, struct repl_session *session, int64_t offset);

/* Turns the logs on, under a new replication ID. */
void repl_primary__activate(struct shard *shard);

/* Drops all replicas, frees the backlog and turns the logs off. */
void repl_primary__deactivate(struct shard *shard, const char *reason);

void repl_primary__run(struct shard *shard);

/* ---- repl_sync.c: shard 0 ---- */

/* True if a snapshot may start now at the marker of a round. */
bool repl_sync__can_start(const struct server *server);

/* Starts a full sync if a replica waits for one and no other snapshot is running. */
void repl_sync__start(struct shard *shard);

/* True while a replica must not apply commands, because a snapshot for its own replicas is about to start. */
bool repl_sync__needs_fixed_offset(const struct repl_primary *primary);

/* Passes a streamed snapshot, if there is one, to its sessions. */
void repl_sync__stream(struct shard *shard);

/* Unless the snapshot is streamed, starts reading the next piece of its file into session->out. */
void repl_sync__read(struct shard *shard, struct repl_session *session);

/* The replica has closed its connection. Delays the next full sync if it may have rejected this one. */
void repl_sync__note_closed(struct shard *shard, const struct repl_session *session);

/* The session's feeds have returned their loan. */
void repl_sync__note_returned(struct shard *shard, struct repl_session *session);

/* Frees a dropped session, as soon as no read or loan refers to it. */
void repl_sync__free_session(struct shard *shard, struct repl_session *session);

/* ---- repl_link.c ---- */

/* On shard 0: takes session->out to the connection, or closes it if the session is dropped. */
void repl_link__send(struct shard *shard, struct repl_session *session);

/* On any shard's own thread: reports the progress of its replica connections. */
void repl_link__run(struct shard *shard);

/* ---- repl_wait.c ---- */

/* On shard 0: requests acknowledgements, and passes them to the shards that wait. */
void repl_wait__publish(struct shard *shard);

/* Appends GETACK to the stream. */
void repl_wait__request_acks(struct repl_primary *primary);

/* Appends GETACK to the stream, unless one follows the last write already or the stream is another server's. */
void repl_wait__need_acks(struct repl_primary *primary);

/* On a client's shard: makes `client` wait for all writes that have been answered so far. */
void repl_wait__begin(struct shard *shard, struct blocked_client *client);

/* The number of replicas that have applied, or fsynced, those writes; -1 while their offset is unknown. */
int64_t repl_wait__count(const struct shard *shard, const struct blocked_client *client, bool needs_fsync);

/* Like repl_wait__count, for all writes so far and without waiting. The caller holds every baton. */
int64_t repl_wait__count_now(const struct server *server, bool needs_fsync);

/* Ends the shard's subscription if no client waits. */
void repl_wait__run(struct shard *shard);
