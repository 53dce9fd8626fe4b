/* io_uring_ring.c: ring setup, io_uring_enter, submission entries and slots.
 *
 * The ring uses SINGLE_ISSUER, SUBMIT_ALL and DEFER_TASKRUN, so completions are posted only while the owner is in
 * the kernel; see io_uring_setup(2). This needs Linux 6.1. The completion queue is 8 times the submission queue
 * because of multishot requests. The ring descriptor is registered where possible.
 *
 * The completion queue is read without liburing's helpers because io_poll and io_dispatch both traverse it. On
 * overflow the kernel holds completions back. Short sends among them must be seen before io_poll returns, so the
 * ring is drained into `spill` until the overflow clears.
 *   I1  The submission index array, if any, is the identity mapping; liburing initializes it.
 *   I2  Freeing a slot changes its generation (modulo 2^24), which invalidates older user_data.
 *   I3  scanned - khead <= entries, and `scan` has seen every completion before `scanned` once.
 *
 * The ring comes from io_uring_queue_init_params, because io_uring_queue_mmap of liburing 2.9 does not store its
 * descriptor. io_uring_mlock_size is not used either: it returns 0 although Linux 6.18 charges rings to
 * RLIMIT_MEMLOCK. */
#include <liburing.h>

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/io/io_direct.h"
#include "core/io/io_uring_ring.h"

#include <errno.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#define SQ_ENTRIES     4096
#define SQ_ENTRIES_MIN 256
#define CQ_PER_SQ      8

/* Kernel workers per ring, for each of files and sockets. Only a direct operation can keep one for long. */
#define WORKERS_MAX 2

/* ---- setup and teardown ---- */

static void explain_refusal(const struct io_options *options, int error) {
    switch (error) {
    case ENOSYS: io__set_why(options, "this kernel has no io_uring"); break;
    case EPERM:
    case EACCES:
        io__set_why(options,
                    "io_uring is forbidden here (a seccomp profile, or the sysctl kernel.io_uring_disabled)");
        break;
    case EINVAL:
        io__set_why(options, "this kernel's io_uring is too old (Linux 6.1 or newer is needed)");
        break;
    case ENOMEM:
        io__set_why(
            options,
            "io_uring got no memory; raise RLIMIT_MEMLOCK (ulimit -l) or the memory of the control group");
        break;
    default: io__set_why(options, "io_uring was refused: %s", strerror(error)); break;
    }
}

/* Linux 6.15 added this feature bit and flag. Without the flag, the kernel accounts a wait for the network as a wait
 * for the disk (iowait). */
enum { FEATURE_NO_IOWAIT = 1 << 17, ENTER_NO_IOWAIT = 1 << 7 };

/* Chooses the size of the submission queue. Recent kernels charge rings to their user's RLIMIT_MEMLOCK, whose default
 * of 8 MiB holds ten rings of full size. All `ring_count` rings get the same size, so that the first cannot use up the
 * limit. Half of the limit is left for the user's other processes. A ring is always resident, so `bytes_max` limits it
 * too, unless that is 0. The smallest ring takes about 60 KiB. */
static unsigned fit_entries(unsigned ring_count, size_t bytes_max) {
    const rlim_t entry_bytes = sizeof(struct io_uring_sqe) + CQ_PER_SQ * sizeof(struct io_uring_cqe);
    unsigned entries = SQ_ENTRIES;
    while (entries > SQ_ENTRIES_MIN && bytes_max != 0 && entries * entry_bytes > bytes_max)
        entries /= 2;
    struct rlimit limit;
    if (getrlimit(RLIMIT_MEMLOCK, &limit) != 0)
        return entries;
    while (entries > SQ_ENTRIES_MIN && entries * entry_bytes * ring_count > limit.rlim_cur / 2)
        entries /= 2;
    return entries;
}

/* Creates the ring, with fewer entries if memory is short. Returns 0 or -errno. */
static int setup(unsigned entries, struct io_uring *ring) {
    const unsigned flags = IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN |
                           IORING_SETUP_TASKRUN_FLAG | IORING_SETUP_SUBMIT_ALL | IORING_SETUP_CQSIZE |
                           IORING_SETUP_CLAMP;
    for (;; entries /= 2) {
        struct io_uring_params params = {.flags = flags, .cq_entries = entries * CQ_PER_SQ};
        int error = io_uring_queue_init_params(entries, ring, &params); /* I1 */
        if (error != -ENOMEM || entries <= SQ_ENTRIES_MIN)
            return error;
    }
}

enum err io_uring_ring__init(struct uring *u, const struct io_options *options) {
    struct io_uring *ring = mem_zalloc(sizeof *ring);
    int error = setup(options->ring_entries ? options->ring_entries
                                            : fit_entries(options->io_count, options->recv_memory_bytes),
                      ring);
    if (error < 0) {
        mem_free(ring);
        explain_refusal(options, -error);
        return ERR_UNSUPPORTED;
    }
    u->ring = ring;
    u->slot_free = UINT32_MAX;
    u->sqe_flags = options->forces_workers ? IOSQE_ASYNC : 0;
    u->scanned = u->reaped = *ring->cq.khead;
    if (io_uring_register_ring_fd(ring) == 1)
        u->enter_flags = IORING_ENTER_REGISTERED_RING;
    if (ring->features & FEATURE_NO_IOWAIT)
        u->enter_flags |= ENTER_NO_IOWAIT;
    unsigned workers[2] = {WORKERS_MAX, WORKERS_MAX};
    (void)io_uring_register_iowq_max_workers(ring, workers);
    struct io_cpu_set cpus;
    if (io__process_cpus(&cpus))
        (void)io_uring_register_iowq_aff(ring, sizeof cpus, cpus.bits);

    /* Some sandboxes let a ring be made, but not be used. */
    error = io_uring_enter2((unsigned)ring->enter_ring_fd, 0, 0, u->enter_flags | IORING_ENTER_GETEVENTS,
                            NULL, 0);
    if (error < 0) {
        explain_refusal(options, -error);
        io_uring_ring__deinit(u);
        return ERR_UNSUPPORTED;
    }
    return ERR_OK;
}

void io_uring_ring__deinit(struct uring *u) {
    if (u->enter_flags & IORING_ENTER_REGISTERED_RING)
        (void)io_uring_unregister_ring_fd(u->ring);
    io_uring_queue_exit(u->ring);
    mem_free(u->ring);
    mem_free(u->slots);
    mem_free(u->spill);
}

void *io_uring_ring__map(const struct io_options *options, size_t bytes) {
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (memory != MAP_FAILED)
        return memory;
    io__set_why(options, "no memory for the receive buffers; raise ulimit -v or lower 'shards'");
    return NULL;
}

/* ---- entering the kernel ---- */

bool io_uring_ring__is_due(const struct uring *u) {
    const struct io_uring_sq *sq = &u->ring->sq;
    return sq->sqe_tail != *sq->khead ||
           (IO_URING_READ_ONCE(*sq->kflags) & (IORING_SQ_CQ_OVERFLOW | IORING_SQ_TASKRUN)) != 0;
}

/* Keeps the completion that was scanned last from being an event. Usually it is the first in the queue, and leaves. */
static void drop_sent(struct uring *u, struct io_uring_cqe *cqe) {
    unsigned *head = u->ring->cq.khead;
    if (*head + 1 != u->scanned) {
        cqe->user_data = (uint64_t)URING_IGNORED << 56;
        return;
    }
    u->reaped = u->scanned;
    io_uring_smp_store_release(head, u->scanned);
}

/* Does what new completions need before io_poll returns. Handling a short send may re-enter this function, so advance
 * `scanned` first. */
static void scan(struct uring *u) {
    const struct io_uring_cq *cq = &u->ring->cq;
    while (u->scanned != io_uring_smp_load_acquire(cq->ktail)) {
        struct io_uring_cqe *cqe = &cq->cqes[u->scanned++ & cq->ring_mask];
        uint64_t kind = cqe->user_data >> 56;
        if (LIKELY(kind == URING_RECV))
            continue;
        if (kind == URING_SEND && io_uring_send__scan(u, cqe))
            drop_sent(u, cqe);
        else if (kind == URING_READABLE)
            io_uring_bounded__scan(u, cqe);
        else if (kind == URING_ACCEPT)
            io_uring_accept__scan(u, cqe);
        else if (kind == URING_DIRECT)
            io_direct_complete(u->base.direct, (void *)(uintptr_t)(cqe->user_data & UINT64_MAX >> 8),
                               cqe->res);
    }
}

/* Moves all visible completions out of the ring. */
ATTR_COLD static void spill(struct uring *u) {
    scan(u);
    struct io_uring_cq *cq = &u->ring->cq;
    unsigned head = *cq->khead;
    size_t count = u->scanned - head;
    if (u->spill_cap - u->spill_count < count) {
        u->spill_cap = (u->spill_count + count) * 2;
        u->spill = mem_realloc(u->spill, u->spill_cap * sizeof *u->spill);
    }
    for (; head != u->scanned; head++)
        u->spill[u->spill_count++] = cq->cqes[head & cq->ring_mask];
    io_uring_smp_store_release(cq->khead, head);
    u->reaped = head;
}

void io_uring_ring__enter(struct uring *u, unsigned wait_count, int64_t timeout_ns) {
    io_uring_recv__publish(u);
    struct io_uring_sq *sq = &u->ring->sq;
    struct __kernel_timespec ts = {.tv_sec = timeout_ns / NS_PER_S, .tv_nsec = timeout_ns % NS_PER_S};
    struct io_uring_getevents_arg arg = {.sigmask_sz = _NSIG / 8};
    if (timeout_ns >= 0)
        arg.ts = (uint64_t)(uintptr_t)&ts;
    unsigned flags = u->enter_flags | IORING_ENTER_GETEVENTS | IORING_ENTER_EXT_ARG;
    for (;;) {
        io_uring_smp_store_release(sq->ktail, sq->sqe_tail);
        unsigned to_submit = sq->sqe_tail - *sq->khead;
        u->base.syscalls++;
        int result = io_uring_enter2((unsigned)u->ring->enter_ring_fd, to_submit, wait_count, flags,
                                     (sigset_t *)&arg, sizeof arg);
        must(result >= 0 || result == -ETIME || result == -EINTR || result == -EAGAIN || result == -EBUSY);
        bool overflow = (IO_URING_READ_ONCE(*sq->kflags) & IORING_SQ_CQ_OVERFLOW) != 0;
        if (UNLIKELY(overflow))
            spill(u);
        if (LIKELY(!overflow && sq->sqe_tail == *sq->khead))
            break;
        wait_count = 0;
    }
    scan(u);
}

void io_uring_ring__await(struct uring *u) {
    io_uring_ring__enter(u, u->scanned - *u->ring->cq.khead + 1, -1);
}

/* ---- submission entries ---- */

struct io_uring_sqe *io_uring_ring__sqe(struct uring *u, int opcode, int fd, uint64_t user_data) {
    struct io_uring_sq *sq = &u->ring->sq;
    if (UNLIKELY(sq->sqe_tail - *sq->khead == sq->ring_entries))
        io_uring_ring__enter(u, 0, 0);
    struct io_uring_sqe *sqe = &sq->sqes[sq->sqe_tail++ & sq->ring_mask];
    memset(sqe, 0, sizeof *sqe);
    sqe->opcode = (uint8_t)opcode;
    sqe->flags = u->sqe_flags;
    sqe->fd = fd;
    sqe->user_data = user_data;
    return sqe;
}

void io_uring_ring__poll(struct uring *u, int fd, unsigned events, uint64_t user_data) {
    io_uring_ring__sqe(u, IORING_OP_POLL_ADD, fd, user_data)->poll32_events = events;
}

void io_uring_ring__cancel(struct uring *u, uint64_t target, uint64_t user_data) {
    struct io_uring_sqe *sqe = io_uring_ring__sqe(u, IORING_OP_ASYNC_CANCEL, -1, user_data);
    sqe->addr = target;
    sqe->flags |= IOSQE_CQE_SKIP_SUCCESS;
}

/* ---- slots ---- */

static void grow_slots(struct uring *u) {
    uint32_t old_count = u->slot_count;
    uint32_t count = old_count ? old_count * 2 : 64;
    u->slots = mem_realloc(u->slots, count * sizeof *u->slots);
    for (uint32_t i = count; i-- > old_count;) {
        u->slots[i] = (struct uring_slot){.generation = 1, .next_free = u->slot_free};
        u->slot_free = i;
    }
    u->slot_count = count;
}

uint32_t io_uring_ring__take_slot(struct uring *u, void *object) {
    if (u->slot_free == UINT32_MAX)
        grow_slots(u);
    uint32_t slot = u->slot_free;
    u->slot_free = u->slots[slot].next_free;
    u->slots[slot].object = object;
    u->slots[slot].receiving_fd = -1;
    return slot;
}

void io_uring_ring__free_slot(struct uring *u, uint32_t slot) {
    struct uring_slot *s = &u->slots[slot];
    must(s->object);
    io_uring_alarm__note_receiving(u, slot, -1);
    s->object = NULL;
    s->generation = (s->generation + 1) & ((1U << URING_GENERATION_BITS) - 1); /* I2 */
    s->next_free = u->slot_free;
    u->slot_free = slot;
}

void *io_uring_ring__object(const struct uring *u, uint64_t user_data) {
    uint32_t slot = (uint32_t)user_data;
    uint32_t generation = (uint32_t)(user_data >> 32) & ((1U << URING_GENERATION_BITS) - 1);
    dcheck(slot < u->slot_count);
    const struct uring_slot *s = &u->slots[slot];
    return LIKELY(s->generation == generation) ? s->object : NULL;
}
