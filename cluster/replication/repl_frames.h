/* repl_frames.h: the framing of a shard stream (docs/internals/FORMATS.md, "Shard streams").
 *
 * The frames are those of an AOF segment. They are numbered, and their checksums are seeded with the stream's ID, so
 * a damaged, repeated, missing or foreign frame is detected. Owner: one thread at a time. */
#pragma once

#include "persist/aof/segment.h"

enum { REPL_BLOCK_BYTES_MAX = 128 << 10 };

/* The ID of a link's `index`-th stream. `token` is the one that the primary has given to the link. */
uint64_t repl_frames_id(struct bytes token, unsigned index);

/* Set `id` and leave the rest zero. */
struct repl_frame_writer {
    uint64_t id;
    uint64_t seq, block_seq; /* of the last frames */
};

/* Appends a frame with a copy of whole records. */
void repl_frames_put(struct repl_frame_writer *writer, struct bytes records, struct buf *to);

/* Like repl_frames_put, but appends only the frame's line. The caller sends the records next. */
void repl_frames_put_line(struct repl_frame_writer *writer, struct bytes records, struct buf *to);

/* Appends frames with a copy of the part of a snapshot that begins at `offset`, in a block that ends at `block_end`.
 * They must precede all records. */
void repl_frames_put_blocks(struct repl_frame_writer *writer, uint64_t offset, uint64_t block_end,
                            struct bytes data, struct buf *to);

/* The sum over ranges that cover another one exactly once is that range's value; otherwise almost never. */
uint64_t repl_frames_range_sum(uint64_t offset, uint64_t bytes);

/* Set `id` and leave the rest zero. */
struct repl_frame_reader {
    uint64_t id;
    const char *error; /* a string constant; not NULL: no more input is accepted */
    /* Optional. Takes 1 to REPL_BLOCK_BYTES_MAX verified bytes of a block. Without it, a block is an error. */
    void (*on_block)(void *ctx, uint64_t offset, uint64_t block_end, struct buf data);
    void *ctx;

    /* Private. */
    uint64_t seq, block_seq;
    bool is_block; /* the current frame */
    uint64_t block_offset, block_end;
    struct buf block;
    struct buf records;     /* the payloads */
    size_t taken, verified; /* positions in `records`, ascending */
    char line[SEGMENT_LINE_MAX];
    size_t line_bytes;
    bool has_line;
    uint64_t missing_bytes; /* of the payload after the line */
};

void repl_frames_deinit(struct repl_frame_reader *reader);

/* Copies received bytes. Invalidates the view of the records. */
void repl_frames_feed(struct repl_frame_reader *reader, struct bytes data);

/* A view of the records of complete frames that have not been taken. */
struct bytes repl_frames_records(const struct repl_frame_reader *reader);

/* The number of bytes that have not been taken, including those of an incomplete frame. */
size_t repl_frames_buffered_bytes(const struct repl_frame_reader *reader);

/* Gives the first `bytes` of those records. */
struct buf repl_frames_take(struct repl_frame_reader *reader, size_t bytes);
