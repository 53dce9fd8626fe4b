/* io_pool.c: runs pwrite and fdatasync on worker threads and returns the results to the event loop.
 *
 * io_uring is not used for buffered files. It runs them on kernel workers that it creates on demand, and at the thread
 * limit it cancels the request instead. A direct operation comes here only if the kernel has refused it, and returns
 * to io_direct.c when it is reaped.
 *
 * I1. An operation is with its worker, on `done` (under the lock) or on `reaped` (owner only).
 * I2. done_count is the length of `done`. A worker raises it before io_wake and the owner reads it after polling, so
 *     no completion is missed.
 * I3. Each queue of an io has one worker, so its operations run in order. A worker serves only one kind of queue.
 *     That of the AOF is replaced at most once, under the lock and before its first operation.
 * I4. pending_count, under the lock, counts the operations for which a worker may still access the pool or its io.
 *     Closing waits for those alone, so another io's hung operation does not delay an idle io.
 *
 * At start-up, the AOF gets one thread per shard and at most 16, and snapshots one per shard and at most 8. With the
 * AOF on, each further shard tries to start one more.
 *
 * The two kinds are separate so that a hung snapshot holds no thread of the AOF. If the thread limit makes shards share
 * one, the fsync of a segment may wait for those of others. The commit journal needs only one thread, but large writes
 * bypass it. */
#include "core/io/io_pool.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/failpoint.h"
#include "core/io/io_backend.h"
#include "core/io/io_direct.h"
#include "core/io/io_worker.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <time.h>
#include <unistd.h>

/* Snapshot writes of this size start writeback at once, so that the next fsync holds up their queue only briefly. */
enum { WRITEBACK_BYTES_MIN = 64 * 1024 };

/* The threads that exist from the start. A snapshot is one file, whose writes the kernel serializes. For the AOF, see
 * start_aof_worker. */
enum { AOF_THREADS_MAX = 16, SNAPSHOT_THREADS_MAX = 8 };

static const struct {
    const char *name;
    unsigned count_max;
} thread_kinds[] = {
    [IO_QUEUE_AOF] = {"basalt-aof", AOF_THREADS_MAX},
    [IO_QUEUE_SNAPSHOT] = {"basalt-snapshot", SNAPSHOT_THREADS_MAX},
};

struct io_threads {
    atomic_uint refs;
    pthread_mutex_t abandon_lock; /* held while a thread is replaced */
    unsigned counts[COUNT_OF(thread_kinds)];
    struct io_worker *workers[COUNT_OF(thread_kinds)][AOF_THREADS_MAX];
};

struct io_pool {
    struct io *io;
    struct io_threads *threads;                                  /* a reference */
    _Atomic(struct io_worker *) workers[COUNT_OF(thread_kinds)]; /* I3 */
    struct io_worker *own_worker;                                /* from start_aof_worker, or NULL */
    bool wants_own_worker;                                       /* under the lock */
    struct link reaped;
    unsigned reaped_count;
    pthread_mutex_t lock;
    struct link done;
    atomic_uint done_count;
    unsigned pending_count; /* I4 */
    pthread_cond_t drained;
};

/* ---- worker threads ---- */

/* Each iteration makes progress or fails. Workers block signals, so EINTR is a file system error like any other. */
static enum err write_all(struct io_file_op *op) {
    struct bytes data = op->data;
    enum err injected = failpoint_write(op->fd, &data);
    while (op->done_bytes < data.len) {
        size_t left = data.len - op->done_bytes;
        size_t chunk = op->queue == IO_QUEUE_DIRECT ? left : MIN_OF(left, IO_TRANSFER_BYTES_MAX);
        ssize_t n = pwrite(op->fd, data.ptr + op->done_bytes, chunk, (off_t)(op->offset + op->done_bytes));
        if (n <= 0)
            return n < 0 ? err_from_errno(errno) : ERR_IO;
        op->done_bytes += (size_t)n;
    }
    if (op->queue == IO_QUEUE_SNAPSHOT && data.len >= WRITEBACK_BYTES_MIN)
        io_fs_start_write_back(io_fs_real(), op->fd, op->offset, data.len);
    return injected;
}

static void perform(struct io_file_op *op) {
    if (op->kind == IO_FILE_READ) {
        op->result = io_fs_read(io_fs_real(), op->fd, (char *)(uintptr_t)op->data.ptr, op->data.len,
                                op->offset, &op->done_bytes);
        return;
    }
    if (op->kind != IO_FILE_FSYNC)
        op->result = write_all(op);
    if (op->kind != IO_FILE_WRITE && op->result == ERR_OK) {
        op->result = io_fs_fsync(io_fs_real(), op->fd);
        op->fsync_failed = op->result != ERR_OK;
    }
    if (op->drops_cache && op->result == ERR_OK)
        io_fs_drop_cache(io_fs_real(), op->fd);
}

static void run_shared(struct io_file_op *op) {
    for (int64_t ns; (ns = op->prepare(op)) != 0;)
        nanosleep(&(struct timespec){ns / NS_PER_S, ns % NS_PER_S}, NULL);
    perform(op);
    op->on_done(op, op->result, op->done_bytes);
}

static void perform_copy(void *copy) {
    struct io_file_op *op = copy;
    op->result = ERR_OK;
    perform(op);
}

/* Works on a copy, because io_pool_abandon may complete the operation meanwhile. */
static void perform_abandonable(struct io_pool *pool, struct io_file_op *op) {
    struct io_file_op copy = *op;
    copy.result = ERR_CANCELED; /* stays if the call is skipped */
    io_worker_call_abandonable(pool->workers[IO_QUEUE_SNAPSHOT], perform_copy, &copy);
    op->result = copy.result;
    op->done_bytes = copy.done_bytes;
    op->fsync_failed = copy.fsync_failed;
}

/* The pool may be freed as soon as this has unlocked it (I4). */
static void end_pending(struct io_pool *pool) {
    pthread_mutex_lock(&pool->lock);
    if (--pool->pending_count == 0)
        pthread_cond_signal(&pool->drained);
    pthread_mutex_unlock(&pool->lock);
}

static void put_done(struct io_pool *pool, struct io_file_op *op) {
    pthread_mutex_lock(&pool->lock);
    link_push_back(&pool->done, &op->link);
    atomic_fetch_add(&pool->done_count, 1); /* I2 */
    pthread_mutex_unlock(&pool->lock);
    io_wake(pool->io);
    end_pending(pool);
}

static void run_task([[maybe_unused]] void *ctx, struct link *task) {
    struct io_file_op *op = CONTAINER_OF(task, struct io_file_op, link);
    struct io_pool *pool = op->pool;
    if (op->prepare) {
        run_shared(op);
        end_pending(pool);
        return;
    }
    if (op->is_abandonable)
        perform_abandonable(pool, op);
    else
        perform(op);
    put_done(pool, op);
}

struct io_threads *io_threads_new(unsigned io_count) {
    struct io_threads *threads = mem_zalloc(sizeof *threads);
    atomic_init(&threads->refs, 1);
    must(pthread_mutex_init(&threads->abandon_lock, NULL) == 0);
    for (size_t kind = 0; kind < COUNT_OF(thread_kinds); kind++) {
        while (threads->counts[kind] < MIN_OF(io_count, thread_kinds[kind].count_max)) {
            struct io_worker *worker = io_worker_new(thread_kinds[kind].name, run_task, NULL);
            if (worker == NULL) {
                int error = errno;
                io_threads_release(threads);
                errno = error;
                return NULL;
            }
            threads->workers[kind][threads->counts[kind]++] = worker;
        }
    }
    return threads;
}

void io_threads_release(struct io_threads *threads) {
    if (threads == NULL || atomic_fetch_sub(&threads->refs, 1) != 1)
        return;
    for (size_t kind = 0; kind < COUNT_OF(thread_kinds); kind++)
        for (unsigned i = 0; i < threads->counts[kind]; i++)
            io_worker_free(threads->workers[kind][i]);
    pthread_mutex_destroy(&threads->abandon_lock);
    mem_free(threads);
}

/* ---- the owner ---- */

struct io_pool *io_pool_new(struct io *io, const struct io_options *options) {
    struct io_threads *threads = options->threads;
    if (threads != NULL)
        atomic_fetch_add(&threads->refs, 1);
    else if ((threads = io_threads_new(1)) == NULL)
        return NULL;
    struct io_pool *pool = mem_zalloc(sizeof *pool);
    pool->io = io;
    pool->threads = threads;
    must(pthread_mutex_init(&pool->lock, NULL) == 0);
    must(pthread_cond_init(&pool->drained, NULL) == 0);
    link_init_head(&pool->done);
    link_init_head(&pool->reaped);
    for (size_t kind = 0; kind < COUNT_OF(thread_kinds); kind++)
        pool->workers[kind] = threads->workers[kind][options->index % threads->counts[kind]]; /* I3 */
    pool->wants_own_worker = options->index >= threads->counts[IO_QUEUE_AOF];
    return pool;
}

void io_pool_free(struct io_pool *pool) {
    pthread_mutex_lock(&pool->lock);
    while (pool->pending_count != 0) /* I4 */
        pthread_cond_wait(&pool->drained, &pool->lock);
    pthread_mutex_unlock(&pool->lock);
    must(io_pool_reap(pool) == 0);
    io_worker_free(pool->own_worker);
    io_threads_release(pool->threads);
    pthread_cond_destroy(&pool->drained);
    pthread_mutex_destroy(&pool->lock);
    mem_free(pool);
}

/* A write survives a power cut only once all segments are fsynced, so their fsyncs must not wait for each other. At the
 * thread limit, the io keeps sharing a worker. */
static void start_aof_worker(struct io_pool *pool) {
    pool->wants_own_worker = false;
    pool->own_worker = io_worker_new(thread_kinds[IO_QUEUE_AOF].name, run_task, NULL);
    if (pool->own_worker != NULL)
        pool->workers[IO_QUEUE_AOF] = pool->own_worker; /* I3 */
}

void io_pool_submit(struct io_pool *pool, struct io_file_op *op) {
    enum io_file_queue queue = op->queue == IO_QUEUE_DIRECT ? IO_QUEUE_SNAPSHOT : op->queue;
    op->pool = pool;
    pthread_mutex_lock(&pool->lock);
    if (queue == IO_QUEUE_AOF && pool->wants_own_worker)
        start_aof_worker(pool);
    pool->pending_count++;
    pthread_mutex_unlock(&pool->lock);
    io_worker_submit(pool->workers[queue], &op->link);
}

void io_pool_abandon(struct io_pool *pool) {
    struct io_worker *worker = pool->workers[IO_QUEUE_SNAPSHOT];
    struct link unfinished;
    link_init_head(&unfinished);
    pthread_mutex_lock(&pool->threads->abandon_lock);
    io_worker_abandon(worker, &unfinished);
    io_worker_resume(worker);
    pthread_mutex_unlock(&pool->threads->abandon_lock);
    LINK_POP_EACH (struct io_file_op, op, &unfinished, link) {
        if (op->is_abandonable) {
            op->result = ERR_CANCELED;
            put_done(op->pool, op);
        } else {
            io_worker_submit(worker, &op->link);
        }
    }
}

unsigned io_pool_reap(struct io_pool *pool) {
    if (atomic_load(&pool->done_count) != 0) {
        pthread_mutex_lock(&pool->lock);
        LINK_POP_EACH (struct io_file_op, op, &pool->done, link) {
            if (op->queue == IO_QUEUE_DIRECT) {
                io_direct_finish(pool->io->direct, op);
            } else {
                link_push_back(&pool->reaped, &op->link);
                pool->reaped_count++;
            }
        }
        atomic_store(&pool->done_count, 0);
        pthread_mutex_unlock(&pool->lock);
    }
    return pool->reaped_count;
}

void io_pool_dispatch(struct io_pool *pool) {
    LINK_POP_EACH (struct io_file_op, op, &pool->reaped, link) {
        pool->reaped_count--;
        op->on_done(op, op->result, op->done_bytes);
    }
}

int64_t io_pool_busy_ns(const struct io_pool *pool, enum io_file_queue queue) {
    return io_worker_busy_ns(pool->workers[queue]);
}
