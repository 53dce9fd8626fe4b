/* io_aio.c: the system calls of Linux AIO; see io_submit(2).
 *
 * The context is created at the first operation, because contexts count towards the host's fs.aio-max-nr. The kernel
 * copies a request when it is submitted, and stores a completion before it signals the eventfd.
 *   I1  started_count is at most IO_DIRECT_STARTED_MAX, so one io_getevents takes all completions. */
#include "core/io/io_aio.h"

#include "core/io/io_backend.h"
#include "core/io/io_direct.h"

#include <errno.h>
#include <linux/aio_abi.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

void io_aio_deinit(struct io_aio *aio) {
    if (aio->context != 0)
        (void)syscall(SYS_io_destroy, aio->context);
}

/* Returns how many requests the kernel took, or -errno for the first one. -EAGAIN if AIO is not available. */
static long aio_submit(struct io_aio *aio, struct iocb **requests, unsigned count) {
    if (aio->context == 0 && !aio->is_refused)
        aio->is_refused = syscall(SYS_io_setup, (long)IO_DIRECT_STARTED_MAX, &aio->context) != 0;
    if (aio->is_refused)
        return -EAGAIN;
    aio->io->syscalls++;
    long taken = syscall(SYS_io_submit, aio->context, (long)count, requests);
    if (taken > 0)
        return taken;
    return taken == 0 || errno == EPERM || errno == ENOSYS ? -EAGAIN : -errno;
}

void io_aio_start(struct io_aio *aio, struct io_file_op **ops, unsigned count) {
    struct iocb requests[IO_DIRECT_STARTED_MAX];
    struct iocb *pointers[IO_DIRECT_STARTED_MAX];
    must(aio->started_count + count <= IO_DIRECT_STARTED_MAX); /* I1 */
    for (unsigned i = 0; i < count; i++) {
        const struct io_file_op *op = ops[i];
        requests[i] = (struct iocb){
            .aio_data = (uintptr_t)op,
            .aio_lio_opcode = op->kind == IO_FILE_READ ? IOCB_CMD_PREAD : IOCB_CMD_PWRITE,
            .aio_fildes = (uint32_t)op->fd,
            .aio_buf = (uintptr_t)op->data.ptr + op->done_bytes,
            .aio_nbytes = op->data.len - op->done_bytes,
            .aio_offset = (int64_t)(op->offset + op->done_bytes),
            .aio_flags = IOCB_FLAG_RESFD,
            .aio_resfd = (uint32_t)aio->wake_fd,
        };
        pointers[i] = &requests[i];
    }
    for (unsigned next = 0; next < count;) {
        long taken = aio_submit(aio, pointers + next, count - next);
        if (taken < 0) {
            io_direct_complete(aio->io->direct, ops[next++], taken);
        } else {
            next += (unsigned)taken;
            aio->started_count += (unsigned)taken;
        }
    }
}

void io_aio_reap(struct io_aio *aio) {
    if (aio->started_count == 0)
        return;
    struct io_event events[IO_DIRECT_STARTED_MAX];
    aio->io->syscalls++;
    long count =
        syscall(SYS_io_getevents, aio->context, 0L, (long)COUNT_OF(events), events, &(struct timespec){0});
    must(count >= 0 || errno == EINTR); /* EINTR implies that nothing had completed */
    for (long i = 0; i < count; i++) {
        aio->started_count--;
        io_direct_complete(aio->io->direct, (struct io_file_op *)(uintptr_t)events[i].data, events[i].res);
    }
}
