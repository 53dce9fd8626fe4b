/* io_backend.h: the interface that each io.h backend implements. Private to the backends.
 *
 * A backend's structure starts with struct io; io.c forwards every call through its `ops`. */
#pragma once

#include "core/base/time_units.h"
#include "core/io/io.h"
#include "core/io/io_cpu_set.h"

/* The sending half of a socket that has left its event loop (io_sender.h). */
struct io_sender {
    const struct io_sender_ops *ops;
    int fd;
    enum err error;            /* why the connection is broken */
    struct io_tls_stream *tls; /* NULL: plain text */
    void *backend;             /* this field and `link` are private to the backend */
    struct link link;
};

struct iovec;
struct pollfd;

/* How a backend sends for a sender. `write` gets the bytes as they go on the wire, after any encryption. Only `open`
 * runs on the io's thread. */
struct io_sender_ops {
    void (*open)(struct io_sender *sender, struct io *io); /* may be NULL */
    enum err (*write)(struct io_sender *sender, struct bytes data, size_t *sent_out);
    void (*close)(struct io_sender *sender);
    /* Like `write`, for several pieces at once. May be NULL. */
    enum err (*write_pieces)(struct io_sender *sender, struct iovec *pieces, size_t count, size_t *sent_out);
};

/* The sender operations of the backends with kernel sockets: io_uring and epoll. */
extern const struct io_sender_ops io_sender__socket_ops;

/* A backend. Each function implements the function of io.h with the matching name, after io.c has updated the stream's
 * flags. */
struct io_ops {
    const char *name;
    bool has_sockets; /* streams use kernel file descriptors */
    void (*close)(struct io *io);
    unsigned (*poll)(struct io *io, int64_t timeout_ns);
    void (*dispatch)(struct io *io);
    void (*trim)(struct io *io); /* may be NULL */
    void (*wake)(struct io *io);
    bool (*has_input)(struct io *io);
    int64_t (*fresh_ns)(const struct io *io);
    int64_t (*fresh_wall_us)(const struct io *io);
    enum err (*listener_start)(struct io *io, struct io_listener *listener);
    void (*listener_stop)(struct io *io, struct io_listener *listener);
    int (*connect)(struct io *io, int port, struct sockaddr_storage *local_out); /* NULL with has_sockets */
    enum err (*stream_start)(struct io *io, struct io_stream *stream);
    void (*stream_pause)(struct io *io, struct io_stream *stream);
    void (*stream_resume)(struct io *io, struct io_stream *stream);
    void (*stream_send)(struct io *io, struct io_stream *stream);
    bool (*stream_detach)(struct io *io, struct io_stream *stream); /* the stream is paused and not sending */
    void (*stream_close)(struct io *io, struct io_stream *stream);
    void (*file_submit)(struct io *io, struct io_file_op *op); /* NULL: io_pool.h runs file operations */
    /* Starts direct operations from their done_bytes on, just before a poll. Each result goes to io_direct_complete.
     * NULL if the backend has file_submit. */
    void (*direct_start)(struct io *io, struct io_file_op **ops, unsigned count);
    const struct io_sender_ops *sender;
};

struct io {
    const struct io_ops *ops;
    struct io_pool *pool;     /* NULL if the backend has file_submit */
    struct io_tls *tls;       /* NULL until the first TLS stream */
    struct io_direct *direct; /* NULL until the first direct operation, and without a pool */
    uint64_t iteration;       /* starts at 1; incremented by each poll */
    uint64_t syscalls;
    struct io_sleep_watcher *watcher; /* of the next or the running poll; may be NULL */
    bool has_new_receiver;            /* see io_has_new_receiver */
    bool stamps_new_streams;          /* see io_stream_arrival_ns */
    _Atomic int64_t now_ns;           /* monotonic clock of the last poll */
    _Atomic int64_t wall_ms;          /* wall clock of the last poll */
    _Atomic int64_t blocked_since_ns; /* see io_file_block_begin; 0: not blocked. Publishes no other data */
    _Atomic int64_t direct_busy_ns;   /* io_file_busy_ns of IO_QUEUE_DIRECT. Publishes no other data */
    _Atomic bool is_wake_pending;     /* io_wake was called, and no poll has returned since */
    _Atomic bool is_polling;          /* see io_stream_is_accessible. Publishes no other data */
};

/* Bits of io_stream.flags. The first group has the same meaning in all backends. */
enum {
    IO_STREAM_BUSY = 1 << 0,        /* the remainder of a short send is pending */
    IO_STREAM_PAUSED = 1 << 1,      /* by io_stream_pause */
    IO_STREAM_ENDED = 1 << 2,       /* on_end was called */
    IO_STREAM_BROKEN = 1 << 3,      /* the socket failed: nothing can be sent */
    IO_STREAM_CLOSING = 1 << 4,     /* by io_stream_close; only on_closed may be called */
    IO_STREAM_HANDSHAKING = 1 << 5, /* TLS: the owner cannot send yet */
    /* Set by io_stream_expect_backlog. Only io_uring needs it, because the other backends bound every read. */
    IO_STREAM_HAS_BACKLOG = 1 << 6,
    IO_STREAM_KEEPS_SOCKET = 1 << 7, /* by io_stream_keep_socket */
    IO_STREAM_UNIX = 1 << 14,        /* known only while it is stamped */
    IO_STREAM_STAMPED = 1 << 15,     /* see io_stream_arrival_ns; it must receive with io__recv_stamped */

    /* io_uring: operations in flight. */
    IO_STREAM_RECV_ARMED = 1 << 8,
    IO_STREAM_RECV_CANCEL = 1 << 9, /* cancellation was requested */
    IO_STREAM_RESENDING = 1 << 10,
    IO_STREAM_RECV_BOUNDED = 1 << 11, /* the armed request is a poll of io_uring_bounded.c */
    IO_STREAM_RECV_IN_ARENA = 1 << 12,
    IO_STREAM_RECV_IN_BLOCK = 1 << 13,

    /* epoll: what the descriptor is registered for. */
    IO_STREAM_WATCH_IN = 1 << 16,
    IO_STREAM_WATCH_OUT = 1 << 17,
};

/* Pause after a failed accept. */
#define IO_ACCEPT_RETRY_NS ((int64_t)100 * NS_PER_MS)

/* Maximum bytes per system call; longer transfers continue like short ones. Small in hostile builds, to test that
 * path. */
#if BASALT_HOSTILE
#define IO_TRANSFER_BYTES_MAX ((size_t)10000)
#else
#define IO_TRANSFER_BYTES_MAX ((size_t)1 << 30)
#endif

/* Each creates a backend, or returns an error with the reason in options->why. */
enum err io_uring__open(const struct io_options *options, struct io **io_out);
enum err io_epoll__open(const struct io_options *options, struct io **io_out);

/* Initializes the common fields. */
void io__init(struct io *io, const struct io_ops *ops);

/* Sleeps until one of `fds` has an event or the timeout (<0: none), and tells io->watcher. */
void io__sleep_watched(struct io *io, struct pollfd *fds, unsigned count, int64_t timeout_ns);

/* The fresh_wall_us of the backends that use the kernel. */
int64_t io__real_wall_us(const struct io *io);

/* Refreshes the cached clocks. */
void io__update_clock(struct io *io);

/* Formats a failure reason into options->why. */
void io__set_why(const struct io_options *options, const char *format, ...) ATTR_PRINTF(2, 3);

/* The process's monotonic clock. */
int64_t io__monotonic_ns(void);

/* Gets the CPU affinity of the process, regardless of the calling thread's pinning. Returns false on failure. */
bool io__process_cpus(struct io_cpu_set *cpus_out);

/* Like io_stream_send and io_stream_send_now, but below TLS: `data` goes on the wire as it is. */
void io__queue_send(struct io_stream *stream, struct bytes data);
size_t io__send_now(struct io_stream *stream, struct bytes data);

/* Sends on a kernel socket until it is full. Returns the bytes sent, or -errno. */
ssize_t io__send_what_fits(const struct io_stream *stream, struct bytes data);

/* recv(2) without blocking, for a stream with IO_STREAM_STAMPED. Sets arrived_ns, and in the end clears that flag. */
ssize_t io__recv_stamped(struct io_stream *stream, void *to, size_t bytes);

/* Like io_stream_detach, but the stream keeps only its socket. The caller takes over any TLS state. */
bool io__detach(struct io *io, struct io_stream *stream);

/* After a short send of `sent` bytes, copies the remainder of stream->sending and marks the stream busy. */
void io__keep_rest(struct io_stream *stream, size_t sent);

/* The unsent data of a busy stream. */
static inline struct bytes io__rest(const struct io_stream *stream) {
    return bytes_of(stream->rest + (stream->rest_bytes - stream->unsent_bytes), stream->unsent_bytes);
}

/* Drops `sent` bytes from the front of io__rest. That may move the others, so no send of them may be in flight. */
void io__advance_rest(struct io_stream *stream, size_t sent);

/* Frees the remainder of a short send, if there is one. The stream is not busy afterwards. */
void io__drop_rest(struct io_stream *stream);

/* Marks the stream broken after a failed send and shuts the socket down, so that the input ends after the bytes
 * already received, whatever the error was. */
void io__fail_send(struct io_stream *stream);

/* Sets O_NONBLOCK; ignores errors. */
void io__set_nonblocking(int fd);
