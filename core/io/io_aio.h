/* io_aio.h: direct reads and writes with Linux AIO, for the epoll backend. Private to this directory. */
#pragma once

#include "core/io/io.h"

/* The owner sets the first three fields and zeroes the others. */
struct io_aio {
    struct io *io;
    int wake_fd;           /* an eventfd that the kernel signals after each completion; borrowed */
    bool is_refused;       /* AIO is not available, so a worker thread performs the operations */
    unsigned long context; /* 0 until the first operation */
    unsigned started_count;
};

void io_aio_deinit(struct io_aio *aio);

/* Implements direct_start of struct io_ops. */
void io_aio_start(struct io_aio *aio, struct io_file_op **ops, unsigned count);

/* Passes all completions to io_direct_complete, without blocking. Call after wake_fd was signalled. */
void io_aio_reap(struct io_aio *aio);
