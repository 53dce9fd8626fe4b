/* aof_writer.h: appends frames to one AOF segment.
 *
 * Frames are buffered until the next flush. Under AOF_SYNC_NO and AOF_SYNC_EVERYSEC the flush writes them to the page
 * cache synchronously, and under the latter a background fsync follows once a second. Under AOF_SYNC_ALWAYS write and
 * fsync are one background operation; frames appended meanwhile go out with the next one (group commit).
 *
 * Room: an fsync of bytes that replace others costs half of one of bytes that the file has grown by, for the file
 * system need not note where they are. So under AOF_SYNC_ALWAYS zeros are written ahead; they are cut off when the
 * segment is closed, and what reads a segment takes zeros at its end for nothing (segment_scan.c).
 *
 * Faults: a write that fails is cut back to the last whole frame and repeated a second later, for as long as it takes
 * (ENOSPC heals); a failed fsync poisons the segment: nothing is written to it any more, because nobody can know what
 * is on the disk.
 *
 * Owner: the shard. append, write and the queries: whoever acts as the shard; flush: its own thread. */
#pragma once

#include "core/base/buf.h"
#include "core/base/err.h"
#include "core/io/io.h"
#include "persist/aof/segment.h"
#include "persist/aof/tail_table.h"

enum aof_sync { AOF_SYNC_NO, AOF_SYNC_EVERYSEC, AOF_SYNC_ALWAYS };

struct aof_writer;

struct aof_writer_ops {
    /* `written` or `durable` has risen. */
    void (*on_progress)(struct aof_writer *writer);
    /* A write or fsync has failed (writer->fault, writer->is_poisoned tell), or after a failure works again. */
    void (*on_fault)(struct aof_writer *writer);
    /* A write, an fsync, or both in one have taken so long, from their start to the turn that noticed their end. */
    void (*on_latency)(struct aof_writer *writer, enum io_file_kind kind, int64_t ns);
};

struct aof_writer {
    const struct aof_writer_ops *ops;
    struct io *io;
    struct io_fs *fs;
    int fd;
    uint64_t id;

    uint64_t appended; /* seq of the last frame taken */
    uint64_t written;  /* of the last one that the file has */
    uint64_t durable;  /* of the last one on the disk */
    enum err fault;    /* of the last operation; ERR_OK: all is well */
    bool is_poisoned;

    /* Private. */
    uint64_t before;   /* frames that earlier files hold: the file's own numbers begin behind it */
    uint64_t offset;   /* of the file: behind what is written */
    uint64_t flying;   /* last frame of the write under way */
    uint64_t syncing;  /* last frame that the fsync under way covers */
    struct buf fill;   /* frames that no write has taken */
    struct buf flight; /* frames of the write under way, or of the one to repeat */
    uint64_t room;     /* zeros are on the disk up to this offset */
    struct tail_entry tail;
    struct io_file_op write;
    struct io_file_op sync;
    struct io_file_op grow; /* zeros */
    bool is_writing;
    bool is_syncing;
    bool is_growing;
    int64_t write_begun_ns, sync_begun_ns;
    int64_t synced_ns;
    int64_t retry_ns; /* after a failed write, 0 until the next flush sets it */
};

struct aof_writer_options {
    const struct aof_writer_ops *ops;
    struct io *io;
    struct io_fs *fs;
    int fd;
    struct tail_entry tail; /* taken */
    uint64_t id;            /* of the segment */
    uint64_t offset;        /* where the next frame goes */
    uint64_t seq;           /* of the last frame in the file, which is on the disk */
    /* Where the log goes on from another file: that one's last frame, which is `seq` then; else 0. */
    uint64_t before;
};

/* Bytes of frames that are not in the file yet. */
static inline size_t aof_writer_buffered(const struct aof_writer *w) {
    return w->fill.len + w->flight.len;
}

/* Takes fd; -1: there is no file, frames are counted and forgotten. */
void aof_writer_open(struct aof_writer *w, const struct aof_writer_options *options);

/* No operation may be under way. Closes fd. */
void aof_writer_close(struct aof_writer *w);

/* Takes a frame: fills in its seq and known (`known`; durable under everysec and no) and gives the seq. Those in the
 * frame are counted from the beginning of the file, as its readers do, all others from that of the log. */
uint64_t aof_writer_append(struct aof_writer *w, struct segment_frame *frame, struct bytes payload);

/* Writes the buffered frames synchronously, unless a background write or a retry is pending. Does not use the event
 * loop, so any thread that acts as the shard may call it. Reports through the callbacks. */
void aof_writer_write(struct aof_writer *w);

/* Writes and fsyncs synchronously, for start-up. The writer must be idle. Reports through the callbacks. */
void aof_writer_sync_now(struct aof_writer *w);

/* Writes, retries and syncs as the policy demands. True when a background write began. */
bool aof_writer_flush(struct aof_writer *w, enum aof_sync sync);

/* Starts an fsync of all that is written, whatever the policy; for the end. */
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
