/* io_uring_send.c: sends, short sends and closing.
 *
 * A send does not wait for socket space, and io_poll returns only after its completion. io_uring_send__scan saves the
 * remainder of a short send, so the caller can always reuse its buffer.
 *
 * A resend waits for socket space with a poll request, and then transmits with send(2). A send request that waits would
 * end up blocking a kernel worker if the peer causes wake-ups and does not read. Until all is sent the stream is BUSY,
 * because concurrent sends could reorder data.
 *
 * Many kernels end every poll at once if the peer has half-closed, even if nobody has asked for POLLRDHUP
 * (IO_POLL_UNMASK in Linux's io_uring/poll.c). So a resend always asks for it, and after a poll that brings no space it
 * waits for a timeout instead, which doubles until the peer reads again.
 *
 * Closing cancels the requests in flight. After the last completion it closes the socket and calls on_closed.
 *   I1  A stream has at most one send or resend in flight.
 *   I2  RESENDING is set from a resend's submission to its completion.
 *   I3  A stream on the `closed` list has neither RECV_ARMED nor RESENDING set. It stays there while its last send is
 *       in flight, which could otherwise go to the next socket with that descriptor. */
#include <liburing.h>

#include "core/io/io_uring_ring.h"

#include "core/base/min_max.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

/* The wait after 1, 2 and more resends in a row that found no space. */
static const struct __kernel_timespec resend_delays[] = {
    {.tv_nsec = 1 * NS_PER_MS},  {.tv_nsec = 2 * NS_PER_MS},   {.tv_nsec = 4 * NS_PER_MS},
    {.tv_nsec = 8 * NS_PER_MS},  {.tv_nsec = 16 * NS_PER_MS},  {.tv_nsec = 32 * NS_PER_MS},
    {.tv_nsec = 64 * NS_PER_MS}, {.tv_nsec = 128 * NS_PER_MS},
};

void io_uring_send__start(struct uring *u, struct io_stream *stream) { /* I1: io.c has checked it */
    uint64_t id = io_uring_ring__user_data(u, URING_SEND, stream->backend_slot);
    struct io_uring_sqe *sqe = io_uring_ring__sqe(u, IORING_OP_SEND, stream->fd, id);
    sqe->addr = (uint64_t)(uintptr_t)stream->sending.ptr;
    sqe->len = (uint32_t)MIN_OF(stream->sending.len, IO_TRANSFER_BYTES_MAX);
    sqe->msg_flags = MSG_DONTWAIT | MSG_NOSIGNAL;
    u->sends++;
}

static void resend(struct uring *u, struct io_stream *stream) {
    stream->flags |= IO_STREAM_RESENDING; /* I2 */
    uint64_t id = io_uring_ring__user_data(u, URING_RESEND, stream->backend_slot);
    if (stream->idle_resends == 0) {
        io_uring_ring__poll(u, stream->fd, POLLOUT | POLLRDHUP, id);
        return;
    }
    struct io_uring_sqe *sqe = io_uring_ring__sqe(u, IORING_OP_TIMEOUT, -1, id);
    sqe->addr = (uint64_t)(uintptr_t)&resend_delays[stream->idle_resends - 1];
    sqe->len = 1;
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

bool io_uring_send__scan(struct uring *u, const struct io_uring_cqe *cqe) {
    struct io_stream *stream = io_uring_ring__object(u, cqe->user_data);
    dcheck(stream); /* I3 */
    u->sends--;
    size_t sent = cqe->res > 0 ? (size_t)cqe->res : 0;
    if (LIKELY(sent == stream->sending.len))
        return true;
    if (is_short(cqe->res) && !(stream->flags & IO_STREAM_CLOSING)) {
        io__keep_rest(stream, sent);
        resend(u, stream);
    }
    return false;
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
    if (stream->flags & IO_STREAM_CLOSING) {
        io_uring_send__check_closed(u, stream);
        return;
    }
    ssize_t sent = io__send_what_fits(stream, io__rest(stream));
    if (sent < 0) {
        fail_pending_send(stream);
        return;
    }
    stream->idle_resends = sent > 0 ? 0 : (uint8_t)MIN_OF(stream->idle_resends + 1U, COUNT_OF(resend_delays));
    io__advance_rest(stream, (size_t)sent);
    if (stream->unsent_bytes > 0) {
        resend(u, stream);
        return;
    }
    io__drop_rest(stream);
    stream->ops->on_drained(stream);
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

void io_uring_send__finish_closed(struct uring *u) {
    /* on_closed may free the stream and close other streams. Those streams wait for the next dispatch. */
    struct link *last = u->closed.prev;
    for (bool more = !link_is_empty(&u->closed); more;) {
        struct link *node = link_pop_front(&u->closed);
        more = node != last;
        struct io_stream *stream = CONTAINER_OF(node, struct io_stream, link);
        if (io_stream_is_borrowing(stream)) { /* I3 */
            link_push_back(&u->closed, node);
            continue;
        }
        io__drop_rest(stream);
        io_uring_ring__free_slot(u, stream->backend_slot);
        u->base.syscalls++;
        if (!(stream->flags & IO_STREAM_KEEPS_SOCKET))
            close(stream->fd);
        stream->ops->on_closed(stream);
    }
}
