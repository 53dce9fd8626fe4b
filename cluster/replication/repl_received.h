/* repl_received.h: the frames in which a replica's AOF keeps what it has received.
 *
 * An *input frame* is of type SEGMENT_RECEIVED; repl_received.c has the layout. There are three kinds:
 *
 *   link      in segment 0: how far the replica has confirmed the stream, and the commands that have arrived since
 *   records   in the segment of a shard stream's host: the records that have arrived on that stream, and their
 *             dependencies (repl_deps.h)
 *   round     inside the transaction that applies some rounds: where they end in each shard stream
 *
 * The commands of the link have consecutive *numbers*, and each segment records the highest that its shard has run. A
 * reader combines all this into the unapplied writes of the data that recovery has loaded. */
#pragma once

#include "core/base/buf_ref.h"
#include "core/base/placement.h"
#include "core/base/shard_set.h"

struct engine;

enum { REPL_RECEIVED_ID_CHARS = 40 };

/* The numbers of two links are at least this far apart. */
#define REPL_RECEIVED_NUMBER_GAP (UINT64_C(1) << 32)

/* ---- writing; any thread ---- */

enum repl_received_flag {
    REPL_RECEIVED_REPLACES = 1 << 0,     /* earlier link frames no longer count */
    REPL_RECEIVED_STREAM_START = 1 << 1, /* the shard streams have all writes after those of the link */
};

/* The fixed part of a link frame. */
struct repl_received_link {
    uint64_t flags;
    uint32_t writer;       /* enum repl_names_peer: whose names the commands have */
    uint32_t names_digest; /* of this server's rename-command lines, by which those names are read */
    char id[REPL_RECEIVED_ID_CHARS]; /* the replication ID; zeros: the AOF may not match the offset */
    int64_t offset, db;              /* all up to here is applied and in the AOF */
    uint64_t number;                 /* of the command at `offset` */
    int64_t input_offset;            /* of the input frame's commands */
};

/* A position in all shard streams of a link. */
struct repl_received_ends {
    uint64_t id;                /* of the first stream (repl_frames_id) */
    uint64_t count;             /* of the streams; 0: the link has none */
    uint64_t bytes[SHARDS_MAX]; /* of records' text since the stream began */
};

/* The fixed part of a records frame. */
struct repl_received_records {
    uint64_t index, id;     /* of the stream */
    uint64_t position;      /* of the input frame's records, as in repl_received_ends */
    uint64_t applied_bytes; /* no record before this position is needed any more */
};

/* `unapplied` has the unapplied writes of earlier links, and is empty without REPL_RECEIVED_REPLACES. `input` has whole
 * commands. */
void repl_received_put_link(struct buf *to, const struct repl_received_link *link,
                            const struct repl_received_ends *ends, struct bytes unapplied,
                            struct bytes input);

/* `deps` has the entries of the stream's repl_deps_list that earlier frames lack. */
void repl_received_put_records(struct buf *to, const struct repl_received_records *head, struct bytes deps,
                               struct buf_span records);

void repl_received_put_round(struct buf *to, const struct repl_received_ends *ends);

/* ---- reading ---- */

struct repl_received;

struct repl_received *repl_received_new(void);

/* Accepts NULL. */
void repl_received_free(struct repl_received *received);

/* What one frame says. */
struct repl_received_frame {
    const struct placement *placement; /* of its generation */
    unsigned shard;
    uint64_t applied;     /* segment_frame.applied */
    struct bytes payload; /* may be empty */
    bool is_kept;         /* false: recovery drops the frame, so only the writes in its payload count */
};

/* Call it for the frames of each segment in order, and for one generation after the other. The segments of one
 * generation may be read by different threads. It keeps little more than what is still unapplied. Returns true
 * for a valid link frame that is kept. */
bool repl_received_add(struct repl_received *received, const struct repl_received_frame *frame);

struct repl_received_result {
    uint64_t next_number; /* a later link may begin with this number */
    /* The AOF describes a link or unapplied writes, so a later input frame must replace that. */
    bool has_input_frames;
    bool is_malformed;    /* an input frame is invalid, and the fields below are zero */
    bool has_other_names; /* the rename-command lines have changed, so `unapplied` may be misread */
    char id[REPL_RECEIVED_ID_CHARS + 1]; /* empty: the data matches no offset, and is beyond `offset` */
    int64_t offset, db;
    struct buf unapplied; /* as in replica_unapplied.h; the caller deinitializes it */
};

/* Call it once, after the last frame. `engine` has the rename-command lines. */
void repl_received_finish(struct repl_received *received, const struct engine *engine,
                          struct repl_received_result *result_out);
