/* io_uring_alarm.c: shows other threads that input has arrived for a thread that sleeps in its ring (io_has_input).
 *
 * The ring itself cannot show that. The kernel sets IORING_SQ_TASKRUN when a socket becomes readable, but the waking
 * thread clears it before it receives, and posts the completion afterwards. It may be preempted in between. Sleeping
 * in ppoll on the ring instead would delay a wake-up by an RCU grace period.
 *
 * So the *alarm* is a second ring, in which the thread never sleeps. It polls an epoll set of the receiving sockets.
 * A packet sets its IORING_SQ_TASKRUN too, and only the owner's next io_uring_alarm__arm clears that. The set is
 * level-triggered, so a socket that is still readable at that time ends the new poll at once.
 *
 * The alarm is made for the first watched sleep, and then kept. It takes two descriptors, two locked pages, an epoll
 * callback per packet, and a system call whenever a socket begins or ceases to receive. A thread that cannot arm it
 * always seems to have input while it sleeps, which costs wake-ups.
 *   I1  The set has the receiving sockets of the first `slots_added` slots, and no socket that does not receive.
 *   I2  The alarm's ring is entered only while the sleep is not watched, and lasts as long as the io. */
#include <liburing.h>

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/io_uring_ring.h"

#include <errno.h>
#include <poll.h>
#include <sys/epoll.h>
#include <unistd.h>

enum {
    ALARM_POLLS_MAX = 2,        /* one that is about to complete, and its successor */
    ALARM_SLOTS_PER_ARM = 1024, /* bounds the delay of filling the set */
    ALARM_RETRY_MS = 1000,      /* after the kernel has refused something */
};

struct uring_alarm {
    struct io_uring ring;
    bool has_ring;
    int epoll_fd;   /* -1: none */
    unsigned polls; /* requests whose completions have not been seen */
    bool is_armed;  /* the kernel had one of them when the ring was last entered */
    uint32_t slots_added;
    int64_t retry_at_ns;
};

/* ---- the set ---- */

static bool alarm_control(struct uring *u, int op, int fd) {
    u->base.syscalls++;
    return epoll_ctl(u->alarm->epoll_fd, op, fd, &(struct epoll_event){.events = EPOLLIN}) == 0;
}

static bool alarm_open(struct uring_alarm *a) {
    const unsigned flags =
        IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN | IORING_SETUP_TASKRUN_FLAG;
    a->has_ring = a->has_ring || io_uring_queue_init(ALARM_POLLS_MAX, &a->ring, flags) == 0;
    if (a->has_ring && a->epoll_fd < 0)
        a->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    return a->epoll_fd >= 0;
}

static void alarm_back_off(struct uring *u) {
    u->alarm->retry_at_ns = io_now_ns(&u->base) + ALARM_RETRY_MS * NS_PER_MS;
}

/* Adds some of the sockets that are missing. Returns true if the set then has all. */
static bool alarm_fill(struct uring *u) {
    struct uring_alarm *a = u->alarm;
    if (a->epoll_fd >= 0 && a->slots_added == u->slot_count)
        return true;
    if (io_now_ns(&u->base) < a->retry_at_ns)
        return false;
    if (!alarm_open(a)) {
        alarm_back_off(u);
        return false;
    }
    uint32_t end = MIN_OF(u->slot_count, a->slots_added + ALARM_SLOTS_PER_ARM);
    for (; a->slots_added < end; a->slots_added++) {
        const struct uring_slot *s = &u->slots[a->slots_added];
        if (s->object != NULL && s->receiving_fd >= 0 && !alarm_control(u, EPOLL_CTL_ADD, s->receiving_fd) &&
            errno != EEXIST) {
            alarm_back_off(u);
            return false;
        }
    }
    return a->slots_added == u->slot_count;
}

void io_uring_alarm__note_receiving(struct uring *u, uint32_t slot, int fd) {
    int old_fd = u->slots[slot].receiving_fd;
    u->slots[slot].receiving_fd = fd;
    if (fd == old_fd || u->alarm == NULL || u->alarm->epoll_fd < 0)
        return;
    if (fd < 0)
        (void)alarm_control(u, EPOLL_CTL_DEL, old_fd);
    else if (slot < u->alarm->slots_added && !alarm_control(u, EPOLL_CTL_ADD, fd))
        u->alarm->slots_added = slot; /* I1 */
}

/* ---- the ring ---- */

bool io_uring_alarm__has_rung(const struct uring *u) {
    unsigned flags = io_uring_smp_load_acquire(u->alarm->ring.sq.kflags);
    return (flags & (IORING_SQ_TASKRUN | IORING_SQ_CQ_OVERFLOW)) != 0;
}

/* Clears the flag, and replaces the poll that has set it. */
static bool alarm_reset(struct uring *u) {
    struct uring_alarm *a = u->alarm;
    if (a->polls < ALARM_POLLS_MAX) {
        io_uring_prep_poll_add(io_uring_get_sqe(&a->ring), a->epoll_fd, POLLIN);
        a->polls++;
    }
    u->base.syscalls++;
    (void)io_uring_submit_and_get_events(&a->ring);
    unsigned ended = io_uring_cq_ready(&a->ring);
    io_uring_cq_advance(&a->ring, ended);
    a->polls -= ended;
    return a->polls != 0 && io_uring_sq_ready(&a->ring) == 0;
}

bool io_uring_alarm__arm(struct uring *u) {
    dcheck(u->sleep == URING_NOT_WATCHED); /* I2 */
    if (u->alarm == NULL) {
        u->alarm = mem_zalloc(sizeof *u->alarm);
        u->alarm->epoll_fd = -1;
    }
    struct uring_alarm *a = u->alarm;
    if (!alarm_fill(u))
        return false;
    a->is_armed = (a->is_armed && !io_uring_alarm__has_rung(u)) || alarm_reset(u);
    return a->is_armed;
}

void io_uring_alarm__deinit(struct uring *u) {
    if (u->alarm == NULL)
        return;
    if (u->alarm->has_ring)
        io_uring_queue_exit(&u->alarm->ring);
    if (u->alarm->epoll_fd >= 0)
        close(u->alarm->epoll_fd);
    mem_free(u->alarm);
}
