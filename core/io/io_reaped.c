/* io_reaped.c: queues reaped events and dispatches them.
 *
 * A handler may close a stream or stop a listener that still has queued events. The rules of io.h (no on_data after
 * on_end, only on_closed after io_stream_close) are therefore checked at dispatch. on_closed is reaped in a later
 * poll than the close, so it is always a stream's last event. */
#include "core/io/io_reaped.h"

#include "core/base/mem.h"

enum io_reaped_kind {
    REAPED_NOTHING, /* cancelled */
    REAPED_DATA,
    REAPED_END,
    REAPED_DRAINED,
    REAPED_CLOSED,
    REAPED_ACCEPTED,
    REAPED_ACCEPT_FAILED,
    REAPED_FILE,
};

struct io_reaped_event {
    enum io_reaped_kind kind;
    int value; /* a descriptor, an errno or an enum err */
    bool is_broken;
    void *object;
    struct bytes data;
};

void io_reaped__init(struct io_reaped *r, size_t arena_bytes) {
    *r = (struct io_reaped){.arena = mem_alloc_uncounted(arena_bytes), .arena_bytes = arena_bytes};
}

void io_reaped__deinit(struct io_reaped *r) {
    mem_free(r->arena);
    mem_free(r->spare);
    DYNARRAY_DEINIT(&r->events);
}

static inline struct io_reaped_event *push(struct io_reaped *r, enum io_reaped_kind kind, void *object) {
    struct io_reaped_event *event = DYNARRAY_EXTEND(&r->events, 1);
    *event = (struct io_reaped_event){.kind = kind, .object = object};
    return event;
}

ATTR_LINK_INLINE void io_reaped__data(struct io_reaped *r, struct io_stream *stream, size_t len) {
    bool is_in_place = stream->recv_bytes != 0 && stream->recv_to != NULL;
    stream->recv_bytes = 0;
    stream->undelivered++;
    if (UNLIKELY(is_in_place)) {
        push(r, REAPED_DATA, stream)->data = bytes_of(stream->recv_to, len);
        return;
    }
    dcheck(len > 0 && len <= r->arena_bytes - r->arena_used);
    push(r, REAPED_DATA, stream)->data = bytes_of(r->arena + r->arena_used, len);
    r->arena_used += len;
}

void io_reaped__end(struct io_reaped *r, struct io_stream *stream, enum err why, bool is_broken) {
    struct io_reaped_event *event = push(r, REAPED_END, stream);
    event->value = (int)why;
    event->is_broken = is_broken;
}

void io_reaped__drained(struct io_reaped *r, struct io_stream *stream) {
    push(r, REAPED_DRAINED, stream);
}

void io_reaped__closed(struct io_reaped *r, struct io_stream *stream) {
    push(r, REAPED_CLOSED, stream);
}

void io_reaped__accepted(struct io_reaped *r, struct io_listener *listener, int fd) {
    push(r, REAPED_ACCEPTED, listener)->value = fd;
}

void io_reaped__accept_failed(struct io_reaped *r, struct io_listener *listener, int errno_value) {
    push(r, REAPED_ACCEPT_FAILED, listener)->value = errno_value;
}

void io_reaped__file(struct io_reaped *r, struct io_file_op *op) {
    push(r, REAPED_FILE, op);
}

void io_reaped__cancel_listener(struct io_reaped *r, const struct io_listener *listener,
                                void (*close_fd)(void *ctx, int fd), void *ctx) {
    for (size_t i = r->next; i < r->events.count; i++) {
        struct io_reaped_event *event = &r->events.items[i];
        bool is_accepted = event->kind == REAPED_ACCEPTED;
        if (event->object != listener || (!is_accepted && event->kind != REAPED_ACCEPT_FAILED))
            continue;
        if (is_accepted)
            close_fd(ctx, event->value);
        event->kind = REAPED_NOTHING;
    }
}

static void dispatch_stream(struct io_reaped_event event) {
    struct io_stream *stream = event.object;
    if (event.kind == REAPED_CLOSED) {
        stream->ops->on_closed(stream);
        return;
    }
    if (stream->flags & IO_STREAM_CLOSING)
        return;
    if (event.kind == REAPED_DRAINED) {
        stream->ops->on_drained(stream);
        return;
    }
    if (event.is_broken)
        stream->flags |= IO_STREAM_BROKEN;
    if (stream->flags & IO_STREAM_ENDED)
        return;
    if (event.kind == REAPED_DATA) {
        stream->undelivered--;
        stream->ops->on_data(stream, event.data);
        return;
    }
    stream->flags |= IO_STREAM_ENDED;
    stream->ops->on_end(stream, (enum err)event.value);
}

static void dispatch_event(struct io_reaped_event event) {
    struct io_listener *listener = event.object;
    struct io_file_op *op = event.object;
    switch (event.kind) {
    case REAPED_NOTHING: return;
    case REAPED_DATA:
    case REAPED_END:
    case REAPED_DRAINED:
    case REAPED_CLOSED: dispatch_stream(event); return;
    case REAPED_ACCEPTED: listener->on_accept(listener, event.value); return;
    case REAPED_ACCEPT_FAILED:
        if (listener->on_accept_error)
            listener->on_accept_error(listener, event.value);
        return;
    case REAPED_FILE: op->on_done(op, op->result, op->done_bytes); return;
    }
}

/* Switches arenas after a nested dispatch, because the outer handler still reads the current one. */
static void swap_arenas(struct io_reaped *r) {
    if (r->has_swapped)
        return;
    char *viewed = r->arena;
    r->arena = r->spare ? r->spare : mem_alloc_uncounted(r->arena_bytes);
    r->spare = viewed;
    r->has_swapped = true;
}

void io_reaped__dispatch(struct io_reaped *r) {
    r->depth++;
    while (r->next < r->events.count) {
        struct io_reaped_event event = r->events.items[r->next++];
        dispatch_event(event);
    }
    if (--r->depth != 0)
        swap_arenas(r);
    else
        r->has_swapped = false;
    r->next = r->events.count = r->arena_used = 0;
}
