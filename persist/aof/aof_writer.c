/* aof_writer.c: writes and fsyncs the frames of one segment, with at most one write, one fsync and one preallocation in
 * flight.
 *
 * Three counters follow the frames on their way to the disk:
 *
 *   frames  1 ........ 40 | 41 ........ 47 | 48 .. 52   53 .. 55
 *           fsynced       | in page cache  | `flight`   `fill`
 *                 durable = 40     written = 47         appended = 55
 *
 * Frames are appended to `fill` while the kernel reads `flight`.
 *   I1  The file holds complete frames up to `offset`; later bytes are undefined.
 *   I2  `flight` does not change during a write and is kept until the write succeeds.
 *   I3  `durable` covers only frames whose write completed before the fsync was submitted, or is the first half of the
 *       same operation.
 *   I4  durable <= written <= appended.
 *   I5  No operation starts after a failed fsync. The kernel reports the failure once and drops the pages, so a second
 *       fsync would succeed without the data (PostgreSQL's "fsyncgate", 2018).
 *   I6  Frames are never written to a range that a preallocation in flight is zeroing.
 *
 * Parallel writes would not help: they may complete out of order, and data after a gap is unusable. The other shards
 * already give the device parallel work.
 *
 * Preallocation writes zeros, because an fsync in a range from fallocate saves much less. Concurrent fsyncs of one
 * segment would complicate the handling of errors.
 *
 * A mapped segment would report disk errors as signals, and O_DIRECT mixes badly with the buffered writes of everysec
 * and no. Giving the I/O thread the CPU sooner, by yielding or by submitting fewer sends at a time, helps writes
 * little, or at the cost of mixed workloads. */
#include "persist/aof/aof_writer.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"

enum {
    AOF_KEEP_BYTES = 256 * 1024,
    PREALLOC_MIN_BYTES = 64 * 1024, /* each preallocation adds an eighth of the file, within these bounds */
    PREALLOC_MAX_BYTES = 1024 * 1024,
    PREALLOC_WRITES_MIN = 4, /* preallocate only if this many writes fit; larger writes do not benefit */
};

void aof_writer_open(struct aof_writer *w, const struct aof_writer_options *options) {
    *w = (struct aof_writer){
        .ops = options->ops,
        .io = options->io,
        .fs = options->fs,
        .fd = options->fd,
        .tail = options->tail,
        .id = options->id,
        .appended = options->seq,
        .written = options->seq,
        .durable = options->seq,
        .base_seq = options->base_seq,
        .offset = options->offset,
    };
}

void aof_writer_close(struct aof_writer *w) {
    must(aof_writer_is_idle(w));
    tail_entry_close(&w->tail);
    buf_deinit(&w->fill);
    buf_deinit(&w->flight);
    if (w->prealloc_end > w->offset && !w->is_poisoned && io_fs_truncate(w->fs, w->fd, w->offset) != ERR_OK)
        w->prealloc_end = w->offset; /* trailing zeros are harmless */
    if (aof_writer_has_file(w))
        io_fs_close(w->fs, w->fd);
    w->fd = -1;
}

void aof_writer_trim(struct aof_writer *w) {
    buf_trim(&w->fill);
    buf_trim(&w->flight);
}

uint64_t aof_writer_append(struct aof_writer *w, struct segment_frame *frame, struct bytes payload) {
    uint64_t known = frame->is_always ? frame->known : w->durable;
    frame->seq = ++w->appended - w->base_seq;
    frame->known = known > w->base_seq ? known - w->base_seq : 0;
    if (!aof_writer_has_file(w))
        return w->appended;
    w->needs_ticket |= frame->kind != SEGMENT_MARKER;
    w->is_last_always = frame->is_always;
    w->last = segment_put_frame(&w->fill, w->id, frame, payload);
    return w->appended;
}

/* No client waits for a write that has only markers, so it takes no ticket, which others could find missing. */
static void writer_add_ticket(struct aof_writer *w) {
    if (!w->needs_ticket || w->ops->take_ticket == NULL)
        return;
    struct segment_ticket ticket;
    if (w->ops->take_ticket(w, w->is_last_always, &ticket))
        segment_add_ticket(&w->fill, w->last, &ticket);
    w->needs_ticket = false;
}

static void writer_poison(struct aof_writer *w, enum err e) {
    w->fault = e;
    w->is_poisoned = true; /* I5 */
    w->ops->on_fault(w);
}

static void writer_advance_durable(struct aof_writer *w, uint64_t seq) {
    w->synced_ns = io_now_ns(w->io);
    if (seq <= w->durable)
        return;
    w->durable = seq;
    dcheck(w->durable <= w->written && w->written <= w->appended); /* I4 */
    w->ops->on_progress(w);
}

/* Truncates a failed write so that the file ends with a complete frame (I1). The write is retried later. */
static void writer_roll_back(struct aof_writer *w, enum err e) {
    if (io_fs_truncate(w->fs, w->fd, w->offset) != ERR_OK) {
        writer_poison(w, e);
        return;
    }
    w->prealloc_end = w->offset;
    w->retry_ns = 0;
    w->fault = e;
    w->ops->on_fault(w);
}

/* Puts the buffered frames in flight, unless a failed write is to be repeated (I2). False: the write has failed. */
static bool writer_begin_write(struct aof_writer *w) {
    if (w->flight.len == 0) {
        writer_add_ticket(w);
        struct buf empty = w->flight;
        w->flight = w->fill;
        w->fill = empty;
        w->in_flight = w->appended;
    }
    enum err e = tail_entry_begin_write(&w->tail, w->in_flight - w->base_seq);
    if (e != ERR_OK)
        writer_roll_back(w, e);
    return e == ERR_OK;
}

/* True if the frames in flight now count as written. They are then passed to `copy`, unless that is NULL. */
static bool writer_end_write(struct aof_writer *w, enum err result, aof_writer_copy *copy) {
    if (result == ERR_OK)
        result = tail_entry_end_write(&w->tail, w->in_flight - w->base_seq);
    if (result != ERR_OK) {
        writer_roll_back(w, result);
        return false;
    }
    if (copy) {
        w->copied = w->in_flight;
        copy(w, w->offset, buf_bytes(&w->flight));
    }
    w->offset += w->flight.len;
    w->written = w->in_flight;
    buf_clear(&w->flight, AOF_KEEP_BYTES);
    if (w->fault != ERR_OK) {
        w->fault = ERR_OK;
        w->ops->on_fault(w);
    }
    return true;
}

static void writer_on_written(struct io_file_op *op, enum err result, size_t written) {
    struct aof_writer *w = CONTAINER_OF(op, struct aof_writer, write);
    w->is_writing = false;
    w->ops->on_latency(w, op->kind, io_now_ns(w->io) - w->write_begun_ns);
    if (w->is_poisoned)
        return;
    must(result != ERR_OK || written == w->flight.len);
    if (result != ERR_OK && op->fsync_failed)
        writer_poison(w, result);
    else if (writer_end_write(w, result, NULL))
        writer_advance_durable(w, w->written); /* I3 */
}

static void writer_on_synced(struct io_file_op *op, enum err result, size_t written) {
    struct aof_writer *w = CONTAINER_OF(op, struct aof_writer, sync);
    (void)written;
    w->is_syncing = false;
    w->ops->on_latency(w, op->kind, io_now_ns(w->io) - w->sync_begun_ns);
    if (w->is_poisoned)
        return;
    if (result != ERR_OK)
        writer_poison(w, result);
    /* I3. */
    else
        writer_advance_durable(w, w->syncing);
}

/* ---- preallocation ---- */

static void writer_on_grown(struct io_file_op *op, enum err result, size_t written) {
    struct aof_writer *w = CONTAINER_OF(op, struct aof_writer, grow);
    w->is_growing = false;
    mem_free((void *)(uintptr_t)op->data.ptr);
    if (w->is_poisoned)
        return;
    if (result == ERR_OK)
        w->prealloc_end = op->offset + written;
    else if (op->fsync_failed)
        writer_poison(w, result); /* the error may concern frames and is reported only once */
    /* Disk full: leave the remaining space for frames. */
    else
        w->retry_ns = io_now_ns(w->io) + NS_PER_S;
}

/* Extends the zero-filled range before it runs out. */
static void writer_preallocate(struct aof_writer *w) {
    uint64_t end = w->offset + w->flight.len;
    uint64_t bytes = CLAMP(w->offset / 8, PREALLOC_MIN_BYTES, PREALLOC_MAX_BYTES);
    if (w->is_growing || w->fault != ERR_OK || io_now_ns(w->io) < w->retry_ns ||
        w->flight.len > bytes / PREALLOC_WRITES_MIN || w->prealloc_end > end + bytes / 2)
        return;
    uint64_t from = MAX_OF(w->prealloc_end, end);
    w->is_growing = true;
    w->grow = (struct io_file_op){
        .kind = IO_FILE_WRITE_FSYNC,
        .fd = w->fd,
        .offset = from,
        .data = bytes_of(mem_zalloc_uncounted(bytes), bytes),
        .on_done = writer_on_grown,
    };
    io_file_submit(w->io, &w->grow);
}

/* True if the next write would overlap the range that is being zeroed (I6). */
static bool writer_must_wait_for_prealloc(const struct aof_writer *w) {
    size_t len = w->flight.len ? w->flight.len : w->fill.len + SEGMENT_LONG_LINE_MAX; /* with its ticket */
    return w->is_growing && w->offset + len > w->grow.offset;
}

/* ---- writes and fsyncs ---- */

static bool writer_can_write(const struct aof_writer *w) {
    return aof_writer_buffered(w) > 0 && !w->is_writing && !writer_must_wait_for_prealloc(w);
}

/* Writes the buffered frames synchronously. The loop repeats only after a retry, when more frames were buffered
 * meanwhile. */
static void writer_write_now(struct aof_writer *w, aof_writer_copy *copy) {
    while (writer_can_write(w)) {
        io_file_block_begin(w->io);
        bool is_written =
            writer_begin_write(w) &&
            writer_end_write(w, io_fs_write(w->fs, w->fd, buf_bytes(&w->flight), w->offset), copy);
        io_file_block_end(w->io);
        if (!is_written)
            return;
        w->ops->on_progress(w);
    }
}

void aof_writer_write(struct aof_writer *w) {
    if (!aof_writer_has_file(w)) {
        w->durable = w->written = w->appended;
        w->ops->on_progress(w);
    } else if (w->fault == ERR_OK) {
        writer_write_now(w, NULL);
    }
}

bool aof_writer_can_copy(const struct aof_writer *w) {
    return w->fault == ERR_OK && writer_can_write(w) && MAX_OF(w->durable, w->copied) == w->written;
}

void aof_writer_write_copied(struct aof_writer *w, aof_writer_copy *copy) {
    dcheck(aof_writer_can_copy(w));
    writer_write_now(w, copy);
}

void aof_writer_sync_now(struct aof_writer *w) {
    must(aof_writer_is_idle(w));
    aof_writer_write(w);
    if (w->fault != ERR_OK)
        return;
    enum err e = io_fs_fsync(w->fs, w->fd);
    if (e == ERR_OK)
        writer_advance_durable(w, w->written);
    else
        writer_poison(w, e);
}

/* Starts a background write with its fsync. */
static void writer_start_write(struct aof_writer *w) {
    if (!writer_can_write(w))
        return;
    io_file_block_begin(w->io); /* a store to the mapped tail table blocks on a frozen file system */
    w->is_writing = writer_begin_write(w);
    io_file_block_end(w->io);
    if (!w->is_writing)
        return;
    w->write_begun_ns = io_now_ns(w->io);
    w->write = (struct io_file_op){
        .kind = IO_FILE_WRITE_FSYNC,
        .fd = w->fd,
        .offset = w->offset,
        .data = buf_bytes(&w->flight),
        .on_done = writer_on_written,
    };
    io_file_submit(w->io, &w->write);
}

void aof_writer_sync(struct aof_writer *w) {
    if (w->is_syncing || w->is_poisoned || !aof_writer_has_file(w))
        return;
    w->is_syncing = true;
    w->sync_begun_ns = io_now_ns(w->io);
    w->syncing = w->written;
    w->sync = (struct io_file_op){.kind = IO_FILE_FSYNC, .fd = w->fd, .on_done = writer_on_synced};
    io_file_submit(w->io, &w->sync);
}

/* True if written frames are due for an fsync. */
static bool writer_must_sync(const struct aof_writer *w, enum aof_sync sync) {
    if (w->durable == w->written || w->is_syncing)
        return false;
    switch (sync) {
    case AOF_SYNC_NO: return false;
    case AOF_SYNC_EVERYSEC: return io_now_ns(w->io) - w->synced_ns >= NS_PER_S;
    case AOF_SYNC_ALWAYS: return !w->is_writing && w->copied != w->written;
    }
    return false;
}

bool aof_writer_flush(struct aof_writer *w, enum aof_sync sync) {
    if (!aof_writer_has_file(w)) {
        aof_writer_write(w);
        return false;
    }
    if (w->is_poisoned) /* I5 */
        return false;
    bool was_writing = w->is_writing;
    if (w->fault != ERR_OK && w->retry_ns == 0)
        w->retry_ns = io_now_ns(w->io) + NS_PER_S;
    bool may_write = w->fault == ERR_OK || io_now_ns(w->io) >= w->retry_ns;
    if (may_write && sync == AOF_SYNC_ALWAYS)
        writer_start_write(w);
    else if (may_write)
        writer_write_now(w, NULL);
    if (sync == AOF_SYNC_ALWAYS && w->is_writing)
        writer_preallocate(w);
    if (writer_must_sync(w, sync))
        aof_writer_sync(w);
    return w->is_writing && !was_writing;
}
