/* segment_reader.c: reads a segment through a sliding window.
 *   I1  The window holds file bytes [window_at, window_at + window_len), which include the current view.
 *   I2  window_cap exceeds SEGMENT_READER_BYTES only for a larger frame that lies entirely within the file, so a
 *       corrupt length cannot allocate more than the file size.
 *
 * mmap is not used: a truncated file or bad sector would raise SIGBUS, and the simulated disk cannot be mapped. */
#include "persist/aof/segment_reader.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/version.h"

#include <fcntl.h>

enum {
    SEGMENT_READER_BYTES = 256 << 10,
    SEGMENT_CHUNK_FRAMES = 128,
};

/* Reads up to `want` bytes into the window, a chunk at a time. */
static enum err reader_fill(struct segment_reader *r, uint64_t offset, size_t want, size_t *got_out) {
    enum err e = ERR_OK;
    *got_out = 0;
    for (size_t got = SEGMENT_READER_BYTES; e == ERR_OK && got == SEGMENT_READER_BYTES && *got_out < want;) {
        size_t left = want - *got_out;
        got = 0;
        e = r->on_chunk ? r->on_chunk(r->ctx) : ERR_OK;
        if (e == ERR_OK)
            e = io_fs_read(r->fs, r->fd, r->window + *got_out, MIN_OF(left, SEGMENT_READER_BYTES),
                           offset + *got_out, &got);
        *got_out += got;
    }
    return e;
}

/* Lays the restored frames over the window, which has `got` of the `want` bytes at `offset`. Returns its new length. */
static size_t reader_overlay(struct segment_reader *r, uint64_t offset, size_t want, size_t got) {
    uint64_t from = MAX_OF(offset, r->restored_at);
    uint64_t to = MIN_OF(offset + want, r->restored_at + r->restored.len);
    if (from >= to || from > offset + got)
        return got;
    memcpy(r->window + (from - offset), r->restored.ptr + (from - r->restored_at), to - from);
    return MAX_OF(got, to - offset);
}

/* Loads [offset, offset + len), clamped to the limit, and sets *view_out to it. */
static enum err reader_view(struct segment_reader *r, uint64_t offset, size_t len, struct bytes *view_out) {
    *view_out = BYTES_NONE;
    if (offset >= r->limit)
        return ERR_OK;
    len = MIN_OF(len, r->limit - offset);
    if (offset < r->window_at || offset + len > r->window_at + r->window_len) {
        size_t want = MAX_OF(len, SEGMENT_READER_BYTES);
        if (want > r->window_cap) { /* I2 */
            mem_free(r->window);
            r->window = mem_alloc(want);
            r->window_cap = want;
        }
        size_t got;
        r->window_len = 0;
        enum err e = reader_fill(r, offset, want, &got);
        if (e != ERR_OK)
            return e;
        got = reader_overlay(r, offset, want, got);
        r->window_at = offset; /* I1 */
        r->window_len = got;
        len = MIN_OF(len, got);
    }
    *view_out = bytes_of(r->window + (offset - r->window_at), len);
    return ERR_OK;
}

enum err segment_reader_open(struct segment_reader *r, struct io_fs *fs, const char *path) {
    *r = (struct segment_reader){.fs = fs};
    enum err e = io_fs_open(fs, path, O_RDONLY, 0, &r->fd);
    if (e != ERR_OK)
        return e;
    struct bytes head = BYTES_NONE;
    size_t line_bytes = 0;
    e = io_fs_size(fs, r->fd, &r->size);
    r->limit = r->size;
    if (e == ERR_OK)
        e = reader_view(r, 0, SEGMENT_HEADER_MAX, &head);
    if (e == ERR_OK && !segment_parse_header(head, &r->header, &line_bytes))
        e = segment_is_newer_header(head, "#BASALT-SEGMENT", SEGMENT_VERSION) ? ERR_UNSUPPORTED : ERR_CORRUPT;
    if (e != ERR_OK) {
        segment_reader_close(r);
        return e;
    }
    r->first = r->next = line_bytes;
    return ERR_OK;
}

const char *segment_reader_explain(enum err e) {
    if (e == ERR_CORRUPT)
        return "invalid segment header; restore the AOF directory from a backup";
    return e == ERR_UNSUPPORTED ? NEWER_FILE_REFUSAL : err_explain(e);
}

void segment_reader_close(struct segment_reader *r) {
    mem_free(r->window);
    io_fs_close(r->fs, r->fd);
    *r = (struct segment_reader){.fd = -1};
}

void segment_reader_trim(struct segment_reader *r) {
    if (r->window_cap <= SEGMENT_READER_BYTES)
        return;
    mem_free(r->window);
    r->window = NULL;
    r->window_cap = r->window_len = 0;
    r->payload = BYTES_NONE;
}

void segment_reader_seek(struct segment_reader *r, uint64_t offset) {
    dcheck(offset >= r->first && offset <= r->limit);
    r->next = offset;
}

enum segment_read segment_reader_next(struct segment_reader *r, bool is_checked, enum err *fault_out) {
    *fault_out = ERR_OK;
    segment_reader_trim(r);
    if (r->next >= r->limit)
        return SEGMENT_READ_END;
    struct bytes view;
    struct segment_frame frame;
    size_t line_bytes;
    if (r->on_chunk && ++r->frames_read % SEGMENT_CHUNK_FRAMES == 0)
        *fault_out = r->on_chunk(r->ctx);
    if (*fault_out == ERR_OK)
        *fault_out = reader_view(r, r->next, SEGMENT_LONG_LINE_MAX, &view);
    if (*fault_out != ERR_OK)
        return SEGMENT_READ_FAULT;
    if (segment_parse_frame(view, &frame, &line_bytes) != SEGMENT_LINE)
        return SEGMENT_READ_DAMAGED;
    if (frame.payload_bytes > r->limit - r->next - line_bytes)
        return SEGMENT_READ_DAMAGED;
    size_t whole = line_bytes + (size_t)frame.payload_bytes;
    *fault_out = reader_view(r, r->next, whole, &view);
    if (*fault_out != ERR_OK)
        return SEGMENT_READ_FAULT;
    if (view.len < whole)
        return SEGMENT_READ_DAMAGED;
    struct bytes payload = bytes_of(view.ptr + line_bytes, (size_t)frame.payload_bytes);
    if (is_checked && !segment_verify(r->header.id, bytes_of(view.ptr, line_bytes), payload))
        return SEGMENT_READ_DAMAGED;
    r->frame = frame;
    r->payload = payload;
    r->at = r->next;
    r->next += whole;
    return SEGMENT_READ_FRAME;
}

bool segment_reader_restore(struct segment_reader *r, uint64_t seq, enum err *fault_out) {
    const struct segment_patch *patch = r->patch;
    *fault_out = ERR_OK;
    if (!patch || r->restored.len != 0 || r->next < patch->offset ||
        r->next - patch->offset >= patch->frames.len)
        return false;
    size_t skipped = r->next - patch->offset, line_bytes;
    struct bytes rest = bytes_of(patch->frames.ptr + skipped, patch->frames.len - skipped);
    struct segment_frame frame;
    if (segment_parse_frame(rest, &frame, &line_bytes) != SEGMENT_LINE || frame.seq != seq)
        return false;
    struct bytes common;
    *fault_out = reader_view(r, patch->offset, skipped, &common);
    if (*fault_out != ERR_OK || !bytes_equal(common, bytes_of(patch->frames.ptr, skipped)))
        return false;
    r->restored = rest;
    r->restored_at = r->next;
    r->limit = r->size = MAX_OF(r->size, r->next + rest.len);
    r->window_len = 0;
    return true;
}

enum err segment_reader_write_restored(const struct segment_reader *r, const char *path) {
    int fd;
    if (r->restored.len == 0)
        return ERR_OK;
    enum err e = io_fs_open(r->fs, path, O_RDWR, 0, &fd);
    if (e != ERR_OK)
        return e;
    e = io_fs_write(r->fs, fd, r->restored, r->restored_at);
    if (e == ERR_OK)
        e = io_fs_fsync(r->fs, fd);
    io_fs_close(r->fs, fd);
    return e;
}

enum err segment_reader_find_zeros(struct segment_reader *r, uint64_t from, uint64_t *end_out) {
    *end_out = from;
    for (struct bytes view; from < r->limit; from += view.len) {
        uint64_t left = r->limit - from;
        enum err e = reader_view(r, from, MIN_OF(left, SEGMENT_READER_BYTES), &view);
        if (e != ERR_OK || view.len == 0)
            return e;
        size_t used = view.len;
        while (used > 0 && view.ptr[used - 1] == 0)
            used--;
        if (used > 0)
            *end_out = from + used;
    }
    return ERR_OK;
}

/* Finds the first '#' at or after `at`; the limit if there is none. */
static enum err reader_find_annotation(struct segment_reader *r, uint64_t at, uint64_t *at_out) {
    *at_out = r->limit;
    while (at < r->limit) {
        struct bytes view;
        enum err e = reader_view(r, at, 1, &view);
        if (e != ERR_OK || view.len == 0)
            return e;
        dcheck(view.ptr != NULL);
        view.len = (size_t)(r->window_at + r->window_len - at);
        const char *marker = memchr(view.ptr, '#', view.len);
        if (marker) {
            *at_out = at + (uint64_t)(marker - view.ptr);
            return ERR_OK;
        }
        at += view.len;
    }
    return ERR_OK;
}

bool segment_reader_search(struct segment_reader *r, bool *gave_up_out, enum err *fault_out) {
    uint64_t budget = (r->limit - r->next) * SEGMENT_SEARCH_FACTOR;
    *gave_up_out = false;
    for (uint64_t at = r->next;; at++) {
        struct bytes view;
        struct segment_frame frame;
        size_t line_bytes;
        *fault_out = reader_find_annotation(r, at, &at);
        if (*fault_out != ERR_OK || at >= r->limit)
            return false;
        *fault_out = reader_view(r, at, SEGMENT_LONG_LINE_MAX, &view);
        if (*fault_out != ERR_OK)
            return false;
        if (segment_parse_frame(view, &frame, &line_bytes) != SEGMENT_LINE ||
            frame.payload_bytes > r->limit - at - line_bytes)
            continue;
        if (frame.payload_bytes > budget) {
            *gave_up_out = true;
            return false;
        }
        budget -= frame.payload_bytes;
        r->next = at;
        enum segment_read found = segment_reader_next(r, true, fault_out);
        if (found != SEGMENT_READ_DAMAGED)
            return found == SEGMENT_READ_FRAME;
    }
}
