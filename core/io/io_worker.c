/* io_worker.c: a queue, a mutex and a condition variable. Disk operations are far slower than the lock.
 *
 * I1. The fields from `queue` to `is_decided` are accessed under the lock, which also publishes a task's fields to the
 *     thread.
 * I2. Only the thread, or the caller that replaces it, writes busy_since_ns. It is nonzero while a task runs and
 *     publishes no other data.
 * I3. When an abandonable call returns, the thread and io_worker_abandon race to set one flag on the thread's stack.
 *     The thread goes on only if it wins. Otherwise the worker and its task may be freed, and it sleeps for good. */
#include "core/io/io_worker.h"

#include "core/base/mem.h"
#include "core/io/io_backend.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

struct io_worker {
    io_worker_run *run;
    void *ctx;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct link queue;
    struct link *running; /* the task that the thread has taken last */
    bool is_stopping;
    bool is_abandoned;
    bool has_lost_thread;
    atomic_bool *is_decided; /* I3; NULL outside an abandonable call */
    atomic_int_fast64_t busy_since_ns;
};

/* NULL: the queue is empty and the worker is stopping. */
static struct link *wait_for_task(struct io_worker *worker) {
    pthread_mutex_lock(&worker->lock);
    while (link_is_empty(&worker->queue) && !worker->is_stopping)
        pthread_cond_wait(&worker->changed, &worker->lock);
    struct link *task = worker->running = link_pop_front(&worker->queue);
    pthread_mutex_unlock(&worker->lock);
    return task;
}

static void *thread_main(void *arg) {
    struct io_worker *worker = arg;
    for (struct link *task; (task = wait_for_task(worker)) != NULL;) {
        atomic_store(&worker->busy_since_ns, io__monotonic_ns()); /* I2 */
        worker->run(worker->ctx, task);
        atomic_store(&worker->busy_since_ns, 0);
    }
    return NULL;
}

/* Undoes pinning inherited from the creator. A seccomp filter may kill on sched_setaffinity, so it is called only
 * when the creator is pinned, which shows that the call is allowed. */
static void unpin(pthread_t thread) {
    struct io_cpu_set own, all;
    if (sched_getaffinity(0, sizeof own, own.bits) == 0 && io__process_cpus(&all) &&
        !CPU_EQUAL_S(sizeof own, own.bits, all.bits))
        (void)pthread_setaffinity_np(thread, sizeof all, all.bits);
}

static void destroy(struct io_worker *worker) {
    pthread_cond_destroy(&worker->changed);
    pthread_mutex_destroy(&worker->lock);
    mem_free(worker);
}

/* Returns 0 or an errno. */
static int start_worker_thread(struct io_worker *worker) {
    sigset_t all, old;
    pthread_t thread;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    int error = pthread_create(&thread, NULL, thread_main, worker);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    if (error == 0) {
        worker->thread = thread;
        unpin(thread);
    }
    return error;
}

struct io_worker *io_worker_new(const char *name, io_worker_run *run, void *ctx) {
    struct io_worker *worker = mem_zalloc(sizeof *worker);
    worker->run = run;
    worker->ctx = ctx;
    must(pthread_mutex_init(&worker->lock, NULL) == 0);
    must(pthread_cond_init(&worker->changed, NULL) == 0);
    link_init_head(&worker->queue);
    int error = start_worker_thread(worker);
    if (error != 0) {
        destroy(worker);
        errno = error;
        return NULL;
    }
    (void)pthread_setname_np(worker->thread, name);
    return worker;
}

void io_worker_free(struct io_worker *worker) {
    if (!worker)
        return;
    pthread_mutex_lock(&worker->lock);
    worker->is_stopping = true;
    pthread_mutex_unlock(&worker->lock);
    pthread_cond_signal(&worker->changed);
    if (worker->has_lost_thread)
        pthread_detach(worker->thread);
    else
        pthread_join(worker->thread, NULL);
    destroy(worker);
}

void io_worker_submit(struct io_worker *worker, struct link *task) {
    pthread_mutex_lock(&worker->lock);
    link_push_back(&worker->queue, task);
    pthread_mutex_unlock(&worker->lock);
    pthread_cond_signal(&worker->changed); /* after unlocking: the thread often preempts the caller */
}

void io_worker_call_abandonable(struct io_worker *worker, void (*call)(void *arg), void *arg) {
    atomic_bool is_decided = false;
    pthread_mutex_lock(&worker->lock);
    bool is_abandoned = worker->is_abandoned;
    worker->is_decided = is_abandoned ? NULL : &is_decided;
    pthread_mutex_unlock(&worker->lock);
    if (is_abandoned)
        return;
    call(arg);
    while (atomic_exchange(&is_decided, true)) /* I3 */
        pause();
    pthread_mutex_lock(&worker->lock);
    worker->is_decided = NULL;
    pthread_mutex_unlock(&worker->lock);
}

void io_worker_abandon(struct io_worker *worker, struct link *unfinished) {
    pthread_mutex_lock(&worker->lock);
    worker->is_abandoned = true;
    if (worker->is_decided != NULL && !atomic_exchange(worker->is_decided, true)) { /* I3 */
        worker->has_lost_thread = true;
        for (struct link *task = worker->running; task != NULL; task = link_pop_front(&worker->queue))
            link_push_back(unfinished, task);
    }
    pthread_mutex_unlock(&worker->lock);
}

void io_worker_resume(struct io_worker *worker) {
    pthread_t lost = worker->thread;
    pthread_mutex_lock(&worker->lock);
    worker->is_abandoned = false;
    if (worker->has_lost_thread && start_worker_thread(worker) == 0) {
        pthread_detach(lost);
        worker->has_lost_thread = false;
        worker->is_decided = NULL;
        atomic_store(&worker->busy_since_ns, 0); /* I2 */
    }
    pthread_mutex_unlock(&worker->lock);
}

int64_t io_worker_busy_ns(const struct io_worker *worker) {
    int64_t since_ns = atomic_load(&worker->busy_since_ns);
    return since_ns ? io__monotonic_ns() - since_ns : 0;
}
