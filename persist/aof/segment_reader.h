/* segment_reader.h: iterates over the frames of a segment file.
 *
 * The file is read in large chunks into one buffer, which grows only for a larger frame and never beyond the file
 * size. Returned views are valid until the next call. Owner: one thread. */
#pragma once

#include "core/base/err.h"
#include "core/io/io.h"
#include "persist/aof/segment.h"

/* Payloads can imitate frames, so a search hashes at most this multiple of the remaining bytes. */
enum { SEGMENT_SEARCH_FACTOR = 16 };

/* A copy of consecutive frames of a segment, which a power loss may have taken from its file (journal_file.h). */
struct segment_patch {
    uint64_t offset;
    struct buf frames;
};

struct segment_reader {
    struct io_fs *fs;
    int fd;
    uint64_t size;  /* of the file */
    uint64_t limit; /* reading stops at this offset; initially the file size */
    struct segment_header header;
    uint64_t first; /* offset of the first frame */
    uint64_t next;  /* offset of the next frame */

    /* The frame read last. */
    struct segment_frame frame;
    uint64_t at; /* the frame's offset in the file */
    struct bytes payload;

    /* Optional; set it after opening. Called before each read and every few frames; an error counts as a read error. */
    enum err (*on_chunk)(void *ctx);
    void *ctx;

    /* Optional and borrowed; set it before the scan. */
    const struct segment_patch *patch;
    /* The part of the patch that is read in place of the file's bytes, and its offset. `size` includes it. */
    struct bytes restored;
    uint64_t restored_at;

    /* Private. */
    unsigned frames_read;
    char *window;
    size_t window_cap;
    size_t window_len;
    uint64_t window_at; /* file offset of the window's first byte */
};

enum segment_read {
    SEGMENT_READ_FRAME,
    SEGMENT_READ_END,     /* the limit was reached at the end of a frame */
    SEGMENT_READ_DAMAGED, /* no valid frame at `next`; possibly a torn write */
    SEGMENT_READ_FAULT,   /* read error; see *fault_out */
};

/* Opens the file read-only and reads its header. ERR_CORRUPT when there is no valid header, and
 * ERR_UNSUPPORTED for that of a newer version. After a failure nothing is open. */
enum err segment_reader_open(struct segment_reader *r, struct io_fs *fs, const char *path) ATTR_MUST_USE;

/* The problem and its remedy, for an error of segment_reader_open. */
const char *segment_reader_explain(enum err e);

void segment_reader_close(struct segment_reader *r);

/* Frees the buffer if it has grown for a large frame. segment_reader_next does so too, before it reads. */
void segment_reader_trim(struct segment_reader *r);

/* Sets `next` to the offset of a frame or the start of a search. */
void segment_reader_seek(struct segment_reader *r, uint64_t offset);

/* Reads the next frame and, if `is_checked`, verifies its checksum. SEGMENT_READ_FAULT sets *fault_out. */
enum segment_read segment_reader_next(struct segment_reader *r, bool is_checked, enum err *fault_out);

/* Call where the file's valid frames end. If the patch has frame `seq` at `next`, and agrees with the file before that,
 * returns true and reads from the patch from there on. The two can disagree if a version without the commit journal has
 * continued the segment. The file is not changed. */
bool segment_reader_restore(struct segment_reader *r, uint64_t seq, enum err *fault_out);

/* Writes the restored frames, if any, to the segment's file at `path`, and fsyncs it. */
enum err segment_reader_write_restored(const struct segment_reader *r, const char *path) ATTR_MUST_USE;

/* Sets *end_out to the start of the trailing zeros: at least `from`, and `limit` if there are none. */
enum err segment_reader_find_zeros(struct segment_reader *r, uint64_t from, uint64_t *end_out) ATTR_MUST_USE;

/* Searches every offset from `next` on for a valid frame. Returns true after reading one. *gave_up_out is set if the
 * search stopped because of too many false candidates. */
bool segment_reader_search(struct segment_reader *r, bool *gave_up_out, enum err *fault_out);
