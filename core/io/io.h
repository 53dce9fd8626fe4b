/* io.h: sockets, files and clocks for a shard's event loop.
 *
 * A struct io belongs to one thread, its owner. One event loop iteration has three steps:
 *   1. io_poll submits queued operations, optionally sleeps, and reaps completions with their received data.
 *   2. The caller processes its inbox, the queue of messages from other shards.
 *   3. io_dispatch calls the handlers of the reaped events.
 *
 * Polling and dispatching are separate so that a message that was sent before some data arrived runs before that data
 * does. A backend must therefore have read the data when io_poll returns; the epoll backend calls recv there.
 *
 * For example, a client sends PING. Its stream sees these calls:
 *
 *     iteration 1   io_poll       reads "PING\r\n" into a buffer of the backend
 *                   io_dispatch   calls on_data with those bytes
 *                   the owner     calls io_stream_send with "+PONG\r\n", which only queues the send
 *     iteration 2   io_poll       sends the reply; afterwards the owner may reuse the reply's buffer
 *
 * If the socket takes only a part of a send (a short send), the backend copies the rest, sends it later and then calls
 * on_drained. io.c lists the invariants of a stream.
 *
 * There are two backends, io_uring and epoll, and the simulators in test/sim bring a third. The first two run file
 * operations on two threads that io_open creates, except for direct I/O.
 *
 * Handlers run on the owner's thread, inside io_dispatch only, and may start, send on and close any stream. An on_data
 * handler may call io_poll and io_dispatch, one level deep, to serve other clients during a long command. The handler's
 * own data stays valid meanwhile. Events that it reaps but does not dispatch are dispatched after it returns.
 *
 * While io_poll runs, other threads may call only functions marked "any thread", because io_poll updates the streams
 * and the cached clocks. This rule also binds a thread that runs the shard on behalf of its sleeping owner.
 *
 * Functions are for the owner's thread unless noted. Monotonic times are in nanoseconds, wall times in Unix
 * milliseconds. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/err.h"
#include "core/base/link.h"
#include "core/io/io_fs.h"

#include <sys/types.h>
#include <sys/uio.h>

struct buf;
struct io;
struct io_options;
struct sockaddr_storage;
struct ssl_st;

/* An implementation of this interface. One with state of its own embeds this struct. */
struct io_backend {
    /* Creates an io, or returns an error with the reason in options->why. Only io_open calls it. */
    enum err (*open)(const struct io_options *options, struct io **io_out);
};

extern const struct io_backend io_backend_auto, io_backend_uring, io_backend_epoll, io_backend_epoll_no_aio;

#define IO_AUTO         (&io_backend_auto) /* tries io_uring and falls back to epoll */
#define IO_URING        (&io_backend_uring)
#define IO_EPOLL        (&io_backend_epoll)
#define IO_EPOLL_NO_AIO (&io_backend_epoll_no_aio) /* where a system call filter forbids Linux AIO */

/* The threads that run the file operations of several ios. Their number is bounded. */
struct io_threads;

/* Gives a reference to threads for `io_count` ios. NULL: a thread cannot be created, and errno says why. */
struct io_threads *io_threads_new(unsigned io_count);

/* Takes the reference, which may be NULL. The threads end once their ios are closed too. Any thread. */
void io_threads_release(struct io_threads *threads);

struct io_options {
    const struct io_backend *backend;
    /* The limit for all receive buffers, and again for io_uring's queues. At least 64 KiB; 0: the backend's default. */
    size_t recv_memory_bytes;
    unsigned io_count;          /* ios in the process, which share RLIMIT_MEMLOCK; 0 means one */
    struct io_threads *threads; /* NULL: the io creates its own */
    unsigned index;             /* among the ios that share `threads` */

    /* io_uring only; 0 selects the default. Tests use small values to reach the overflow paths. */
    unsigned ring_entries;   /* submission queue size; the completion queue is 8 times larger */
    unsigned recv_buf_count; /* provided buffers, rounded up to a power of two */
    unsigned recv_buf_bytes; /* size of each buffer */
    bool recv_buf_whole;     /* one receive per buffer, as on kernels before 6.12 */
    bool forces_workers;     /* every request goes to a worker thread of the kernel */

    char *why; /* receives a one-line reason for a failure or fallback, else ""; may be NULL */
    size_t why_size;
};

/* Creates an io; release it with io_close. Call on the owner's thread, because io_uring binds a ring to its creator.
 * io_wake works immediately. Errors, explained in options->why: ERR_UNSUPPORTED if the requested backend is
 * unavailable (IO_AUTO falls back instead), ERR_LIMIT if the file I/O threads cannot be created. */
enum err io_open(const struct io_options *options, struct io **io_out) ATTR_MUST_USE;

/* Returns the pages of the receive buffers to the operating system, unless they hold data. */
void io_trim(struct io *io);

/* Frees the io. All streams and listeners must be closed and all file operations complete. */
void io_close(struct io *io);

/* "io_uring", "epoll" or "sim": what INFO calls multiplexing_api. */
const char *io_backend_name(const struct io *io);

/* ---- event loop ---- */

/* Submits queued operations and reaps completions. timeout_ns: 0 does not block, negative blocks indefinitely.
 * Returns the number of events; 0 after a timeout, an io_wake or a signal. Buffers passed to io_stream_send may be
 * reused once it returns. */
unsigned io_poll(struct io *io, int64_t timeout_ns);

/* Calls the handlers of everything that the last io_poll reaped. */
void io_dispatch(struct io *io);

/* Makes a sleeping io_poll of this io return soon. Any thread. Calls between two polls may be merged into one. */
void io_wake(struct io *io);

/* ---- input that other threads can see ---- */

/* True if the kernel has something for the next io_poll, such as input, a disconnect or a new connection. Any thread.
 * The answer says nothing of a stream that is paused or for which io_has_new_receiver is true, nor of what a poll has
 * received or is receiving. It may be true for no reason, but after true, a sleeping poll returns soon. */
bool io_has_input(struct io *io);

/* True if a stream has begun to receive, or begun again, since the last poll. Also true if that poll has received a
 * stamped stream's data, and left the end of its input to the next. */
bool io_has_new_receiver(const struct io *io);

/* The two functions are called on the owner's thread, inside a poll that has no event so far. Between them, the poll
 * sleeps, and io_has_input shows the input that no earlier poll has received. */
struct io_sleep_watcher {
    void (*on_sleep)(struct io_sleep_watcher *watcher);
    void (*on_wake)(struct io_sleep_watcher *watcher);
};

/* Borrows the watcher for the next poll. If that is io_poll and sleeps, it may make a few more system calls. */
void io_watch_sleep(struct io *io, struct io_sleep_watcher *watcher);

/* ---- clocks ---- */

/* io_now_ns and io_wall_ms return the clocks cached by the last io_poll; io_fresh_ns reads the monotonic clock.
 * Any thread, but the cached clocks stand still while the io's own thread sleeps. */
int64_t io_now_ns(const struct io *io);
int64_t io_wall_ms(const struct io *io);
int64_t io_fresh_ns(const struct io *io);

/* Copies the cached clocks of `from`, if those of `io` are more than 10 ms behind. Any thread. */
void io_catch_up_clocks(struct io *io, const struct io *from);

/* Reads the wall clock, in Unix microseconds. Any thread may call it. */
int64_t io_fresh_wall_us(const struct io *io);

/* Number of polling and socket system calls since io_open, excluding io_wake. For benchmarks. */
uint64_t io_syscalls(const struct io *io);

/* ---- listeners ---- */

struct io_listener {
    /* Takes ownership of fd, which may be in blocking mode. Pass it to io_stream_start of any io. */
    void (*on_accept)(struct io_listener *listener, int fd);
    /* accept failed (e.g. EMFILE); the backend retries after 100 ms. May be NULL. */
    void (*on_accept_error)(struct io_listener *listener, int errno_value);
    int fd;        /* a listening socket, made by net/listener */
    void *backend; /* private to the backend */
};

/* Begins accepting. Borrows the listener until io_listener_stop returns. */
enum err io_listener_start(struct io *io, struct io_listener *listener) ATTR_MUST_USE;

/* Stops accepting; does not close the socket. No handler is called afterwards. */
void io_listener_stop(struct io *io, struct io_listener *listener);

/* ---- streams (connected sockets) ---- */

struct io_stream;

struct io_stream_ops {
    /* Delivers received data, valid during the call only. May be called several times per iteration. */
    void (*on_data)(struct io_stream *stream, struct bytes data);
    /* Prefetch hint: on_data will deliver this data soon, usually in the same iteration. `data` is valid during the
     * call only. Only io_uring calls it. May be NULL. */
    void (*on_lookahead)(struct io_stream *stream, struct bytes data);
    /* The input has ended: the peer closed (ERR_CLOSED) or the socket failed. Called at most once, after on_data for
     * everything the socket received, even if a send failed earlier. Sending still works unless io_stream_is_broken
     * (a client may half-close and then read its replies). The owner must eventually call io_stream_close. */
    void (*on_end)(struct io_stream *stream, enum err why);
    /* A send that could not complete at once has now completed (io_stream_can_send is true again), or a send has
     * failed (io_stream_is_broken). May follow on_end. */
    void (*on_drained)(struct io_stream *stream);
    /* After io_stream_close: nothing in the backend refers to the stream any more; it may be freed. */
    void (*on_closed)(struct io_stream *stream);
    /* The TLS handshake is complete; precedes on_data. May be NULL. */
    void (*on_secured)(struct io_stream *stream);
};

/* Embedded in its connection. All fields except ops belong to the backend. */
struct io_stream {
    const struct io_stream_ops *ops;
    int fd;
    uint32_t backend_slot;
    uint32_t flags;
    uint8_t idle_resends;        /* io_uring: resends in a row that found the socket full */
    uint8_t stamped_reads_left;  /* see io_stream_arrival_ns */
    _Atomic size_t unsent_bytes; /* what the backend still holds of a short send; any thread may read it */
    uint64_t sent_iteration;     /* iteration of the last io_stream_send */
    struct bytes sending;        /* the data of the last io_stream_send */
    char *rest;                  /* remainder of a short send; its last unsent_bytes are pending */
    size_t rest_bytes;
    char *recv_to;        /* see io_stream_plan_receive */
    uint32_t recv_bytes;  /* the limit of the planned receive; 0 if none is planned */
    uint32_t undelivered; /* receives that were reaped and not yet dispatched (io_reaped.h) */
    struct io *backend;
    struct io_tls_stream *tls; /* NULL without TLS and after closing; the owner may test it */
    struct link link;          /* in a list of the backend */
    int64_t arrived_ns;        /* of the latest data, while the stream is stamped; 0: unknown */
};

/* Starts a TCP connection to an IP address without blocking, from `source_ip` unless that is NULL. Gives a descriptor
 * for io_stream_start, or -1. Until it is connected, the socket behaves like one whose send buffer is full. */
int io_connect(struct io *io, const char *source_ip, const char *ip, int port,
               struct sockaddr_storage *local_out);

/* Takes fd and begins receiving. The stream must stay at its address until on_closed. After a failure fd is closed and
 * the stream is not in use. */
enum err io_stream_start(struct io *io, struct io_stream *stream, const struct io_stream_ops *ops,
                         int fd) ATTR_MUST_USE;

/* Stop and resume receiving (back-pressure). Data already read is still delivered, in this iteration or the next. A
 * paused stream does not detect a disconnect. Idempotent. */
void io_stream_pause(struct io *io, struct io_stream *stream);
void io_stream_resume(struct io *io, struct io_stream *stream);

/* Tells the backend that much input may pile up in the kernel. Each poll then receives at most 256 KiB from this
 * stream, so that copying its backlog does not delay other streams. The hint lasts until a short receive empties the
 * socket, and does not affect a receive that is already under way. A new stream starts with the hint. */
void io_stream_expect_backlog(struct io_stream *stream);

/* Asks that the next receive takes at most `bytes` (not 0) and, unless `to` is NULL, stores them there. A receive that
 * is already under way ignores this, so on_data must check where its data is. Call only at the end of the stream's
 * on_data. Borrows `to` until the next on_data or on_closed. */
void io_stream_plan_receive(struct io_stream *stream, char *to, size_t bytes);

/* A time by which the stream's latest data had arrived. It is exact for a *stamped* stream, whose receives get the
 * kernel's timestamps. Otherwise it is up to 20 ms late for a TCP socket, and the time of the last poll for others.
 *
 * Such a receive costs more. So a stream is stamped only for some receives after each call, and for its first ones if
 * its io has had such a call. */
int64_t io_stream_arrival_ns(struct io *io, struct io_stream *stream);

/* Turns Nagle's algorithm on. Does nothing unless the stream is a real TCP socket. */
void io_stream_enable_nagle(struct io *io, const struct io_stream *stream);

/* Makes the kernel discard undelivered output when the socket is closed, also by a crash. By default, it goes on
 * retransmitting for minutes. Only a real TCP socket follows this. */
void io_stream_reset_on_close(struct io *io, const struct io_stream *stream);

/* Sets SO_RCVLOWAT: input waits in the kernel until `bytes` bytes have arrived or the input has ended. The default is
 * 1. This is a hint, which only a real TCP socket follows. */
void io_stream_set_low_water(struct io *io, const struct io_stream *stream, int bytes);

/* False while io_poll is running for the stream. For dcheck, to find a thread that uses the stream on behalf of its
 * sleeping owner. Any thread. */
bool io_stream_is_accessible(const struct io_stream *stream);

/* True if io_stream_send is allowed: the stream is usable, has no send in flight and has not sent in this iteration. */
bool io_stream_can_send(const struct io_stream *stream);

/* True if only the limit of one send per iteration prevents sending. Retry in the next iteration; do not wait for
 * on_drained. */
bool io_stream_has_sent(const struct io_stream *stream);

/* True from io_stream_send until the next io_poll returns. During that time the data of the send must stay valid. */
bool io_stream_is_borrowing(const struct io_stream *stream);

/* True once the socket has failed: nothing can be sent any more. */
bool io_stream_is_broken(const struct io_stream *stream);

/* Queues a non-empty send. Requires io_stream_can_send. Borrows `data` until the next io_poll returns. After a short
 * send the backend copies the remainder, sends it and calls on_drained. on_drained is also called after an error. */
void io_stream_send(struct io *io, struct io_stream *stream, struct bytes data);

/* Sends immediately without blocking, so that a large output buffer can be reused while it is in the CPU cache.
 * Requires io_stream_can_send. Returns the bytes sent; the caller sends the remainder with io_stream_send. Returns 0
 * in the simulator and on an error, which the next io_stream_send reports. With TLS it may also use up the
 * iteration's send, so check io_stream_can_send again. */
size_t io_stream_send_now(struct io *io, struct io_stream *stream, struct bytes data);

/* io_stream_send_now for `count` pieces, at most IOV_MAX. */
size_t io_stream_sendv_now(struct io *io, struct io_stream *stream, struct iovec *pieces, size_t count);

/* Removes a paused stream from this io, but keeps its socket, handlers and TLS session for io_stream_attach. No handler
 * is called meanwhile. While the backend is still receiving or sending, or TLS has work pending, it does
 * nothing and returns false; a poll returns when that operation ends, so try again then. Call it between io_dispatch
 * and io_poll, outside handlers. */
bool io_stream_detach(struct io *io, struct io_stream *stream) ATTR_MUST_USE;

/* Continues a detached stream in any io, and begins receiving. Fails like io_stream_start. */
enum err io_stream_attach(struct io *io, struct io_stream *stream) ATTR_MUST_USE;

/* Closes the socket of a detached stream, and frees its TLS session. No handler is called. Any thread. */
void io_stream_close_detached(struct io_stream *stream);

/* Closes the socket. A send queued earlier in this iteration is attempted once, without blocking. on_closed follows
 * in a later dispatch. */
void io_stream_close(struct io *io, struct io_stream *stream);

/* Makes io_stream_close leave the socket open, so that the peer sees no end before the process exits. A simulation
 * ignores it. */
void io_stream_keep_socket(struct io_stream *stream);

/* ---- TLS ---- */

/* Starts TLS on a stream that was started since the last dispatch. The owner goes on sending and receiving plain text.
 * Takes `ssl`, an OpenSSL connection in accept or connect state; NULL makes the stream fail.
 *
 * Sending is possible after the handshake, which on_drained reports. The handshake has no time limit. Its steps are
 * expensive, so it waits for the next dispatch if `steps_max` handshake steps have already run in this one. A TLS
 * failure breaks the stream and calls on_end. Lookahead and planned receives are not available. */
void io_stream_secure(struct io *io, struct io_stream *stream, struct ssl_st *ssl, unsigned steps_max);

/* True while the handshake waits for the peer. */
bool io_stream_awaits_handshake(const struct io_stream *stream);

/* A string constant that says why TLS failed, or NULL. */
const char *io_stream_tls_error(const struct io_stream *stream);

/* Appends the common name in the peer's verified certificate, as UTF-8. Returns false if there is none. Do not call it
 * before on_secured. */
bool io_stream_peer_name(const struct io_stream *stream, struct buf *name);

/* Appends the n-th URI, counted from 0, among the subject alternative names of the peer's verified certificate. Returns
 * false if there is no such URI. Do not call it before on_secured. */
bool io_stream_peer_uri(const struct io_stream *stream, unsigned n, struct buf *uri);

/* True if the unsent end of a buffer of `bytes` should move to a buffer of its own. Memory limits count only unsent
 * output, so a client that stops reading must not keep much more than that alive. Each move at least halves the buffer,
 * so all moves together copy less than its first size. */
static inline bool io_is_mostly_sent(size_t bytes, size_t unsent_bytes) {
    enum { IO_SENT_KEEP_BYTES = 64 << 10 };
    return bytes - unsent_bytes > unsent_bytes + IO_SENT_KEEP_BYTES;
}

/* The memory that the stream's buffered TLS data takes, not including unsent_bytes. As in Redis, OpenSSL's state for
 * the session is left out, because every connection needs that whatever its client does. The stream must use TLS. */
size_t io_stream_tls_bytes(const struct io_stream *stream);

/* ---- files ---- */

enum io_file_kind {
    IO_FILE_WRITE,       /* write all bytes at offset; partial writes are continued by the backend */
    IO_FILE_FSYNC,       /* fdatasync */
    IO_FILE_WRITE_FSYNC, /* write, then fdatasync if it succeeded; one completion */
    IO_FILE_READ, /* fill the writable memory of `data` from offset; less only at the end of the file */
};

/* The first two queues have a thread each, which may serve the same queue of other ios too. So the AOF never waits
 * behind a snapshot.
 *
 * IO_QUEUE_DIRECT takes IO_FILE_READ and IO_FILE_WRITE, without `prepare`, on a descriptor with O_DIRECT. The offset,
 * address and length are multiples of io_fs_direct_alignment, and the length is neither 0 nor above 1 GiB. Only the
 * io's own thread may submit, also from on_done. A short read ends with ERR_OK and is not continued.
 *
 * The next poll passes direct operations to io_uring or, under epoll, to Linux AIO. Up to 128 are in the kernel, and
 * the others wait in order; the caller bounds their number. If the kernel refuses asynchronous I/O, they run on the
 * thread of IO_QUEUE_SNAPSHOT. Write only into space from io_fs_allocate, or the poll may block. */
enum io_file_queue { IO_QUEUE_AOF, IO_QUEUE_SNAPSHOT, IO_QUEUE_DIRECT };

struct io_file_op {
    enum io_file_kind kind;
    enum io_file_queue queue;
    int fd;
    uint64_t offset;
    struct bytes data; /* borrowed until on_done */
    /* IO_FILE_FSYNC: drop the file from the page cache afterwards. */
    bool drops_cache;
    /* See io_file_abandon_snapshot. Only for a write or fsync of IO_QUEUE_SNAPSHOT that is not shared. */
    bool is_abandonable;
    /* `result` is ERR_OK or the write or fsync error; `written` counts the bytes that reached the file. */
    void (*on_done)(struct io_file_op *op, enum err result, size_t written);
    /* Optional. Makes this a *shared* operation, which does not depend on the io's event loop: any thread may submit
     * it, and both callbacks run on the queue's thread. `prepare` either sets kind, offset and data and returns 0, or
     * returns the nanoseconds after which it is to be called again. */
    int64_t (*prepare)(struct io_file_op *op);
    bool fsync_failed; /* tells which half of WRITE_FSYNC failed */

    /* Private to the backend. */
    struct io_pool *pool;
    size_t done_bytes;
    enum err result;
    struct link link;
    struct link by_age; /* this field and the following ones are for io_direct.c */
    int64_t since_ns;
    int64_t held_until_ns;
};

/* Starts the operation; on_done follows in a later dispatch. Several may be in flight, and they may run and complete
 * in any order: only the two halves of IO_FILE_WRITE_FSYNC are ordered. Borrows op until on_done. */
void io_file_submit(struct io *io, struct io_file_op *op);

/* How long the queue's thread has been in its current operation; 0 when idle, and in a simulation. Any thread.
 *
 * For IO_QUEUE_DIRECT it is the age of the oldest unfinished operation as of the last poll, also in a simulation. A
 * pause between two polls of a real backend counts as 100 ms at most, so a long command does not look like a hung
 * disk. */
int64_t io_file_busy_ns(const struct io *io, enum io_file_queue queue);

/* If an operation with is_abandonable is running, completes all such operations of its thread with ERR_CANCELED, also
 * those of other ios, and starts a new thread. The old one is lost and may still write anything to the file, so never
 * use the file or close its descriptor. */
void io_file_abandon_snapshot(struct io *io);

/* Bracket synchronous AOF I/O, so that io_file_busy_ns counts it for IO_QUEUE_AOF. One thread at a time; no nesting. */
void io_file_block_begin(struct io *io);
void io_file_block_end(struct io *io);

/* How long ago io_file_block_begin was called; 0 outside such a bracket, and in a simulation. Any thread. */
int64_t io_file_blocked_ns(const struct io *io);
