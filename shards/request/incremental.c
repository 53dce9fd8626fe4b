/* incremental.c: runs the remainder of a long command in time slices.
 *
 * A command that was put off reads the keyspace while other commands change it. Keys that a transaction has borrowed
 * are not in the table meanwhile, so a slice must not run then: it would pass over a key that is there all the time.
 * Such a slice waits as a barrier, like any command over the whole keyspace, runs when nothing is lent, and lets go
 * again. */
#include "shards/request/incremental.h"

#include "core/base/attr.h"
#include "core/base/mem.h"
#include "core/io/io.h"
#include "core/resp/resp_write.h"
#include "shards/request/deferred.h"
#include "shards/request/fanout_clock.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/shard.h"
#include "shards/runtime/task.h"

struct put_off {
    struct task job;
    struct lock_waiter waiter;
    struct deferred *parked;
    struct exec_task *rest;
};

/* Goes on until the deadline; true when there is more to do. */
static bool put_off_go_on(struct shard *shard, struct put_off *p, int64_t deadline_ns) {
    struct resp_out out;
    resp_out_init(&out, &p->parked->reply, p->parked->request.proto);
    while (!p->rest->step(&shard->engine, p->rest, &out))
        if (io_fresh_ns(shard->io) >= deadline_ns)
            return true;
    if (p->parked->request.flags & REQUEST_IS_PART)
        fanout_clock_append(&p->rest->part, shard->engine.now_ms, &p->parked->reply);
    deferred_reply(shard, p->parked);
    p->rest->free(p->rest);
    mem_free(p);
    return false;
}

static void put_off_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct put_off *p = CONTAINER_OF(waiter, struct put_off, waiter);
    key_locks_leave(&shard->locks, waiter); /* nothing is lent now, nor will be before this returns */
    p->waiter = (struct lock_waiter){0};
    if (put_off_go_on(shard, p, io_fresh_ns(shard->io) + TASK_SLICE_NS))
        task_add(shard, &p->job);
}

static bool put_off_step(struct shard *shard, struct task *job, int64_t deadline_ns) {
    struct put_off *p = CONTAINER_OF(job, struct put_off, job);
    if (key_locks_is_empty(&shard->locks))
        return put_off_go_on(shard, p, deadline_ns);
    p->waiter.on_ready = put_off_ready;
    key_locks_enter(&shard->locks, &p->waiter, NULL, 0, shard->engine.now_ms);
    key_locks_run_ready(shard, &shard->locks);
    return false;
}

void incremental_start(void *ctx, struct exec *x, struct exec_task *rest) {
    struct shard *shard = ctx;
    struct put_off *p = mem_zalloc(sizeof *p);
    p->job.step = put_off_step;
    p->rest = rest;
    p->parked = deferred_begin(x);
    task_add(shard, &p->job);
}
