/* repl_frames.h: the framing of a shard stream (docs/internals/FORMATS.md, "Shard streams").
 *
 * The frames are those of an AOF segment. They are numbered, and their checksums are seeded with the stream's ID, so
 * a damaged, repeated, missing or foreign frame is detected.
 *
 * Each large value (repl_record.h) travels in a *value frame* of its own, before the frame with the text of its
 * records. So the writer only passes on a reference, and the reader receives the value into a blob that a key can
 * store. Owner: one thread at a time. */
#pragma once

#include "cluster/replication/repl_deps.h"
#include "core/base/buf_ref.h"
#include "core/base/dynarray.h"
#include "persist/aof/segment.h"

enum { REPL_BLOCK_BYTES_MAX = 128 << 10 };

/* A byte that may precede any frame, and that the reader skips. */
enum { REPL_FRAMES_HEARTBEAT = '\n' };

/* The ID of a link's `index`-th stream. `token` is the one that the primary has given to the link. */
uint64_t repl_frames_id(struct bytes token, unsigned index);

/* Set `id` and leave the rest zero. */
struct repl_frame_writer {
    uint64_t id;
    uint64_t seq, block_seq; /* of the last frames */
};

/* Appends the frames of whole records. It copies their text and their dependencies, which may be empty, and shares
 * their large values. */
void repl_frames_put(struct repl_frame_writer *writer, struct buf_span records, struct bytes deps,
                     struct buf *to);

/* Like repl_frames_put, but leaves out the text of the records. The caller sends that next. */
void repl_frames_put_head(struct repl_frame_writer *writer, struct buf_span records, struct bytes deps,
                          struct buf *to);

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
    struct repl_deps_list deps; /* of the verified frames; the owner drops them */

    /* Private. */
    uint64_t seq, block_seq;
    enum { REPL_FRAME_RECORDS, REPL_FRAME_VALUE, REPL_FRAME_BLOCK } kind; /* of the current frame */
    uint64_t block_offset, block_end;
    struct buf block;
    /* The large values that wait for the frame of their records. `at` is an offset in that frame's payload. */
    struct DYNARRAY(struct buf_ref) values;
    size_t value_bytes; /* received for `values` */
    struct buf
        records; /* the payloads of the frames with records, and the large values of the verified ones */
    size_t taken, verified; /* offsets in the text of `records`, ascending */
    size_t taken_size;      /* `taken`, plus the large values before it */
    char line[SEGMENT_LINE_MAX];
    size_t line_bytes;
    bool has_line;
    uint64_t missing_bytes;  /* after the line */
    struct buf frame_deps;   /* of the current frame */
    size_t frame_deps_bytes; /* the length that its line announces for them */
    uint64_t position;       /* the length of the text of all verified frames */
};

void repl_frames_deinit(struct repl_frame_reader *reader);

/* Copies received bytes. Invalidates the view of the records. */
void repl_frames_feed(struct repl_frame_reader *reader, struct bytes data);

/* A view of the records of complete frames that have not been taken. */
struct buf_span repl_frames_records(const struct repl_frame_reader *reader);

/* The number of bytes that have not been taken, including large values, dependencies and incomplete frames. */
size_t repl_frames_buffered_bytes(const struct repl_frame_reader *reader);

/* Gives the first `bytes` of the records' text, with the large values in it. */
struct buf repl_frames_take(struct repl_frame_reader *reader, size_t bytes);
