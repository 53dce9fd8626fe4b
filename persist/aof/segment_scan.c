/* segment_scan.c: scans a segment and classifies its tail.
 *
 * A process crash leaves a prefix of the written data. A power loss may also leave gaps in unsynced data, followed
 * by valid frames. Both are torn tails. Damage to fsynced frames must never be mistaken for one, so the scan
 * searches for valid frames after the first bad offset and fails if the `known` field of any of them covers the
 * damaged frame.
 *
 * After frames written under appendfsync always, trailing zeros are preallocated space (aof_writer.h). A program that
 * copies the live file can read such zeros, fall behind the writer, and then read later frames. Those zeros begin
 * exactly where a frame ends, unlike a lost disk block; aof_cut decides whether the file is a copy. In other segments,
 * zeros stand for lost data: a torn tail, or damage if aof_cut finds that durable writes are missing.
 *   I1  The frames in [first, end) are valid and numbered 1, 2, 3 ...
 *   I2  Markers ascend in epoch and offset. */
#include "persist/aof/segment_scan.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <inttypes.h>
#include <stdio.h>

static bool scan_add_marker(struct segment_scan *s, const struct segment_reader *r) {
    if (s->marker_count > 0 && s->markers[s->marker_count - 1].epoch >= r->frame.epoch)
        return false; /* I2 */
    if (s->marker_count == s->marker_cap) {
        s->marker_cap = s->marker_cap ? s->marker_cap * 2 : 64;
        s->markers = mem_realloc(s->markers, s->marker_cap * sizeof *s->markers);
    }
    s->markers[s->marker_count++] = (struct segment_marker){r->frame.epoch,   r->next, r->frame.seq,
                                                            r->frame.time_ms, r->at,   r->frame.issued};
    s->settled = MAX_OF(s->settled, r->frame.settled);
    return true;
}

/* Records a valid frame. Returns false if it contradicts earlier ones. */
static bool scan_add_frame(struct segment_scan *s, const struct segment_reader *r) {
    const struct segment_frame *f = &r->frame;
    if (f->seq != s->seq + 1 || f->known >= f->seq) /* I1 */
        return false;
    s->has_always |= f->is_always;
    s->ticket = MAX_OF(s->ticket, MAX_OF(f->ticket, f->issued));
    s->durable_ticket = MAX_OF(s->durable_ticket, f->durable_ticket);
    s->has_replica_frames |= f->kind == SEGMENT_RECEIVED || f->applied != 0;
    if (f->is_always)
        s->acknowledged = MAX_OF(s->acknowledged, f->known);
    switch (f->kind) {
    case SEGMENT_EFFECTS:
    case SEGMENT_RECEIVED: break;
    case SEGMENT_BEGIN:
    case SEGMENT_PART:
        if (!shard_set_has(&f->participants, r->header.shard) ||
            shard_set_next(&f->participants, r->header.shard_count) != SHARDS_MAX)
            return false;
        s->txn_count = MAX_OF(s->txn_count, f->txn_id >> TXN_ID_SHARD_BITS);
        break;
    case SEGMENT_MARKER:
        if (!scan_add_marker(s, r))
            return false;
        break;
    }
    s->seq = f->seq;
    s->end = r->next;
    return true;
}

/* Sets s->rest from the bytes of the invalid frame at s->end alone. *is_zero_out: it begins with a zero byte. */
static enum err scan_classify_frame(struct segment_reader *r, struct segment_scan *s, bool *is_zero_out) {
    char line[SEGMENT_LONG_LINE_MAX];
    struct segment_frame frame;
    size_t got = 0, line_bytes = 0;
    uint64_t left = (s->has_always ? s->size : r->size) - s->end;
    enum err e = io_fs_read(r->fs, r->fd, line, MIN_OF(left, sizeof line), s->end, &got);
    *is_zero_out = got > 0 && line[0] == '\0';
    enum segment_parse_result found = segment_parse_frame(bytes_of(line, got), &frame, &line_bytes);
    bool is_short =
        found == SEGMENT_MORE || (found == SEGMENT_LINE && frame.payload_bytes > left - line_bytes);
    s->rest = is_short ? SEGMENT_REST_UNWRITTEN : SEGMENT_REST_GARBLED;
    if (found != SEGMENT_LINE || frame.kind != SEGMENT_PART)
        return e;
    s->garbled_txn_id = frame.txn_id;
    for (unsigned k = 0; k < r->header.shard_count && k < SHARDS_MAX; k++)
        s->garbled_txn_id = shard_set_has(&frame.participants, k) ? s->garbled_txn_id : 0;
    return e;
}

/* The frame at s->end is invalid. Returns ERR_OK for a torn tail, ERR_CORRUPT if it was known to be durable. */
static enum err scan_classify_damage(struct segment_reader *r, struct segment_scan *s, char *why,
                                     size_t why_size) {
    bool gave_up, is_zero;
    enum err fault = scan_classify_frame(r, s, &is_zero);
    if (fault != ERR_OK)
        return fault;
    bool is_preallocated = is_zero && s->acknowledged > 0;
    if (is_preallocated)
        s->rest = SEGMENT_REST_UNWRITTEN;
    segment_reader_seek(r, s->end + 1);
    while (segment_reader_search(r, &gave_up, &fault)) {
        is_preallocated |= is_zero && r->frame.is_always;
        s->rest = is_preallocated ? SEGMENT_REST_UNWRITTEN : SEGMENT_REST_GARBLED;
        if (r->frame.known <= s->seq)
            continue;
        if (is_preallocated) {
            s->rest = SEGMENT_REST_OVERTAKEN;
            return ERR_OK;
        }
        snprintf(why, why_size,
                 "the frame at offset %" PRIu64 " (number %" PRIu64
                 ") is damaged, but the intact frame at offset %" PRIu64 " shows that it had been fsynced",
                 s->end, s->seq + 1, r->at);
        return ERR_CORRUPT;
    }
    if (gave_up) {
        snprintf(why, why_size,
                 "the frame at offset %" PRIu64 " is damaged, and the rest of the file cannot be parsed",
                 s->end);
        return ERR_CORRUPT;
    }
    return fault;
}

/* What the frames of a patch say about their segment. The fields are those of segment_scan. */
struct patch_summary {
    uint64_t acknowledged;
    uint64_t settled;
};

static struct patch_summary scan_summarize_patch(const struct segment_patch *patch) {
    struct patch_summary summary = {0};
    struct bytes rest = patch ? buf_bytes(&patch->frames) : BYTES_NONE;
    struct segment_frame frame;
    size_t line_bytes;
    while (rest.len != 0 && segment_parse_frame(rest, &frame, &line_bytes) == SEGMENT_LINE &&
           frame.payload_bytes <= rest.len - line_bytes) {
        if (frame.is_always)
            summary.acknowledged = MAX_OF(summary.acknowledged, frame.known);
        summary.settled = MAX_OF(summary.settled, frame.settled);
        size_t whole = line_bytes + (size_t)frame.payload_bytes;
        rest = bytes_of(rest.ptr + whole, rest.len - whole);
    }
    return summary;
}

/* Continues in the patch, if a power loss can explain why the file's valid frames end here. It cannot if a later marker
 * is settled. The file was then cut or edited, as to undo a FLUSHALL, and the patch must not revert that. */
static bool scan_restore(struct segment_reader *r, const struct segment_scan *s, enum err *fault_out) {
    if (r->patch == NULL || r->patch->offset + r->patch->frames.len <= s->end)
        return false;
    uint64_t epoch = s->marker_count != 0 ? s->markers[s->marker_count - 1].epoch : 0;
    uint64_t settled = scan_summarize_patch(r->patch).settled;
    bool gave_up;
    while (settled <= epoch && segment_reader_search(r, &gave_up, fault_out))
        settled = r->frame.settled;
    segment_reader_seek(r, s->end);
    return *fault_out == ERR_OK && settled <= epoch && segment_reader_restore(r, s->seq + 1, fault_out);
}

static enum err scan_frames(struct segment_reader *r, struct segment_scan *s, char *why, size_t why_size) {
    enum err fault;
    for (;;) {
        enum segment_read found = segment_reader_next(r, true, &fault);
        if ((found == SEGMENT_READ_END || found == SEGMENT_READ_DAMAGED) && scan_restore(r, s, &fault)) {
            s->size = r->size;
            continue;
        }
        switch (fault == ERR_OK ? found : SEGMENT_READ_FAULT) {
        case SEGMENT_READ_FRAME:
            if (scan_add_frame(s, r))
                continue;
            snprintf(why, why_size,
                     "the frame at offset %" PRIu64 " is intact but does not follow frame %" PRIu64, r->at,
                     s->seq);
            return ERR_CORRUPT;
        case SEGMENT_READ_END: return ERR_OK;
        case SEGMENT_READ_DAMAGED:
            fault = segment_reader_find_zeros(r, s->end, &s->size);
            if (fault == ERR_OK && s->size > s->end)
                fault = scan_classify_damage(r, s, why, why_size);
            else if (!s->has_always)
                s->rest = SEGMENT_REST_GARBLED;
            if (fault == ERR_OK || fault == ERR_CORRUPT)
                return fault;
            break;
        case SEGMENT_READ_FAULT: break;
        }
        snprintf(why, why_size, "cannot be read at offset %" PRIu64 ": %s", r->next, err_explain(fault));
        return fault;
    }
}

enum err segment_scan(struct segment_reader *r, struct segment_scan *s, char *why, size_t why_size) {
    *s = (struct segment_scan){.size = r->size, .first = r->first, .end = r->first};
    enum err e = scan_frames(r, s, why, why_size);
    uint64_t acknowledged = scan_summarize_patch(r->patch).acknowledged;
    if (acknowledged > s->seq) /* the patch could not be used; aof_cut reports the loss */
        s->acknowledged = acknowledged;
    return e;
}

void segment_scan_deinit(struct segment_scan *s) {
    mem_free(s->markers);
    *s = (struct segment_scan){0};
}

const struct segment_marker *segment_scan_find_marker(const struct segment_scan *s, uint64_t epoch) {
    size_t low = 0, high = s->marker_count; /* markers before `low` are at most `epoch` */
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (s->markers[middle].epoch <= epoch)
            low = middle + 1;
        else
            high = middle;
    }
    return low ? &s->markers[low - 1] : NULL;
}
