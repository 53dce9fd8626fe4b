/* io_read_batch.c: submits a batch with Linux AIO, and waits for it.
 *
 * A shard's own io cannot do that: it belongs to one thread, and polling it would also reap its sockets. */
#include "core/io/io_read_batch.h"

#include "core/io/failpoint.h"
#include "core/io/io_fs_ops.h"

#include <errno.h>
#include <linux/aio_abi.h>
#include <sys/syscall.h>
#include <unistd.h>

void io_read_batch_deinit(struct io_read_batch *batch) {
    if (batch->context != 0)
        (void)syscall(SYS_io_destroy, batch->context);
}

/* Does the first reads, as many as the kernel takes, and returns their number. */
static unsigned read_batch_run_aio(struct io_read_batch *batch, int fd, struct io_read_range **ranges,
                                   unsigned count) {
    struct iocb requests[IO_READ_BATCH_MAX], *pointers[IO_READ_BATCH_MAX];
    struct io_event events[IO_READ_BATCH_MAX];
    if (batch->context == 0 && !batch->is_serial)
        batch->is_serial = syscall(SYS_io_setup, (long)IO_READ_BATCH_MAX, &batch->context) != 0;
    if (batch->is_serial)
        return 0;
    for (unsigned i = 0; i < count; i++) {
        requests[i] = (struct iocb){.aio_data = i,
                                    .aio_lio_opcode = IOCB_CMD_PREAD,
                                    .aio_fildes = (uint32_t)fd,
                                    .aio_buf = (uintptr_t)ranges[i]->to,
                                    .aio_nbytes = ranges[i]->len,
                                    .aio_offset = (int64_t)ranges[i]->offset};
        pointers[i] = &requests[i];
    }
    long taken = syscall(SYS_io_submit, batch->context, (long)count, pointers);
    for (long left = taken; left > 0;) {
        long ended = syscall(SYS_io_getevents, batch->context, left, left, events, NULL);
        must(ended >= 0 || errno == EINTR);
        for (long i = 0; i < ended; i++, left--) {
            struct io_read_range *range = ranges[events[i].data];
            range->result = events[i].res < 0 ? err_from_errno((int)-events[i].res) : ERR_OK;
            range->read_bytes = events[i].res < 0 ? 0 : (size_t)events[i].res;
        }
    }
    return taken > 0 ? (unsigned)taken : 0;
}

void io_read_batch_run(struct io_read_batch *batch, struct io_fs *fs, int fd, struct io_read_range *ranges,
                       unsigned count) {
    struct io_read_range *due[IO_READ_BATCH_MAX];
    unsigned due_count = 0;
    must(count <= IO_READ_BATCH_MAX);
    for (struct io_read_range *range = ranges; range < ranges + count; range++) {
        range->read_bytes = 0;
        range->result = failpoint_path(FAILPOINT_DIRECT_READ, "");
        if (range->result == ERR_OK)
            due[due_count++] = range;
    }
    unsigned next = due_count > 1 && io_fs__is_real(fs) ? read_batch_run_aio(batch, fd, due, due_count) : 0;
    for (; next < due_count; next++) {
        struct io_read_range *range = due[next];
        range->result = io_fs_read(fs, fd, range->to, range->len, range->offset, &range->read_bytes);
    }
}
