/* io_direct.h: the queue of IO_QUEUE_DIRECT for the io_uring and epoll backends. Private to this directory. Functions
 * are for the io's owner unless they say otherwise. */
#pragma once

#include "core/io/io.h"

enum { IO_DIRECT_STARTED_MAX = 128 /* operations of one io that are in the kernel */ };

struct io_direct;

/* Gives the queue of `io`. io_direct_free takes it; every operation must have been dispatched. */
struct io_direct *io_direct_new(struct io *io);
void io_direct_free(struct io_direct *direct);

/* Queues op for the next poll, and borrows it until its on_done is called. */
void io_direct_submit(struct io_direct *direct, struct io_file_op *op);

/* Bracket the backend's poll. io_direct_begin_poll starts operations and returns the timeout to use.
 * io_direct_end_poll updates io_file_busy_ns and returns how many operations await io_direct_dispatch. */
int64_t io_direct_begin_poll(struct io_direct *direct, int64_t timeout_ns);
unsigned io_direct_end_poll(struct io_direct *direct);

/* Calls on_done of the finished operations. */
void io_direct_dispatch(struct io_direct *direct);

/* Reports the kernel's result for a started operation: a number of bytes, or -errno. After -EAGAIN a worker thread
 * performs the operation instead. Calls neither a handler nor the backend. */
void io_direct_complete(struct io_direct *direct, struct io_file_op *op, int64_t result);

/* Reports a started operation whose `result` and `done_bytes` are final. */
void io_direct_finish(struct io_direct *direct, struct io_file_op *op);
