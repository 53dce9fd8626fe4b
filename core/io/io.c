/* io.c: backend selection and forwarding, plus the code that backends share: clocks and short sends.
 *
 * A backend is a vtable, so one binary contains both io_uring and epoll, and can fall back at start-up. Each
 * poll reads both clocks, so a step of the wall clock applies to the next command.
 *
 *   I1  stream->backend is the io that the stream was started on, until on_closed.
 *   I2  IO_STREAM_BUSY is set exactly while `rest` is allocated. unsent_bytes counts the bytes of `rest` that are not
 *       yet sent.
 *   I3  A stream queues at most one send per iteration, and none while it is busy. Its bytes therefore leave in
 *       order. */
#include "core/io/io_backend.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/io/io_direct.h"
#include "core/io/io_pool.h"
#include "core/io/io_system.h"
#include "core/io/io_tls.h"
#include "core/io/io_worker.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

/* ---- opening ---- */

void io__set_why(const struct io_options *options, const char *format, ...) {
    if (!options->why || options->why_size == 0)
        return;
    va_list args;
    va_start(args, format);
    vsnprintf(options->why, options->why_size, format, args);
    va_end(args);
}

void io__init(struct io *io, const struct io_ops *ops) {
    io->ops = ops;
    io->pool = NULL;
    io->tls = NULL;
    io->direct = NULL;
    io->iteration = 1;
    io->syscalls = 0;
    io->watcher = NULL;
    io->has_new_receiver = false;
    io->now_ns = io->wall_ms = 0;
}

static enum err open_auto(const struct io_options *options, struct io **io_out) {
    return io_uring__open(options, io_out) == ERR_OK ? ERR_OK : io_epoll__open(options, io_out);
}

const struct io_backend io_backend_auto = {open_auto};
const struct io_backend io_backend_uring = {io_uring__open};
const struct io_backend io_backend_epoll = {io_epoll__open};
const struct io_backend io_backend_epoll_no_aio = {io_epoll__open};

enum err io_open(const struct io_options *options, struct io **io_out) {
    *io_out = NULL;
    if (options->why && options->why_size > 0)
        options->why[0] = '\0';
    enum err e = options->backend->open(options, io_out);
    struct io *io = *io_out;
    if (e != ERR_OK || io->ops->file_submit)
        return e;
    io->pool = io_pool_new(io, options);
    if (io->pool)
        return ERR_OK;
    io__set_why(options, "cannot create a file I/O thread (%s): " IO_WORKER_LIMIT_ADVICE, strerror(errno));
    io_close(io);
    *io_out = NULL;
    return ERR_LIMIT;
}

void io_close(struct io *io) {
    if (io->pool)
        io_pool_free(io->pool);
    if (io->direct)
        io_direct_free(io->direct);
    if (io->tls)
        io_tls__free(io->tls);
    io->ops->close(io);
}

const char *io_backend_name(const struct io *io) {
    return io->ops->name;
}

/* ---- clocks ---- */

int64_t io__monotonic_ns(void) {
    return io_clock_ns(CLOCK_MONOTONIC);
}

bool io__process_cpus(struct io_cpu_set *cpus) {
    return sched_getaffinity(getpid(), sizeof *cpus, cpus->bits) == 0; /* the main thread is never pinned */
}

int64_t io__real_wall_us(const struct io *io) {
    (void)io;
    return io_clock_ns(CLOCK_REALTIME) / NS_PER_US;
}

void io__update_clock(struct io *io) {
    atomic_store_explicit(&io->now_ns, io__monotonic_ns(), memory_order_relaxed);
    atomic_store_explicit(&io->wall_ms, io_clock_ns(CLOCK_REALTIME) / NS_PER_MS, memory_order_relaxed);
}

int64_t io_now_ns(const struct io *io) {
    return atomic_load_explicit(&io->now_ns, memory_order_relaxed);
}

int64_t io_wall_ms(const struct io *io) {
    return atomic_load_explicit(&io->wall_ms, memory_order_relaxed);
}

void io_catch_up_clocks(struct io *io, const struct io *from) {
    int64_t old_ms = io_wall_ms(io), old_ns = io_now_ns(io), now_ns = io_now_ns(from);
    /* If an exchange fails, a poll has just stored a later time. */
    if (now_ns - old_ns > 10 * NS_PER_MS && atomic_compare_exchange_strong(&io->now_ns, &old_ns, now_ns))
        atomic_compare_exchange_strong(&io->wall_ms, &old_ms, io_wall_ms(from));
}

int64_t io_fresh_ns(const struct io *io) {
    return io->ops->fresh_ns(io);
}

int64_t io_fresh_wall_us(const struct io *io) {
    return io->ops->fresh_wall_us(io);
}

uint64_t io_syscalls(const struct io *io) {
    return io->syscalls;
}

/* ---- event loop ---- */

/* Counts the events that the backend does not know of: completed file operations and postponed TLS work. */
static unsigned reap_others(struct io *io) {
    return (io->pool ? io_pool_reap(io->pool) : 0) + (io->tls && io_tls__is_due(io->tls));
}

/* Starts the queued direct operations. Returns the timeout for the backend. */
static inline int64_t begin_poll(struct io *io, int64_t timeout_ns) {
    if (reap_others(io))
        timeout_ns = 0;
    atomic_store_explicit(&io->is_polling, true, memory_order_relaxed);
    io->has_new_receiver = false;
    return io->direct ? io_direct_begin_poll(io->direct, timeout_ns) : timeout_ns;
}

/* Accepts the pending wake-up, and then counts the events that the backend does not. The exchange makes all that the
 * callers of io_wake have written visible to this thread. */
static unsigned end_poll(struct io *io) {
    atomic_store_explicit(&io->is_polling, false, memory_order_relaxed);
    io->watcher = NULL;
    if (atomic_load_explicit(&io->is_wake_pending, memory_order_relaxed))
        (void)atomic_exchange(&io->is_wake_pending, false);
    unsigned events = reap_others(io);
    return io->direct ? events + io_direct_end_poll(io->direct) : events;
}

unsigned io_poll(struct io *io, int64_t timeout_ns) {
    unsigned events = io->ops->poll(io, begin_poll(io, timeout_ns));
    return events + end_poll(io);
}

void io_trim(struct io *io) {
    if (io->ops->trim)
        io->ops->trim(io);
}

void io_dispatch(struct io *io) {
    if (io->pool)
        io_pool_dispatch(io->pool);
    if (io->direct)
        io_direct_dispatch(io->direct);
    io->ops->dispatch(io);
    if (io->tls)
        io_tls__dispatch(io);
}

/* A thread takes a while to wake, and only the first caller in that time makes a system call. No wake-up is lost:
 * whoever sets the flag then ends a poll, so a caller that finds it set precedes an end_poll. */
void io_wake(struct io *io) {
    if (!atomic_exchange(&io->is_wake_pending, true))
        io->ops->wake(io);
}

bool io_has_input(struct io *io) {
    return io->ops->has_input(io);
}

bool io_has_new_receiver(const struct io *io) {
    return io->has_new_receiver;
}

void io_watch_sleep(struct io *io, struct io_sleep_watcher *watcher) {
    io->watcher = watcher;
}

void io__sleep_watched(struct io *io, struct pollfd *fds, unsigned count, int64_t timeout_ns) {
    struct timespec timeout = {.tv_sec = timeout_ns / NS_PER_S, .tv_nsec = timeout_ns % NS_PER_S};
    io->watcher->on_sleep(io->watcher);
    if (!atomic_load(&io->is_wake_pending)) {
        io->syscalls++;
        (void)ppoll(fds, count, timeout_ns < 0 ? NULL : &timeout, NULL);
    }
    io->watcher->on_wake(io->watcher);
}

/* ---- listeners, streams, files ---- */

enum { IO_STAMPED_READS = 32 }; /* enough for a login, and for a worker's commands between two jobs */

enum err io_listener_start(struct io *io, struct io_listener *listener) {
    return io->ops->listener_start(io, listener);
}

void io_listener_stop(struct io *io, struct io_listener *listener) {
    io->ops->listener_stop(io, listener);
}

static void stream_set_stamped(struct io_stream *stream, bool is_stamped) {
    int domain = AF_UNSPEC;
    if (is_stamped)
        (void)getsockopt(stream->fd, SOL_SOCKET, SO_DOMAIN, &domain, &(socklen_t){sizeof domain});
    stream->flags |= domain == AF_UNIX ? IO_STREAM_UNIX : 0;
    (void)setsockopt(stream->fd, SOL_SOCKET, SO_TIMESTAMPNS, &(int){is_stamped}, sizeof(int));
    stream->flags &= ~(uint32_t)IO_STREAM_STAMPED;
    stream->flags |= is_stamped ? IO_STREAM_STAMPED : 0;
    stream->stamped_reads_left = IO_STAMPED_READS;
    stream->arrived_ns = 0;
}

enum err io_stream_start(struct io *io, struct io_stream *stream, const struct io_stream_ops *ops, int fd) {
    *stream = (struct io_stream){.ops = ops, .fd = fd, .backend = io};
    if (io->stamps_new_streams)
        stream_set_stamped(stream, true);
    return io->ops->stream_start(io, stream);
}

/* The kernel's timestamps are of the wall clock, which may be set back. */
static int64_t arrival_of_stamp(const struct cmsghdr *header) {
    struct timespec stamp, now;
    memcpy(&stamp, CMSG_DATA(header), sizeof stamp);
    must(clock_gettime(CLOCK_REALTIME, &now) == 0);
    int64_t age_ns = (int64_t)(now.tv_sec - stamp.tv_sec) * NS_PER_S + (now.tv_nsec - stamp.tv_nsec);
    return io__monotonic_ns() - MAX_OF(age_ns, 0);
}

ssize_t io__recv_stamped(struct io_stream *stream, void *to, size_t bytes) {
    if (stream->stamped_reads_left-- == 0)
        stream_set_stamped(stream, false);
    alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(struct timespec))];
    /* A Unix socket has no timestamps, and would fill that space with descriptors that its peer has sent. */
    struct msghdr message = {.msg_iov = &(struct iovec){to, bytes},
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = stream->flags & IO_STREAM_UNIX ? 0 : sizeof control};
    ssize_t received = recvmsg(stream->fd, &message, MSG_DONTWAIT);
    if (received <= 0)
        return received;
    const struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    stream->arrived_ns =
        header != NULL && header->cmsg_type == SCM_TIMESTAMPNS ? arrival_of_stamp(header) : 0;
    return received;
}

/* Without a timestamp, the kernel knows the age of TCP input in ticks of up to 10 ms. */
static int64_t stream_estimate_arrival(const struct io *io, const struct io_stream *stream) {
    struct tcp_info info;
    struct timespec tick;
    if (getsockopt(stream->fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof info}) != 0)
        return io_now_ns(io);
    must(clock_getres(CLOCK_MONOTONIC_COARSE, &tick) == 0);
    int64_t age_ns = ((int64_t)info.tcpi_last_data_recv - 1) * NS_PER_MS - tick.tv_nsec;
    return MIN_OF(io__monotonic_ns() - age_ns, io_now_ns(io));
}

int64_t io_stream_arrival_ns(struct io *io, struct io_stream *stream) {
    if (!io->ops->has_sockets)
        return stream->arrived_ns != 0 ? stream->arrived_ns : io_now_ns(io);
    io->stamps_new_streams = true;
    stream->stamped_reads_left = IO_STAMPED_READS;
    if (!(stream->flags & IO_STREAM_STAMPED)) {
        stream_set_stamped(stream, true);
        io->ops->stream_pause(io, stream); /* ends a multishot receive, and the next follows the flags */
    }
    if (stream->arrived_ns == 0)
        stream->arrived_ns = stream_estimate_arrival(io, stream);
    return stream->arrived_ns;
}

void io_stream_enable_nagle(struct io *io, const struct io_stream *stream) {
    if (io->ops->has_sockets)
        (void)setsockopt(stream->fd, IPPROTO_TCP, TCP_NODELAY, &(int){0}, sizeof(int));
}

void io_stream_reset_on_close(struct io *io, const struct io_stream *stream) {
    struct linger no_wait = {.l_onoff = 1, .l_linger = 0};
    if (io->ops->has_sockets)
        (void)setsockopt(stream->fd, SOL_SOCKET, SO_LINGER, &no_wait, sizeof no_wait);
}

void io_stream_set_low_water(struct io *io, const struct io_stream *stream, int bytes) {
    if (io->ops->has_sockets)
        (void)setsockopt(stream->fd, SOL_SOCKET, SO_RCVLOWAT, &bytes, sizeof bytes);
}

void io_stream_pause(struct io *io, struct io_stream *stream) {
    dcheck(stream->backend == io && io_stream_is_accessible(stream)); /* I1 */
    if (stream->flags & (IO_STREAM_PAUSED | IO_STREAM_CLOSING))
        return;
    stream->flags |= IO_STREAM_PAUSED;
    io->ops->stream_pause(io, stream);
}

void io_stream_resume(struct io *io, struct io_stream *stream) {
    dcheck(stream->backend == io && io_stream_is_accessible(stream));
    if (!(stream->flags & IO_STREAM_PAUSED) || (stream->flags & IO_STREAM_CLOSING))
        return;
    stream->flags &= ~(uint32_t)IO_STREAM_PAUSED;
    io->ops->stream_resume(io, stream);
}

void io_stream_expect_backlog(struct io_stream *stream) {
    stream->flags |= IO_STREAM_HAS_BACKLOG;
}

void io_stream_plan_receive(struct io_stream *stream, char *to, size_t bytes) {
    dcheck(bytes != 0);
    if (stream->undelivered != 0 || stream->tls) /* earlier data is queued, or TLS must decrypt */
        return;
    stream->recv_to = to;
    stream->recv_bytes = (uint32_t)MIN_OF(bytes, IO_TRANSFER_BYTES_MAX);
}

bool io_stream_is_accessible(const struct io_stream *stream) {
    return stream->backend == NULL ||
           !atomic_load_explicit(&stream->backend->is_polling, memory_order_relaxed);
}

static bool stream_is_free(const struct io_stream *stream) {
    dcheck(io_stream_is_accessible(stream));
    return !(stream->flags & (IO_STREAM_BUSY | IO_STREAM_BROKEN | IO_STREAM_CLOSING | IO_STREAM_HANDSHAKING));
}

bool io_stream_can_send(const struct io_stream *stream) {
    return stream_is_free(stream) && stream->sent_iteration != stream->backend->iteration;
}

bool io_stream_has_sent(const struct io_stream *stream) {
    return stream_is_free(stream) && stream->sent_iteration == stream->backend->iteration;
}

bool io_stream_is_borrowing(const struct io_stream *stream) {
    dcheck(io_stream_is_accessible(stream));
    return stream->sent_iteration == stream->backend->iteration;
}

bool io_stream_is_broken(const struct io_stream *stream) {
    dcheck(io_stream_is_accessible(stream));
    return (stream->flags & IO_STREAM_BROKEN) != 0;
}

ATTR_LINK_INLINE void io__queue_send(struct io_stream *stream, struct bytes data) {
    struct io *io = stream->backend;
    stream->sent_iteration = io->iteration;
    stream->sending = data;
    io->ops->stream_send(io, stream);
}

ATTR_LINK_INLINE void io_stream_send(struct io *io, struct io_stream *stream, struct bytes data) {
    must(stream->backend == io); /* I1 */
    must(data.len > 0);
    must(io_stream_can_send(stream)); /* I3 */
    if (stream->tls)
        io_tls__send(stream, data);
    else
        io__queue_send(stream, data);
}

size_t io__send_now(struct io_stream *stream, struct bytes data) {
    struct io *io = stream->backend;
    if (!io->ops->has_sockets)
        return 0;
    size_t len = MIN_OF(data.len, IO_TRANSFER_BYTES_MAX);
    io->syscalls++;
    ssize_t sent = send(stream->fd, data.ptr, len, MSG_DONTWAIT | MSG_NOSIGNAL);
    return sent > 0 ? (size_t)sent : 0;
}

size_t io_stream_send_now(struct io *io, struct io_stream *stream, struct bytes data) {
    must(stream->backend == io);
    must(io_stream_can_send(stream));
    if (stream->tls)
        return io_tls__send_now(stream, &(struct iovec){(void *)(uintptr_t)data.ptr, data.len}, 1);
    return io__send_now(stream, data);
}

size_t io_stream_sendv_now(struct io *io, struct io_stream *stream, struct iovec *pieces, size_t count) {
    must(io_stream_can_send(stream));
    if (stream->tls)
        return io_tls__send_now(stream, pieces, count);
    if (!io->ops->has_sockets)
        return 0;
    struct msghdr message = {.msg_iov = pieces, .msg_iovlen = count};
    io->syscalls++;
    ssize_t sent = sendmsg(stream->fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL);
    return sent > 0 ? (size_t)sent : 0;
}

bool io__detach(struct io *io, struct io_stream *stream) {
    dcheck(stream->backend == io);
    must(stream->flags & IO_STREAM_PAUSED);
    if (!io_stream_can_send(stream) || stream->undelivered != 0 || !io->ops->stream_detach(io, stream))
        return false;
    *stream = (struct io_stream){.fd = stream->fd};
    return true;
}

bool io_stream_detach(struct io *io, struct io_stream *stream) {
    struct io_stream kept = {.ops = stream->ops,
                             .fd = stream->fd,
                             .flags = stream->flags & IO_STREAM_STAMPED,
                             .tls = stream->tls,
                             .arrived_ns = stream->arrived_ns};
    if ((stream->tls && !io_tls__is_settled(stream->tls)) || !io__detach(io, stream))
        return false;
    *stream = kept;
    return true;
}

enum err io_stream_attach(struct io *io, struct io_stream *stream) {
    struct io_tls_stream *tls = stream->tls;
    int64_t arrived_ns = stream->arrived_ns;
    io->stamps_new_streams |= (stream->flags & IO_STREAM_STAMPED) != 0;
    enum err e = io_stream_start(io, stream, stream->ops, stream->fd);
    stream->arrived_ns = arrived_ns;
    if (tls && e == ERR_OK) {
        io_tls__prepare(io);
        stream->tls = tls;
    } else if (tls) {
        io_tls__free_stream(tls);
    }
    return e;
}

void io_stream_close_detached(struct io_stream *stream) {
    close(stream->fd);
    if (stream->tls)
        io_tls__free_stream(stream->tls);
    stream->tls = NULL;
}

void io_stream_close(struct io *io, struct io_stream *stream) {
    dcheck(stream->backend == io && io_stream_is_accessible(stream));
    if (stream->flags & IO_STREAM_CLOSING)
        return;
    if (stream->tls)
        io_tls__close(stream);
    stream->flags |= IO_STREAM_CLOSING;
    io->ops->stream_close(io, stream);
}

void io_stream_keep_socket(struct io_stream *stream) {
    stream->flags |= IO_STREAM_KEEPS_SOCKET;
}

static void submit_direct(struct io *io, struct io_file_op *op) {
    must(op->kind == IO_FILE_READ || op->kind == IO_FILE_WRITE);
    must(op->prepare == NULL);
    must(op->data.len > 0);
    must(op->data.len <= (size_t)1 << 30);
    if (!io->pool) {
        io->ops->file_submit(io, op);
        return;
    }
    if (!io->direct)
        io->direct = io_direct_new(io);
    io_direct_submit(io->direct, op);
}

void io_file_submit(struct io *io, struct io_file_op *op) {
    op->fsync_failed = false;
    op->done_bytes = 0;
    op->result = ERR_OK;
    op->link = (struct link){NULL, NULL};
    if (op->queue == IO_QUEUE_DIRECT)
        submit_direct(io, op);
    else if (io->pool)
        io_pool_submit(io->pool, op);
    else
        io->ops->file_submit(io, op);
}

int64_t io_file_blocked_ns(const struct io *io) {
    int64_t since_ns = atomic_load_explicit(&io->blocked_since_ns, memory_order_relaxed);
    return io->pool && since_ns ? io__monotonic_ns() - since_ns : 0;
}

void io_file_abandon_snapshot(struct io *io) {
    if (io->pool)
        io_pool_abandon(io->pool);
}

int64_t io_file_busy_ns(const struct io *io, enum io_file_queue queue) {
    if (queue == IO_QUEUE_DIRECT)
        return atomic_load_explicit(&io->direct_busy_ns, memory_order_relaxed);
    if (!io->pool)
        return 0;
    int64_t blocked_ns = queue == IO_QUEUE_AOF ? io_file_blocked_ns(io) : 0;
    int64_t worker_ns = io_pool_busy_ns(io->pool, queue);
    return MAX_OF(blocked_ns, worker_ns);
}

void io_file_block_begin(struct io *io) {
    atomic_store_explicit(&io->blocked_since_ns, io__monotonic_ns(), memory_order_relaxed);
}

void io_file_block_end(struct io *io) {
    atomic_store_explicit(&io->blocked_since_ns, 0, memory_order_relaxed);
}

/* ---- shared by the backends ---- */

ssize_t io__send_what_fits(const struct io_stream *stream, struct bytes data) {
    size_t sent = 0;
    while (sent < data.len) {
        size_t left = data.len - sent;
        size_t chunk = MIN_OF(left, IO_TRANSFER_BYTES_MAX);
        stream->backend->syscalls++;
        ssize_t n = send(stream->fd, data.ptr + sent, chunk, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0 && errno != EAGAIN)
            return -errno;
        if (n < 0)
            break;
        sent += (size_t)n;
        if ((size_t)n < chunk)
            break;
    }
    return (ssize_t)sent;
}

/* Replaces `rest` by a copy of `unsent`, which may be a part of it. */
static void io_copy_rest(struct io_stream *stream, struct bytes unsent) {
    char *copy = mem_alloc_uncounted(unsent.len);
    memcpy(copy, unsent.ptr, unsent.len);
    mem_free(stream->rest);
    stream->rest = copy;
    stream->rest_bytes = stream->unsent_bytes = unsent.len;
}

void io__keep_rest(struct io_stream *stream, size_t sent) {
    dcheck(sent < stream->sending.len && !stream->rest);
    io_copy_rest(stream, bytes_of(stream->sending.ptr + sent, stream->sending.len - sent));
    stream->flags |= IO_STREAM_BUSY; /* I2 */
}

void io__advance_rest(struct io_stream *stream, size_t sent) {
    dcheck(sent <= stream->unsent_bytes);
    stream->unsent_bytes -= sent;
    if (stream->unsent_bytes != 0 && io_is_mostly_sent(stream->rest_bytes, stream->unsent_bytes))
        io_copy_rest(stream, io__rest(stream));
}

void io__drop_rest(struct io_stream *stream) {
    dcheck((stream->rest != NULL) == ((stream->flags & IO_STREAM_BUSY) != 0)); /* I2 */
    mem_free(stream->rest);
    stream->rest = NULL;
    stream->rest_bytes = stream->unsent_bytes = 0;
    stream->flags &= ~(uint32_t)IO_STREAM_BUSY; /* I2 */
}

void io__fail_send(struct io_stream *stream) {
    io__drop_rest(stream);
    stream->flags |= IO_STREAM_BROKEN;
    if (stream->backend->ops->has_sockets)
        (void)shutdown(stream->fd, SHUT_RDWR);
}

void io__set_nonblocking(int fd) {
    int flags = fcntl(fd, F_GETFL);
    if (flags >= 0 && !(flags & O_NONBLOCK))
        (void)fcntl(fd, F_SETFL, flags | O_NONBLOCK);
}

/* ---- connecting ---- */

static bool parse_address(const char *ip, int port, struct sockaddr_storage *address_out) {
    struct addrinfo hints = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM}, *found;
    char service[sizeof "-2147483648"];
    snprintf(service, sizeof service, "%d", port);
    memset(address_out, 0, sizeof *address_out);
    if (getaddrinfo(ip, service, &hints, &found) != 0)
        return false;
    memcpy(address_out, found->ai_addr, found->ai_addrlen);
    freeaddrinfo(found);
    return true;
}

/* A peer that has lost power has forgotten its connections, but says so only when it gets a packet. So an idle
 * connection sends probes. Their number is the kernel's maximum, which leaves timeouts to the protocols. */
static void probe_when_idle(int fd) {
    enum { PROBE_PERIOD_S = 5, PROBES_MAX = 127 };
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &(int){PROBE_PERIOD_S}, sizeof(int));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &(int){PROBE_PERIOD_S}, sizeof(int));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &(int){PROBES_MAX}, sizeof(int));
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){1}, sizeof(int));
}

static bool start_connect(int fd, const char *source_ip, const struct sockaddr_storage *remote,
                          struct sockaddr_storage *local_out) {
    socklen_t len = sizeof *local_out;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    probe_when_idle(fd);
    if (source_ip &&
        (!parse_address(source_ip, 0, local_out) || bind(fd, (struct sockaddr *)local_out, len) != 0))
        return false;
    if (connect(fd, (const struct sockaddr *)remote, len) != 0 && errno != EINPROGRESS)
        return false;
    /* Connecting to an unused local port in the ephemeral range can connect the socket to itself. */
    return getsockname(fd, (struct sockaddr *)local_out, &len) == 0 && memcmp(local_out, remote, len) != 0;
}

int io_connect(struct io *io, const char *source_ip, const char *ip, int port,
               struct sockaddr_storage *local_out) {
    if (io->ops->connect)
        return io->ops->connect(io, port, local_out);
    struct sockaddr_storage remote;
    if (!parse_address(ip, port, &remote))
        return -1;
    int fd = socket(remote.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 && !start_connect(fd, source_ip, &remote, local_out)) {
        close(fd);
        return -1;
    }
    return fd;
}
