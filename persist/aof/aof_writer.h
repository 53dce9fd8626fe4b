/* aof_writer.h: appends frames to one AOF segment.
 *
 * Frames are buffered until the next flush. Under AOF_SYNC_NO and AOF_SYNC_EVERYSEC the flush writes them to the
 * page cache synchronously, and under the latter a background fsync follows once a second. Under AOF_SYNC_ALWAYS
 * write and fsync are one background operation; frames appended meanwhile go out with the next one (group commit).
 * Alternatively, the caller makes a copy of the frames durable (aof_writer_write_copied).
 *
 * Preallocation: an fsync after an overwrite costs half as much as one after an append, because no block mapping
 * changes. Under AOF_SYNC_ALWAYS the file is therefore extended with zeros in advance. Closing the segment truncates
 * them, and readers ignore trailing zeros (segment_scan.c).
 *
 * Errors: after a failed write the file is truncated to the last complete frame and the write is retried every
 * second, since ENOSPC can clear. A failed fsync poisons the segment: its content on disk is unknown, so it is never
 * written again.
 *
 * Thread: the holder of the shard's baton may append, write and query. Only the shard's own thread flushes. */
#pragma once

#include "core/base/buf.h"
#include "core/base/err.h"
#include "core/io/io.h"
#include "persist/aof/segment.h"
#include "persist/aof/tail_table.h"

enum aof_sync { AOF_SYNC_NO, AOF_SYNC_EVERYSEC, AOF_SYNC_ALWAYS };

struct aof_writer;

struct aof_writer_ops {
    /* `written` or `durable` has advanced. */
    void (*on_progress)(struct aof_writer *writer);
    /* A write or fsync failed (see `fault` and `is_poisoned`), or a retry succeeded. */
    void (*on_fault)(struct aof_writer *writer);
    /* Reports an operation's duration, from submission to the event loop iteration that saw it complete. */
    void (*on_latency)(struct aof_writer *writer, enum io_file_kind kind, int64_t ns);
    /* Optional. Called just before frames other than markers are written; the last is number `appended`. Outputs their
     * ticket (aof_cut.h), or returns false if they need none. With `is_always`, it names the durable writes. */
    bool (*take_ticket)(struct aof_writer *writer, bool is_always, struct segment_ticket *ticket_out);
};

struct aof_writer {
    const struct aof_writer_ops *ops;
    struct io *io;
    struct io_fs *fs;
    int fd;
    uint64_t id;

    uint64_t appended; /* number of the last frame appended */
    uint64_t written;  /* number of the last frame written to the file */
    uint64_t durable;  /* number of the last frame covered by an fsync */
    uint64_t copied;   /* number of the last frame written by aof_writer_write_copied */
    enum err fault;    /* result of the last operation */
    bool is_poisoned;  /* an fsync or a truncation has failed, so the file is never written again */

    /* Private. */
    uint64_t base_seq;         /* frames in earlier segments: number = base_seq + the frame's seq */
    uint64_t offset;           /* end of the written frames in the file */
    uint64_t in_flight;        /* last frame of the write in flight */
    uint64_t syncing;          /* last frame covered by the fsync in flight */
    struct buf fill;           /* frames not yet submitted */
    struct buf flight;         /* frames of the write in flight, or of the one to retry */
    uint64_t prealloc_end;     /* the file is zero-filled up to this offset */
    struct tail_entry tail;    /* this segment's entry in the tail table */
    struct segment_place last; /* of the last frame in `fill` */
    bool is_last_always;       /* that frame is of appendfsync always */
    bool needs_ticket;         /* `fill` has other frames than markers */
    struct io_file_op write;
    struct io_file_op sync;
    struct io_file_op grow; /* preallocation */
    bool is_writing;
    bool is_syncing;
    bool is_growing;
    int64_t write_begun_ns, sync_begun_ns;
    int64_t synced_ns; /* when the last fsync completed */
    /* No write is retried, and no space preallocated, before this time. 0: not set yet; -1: see aof_writer_retry. */
    int64_t retry_ns;
};

struct aof_writer_options {
    const struct aof_writer_ops *ops;
    struct io *io;
    struct io_fs *fs;
    int fd;
    struct tail_entry tail; /* the entry in the tail table; taken */
    uint64_t id;            /* of the segment */
    uint64_t offset;        /* where the next frame goes */
    uint64_t seq;           /* number of the last frame in the file, which is durable */
    /* The number that precedes the file's first frame. Equals `seq` after a segment rotation. */
    uint64_t base_seq;
};

/* Bytes of frames that are not in the file yet. */
static inline size_t aof_writer_buffered(const struct aof_writer *w) {
    return w->fill.len + w->flight.len;
}

/* Takes options->fd. If it is -1, frames are counted and discarded. */
void aof_writer_open(struct aof_writer *w, const struct aof_writer_options *options);

/* Frees the empty buffers. */
void aof_writer_trim(struct aof_writer *w);

/* Closes the file. The writer must be idle. */
void aof_writer_close(struct aof_writer *w);

/* Copies a frame into the buffer and returns its number. Sets frame->seq and frame->known, both relative to this file.
 * Frame numbers continue across segments. Under appendfsync always the caller passes the number of the last
 * acknowledged frame in frame->known; otherwise `durable` is used. */
uint64_t aof_writer_append(struct aof_writer *w, struct segment_frame *frame, struct bytes payload);

/* Writes the buffered frames synchronously, unless a background write or a retry is pending. Does not use the event
 * loop, so any holder of the shard's baton may call it. Reports through the callbacks. */
void aof_writer_write(struct aof_writer *w);

/* True if frames can be written now, and all earlier ones have been copied or fsynced. */
bool aof_writer_can_copy(const struct aof_writer *w);

/* Borrows frames that are in the file at `offset`. The last of them is number w->copied. */
typedef void aof_writer_copy(struct aof_writer *w, uint64_t offset, struct bytes frames);

/* Like aof_writer_write, and passes the frames to `copy` if the write succeeds. AOF_SYNC_ALWAYS starts no fsync for
 * them. Requires aof_writer_can_copy. */
void aof_writer_write_copied(struct aof_writer *w, aof_writer_copy *copy);

/* Writes and fsyncs synchronously, for start-up. The writer must be idle. Reports through the callbacks. */
void aof_writer_sync_now(struct aof_writer *w);

/* Writes, retries and syncs as the policy demands. True when a background write began. */
bool aof_writer_flush(struct aof_writer *w, enum aof_sync sync);

/* Makes the next flush repeat a failed write, instead of waiting for the second to pass. */
static inline void aof_writer_retry(struct aof_writer *w) {
    w->retry_ns = -1;
}

/* True if the last operation has failed, and no retry that aof_writer_retry has asked for is still to end. */
static inline bool aof_writer_has_failed(const struct aof_writer *w) {
    return w->is_poisoned || (w->fault != ERR_OK && w->retry_ns != -1);
}

/* Starts an fsync of all written frames, regardless of the policy. */
void aof_writer_sync(struct aof_writer *w);

static inline bool aof_writer_is_idle(const struct aof_writer *w) {
    return !w->is_writing && !w->is_syncing && !w->is_growing;
}

static inline bool aof_writer_has_file(const struct aof_writer *w) {
    return w->fd >= 0;
}

/* True when a flush would start a write at once. */
static inline bool aof_writer_has_work(const struct aof_writer *w) {
    return w->fill.len > 0 && !w->is_writing && w->fault == ERR_OK;
}
