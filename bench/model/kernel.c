/* kernel.c: an io backend that works like io_uring: a poll submits the queued sends, sleeps if nothing has arrived, and
 * then receives. A poll with nothing to do makes no system call. A descriptor is an index into `peers` or a port. */
#include "bench/model/kernel.h"

#include "bench/model/cache.h"
#include "bench/model/costs.h"
#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/io_fs_ops.h"
#include "core/io/io_reaped.h"
#include "net/listener.h"
#include "test/sim/io/io_sim.h"

#include <stdio.h>
#include <stdlib.h>

#define NEVER INT64_MAX

enum {
    PEER_FD_BASE = 1 << 24,
    LISTENER_FD_BASE = 1 << 23,
    PEERS_MAX = 1 << 16,
    ARENA_BYTES = 8 << 20,
    START_NS = 1000000000,
};

static const int64_t WALL_START_MS = 1700000000000;

struct kernel_io {
    struct io base;
    struct core *core;
    struct io_reaped reaped;
    struct link streams;
    struct io_listener *listener; /* the first, for connections from a modelled server */
    bool may_accept;
    struct DYNARRAY(struct io_stream *) sends; /* in the order of submission */
    struct link file_ops;                      /* they complete together, at files_done */
    int64_t files_done;
    int64_t next_arrival; /* no stream has data before this time */
    bool is_woken;
};

static struct {
    struct kernel_peer *peers[PEERS_MAX];
    unsigned peer_count;
    struct kernel_io *ios[MACHINE_CORES_MAX];
    unsigned io_count;
    uint64_t send_count;
    const struct io_fs_ops *disk;
    struct io_fs_ops charged_disk;
    struct io_fs *fs;
} kernel;

static struct kernel_io *kernel_of(const struct io *io) {
    return CONTAINER_OF(io, struct kernel_io, base);
}

static struct kernel_peer *peer_of(const struct io_stream *stream) {
    return kernel.peers[stream->fd - PEER_FD_BASE];
}

/* ---- the client's side ---- */

void kernel_connect(struct kernel_peer *peer, int port) {
    must(kernel.peer_count < PEERS_MAX);
    peer->port = port;
    peer->arrives = NEVER;
    kernel.peers[kernel.peer_count++] = peer;
}

void kernel_deliver(struct kernel_peer *peer, int64_t arrives) {
    peer->arrives = arrives;
    if (peer->stream == NULL)
        return;
    struct kernel_io *k = kernel_of(peer->stream->backend);
    k->next_arrival = MIN_OF(k->next_arrival, arrives);
    machine_wake(k->core, arrives);
}

/* ---- connections between modelled servers ---- */

struct end {
    struct kernel_peer peer;
    struct end *other;
};

static void pass_on(struct kernel_peer *peer, struct bytes data, int64_t now) {
    struct kernel_peer *to = &CONTAINER_OF(peer, struct end, peer)->other->peer;
    buf_put_bytes(&to->request, data);
    kernel_deliver(to, MIN_OF(to->arrives, now + DELAY_ROUND_TRIP / 2));
}

static int kernel_connect_to_self(struct io *io, int port, struct sockaddr_storage *local_out) {
    (void)io, (void)local_out;
    struct suspension suspension = machine_suspend();
    struct end *ends = mem_zalloc(2 * sizeof *ends);
    for (unsigned i = 0; i < 2; i++) {
        ends[i] = (struct end){{.on_data = pass_on}, &ends[1 - i]};
        kernel_connect(&ends[i].peer, i == 0 ? port : 0);
    }
    for (struct kernel_io **k = kernel.ios; k < kernel.ios + kernel.io_count; k++) {
        if ((*k)->listener == NULL || (*k)->listener->fd != LISTENER_FD_BASE + port)
            continue;
        (*k)->may_accept = (*k)->is_woken = true;
        machine_wake((*k)->core, suspension.core->now);
    }
    machine_resume(suspension);
    return PEER_FD_BASE + (int)kernel.peer_count - 1;
}

static void accept_waiting(struct kernel_io *k, struct io_listener *listener) {
    for (unsigned i = 0; i < kernel.peer_count; i++) {
        struct kernel_peer *peer = kernel.peers[i];
        if (peer->is_accepted || LISTENER_FD_BASE + peer->port != listener->fd)
            continue;
        peer->is_accepted = true;
        io_reaped__accepted(&k->reaped, listener, PEER_FD_BASE + (int)i);
    }
}

uint64_t kernel_send_count(void) {
    return kernel.send_count;
}

/* ---- sending and polling ---- */

static void transmit(struct core *core, int fd, const struct iovec *pieces, size_t count) {
    struct kernel_peer *peer = kernel.peers[fd - PEER_FD_BASE];
    machine_spend(core, SPENT_KERNEL, COST_SEND);
    kernel.send_count++;
    for (const struct iovec *piece = pieces; piece < pieces + count; piece++) {
        if (machine.traced)
            cache_range(core, CACHE_READ, piece->iov_base, piece->iov_len, __builtin_return_address(0));
        machine_spend(core, SPENT_KERNEL, COST_SEND_BYTE * (int64_t)piece->iov_len);
        machine_sync(core, 0);
        struct suspension suspension = machine_suspend();
        peer->on_data(peer, bytes_of(piece->iov_base, piece->iov_len), core->now);
        machine_resume(suspension);
    }
}

static struct iovec piece_of(struct bytes data) {
    return (struct iovec){(void *)(uintptr_t)data.ptr, data.len};
}

static void submit_sends(struct kernel_io *k) {
    for (size_t i = 0; i < k->sends.count; i++) {
        struct io_stream *stream = k->sends.items[i];
        struct iovec piece = piece_of(stream->sending);
        transmit(k->core, stream->fd, &piece, 1);
    }
    k->sends.count = 0;
}

size_t __wrap_io_stream_sendv_now(struct io *io, struct io_stream *stream, struct iovec *pieces,
                                  size_t count) {
    size_t bytes = 0;
    machine_spend(kernel_of(io)->core, SPENT_KERNEL, COST_ENTER);
    transmit(kernel_of(io)->core, stream->fd, pieces, count);
    for (size_t i = 0; i < count; i++)
        bytes += pieces[i].iov_len;
    return bytes;
}

size_t __wrap_io_stream_send_now(struct io *io, struct io_stream *stream, struct bytes data) {
    struct iovec piece = piece_of(data);
    return __wrap_io_stream_sendv_now(io, stream, &piece, 1);
}

static enum err sender_write(struct io_sender *sender, struct bytes data, size_t *sent_out) {
    struct iovec piece = piece_of(data);
    machine_spend(machine.running, SPENT_KERNEL, COST_ENTER);
    transmit(machine.running, sender->fd, &piece, 1);
    *sent_out = data.len;
    return ERR_OK;
}

static void receive(struct kernel_io *k, struct io_stream *stream) {
    struct kernel_peer *peer = peer_of(stream);
    size_t len;
    char *to = io_reaped__free_space(&k->reaped, &len);
    if (len == 0)
        return;
    to = io_reaped__follow_plan(stream, to, &len);
    len = MIN_OF(len, peer->request.len);
    memcpy(to, peer->request.ptr, len);
    buf_consume(&peer->request, len);
    if (peer->request.len == 0)
        peer->arrives = NEVER;
    io_reaped__data(&k->reaped, stream, len);
    machine_spend(k->core, SPENT_KERNEL, COST_RECEIVE + COST_RECEIVE_BYTE * (int64_t)len);
}

static void reap(struct kernel_io *k) {
    int64_t now = k->core->now;
    struct suspension suspension = machine_suspend();
    if (k->files_done <= now)
        LINK_POP_EACH (struct io_file_op, op, &k->file_ops, link)
            io_reaped__file(&k->reaped, op);
    if (link_is_empty(&k->file_ops))
        k->files_done = NEVER;
    if (k->may_accept)
        accept_waiting(k, k->listener);
    k->may_accept = false;
    k->next_arrival = NEVER;
    LINK_FOR_EACH (struct io_stream, stream, &k->streams, link) {
        if (stream->flags & IO_STREAM_PAUSED)
            continue;
        if (peer_of(stream)->arrives <= now)
            receive(k, stream);
        k->next_arrival = MIN_OF(k->next_arrival, peer_of(stream)->arrives);
    }
    machine_resume(suspension);
}

static int64_t next_event(const struct kernel_io *k) {
    return k->is_woken || io_reaped__waiting(&k->reaped) ? 0 : MIN_OF(k->next_arrival, k->files_done);
}

static void update_clock(struct kernel_io *k, int64_t now) {
    k->base.now_ns = START_NS + now / NS;
    k->base.wall_ms = WALL_START_MS + now / (1000 * US);
}

static void kernel_sleep(struct kernel_io *k, int64_t timeout_ns) {
    struct io_sleep_watcher *watcher = k->base.watcher;
    struct core *core = k->core;
    if (watcher != NULL) {
        watcher->on_sleep(watcher);
        machine_sync(core, 0);
    }
    if (next_event(k) > core->now) {
        machine_sleep(core, MIN_OF(next_event(k), timeout_ns < 0 ? NEVER : core->now + timeout_ns * NS));
        machine_spend(core, SPENT_KERNEL, COST_WOKEN);
        machine_sync(core, 0);
    }
    if (watcher != NULL)
        watcher->on_wake(watcher);
}

static unsigned kernel_poll(struct io *io, int64_t timeout_ns) {
    struct kernel_io *k = kernel_of(io);
    struct core *core = k->core;
    io->iteration++;
    machine_spend(core, SPENT_WORK, 2 * COST_CLOCK);
    machine_sync(core, machine.transfer);
    if (timeout_ns != 0 || k->sends.count != 0 || next_event(k) <= core->now) {
        io->syscalls++;
        machine_spend(core, SPENT_KERNEL, COST_ENTER);
        submit_sends(k);
        machine_sync(core, 0);
        if (timeout_ns != 0 && next_event(k) > core->now) {
            kernel_sleep(k, timeout_ns);
        }
        k->is_woken = false;
        reap(k);
    }
    update_clock(k, core->now);
    return io_reaped__waiting(&k->reaped);
}

static void kernel_dispatch(struct io *io) {
    io_reaped__dispatch(&kernel_of(io)->reaped);
}

static void kernel_wake(struct io *io) {
    struct kernel_io *k = kernel_of(io);
    struct core *waker = machine.running;
    if (waker)
        machine_sync(waker, 0);
    bool is_first = k->core->is_asleep && !k->is_woken;
    k->is_woken = true;
    if (!waker)
        return;
    machine_spend(waker, SPENT_KERNEL, is_first ? COST_WAKE : COST_WAKE_AWAKE);
    machine_wake(k->core, waker->now);
}

static bool kernel_has_input(struct io *io) {
    return machine.running == NULL || kernel_of(io)->next_arrival <= machine.running->now;
}

static int64_t kernel_fresh_ns(const struct io *io) {
    if (!machine.running)
        return io->now_ns;
    machine_spend(machine.running, SPENT_WORK, 2 * COST_CLOCK);
    machine_sync(machine.running, 0); /* a later reading on any core is not smaller */
    return START_NS + machine.running->now / NS;
}

static int64_t kernel_fresh_wall_us(const struct io *io) {
    if (!machine.running)
        return io->wall_ms * 1000;
    machine_spend(machine.running, SPENT_WORK, COST_CLOCK);
    return WALL_START_MS * 1000 + machine.running->now / US;
}

/* ---- listeners and streams ---- */

enum err __wrap_listener_open_tcp(struct listener *listener, const char *address, int port, int backlog,
                                  char *why, size_t why_size) {
    (void)address, (void)backlog, (void)why, (void)why_size;
    *listener = (struct listener){.io.fd = LISTENER_FD_BASE + port};
    return ERR_OK;
}

static enum err kernel_listener_start(struct io *io, struct io_listener *listener) {
    struct kernel_io *k = kernel_of(io);
    k->listener = k->listener ? k->listener : listener;
    accept_waiting(k, listener);
    return ERR_OK;
}

static void kernel_stream_resume(struct io *io, struct io_stream *stream) {
    kernel_of(io)->next_arrival = MIN_OF(kernel_of(io)->next_arrival, peer_of(stream)->arrives);
}

static enum err kernel_stream_start(struct io *io, struct io_stream *stream) {
    peer_of(stream)->stream = stream;
    link_push_back(&kernel_of(io)->streams, &stream->link);
    kernel_stream_resume(io, stream);
    return ERR_OK;
}

static void kernel_stream_pause(struct io *io, struct io_stream *stream) {
    (void)io, (void)stream; /* reap looks at the flag */
}

static void kernel_stream_send(struct io *io, struct io_stream *stream) {
    struct suspension suspension = machine_suspend();
    DYNARRAY_PUSH(&kernel_of(io)->sends, stream);
    machine_resume(suspension);
}

static bool kernel_stream_detach(struct io *io, struct io_stream *stream) {
    (void)io;
    link_remove(&stream->link);
    peer_of(stream)->stream = NULL;
    return true;
}

static void kernel_stream_close(struct io *io, struct io_stream *stream) {
    (void)io, (void)stream;
    fputs("basalt-model: the server closed a connection; add `-- --loglevel verbose` to see why\n", stderr);
    exit(1);
}

/* ---- files ---- */

static enum err charged_write(struct io_fs *fs, int fd, struct bytes data, uint64_t offset) {
    struct suspension suspension = machine_suspend();
    enum err e = kernel.disk->write(fs, fd, data, offset);
    machine_resume(suspension);
    if (machine.running && data.len > sizeof(uint64_t)) /* a word is a store to a mapped file (io_map.h) */
        machine_spend(machine.running, SPENT_KERNEL, COST_WRITE + COST_WRITE_BYTE * (int64_t)data.len);
    return e;
}

static void kernel_file_submit(struct io *io, struct io_file_op *op) {
    struct kernel_io *k = kernel_of(io);
    struct suspension suspension = machine_suspend();
    if (op->kind != IO_FILE_FSYNC) {
        op->result = kernel.disk->write(kernel.fs, op->fd, op->data, op->offset);
        op->done_bytes = op->data.len;
    }
    machine_resume(suspension);
    machine_spend(k->core, SPENT_KERNEL, COST_WAKE);
    link_push_back(&k->file_ops, &op->link);
    k->files_done = k->core->now + DELAY_FILE_OP;
}

void kernel_init(struct io_sim *sim) {
    kernel.fs = io_sim_fs(sim, 0);
    kernel.disk = kernel.fs->ops;
    kernel.charged_disk = *kernel.disk;
    kernel.charged_disk.write = charged_write;
    kernel.fs->ops = &kernel.charged_disk;
}

/* The server never stops in a run, so nothing is closed. */
static const struct io_sender_ops sender_ops = {.write = sender_write};
static const struct io_ops kernel_ops = {
    .name = "sim",
    .poll = kernel_poll,
    .dispatch = kernel_dispatch,
    .wake = kernel_wake,
    .has_input = kernel_has_input,
    .fresh_ns = kernel_fresh_ns,
    .fresh_wall_us = kernel_fresh_wall_us,
    .listener_start = kernel_listener_start,
    .connect = kernel_connect_to_self,
    .stream_start = kernel_stream_start,
    .stream_pause = kernel_stream_pause,
    .stream_resume = kernel_stream_resume,
    .stream_send = kernel_stream_send,
    .stream_detach = kernel_stream_detach,
    .stream_close = kernel_stream_close,
    .file_submit = kernel_file_submit,
    .sender = &sender_ops,
};

static enum err kernel_open(const struct io_options *options, struct io **io_out) {
    (void)options;
    struct kernel_io *k = mem_zalloc_aligned(sizeof *k, CACHE_LINE_BYTES);
    io__init(&k->base, &kernel_ops);
    kernel.ios[kernel.io_count] = k;
    k->core = &machine.cores[kernel.io_count++];
    k->next_arrival = k->files_done = NEVER;
    link_init_head(&k->streams);
    link_init_head(&k->file_ops);
    io_reaped__init(&k->reaped, ARENA_BYTES);
    update_clock(k, 0);
    *io_out = &k->base;
    return ERR_OK;
}

const struct io_backend kernel_backend = {kernel_open};
