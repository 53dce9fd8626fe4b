/* repl_sender_internal.h: the state of the stream senders, for this directory. repl_sender.c states who owns it. */
#pragma once

#include "cluster/replication/repl_frames.h"
#include "cluster/replication/repl_handshake.h"
#include "core/io/io_sender.h"
#include "net/out_queue.h"
#include "shards/runtime/message.h"

#include <stdatomic.h>

struct io_file_op;
struct server;
struct snapshot;

enum sender_phase {
    SENDER_RECORDS,
    SENDER_BLOCKS, /* of the running snapshot */
    SENDER_ENDING, /* the output has the last block */
};

struct repl_sender {
    alignas(CACHE_LINE_BYTES) struct link link;
    struct message message; /* closes it */
    struct repl_senders *set;
    struct io_sender *socket; /* NULL: not connected yet, or broken */
    struct repl_frame_writer frames;
    struct repl_deps_writer deps;
    uint64_t position, published_position; /* as in repl_deps.h */
    struct out_queue waiting;              /* blocks of output that precede `out` */
    struct buf out;
    size_t reported_bytes;
    bool is_closed;

    /* For a snapshot that precedes the records. */
    enum sender_phase phase;
    struct buf held;    /* frames of records */
    int64_t stalled_ms; /* since when the socket has taken none of it; 0: it has */
};

struct repl_senders {
    struct server *server;
    char token[REPL_TOKEN_SIZE]; /* the link's shard and connection ID, in hexadecimal, and a secret */
    uint32_t user_id; /* of the link; the token alone is not enough, since the slow log may show it */
    unsigned count;
    unsigned open_count; /* connected; after the start: not closed */
    enum repl_streams_use use;
    bool has_deps;        /* the replica has asked for them */
    uint64_t first_round; /* the senders carry the rounds after this one; 0: not started */
    int64_t first_offset; /* where that round has ended; -1: not known yet */
    enum sender_phase first_phase;

    alignas(CACHE_LINE_BYTES) atomic_size_t unsent_bytes;
    atomic_uint_fast64_t drained_bytes; /* sent after they were part of those */
    _Atomic(const char *) fault;
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t positions[SHARDS_MAX]; /* published by each sender */
    struct repl_sender senders[];
};

/* For snapshot.send_block and snapshot.on_part_end. The caller holds the baton. */
void repl_sender__add_block(struct shard *shard, struct snapshot *snapshot, struct io_file_op *op,
                            uint64_t block_end);
void repl_sender__end_blocks(struct shard *shard);
