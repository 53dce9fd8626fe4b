/* repl_received.c: writes the frames with a replica's input, and finds the unapplied writes in them after a crash.
 *
 * The problem is to tell exactly which of the received writes the recovered data has. Rounds are easy: each is in the
 * AOF whole or not at all, together with a round frame. But the commands of the link run on many shards at once, and
 * up to version 0.3.1 a crash left another prefix of them in each segment. Example, where `a` belongs to shard 0 and
 * `b` to shard 1:
 *
 *   link frame    7: INCR a   8: INCR b   9: INCR a   10: INCR b   11: INCR a
 *   segment 0    has run 9
 *   segment 1    has run none
 *
 * The unapplied writes are 8, 10 and 11. The data matches no offset, because it has 9 and lacks 8.
 *
 *   I1  A shard runs the link's commands in order, and recovery keeps all parts of a cross-shard write or none. So a
 *       command is in the data if and only if the owner of one of its keys has run it or a later one.
 *   I2  Earlier unapplied writes, and the records of shard streams, come back as commands of the link. The replica
 *       stores those before it runs them. If it could not, they are not used, so that no write is applied twice.
 *   I3  Each field of the reader is written for the frames of one segment only.
 *
 * The payloads. Integers have 64 bits and are little-endian, and a string is a length and that many bytes. ENDS is a
 * position in all shard streams of a link: the checksum seed of the first, their number, and the length of each one's
 * records so far.
 *
 *   1 link     FLAGS, NAMES, ID (40 bytes), OFFSET, DB, NUMBER, START, ENDS, the unapplied writes of earlier links as a
 *              string, and whole commands of the link from the offset START on
 *   2 records  the stream's index and seed, the position of the records, a position before which none is needed, and
 *              strings: text, then pairs of a large value and text
 *   3 round    the ENDS after the rounds of its transaction; it follows the first participant's `b` frame
 *   4 records  like 2, but the first string has entries of a list of dependencies (repl_deps.h)
 *
 *   FLAGS   1: it replaces all earlier link frames; 2: the shard streams have all writes after those of the link
 *   NAMES   32 bits each: whose command names the link has (0 the original ones, 1 Basalt's, 2 a stock primary's), and
 *           the digest of this server's new names
 *   OFFSET  all is applied up to here, where DB is selected. ID is zeros if the AOF may lack some of that.
 *   NUMBER  of the command at OFFSET; numbers grow from link to link. 0: there is no link, and nothing is unapplied.
 *
 * The unapplied writes are the link's commands after OFFSET that the data lacks (I1). With flag 2 the records after the
 * furthest ENDS follow, and otherwise the unapplied writes of earlier links that the link does not repeat. Frames
 * beyond recovery's cut still count. The writes are ignored if the start has skipped anything, if they need new names
 * whose digest has changed, or if the tail table marks the last link frame as *stale*. It does so for an incomplete
 * copy, for missing durable writes, after --cut-aof, and after --fix-aof unless the segments are complete.
 *
 * A stream's records frames are in the segment with its index modulo the shard count. With unapplied writes, the
 * server continues from ID and OFFSET, but takes a new ID if anything was applied after the last link frame.
 *
 * Each host may have left records in its socket, so the records count only as far as their dependencies are met.
 *
 * No input frames are appended during a disk error. Recovery truncates those that follow a dropped transaction, so a
 * second crash loses them if it comes before the start has appended them again. A promotion is one more link, whose
 * input is the unapplied writes, so a crash during it needs no rule of its own.
 *
 * A replica cannot read only what it can apply at once: that would leave writes in the socket, and a round needs all
 * its parts first. A file that is saved when the replica stands still would be invalid after one more applied write.
 * One transaction for a promotion would not cover a catch-up on the standard stream. */
#include "cluster/replication/repl_received.h"

#include "cluster/replication/repl_cut.h"
#include "cluster/replication/repl_deps.h"
#include "cluster/replication/repl_merge.h"
#include "cluster/replication/repl_stream.h"
#include "core/base/buf_ref_range.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/pack.h"
#include "core/command/command.h"

enum input_frame_kind {
    INPUT_FRAME_LINK = 1,
    INPUT_FRAME_RECORDS,
    INPUT_FRAME_ROUND,
    INPUT_FRAME_DEPENDENT_RECORDS
};

/* ---- writing ---- */

static void put_sized(struct buf *to, struct bytes data) {
    pack_put_u64(to, data.len);
    buf_put_bytes(to, data);
}

static void put_ends(struct buf *to, const struct repl_received_ends *ends) {
    pack_put_u64(to, ends->id);
    pack_put_u64(to, ends->count);
    buf_put(to, ends->bytes, ends->count * sizeof *ends->bytes);
}

void repl_received_put_link(struct buf *to, const struct repl_received_link *link,
                            const struct repl_received_ends *ends, struct bytes unapplied,
                            struct bytes input) {
    pack_put_u64(to, INPUT_FRAME_LINK);
    buf_put(to, link, sizeof *link);
    put_ends(to, ends);
    put_sized(to, unapplied);
    buf_put_bytes(to, input);
}

void repl_received_put_records(struct buf *to, const struct repl_received_records *head, struct bytes deps,
                               struct buf_span records) {
    const char *from = records.text.ptr;
    pack_put_u64(to, deps.len != 0 ? INPUT_FRAME_DEPENDENT_RECORDS : INPUT_FRAME_RECORDS);
    buf_put(to, head, sizeof *head);
    if (deps.len != 0)
        put_sized(to, deps);
    for (struct buf_ref_range r = buf_ref_range_of(records); r.first != r.end; r.first++) {
        const char *at = records.source->ptr + r.first->at;
        put_sized(to, bytes_of(from, (size_t)(at - from)));
        put_sized(to, r.first->data);
        from = at;
    }
    put_sized(to, bytes_after(records.text, (size_t)(from - records.text.ptr)));
}

void repl_received_put_round(struct buf *to, const struct repl_received_ends *ends) {
    pack_put_u64(to, INPUT_FRAME_ROUND);
    put_ends(to, ends);
}

/* ---- collecting the input frames ---- */

/* What the input frames hold of one shard stream. Positions are those of repl_received_ends. */
struct logged_stream {
    uint64_t id;
    uint64_t start, applied_bytes;
    struct buf records; /* from `start` on */
    struct repl_deps_list deps;
};

struct logged_segment {
    alignas(CACHE_LINE_BYTES) uint64_t applied; /* the highest number that its shard has run */
    bool is_malformed;
    struct repl_received_ends round; /* of its last round frame */
};

struct repl_received {
    /* From the last link frame. */
    struct repl_received_link link;
    struct repl_received_ends ends;
    struct placement placement;

    struct buf earlier; /* the unapplied writes that `input` may bring again */
    struct buf input;   /* the link's commands from `input_start` on */
    int64_t input_start;
    struct logged_stream streams[SHARDS_MAX];
    struct logged_segment segments[SHARDS_MAX];
};

struct repl_received *repl_received_new(void) {
    return mem_zalloc_aligned(sizeof(struct repl_received), CACHE_LINE_BYTES);
}

void repl_received_free(struct repl_received *received) {
    if (received == NULL)
        return;
    for (unsigned i = 0; i < SHARDS_MAX; i++) {
        buf_deinit(&received->streams[i].records);
        repl_deps_list_deinit(&received->streams[i].deps);
    }
    buf_deinit(&received->earlier);
    buf_deinit(&received->input);
    mem_free(received);
}

static void take_fixed(struct pack_reader *in, void *to, size_t bytes) {
    struct bytes field = pack_take_bytes(in, bytes);
    memcpy(to, field.ptr, field.len);
}

static bool take_ends(struct pack_reader *in, struct repl_received_ends *ends) {
    ends->id = pack_take_u64(in);
    ends->count = pack_take_up_to(in, SHARDS_MAX);
    take_fixed(in, ends->bytes, ends->count * sizeof *ends->bytes);
    return !in->has_failed;
}

static bool add_link(struct repl_received *r, const struct repl_received_frame *frame,
                     struct pack_reader in) {
    struct repl_received_link link;
    struct repl_received_ends ends;
    take_fixed(&in, &link, sizeof link);
    struct bytes earlier = take_ends(&in, &ends) ? pack_take_bytes(&in, pack_take_u64(&in)) : BYTES_NONE;
    if (frame->shard != 0 || in.has_failed || link.offset < 0 || link.input_offset < link.offset ||
        link.input_offset > INT64_MAX / 2 || link.writer >= REPL_NAMES_PEER_COUNT)
        return false;
    bool replaces = link.flags & REPL_RECEIVED_REPLACES;
    bool continues = !replaces && link.input_offset == r->input_start + (int64_t)r->input.len;
    if (!frame->is_kept) { /* with shard streams, the commands may be records that count as unapplied still */
        if (continues && ends.count == 0 && link.number - r->link.number < REPL_RECEIVED_NUMBER_GAP / 2)
            buf_put_bytes(&r->input, in.rest);
        return true;
    }
    if (!continues) {
        r->input.len = r->earlier.len = 0; /* I2 */
        r->input_start = link.input_offset;
        buf_put_bytes(&r->earlier, earlier);
    }
    if (link.offset < r->input_start)
        return false;
    buf_put_bytes(&r->input, in.rest);
    size_t confirmed = (size_t)(link.offset - r->input_start);
    if (r->earlier.len == 0 && confirmed > r->input.len / 2) { /* more often would take quadratic time */
        buf_consume(&r->input, confirmed);
        r->input_start = link.offset;
    }
    r->link = link;
    r->ends = ends;
    r->placement = *frame->placement;
    return true;
}

/* The payload alternates between text and large values, and ends with text. */
static bool take_records(struct pack_reader in, struct buf *records) {
    for (struct bytes text, value = BYTES_NONE; (text = pack_take_bytes(&in, pack_take_u64(&in))).len != 0;) {
        if (value.len != 0) {
            struct blob *blob = blob_new_copy(value);
            buf_put_ref(records, blob, bytes_of(blob->data, value.len));
            blob_release(blob);
        }
        buf_put_bytes(records, text);
        if (in.rest.len == 0)
            return true;
        value = pack_take_bytes(&in, pack_take_u64(&in));
        pack_require(&in, value.len != 0);
    }
    return false;
}

static bool add_records(struct repl_received *r, const struct repl_received_frame *frame,
                        struct pack_reader in, bool has_deps) {
    struct repl_received_records head;
    take_fixed(&in, &head, sizeof head);
    struct bytes deps = pack_take_bytes(&in, has_deps ? pack_take_u64(&in) : 0);
    if (in.has_failed || head.index >= SHARDS_MAX ||
        head.index % frame->placement->shard_count != frame->shard || /* I3 */
        head.applied_bytes > head.position || head.position > INT64_MAX)
        return false;
    struct logged_stream *stream = &r->streams[head.index];
    bool continues = head.id == stream->id && head.position == stream->start + stream->records.len;
    if (!frame->is_kept)
        return !continues ||
               (repl_deps_add_entries(&stream->deps, deps) && take_records(in, &stream->records));
    if (!continues) {
        buf_deinit(&stream->records);
        repl_deps_list_deinit(&stream->deps);
        *stream = (struct logged_stream){.id = head.id, .start = head.position};
    }
    stream->applied_bytes = MAX_OF(head.applied_bytes, stream->start);
    if (stream->applied_bytes - stream->start > stream->records.len / 2) {
        buf_ref_consume(&stream->records, stream->applied_bytes - stream->start);
        stream->start = stream->applied_bytes;
    }
    repl_deps_drop(&stream->deps, stream->applied_bytes);
    return repl_deps_add_entries(&stream->deps, deps) && take_records(in, &stream->records);
}

bool repl_received_add(struct repl_received *received, const struct repl_received_frame *frame) {
    struct logged_segment *segment = &received->segments[frame->shard];
    struct pack_reader in = {.rest = frame->payload};
    if (frame->is_kept)
        segment->applied = MAX_OF(segment->applied, frame->applied);
    if (in.rest.len == 0)
        return false;
    uint64_t kind = pack_take_u64(&in);
    bool is_valid = false;
    switch (kind) {
    case INPUT_FRAME_LINK: is_valid = add_link(received, frame, in); break;
    case INPUT_FRAME_RECORDS: is_valid = add_records(received, frame, in, false); break;
    case INPUT_FRAME_ROUND: is_valid = !frame->is_kept || take_ends(&in, &segment->round); break;
    case INPUT_FRAME_DEPENDENT_RECORDS: is_valid = add_records(received, frame, in, true); break;
    default: break;
    }
    segment->is_malformed |= !is_valid;
    return is_valid && kind == INPUT_FRAME_LINK && frame->is_kept;
}

/* ---- the link's commands ---- */

/* One command, or a MULTI and all up to its EXEC. */
struct logged_request {
    struct bytes text;
    int64_t db;           /* in which it begins */
    uint64_t last_number; /* of the last command that was read */
    bool has_effects;
    bool is_global;          /* it has a write without keys */
    struct shard_set owners; /* of the keys of its writes */
};

static void add_owners(const struct resp_parser *call, const struct placement *placement,
                       struct logged_request *request) {
    const struct command *command = command_find(call->argc, call->argv);
    struct command_keys keys;
    request->has_effects = true;
    if (command == NULL || !(command->flags & CMD_WRITE))
        return;
    command_keys_init(&keys);
    bool has_keys = command_arity_ok(command, call->argc) &&
                    command_keys_find(command, call->argc, call->argv, &keys) && keys.count != 0;
    request->is_global |= !has_keys;
    for (int i = 0; has_keys && i < keys.count; i++)
        shard_set_add(&request->owners, placement_owner(placement, call->argv[keys.index[i]]));
    command_keys_deinit(&keys);
}

/* Replaces `request` with the one that follows it. Returns false if no whole one is left. */
static bool next_request(struct repl_walk *w, const struct placement *placement,
                         struct logged_request *request) {
    *request =
        (struct logged_request){.text.ptr = w->rest.ptr, .db = w->db, .last_number = request->last_number};
    while (repl_stream_next(w)) {
        request->last_number++;
        request->text.len += w->command.len;
        if (w->has_effect)
            add_owners(&w->parser, placement, request);
        if (w->multi.len == 0)
            return true;
    }
    return false;
}

/* I1. `highest` is the highest number that any shard has run. */
static bool is_in_data(const struct repl_received *r, const struct logged_request *request,
                       uint64_t highest) {
    if (request->is_global || shard_set_is_empty(&request->owners))
        return highest >= request->last_number;
    SHARD_SET_FOR_EACH (owner, &request->owners) {
        if (r->segments[owner].applied >= request->last_number)
            return true;
    }
    return false;
}

/* Appends the link's writes that the data lacks, and shortens r->input to whole requests, which begin at `confirmed`.
 * Returns the number after that of the last command. */
static uint64_t copy_unapplied(struct repl_received *r, size_t confirmed, uint64_t highest, struct buf *out) {
    struct repl_walk w = repl_stream_walk(bytes_after(buf_bytes(&r->input), confirmed), r->link.db);
    struct logged_request request = {.last_number = r->link.number - 1};
    int64_t selected = -1;
    r->input.len = confirmed;
    while (next_request(&w, &r->placement, &request)) {
        r->input.len += request.text.len;
        if (!request.has_effects || is_in_data(r, &request, highest))
            continue;
        if (request.db != selected)
            repl_stream_put_select(out, request.db);
        buf_put_bytes(out, request.text);
        selected = w.db;
    }
    return request.last_number + 1;
}

/* Gives r->input the names of Basalt. Returns the size of the commands before the confirmed offset. */
static size_t translate_input(struct repl_received *r, const struct engine *engine) {
    size_t confirmed = (size_t)(r->link.offset - r->input_start);
    struct buf rest = {0};
    if (r->link.writer == REPL_NAMES_PEER_OTHER || r->input.len == 0)
        return confirmed;
    buf_put(&rest, r->input.ptr + confirmed, r->input.len - confirmed);
    r->input.len = confirmed;
    repl_stream_translate(engine, r->link.writer, &r->input, 0);
    confirmed = r->input.len;
    buf_put_bytes(&r->input, buf_bytes(&rest));
    repl_stream_translate(engine, r->link.writer, &r->input, confirmed);
    buf_deinit(&rest);
    return confirmed;
}

/* ---- the shard streams ---- */

/* Advances r->ends past the rounds that were applied after the last link frame. Returns true if there are any. */
static bool pass_rounds(struct repl_received *r) {
    bool has_rounds = false;
    for (const struct logged_segment *s = r->segments; s < r->segments + SHARDS_MAX; s++) {
        for (unsigned i = 0; s->round.id == r->ends.id && i < MIN_OF(s->round.count, r->ends.count); i++) {
            has_rounds |= s->round.bytes[i] > r->ends.bytes[i];
            r->ends.bytes[i] = MAX_OF(s->round.bytes[i], r->ends.bytes[i]);
        }
    }
    return has_rounds;
}

static void copy_streams(const struct repl_received *r, const struct engine *engine, struct buf *out) {
    size_t first = out->len;
    struct buf_span records[SHARDS_MAX];
    struct bytes deps[SHARDS_MAX];
    struct repl_received_ends start = r->ends;
    unsigned count = (unsigned)r->ends.count;
    for (unsigned i = 0; i < count; i++) {
        const struct logged_stream *stream = &r->streams[i];
        bool is_of_link = stream->id == r->ends.id + i;
        if (is_of_link)
            start.bytes[i] = MAX_OF(start.bytes[i], stream->applied_bytes);
        uint64_t at = start.bytes[i] - stream->start;
        bool has_records = is_of_link && at < stream->records.len;
        records[i] = has_records ? buf_span_from(&stream->records, at) : buf_span_plain(BYTES_LIT(""));
        deps[i] = repl_deps_get_all(&stream->deps);
    }
    repl_cut_to_prefix(records, count, start.bytes, deps);
    repl_cut(records, count);
    (void)repl_merge(repl_sink_of_buf(out), records, count, REPL_DB_UNKNOWN);
    repl_stream_translate(engine, r->link.writer, out, first);
}

void repl_received_finish(struct repl_received *r, const struct engine *engine,
                          struct repl_received_result *result_out) {
    uint64_t highest = 0;
    bool is_malformed = false;
    for (const struct logged_segment *s = r->segments; s < r->segments + SHARDS_MAX; s++) {
        highest = MAX_OF(s->applied, highest);
        is_malformed |= s->is_malformed;
    }
    *result_out = (struct repl_received_result){
        .next_number = MAX_OF(highest, r->link.number + r->input.len) + REPL_RECEIVED_NUMBER_GAP,
        .has_input_frames = r->link.number != 0 || is_malformed,
        .is_malformed = is_malformed};
    if (is_malformed || r->link.number == 0 ||
        highest >= r->link.number + r->input.len + REPL_RECEIVED_NUMBER_GAP / 2) /* a later link has run */
        return;
    struct buf *out = &result_out->unapplied;
    bool has_rounds = pass_rounds(r);
    bool has_all_commands = highest < copy_unapplied(r, translate_input(r, engine), highest, out); /* I2 */
    size_t start = 0;
    if (has_all_commands && (r->link.flags & REPL_RECEIVED_STREAM_START)) {
        copy_streams(r, engine, out);
    } else if (has_all_commands && !has_rounds) {
        repl_stream_subtract(&r->earlier, &start, buf_bytes(&r->input));
        buf_put_bytes(out, bytes_after(buf_bytes(&r->earlier), start));
    }
    result_out->has_other_names =
        r->link.writer != REPL_NAMES_PEER_OTHER && r->link.names_digest != repl_names_digest(engine);
    result_out->offset = r->link.offset;
    result_out->db = r->link.db;
    if (highest < r->link.number && !has_rounds)
        memcpy(result_out->id, r->link.id, sizeof r->link.id);
}
