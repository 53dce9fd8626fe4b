/* io_worker.h: one thread that runs blocking tasks in submission order.
 *
 * Required workers exist from start-up, so a thread limit reached later cannot stop persistence
 * (docs/guides/OPERATING.md). The queue is intrusive: its length is bounded by the tasks that callers own. */
#pragma once

#include "core/base/link.h"

#include <stdint.h>

/* Advice for the operator when a thread cannot be created. */
#define IO_WORKER_LIMIT_ADVICE                                                                               \
    "the server needs a thread per shard and up to 31 more; raise the limit (ulimit -u, TasksMax, "          \
    "pids.max; for their stacks, ulimit -v) or lower 'shards'"

struct io_worker;

/* Runs on the worker's thread. The worker does not access the task once this has been called. */
typedef void io_worker_run(void *ctx, struct link *task);

/* Gives a worker. Its thread is called `name` (15 bytes at most), blocks all signals and may use every CPU of the
 * process. NULL: the thread cannot be created, and errno says why. */
struct io_worker *io_worker_new(const char *name, io_worker_run *run, void *ctx);

/* Takes the worker, which may be NULL. Waits until all submitted tasks have run. */
void io_worker_free(struct io_worker *worker);

/* Queues a task and borrows it until it runs. Any thread. */
void io_worker_submit(struct io_worker *worker, struct link *task);

/* Calls `call(arg)`, which may block for a long time, in a way that io_worker_abandon need not wait for. Only a running
 * task may use this. If the worker is abandoned during the call, this function never returns, so `call` may access only
 * the thread's stack and memory that is then kept. If the worker has been abandoned before, `call` is skipped. */
void io_worker_call_abandonable(struct io_worker *worker, void (*call)(void *arg), void *arg);

/* Stops waiting for abandonable calls, now and later. If such a call is running, the worker's thread is given up, and
 * the running task and the queued ones are appended to `unfinished`. Later tasks wait for io_worker_resume. Any thread,
 * but one at a time until that call. */
void io_worker_abandon(struct io_worker *worker, struct link *unfinished);

/* Undoes io_worker_abandon, on the same thread, and replaces a thread that was given up. If no thread can be created,
 * the worker stays busy and runs nothing. */
void io_worker_resume(struct io_worker *worker);

/* How long the current task has been running; 0 when idle. Any thread. */
int64_t io_worker_busy_ns(const struct io_worker *worker);
