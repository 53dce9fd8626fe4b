/* repl_feed_internal.h: what repl_feed.c and repl_prelude.c share. Their comments state who owns it. */
#pragma once

#include "cluster/replication/repl_backlog.h"
#include "cluster/replication/repl_frames.h"
#include "cluster/replication/repl_handshake.h"
#include "core/io/io.h"
#include "core/io/io_sender.h"
#include "shards/runtime/message.h"

#include <stdatomic.h>

struct repl_prelude_file;
struct repl_session;
struct server;

enum feed_phase {
    FEED_RECORDS,
    /* The phases of a prelude. */
    FEED_BLOCKS, /* of the running snapshot */
    FEED_AWAITING_FILE,
    FEED_FILE,
    FEED_GAP,
    FEED_ENDING, /* `out` has the last of it */
};

struct repl_feed {
    _Alignas(CACHE_LINE_BYTES) struct link link;
    struct message message; /* closes it */
    struct repl_feeds *set;
    struct io_sender *sender; /* NULL: not connected yet, or broken */
    struct repl_frame_writer frames;
    struct buf out;
    size_t sent_bytes; /* of `out` */
    size_t reported_bytes;
    bool is_closed;

    /* The prelude. */
    enum feed_phase phase;
    struct shard *shard;
    struct buf held;    /* frames of records */
    int64_t stalled_ms; /* since when the socket has taken none of it; 0: it has */
    struct repl_frame_writer gap_frames;
    struct message loan; /* lends the file, and returns the file or the gap */
    bool has_loan, is_reading;
    size_t next;                /* index of a round of the gap, or of a block of the file */
    uint64_t offset, block_end; /* of `piece` in the file */
    struct io_file_op read;
    struct buf piece; /* read and not yet sent */
};

struct repl_feeds {
    struct server *server;
    char token[REPL_TOKEN_SIZE]; /* the link's shard and connection ID, in hexadecimal, and a secret */
    uint32_t user_id; /* of the link; the token alone is not enough, since the slow log may show it */
    unsigned count;
    unsigned open_count; /* connected; after the start: not closed */
    enum repl_streams_use use;
    uint64_t first_round; /* the feeds carry the rounds after this one; 0: not started */
    int64_t first_offset; /* where that round has ended; -1: not known yet */

    enum feed_phase first_phase;
    struct repl_session *lender; /* of `gap` or `file` */
    unsigned borrower_count;
    struct repl_loan gap;
    const struct repl_prelude_file *file;

    _Alignas(CACHE_LINE_BYTES) atomic_size_t unsent_bytes;
    atomic_uint_fast64_t drained_bytes; /* sent after they were part of those */
    _Atomic(const char *) fault;
    struct repl_feed feeds[];
};

/* ---- repl_feed.c ---- */

/* Writes as much of feed->out as the socket takes. The feed must have a sender. */
void repl_feed__send_some(struct shard *shard, struct repl_feed *feed);

/* Closes the feed's socket and makes shard 0 drop the replica. `reason` is a string constant. */
void repl_feed__fail(struct shard *shard, struct repl_feed *feed, const char *reason);

/* ---- repl_prelude.c ---- */

/* On shard 0, when the feeds of a partial resync start: lends them the held rounds that the replica lacks. */
void repl_prelude__lend_gap(struct shard *shard, struct repl_session *session);

/* At the marker at which the feed starts. */
void repl_prelude__begin(struct shard *shard, struct repl_feed *feed);

/* Sends a piece of the prelude, ends it, or returns its loan. On the shard's own thread. */
void repl_prelude__run(struct shard *shard, struct repl_feed *feed);

/* Sends blocks of the running snapshot, at the pace of the slowest feed. On the shard's own thread. */
void repl_prelude__send_blocks(struct shard *shard);
