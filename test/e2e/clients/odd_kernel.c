/* odd_kernel.c: a library for LD_PRELOAD that makes io_uring act as it may on another host.
 *
 * With FORCE_WORKERS in the environment, every request goes to a worker thread of the kernel. With LARGE_PAGES,
 * mappings start at multiples of 64 KiB, and a ring of provided buffers must too. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <liburing.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { LARGE_PAGE_BYTES = 64 << 10 };

static thread_local struct io_uring *own_ring;

int io_uring_queue_init_params(unsigned entries, struct io_uring *ring, struct io_uring_params *params) {
    typeof(io_uring_queue_init_params) *real = dlsym(RTLD_NEXT, "io_uring_queue_init_params");
    own_ring = getenv("FORCE_WORKERS") ? ring : NULL;
    return real(entries, ring, params);
}

int io_uring_enter2(unsigned fd, unsigned to_submit, unsigned min_complete, unsigned flags, sigset_t *arg,
                    size_t arg_bytes) {
    for (unsigned i = 0; own_ring && i < to_submit; i++)
        own_ring->sq.sqes[(*own_ring->sq.khead + i) & own_ring->sq.ring_mask].flags |= IOSQE_ASYNC;
    long result = syscall(SYS_io_uring_enter, fd, to_submit, min_complete, flags, arg, arg_bytes);
    return result < 0 ? -errno : (int)result;
}

int io_uring_register_buf_ring(struct io_uring *ring, struct io_uring_buf_reg *reg, unsigned flags) {
    typeof(io_uring_register_buf_ring) *real = dlsym(RTLD_NEXT, "io_uring_register_buf_ring");
    return getenv("LARGE_PAGES") && reg->ring_addr % LARGE_PAGE_BYTES != 0 ? -EINVAL : real(ring, reg, flags);
}

void *mmap(void *address, size_t bytes, int protection, int flags, int fd, off_t offset) {
    size_t slack = !address && (flags & MAP_ANONYMOUS) && getenv("LARGE_PAGES") ? LARGE_PAGE_BYTES : 0;
    long start = syscall(SYS_mmap, address, bytes + slack, protection, flags, fd, offset);
    return (void *)(start == -1 || slack == 0 ? start : (start + LARGE_PAGE_BYTES - 1) & -LARGE_PAGE_BYTES);
}
