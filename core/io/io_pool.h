/* io_pool.h: asynchronous file operations for the io_uring and epoll backends.
 * Private to this directory. Functions are for the io's owner unless they say otherwise. */
#pragma once

#include "core/io/io.h"

struct io_pool;

/* Gives a pool that wakes `io` after each operation. NULL: a thread cannot be created, and errno says why. */
struct io_pool *io_pool_new(struct io *io, const struct io_options *options);

/* Takes the pool. Every operation must have been dispatched. */
void io_pool_free(struct io_pool *pool);

/* Borrows op until its on_done is called. Any thread may submit a shared operation. */
void io_pool_submit(struct io_pool *pool, struct io_file_op *op);

/* Implements io_file_abandon_snapshot. */
void io_pool_abandon(struct io_pool *pool);

/* Collects completed operations; returns how many await io_pool_dispatch. */
unsigned io_pool_reap(struct io_pool *pool);

/* Calls on_done of the reaped operations. */
void io_pool_dispatch(struct io_pool *pool);

/* How long the queue's current operation has been running; 0 when it is idle. Any thread. */
int64_t io_pool_busy_ns(const struct io_pool *pool, enum io_file_queue queue);
