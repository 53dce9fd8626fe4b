/* replica_streams.h: the replica's connections for the shard streams of one link.
 *
 * Shard 0 creates the set and lends stream i to shard i modulo the shard count, its *host*. The host connects, receives
 * and verifies frames. The records stay in the stream until replica_rounds.h takes them. */
#pragma once

#include "cluster/replication/repl_frames.h"
#include "cluster/replication/repl_handshake.h"
#include "shards/replication/replica/replica_blocks.h"
#include "shards/runtime/message.h"
#include "shards/runtime/peer.h"

#include <stdatomic.h>

struct shard;

/* Belongs to the holder of its host's baton. */
struct replica_stream {
    alignas(CACHE_LINE_BYTES) struct repl_frame_reader frames;
    struct replica_block_queue snapshot;
    size_t wanted_bytes; /* of records' text; it is not paused while it has fewer. Set by the user. */
    bool has_ended;      /* nothing more will arrive */
    unsigned index;
    uint64_t taken_bytes;     /* of records' text, since the stream began */
    uint64_t logged_bytes;    /* of that text, how much replica_log.h has appended to the AOF */
    struct buf last_taken;    /* with an AOF: a copy of the records that the last rounds have taken */
    bool is_timed;            /* at the last check, records or the end of the stream were awaited */
    bool has_frequent_rounds; /* the last two rounds were close together, and the last one is recent */
    /* How much of the text was applied at the last tick. Shard 0 sets it. */
    atomic_uint_fast64_t applied_bytes;

    /* Private. */
    struct message open, stop;
    struct link link;
    struct replica_streams *set;
    struct shard *host;
    struct outbound_set sockets;
    struct outbound *socket;
    struct buf request;
    unsigned replies_left;
    char line[REPL_ERROR_SIZE / 2]; /* the reply so far; then why the stream has ended */
    size_t line_bytes;
    bool is_paused;
    int64_t last_input_ms, timed_since_ms, taken_ms, stop_ms;
    atomic_size_t buffered_bytes; /* also read by shard 0 */
};

/* The streams of one link. */
struct replica_streams {
    struct peer primary;
    unsigned count;
    struct replica_blocks snapshot; /* where the hosts write the blocks of a snapshot */

    /* Shard 0 only, except that `must_drain` is constant once the stop messages are sent. */
    unsigned open_count;
    bool is_stopping, must_drain;

    atomic_uint ready_count;
    _Atomic(struct replica_stream *) failed; /* the first that has ended */
    atomic_uint_fast64_t blocks_max;
    atomic_bool has_filled, is_followed;
    alignas(CACHE_LINE_BYTES) atomic_size_t blocks; /* that all streams have buffered */
    atomic_int_fast64_t
        progress_ms; /* about when a stream has last received data that a round was waiting for */

    struct replica_stream items[];
};

/* ---- shard 0 ---- */

/* Starts connecting the streams that `handshake` has been offered. Copies `primary`, whose host is an IP address. */
struct replica_streams *replica_streams__open(struct shard *shard, const struct repl_handshake *handshake,
                                              const struct peer *primary);

/* True once the primary has accepted all of them. */
bool replica_streams__are_ready(const struct replica_streams *set);

/* If a stream has ended, writes why, in at most REPL_ERROR_SIZE bytes, and returns true. Any thread. */
bool replica_streams__find_error(const struct replica_streams *set, char *text_out);

/* Sets how much all streams together may receive ahead. Returns true if that has paused one since the last call. */
bool replica_streams__limit(struct shard *shard, struct replica_streams *set, uint64_t bytes);

size_t replica_streams_buffered_bytes(const struct replica_streams *set);

/* Call it when the link is up: the records on the streams then belong to the history of the replica's data, and
 * a stream fails if its heartbeats stay away. */
void replica_streams__follow(struct shard *shard, struct replica_streams *set);

/* Starts closing; only the first call counts. With `must_drain` the hosts first receive what is on its way. */
void replica_streams__stop(struct shard *shard, struct replica_streams *set, bool must_drain);

/* True once all hosts have closed their streams. Shard 0 then owns those that replica_rounds.h does not use. */
bool replica_streams__are_stopped(const struct replica_streams *set);

/* Requires replica_streams__are_stopped. */
void replica_streams__free(struct replica_streams *set);

/* ---- any shard ---- */

/* Gives the first records of one of the shard's streams, and resets wanted_bytes. On its own thread. */
struct buf replica_streams__take(struct replica_stream *stream, size_t bytes);

/* Ends one of the shard's streams because of its contents. */
void replica_streams__fail(struct replica_stream *stream, const char *reason);

/* True once replica_streams__follow has been called. */
bool replica_streams__is_followed(const struct replica_stream *stream);

/* Frees the empty buffers of the shard's streams. Call at each tick. */
void replica_streams_trim(struct shard *shard);

/* Connects, resumes and closes the shard's streams. On its own thread. */
void replica_streams_run(struct shard *shard);

/* In how many milliseconds replica_streams_run must check a timeout, or the room in the streams' shared buffers. */
int64_t replica_streams_due_ms(const struct shard *shard);
