/* io_uring_send.c: sends, short sends and closing.
 *
 * A send uses IOSQE_CQE_SKIP_SUCCESS with MSG_DONTWAIT | MSG_WAITALL: it finishes during submission and posts a
 * completion only if it was short or failed. io_uring_send__scan saves the remainder of a short send before io_poll
 * returns, so the caller can always reuse its buffer.
 *
 * A resend request, which waits for socket space, transmits the remainder and reports partial progress, which the idle
 * timeout needs. Until all is sent the stream is BUSY, because concurrent sends could reorder data.
 *
 * Closing cancels the requests in flight, queues the close after the last send, and calls on_closed after the last
 * completion.
 *   I1  A stream has at most one send or resend in flight.
 *   I2  RESENDING is set from a resend's submission to its completion; `rest` is not freed meanwhile.
 *   I3  A stream on the `closed` list has neither RECV_ARMED nor RESENDING set. Only a queued send can still
 *       complete, and the freed slot's generation filters that out. */
#include <liburing.h>

#include "core/io/io_uring_ring.h"

#include "core/base/min_max.h"

#include <errno.h>
#include <sys/socket.h>

static void prepare(struct uring *u, struct io_stream *stream, enum uring_kind kind, struct bytes data,
                    int flags) {
    uint64_t id = io_uring_ring__user_data(u, kind, stream->backend_slot);
    struct io_uring_sqe *sqe = io_uring_ring__sqe(u, IORING_OP_SEND, stream->fd, id);
    bool is_capped = data.len > IO_TRANSFER_BYTES_MAX;
    sqe->addr = (uint64_t)(uintptr_t)data.ptr;
    sqe->len = (uint32_t)MIN_OF(data.len, IO_TRANSFER_BYTES_MAX);
    sqe->msg_flags = (uint32_t)(flags | MSG_NOSIGNAL);
    if (kind == URING_SEND && !is_capped)
        sqe->flags = IOSQE_CQE_SKIP_SUCCESS;
}

void io_uring_send__start(struct uring *u, struct io_stream *stream) {
    prepare(u, stream, URING_SEND, stream->sending, MSG_DONTWAIT | MSG_WAITALL); /* I1: io.c has checked it */
}

static void resend(struct uring *u, struct io_stream *stream) {
    stream->flags |= IO_STREAM_RESENDING; /* I2 */
    prepare(u, stream, URING_RESEND, io__rest(stream), 0);
}

/* True if the result of a send only means that the socket's buffer is full. */
static bool is_short(int result) {
    return result >= 0 || result == -EAGAIN || result == -EINTR;
}

static void fail_pending_send(struct io_stream *stream) {
    io__fail_send(stream);
    if (!(stream->flags & IO_STREAM_CLOSING))
        stream->ops->on_drained(stream);
}

void io_uring_send__scan(struct uring *u, const struct io_uring_cqe *cqe) {
    struct io_stream *stream = io_uring_ring__object(u, cqe->user_data);
    if (!stream || !is_short(cqe->res))
        return;
    size_t sent = cqe->res > 0 ? (size_t)cqe->res : 0;
    if (sent < stream->sending.len && !(stream->flags & IO_STREAM_CLOSING)) {
        io__keep_rest(stream, sent);
        resend(u, stream);
    }
}

void io_uring_send__complete(struct uring *u, const struct io_uring_cqe *cqe) {
    struct io_stream *stream = io_uring_ring__object(u, cqe->user_data);
    if (stream && !is_short(cqe->res))
        fail_pending_send(stream);
}

void io_uring_send__resent(struct uring *u, const struct io_uring_cqe *cqe) {
    struct io_stream *stream = io_uring_ring__object(u, cqe->user_data);
    must(stream && (stream->flags & IO_STREAM_RESENDING));
    stream->flags &= ~(uint32_t)IO_STREAM_RESENDING; /* I2 */
    if (cqe->res > 0)
        io__advance_rest(stream, (size_t)cqe->res);
    if (stream->flags & IO_STREAM_CLOSING) {
        io_uring_send__check_closed(u, stream);
    } else if (!is_short(cqe->res)) {
        fail_pending_send(stream);
    } else if (stream->unsent_bytes > 0) {
        resend(u, stream);
    } else {
        io__drop_rest(stream);
        stream->ops->on_drained(stream);
    }
}

/* ---- closing ---- */

void io_uring_send__close(struct uring *u, struct io_stream *stream) {
    io_uring_recv__cancel(u, stream);
    if (stream->flags & IO_STREAM_RESENDING)
        io_uring_ring__cancel(u, io_uring_ring__user_data(u, URING_RESEND, stream->backend_slot),
                              io_uring_ring__user_data(u, URING_CANCEL, stream->backend_slot));
    io_uring_send__check_closed(u, stream);
}

void io_uring_send__check_closed(struct uring *u, struct io_stream *stream) {
    if (stream->flags & (IO_STREAM_RECV_ARMED | IO_STREAM_RESENDING))
        return;
    if (!link_is_linked(&stream->link))
        link_push_back(&u->closed, &stream->link); /* I3 */
}

void io_uring_send__cancel_missed(struct uring *u, struct io_stream *stream) {
    /* The request may have been between two attempts, where a cancel does not see it. */
    bool is_closing = (stream->flags & IO_STREAM_CLOSING) != 0;
    stream->flags &= ~(uint32_t)IO_STREAM_RECV_CANCEL;
    if (is_closing || (stream->flags & IO_STREAM_PAUSED))
        io_uring_recv__cancel(u, stream);
    if (is_closing && (stream->flags & IO_STREAM_RESENDING))
        io_uring_ring__cancel(u, io_uring_ring__user_data(u, URING_RESEND, stream->backend_slot),
                              io_uring_ring__user_data(u, URING_CANCEL, stream->backend_slot));
}

#if defined(__SANITIZE_THREAD__) && __has_include(<sanitizer/linux_syscall_hooks.h>)
#include <sanitizer/linux_syscall_hooks.h>
#endif

/* TSan sees neither a close by io_uring nor openat. Without this, it takes a file for the socket that had its number
 * before. */
static void report_close_to_tsan([[maybe_unused]] int fd) {
#ifdef __sanitizer_syscall_pre_close
    __sanitizer_syscall_pre_close(fd);
#endif
}

void io_uring_send__finish_closed(struct uring *u) {
    /* on_closed may free the stream and close other streams. Those streams wait for the next dispatch, because their
     * last sends have not been submitted yet. */
    struct link *last = u->closed.prev;
    for (bool more = !link_is_empty(&u->closed); more;) {
        struct link *node = link_pop_front(&u->closed);
        more = node != last;
        struct io_stream *stream = CONTAINER_OF(node, struct io_stream, link);
        io__drop_rest(stream);
        if (!(stream->flags & IO_STREAM_KEEPS_SOCKET)) {
            report_close_to_tsan(stream->fd);
            struct io_uring_sqe *sqe =
                io_uring_ring__sqe(u, IORING_OP_CLOSE, stream->fd, (uint64_t)URING_CLOSE << 56);
            sqe->flags = IOSQE_CQE_SKIP_SUCCESS;
        }
        io_uring_ring__free_slot(u, stream->backend_slot);
        stream->ops->on_closed(stream);
    }
}
