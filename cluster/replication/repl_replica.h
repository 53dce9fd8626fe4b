/* repl_replica.h: the primary's state machine for one replica.
 *
 *   WAITING -> SAVING -> SENDING -> ONLINE     full sync
 *   WAITING ----------------------> ONLINE     partial resync
 *
 * Functions append what the replica must receive to `out`. Times are milliseconds of a monotonic clock. Owner: the
 * backlog's. Source: the PSYNC2 exchange of Redis 7.0.15. */
#pragma once

#include "cluster/replication/repl_backlog.h"
#include "cluster/replication/repl_descriptor.h"

enum repl_state {
    REPL_STATE_WAITING, /* for a snapshot to start */
    REPL_STATE_SAVING,  /* the replica's snapshot is being written */
    REPL_STATE_SENDING,
    REPL_STATE_ONLINE,
    REPL_STATE_CLOSING, /* receives nothing more: it was refused, or wanted only the snapshot */
};

/* What a replica has acknowledged. An offset is -1 if there is none. */
struct repl_ack {
    int64_t applied;
    int64_t fsynced;
    bool
        asks_to_join; /* it is a Basalt replica that has min-replicas-to-ack, but is no member of its group */
    bool is_relaying; /* it is a Basalt replica that passes the stream on to a stock replica or tool */
};

struct repl_replica {
    struct repl_peer peer;
    enum repl_state state;
    bool is_psync;         /* false: SYNC, whose clients never acknowledge */
    bool is_tool;          /* such as redis-cli or RedisShake: not a server */
    bool is_level_assumed; /* it may be newer than peer.level (repl_version.h) */
    bool may_raise_level;  /* a full sync may check that */
    bool is_awaiting_ack;  /* the stream is held back until the owner has seen an ACK and clears this */
    bool awaits_blocks;    /* the link is idle while the shard streams carry the snapshot */
    bool has_file_failed;  /* the replica's snapshot could not be written to disk */
    int64_t attached_ms;
    int64_t offset;         /* of the next stream byte to send; from SAVING on */
    struct buf descriptors; /* private: those that have not been sent */
    struct repl_ack ack;
    int64_t alive_ms;     /* last input, or progress of the transfer */
    int64_t keepalive_ms; /* last newline sent */
    /* See "pacing". */
    int64_t owed_bytes;             /* unsent through no fault of the replica */
    int64_t sent_offset;            /* the stream up to here has been handed to the socket */
    int64_t credit_ms;              /* as of blocked_ms */
    int64_t blocked_ms;             /* since when its socket is full; -1: it is not */
    bool was_blocked;               /* during the piece that is being sent */
    bool is_current;                /* it has caught up, and its socket has not been full since */
    int64_t missed_end;             /* where its shard streams begin, or 0; the owner sets it */
    uint64_t resent_bytes;          /* of the pieces that began before missed_end */
    int64_t senders_due_ms;         /* when the credit of its shard streams ends; 0: they are not behind */
    uint64_t senders_drained_bytes; /* in total */
    uint64_t senders_allowed_bytes; /* unsent, before writes wait */
};

void repl_replica_init(struct repl_replica *replica, const struct repl_peer *peer, bool is_psync,
                       int64_t now_ms);

void repl_replica_deinit(struct repl_replica *replica);

/* Tries a partial resync for a replica that has named our replication ID, `id`. `first_byte` is PSYNC's argument, which
 * counts from 1. Returns false, without a change, if a full sync is needed. */
bool repl_replica_continue(struct repl_replica *replica, const struct repl_backlog *backlog, const char *id,
                           int64_t first_byte, struct buf *out);

/* Notes that the replica's snapshot shows the data as of the current end of the backlog. */
void repl_replica_begin_snapshot(struct repl_replica *replica, struct repl_backlog *backlog);

/* Before the transfer: its snapshot's file has failed, so it waits for another snapshot. */
void repl_replica_fail_file(struct repl_replica *replica);

/* Bracket the bytes of the RDB file, which the caller sends. */
void repl_replica_begin_transfer(struct repl_replica *replica, const char *id, uint64_t rdb_bytes,
                                 int64_t now_ms, struct buf *out);
void repl_replica_end_transfer(struct repl_replica *replica);

/* Like repl_replica_begin_transfer, for a file of unknown length. `mark` is a string of 40 random characters, or
 * empty if the file's blocks travel on the shard streams. */
void repl_replica_begin_streamed(struct repl_replica *replica, const char *id, const char *mark,
                                 int64_t now_ms, struct buf *out);
void repl_replica_end_eof_transfer(struct repl_replica *replica, const char *mark, struct buf *out);

/* Ends such a transfer without a mark. The blocks fill `bytes` from `offset` on; `rest` surrounds them. */
void repl_replica_end_block_transfer(struct repl_replica *replica, uint64_t offset, uint64_t bytes,
                                     struct bytes rest, struct buf *out);

/* Refuses the sync before the transfer, in a way that makes a stock replica keep its data and retry. */
void repl_replica_refuse(struct repl_replica *replica, const char *reason, struct buf *out);

/* The replica has shard streams, and gets this descriptor instead of the round that starts at offset `start`. */
void repl_replica_add_descriptor(struct repl_replica *replica, int64_t start,
                                 const struct repl_descriptor *descriptor);

/* Produces the next piece of the stream, not beyond offset `end`; or a keepalive before the transfer, or nothing. */
void repl_replica_poll(struct repl_replica *replica, struct repl_backlog *backlog, int64_t end,
                       int64_t now_ms, struct buf *out);

/* True once it gets the stream. */
bool repl_replica_is_streaming(const struct repl_replica *replica);

/* True if the backlog must keep the bytes from replica->offset on. */
bool repl_replica_needs_stream(const struct repl_replica *replica);

/* False if its unsent stream has a command above its level. */
bool repl_replica_can_follow(const struct repl_replica *replica, const struct repl_backlog *backlog);

/* NULL, or the reason why the link must be closed. Call before repl_replica_poll. */
const char *repl_replica_find_fault(const struct repl_replica *replica, const struct repl_backlog *backlog,
                                    int64_t now_ms, int64_t timeout_ms);

/* ---- pacing ----
 *
 * The shards can write faster than a replica reads, and one round can exceed its output limit. Such bytes are owed to a
 * replica that keeps up: they do not count against its limit, and beyond REPL_OWED_BYTES the next round waits.
 *
 * Only the time for which its socket is full counts against a replica. It has a credit of up to REPL_CREDIT_MS, and
 * earns a millisecond for every REPL_BYTES_PER_MS that it takes. One without credit is owed nothing. */

enum {
    REPL_PIECE_BYTES = 4 << 20, /* at most */
    REPL_CREDIT_MS = 250,
    REPL_BYTES_PER_MS = 40 << 10,
    REPL_OWED_BYTES = 32 << 20,
    REPL_OWED_BYTES_MAX = 256 << 20, /* beside the latest round */
};

/* A round has added `bytes` to the backlog. */
void repl_replica_note_round(struct repl_replica *replica, int64_t bytes, int64_t now_ms);

/* Says whether its socket is full. */
void repl_replica_note_blocked(struct repl_replica *replica, bool is_blocked, int64_t now_ms);

/* True if replies should wait until their writes are in its socket. That never waits for the replica itself: the socket
 * has room, and the replica is not making up a large lag. */
bool repl_replica_is_current(const struct repl_replica *replica, const struct repl_backlog *backlog);

/* The last output of repl_replica_poll has been handed to the socket. */
void repl_replica_note_sent(struct repl_replica *replica, const struct repl_backlog *backlog);

/* For a replica with shard streams: `unsent_bytes` wait for room in their sockets, and `drained_bytes` have waited and
 * been sent so far, with resent_bytes included. Beyond REPL_OWED_BYTES they use up a credit of their own. Returns true
 * while that lasts: writes must wait, except that they go at half the replica's rate while it makes up an earlier lag.
 * Delaying the next round would make it large, and the replica reads nothing while it applies one. */
bool repl_replica_note_senders(struct repl_replica *replica, uint64_t unsent_bytes, uint64_t drained_bytes,
                               int64_t now_ms);

/* The unsent bytes that count against its output limit. Requires repl_replica_needs_stream. */
int64_t repl_replica_lag_bytes(struct repl_replica *replica, const struct repl_backlog *backlog,
                               int64_t now_ms);

/* The time until which the next round waits for this replica, unless a piece is sent earlier; 0: it does not wait. */
int64_t repl_replica_next_round_ms(const struct repl_replica *replica);
