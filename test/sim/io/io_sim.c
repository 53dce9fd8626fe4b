/* io_sim.c: the simulator's clock, scheduler and io backend.
 *
 * io_poll performs the sends, closes, reads, accepts and file operations that are due, in random order where io.h
 * guarantees none. All randomness comes from one seeded generator; nothing depends on addresses or real time.
 *   I1  A stream is on sim_io.streams from io_stream_start until it is detached or its on_closed is reaped.
 *   I2  io_due is at most the current time exactly if the next io_poll would return events, send, or advance a
 *       file operation.
 *
 * This scheduler interleaves whole event loop iterations. test/sim and test/model cover finer interleavings. */
#include "test/sim/io/io_sim_internal.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdatomic.h>
#include <time.h>

#define START_NS              ((int64_t)NS_PER_S)
#define WALL_START_DEFAULT_MS 1700000000000LL
#define DISK_MIN_DEFAULT_NS   20000
#define DISK_MAX_DEFAULT_NS   2000000
#define SIM_ARENA_BYTES       ((size_t)256 << 10)
#define READ_BYTES            ((size_t)64 << 10) /* as with epoll; more than a short pipeline */

/* In io_stream.flags: a send was prepared in this iteration. */
#define SIM_PREPARED (1U << 20)

struct sim_listener {
    struct link link;
    struct io_listener *listener;
    struct sim_port *port;
    int64_t retry_at_ns; /* 0: not waiting */
};

struct sim_file_op {
    struct link link;
    struct io_file_op *op;
    int64_t due_ns;
    bool is_prepared;
    /* A direct operation is due twice: first it transfers its bytes, and at done_ns it completes. */
    bool has_transferred;
    int64_t submitted_ns;
    int64_t done_ns;
};

static struct sim_io *sim_io_of(const struct io *io) {
    return CONTAINER_OF(io, struct sim_io, base);
}

/* ---- simulator state ---- */

struct io_sim *io_sim_new(const struct io_sim_options *options) {
    struct io_sim *sim = mem_zalloc_uncounted(sizeof *sim);
    sim->options = *options;
    if (sim->options.wall_start_ms == 0)
        sim->options.wall_start_ms = WALL_START_DEFAULT_MS;
    sim->now_ns = START_NS;
    rng_init(&sim->rng, options->seed);
    link_init_head(&sim->ios);
    link_init_head(&sim->ports);
    return sim;
}

void io_sim_free(struct io_sim *sim) {
    must(link_is_empty(&sim->ios));
    io_sim_net__free_all(sim);
    io_sim_disk__free_all(sim);
    DYNARRAY_DEINIT(&sim->fds);
    mem_free(sim);
}

bool io_sim__one_in(struct io_sim *sim, unsigned n) {
    return rng_below(&sim->rng, n) == 0;
}

int64_t io_sim__between(struct io_sim *sim, int64_t min, int64_t max) {
    return min + (int64_t)rng_below(&sim->rng, (uint64_t)(max - min) + 1);
}

int io_sim__take_fd(struct io_sim *sim, enum sim_fd_kind kind, void *object) {
    size_t i = 0;
    while (i < sim->fds.count && sim->fds.items[i].kind != SIM_FD_FREE)
        i++;
    if (i == sim->fds.count)
        DYNARRAY_EXTEND(&sim->fds, 1);
    sim->fds.items[i] = (struct sim_fd){kind, object};
    return IO_SIM_FD_BASE + (int)i;
}

void io_sim__free_fd(struct io_sim *sim, int fd) {
    sim->fds.items[fd - IO_SIM_FD_BASE] = (struct sim_fd){SIM_FD_FREE, NULL};
}

void *io_sim__fd_object(const struct io_sim *sim, int fd, enum sim_fd_kind kind) {
    if (fd < IO_SIM_FD_BASE || (size_t)(fd - IO_SIM_FD_BASE) >= sim->fds.count)
        return NULL;
    const struct sim_fd *f = &sim->fds.items[fd - IO_SIM_FD_BASE];
    return f->kind == kind ? f->object : NULL;
}

int64_t io_sim_now_ns(const struct io_sim *sim) {
    return sim->now_ns;
}

int64_t io_sim_clock_ns(const struct io_sim *sim, clockid_t clock) {
    if (clock == CLOCK_REALTIME)
        return (sim->options.wall_start_ms + sim->wall_jump_ms) * NS_PER_MS + sim->now_ns - START_NS;
    return clock == CLOCK_MONOTONIC || clock == CLOCK_BOOTTIME ? sim->now_ns : 0;
}

void io_sim_advance(struct io_sim *sim, int64_t ns) {
    must(ns >= 0);
    sim->now_ns += ns;
}

void io_sim_jump_wall(struct io_sim *sim, int64_t ms) {
    sim->wall_jump_ms += ms;
}

void io_sim_fail_accepts(struct io_sim *sim, unsigned count, int errno_value) {
    sim->accepts_to_fail = count;
    sim->accept_errno = errno_value;
}

/* ---- next event time ---- */

static struct sim_endpoint *end_of(const struct sim_io *s, const struct io_stream *stream) {
    struct sim_endpoint *end = io_sim__fd_object(s->sim, stream->fd, SIM_FD_END);
    must(end);
    return end;
}

static bool wants_bytes(const struct io_stream *stream) {
    return !(stream->flags & (IO_STREAM_PAUSED | IO_STREAM_ENDED | IO_STREAM_CLOSING));
}

static int64_t stream_due(const struct sim_io *s, const struct io_stream *stream) {
    if (stream->flags & (SIM_PREPARED | IO_STREAM_CLOSING))
        return 0;
    int64_t at = SIM_NEVER;
    if (stream->flags & IO_STREAM_BUSY)
        at = MIN_OF(at, io_sim_net__writable_at(s->sim, end_of(s, stream)));
    if (wants_bytes(stream))
        at = MIN_OF(at, io_sim_net__readable_at(end_of(s, stream)));
    return at;
}

static int64_t listener_due(const struct sim_listener *l) {
    int64_t at = io_sim_net__acceptable_at(l->port);
    return MAX_OF(at, l->retry_at_ns);
}

static int64_t file_op_due(const struct sim_io *s, const struct sim_file_op *f) {
    int64_t stalled = io_sim_disk__stalled_until(s->sim, f->op->fd);
    return MAX_OF(f->due_ns, stalled);
}

/* The earliest time at which a poll of this io finds something (I2). */
static int64_t io_due(struct sim_io *s) {
    if (!s->is_due_known) {
        s->streams_due_ns = SIM_NEVER;
        LINK_FOR_EACH (const struct io_stream, stream, &s->streams, link)
            s->streams_due_ns = MIN_OF(s->streams_due_ns, stream_due(s, stream));
        s->is_due_known = true;
    }
    int64_t at = io_reaped__waiting(&s->reaped) > 0 ? 0 : s->streams_due_ns;
    LINK_FOR_EACH (const struct sim_listener, l, &s->listeners, link)
        at = MIN_OF(at, listener_due(l));
    LINK_FOR_EACH (const struct sim_file_op, f, &s->file_ops, link)
        at = MIN_OF(at, file_op_due(s, f));
    return at;
}

/* ---- the scheduler ---- */

int64_t io_sim_due_ns(struct io *io) {
    return io_due(sim_io_of(io));
}

static int64_t runnable_at(struct sim_io *s) {
    if (s->is_awake)
        return 0;
    return MIN_OF(io_due(s), s->sleeps_until_ns);
}

struct io *io_sim_step(struct io_sim *sim) {
    int64_t first = SIM_NEVER;
    LINK_FOR_EACH (struct sim_io, s, &sim->ios, link)
        first = MIN_OF(first, runnable_at(s));
    if (first == SIM_NEVER)
        return NULL;
    sim->now_ns = MAX_OF(sim->now_ns, first);
    /* Choose uniformly among the runnable ios. */
    struct sim_io *chosen = NULL;
    unsigned seen = 0;
    LINK_FOR_EACH (struct sim_io, s, &sim->ios, link) {
        if (runnable_at(s) <= sim->now_ns && io_sim__one_in(sim, ++seen))
            chosen = s;
    }
    return &chosen->base;
}

/* ---- event loop ---- */

static void sim_fail_stream(struct sim_io *s, struct io_stream *stream) {
    io__drop_rest(stream);
    stream->flags |= IO_STREAM_BROKEN;
    io_reaped__end(&s->reaped, stream, ERR_CLOSED, true);
}

static void sim_fail_send(struct sim_io *s, struct io_stream *stream) {
    io__fail_send(stream);
    io_reaped__drained(&s->reaped, stream);
}

static void poll_sends(struct sim_io *s, struct io_stream *stream) {
    struct sim_endpoint *end = end_of(s, stream);
    bool is_closing = (stream->flags & IO_STREAM_CLOSING) != 0;
    if (stream->flags & SIM_PREPARED) {
        stream->flags &= ~SIM_PREPARED;
        ssize_t sent = io_sim_net__write(s->sim, end, stream->sending);
        if (is_closing)
            return;
        if (sent < 0)
            sim_fail_send(s, stream);
        else if ((size_t)sent < stream->sending.len)
            io__keep_rest(stream, (size_t)sent);
    } else if ((stream->flags & IO_STREAM_BUSY) && !is_closing) {
        ssize_t sent = io_sim_net__write(s->sim, end, io__rest(stream));
        if (sent < 0) {
            sim_fail_send(s, stream);
            return;
        }
        io__advance_rest(stream, (size_t)sent);
        if (stream->unsent_bytes == 0) {
            io__drop_rest(stream);
            io_reaped__drained(&s->reaped, stream);
        }
    }
}

static void poll_receive(struct sim_io *s, struct io_stream *stream) {
    size_t space;
    char *to = io_reaped__free_space(&s->reaped, &space);
    if (!wants_bytes(stream) || space == 0)
        return;
    to = io_reaped__follow_plan(stream, to, &space);
    int64_t arrived_ns = io_sim_net__readable_at(end_of(s, stream));
    ssize_t n = io_sim_net__read(s->sim, end_of(s, stream), to, MIN_OF(space, READ_BYTES));
    if (n > 0) {
        stream->arrived_ns = arrived_ns;
        s->base.has_new_receiver |= io_sim_net__readable_at(end_of(s, stream)) <= s->sim->now_ns;
        io_reaped__data(&s->reaped, stream, (size_t)n);
    } else if (n == 0) {
        io_reaped__end(&s->reaped, stream, ERR_CLOSED, false);
    } else if (n == IO_SIM_RESET) {
        sim_fail_stream(s, stream);
    }
}

/* Randomly rotates the list, so that callers cannot depend on the order of streams. */
static void shuffle(struct sim_io *s) {
    if (link_is_empty(&s->streams) || io_sim__one_in(s->sim, 2))
        return;
    struct link *first = s->streams.next;
    link_remove(first);
    link_push_back(&s->streams, first);
}

static void sort_by_arrival(struct sim_io *s) {
    for (size_t left = link_count(&s->streams); left > 0; left--) {
        struct io_stream *first = NULL;
        size_t seen = 0;
        LINK_FOR_EACH (struct io_stream, stream, &s->streams, link)
            if (seen++ < left && (first == NULL || io_sim_net__readable_at(end_of(s, stream)) <
                                                       io_sim_net__readable_at(end_of(s, first))))
                first = stream;
        link_remove(&first->link);
        link_push_back(&s->streams, &first->link);
    }
}

static void poll_streams(struct sim_io *s) {
    if (s->sim->options.net_in_order)
        sort_by_arrival(s);
    else
        shuffle(s);
    LINK_FOR_EACH_SAFE (struct io_stream, stream, &s->streams, link) {
        poll_sends(s, stream);
        if (stream->flags & IO_STREAM_CLOSING) {
            io__drop_rest(stream);
            io_sim_net__close(s->sim, end_of(s, stream));
            link_remove(&stream->link); /* I1 */
            io_reaped__closed(&s->reaped, stream);
        } else {
            poll_receive(s, stream);
        }
    }
}

static void poll_listener(struct sim_io *s, struct sim_listener *l) {
    struct io_sim *sim = s->sim;
    while (listener_due(l) <= sim->now_ns) {
        if (sim->accepts_to_fail > 0) {
            sim->accepts_to_fail--;
            l->retry_at_ns = sim->now_ns + IO_ACCEPT_RETRY_NS;
            io_reaped__accept_failed(&s->reaped, l->listener, sim->accept_errno);
            return;
        }
        io_reaped__accepted(&s->reaped, l->listener, io_sim_net__accept(sim, l->port));
    }
}

static int64_t disk_delay_ns(struct io_sim *sim) {
    const struct io_sim_options *o = &sim->options;
    int64_t max = o->disk_delay_max_ns ? o->disk_delay_max_ns : DISK_MAX_DEFAULT_NS;
    int64_t min = o->disk_delay_min_ns ? o->disk_delay_min_ns : DISK_MIN_DEFAULT_NS;
    return io_sim__between(sim, MIN_OF(min, max), max);
}

/* A simulated io has no file threads, so its polls run the callbacks of shared operations. Returns how many of
 * those have ended. They count as events, because a callback may have woken this io. */
static unsigned poll_files(struct sim_io *s) {
    unsigned shared_count = 0;
    LINK_FOR_EACH_SAFE (struct sim_file_op, f, &s->file_ops, link) {
        if (file_op_due(s, f) > s->sim->now_ns)
            continue;
        struct io_file_op *op = f->op;
        if (op->prepare && !f->is_prepared) {
            int64_t wait_ns = op->prepare(op);
            f->is_prepared = wait_ns == 0;
            f->due_ns = s->sim->now_ns + (f->is_prepared ? disk_delay_ns(s->sim) : wait_ns);
            continue;
        }
        if (!f->has_transferred)
            io_sim_disk__perform(s->sim, op);
        if (f->done_ns > s->sim->now_ns) {
            f->has_transferred = true;
            f->due_ns = f->done_ns;
            continue;
        }
        link_remove(&f->link);
        mem_free(f);
        shared_count += op->prepare != NULL;
        if (op->prepare)
            op->on_done(op, op->result, op->done_bytes);
        else
            io_reaped__file(&s->reaped, op);
    }
    return shared_count;
}

static int64_t oldest_direct_ns(const struct sim_io *s) {
    int64_t age_ns = 0;
    LINK_FOR_EACH (const struct sim_file_op, f, &s->file_ops, link) {
        if (f->op->queue == IO_QUEUE_DIRECT)
            age_ns = MAX_OF(age_ns, s->sim->now_ns - f->submitted_ns);
    }
    return age_ns;
}

static int64_t sim_fresh_wall_us(const struct io *io) {
    return io_sim_clock_ns(sim_io_of(io)->sim, CLOCK_REALTIME) / NS_PER_US;
}

static void update_clock(struct sim_io *s) {
    s->base.now_ns = s->sim->now_ns;
    s->base.wall_ms = sim_fresh_wall_us(&s->base) / US_PER_MS;
}

static unsigned sim_poll(struct io *io, int64_t timeout_ns) {
    struct sim_io *s = sim_io_of(io);
    io->iteration++;
    io->syscalls++;
    poll_streams(s);
    s->is_due_known = false;
    LINK_FOR_EACH (struct sim_listener, l, &s->listeners, link)
        poll_listener(s, l);
    unsigned events = poll_files(s);
    atomic_store_explicit(&io->direct_busy_ns, oldest_direct_ns(s), memory_order_relaxed);
    update_clock(s);
    events += io_reaped__waiting(&s->reaped);
    /* A task sleeps by the timeout of its last poll. A resting shard that is woken needs another to shorten that. */
    bool ends_rest = timeout_ns > 2 * (int64_t)NS_PER_S && atomic_load(&io->is_wake_pending);
    s->is_awake = events > 0 || timeout_ns == 0 || ends_rest;
    s->sleeps_until_ns = timeout_ns < 0 ? SIM_NEVER : s->sim->now_ns + timeout_ns;
    return events;
}

static void sim_dispatch(struct io *io) {
    io_reaped__dispatch(&sim_io_of(io)->reaped);
}

static void sim_wake(struct io *io) {
    sim_io_of(io)->is_awake = true;
}

static bool sim_has_input(struct io *io) {
    const struct sim_io *s = sim_io_of(io);
    LINK_FOR_EACH (const struct io_stream, stream, &s->streams, link)
        if (wants_bytes(stream) && io_sim_net__readable_at(end_of(s, stream)) <= s->sim->now_ns)
            return true;
    LINK_FOR_EACH (const struct sim_listener, l, &s->listeners, link)
        if (listener_due(l) <= s->sim->now_ns)
            return true;
    return false;
}

void io_sim_begin_sleep(const struct io *io) {
    if (io->watcher != NULL && io_reaped__waiting(&sim_io_of(io)->reaped) == 0)
        io->watcher->on_sleep(io->watcher);
}

void io_sim_end_sleep(const struct io *io) {
    if (io->watcher != NULL)
        io->watcher->on_wake(io->watcher);
}

/* Each reading advances the clock by a nanosecond, so that two readings differ, as on a real machine. The order of the
 * replication stream depends on that. */
static int64_t sim_fresh_ns(const struct io *io) {
    return sim_io_of(io)->sim->now_ns++;
}

/* ---- listeners, streams, files ---- */

static enum err sim_listener_start(struct io *io, struct io_listener *listener) {
    struct sim_io *s = sim_io_of(io);
    struct sim_port *port = io_sim__fd_object(s->sim, listener->fd, SIM_FD_LISTENER);
    if (!port)
        return ERR_INVALID;
    struct sim_listener *l = mem_zalloc_uncounted(sizeof *l);
    l->listener = listener;
    l->port = port;
    listener->backend = l;
    link_push_back(&s->listeners, &l->link);
    return ERR_OK;
}

static void close_end_fd(void *ctx, int fd) {
    io_sim_close_fd(ctx, fd);
}

static void sim_listener_stop(struct io *io, struct io_listener *listener) {
    struct sim_io *s = sim_io_of(io);
    struct sim_listener *l = listener->backend;
    io_reaped__cancel_listener(&s->reaped, listener, close_end_fd, s->sim);
    link_remove(&l->link);
    mem_free(l);
    listener->backend = NULL;
}

/* Every address is 127.0.0.1, and the port selects the host. */
static int sim_connect(struct io *io, int port, struct sockaddr_storage *local_out) {
    struct sockaddr_in local = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    memcpy(local_out, &local, sizeof local);
    return io_sim_connect(sim_io_of(io)->sim, port);
}

static enum err sim_stream_start(struct io *io, struct io_stream *stream) {
    struct sim_io *s = sim_io_of(io);
    if (!io_sim__fd_object(s->sim, stream->fd, SIM_FD_END))
        return ERR_INVALID;
    link_push_back(&s->streams, &stream->link); /* I1 */
    io_sim_net__watch(end_of(s, stream), &s->is_due_known);
    io->has_new_receiver = true;
    return ERR_OK;
}

static void sim_stream_pause_or_resume(struct io *io, struct io_stream *stream) {
    io->has_new_receiver |= wants_bytes(stream);
    sim_io_of(io)->is_due_known = false;
}

static void sim_stream_send(struct io *io, struct io_stream *stream) {
    stream->flags |= SIM_PREPARED;
    sim_io_of(io)->is_due_known = false;
}

static bool sim_stream_detach(struct io *io, struct io_stream *stream) {
    link_remove(&stream->link); /* I1 */
    io_sim_net__watch(end_of(sim_io_of(io), stream), NULL);
    return true;
}

static void sim_stream_close(struct io *io, struct io_stream *stream) {
    (void)stream; /* the next poll looks at the flag */
    sim_io_of(io)->is_due_known = false;
}

static void sim_file_submit(struct io *io, struct io_file_op *op) {
    struct sim_io *s = sim_io_of(io);
    struct sim_file_op *f = mem_zalloc_uncounted(sizeof *f);
    f->op = op;
    f->due_ns = s->sim->now_ns + (op->prepare ? 0 : disk_delay_ns(s->sim));
    if (op->queue == IO_QUEUE_DIRECT) {
        f->submitted_ns = s->sim->now_ns;
        f->done_ns = f->due_ns;
        f->due_ns = io_sim__between(s->sim, f->submitted_ns, f->done_ns);
        /* Operations that are due in the same poll run in list order, which must not be that of submission. */
        if (io_sim__one_in(s->sim, 2)) {
            link_push_front(&s->file_ops, &f->link);
            return;
        }
    }
    link_push_back(&s->file_ops, &f->link);
}

/* ---- senders ---- */

static void sim_sender_open(struct io_sender *sender, struct io *io) {
    sender->backend = sim_io_of(io)->sim;
    link_push_back(&sim_io_of(io)->senders, &sender->link);
}

static enum err sim_sender_write(struct io_sender *sender, struct bytes data, size_t *sent_out) {
    ssize_t sent = io_sim_write(sender->backend, sender->fd, data);
    *sent_out = sent > 0 ? (size_t)sent : 0;
    return sent < 0 ? ERR_CLOSED : ERR_OK;
}

static void sim_sender_close(struct io_sender *sender) {
    struct sim_endpoint *end = io_sim__fd_object(sender->backend, sender->fd, SIM_FD_END);
    link_remove(&sender->link);
    if (!end) /* io_sim_kill has already closed it */
        return;
    io_sim_net__discard_input(end);
    io_sim_net__close(sender->backend, end);
}

/* The kernel of a process that dies still delivers what it has been handed. */
static void kill_sender(struct io_sender *sender, bool silent) {
    if (silent)
        io_sim_partition(sender->backend, sender->fd, true);
    io_sim_close_fd(sender->backend, sender->fd);
    sender->fd = -1;
    sender->error = ERR_CLOSED;
}

static const struct io_sender_ops sim_sender_ops = {
    .open = sim_sender_open, .write = sim_sender_write, .close = sim_sender_close};

/* ---- opening and closing ---- */

static void free_sim_io(struct sim_io *s) {
    while (!link_is_empty(&s->senders))
        link_remove(s->senders.next);
    link_remove(&s->link);
    io_reaped__deinit(&s->reaped);
    mem_free(s);
}

static void sim_close(struct io *io) {
    struct sim_io *s = sim_io_of(io);
    must(link_is_empty(&s->streams) && link_is_empty(&s->listeners) && link_is_empty(&s->file_ops));
    free_sim_io(s);
}

void io_sim_kill(struct io *io, bool silent) {
    struct sim_io *s = sim_io_of(io);
    LINK_POP_EACH (struct io_stream, stream, &s->streams, link) {
        io__drop_rest(stream);
        if (silent)
            io_sim_net__partition(end_of(s, stream), true);
        io_sim_net__reset(s->sim, end_of(s, stream));
    }
    LINK_POP_EACH (struct io_sender, sender, &s->senders, link)
        kill_sender(sender, silent);
    LINK_POP_EACH (struct sim_listener, l, &s->listeners, link)
        sim_listener_stop(io, l->listener);
    LINK_POP_EACH (struct sim_file_op, f, &s->file_ops, link)
        mem_free(f);
    free_sim_io(s);
}

/* Interrupts all operations in flight on the node's files. */
static void interrupt_files(struct io_sim *sim, unsigned node_index) {
    LINK_FOR_EACH (struct sim_io, s, &sim->ios, link) {
        LINK_FOR_EACH_SAFE (struct sim_file_op, f, &s->file_ops, link) {
            if (!io_sim_disk__is_on_node(sim, f->op->fd, node_index))
                continue;
            if (!f->has_transferred)
                io_sim_disk__interrupt(sim, f->op);
            link_remove(&f->link);
            mem_free(f);
        }
    }
}

void io_sim_power_cut(struct io_sim *sim, unsigned node) {
    interrupt_files(sim, node);
    io_sim_disk__power_cut(sim, node);
}

static const struct io_ops sim_ops = {
    .name = "sim",
    .close = sim_close,
    .poll = sim_poll,
    .dispatch = sim_dispatch,
    .wake = sim_wake,
    .has_input = sim_has_input,
    .fresh_ns = sim_fresh_ns,
    .fresh_wall_us = sim_fresh_wall_us,
    .listener_start = sim_listener_start,
    .listener_stop = sim_listener_stop,
    .connect = sim_connect,
    .stream_start = sim_stream_start,
    .stream_pause = sim_stream_pause_or_resume,
    .stream_resume = sim_stream_pause_or_resume,
    .stream_send = sim_stream_send,
    .stream_detach = sim_stream_detach,
    .stream_close = sim_stream_close,
    .file_submit = sim_file_submit,
    .sender = &sim_sender_ops,
};

static enum err sim_open_io(const struct io_options *options, struct io **io_out) {
    struct sim_io *s = mem_zalloc_uncounted(sizeof *s);
    io__init(&s->base, &sim_ops);
    s->sim = CONTAINER_OF(options->backend, struct io_sim, backend);
    s->is_awake = true;
    link_init_head(&s->streams);
    link_init_head(&s->senders);
    link_init_head(&s->listeners);
    link_init_head(&s->file_ops);
    io_reaped__init(&s->reaped, SIM_ARENA_BYTES);
    link_push_back(&s->sim->ios, &s->link);
    update_clock(s);
    *io_out = &s->base;
    return ERR_OK;
}

const struct io_backend *io_sim_backend(struct io_sim *sim) {
    sim->backend.open = sim_open_io;
    return &sim->backend;
}
