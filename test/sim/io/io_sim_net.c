/* io_sim_net.c: simulated TCP connections.
 *
 * Each endpoint has a receive queue of chunks with arrival times. A write is split into chunks with random sizes and
 * delays, delivered in order; a read returns a random amount of the data that has arrived. A bounded window causes
 * short sends. As in TCP, closing with unread data resets the connection, and a reset discards unread data.
 *   I1  sim_pipe.bytes is the total of its unread bytes and at most the window.
 *   I2  The arrival times of the chunks and the final EOF do not decrease.
 *   I3  A connection is freed when both endpoints are closed. */
#include "test/sim/io/io_sim_internal.h"

#include "core/base/buf.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <errno.h>

#define DELAY_MIN_DEFAULT_NS 10000
#define DELAY_MAX_DEFAULT_NS 200000
#define WINDOW_DEFAULT       ((size_t)64 << 10)

struct sim_chunk {
    struct link link;
    int64_t arrives_ns;
    size_t read;
    size_t len;
    char bytes[];
};

struct sim_pipe {
    struct link chunks;
    size_t bytes;
    int64_t last_ns;     /* arrival time of the last chunk */
    int64_t finished_ns; /* arrival time of EOF */
    int64_t reset_ns;
};

struct sim_conn;

struct sim_endpoint {
    struct sim_pipe in;
    struct sim_conn *conn;
    struct sim_endpoint *other;
    int fd;
    unsigned host;
    bool is_open;
    bool *watched; /* see io_sim_net__watch */
};

struct sim_conn {
    struct sim_endpoint ends[2];
    const struct io_sim *sim;
    struct link link; /* in its port's queue, until accepted */
    int64_t arrives_ns;
    bool is_partitioned;
};

struct sim_port {
    struct link link;
    struct link queue; /* connections that are not yet accepted (struct sim_conn) */
    int port;
    int fd;
    unsigned host;
};

/* ---- setup and teardown ---- */

static int64_t random_delay(struct io_sim *sim) {
    const struct io_sim_options *o = &sim->options;
    int64_t max = o->net_delay_max_ns ? o->net_delay_max_ns : DELAY_MAX_DEFAULT_NS;
    int64_t min = o->net_delay_min_ns ? o->net_delay_min_ns : DELAY_MIN_DEFAULT_NS;
    return io_sim__between(sim, MIN_OF(min, max), max);
}

static size_t window_bytes(const struct io_sim *sim) {
    return sim->options.net_window_bytes ? sim->options.net_window_bytes : WINDOW_DEFAULT;
}

static bool is_cut(const struct sim_conn *conn) {
    return conn->is_partitioned || (conn->sim->unreachable[conn->ends[0].host] >> conn->ends[1].host & 1);
}

static void note_change(const struct sim_conn *conn) {
    for (size_t i = 0; i < COUNT_OF(conn->ends); i++)
        if (conn->ends[i].watched != NULL)
            *conn->ends[i].watched = false;
}

void io_sim_net__watch(struct sim_endpoint *end, bool *flag) {
    note_change(end->conn);
    end->watched = flag;
    note_change(end->conn);
}

static void init_end(struct sim_conn *conn, unsigned index, unsigned host) {
    struct sim_endpoint *end = &conn->ends[index];
    *end = (struct sim_endpoint){
        .in = {.finished_ns = SIM_NEVER, .reset_ns = SIM_NEVER},
        .conn = conn,
        .other = &conn->ends[1 - index],
        .fd = -1,
        .host = host,
        .is_open = true,
    };
    link_init_head(&end->in.chunks);
}

static void drop_chunks(struct sim_pipe *channel) {
    LINK_POP_EACH (struct sim_chunk, chunk, &channel->chunks, link)
        mem_free(chunk);
    channel->bytes = 0;
}

static void free_if_closed(struct sim_conn *conn) {
    if (conn->ends[0].is_open || conn->ends[1].is_open)
        return;
    drop_chunks(&conn->ends[0].in);
    drop_chunks(&conn->ends[1].in);
    mem_free(conn); /* I3 */
}

static struct sim_port *find_port(const struct io_sim *sim, int number) {
    LINK_FOR_EACH (struct sim_port, port, &sim->ports, link) {
        if (port->port == number)
            return port;
    }
    return NULL;
}

int io_sim_listen(struct io_sim *sim, int port) {
    if (find_port(sim, port))
        return -1;
    struct sim_port *p = mem_zalloc_uncounted(sizeof *p);
    p->port = port;
    p->host = sim->host;
    link_init_head(&p->queue);
    link_push_back(&sim->ports, &p->link);
    p->fd = io_sim__take_fd(sim, SIM_FD_LISTENER, p);
    return p->fd;
}

static void close_port(struct io_sim *sim, struct sim_port *port) {
    LINK_POP_EACH (struct sim_conn, conn, &port->queue, link)
        io_sim_net__reset(sim, &conn->ends[1]);
    link_remove(&port->link);
    io_sim__free_fd(sim, port->fd);
    mem_free(port);
}

int io_sim_connect(struct io_sim *sim, int port) {
    struct sim_port *p = find_port(sim, port);
    if (!p)
        return -1;
    struct sim_conn *conn = mem_zalloc_uncounted(sizeof *conn);
    conn->sim = sim;
    init_end(conn, 0, sim->host);
    init_end(conn, 1, p->host);
    conn->arrives_ns = sim->now_ns + random_delay(sim);
    link_push_back(&p->queue, &conn->link);
    conn->ends[0].fd = io_sim__take_fd(sim, SIM_FD_END, &conn->ends[0]);
    return conn->ends[0].fd;
}

int io_sim_net__accept(struct io_sim *sim, struct sim_port *port) {
    if (io_sim_net__acceptable_at(port) > sim->now_ns)
        return -1;
    struct sim_conn *conn = LINK_POP(struct sim_conn, &port->queue, link);
    conn->ends[1].fd = io_sim__take_fd(sim, SIM_FD_END, &conn->ends[1]);
    return conn->ends[1].fd;
}

int64_t io_sim_net__acceptable_at(const struct sim_port *port) {
    const struct sim_conn *first = LINK_FIRST(struct sim_conn, &port->queue, link);
    return first != NULL ? first->arrives_ns : SIM_NEVER;
}

/* ---- transfers ---- */

/* The time at which something sent now arrives. */
static int64_t arrival(struct io_sim *sim, struct sim_pipe *channel) {
    channel->last_ns = MAX_OF(sim->now_ns + random_delay(sim), channel->last_ns); /* I2 */
    return channel->last_ns;
}

static size_t random_part(struct io_sim *sim, size_t len) {
    if (sim->options.net_whole || len <= 1)
        return len;
    /* Favor single bytes, the hardest case for a parser. */
    return io_sim__one_in(sim, 8) ? 1 : 1 + (size_t)rng_below(&sim->rng, len);
}

/* True if a write fails immediately. A partitioned connection reports no errors. */
static bool is_dead(const struct io_sim *sim, const struct sim_endpoint *end) {
    return !is_cut(end->conn) && (end->in.reset_ns <= sim->now_ns || !end->other->is_open ||
                                  end->other->in.finished_ns != SIM_NEVER);
}

ssize_t io_sim_net__write(struct io_sim *sim, struct sim_endpoint *end, struct bytes data) {
    if (is_dead(sim, end))
        return IO_SIM_RESET;
    note_change(end->conn);
    struct sim_pipe *channel = &end->other->in;
    size_t space = window_bytes(sim) - channel->bytes;
    size_t len = MIN_OF(data.len, space);
    if (sim->options.on_send != NULL)
        sim->options.on_send(end->host, end->other->host, bytes_of(data.ptr, len));
    for (size_t done = 0; done < len;) {
        size_t part = random_part(sim, len - done);
        struct sim_chunk *chunk = mem_alloc_uncounted(sizeof *chunk + part);
        *chunk = (struct sim_chunk){.arrives_ns = arrival(sim, channel), .len = part};
        memcpy(chunk->bytes, data.ptr + done, part);
        link_push_back(&channel->chunks, &chunk->link);
        channel->bytes += part; /* I1 */
        done += part;
    }
    return (ssize_t)len;
}

ssize_t io_sim_net__read(struct io_sim *sim, struct sim_endpoint *end, void *to, size_t len) {
    struct sim_pipe *channel = &end->in;
    if (is_cut(end->conn))
        return IO_SIM_NOTHING;
    if (channel->reset_ns <= sim->now_ns)
        return IO_SIM_RESET;
    size_t done = 0;
    size_t wanted = random_part(sim, MIN_OF(len, channel->bytes));
    while (done < wanted) {
        struct sim_chunk *chunk = LINK_FIRST(struct sim_chunk, &channel->chunks, link);
        if (chunk->arrives_ns > sim->now_ns)
            break;
        size_t left = chunk->len - chunk->read;
        size_t part = MIN_OF(left, wanted - done);
        memcpy((char *)to + done, chunk->bytes + chunk->read, part);
        chunk->read += part;
        channel->bytes -= part; /* I1 */
        done += part;
        if (chunk->read == chunk->len) {
            link_remove(&chunk->link);
            mem_free(chunk);
        }
    }
    if (done > 0) {
        note_change(end->conn);
        return (ssize_t)done;
    }
    return channel->bytes == 0 && channel->finished_ns <= sim->now_ns ? 0 : IO_SIM_NOTHING;
}

int64_t io_sim_net__readable_at(const struct sim_endpoint *end) {
    const struct sim_pipe *channel = &end->in;
    if (is_cut(end->conn))
        return SIM_NEVER;
    const struct sim_chunk *first = LINK_FIRST(struct sim_chunk, &channel->chunks, link);
    return MIN_OF(first != NULL ? first->arrives_ns : channel->finished_ns, channel->reset_ns);
}

int64_t io_sim_net__writable_at(const struct io_sim *sim, const struct sim_endpoint *end) {
    if (is_dead(sim, end) || end->other->in.bytes < window_bytes(sim))
        return 0;
    return is_cut(end->conn) ? SIM_NEVER : end->in.reset_ns;
}

/* ---- closing ---- */

static void finish(struct io_sim *sim, struct sim_endpoint *end) {
    struct sim_pipe *channel = &end->other->in;
    if (channel->finished_ns == SIM_NEVER)
        channel->finished_ns = arrival(sim, channel);
    note_change(end->conn);
}

static void close_end(struct io_sim *sim, struct sim_endpoint *end) {
    end->is_open = false;
    io_sim_net__watch(end, NULL);
    if (end->fd >= 0)
        io_sim__free_fd(sim, end->fd);
    /* A connection not yet accepted stays in the listen queue. */
    free_if_closed(end->conn);
}

void io_sim_net__discard_input(struct sim_endpoint *end) {
    drop_chunks(&end->in);
    note_change(end->conn);
}

void io_sim_net__close(struct io_sim *sim, struct sim_endpoint *end) {
    if (end->in.bytes > 0)
        end->other->in.reset_ns = arrival(sim, &end->other->in);
    else
        finish(sim, end);
    close_end(sim, end);
}

void io_sim_net__reset(struct io_sim *sim, struct sim_endpoint *end) {
    end->other->in.reset_ns = sim->now_ns + random_delay(sim);
    close_end(sim, end);
}

void io_sim_net__partition(struct sim_endpoint *end, bool is_partitioned) {
    end->conn->is_partitioned = is_partitioned;
    note_change(end->conn);
}

/* ---- the client's functions ---- */

static struct sim_endpoint *get_end(const struct io_sim *sim, int fd) {
    struct sim_endpoint *end = io_sim__fd_object(sim, fd, SIM_FD_END);
    must(end);
    return end;
}

ssize_t io_sim_write(struct io_sim *sim, int fd, struct bytes data) {
    return io_sim_net__write(sim, get_end(sim, fd), data);
}

ssize_t io_sim_read(struct io_sim *sim, int fd, void *to, size_t len) {
    return io_sim_net__read(sim, get_end(sim, fd), to, len);
}

void io_sim_read_sent(struct io_sim *sim, int fd, struct buf *to) {
    struct sim_pipe *channel = &get_end(sim, fd)->in;
    LINK_FOR_EACH (struct sim_chunk, chunk, &channel->chunks, link)
        chunk->arrives_ns = MIN_OF(chunk->arrives_ns, sim->now_ns);
    for (ssize_t len; channel->bytes != 0; buf_commit(to, (size_t)len)) {
        len = io_sim_read(sim, fd, buf_room(to, channel->bytes), channel->bytes);
        if (len <= 0)
            return;
    }
}

void io_sim_shutdown(struct io_sim *sim, int fd) {
    finish(sim, get_end(sim, fd));
}

void io_sim_close_fd(struct io_sim *sim, int fd) {
    struct sim_port *port = io_sim__fd_object(sim, fd, SIM_FD_LISTENER);
    if (port)
        close_port(sim, port);
    else
        io_sim_net__close(sim, get_end(sim, fd));
}

void io_sim_reset(struct io_sim *sim, int fd) {
    io_sim_net__reset(sim, get_end(sim, fd));
}

void io_sim_partition(struct io_sim *sim, int fd, bool is_partitioned) {
    io_sim_net__partition(get_end(sim, fd), is_partitioned);
}

/* ---- hosts ---- */

void io_sim_use_host(struct io_sim *sim, unsigned host) {
    must(host < IO_SIM_HOSTS_MAX);
    sim->host = host;
}

void io_sim_partition_hosts(struct io_sim *sim, unsigned a, unsigned b, bool is_partitioned) {
    sim->unreachable[a] = (sim->unreachable[a] & ~(1U << b)) | (unsigned)is_partitioned << b;
    sim->unreachable[b] = (sim->unreachable[b] & ~(1U << a)) | (unsigned)is_partitioned << a;
    LINK_FOR_EACH (struct sim_io, s, &sim->ios, link)
        s->is_due_known = false;
}

void io_sim_close_host(struct io_sim *sim, unsigned host) {
    for (int fd = IO_SIM_FD_BASE; fd < IO_SIM_FD_BASE + (int)sim->fds.count; fd++) {
        struct sim_endpoint *end = io_sim__fd_object(sim, fd, SIM_FD_END);
        struct sim_port *port = io_sim__fd_object(sim, fd, SIM_FD_LISTENER);
        if (end != NULL && end->host == host)
            io_sim_net__reset(sim, end);
        if (port != NULL && port->host == host)
            close_port(sim, port);
    }
}

void io_sim_net__free_all(struct io_sim *sim) {
    for (size_t i = 0; i < sim->fds.count; i++) {
        if (sim->fds.items[i].kind == SIM_FD_END)
            close_end(sim, sim->fds.items[i].object);
    }
    LINK_POP_EACH (struct sim_port, port, &sim->ports, link)
        close_port(sim, port);
}
