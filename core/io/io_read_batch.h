/* io_read_batch.h: several blocking reads with direct I/O, which the device serves at the same time.
 *
 * For code that cannot return to its event loop. One thread at a time. */
#pragma once

#include "core/io/io_fs.h"

enum { IO_READ_BATCH_MAX = 32 };

/* Zero it to begin. */
struct io_read_batch {
    bool is_serial; /* Linux AIO is not available. Set it if a system call filter would kill the process */
    unsigned long context; /* private; 0 until the first batch of several reads */
};

struct io_read_range {
    void *to;
    size_t len;
    uint64_t offset;
    enum err result;   /* output */
    size_t read_bytes; /* output; a short read is not continued */
};

/* Reads up to IO_READ_BATCH_MAX ranges of a file that has O_DIRECT, and returns when all have ended. Without Linux AIO,
 * and on a simulated disk, it reads one after the other. */
void io_read_batch_run(struct io_read_batch *batch, struct io_fs *fs, int fd, struct io_read_range *ranges,
                       unsigned count);

void io_read_batch_deinit(struct io_read_batch *batch);
