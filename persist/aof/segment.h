/* segment.h: the format of an AOF segment, the file that one shard appends to (docs/internals/FORMATS.md,
 * "Segments").
 *
 * A segment is a header line followed by frames. A frame is an annotation line that begins with '#' and a payload of
 * effects: RESP commands, starting with a SELECT. A frame is atomic: one checksum, seeded with the segment id,
 * covers line and payload.
 *
 * Terms:
 *   seq    a frame's number in its segment: 1, 2, 3 ... without gaps, also across restarts
 *   known  a seq that was known to be durable when the frame was created
 *   epoch  the number of an epoch marker; the markers of one epoch form a consistent cut of all segments
 *   ticket the number of a write among those to all segments (aof_cut.h)
 *
 * Pure functions; any thread. */
#pragma once

#include "core/base/buf.h"
#include "core/base/shard_set.h"

enum {
    SEGMENT_VERSION = 2,      /* version 1 has no tickets */
    SEGMENT_HEADER_MAX = 160, /* maximum length of the header line */
    SEGMENT_LINE_MAX = 256,   /* maximum length of an annotation line without words of tickets */
    SEGMENT_LONG_LINE_MAX = SEGMENT_LINE_MAX + 35 * SHARDS_MAX, /* and with them */
};

struct segment_header {
    uint64_t id;         /* random; seeds the checksums */
    uint64_t generation; /* number in the manifest */
    unsigned shard;
    unsigned shard_count;
    unsigned version; /* as parsed; a header is always written with SEGMENT_VERSION */
};

enum segment_kind {
    SEGMENT_EFFECTS, /* the writes of one event loop iteration */
    SEGMENT_PART,    /* this shard's part of a cross-shard transaction; may be empty */
    SEGMENT_MARKER,  /* an epoch marker; no payload */
    SEGMENT_BEGIN, /* the frames from here to this shard's part also belong to that transaction; no payload */
    SEGMENT_RECEIVED, /* a replica's input (cluster/replication/repl_received.h); no effects */
};

struct segment_frame {
    enum segment_kind kind;
    bool is_always; /* written under appendfsync always: acknowledged by its own fsync, not by an epoch */
    uint64_t seq;
    uint64_t payload_bytes;
    uint64_t known;  /* an earlier seq that was durable or, if is_always, may have been acknowledged */
    uint64_t txn_id; /* SEGMENT_PART, SEGMENT_BEGIN */
    struct shard_set participants; /* SEGMENT_PART, SEGMENT_BEGIN */
    /* Not in SEGMENT_MARKER: the shard has run the command of its primary with this number; 0: no news. */
    uint64_t applied;
    uint64_t epoch;   /* SEGMENT_MARKER */
    uint64_t settled; /* SEGMENT_MARKER: an epoch that was durable on all shards */
    uint64_t time_ms; /* SEGMENT_MARKER: Unix time; 0: not recorded */
    uint64_t
        issued; /* SEGMENT_MARKER: earlier frames have no higher ticket, and later ones no other; 0: unknown */
    /* From segment_add_ticket; 0: none. */
    uint64_t ticket;         /* of the write that ends with this frame */
    uint64_t durable_ticket; /* all writes up to this ticket were durable */
};

/* What a write to a segment says about itself and the writes to the others. */
struct segment_ticket {
    uint64_t number;
    uint64_t durable; /* all writes up to this ticket were durable; 0: not stated */
    /* Higher tickets that were durable too: 64 * index + n for each bit n. */
    unsigned word_count;
    struct segment_ticket_word {
        uint64_t index, bits;
    } words[SHARDS_MAX];
};

/* Adds a ticket to the words, which take at least SHARDS_MAX. */
void segment_ticket_add_durable(struct segment_ticket *ticket, uint64_t durable);

/* Where a frame's checksum is in a buffer, and what is needed to compute it again. */
struct segment_place {
    size_t line_at, sum_at;
    uint64_t payload_hash;
};

/* Appends the header line. */
void segment_put_header(struct buf *to, const struct segment_header *header);

/* True if `head`, the start of a file, is `kind` and a version above `known`. The headers of segments and of the
 * commit journal begin that way in every version. */
bool segment_is_newer_header(struct bytes head, const char *kind, unsigned known);

/* Parses the header line at the start of `data`. Returns false if it is missing or its checksum is wrong. */
bool segment_parse_header(struct bytes data, struct segment_header *header_out, size_t *line_bytes_out);

/* Appends a frame; frame->payload_bytes is taken from `payload`. Copies. */
struct segment_place segment_put_frame(struct buf *to, uint64_t segment_id, const struct segment_frame *frame,
                                       struct bytes payload);

/* Adds a ticket to the last frame of `frames`, which has none yet. It may have words only if it has `durable`. */
void segment_add_ticket(struct buf *frames, struct segment_place last, const struct segment_ticket *ticket);

/* Like segment_put_frame, but appends only the annotation line. The caller must write `payload` directly after it. */
struct segment_place segment_put_line(struct buf *to, uint64_t segment_id, const struct segment_frame *frame,
                                      struct bytes payload);

enum segment_parse_result {
    SEGMENT_LINE, /* well-formed; segment_verify checks the checksum */
    SEGMENT_MORE, /* the line is incomplete */
    SEGMENT_BAD,  /* malformed */
};

/* Parses the annotation line at the start of `data`. */
enum segment_parse_result segment_parse_frame(struct bytes data, struct segment_frame *frame_out,
                                              size_t *line_bytes_out);

/* Consumes `line` through its next word of tickets. Returns false if there is none. The line must have been accepted by
 * segment_parse_frame. */
bool segment_take_ticket_word(struct bytes *line, struct segment_ticket_word *word_out);

/* True if the checksum matches. `line` must have been accepted by segment_parse_frame. */
bool segment_verify(uint64_t segment_id, struct bytes line, struct bytes payload);
