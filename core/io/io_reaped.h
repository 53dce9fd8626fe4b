/* io_reaped.h: the event queue of backends that read sockets themselves (epoll, simulator). Private to this
 * directory.
 *
 * io_poll appends events and stores received data in an arena; io_reaped__dispatch calls the handlers and resets
 * both. */
#pragma once

#include "core/base/dynarray.h"
#include "core/io/io_backend.h"

struct io_reaped_event;

struct io_reaped {
    struct DYNARRAY(struct io_reaped_event) events;
    size_t next;      /* the first event not yet dispatched */
    char *arena;      /* never reallocated: events point into it */
    char *spare;      /* second arena for nested dispatch; allocated on demand */
    unsigned depth;   /* dispatch nesting depth */
    bool has_swapped; /* the outer handler's data is in `spare` */
    size_t arena_bytes;
    size_t arena_used;
};

void io_reaped__init(struct io_reaped *r, size_t arena_bytes);
void io_reaped__deinit(struct io_reaped *r);

/* Number of events that wait for dispatch. */
static inline unsigned io_reaped__waiting(const struct io_reaped *r) {
    return (unsigned)(r->events.count - r->next);
}

/* Free bytes of the arena, to be filled and then reported by io_reaped__data. */
static inline char *io_reaped__free_space(const struct io_reaped *r, size_t *bytes_out) {
    *bytes_out = r->arena_bytes - r->arena_used;
    return r->arena + r->arena_used;
}

/* Applies io_stream_plan_receive to a receive of *bytes into the free space `to`. Returns where to receive. */
static inline char *io_reaped__follow_plan(const struct io_stream *stream, char *to, size_t *bytes) {
    if (LIKELY(stream->recv_bytes == 0))
        return to;
    if (stream->recv_to || stream->recv_bytes < *bytes)
        *bytes = stream->recv_bytes;
    return stream->recv_to ? stream->recv_to : to;
}

/* Queues on_data for `len` bytes that were received at the address that io_reaped__follow_plan returned. */
void io_reaped__data(struct io_reaped *r, struct io_stream *stream, size_t len);

/* Queues on_end. The end is an orderly close if `why` is ERR_CLOSED and `is_broken` is false. */
void io_reaped__end(struct io_reaped *r, struct io_stream *stream, enum err why, bool is_broken);
void io_reaped__drained(struct io_reaped *r, struct io_stream *stream);
void io_reaped__closed(struct io_reaped *r, struct io_stream *stream);

/* Queues on_accept. The queue owns `fd` until the event is dispatched. */
void io_reaped__accepted(struct io_reaped *r, struct io_listener *listener, int fd);
void io_reaped__accept_failed(struct io_reaped *r, struct io_listener *listener, int errno_value);

/* Queues on_done for a file operation, whose `result` and `done_bytes` must be set. */
void io_reaped__file(struct io_reaped *r, struct io_file_op *op);

/* Cancels a listener's events; calls close_fd for each connection not yet delivered. */
void io_reaped__cancel_listener(struct io_reaped *r, const struct io_listener *listener,
                                void (*close_fd)(void *ctx, int fd), void *ctx);

void io_reaped__dispatch(struct io_reaped *r);
