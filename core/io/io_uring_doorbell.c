/* io_uring_doorbell.c: a sleep that receives nothing, so that other threads can see the input that ends it.
 *
 * When a socket becomes readable, the kernel sets IORING_SQ_TASKRUN, which any thread can read. But io_uring_enter
 * clears that flag before it runs the receive, and posts the completion afterwards. A thread that sleeps there shows
 * neither for a moment, or for as long as it is preempted.
 *
 * A watched poll therefore sleeps in ppoll. Not every kernel wakes a poll of the ring for deferred work, but all
 * signal a registered eventfd, the *doorbell*. That is switched off outside the sleep. ppoll also gets the ring, which
 * reports the work that was added before the doorbell was switched on.
 *
 * io_wake rings the doorbell directly, because the kernel may delay a signal that another eventfd causes. It stores
 * is_wake_pending and then loads is_at_doorbell, and the sleeper does the reverse, so one of them sees the other. */
#include <liburing.h>

#include "core/io/io_uring_ring.h"

#include <poll.h>
#include <sys/eventfd.h>

static void doorbell_switch(struct uring *u, bool is_on) {
    (void)io_uring_cq_eventfd_toggle(u->ring, is_on);
    atomic_store(&u->is_at_doorbell, is_on);
}

bool io_uring_doorbell__init(struct uring *u) {
    u->doorbell_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    doorbell_switch(u, false);
    return u->doorbell_fd >= 0 && io_uring_register_eventfd(u->ring, u->doorbell_fd) == 0;
}

void io_uring_doorbell__wait(struct uring *u, int64_t timeout_ns) {
    io_uring_recv__publish(u);
    if (io_uring_ring__is_due(u))
        io_uring_ring__enter(u, 0, 0);
    if (u->scanned != *u->ring->cq.khead || u->spill_count != 0 || u->ring->sq.sqe_tail != *u->ring->sq.khead)
        return;
    struct pollfd fds[] = {{.fd = u->doorbell_fd, .events = POLLIN},
                           {.fd = u->ring->ring_fd, .events = POLLIN}};
    doorbell_switch(u, true);
    io__sleep_watched(&u->base, fds, COUNT_OF(fds), timeout_ns);
    doorbell_switch(u, false);
    eventfd_t rings;
    if (fds[0].revents != 0) {
        u->base.syscalls++;
        (void)eventfd_read(u->doorbell_fd, &rings);
    }
    if (fds[1].revents != 0 || io_uring_ring__is_due(u))
        io_uring_ring__enter(u, 0, 0);
}

bool io_uring_doorbell__has_input(const struct uring *u) {
    const struct io_uring *ring = u->ring;
    return (io_uring_smp_load_acquire(ring->sq.kflags) & (IORING_SQ_CQ_OVERFLOW | IORING_SQ_TASKRUN)) != 0 ||
           io_uring_smp_load_acquire(ring->cq.ktail) != io_uring_smp_load_acquire(ring->cq.khead);
}
