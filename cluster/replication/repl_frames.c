/* repl_frames.c: writes frames, and receives their payloads straight into their final place.
 *
 *   I1  Records count only when their frame is verified. Their large values have then been verified too.
 *   I2  The offsets of the waiting values ascend, and lie inside the frame of their records, as buf_ref.h requires.
 *
 * Records travel in `#e` frames, numbered from 1, whose seed is the CRC-64 of the link's token plus the stream's index.
 * A frame holds whole requests, and whole multicasts if those have writers. In a value frame, KNOWN is not 0, but the
 * offset at which the value belongs in the next frame of records. The primary sends a heartbeat once per
 * repl-ping-replica-period, which counts for no length or offset.
 *
 * In a frame of records with dependencies (repl_deps.h), APPLIED is their length. They stand between the line and the
 * payload, and the frame's seed is their CRC-64, begun with the stream's seed.
 *
 * If the streams carry a snapshot, the line `$BLOCKS` follows +FULLRESYNC. Each stream then begins with `#t` frames,
 * which have their own numbers. Their TXN is an offset in the RDB file, and their PARTICIPANTS the offset at which
 * their block ends. The link has only empty lines until `$OFFSET BYTES TOTAL`: the frames fill BYTES from OFFSET on, in
 * a file of TOTAL bytes. The rest of the file follows that line.
 *
 * A replica checks that the blocks fill their range exactly. It adds up f(end) - f(start) for a nonlinear f, and
 * compares that with the value of the whole range. That needs no list of blocks, and also works with `rdbchecksum
 * no`. */
#include "cluster/replication/repl_frames.h"

#include "core/base/buf_ref_range.h"
#include "core/base/digest/crc64.h"
#include "core/base/min_max.h"

enum { RECORDS_KEEP_BYTES = 256 << 10, TRUSTED_BYTES = 64 << 20, VALUE_GROWTH = 8 };

uint64_t repl_frames_id(struct bytes token, unsigned index) {
    return crc64_feed(0, token.ptr, token.len) + index;
}

static uint64_t seed_with(uint64_t id, struct bytes deps) {
    return deps.len != 0 ? crc64_feed(id, deps.ptr, deps.len) : id;
}

void repl_frames_put_head(struct repl_frame_writer *writer, struct buf_span records, struct bytes deps,
                          struct buf *to) {
    struct segment_frame frame = {.kind = SEGMENT_EFFECTS};
    for (struct buf_ref_range r = buf_ref_range_of(records); r.first != r.end; r.first++) {
        frame.seq = ++writer->seq;
        frame.known = (uint64_t)(records.source->ptr + r.first->at - records.text.ptr);
        dcheck(frame.known != 0); /* a header precedes the value */
        segment_put_line(to, writer->id, &frame, r.first->data);
        buf_put_ref(to, r.first->blob, r.first->data);
    }
    frame.seq = ++writer->seq;
    frame.known = 0;
    frame.applied = deps.len;
    segment_put_line(to, seed_with(writer->id, deps), &frame, records.text);
    buf_put_bytes(to, deps);
}

void repl_frames_put(struct repl_frame_writer *writer, struct buf_span records, struct bytes deps,
                     struct buf *to) {
    repl_frames_put_head(writer, records, deps, to);
    buf_put_bytes(to, records.text);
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
    for (size_t i = 0; i < reader->values.count; i++)
        blob_release(reader->values.items[i].blob);
    DYNARRAY_DEINIT(&reader->values);
    buf_deinit(&reader->block);
    buf_deinit(&reader->frame_deps);
    repl_deps_list_deinit(&reader->deps);
    buf_deinit(&reader->records);
}

static struct buf_span view(const struct repl_frame_reader *reader, size_t from, size_t end) {
    return from == end ? buf_span_plain(BYTES_LIT(""))
                       : buf_span_in(&reader->records, bytes_of(reader->records.ptr + from, end - from));
}

/* I2 */
static bool is_valid_effects(const struct repl_frame_reader *reader, const struct segment_frame *frame) {
    uint64_t end = frame->known != 0 ? frame->known : frame->payload_bytes;
    return frame->kind == SEGMENT_EFFECTS && frame->payload_bytes <= INT64_MAX &&
           (frame->known == 0 || frame->payload_bytes != 0) &&
           frame->applied <= (frame->known == 0 && frame->payload_bytes != 0 ? REPL_DEPS_BYTES_MAX : 0) &&
           (reader->values.count == 0 || DYNARRAY_LAST(&reader->values).at < end);
}

static bool is_valid_block(const struct repl_frame_reader *reader, const struct segment_frame *frame) {
    return frame->kind == SEGMENT_PART && reader->on_block != NULL && reader->seq == 0 &&
           frame->applied == 0 && frame->payload_bytes != 0 && frame->payload_bytes <= REPL_BLOCK_BYTES_MAX &&
           frame->txn_id <= INT64_MAX / 2 &&
           frame->participants.words[0] >= frame->txn_id + frame->payload_bytes &&
           frame->participants.words[0] <= INT64_MAX;
}

/* Returns the number of bytes used. */
static size_t read_line(struct repl_frame_reader *reader, struct bytes data) {
    if (reader->line_bytes == 0 && data.ptr[0] == REPL_FRAMES_HEARTBEAT)
        return 1;
    struct segment_frame frame;
    size_t before = reader->line_bytes, room = sizeof reader->line - before, line_bytes;
    size_t used = MIN_OF(data.len, room);
    memcpy(reader->line + before, data.ptr, used);
    reader->line_bytes += used;
    enum segment_parse_result result =
        segment_parse_frame(bytes_of(reader->line, reader->line_bytes), &frame, &line_bytes);
    if (result == SEGMENT_MORE && reader->line_bytes < sizeof reader->line)
        return used;
    if (result != SEGMENT_LINE || (!is_valid_effects(reader, &frame) && !is_valid_block(reader, &frame))) {
        reader->error = "a frame is malformed";
        return used;
    }
    reader->kind = frame.kind == SEGMENT_PART ? REPL_FRAME_BLOCK
                   : frame.known != 0         ? REPL_FRAME_VALUE
                                              : REPL_FRAME_RECORDS;
    if (reader->kind == REPL_FRAME_VALUE)
        DYNARRAY_PUSH(&reader->values, (struct buf_ref){.at = frame.known});
    if (reader->kind == REPL_FRAME_BLOCK) {
        reader->block_offset = frame.txn_id;
        reader->block_end = frame.participants.words[0];
        buf_reserve(&reader->block, frame.payload_bytes);
    }
    uint64_t seq = reader->kind == REPL_FRAME_BLOCK ? ++reader->block_seq : ++reader->seq;
    if (frame.seq != seq)
        reader->error = frame.seq < seq ? "a frame is repeated" : "a frame is missing";
    reader->line_bytes = line_bytes;
    reader->has_line = true;
    reader->frame_deps.len = 0;
    reader->frame_deps_bytes = frame.applied;
    reader->missing_bytes = frame.applied + frame.payload_bytes;
    return line_bytes - before;
}

/* The announced length is trusted only so far. A longer value grows with the bytes that have arrived. */
static void add_to_value(struct repl_frame_reader *reader, struct bytes data) {
    struct buf_ref *value = &DYNARRAY_LAST(&reader->values);
    size_t needed = value->data.len + data.len;
    if (value->blob == NULL || blob_capacity(value->blob) < needed) {
        size_t trusted = MAX_OF(needed * VALUE_GROWTH, TRUSTED_BYTES);
        size_t bytes = MIN_OF(value->data.len + reader->missing_bytes, trusted);
        struct blob *blob = value->blob != NULL ? blob_try_resize(value->blob, bytes) : blob_try_new(bytes);
        if (blob == NULL) {
            reader->error = "a value does not fit in memory";
            return;
        }
        value->blob = blob;
    }
    memcpy(value->blob->data + value->data.len, data.ptr, data.len);
    value->data = bytes_of(value->blob->data, needed);
    reader->value_bytes += data.len;
}

/* Growing step by step would copy a large payload several times. The announced length is trusted only so far. */
static void add_to_records(struct repl_frame_reader *reader, struct bytes data) {
    if (data.len > reader->records.cap - reader->records.len)
        (void)buf_room(&reader->records, MIN_OF(reader->missing_bytes, TRUSTED_BYTES));
    buf_put_bytes(&reader->records, data);
}

static size_t read_frame_deps(struct repl_frame_reader *reader, struct bytes data) {
    data.len = MIN_OF(data.len, reader->frame_deps_bytes - reader->frame_deps.len);
    buf_put_bytes(&reader->frame_deps, data);
    reader->missing_bytes -= data.len;
    return data.len;
}

static size_t read_frame_payload(struct repl_frame_reader *reader, struct bytes data) {
    if (reader->frame_deps.len != reader->frame_deps_bytes)
        return read_frame_deps(reader, data);
    data.len = MIN_OF(data.len, reader->missing_bytes);
    switch (reader->kind) {
    case REPL_FRAME_RECORDS: add_to_records(reader, data); break;
    case REPL_FRAME_VALUE: add_to_value(reader, data); break;
    case REPL_FRAME_BLOCK: buf_put_bytes(&reader->block, data); break;
    }
    reader->missing_bytes -= data.len;
    return data.len;
}

/* I1 */
static void accept_records(struct repl_frame_reader *reader) {
    for (size_t i = 0; i < reader->values.count; i++) {
        struct buf_ref value = reader->values.items[i];
        value.at += reader->verified;
        buf_ref_insert(&reader->records, value);
    }
    reader->values.count = reader->value_bytes = 0;
    repl_deps_add(&reader->deps, reader->position, buf_bytes(&reader->frame_deps));
    reader->position += reader->records.len - reader->verified;
    reader->verified = reader->records.len;
}

static void end_frame(struct repl_frame_reader *reader) {
    struct bytes payload = reader->kind == REPL_FRAME_BLOCK ? buf_bytes(&reader->block)
                           : reader->kind == REPL_FRAME_VALUE
                               ? DYNARRAY_LAST(&reader->values).data
                               : view(reader, reader->verified, reader->records.len).text;
    uint64_t seed = seed_with(reader->id, buf_bytes(&reader->frame_deps));
    if (!segment_verify(seed, bytes_of(reader->line, reader->line_bytes), payload)) {
        reader->error = "a frame is damaged, or belongs to another stream";
    } else if (reader->kind == REPL_FRAME_BLOCK) {
        reader->on_block(reader->ctx, reader->block_offset, reader->block_end, reader->block);
        buf_init(&reader->block);
    } else if (reader->kind == REPL_FRAME_RECORDS) {
        accept_records(reader);
    }
    reader->has_line = false;
    reader->line_bytes = 0;
}

void repl_frames_feed(struct repl_frame_reader *reader, struct bytes data) {
    /* Moving the rest more often would take quadratic time. */
    if (reader->taken_size > buf_size(&reader->records) / 2) {
        buf_ref_consume(&reader->records, reader->taken);
        reader->verified -= reader->taken;
        reader->taken = reader->taken_size = 0;
    }
    while (data.len != 0 && reader->error == NULL) {
        size_t used = reader->has_line ? read_frame_payload(reader, data) : read_line(reader, data);
        data = bytes_of(data.ptr + used, data.len - used);
        if (reader->has_line && reader->missing_bytes == 0 && reader->error == NULL)
            end_frame(reader);
    }
}

struct buf_span repl_frames_records(const struct repl_frame_reader *reader) {
    return view(reader, reader->taken, reader->verified);
}

size_t repl_frames_buffered_bytes(const struct repl_frame_reader *reader) {
    return buf_size(&reader->records) - reader->taken_size + reader->value_bytes +
           repl_deps_get_all(&reader->deps).len;
}

/* Records that fill most of the buffer leave with it, and the rest is copied instead. */
struct buf repl_frames_take(struct repl_frame_reader *reader, size_t bytes) {
    struct buf part = {0};
    must(bytes <= reader->verified - reader->taken);
    if (reader->taken == 0 && bytes > reader->records.cap / 2) {
        struct buf rest = {0};
        buf_reserve(&rest, MIN_OF(reader->records.cap, RECORDS_KEEP_BYTES));
        buf_put_span(&rest, view(reader, bytes, reader->records.len));
        part = reader->records;
        buf_truncate(&part, bytes);
        reader->records = rest;
        reader->verified -= bytes;
        return part;
    }
    buf_reserve(&part, bytes);
    buf_put_span(&part, view(reader, reader->taken, reader->taken + bytes));
    reader->taken += bytes;
    reader->taken_size += buf_size(&part);
    if (reader->taken == reader->records.len) {
        buf_clear(&reader->records, RECORDS_KEEP_BYTES);
        reader->taken = reader->taken_size = reader->verified = 0;
    }
    return part;
}
