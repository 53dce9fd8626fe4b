/* io_direct.c: limits the direct operations in the kernel, continues short writes and measures how long they take.
 *
 * Operations start in one batch at the beginning of a poll. An operation that on_done submits therefore cannot finish
 * in the same dispatch, even if it fails at once.
 *
 * Ages are measured on a clock that stands still during most of a long pause between two polls. Reaping before
 * measuring would not be enough: operations also wait for their turn during the pause, and io_uring may need several
 * polls to post all completions.
 *   I1  By its `link`, an operation is on `submitted`, `held`, `waiting` or `done`, unless it is started.
 *   I2  started_count counts the operations in the kernel or with a worker, and is at most IO_DIRECT_STARTED_MAX.
 *   I3  `by_age` holds the operations that are held, waiting or started, oldest first. */
#include "core/io/io_direct.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/failpoint.h"
#include "core/io/io_backend.h"
#include "core/io/io_pool.h"

#include <errno.h>
#include <stdatomic.h>

enum {
    DIRECT_PAUSE_NS_MAX = 100 * NS_PER_MS, /* what a pause between two polls adds to the ages */
    DIRECT_HELD_CHECK_NS = NS_PER_MS,      /* between checks whether a failpoint still holds an operation */
};

struct io_direct {
    struct io *io;
    struct link submitted; /* since the last poll */
    struct link held;      /* by a failpoint */
    struct link waiting;   /* for room in the kernel */
    struct link done;
    struct link by_age;
    unsigned started_count;
    unsigned done_count;
    int64_t skipped_ns; /* how far the clock of the ages is behind the monotonic clock */
};

struct io_direct *io_direct_new(struct io *io) {
    struct io_direct *direct = mem_zalloc(sizeof *direct);
    direct->io = io;
    link_init_head(&direct->submitted);
    link_init_head(&direct->held);
    link_init_head(&direct->waiting);
    link_init_head(&direct->done);
    link_init_head(&direct->by_age);
    return direct;
}

static bool io_direct_is_idle(const struct io_direct *direct) {
    return link_is_empty(&direct->submitted) && link_is_empty(&direct->by_age);
}

void io_direct_free(struct io_direct *direct) {
    must(io_direct_is_idle(direct));
    must(direct->done_count == 0);
    mem_free(direct);
}

void io_direct_submit(struct io_direct *direct, struct io_file_op *op) {
    op->by_age = (struct link){NULL, NULL};
    link_push_back(&direct->submitted, &op->link);
}

/* ---- completing ---- */

static void direct_set_done(struct io_direct *direct, struct io_file_op *op) {
    link_remove(&op->by_age); /* I3 */
    link_push_back(&direct->done, &op->link);
    direct->done_count++;
}

void io_direct_finish(struct io_direct *direct, struct io_file_op *op) {
    direct->started_count--; /* I2 */
    direct_set_done(direct, op);
}

void io_direct_complete(struct io_direct *direct, struct io_file_op *op, int64_t result) {
    /* io_uring cancels a request that needs a kernel worker if it cannot create one. */
    if (result == -EAGAIN || result == -EINTR || result == -ECANCELED) {
        io_pool_submit(direct->io->pool, op);
        return;
    }
    if (result < 0)
        op->result = err_from_errno((int)-result);
    else if (result == 0 && op->kind == IO_FILE_WRITE)
        op->result = ERR_IO;
    else
        op->done_bytes += (size_t)result;
    if (op->kind == IO_FILE_WRITE && op->result == ERR_OK && op->done_bytes < op->data.len) {
        direct->started_count--; /* I2 */
        link_push_front(&direct->waiting, &op->link);
    } else {
        io_direct_finish(direct, op);
    }
}

void io_direct_dispatch(struct io_direct *direct) {
    LINK_POP_EACH (struct io_file_op, op, &direct->done, link) {
        direct->done_count--;
        op->on_done(op, op->result, op->done_bytes);
    }
}

/* ---- polling ---- */

static void direct_admit(struct io_direct *direct, int64_t now_ns) {
    LINK_POP_EACH (struct io_file_op, op, &direct->submitted, link) {
        op->since_ns = now_ns - direct->skipped_ns;
        link_push_back(&direct->by_age, &op->by_age); /* I3 */
        op->result = failpoint_direct(op->kind == IO_FILE_READ, now_ns, &op->held_until_ns);
        bool is_held = op->held_until_ns != 0;
        if (op->result != ERR_OK)
            direct_set_done(direct, op);
        else
            link_push_back(is_held ? &direct->held : &direct->waiting, &op->link);
    }
    LINK_FOR_EACH_SAFE (struct io_file_op, op, &direct->held, link) {
        if (now_ns >= op->held_until_ns && !failpoint_is_direct_hanging(op->kind == IO_FILE_READ)) {
            link_remove(&op->link);
            link_push_back(&direct->waiting, &op->link);
        }
    }
}

static void direct_start_waiting(struct io_direct *direct) {
    struct io_file_op *batch[IO_DIRECT_STARTED_MAX];
    unsigned count = 0;
    for (; direct->started_count < IO_DIRECT_STARTED_MAX && !link_is_empty(&direct->waiting); count++) {
        batch[count] = LINK_POP(struct io_file_op, &direct->waiting, link);
        direct->started_count++; /* I2 */
    }
    if (count > 0)
        direct->io->ops->direct_start(direct->io, batch, count);
}

int64_t io_direct_begin_poll(struct io_direct *direct, int64_t timeout_ns) {
    if (!io_direct_is_idle(direct)) {
        int64_t now_ns = io__monotonic_ns();
        direct->skipped_ns += MAX_OF(now_ns - direct->io->now_ns - DIRECT_PAUSE_NS_MAX, 0);
        direct_admit(direct, now_ns);
        direct_start_waiting(direct);
    }
    if (direct->done_count > 0)
        return 0;
    bool is_long = timeout_ns < 0 || timeout_ns > DIRECT_HELD_CHECK_NS;
    return is_long && !link_is_empty(&direct->held) ? DIRECT_HELD_CHECK_NS : timeout_ns;
}

unsigned io_direct_end_poll(struct io_direct *direct) {
    const struct io_file_op *oldest = LINK_FIRST(struct io_file_op, &direct->by_age, by_age);
    int64_t age_ns = oldest ? direct->io->now_ns - direct->skipped_ns - oldest->since_ns : 0;
    atomic_store_explicit(&direct->io->direct_busy_ns, age_ns, memory_order_relaxed);
    return direct->done_count;
}
