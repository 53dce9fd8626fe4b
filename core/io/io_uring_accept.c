/* io_uring_accept.c: one multishot accept per listener.
 *
 * An error such as EMFILE ends the request and leaves the connection in the listen queue. An immediate retry would
 * fail again, so io_uring_accept__retry re-arms it after a back-off.
 *   I1  A uring_listener is on uring.listeners from start to stop; retry_count counts those with retry_at_ns set.
 *   I2  Stopping waits for the request's end, and frees the listener's slot. A connection in a completion that
 *       is dispatched later is closed. */
#include <liburing.h>

#include "core/base/mem.h"
#include "core/io/io_uring_ring.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

struct uring_listener {
    struct link link;
    struct io_listener *listener;
    uint32_t slot;
    bool is_armed;       /* the request's last completion has not been scanned */
    int64_t retry_at_ns; /* 0: not waiting */
};

static void arm(struct uring *u, struct uring_listener *l) {
    struct io_uring_sqe *sqe = io_uring_ring__sqe(u, IORING_OP_ACCEPT, l->listener->fd,
                                                  io_uring_ring__user_data(u, URING_ACCEPT, l->slot));
    sqe->ioprio = IORING_ACCEPT_MULTISHOT;
    sqe->accept_flags = SOCK_CLOEXEC;
    l->is_armed = true;
    io_uring_alarm__note_receiving(u, l->slot, l->listener->fd);
}

enum err io_uring_accept__start(struct uring *u, struct io_listener *listener) {
    struct uring_listener *l = mem_zalloc(sizeof *l);
    l->listener = listener;
    l->slot = io_uring_ring__take_slot(u, l);
    listener->backend = l;
    link_push_back(&u->listeners, &l->link);
    arm(u, l);
    return ERR_OK;
}

void io_uring_accept__stop(struct uring *u, struct io_listener *listener) {
    struct uring_listener *l = listener->backend;
    /* The request holds the socket, which the caller may close in order to bind its address again. A cancellation
     * either ends the request, or misses it and says so. */
    while (l->is_armed) {
        io_uring_ring__cancel(u, io_uring_ring__user_data(u, URING_ACCEPT, l->slot),
                              (uint64_t)URING_IGNORED << 56);
        io_uring_ring__await(u);
    }
    if (l->retry_at_ns != 0)
        u->retry_count--;
    io_uring_ring__free_slot(u, l->slot); /* I2 */
    link_remove(&l->link);
    mem_free(l);
    listener->backend = NULL;
}

void io_uring_accept__scan(struct uring *u, const struct io_uring_cqe *cqe) {
    struct uring_listener *l = io_uring_ring__object(u, cqe->user_data);
    l->is_armed = (cqe->flags & IORING_CQE_F_MORE) != 0; /* I2: the listener still exists */
}

static void fail_accept(struct uring *u, struct uring_listener *l, int error) {
    l->retry_at_ns = io__monotonic_ns() + IO_ACCEPT_RETRY_NS;
    u->retry_count++;
    io_uring_alarm__note_receiving(u, l->slot, -1);
    if (l->listener->on_accept_error)
        l->listener->on_accept_error(l->listener, error);
}

void io_uring_accept__complete(struct uring *u, const struct io_uring_cqe *cqe) {
    struct uring_listener *l = io_uring_ring__object(u, cqe->user_data);
    if (!l) { /* I2 */
        if (cqe->res >= 0)
            close(cqe->res);
        return;
    }
    bool has_ended = !(cqe->flags & IORING_CQE_F_MORE);
    bool is_transient =
        cqe->res >= 0 || cqe->res == -ECONNABORTED || cqe->res == -EINTR || cqe->res == -EAGAIN;
    if (has_ended && is_transient)
        arm(u, l);
    if (cqe->res >= 0)
        l->listener->on_accept(l->listener, cqe->res);
    else if (has_ended && !is_transient)
        fail_accept(u, l, -cqe->res);
}

void io_uring_accept__retry(struct uring *u, int64_t *timeout_ns) {
    if (LIKELY(u->retry_count == 0))
        return;
    int64_t now = io__monotonic_ns();
    LINK_FOR_EACH (struct uring_listener, l, &u->listeners, link) {
        if (l->retry_at_ns == 0)
            continue;
        int64_t left = l->retry_at_ns - now;
        if (left <= 0) {
            l->retry_at_ns = 0;
            u->retry_count--;
            arm(u, l);
        } else if (*timeout_ns < 0 || *timeout_ns > left) {
            *timeout_ns = left;
        }
    }
}
