/* io_fixture.h: a single-threaded echo server and its clients, on any backend.
 *
 * The fixture has one io and one listener. Each connection stores or echoes its input, with at most one send per
 * iteration. A peer is a client endpoint: a non-blocking socket or a simulated one. */
#pragma once

#include "core/base/buf.h"
#include "core/base/mem.h"
#include "core/io/io.h"
#include "test/sim/io/io_sim.h"

#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#define FIXTURE_CONNS_MAX     1200
#define FIXTURE_LOOKAHEAD_MAX 32

struct fixture;

struct conn {
    struct io_stream stream;
    struct fixture *fixture;
    struct buf in;        /* everything received, if it does not echo */
    struct buf out;       /* to be sent */
    struct buf in_flight; /* given to io_stream_send in this iteration */
    size_t received;
    uintptr_t last_view;                           /* address of the last data received */
    struct bytes lookahead[FIXTURE_LOOKAHEAD_MAX]; /* announced by on_lookahead, not yet delivered */
    unsigned lookahead_count;
    bool echoes;
    bool has_ended;
    bool is_closing;
    bool is_closed;
    bool close_after_flush;
    enum err why;
    unsigned data_calls;
    unsigned drained_calls;
};

struct fixture {
    const char *name;
    struct io *io;
    struct io_sim *sim; /* NULL with a real backend */
    struct io_listener listener;
    int port;
    bool conns_echo;      /* whether new connections echo */
    bool keeps_last_only; /* whether conn.in holds only the data that was received last */
    struct conn *conns[FIXTURE_CONNS_MAX];
    unsigned conn_count;
    unsigned lookahead_calls; /* on_lookahead calls */
    unsigned accept_errors;
    int last_accept_error;
};

/* The backends that each behaviour is tested on. The tiny rings overflow and run out of buffers all the time. */
static const struct io_options fixture_backends[] = {
    {.backend = IO_URING},
    {.backend = IO_URING, .ring_entries = 4, .recv_buf_count = 4, .recv_buf_bytes = 4096},
    {.backend = IO_URING,
     .ring_entries = 16,
     .recv_buf_count = 8,
     .recv_buf_bytes = 4096,
     .recv_buf_whole = true},
    {.backend = IO_URING, .forces_workers = true},
    {.backend = IO_URING,
     .ring_entries = 4,
     .recv_buf_count = 4,
     .recv_buf_bytes = 4096,
     .recv_memory_bytes = 64 << 10,
     .forces_workers = true},
    {.backend = IO_EPOLL},
    {.backend = IO_SIM},
};

#define FOR_EACH_BACKEND(fixture)                                                                            \
    for (unsigned fixture_i = 0;                                                                             \
         fixture_i < COUNT_OF(fixture_backends) && fixture_open(fixture, fixture_backends[fixture_i]);       \
         fixture_close(fixture), fixture_i++)

/* ---- the server's side ---- */

static inline void fixture_on_lookahead(struct io_stream *stream, struct bytes data) {
    struct conn *c = CONTAINER_OF(stream, struct conn, stream);
    cr_assert(!c->is_closed);
    cr_assert_gt(data.len, 0);
    cr_assert_lt(c->lookahead_count, FIXTURE_LOOKAHEAD_MAX);
    c->lookahead[c->lookahead_count++] = data;
    c->fixture->lookahead_calls++;
}

static inline void fixture_on_data(struct io_stream *stream, struct bytes data) {
    struct conn *c = CONTAINER_OF(stream, struct conn, stream);
    cr_assert(!c->has_ended && !c->is_closing && !c->is_closed);
    for (unsigned i = 0; i < c->lookahead_count; i++) {
        if (c->lookahead[i].ptr == data.ptr) {
            cr_assert_eq(c->lookahead[i].len, data.len);
            c->lookahead[i] = c->lookahead[--c->lookahead_count];
        }
    }
    c->received += data.len;
    c->last_view = (uintptr_t)data.ptr;
    c->data_calls++;
    if (c->fixture->keeps_last_only)
        c->in.len = 0;
    buf_put_bytes(c->echoes ? &c->out : &c->in, data);
}

static inline void fixture_on_end(struct io_stream *stream, enum err why) {
    struct conn *c = CONTAINER_OF(stream, struct conn, stream);
    cr_assert(!c->has_ended && !c->is_closing && !c->is_closed);
    c->has_ended = true;
    c->why = why;
}

static inline void fixture_on_drained(struct io_stream *stream) {
    struct conn *c = CONTAINER_OF(stream, struct conn, stream);
    cr_assert(!c->is_closing && !c->is_closed);
    cr_assert(io_stream_can_send(stream) || io_stream_is_broken(stream));
    cr_assert_eq(stream->unsent_bytes, 0);
    c->drained_calls++;
}

static inline void fixture_on_closed(struct io_stream *stream) {
    struct conn *c = CONTAINER_OF(stream, struct conn, stream);
    cr_assert(c->is_closing && !c->is_closed);
    c->is_closed = true;
    /* Poison it to catch later use. */
    memset(&c->stream, 0xdb, sizeof c->stream);
}

static const struct io_stream_ops fixture_stream_ops = {
    .on_data = fixture_on_data,
    .on_lookahead = fixture_on_lookahead,
    .on_end = fixture_on_end,
    .on_drained = fixture_on_drained,
    .on_closed = fixture_on_closed,
};

static inline void fixture_on_accept(struct io_listener *listener, int fd) {
    struct fixture *fixture = CONTAINER_OF(listener, struct fixture, listener);
    cr_assert_lt(fixture->conn_count, FIXTURE_CONNS_MAX);
    struct conn *c = mem_zalloc(sizeof *c);
    c->fixture = fixture;
    c->echoes = fixture->conns_echo;
    fixture->conns[fixture->conn_count++] = c;
    cr_assert_eq(io_stream_start(fixture->io, &c->stream, &fixture_stream_ops, fd), ERR_OK);
}

static inline void fixture_on_accept_error(struct io_listener *listener, int errno_value) {
    struct fixture *fixture = CONTAINER_OF(listener, struct fixture, listener);
    fixture->accept_errors++;
    fixture->last_accept_error = errno_value;
}

static inline void conn_close(struct conn *c) {
    c->is_closing = true;
    io_stream_close(c->fixture->io, &c->stream);
}

static inline void conn_flush(struct conn *c) {
    if (c->is_closing || c->is_closed || !io_stream_can_send(&c->stream))
        return;
    if (c->out.len > 0) {
        struct buf spare = c->in_flight;
        c->in_flight = c->out;
        c->out = spare;
        buf_clear(&c->out, 1 << 20);
        io_stream_send(c->fixture->io, &c->stream, buf_bytes(&c->in_flight));
    }
    if (c->close_after_flush)
        conn_close(c);
}

/* Runs one event loop iteration. Poisons the send buffers once io_poll has returned. */
static inline unsigned fixture_step_for(struct fixture *fixture, int64_t timeout_ns) {
    if (fixture->sim)
        io_sim_advance(fixture->sim, 50000 + timeout_ns / 4);
    unsigned events = io_poll(fixture->io, timeout_ns);
    for (unsigned i = 0; i < fixture->conn_count; i++) {
        struct conn *c = fixture->conns[i];
        if (c->in_flight.len > 0)
            memset(c->in_flight.ptr, '#', c->in_flight.len);
        c->in_flight.len = 0;
    }
    io_dispatch(fixture->io);
    for (unsigned i = 0; i < fixture->conn_count; i++)
        conn_flush(fixture->conns[i]);
    return events;
}

static inline unsigned fixture_step(struct fixture *fixture) {
    return fixture_step_for(fixture, 2000000);
}

static inline void fixture_steps(struct fixture *fixture, unsigned count) {
    for (unsigned i = 0; i < count; i++)
        fixture_step(fixture);
}

static inline int fixture_listen(struct fixture *fixture) {
    if (fixture->sim) {
        fixture->port = 7000;
        return io_sim_listen(fixture->sim, fixture->port);
    }
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    must(fd >= 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    cr_assert_eq(bind(fd, (struct sockaddr *)&address, sizeof address), 0);
    cr_assert_eq(getsockname(fd, (struct sockaddr *)&address, &size), 0);
    cr_assert_eq(listen(fd, 1024), 0);
    fixture->port = ntohs(address.sin_port);
    return fd;
}

static inline bool fixture_open(struct fixture *fixture, struct io_options options) {
    memset(fixture, 0, sizeof *fixture);
    fixture->conns_echo = true;
    if (options.backend == IO_SIM) {
        struct io_sim_options sim_options = {.seed = 1, .net_window_bytes = 256 << 10};
        fixture->sim = io_sim_new(&sim_options);
        options.backend = io_sim_backend(fixture->sim);
    }
    char why[200];
    options.why = why;
    options.why_size = sizeof why;
    enum err e = io_open(&options, &fixture->io);
    cr_assert_eq(e, ERR_OK, "cannot open the backend: %s", why);
    cr_assert_str_empty(why);
    fixture->name = io_backend_name(fixture->io);
    fixture->listener =
        (struct io_listener){fixture_on_accept, fixture_on_accept_error, fixture_listen(fixture), NULL};
    cr_assert_eq(io_listener_start(fixture->io, &fixture->listener), ERR_OK);
    return true;
}

static inline void fixture_close(struct fixture *fixture) {
    io_listener_stop(fixture->io, &fixture->listener);
    if (fixture->sim)
        io_sim_close_fd(fixture->sim, fixture->listener.fd);
    else
        close(fixture->listener.fd);
    for (unsigned i = 0; i < fixture->conn_count; i++) {
        struct conn *c = fixture->conns[i];
        cr_assert(c->lookahead_count == 0 || c->has_ended || c->is_closing,
                  "%s: lookahead data was not delivered", fixture->name);
        if (!c->is_closing)
            conn_close(c);
        for (unsigned n = 0; n < 100 && !c->is_closed; n++)
            fixture_step(fixture);
        cr_assert(c->is_closed, "%s: a stream was never closed", fixture->name);
        buf_deinit(&c->in);
        buf_deinit(&c->out);
        buf_deinit(&c->in_flight);
    }
    for (unsigned i = 0; i < fixture->conn_count; i++)
        mem_free(fixture->conns[i]);
    io_close(fixture->io);
    if (fixture->sim)
        io_sim_free(fixture->sim);
}

/* ---- the clients' side ---- */

struct peer {
    struct fixture *fixture;
    int fd;
};

static inline struct peer peer_connect(struct fixture *fixture) {
    if (fixture->sim)
        return (struct peer){fixture, io_sim_connect(fixture->sim, fixture->port)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    cr_assert_geq(fd, 0);
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons((uint16_t)fixture->port),
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    cr_assert_eq(connect(fd, (struct sockaddr *)&address, sizeof address), 0);
    int one = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    fcntl(fd, F_SETFL, O_NONBLOCK);
    return (struct peer){fixture, fd};
}

/* Returns the bytes written, 0 if it would block, or a negative value on error. */
static inline ssize_t peer_write(struct peer p, struct bytes data) {
    if (p.fixture->sim)
        return io_sim_write(p.fixture->sim, p.fd, data);
    ssize_t n = send(p.fd, data.ptr, data.len, MSG_NOSIGNAL);
    return n >= 0 ? n : errno == EAGAIN ? 0 : -1;
}

enum { PEER_NOTHING = IO_SIM_NOTHING, PEER_DEAD = IO_SIM_RESET };

/* Bytes read; 0 at the end; PEER_NOTHING if none are there; PEER_DEAD after a reset. */
static inline ssize_t peer_read(struct peer p, void *to, size_t len) {
    if (p.fixture->sim)
        return io_sim_read(p.fixture->sim, p.fd, to, len);
    ssize_t n = recv(p.fd, to, len, 0);
    return n >= 0 ? n : errno == EAGAIN ? PEER_NOTHING : PEER_DEAD;
}

static inline void peer_close(struct peer p) {
    if (p.fixture->sim)
        io_sim_close_fd(p.fixture->sim, p.fd);
    else
        close(p.fd);
}

/* Closes with a reset instead of an orderly end. */
static inline void peer_reset(struct peer p) {
    if (p.fixture->sim) {
        io_sim_reset(p.fixture->sim, p.fd);
        return;
    }
    struct linger now = {.l_onoff = 1, .l_linger = 0};
    setsockopt(p.fd, SOL_SOCKET, SO_LINGER, &now, sizeof now);
    close(p.fd);
}

/* Half-closes the connection, like shutdown(SHUT_WR). */
static inline void peer_finish(struct peer p) {
    if (p.fixture->sim)
        io_sim_shutdown(p.fixture->sim, p.fd);
    else
        shutdown(p.fd, SHUT_WR);
}

/* Runs the loop until there are `count` connections. */
static inline void fixture_await_conns(struct fixture *fixture, unsigned count) {
    for (unsigned i = 0; i < 2000 && fixture->conn_count < count; i++)
        fixture_step(fixture);
    cr_assert_eq(fixture->conn_count, count, "%s: %u connections instead of %u", fixture->name,
                 fixture->conn_count, count);
}

static inline struct peer fixture_connect_one(struct fixture *fixture) {
    unsigned before = fixture->conn_count;
    struct peer p = peer_connect(fixture);
    fixture_await_conns(fixture, before + 1);
    return p;
}

/* Runs the loop until `condition` holds; fails after 5000 iterations. */
#define FIXTURE_UNTIL(fixture, condition)                                                                    \
    do {                                                                                                     \
        for (unsigned until_i = 0; until_i < 5000 && !(condition); until_i++)                                \
            fixture_step(fixture);                                                                           \
        cr_assert(condition, "%s: " #condition, (fixture)->name);                                            \
    } while (0)
