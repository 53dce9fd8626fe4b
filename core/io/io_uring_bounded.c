/* io_uring_bounded.c: receives of a bounded length, for io_stream_plan_receive and io_stream_expect_backlog.
 *
 * The ring only polls the socket. When the completion is scanned, recv(2) takes the data, so io_poll has read it when
 * it returns, and it is dispatched in its place among the other completions. A single-shot receive request would save
 * that system call, but a peer can move it to a kernel worker and keep it there, with urgent bytes. It would also need
 * its memory while the stream is idle, since it must not select a provided buffer (io_uring_recv.c).
 *
 * The data goes where the plan says, or else into the arena, which starts again from its beginning whenever all its
 * data has been handled. If the arena is full, a stream gets a small block of its own. So neither a flood on other
 * streams nor a long command, whose input stays in the arena, keeps a stream from receiving.
 *   I1  From the scan of a receive until its dispatch, stream->recv_to is where the data is, and the flags
 *       RECV_IN_ARENA and RECV_IN_BLOCK say whose memory that is. `undelivered` keeps a new plan from
 *       overwriting it.
 *   I2  arena_used is 0 if arena_users is.
 *
 * A multishot receive has no bound, so a connection that may have a backlog is read this way instead. */
#include <liburing.h>

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/io_uring_ring.h"

#include <errno.h>
#include <sys/mman.h>
#include <sys/socket.h>

enum {
    BOUNDED_ARENA_BYTES = 2 << 20,
    BOUNDED_BLOCK_BYTES = 16 << 10,
    BACKLOG_RECV_BYTES = 256 << 10,
    /* A stream's backlog ends with a receive of fewer bytes than this that empties the socket. A longer receive may
     * have emptied the socket only by outrunning the sender. */
    BACKLOG_END_BYTES = 16 << 10,
};

enum err io_uring_bounded__init(struct uring *u, const struct io_options *options, size_t bytes_max) {
    u->arena_bytes = MIN_OF(bytes_max, BOUNDED_ARENA_BYTES);
    u->arena = io_uring_ring__map(options, u->arena_bytes);
    return u->arena ? ERR_OK : ERR_NOMEM;
}

void io_uring_bounded__deinit(struct uring *u) {
    if (u->arena)
        munmap(u->arena, u->arena_bytes);
}

void io_uring_bounded__trim(struct uring *u) {
    if (u->arena_users == 0)
        mem_discard(u->arena, u->arena_bytes);
}

/* Returns the bytes received, or -errno. */
static int bounded_recv(struct uring *u, struct io_stream *stream, char *to, size_t bytes) {
    u->base.syscalls++;
    ssize_t received = stream->flags & IO_STREAM_STAMPED ? io__recv_stamped(stream, to, bytes)
                                                         : recv(stream->fd, to, bytes, MSG_DONTWAIT);
    if (received < 0)
        return -errno;
    if ((size_t)received < MIN_OF(bytes, BACKLOG_END_BYTES))
        stream->flags &= ~(uint32_t)IO_STREAM_HAS_BACKLOG;
    return (int)received;
}

static int receive_in_arena(struct uring *u, struct io_stream *stream, size_t bytes) {
    char *to = u->arena + u->arena_used;
    int result = bounded_recv(u, stream, to, MIN_OF(bytes, u->arena_bytes - u->arena_used));
    if (result <= 0)
        return result;
    stream->recv_to = to; /* I1 */
    stream->flags |= IO_STREAM_RECV_IN_ARENA;
    u->arena_used += (size_t)result;
    u->arena_users++;
    return result;
}

static int receive_in_block(struct uring *u, struct io_stream *stream, size_t bytes) {
    char *to = mem_alloc_uncounted(bytes);
    int result = bounded_recv(u, stream, to, bytes);
    if (result <= 0) {
        mem_free(to);
        return result;
    }
    stream->recv_to = to; /* I1 */
    stream->flags |= IO_STREAM_RECV_IN_BLOCK;
    return result;
}

static int bounded_receive(struct uring *u, struct io_stream *stream) {
    if (stream->flags & (IO_STREAM_PAUSED | IO_STREAM_CLOSING))
        return -ECANCELED;
    bool is_planned = stream->recv_bytes != 0;
    if (is_planned && stream->recv_to)
        return bounded_recv(u, stream, stream->recv_to, stream->recv_bytes);
    size_t bytes = is_planned ? stream->recv_bytes : BACKLOG_RECV_BYTES;
    size_t block_bytes = MIN_OF(bytes, BOUNDED_BLOCK_BYTES);
    if (u->arena_bytes - u->arena_used < block_bytes)
        return receive_in_block(u, stream, block_bytes);
    return receive_in_arena(u, stream, bytes);
}

void io_uring_bounded__scan(struct uring *u, struct io_uring_cqe *cqe) {
    struct io_stream *stream = io_uring_ring__object(u, cqe->user_data);
    stream->undelivered = 1; /* I1 */
    if (cqe->res >= 0)
        cqe->res = bounded_receive(u, stream);
}

void io_uring_bounded__complete(struct uring *u, const struct io_uring_cqe *cqe) {
    struct io_stream *stream = io_uring_ring__object(u, cqe->user_data);
    uint32_t flags = stream->flags;
    char *data = stream->recv_to; /* I1 */
    stream->undelivered = 0;
    stream->flags &= ~(uint32_t)(IO_STREAM_RECV_ARMED | IO_STREAM_RECV_CANCEL | IO_STREAM_RECV_BOUNDED |
                                 IO_STREAM_RECV_IN_ARENA | IO_STREAM_RECV_IN_BLOCK);
    io_uring_recv__deliver(stream, cqe->res, data);
    if (flags & IO_STREAM_RECV_IN_BLOCK)
        mem_free(data);
    if ((flags & IO_STREAM_RECV_IN_ARENA) && --u->arena_users == 0)
        u->arena_used = 0; /* I2 */
    io_uring_recv__continue(u, cqe);
}
