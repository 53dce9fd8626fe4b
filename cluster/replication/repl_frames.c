/* repl_frames.c: payloads are received straight into one buffer, and count as records once their frame is verified. */
#include "cluster/replication/repl_frames.h"

#include "core/base/digest/crc64.h"
#include "core/base/min_max.h"

enum { RECORDS_KEEP_BYTES = 256 << 10, TRUSTED_BYTES = 64 << 20 };

uint64_t repl_frames_id(struct bytes token, unsigned index) {
    return crc64_feed(0, token.ptr, token.len) + index;
}

void repl_frames_put_line(struct repl_frame_writer *writer, struct bytes records, struct buf *to) {
    segment_put_line(to, writer->id, &(struct segment_frame){.kind = SEGMENT_EFFECTS, .seq = ++writer->seq},
                     records);
}

void repl_frames_put(struct repl_frame_writer *writer, struct bytes records, struct buf *to) {
    repl_frames_put_line(writer, records, to);
    buf_put_bytes(to, records);
}

void repl_frames_put_blocks(struct repl_frame_writer *writer, uint64_t offset, uint64_t block_end,
                            struct bytes data, struct buf *to) {
    for (size_t at = 0; at < data.len; at += REPL_BLOCK_BYTES_MAX) {
        struct segment_frame frame = {.kind = SEGMENT_PART,
                                      .seq = ++writer->block_seq,
                                      .txn_id = offset + at,
                                      .participants = {{block_end}}};
        size_t bytes = MIN_OF(data.len - at, REPL_BLOCK_BYTES_MAX);
        segment_put_frame(to, writer->id, &frame, bytes_of(data.ptr + at, bytes));
    }
}

/* Not linear, so that errors do not cancel each other. */
static uint64_t scramble(uint64_t offset) {
    uint64_t crc = crc64_feed(0, &offset, sizeof offset);
    return crc * (crc >> 32 | 1);
}

uint64_t repl_frames_range_sum(uint64_t offset, uint64_t bytes) {
    return scramble(offset + bytes) - scramble(offset);
}

void repl_frames_deinit(struct repl_frame_reader *reader) {
    buf_deinit(&reader->block);
    buf_deinit(&reader->records);
}

static struct bytes view(const struct repl_frame_reader *reader, size_t from, size_t end) {
    return from == end ? BYTES_LIT("") : bytes_of(reader->records.ptr + from, end - from);
}

static bool is_valid_block(const struct repl_frame_reader *reader, const struct segment_frame *frame) {
    return frame->kind == SEGMENT_PART && reader->on_block != NULL && reader->seq == 0 &&
           frame->payload_bytes != 0 && frame->payload_bytes <= REPL_BLOCK_BYTES_MAX &&
           frame->txn_id <= INT64_MAX / 2 &&
           frame->participants.words[0] >= frame->txn_id + frame->payload_bytes &&
           frame->participants.words[0] <= INT64_MAX;
}

/* Returns the number of bytes used. */
static size_t read_line(struct repl_frame_reader *reader, struct bytes data) {
    struct segment_frame frame;
    size_t before = reader->line_bytes, room = sizeof reader->line - before, line_bytes;
    size_t used = MIN_OF(data.len, room);
    memcpy(reader->line + before, data.ptr, used);
    reader->line_bytes += used;
    enum segment_parse_result result =
        segment_parse_frame(bytes_of(reader->line, reader->line_bytes), &frame, &line_bytes);
    if (result == SEGMENT_MORE)
        return used;
    if (result == SEGMENT_BAD || (frame.kind != SEGMENT_EFFECTS && !is_valid_block(reader, &frame))) {
        reader->error = "a frame is malformed";
        return used;
    }
    reader->is_block = frame.kind == SEGMENT_PART;
    if (reader->is_block) {
        reader->block_offset = frame.txn_id;
        reader->block_end = frame.participants.words[0];
        buf_reserve(&reader->block, frame.payload_bytes);
    }
    uint64_t seq = reader->is_block ? ++reader->block_seq : ++reader->seq;
    if (frame.seq != seq)
        reader->error = frame.seq < seq ? "a frame is repeated" : "a frame is missing";
    reader->line_bytes = line_bytes;
    reader->has_line = true;
    reader->missing_bytes = frame.payload_bytes;
    return line_bytes - before;
}

/* Growing step by step would copy a large payload several times. The announced length is trusted only so far. */
static size_t read_frame_payload(struct repl_frame_reader *reader, struct bytes data) {
    if (!reader->is_block && data.len > reader->records.cap - reader->records.len)
        (void)buf_room(&reader->records, MIN_OF(reader->missing_bytes, TRUSTED_BYTES));
    size_t used = MIN_OF(data.len, reader->missing_bytes);
    buf_put(reader->is_block ? &reader->block : &reader->records, data.ptr, used);
    reader->missing_bytes -= used;
    return used;
}

static void end_frame(struct repl_frame_reader *reader) {
    struct bytes payload =
        reader->is_block ? buf_bytes(&reader->block) : view(reader, reader->verified, reader->records.len);
    if (!segment_verify(reader->id, bytes_of(reader->line, reader->line_bytes), payload)) {
        reader->error = "a frame is damaged, or belongs to another stream";
    } else if (reader->is_block) {
        reader->on_block(reader->ctx, reader->block_offset, reader->block_end, reader->block);
        buf_init(&reader->block);
    } else {
        reader->verified = reader->records.len;
    }
    reader->has_line = false;
    reader->line_bytes = 0;
}

void repl_frames_feed(struct repl_frame_reader *reader, struct bytes data) {
    if (reader->taken > reader->records.len / 2) { /* moving the rest more often would take quadratic time */
        buf_consume(&reader->records, reader->taken);
        reader->verified -= reader->taken;
        reader->taken = 0;
    }
    while (data.len != 0 && reader->error == NULL) {
        size_t used = reader->has_line ? read_frame_payload(reader, data) : read_line(reader, data);
        data = bytes_of(data.ptr + used, data.len - used);
        if (reader->has_line && reader->missing_bytes == 0 && reader->error == NULL)
            end_frame(reader);
    }
}

struct bytes repl_frames_records(const struct repl_frame_reader *reader) {
    return view(reader, reader->taken, reader->verified);
}

size_t repl_frames_buffered_bytes(const struct repl_frame_reader *reader) {
    return reader->records.len - reader->taken;
}

/* Records that fill most of the buffer leave with it, and the rest is copied instead. */
struct buf repl_frames_take(struct repl_frame_reader *reader, size_t bytes) {
    struct buf part = {0};
    must(bytes <= reader->verified - reader->taken);
    if (reader->taken == 0 && bytes > reader->records.cap / 2) {
        struct buf rest = {0};
        buf_reserve(&rest, MIN_OF(reader->records.cap, RECORDS_KEEP_BYTES));
        buf_put_bytes(&rest, view(reader, bytes, reader->records.len));
        part = reader->records;
        part.len = bytes;
        reader->records = rest;
        reader->verified -= bytes;
        return part;
    }
    buf_reserve(&part, bytes);
    buf_put_bytes(&part, view(reader, reader->taken, reader->taken + bytes));
    reader->taken += bytes;
    if (reader->taken == reader->records.len) {
        buf_clear(&reader->records, RECORDS_KEEP_BYTES);
        reader->taken = reader->verified = 0;
    }
    return part;
}
