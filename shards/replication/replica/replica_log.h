/* replica_log.h: keeps what a replica has received in its AOF, before it is applied.
 *
 * cluster/replication/repl_received.h describes the input frames, and reads them after a crash. All functions require
 * shard->aof, unless noted. Thread: the holder of the shard's baton, between commands. */
#pragma once

#include "cluster/replication/repl_received.h"
#include "core/resp/resp_parse.h"

struct conn_request;
struct replica_stream;
struct shard;

/* A change of any field makes the next link frame replace the earlier ones. All zero: there is nothing to keep. */
struct replica_log_version {
    char id[REPL_RECEIVED_ID_CHARS];
    uint64_t first_number; /* changes with each link */
    uint64_t has_stream_start;
    uint64_t unapplied_size; /* replica_unapplied_version */
};

/* replica->log: the link frames. Fields are private, unless noted. Initially all zero. */
struct replica_log {
    struct repl_received_ends ends; /* of the rounds so far; replica_rounds.c advances it */
    bool is_awaited;      /* no command may be routed until an input frame is stored; anyone may read it */
    bool is_position_due; /* set at each tick */
    bool has_flush;       /* set when a flush has changed the unapplied writes */

    bool is_aof_new;       /* commands or rounds from before the AOF was opened may be unconfirmed */
    uint32_t names_digest; /* repl_names_digest of this server; set when a link begins */
    struct replica_log_version version; /* of the last input frame */
    int64_t offset;                     /* of the last input frame */
    uint64_t round_bytes;               /* the sum of its `ends` */
    int64_t input_end;                  /* the offset up to which the input frames have the link's commands */
    int64_t stored_end;                 /* the offset up to which those input frames are in the file */
    uint64_t last_seq;                  /* the number of the last input frame */
    uint64_t awaited_seq;               /* `stored_end` becomes `awaited_end` with this frame; 0: none */
    int64_t awaited_end;
    int64_t scanned_end;       /* the offset up to which the input is known to have whole commands */
    struct resp_parser parser; /* inside the command after that */
};

/* On every shard, with or without an AOF. */
void replica_log__init(struct shard *shard);
void replica_log__deinit(struct shard *shard);

/* Appends what the shard has received since the last call. Call it before any of that is routed, and again after the
 * link's other work. */
void replica_log_run(struct shard *shard);

/* ---- the link; shard 0 ---- */

/* With or without an AOF: call them after replica->conn is created, and before it is freed. */
void replica_log__begin_link(struct shard *shard);
void replica_log__end_link(struct shard *shard);

/* Returns false, and sets is_awaited, if this unread command must be in the file before it is routed. */
bool replica_log__admit(struct shard *shard, const struct conn_request *request);

/* ---- shard streams ---- */

/* On the stream's host, before `bytes` of its records are taken. */
void replica_log__note_take(struct shard *shard, struct replica_stream *stream, size_t bytes);

/* Call it inside the AOF transaction that applies rounds, on one of its shards. */
void replica_log__put_round(struct shard *shard, const struct repl_received_ends *ends);
