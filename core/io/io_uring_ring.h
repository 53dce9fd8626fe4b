/* io_uring_ring.h: state shared by io_uring*.c and private to them. Does not include liburing.h.
 *   io_uring_ring.c    ring setup, io_uring_enter, submission entries, slots
 *   io_uring_recv.c    provided buffers and receiving
 *   io_uring_bounded.c receives of a bounded length
 *   io_uring_send.c    sending, short sends, closing
 *   io_uring_accept.c  listeners
 *   io_uring_alarm.c   input that other threads can see during a sleep
 *   io_uring.c         vtable, polling and dispatch
 *
 * The kernel may run a request inline, after a poll, or in one of the ring's few worker threads, and a peer can push it
 * towards a worker with wake-ups that bring no data. Nothing here may depend on that choice:
 *   - A request counts as unfinished until its completion has been seen, whatever was submitted after it.
 *   - No socket request can block a worker. Transfers do not wait, and waiting is left to polls and multishot requests.
 *   - Only multishot receives select provided buffers (io_uring_recv.c). */
#pragma once

#include "core/io/io_backend.h"

struct io_uring;
struct io_uring_sqe;
struct io_uring_cqe;
struct io_uring_buf_ring;

/* Request type. user_data holds, from the top: this type (8 bits), a generation (24 bits) and a slot (32 bits). */
enum uring_kind {
    URING_WAKE = 1, /* internal completions */
    URING_CANCEL,
    URING_IGNORED, /* needs no handling, like a send that was complete; it has no slot */
    URING_DIRECT, /* the other 56 bits are the address of a struct io_file_op; io_direct.c counts the event */
    URING_ACCEPT, /* from here on: events that io_poll counts */
    URING_RECV,   /* a multishot receive */
    URING_READABLE, /* the poll before a bounded receive */
    URING_SEND,
    URING_RESEND, /* the poll or timeout before the remainder of a short send is tried again */
};

#define URING_GENERATION_BITS 24

/* Maps user_data to a stream or listener. */
struct uring_slot {
    void *object;        /* NULL: free */
    uint32_t generation; /* incremented on free, to detect stale completions */
    union {
        uint32_t next_free;
        int receiving_fd; /* the object's socket while a request receives or accepts from it, otherwise -1 */
    };
};

/* What shows the input of the ring's thread to others. */
enum uring_sleep {
    URING_NOT_WATCHED, /* the ring does */
    URING_ALARM_ARMED, /* the thread is between the calls of an io_sleep_watcher, and the alarm does */
    URING_NO_ALARM,    /* it is between those calls, and nothing does */
};

struct uring_alarm;
struct uring_listener;

struct uring {
    struct io base;
    struct io_uring *ring;
    unsigned enter_flags; /* for every io_uring_enter; they depend on the kernel */
    uint8_t sqe_flags;    /* for every request */
    int wake_fd;
    unsigned sends; /* sends whose completions have not been scanned */

    /* Two positions in the completion queue. The completions before `scanned` have been through their type's scan
     * function, and the completions before `reaped` may be dispatched. */
    unsigned scanned;
    unsigned reaped;
    struct io_uring_cqe *spill; /* completions moved out of a ring that overflowed; dispatched first */
    size_t spill_count;
    size_t spill_cap;
    size_t spill_next;

    struct uring_slot *slots;
    uint32_t slot_count;
    uint32_t slot_free; /* the first free slot, or UINT32_MAX */

    /* The provided buffers, into which the kernel receives (io_uring_recv.c). */
    struct io_uring_buf_ring *bufs;
    char *buf_memory;
    unsigned buf_count;
    unsigned buf_bytes;
    bool buf_incremental;     /* the kernel fills one buffer with several receives */
    uint32_t *buf_offset;     /* bytes used in each buffer; incremental mode only */
    unsigned buf_filled;      /* total buffers filled: the kernel's ring position */
    unsigned buf_unpublished; /* buffers that are recycled, but not yet visible to the kernel */
    unsigned buf_viewed;      /* 1 + index of the buffer that a handler is reading; 0: none */
    bool buf_viewed_is_done;  /* a nested dispatch has handled that buffer's final completion */

    /* The memory for bounded receives (io_uring_bounded.c). */
    char *arena;
    size_t arena_bytes;
    size_t arena_used;
    unsigned arena_users; /* receives in the arena whose handlers have not returned */

    struct link closed;    /* streams that only wait for on_closed */
    struct link listeners; /* a list of struct uring_listener */
    unsigned retry_count;  /* listeners that wait after a failed accept */

    struct uring_alarm *alarm;       /* NULL until the first watched sleep */
    _Atomic(enum uring_sleep) sleep; /* any thread reads it; publishes `alarm` */
};

/* ---- io_uring_ring.c ---- */

/* Makes the ring; io_uring_ring__deinit frees it. */
enum err io_uring_ring__init(struct uring *u, const struct io_options *options);
void io_uring_ring__deinit(struct uring *u);

/* A submission entry for `fd` with everything else zero; enters the kernel if the queue is full. */
struct io_uring_sqe *io_uring_ring__sqe(struct uring *u, int opcode, int fd, uint64_t user_data);

/* Submits everything and sleeps until wait_count completions or the timeout (<0: none). One system call, more
 * only if the kernel took part of the entries. */
void io_uring_ring__enter(struct uring *u, unsigned wait_count, int64_t timeout_ns);

/* Submits everything, and sleeps until the next completion or a signal. */
void io_uring_ring__await(struct uring *u);

/* True if there are entries to submit or the kernel has pending work. */
bool io_uring_ring__is_due(const struct uring *u);

/* Asks for one completion when `fd` has one of the poll(2) `events`, or an error. */
void io_uring_ring__poll(struct uring *u, int fd, unsigned events, uint64_t user_data);

/* Maps zeroed memory at a boundary of the system's pages, or returns NULL with the reason in options->why. */
void *io_uring_ring__map(const struct io_options *options, size_t bytes);

/* Cancels the request whose user_data is `target`. */
void io_uring_ring__cancel(struct uring *u, uint64_t target, uint64_t user_data);

/* A slot stands for a stream or listener in the user_data of its requests. io_uring_ring__object returns the `object`
 * that the slot was taken for, or NULL if the slot has been freed since the request was made. */
uint32_t io_uring_ring__take_slot(struct uring *u, void *object);
void io_uring_ring__free_slot(struct uring *u, uint32_t slot);
void *io_uring_ring__object(const struct uring *u, uint64_t user_data);

static inline uint64_t io_uring_ring__user_data(const struct uring *u, enum uring_kind kind, uint32_t slot) {
    return (uint64_t)kind << 56 | (uint64_t)u->slots[slot].generation << 32 | slot;
}

/* ---- io_uring_recv.c ---- */

enum { URING_LOOKAHEAD = 32 /* completions per lookahead batch */ };

/* `bytes_max` limits the provided buffers together. */
enum err io_uring_recv__init(struct uring *u, const struct io_options *options, size_t bytes_max);
void io_uring_recv__deinit(struct uring *u);

/* Calls on_lookahead for the receives among `count` completions starting at `head`, the next to be dispatched. */
void io_uring_recv__lookahead(struct uring *u, unsigned head, unsigned count);

/* Makes the buffers that were given back visible to the kernel. */
void io_uring_recv__publish(struct uring *u);

/* Returns the pages of the provided buffers to the operating system, unless they hold data (io_trim). */
void io_uring_recv__trim(struct uring *u);

/* Starts receiving unless the stream is already armed, paused, ended or closing. */
void io_uring_recv__arm(struct uring *u, struct io_stream *stream);

/* Cancels the receive; RECV_ARMED stays set until its last completion. */
void io_uring_recv__cancel(struct uring *u, struct io_stream *stream);

/* Calls the stream's handler for the result of a receive: the length of `data`, 0 or -errno. */
void io_uring_recv__deliver(struct io_stream *stream, int result, const char *data);

/* Goes on receiving or closing after a completion has been delivered. */
void io_uring_recv__continue(struct uring *u, const struct io_uring_cqe *cqe);

void io_uring_recv__complete(struct uring *u, const struct io_uring_cqe *cqe);

/* ---- io_uring_bounded.c ---- */

/* Takes at most `bytes_max` for the arena. */
enum err io_uring_bounded__init(struct uring *u, const struct io_options *options, size_t bytes_max);
void io_uring_bounded__deinit(struct uring *u);

/* Returns the pages of the arena to the operating system, unless they hold data (io_trim). */
void io_uring_bounded__trim(struct uring *u);

/* Receives from the socket that `cqe` reports as readable, and puts the result into `cqe`. */
void io_uring_bounded__scan(struct uring *u, struct io_uring_cqe *cqe);

void io_uring_bounded__complete(struct uring *u, const struct io_uring_cqe *cqe);

/* ---- io_uring_send.c ---- */

void io_uring_send__start(struct uring *u, struct io_stream *stream);

/* Saves the remainder of a short send. Runs before io_poll returns. Returns true if all was sent; it has then made no
 * request. */
bool io_uring_send__scan(struct uring *u, const struct io_uring_cqe *cqe);

void io_uring_send__complete(struct uring *u, const struct io_uring_cqe *cqe);
void io_uring_send__resent(struct uring *u, const struct io_uring_cqe *cqe);

void io_uring_send__close(struct uring *u, struct io_stream *stream);

/* Moves a closing stream to the `closed` list once it has no request in flight. */
void io_uring_send__check_closed(struct uring *u, struct io_stream *stream);

/* Calls on_closed for the `closed` list. */
void io_uring_send__finish_closed(struct uring *u);

/* Handles a cancellation that found no request, by repeating the cancellation if it is still needed. */
void io_uring_send__cancel_missed(struct uring *u, struct io_stream *stream);

/* ---- io_uring_accept.c ---- */

enum err io_uring_accept__start(struct uring *u, struct io_listener *listener);
void io_uring_accept__stop(struct uring *u, struct io_listener *listener);
void io_uring_accept__scan(struct uring *u, const struct io_uring_cqe *cqe);
void io_uring_accept__complete(struct uring *u, const struct io_uring_cqe *cqe);

/* Re-arms listeners whose back-off has ended and shortens the timeout to the next retry. */
void io_uring_accept__retry(struct uring *u, int64_t *timeout_ns);

/* ---- io_uring_alarm.c ---- */

/* Sets the slot's receiving_fd. Call it with -1 before the socket is closed. */
void io_uring_alarm__note_receiving(struct uring *u, uint32_t slot, int fd);

/* Returns true if no receiving socket is readable, and io_uring_alarm__has_rung will be true from the moment one
 * is until the next call. */
bool io_uring_alarm__arm(struct uring *u);

/* Any thread, once io_uring_alarm__arm has returned true. */
bool io_uring_alarm__has_rung(const struct uring *u);

void io_uring_alarm__deinit(struct uring *u);
