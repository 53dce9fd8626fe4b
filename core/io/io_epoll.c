/* io_epoll.c: the fallback backend, for older kernels and containers that forbid io_uring.
 *
 * io_poll performs the queued sends, waits, then reads ready sockets into an arena and accepts connections. Each
 * stream gets one recv of up to 64 KiB per iteration. Readiness is level-triggered, so the remainder is reported
 * again and no stream starves.
 *
 * A descriptor is registered for input while its stream is reading, and for output during a short send. Otherwise it
 * is removed from the set: epoll always reports errors and hang-ups, so a paused, disconnected stream would make the
 * loop spin.
 *
 * io_wake writes to an edge-triggered eventfd, which is never read. Linux AIO signals the same eventfd.
 *   I1  A stream is on `sends` from io_stream_send to the next poll. A closing stream is then on `closes` until its
 *       socket is closed.
 *   I2  WATCH_IN and WATCH_OUT mirror the epoll set; with neither, the descriptor is not registered.
 *   I3  epoll_event.data is an aligned pointer with a tag in its low bits. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/io/io_aio.h"
#include "core/io/io_backend.h"
#include "core/io/io_reaped.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#define EVENTS_PER_POLL  512
#define ARENA_BYTES      ((size_t)2 << 20)
#define RECV_BYTES       ((size_t)64 << 10)
#define RECV_BYTES_MIN   ((size_t)16 << 10) /* with less arena space, read in the next iteration */
#define ACCEPTS_PER_POLL 256

enum { TAG_STREAM = 0, TAG_LISTENER = 1, TAG_WAKE = 2, TAG_MASK = 3 };

struct epoll_listener {
    struct link link;
    struct io_listener *listener;
    int64_t retry_at_ns; /* 0: not waiting */
};

struct epoll {
    struct io base;
    int epoll_fd;
    int wake_fd;
    unsigned retry_count;
    struct link sends;
    struct link closes;
    struct link listeners;
    struct io_reaped reaped;
    struct io_aio aio;
    struct epoll_event events[EVENTS_PER_POLL];
};

static struct epoll *epoll_of(struct io *io) {
    return CONTAINER_OF(io, struct epoll, base);
}

/* ---- epoll registration ---- */

static int control(struct epoll *e, int op, int fd, uint32_t events, void *object, unsigned tag) {
    struct epoll_event event = {.events = events, .data.u64 = (uint64_t)(uintptr_t)object | tag};
    e->base.syscalls++;
    return epoll_ctl(e->epoll_fd, op, fd, &event);
}

/* Updates the stream's registration to match its flags. */
static bool watch(struct epoll *e, struct io_stream *stream) {
    uint32_t wanted = 0;
    if (!(stream->flags & (IO_STREAM_PAUSED | IO_STREAM_ENDED | IO_STREAM_CLOSING)))
        wanted |= IO_STREAM_WATCH_IN;
    if ((stream->flags & (IO_STREAM_BUSY | IO_STREAM_BROKEN | IO_STREAM_CLOSING)) == IO_STREAM_BUSY)
        wanted |= IO_STREAM_WATCH_OUT;
    uint32_t have = stream->flags & (IO_STREAM_WATCH_IN | IO_STREAM_WATCH_OUT);
    if (wanted == have)
        return true;
    uint32_t events = (wanted & IO_STREAM_WATCH_IN ? (uint32_t)(EPOLLIN | EPOLLRDHUP) : 0) |
                      (wanted & IO_STREAM_WATCH_OUT ? (uint32_t)EPOLLOUT : 0);
    int op = !have ? EPOLL_CTL_ADD : wanted ? EPOLL_CTL_MOD : EPOLL_CTL_DEL;
    if (control(e, op, stream->fd, events, stream, TAG_STREAM) < 0)
        return false;
    stream->flags = (stream->flags & ~have) | wanted; /* I2 */
    e->base.has_new_receiver |= (wanted & ~have & IO_STREAM_WATCH_IN) != 0;
    return true;
}

/* Takes the descriptor out of the set before its end is dispatched. */
static void unwatch(struct epoll *e, struct io_stream *stream) {
    uint32_t have = stream->flags & (IO_STREAM_WATCH_IN | IO_STREAM_WATCH_OUT);
    if (have)
        (void)control(e, EPOLL_CTL_DEL, stream->fd, 0, NULL, 0);
    stream->flags &= ~have;
}

/* ---- sending ---- */

static void fail_stream(struct epoll *e, struct io_stream *stream, int error) {
    unwatch(e, stream);
    stream->flags |= IO_STREAM_BROKEN;
    io__drop_rest(stream);
    io_reaped__end(&e->reaped, stream, err_from_errno(error), true);
    if (stream->flags & IO_STREAM_ENDED) /* on_end is not called twice */
        io_reaped__drained(&e->reaped, stream);
}

static void fail_send(struct epoll *e, struct io_stream *stream) {
    io__fail_send(stream);
    if (watch(e, stream))
        io_reaped__drained(&e->reaped, stream);
    else
        fail_stream(e, stream, errno);
}

static void send_prepared(struct epoll *e) {
    LINK_POP_EACH (struct io_stream, stream, &e->sends, link) {
        ssize_t sent = io__send_what_fits(stream, stream->sending);
        bool is_closing = (stream->flags & IO_STREAM_CLOSING) != 0;
        if (is_closing)
            link_push_back(&e->closes, &stream->link); /* I1 */
        else if (sent < 0)
            fail_send(e, stream);
        else if ((size_t)sent < stream->sending.len) {
            io__keep_rest(stream, (size_t)sent);
            if (!watch(e, stream))
                fail_stream(e, stream, errno);
        }
    }
}

static void send_rest(struct epoll *e, struct io_stream *stream) {
    ssize_t sent = io__send_what_fits(stream, io__rest(stream));
    if (sent < 0) {
        fail_send(e, stream);
        return;
    }
    io__advance_rest(stream, (size_t)sent);
    if (stream->unsent_bytes > 0)
        return;
    io__drop_rest(stream);
    if (!watch(e, stream))
        fail_stream(e, stream, errno);
    io_reaped__drained(&e->reaped, stream);
}

static void close_streams(struct epoll *e) {
    LINK_POP_EACH (struct io_stream, stream, &e->closes, link) {
        unwatch(e, stream);
        io__drop_rest(stream);
        e->base.syscalls++;
        if (!(stream->flags & IO_STREAM_KEEPS_SOCKET))
            close(stream->fd);
        io_reaped__closed(&e->reaped, stream);
    }
}

/* ---- receiving ---- */

ATTR_HOT_INLINE void receive(struct epoll *e, struct io_stream *stream, bool is_stamped) {
    size_t space;
    char *to = io_reaped__free_space(&e->reaped, &space);
    if (space < RECV_BYTES_MIN)
        return;
    e->base.syscalls++;
    space = MIN_OF(space, RECV_BYTES);
    to = io_reaped__follow_plan(stream, to, &space);
    ssize_t n = is_stamped ? io__recv_stamped(stream, to, space) : recv(stream->fd, to, space, MSG_DONTWAIT);
    if (n > 0) {
        io_reaped__data(&e->reaped, stream, (size_t)n);
    } else if (n == 0) {
        /* Keep sending after a half-close. */
        stream->flags |= IO_STREAM_ENDED;
        (void)watch(e, stream);
        stream->flags &= ~(uint32_t)IO_STREAM_ENDED;
        io_reaped__end(&e->reaped, stream, ERR_CLOSED, false);
    } else if (errno != EAGAIN && errno != EINTR) {
        fail_stream(e, stream, errno);
    }
}

static bool is_readable(const struct io_stream *stream, uint32_t events) {
    return (stream->flags & IO_STREAM_WATCH_IN) && (events & (EPOLLIN | EPOLLERR | EPOLLHUP));
}

ATTR_NOINLINE static void handle_unusual_stream(struct epoll *e, struct io_stream *stream, uint32_t events) {
    if ((stream->flags & IO_STREAM_WATCH_OUT) && (events & (EPOLLOUT | EPOLLERR | EPOLLHUP)))
        send_rest(e, stream);
    if (!is_readable(stream, events))
        return;
    e->base.has_new_receiver |= (events & EPOLLRDHUP) != 0;
    receive(e, stream, (stream->flags & IO_STREAM_STAMPED) != 0);
}

static void handle_stream(struct epoll *e, struct io_stream *stream, uint32_t events) {
    if (UNLIKELY(stream->flags & (IO_STREAM_WATCH_OUT | IO_STREAM_STAMPED)))
        handle_unusual_stream(e, stream, events);
    else if (is_readable(stream, events))
        receive(e, stream, false);
}

/* ---- accepting ---- */

static bool is_transient(int error) {
    return error == ECONNABORTED || error == EINTR;
}

static void accept_all(struct epoll *e, struct epoll_listener *l) {
    for (unsigned i = 0; i < ACCEPTS_PER_POLL; i++) {
        e->base.syscalls++;
        int fd = accept4(l->listener->fd, NULL, NULL, SOCK_CLOEXEC);
        if (fd >= 0) {
            io_reaped__accepted(&e->reaped, l->listener, fd);
        } else if (errno == EAGAIN) {
            return;
        } else if (!is_transient(errno)) {
            io_reaped__accept_failed(&e->reaped, l->listener, errno);
            (void)control(e, EPOLL_CTL_DEL, l->listener->fd, 0, NULL, 0);
            l->retry_at_ns = io__monotonic_ns() + IO_ACCEPT_RETRY_NS;
            e->retry_count++;
            return;
        }
    }
}

static enum err watch_listener(struct epoll *e, struct epoll_listener *l) {
    if (control(e, EPOLL_CTL_ADD, l->listener->fd, EPOLLIN, l, TAG_LISTENER) < 0)
        return err_from_errno(errno);
    return ERR_OK;
}

/* Re-arms listeners whose back-off has ended and shortens the timeout to the next retry. */
static void retry_accepts(struct epoll *e, int64_t *timeout_ns) {
    if (e->retry_count == 0)
        return;
    int64_t now = io__monotonic_ns();
    LINK_FOR_EACH (struct epoll_listener, l, &e->listeners, link) {
        if (l->retry_at_ns == 0)
            continue;
        if (l->retry_at_ns <= now && watch_listener(e, l) == ERR_OK) {
            l->retry_at_ns = 0;
            e->retry_count--;
            continue;
        }
        if (l->retry_at_ns <= now)
            l->retry_at_ns = now + IO_ACCEPT_RETRY_NS;
        int64_t left = l->retry_at_ns - now;
        if (*timeout_ns < 0 || *timeout_ns > left)
            *timeout_ns = left;
    }
}

static enum err epoll_listener_start(struct io *io, struct io_listener *listener) {
    struct epoll *e = epoll_of(io);
    struct epoll_listener *l = mem_zalloc(sizeof *l);
    l->listener = listener;
    /* Another thread may take the connection between the event and the accept. */
    io__set_nonblocking(listener->fd);
    enum err err = watch_listener(e, l);
    if (err != ERR_OK) {
        mem_free(l);
        return err;
    }
    listener->backend = l;
    link_push_back(&e->listeners, &l->link);
    return ERR_OK;
}

static void close_descriptor(void *ctx, int fd) {
    (void)ctx;
    close(fd);
}

static void epoll_listener_stop(struct io *io, struct io_listener *listener) {
    struct epoll *e = epoll_of(io);
    struct epoll_listener *l = listener->backend;
    if (l->retry_at_ns != 0)
        e->retry_count--;
    else
        (void)control(e, EPOLL_CTL_DEL, listener->fd, 0, NULL, 0);
    io_reaped__cancel_listener(&e->reaped, listener, close_descriptor, NULL);
    link_remove(&l->link);
    mem_free(l);
    listener->backend = NULL;
}

/* ---- event loop ---- */

static int timeout_to_ms(int64_t timeout_ns) {
    if (timeout_ns < 0)
        return -1;
    int64_t ms = (timeout_ns + NS_PER_MS - 1) / NS_PER_MS;
    return (int)MIN_OF(ms, INT_MAX);
}

static unsigned epoll_poll(struct io *io, int64_t timeout_ns) {
    struct epoll *e = epoll_of(io);
    io->iteration++;
    send_prepared(e);
    close_streams(e);
    retry_accepts(e, &timeout_ns);
    if (io_reaped__waiting(&e->reaped) > 0)
        timeout_ns = 0;
    if (io->watcher != NULL && timeout_ns != 0) {
        io__sleep_watched(io, &(struct pollfd){.fd = e->epoll_fd, .events = POLLIN}, 1, timeout_ns);
        timeout_ns = 0;
    }
    io->syscalls++;
    int count = epoll_wait(e->epoll_fd, e->events, EVENTS_PER_POLL, timeout_to_ms(timeout_ns));
    must(count >= 0 || errno == EINTR);
    for (int i = 0; i < count; i++) {
        uint64_t data = e->events[i].data.u64;
        void *object = (void *)(uintptr_t)(data & ~(uint64_t)TAG_MASK); /* I3 */
        if ((data & TAG_MASK) == TAG_STREAM)
            handle_stream(e, object, e->events[i].events);
        else if ((data & TAG_MASK) == TAG_LISTENER)
            accept_all(e, object);
        else
            io_aio_reap(&e->aio);
    }
    io__update_clock(io);
    return io_reaped__waiting(&e->reaped);
}

static void epoll_dispatch(struct io *io) {
    io_reaped__dispatch(&epoll_of(io)->reaped);
}

static void epoll_wake(struct io *io) {
    const uint64_t one = 1;
    ssize_t n = write(epoll_of(io)->wake_fd, &one, sizeof one);
    (void)n; /* can fail only after 2^64 - 2 wakes */
}

static bool epoll_has_input(struct io *io) {
    const struct epoll *e = CONTAINER_OF(io, struct epoll, base);
    return poll(&(struct pollfd){.fd = e->epoll_fd, .events = POLLIN}, 1, 0) != 0;
}

static int64_t epoll_fresh_ns(const struct io *io) {
    (void)io;
    return io__monotonic_ns();
}

static void epoll_direct_start(struct io *io, struct io_file_op **ops, unsigned count) {
    io_aio_start(&epoll_of(io)->aio, ops, count);
}

/* ---- streams ---- */

static enum err epoll_stream_start(struct io *io, struct io_stream *stream) {
    if (watch(epoll_of(io), stream))
        return ERR_OK;
    enum err err = err_from_errno(errno);
    close(stream->fd);
    return err;
}

static void epoll_stream_watch(struct io *io, struct io_stream *stream) {
    struct epoll *e = epoll_of(io);
    if (!watch(e, stream))
        fail_stream(e, stream, errno);
}

static void epoll_stream_send(struct io *io, struct io_stream *stream) {
    link_push_back(&epoll_of(io)->sends, &stream->link); /* I1 */
}

static bool epoll_stream_detach(struct io *io, struct io_stream *stream) {
    unwatch(epoll_of(io), stream);
    return true;
}

static void epoll_stream_close(struct io *io, struct io_stream *stream) {
    /* If a send is queued, send_prepared moves the stream to `closes`. */
    if (!link_is_linked(&stream->link))
        link_push_back(&epoll_of(io)->closes, &stream->link);
}

/* ---- opening and closing ---- */

static void epoll_close(struct io *io) {
    struct epoll *e = epoll_of(io);
    must(link_is_empty(&e->listeners) && link_is_empty(&e->sends) && link_is_empty(&e->closes));
    io_aio_deinit(&e->aio);
    io_reaped__deinit(&e->reaped);
    if (e->wake_fd >= 0)
        close(e->wake_fd);
    if (e->epoll_fd >= 0)
        close(e->epoll_fd);
    mem_free(e);
}

static void epoll_trim(struct io *io) {
    struct io_reaped *r = &epoll_of(io)->reaped;
    if (r->arena_used == 0 && r->depth == 0)
        mem_discard(r->arena, r->arena_bytes);
}

static const struct io_ops epoll_ops = {
    .name = "epoll",
    .has_sockets = true,
    .close = epoll_close,
    .poll = epoll_poll,
    .dispatch = epoll_dispatch,
    .trim = epoll_trim,
    .wake = epoll_wake,
    .has_input = epoll_has_input,
    .fresh_ns = epoll_fresh_ns,
    .fresh_wall_us = io__real_wall_us,
    .listener_start = epoll_listener_start,
    .listener_stop = epoll_listener_stop,
    .stream_start = epoll_stream_start,
    .stream_pause = epoll_stream_watch,
    .stream_resume = epoll_stream_watch,
    .stream_send = epoll_stream_send,
    .stream_detach = epoll_stream_detach,
    .stream_close = epoll_stream_close,
    .direct_start = epoll_direct_start,
    .sender = &io_sender__socket_ops,
};

enum err io_epoll__open(const struct io_options *options, struct io **io_out) {
    struct epoll *e = mem_zalloc(sizeof *e);
    io__init(&e->base, &epoll_ops);
    link_init_head(&e->sends);
    link_init_head(&e->closes);
    link_init_head(&e->listeners);
    size_t limit = options->recv_memory_bytes;
    io_reaped__init(&e->reaped, limit != 0 ? MIN_OF(limit, ARENA_BYTES) : ARENA_BYTES);
    e->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    e->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (e->epoll_fd < 0 || e->wake_fd < 0 ||
        control(e, EPOLL_CTL_ADD, e->wake_fd, EPOLLIN | EPOLLET, NULL, TAG_WAKE) < 0) {
        enum err err = err_from_errno(errno);
        if (options->backend != IO_AUTO)
            io__set_why(options, "epoll was refused: %s", strerror(errno));
        epoll_close(&e->base);
        return err;
    }
    e->aio = (struct io_aio){
        .io = &e->base, .wake_fd = e->wake_fd, .is_refused = options->backend == IO_EPOLL_NO_AIO};
    io__update_clock(&e->base);
    *io_out = &e->base;
    return ERR_OK;
}
