/* io_uring.c: the io_uring backend's vtable, polling and dispatch.
 *
 * io_poll enters the kernel once, to submit, wait and run deferred task work. If it has sends, it enters without
 * sleeping, to see their results, and a second time only if no event has arrived meanwhile. Reaping only records the
 * window of completions [khead, reaped); received data is already in its buffers. io_dispatch handles that window.
 * Requests made by handlers are submitted by the next poll, or earlier if the queue fills; their completions wait
 * for the next iteration.
 *
 * A non-blocking poll with nothing to submit enters the kernel only if the ring flags show pending work, so spinning
 * costs no system call. io_wake writes to an eventfd that a multishot poll watches; it is never read.
 *   I1  Only completions in the window are dispatched, in order, after those spilled from an overflowed ring.
 *   I2  After io_poll, no earlier send refers to its caller's buffer.
 *
 * SQPOLL and short periodic timeouts are not used: both cost more CPU than they save. */
#include <liburing.h>

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/io_uring_ring.h"

#include <errno.h>
#include <poll.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <unistd.h>

static struct uring *uring_of(struct io *io) {
    return CONTAINER_OF(io, struct uring, base);
}

/* ---- waking ---- */

static void arm_wake(struct uring *u) {
    struct io_uring_sqe *sqe =
        io_uring_ring__sqe(u, IORING_OP_POLL_ADD, u->wake_fd, (uint64_t)URING_WAKE << 56);
    sqe->poll32_events = POLLIN;
    sqe->len = IORING_POLL_ADD_MULTI;
}

static void uring_wake(struct io *io) {
    const uint64_t one = 1;
    ssize_t n = write(uring_of(io)->wake_fd, &one, sizeof one);
    (void)n; /* can fail only after 2^64 - 2 wakes */
}

/* ---- event loop ---- */

static bool has_reaped(const struct uring *u) {
    return u->reaped != *u->ring->cq.khead || u->spill_next < u->spill_count || !link_is_empty(&u->closed);
}

/* Extends the window over all scanned completions; returns the number of events visible to the owner. */
static unsigned reap(struct uring *u) {
    const struct io_uring_cq *cq = &u->ring->cq;
    unsigned events = link_is_empty(&u->closed) ? 0 : 1;
    for (size_t i = u->spill_next; i < u->spill_count; i++)
        events += u->spill[i].user_data >> 56 >= URING_ACCEPT;
    u->reaped = u->scanned;
    for (unsigned i = *cq->khead; i != u->reaped; i++)
        events += cq->cqes[i & cq->ring_mask].user_data >> 56 >= URING_ACCEPT;
    return events;
}

/* The thread is woken unless its ring shows the input, because it may have none. */
static bool uring_has_input(struct io *io) {
    const struct uring *u = uring_of(io);
    const struct io_uring *ring = u->ring;
    if ((io_uring_smp_load_acquire(ring->sq.kflags) & (IORING_SQ_CQ_OVERFLOW | IORING_SQ_TASKRUN)) != 0 ||
        io_uring_smp_load_acquire(ring->cq.ktail) != io_uring_smp_load_acquire(ring->cq.khead))
        return true;
    enum uring_sleep sleep = atomic_load(&u->sleep);
    if (sleep == URING_NOT_WATCHED || (sleep == URING_ALARM_ARMED && !io_uring_alarm__has_rung(u)))
        return false;
    io_wake(io);
    return true;
}

/* Submits first, because a receive that is not submitted sets no flag. */
ATTR_NOINLINE static void sleep_watched(struct uring *u, int64_t timeout_ns) {
    struct io_sleep_watcher *watcher = u->base.watcher;
    if (io_uring_ring__is_due(u))
        io_uring_ring__enter(u, 0, 0);
    if (has_reaped(u) || u->scanned != *u->ring->cq.khead)
        return;
    atomic_store(&u->sleep, io_uring_alarm__arm(u) ? URING_ALARM_ARMED : URING_NO_ALARM);
    watcher->on_sleep(watcher);
    io_uring_ring__enter(u, 1, timeout_ns);
    watcher->on_wake(watcher);
    atomic_store(&u->sleep, URING_NOT_WATCHED);
    if (io_uring_ring__is_due(u)) /* what has arrived before on_wake */
        io_uring_ring__enter(u, 0, 0);
}

static unsigned uring_poll(struct io *io, int64_t timeout_ns) {
    struct uring *u = uring_of(io);
    io->iteration++;
    io_uring_accept__retry(u, &timeout_ns);
    bool may_sleep = timeout_ns != 0 && !has_reaped(u) && u->scanned == *u->ring->cq.khead;
    bool has_sends = u->sends != 0;
    while (u->sends != 0) /* I2 */
        io_uring_ring__await(u);
    may_sleep = may_sleep && !has_reaped(u) && u->scanned == *u->ring->cq.khead;
    if (may_sleep && UNLIKELY(io->watcher != NULL))
        sleep_watched(u, timeout_ns);
    else if (may_sleep)
        io_uring_ring__enter(u, 1, timeout_ns);
    else if (!has_sends && io_uring_ring__is_due(u))
        io_uring_ring__enter(u, 0, 0);
    io__update_clock(io);
    return reap(u);
}

static void handle_missed_cancel(struct uring *u, const struct io_uring_cqe *cqe) {
    struct io_stream *stream = io_uring_ring__object(u, cqe->user_data);
    if (stream)
        io_uring_send__cancel_missed(u, stream);
}

static void handle(struct uring *u, const struct io_uring_cqe *cqe) {
    switch ((enum uring_kind)(cqe->user_data >> 56)) {
    case URING_RECV: io_uring_recv__complete(u, cqe); return;
    case URING_READABLE: io_uring_bounded__complete(u, cqe); return;
    case URING_SEND: io_uring_send__complete(u, cqe); return;
    case URING_RESEND: io_uring_send__resent(u, cqe); return;
    case URING_ACCEPT: io_uring_accept__complete(u, cqe); return;
    case URING_WAKE:
        if (!(cqe->flags & IORING_CQE_F_MORE))
            arm_wake(u);
        return;
    case URING_CANCEL: handle_missed_cancel(u, cqe); return;
    case URING_DIRECT: /* handled when it was scanned */
    case URING_IGNORED: return;
    }
    attr_must_failed("completion of a known kind", __FILE__, __LINE__);
}

static void uring_dispatch(struct io *io) {
    struct uring *u = uring_of(io);
    while (u->spill_next < u->spill_count) { /* I1 */
        struct io_uring_cqe cqe = u->spill[u->spill_next++];
        handle(u, &cqe);
    }
    u->spill_next = u->spill_count = 0;

    struct io_uring_cq *cq = &u->ring->cq;
    for (unsigned done = 0; *cq->khead != u->reaped; done++) {
        unsigned head = *cq->khead;
        unsigned left = u->reaped - head;
        if (done % URING_LOOKAHEAD == 0 && left > 1)
            io_uring_recv__lookahead(u, head, MIN_OF(left, URING_LOOKAHEAD));
        struct io_uring_cqe cqe = cq->cqes[head & cq->ring_mask];
        io_uring_smp_store_release(cq->khead, head + 1);
        handle(u, &cqe);
    }
    io_uring_send__finish_closed(u);
}

/* ---- listeners, streams, files ---- */

static int64_t uring_fresh_ns(const struct io *io) {
    (void)io;
    return io__monotonic_ns();
}

static enum err uring_listener_start(struct io *io, struct io_listener *listener) {
    return io_uring_accept__start(uring_of(io), listener);
}

static void uring_listener_stop(struct io *io, struct io_listener *listener) {
    io_uring_accept__stop(uring_of(io), listener);
}

static enum err uring_stream_start(struct io *io, struct io_stream *stream) {
    struct uring *u = uring_of(io);
    stream->backend_slot = io_uring_ring__take_slot(u, stream);
    io_stream_expect_backlog(stream);
    io_uring_recv__arm(u, stream);
    return ERR_OK;
}

static void uring_stream_pause(struct io *io, struct io_stream *stream) {
    io_uring_recv__cancel(uring_of(io), stream);
}

static void uring_stream_resume(struct io *io, struct io_stream *stream) {
    io_uring_recv__arm(uring_of(io), stream);
}

static void uring_stream_send(struct io *io, struct io_stream *stream) {
    io_uring_send__start(uring_of(io), stream);
}

static bool uring_stream_detach(struct io *io, struct io_stream *stream) {
    if (stream->flags & (IO_STREAM_RECV_ARMED | IO_STREAM_RESENDING))
        return false;
    io_uring_ring__free_slot(uring_of(io), stream->backend_slot);
    return true;
}

static void uring_stream_close(struct io *io, struct io_stream *stream) {
    io_uring_send__close(uring_of(io), stream);
}

static void uring_direct_start(struct io *io, struct io_file_op **ops, unsigned count) {
    for (unsigned i = 0; i < count; i++) {
        const struct io_file_op *op = ops[i];
        uint64_t address = (uintptr_t)op;
        must(address >> 56 == 0);
        int opcode = op->kind == IO_FILE_READ ? IORING_OP_READ : IORING_OP_WRITE;
        struct io_uring_sqe *sqe =
            io_uring_ring__sqe(uring_of(io), opcode, op->fd, (uint64_t)URING_DIRECT << 56 | address);
        sqe->addr = (uintptr_t)op->data.ptr + op->done_bytes;
        sqe->len = (uint32_t)(op->data.len - op->done_bytes);
        sqe->off = op->offset + op->done_bytes;
    }
}

/* ---- opening and closing ---- */

static void uring_free(struct uring *u) {
    io_uring_alarm__deinit(u);
    io_uring_bounded__deinit(u);
    io_uring_recv__deinit(u);
    io_uring_ring__deinit(u);
    if (u->wake_fd >= 0)
        close(u->wake_fd);
    mem_free(u);
}

static void uring_close(struct io *io) {
    struct uring *u = uring_of(io);
    must(link_is_empty(&u->listeners) && link_is_empty(&u->closed));
    uring_free(u);
}

static void uring_trim(struct io *io) {
    io_uring_recv__trim(uring_of(io));
    io_uring_bounded__trim(uring_of(io));
}

static const struct io_ops uring_ops = {
    .name = "io_uring",
    .has_sockets = true,
    .close = uring_close,
    .poll = uring_poll,
    .dispatch = uring_dispatch,
    .trim = uring_trim,
    .wake = uring_wake,
    .has_input = uring_has_input,
    .fresh_ns = uring_fresh_ns,
    .fresh_wall_us = io__real_wall_us,
    .listener_start = uring_listener_start,
    .listener_stop = uring_listener_stop,
    .stream_start = uring_stream_start,
    .stream_pause = uring_stream_pause,
    .stream_resume = uring_stream_resume,
    .stream_send = uring_stream_send,
    .stream_detach = uring_stream_detach,
    .stream_close = uring_stream_close,
    .direct_start = uring_direct_start,
    .sender = &io_sender__socket_ops,
};

enum err io_uring__open(const struct io_options *options, struct io **io_out) {
    struct uring *u = mem_zalloc(sizeof *u);
    io__init(&u->base, &uring_ops);
    link_init_head(&u->closed);
    link_init_head(&u->listeners);
    u->wake_fd = -1;
    enum err e = io_uring_ring__init(u, options);
    if (e != ERR_OK) {
        mem_free(u);
        return e;
    }
    size_t bytes_max = options->recv_memory_bytes != 0 ? options->recv_memory_bytes : SIZE_MAX;
    e = io_uring_bounded__init(u, options, bytes_max / 4);
    if (e == ERR_OK)
        e = io_uring_recv__init(u, options, bytes_max - u->arena_bytes);
    if (e == ERR_OK) {
        u->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        if (u->wake_fd < 0) {
            io__set_why(options, "no descriptor left for an eventfd");
            e = ERR_LIMIT;
        }
    }
    if (e != ERR_OK) {
        uring_free(u);
        return e;
    }
    arm_wake(u);
    io__update_clock(&u->base);
    *io_out = &u->base;
    return ERR_OK;
}
