/* io_uring_recv.c: one multishot receive per stream, with one provided buffer ring per shard.
 *
 * Idle connections use no receive memory. Buffers are large because a receive fills at most one, and small ones
 * would fragment pipelines. With incremental consumption (Linux 6.12) many receives share a 1 MiB buffer; older
 * kernels use a whole buffer per receive and get more, smaller ones.
 *
 * on_data reads directly from these buffers. A buffer is recycled after its last completion is handled and becomes
 * visible to the kernel at the next io_uring_recv__publish.
 *   I1  buf_offset[b] is where the next receive into buffer b starts; 0 if it is unused.
 *   I2  A buffer is in the ring, being filled by the kernel, or held for its final completion.
 *   I3  RECV_ARMED is set from the request until a completion without F_MORE.
 *   I4  A buffer is not recycled while a handler reads it, even if a nested dispatch handles its final completion.
 *   I5  In incremental mode the kernel keeps its write position in the ring entry, and touches the entry and the
 *       buffers only during io_uring_enter. Once all data is consumed, the owner can therefore rewind it, so receives
 *       reuse a few cached pages instead of cycling through all buffers.
 *   I6  Only multishot receives select these buffers.
 *
 * I1 and I5 rest on I6. A completion does not say where its data is, so the offsets are sums of the lengths received.
 * But a receive that runs in a kernel worker consumes the length that it asked for, at any time (io_ring_buffer_select
 * in Linux's io_uring/kbuf.c), and one stream would get the bytes of another. Kernels that have incremental buffers
 * never let a worker receive for a multishot request on a socket (io_wq_submit_work). Older ones may, which does no
 * harm to whole buffers.
 *
 * A multishot receive has no limit, and may take megabytes in one poll. So a stream with a planned receive or a backlog
 * uses io_uring_bounded.c instead, once the multishot request has ended. So does a stamped one.
 *
 * A request ends on -ENOBUFS or completion queue overflow. It is re-armed when its last completion is handled, and
 * submitted after the recycled buffers are published.
 *
 * The kernel's own cap on a multishot receive (Linux 6.17) would not do, because it applies only after a receive
 * that reaches it. */
#include <liburing.h>

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/optimization.h"
#include "core/io/io_uring_ring.h"

#include <errno.h>
#include <poll.h>
#include <sys/mman.h>

/* Missing from older kernel headers. */
#define PBUF_RING_INC  2U        /* registration flag: consume buffers incrementally */
#define CQE_F_BUF_MORE (1U << 4) /* completion flag: the kernel keeps using the buffer */

#define INCREMENTAL_COUNT     8
#define INCREMENTAL_BYTES     (1U << 20)
#define INCREMENTAL_BYTES_MIN (32U << 10)
#define WHOLE_COUNT           256
#define WHOLE_BYTES           (64U << 10)
#define WHOLE_BYTES_MIN       (4U << 10)

#define BUF_COUNT_MIN 4
#define BUF_COUNT_MAX WHOLE_COUNT
#define BUF_GROUP     0

/* ---- the buffers ---- */

static void recycle_buffer(struct uring *u, unsigned index) {
    u->buf_offset[index] = 0; /* I1 */
    io_uring_buf_ring_add(u->bufs, u->buf_memory + (size_t)index * u->buf_bytes, u->buf_bytes,
                          (unsigned short)index, io_uring_buf_ring_mask(u->buf_count),
                          (int)u->buf_unpublished);
    u->buf_unpublished++;
}

static bool is_all_read(const struct uring *u) {
    return u->buf_viewed == 0 && u->spill_next == u->spill_count &&
           *u->ring->cq.khead == io_uring_smp_load_acquire(u->ring->cq.ktail);
}

/* Resets the kernel's write position in the current buffer (I5). */
static void rewind_buffer(struct uring *u) {
    struct io_uring_buf *entry = &u->bufs->bufs[u->buf_filled & (u->buf_count - 1)];
    uint32_t *offset = &u->buf_offset[entry->bid];
    uint64_t begin = (uint64_t)(uintptr_t)(u->buf_memory + (size_t)entry->bid * u->buf_bytes);
    if (*offset == 0 || entry->addr != begin + *offset)
        return;
#ifndef NDEBUG
    memset(u->buf_memory + (size_t)entry->bid * u->buf_bytes, 0xdb, *offset); /* poison */
#endif
    entry->addr = begin;
    entry->len = u->buf_bytes;
    *offset = 0;
}

void io_uring_recv__publish(struct uring *u) {
    if (OPTIMIZATION(buffer_rewind) && u->buf_incremental && is_all_read(u))
        rewind_buffer(u);
    if (u->buf_unpublished == 0)
        return;
    io_uring_buf_ring_advance(u->bufs, (int)u->buf_unpublished);
    u->buf_unpublished = 0;
}

/* Only in incremental mode is it certain that the kernel is not writing to the buffers (I5). */
void io_uring_recv__trim(struct uring *u) {
    if (u->buf_incremental && is_all_read(u) && !io_uring_cq_has_overflow(u->ring))
        mem_discard(u->buf_memory, (size_t)u->buf_count * u->buf_bytes);
}

/* The ring must start at a boundary of the system's pages, which may have 64 KiB. It has room for any `buf_count`. */
static const size_t BUF_RING_BYTES = BUF_COUNT_MAX * sizeof(struct io_uring_buf);

static bool register_ring(struct uring *u, unsigned count, unsigned flags) {
    struct io_uring_buf_reg reg = {
        .ring_addr = (uint64_t)(uintptr_t)u->bufs,
        .ring_entries = count,
        .bgid = BUF_GROUP,
#ifdef HAVE_URING_BUF_REG_FLAGS
        .flags = (uint16_t)flags,
#else
        .pad = (uint16_t)flags,
#endif
    };
    if (io_uring_register_buf_ring(u->ring, &reg, 0) != 0)
        return false;
    u->buf_count = count;
    return true;
}

static unsigned power_of_two(unsigned count) {
    unsigned p = 1;
    while (p < count && p < BUF_COUNT_MAX)
        p *= 2;
    return p;
}

/* The number of buffers: `count`, or fewer if `bytes_max` for all would make them shorter than `bytes_min`. */
static unsigned fit_buffer_count(const struct io_options *options, size_t bytes_max, unsigned count,
                                 size_t bytes_min) {
    if (options->recv_buf_count != 0)
        return power_of_two(options->recv_buf_count);
    while (count > BUF_COUNT_MIN && count * bytes_min > bytes_max)
        count /= 2;
    return count;
}

enum err io_uring_recv__init(struct uring *u, const struct io_options *options, size_t bytes_max) {
    u->bufs = io_uring_ring__map(options, BUF_RING_BYTES);
    if (!u->bufs)
        return ERR_NOMEM;
    unsigned incremental_count =
        fit_buffer_count(options, bytes_max, INCREMENTAL_COUNT, INCREMENTAL_BYTES_MIN);
    unsigned whole_count = fit_buffer_count(options, bytes_max, WHOLE_COUNT, WHOLE_BYTES_MIN);
    u->buf_incremental = !options->recv_buf_whole && register_ring(u, incremental_count, PBUF_RING_INC);
    if (!u->buf_incremental && !register_ring(u, whole_count, 0)) {
        io__set_why(options, "this kernel's io_uring has no rings of provided buffers");
        return ERR_UNSUPPORTED;
    }
    unsigned wanted_bytes = options->recv_buf_bytes ? options->recv_buf_bytes
                                                    : (u->buf_incremental ? INCREMENTAL_BYTES : WHOLE_BYTES);
    u->buf_bytes = (unsigned)MIN_OF(wanted_bytes, bytes_max / u->buf_count);
    u->buf_memory = io_uring_ring__map(options, (size_t)u->buf_count * u->buf_bytes);
    if (!u->buf_memory)
        return ERR_NOMEM;
    u->buf_offset = mem_zalloc(u->buf_count * sizeof *u->buf_offset);
    for (unsigned i = 0; i < u->buf_count; i++)
        recycle_buffer(u, i);
    io_uring_recv__publish(u);
    return ERR_OK;
}

void io_uring_recv__deinit(struct uring *u) {
    if (u->buf_count != 0)
        (void)io_uring_unregister_buf_ring(u->ring, BUF_GROUP);
    if (u->buf_memory)
        munmap(u->buf_memory, (size_t)u->buf_count * u->buf_bytes);
    if (u->bufs)
        munmap(u->bufs, BUF_RING_BYTES);
    mem_free(u->buf_offset);
}

/* ---- requests ---- */

void io_uring_recv__arm(struct uring *u, struct io_stream *stream) {
    if (stream->flags & IO_STREAM_RECV_ARMED)
        return;
    bool is_receiving = !(stream->flags & (IO_STREAM_PAUSED | IO_STREAM_ENDED | IO_STREAM_CLOSING));
    io_uring_alarm__note_receiving(u, stream->backend_slot, is_receiving ? stream->fd : -1);
    if (!is_receiving)
        return;
    stream->flags |= IO_STREAM_RECV_ARMED; /* I3 */
    u->base.has_new_receiver = true;
    if (stream->recv_bytes != 0 || (stream->flags & (IO_STREAM_HAS_BACKLOG | IO_STREAM_STAMPED))) {
        stream->flags |= IO_STREAM_RECV_BOUNDED;
        io_uring_ring__poll(u, stream->fd, POLLIN,
                            io_uring_ring__user_data(u, URING_READABLE, stream->backend_slot));
        return;
    }
    uint64_t id = io_uring_ring__user_data(u, URING_RECV, stream->backend_slot);
    struct io_uring_sqe *sqe = io_uring_ring__sqe(u, IORING_OP_RECV, stream->fd, id);
    sqe->ioprio = IORING_RECV_MULTISHOT; /* I6 */
    sqe->flags |= IOSQE_BUFFER_SELECT;
    sqe->buf_group = BUF_GROUP;
}

void io_uring_recv__cancel(struct uring *u, struct io_stream *stream) {
    if ((stream->flags & (IO_STREAM_RECV_ARMED | IO_STREAM_RECV_CANCEL)) != IO_STREAM_RECV_ARMED)
        return;
    stream->flags |= IO_STREAM_RECV_CANCEL;
    enum uring_kind kind = stream->flags & IO_STREAM_RECV_BOUNDED ? URING_READABLE : URING_RECV;
    io_uring_ring__cancel(u, io_uring_ring__user_data(u, kind, stream->backend_slot),
                          io_uring_ring__user_data(u, URING_CANCEL, stream->backend_slot));
}

/* ---- completions ---- */

void io_uring_recv__deliver(struct io_stream *stream, int result, const char *data) {
    if (stream->flags & (IO_STREAM_ENDED | IO_STREAM_CLOSING))
        return;
    if (result > 0) {
        stream->recv_bytes = 0;
        stream->ops->on_data(stream, bytes_of(data, (size_t)result));
        return;
    }
    switch (-result) {
    case ENOBUFS:
    case ECANCELED:
    case EAGAIN:
    case EINTR: return; /* the request has ended, the stream has not */
    case 0:
        stream->flags |= IO_STREAM_ENDED;
        stream->ops->on_end(stream, ERR_CLOSED);
        return;
    default:
        stream->flags |= IO_STREAM_ENDED | IO_STREAM_BROKEN;
        stream->ops->on_end(stream, err_from_errno(-result));
        return;
    }
}

/* Calls the stream's handler with data in a provided buffer. Recycles the buffer once the kernel has finished with it
 * and no handler is reading it. */
static void deliver_view(struct uring *u, struct io_stream *stream, const struct io_uring_cqe *cqe,
                         const char *data) {
    unsigned outer = u->buf_viewed;
    unsigned index = cqe->flags >> IORING_CQE_BUFFER_SHIFT;
    bool has_buffer = (cqe->flags & IORING_CQE_F_BUFFER) != 0;
    bool is_last = has_buffer && !(cqe->flags & CQE_F_BUF_MORE);
    u->buf_filled += is_last;
    if (outer == 0 && has_buffer)
        u->buf_viewed = index + 1;
    io_uring_recv__deliver(stream, cqe->res, data);
    u->buf_viewed = outer;
    if (outer == 0) {
        is_last |= u->buf_viewed_is_done;
        u->buf_viewed_is_done = false;
    } else if (has_buffer && outer == index + 1) { /* I4 */
        u->buf_viewed_is_done |= is_last;
        return;
    }
    if (is_last)
        recycle_buffer(u, index); /* I2 */
}

static bool is_received(const struct io_uring_cqe *cqe) {
    return cqe->user_data >> 56 == URING_RECV && (cqe->flags & IORING_CQE_F_BUFFER) && cqe->res > 0;
}

void io_uring_recv__lookahead(struct uring *u, unsigned head, unsigned count) {
    const struct io_uring_cq *cq = &u->ring->cq;
    unsigned index = BUF_COUNT_MAX;
    const char *at = NULL;
    for (unsigned i = 0; i < count; i++) {
        const struct io_uring_cqe *cqe = &cq->cqes[(head + i) & cq->ring_mask];
        if (!is_received(cqe))
            continue;
        if (cqe->flags >> IORING_CQE_BUFFER_SHIFT != index) { /* buffers are filled one after the other */
            index = cqe->flags >> IORING_CQE_BUFFER_SHIFT;
            at = u->buf_memory + (size_t)index * u->buf_bytes + u->buf_offset[index];
        }
        struct io_stream *stream = io_uring_ring__object(u, cqe->user_data);
        if (stream && stream->ops->on_lookahead && !(stream->flags & (IO_STREAM_ENDED | IO_STREAM_CLOSING)))
            stream->ops->on_lookahead(stream, bytes_of(at, (size_t)cqe->res));
        at += cqe->res;
    }
}

void io_uring_recv__continue(struct uring *u, const struct io_uring_cqe *cqe) {
    struct io_stream *stream = io_uring_ring__object(u, cqe->user_data);
    if (!stream) /* closed by a nested dispatch */
        return;
    if (stream->flags & IO_STREAM_CLOSING)
        io_uring_send__check_closed(u, stream);
    else if (!(cqe->flags & IORING_CQE_F_MORE))
        io_uring_recv__arm(u, stream);
    else if (UNLIKELY(stream->recv_bytes != 0))
        io_uring_recv__cancel(u, stream);
}

void io_uring_recv__complete(struct uring *u, const struct io_uring_cqe *cqe) {
    unsigned index = cqe->flags >> IORING_CQE_BUFFER_SHIFT;
    const char *data = NULL;
    if (cqe->res > 0) {
        dcheck(cqe->flags & IORING_CQE_F_BUFFER);
        dcheck(index < u->buf_count);
        data = u->buf_memory + (size_t)index * u->buf_bytes + u->buf_offset[index];
        u->buf_offset[index] += (uint32_t)cqe->res; /* I1 */
        dcheck(u->buf_offset[index] <= u->buf_bytes);
    }

    struct io_stream *stream = io_uring_ring__object(u, cqe->user_data);
    dcheck(stream);
    if (!(cqe->flags & IORING_CQE_F_MORE))
        stream->flags &= ~(uint32_t)(IO_STREAM_RECV_ARMED | IO_STREAM_RECV_CANCEL); /* I3 */
    deliver_view(u, stream, cqe, data);
    io_uring_recv__continue(u, cqe);
}
