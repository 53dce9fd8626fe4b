/* incremental.c: runs the remainder of a long command in time slices.
 *
 * The command's execution time is the sum of its slices. There are two kinds of command.
 *
 * One kind keeps its key locked from its handler to its last slice. Later requests for the key wait, as for a lent key.
 *
 * The other scans the keyspace while other commands change it. Lent keys are absent from the table, so a slice that
 * ran then would miss keys that exist throughout. While any key may be lent, the slice therefore waits as a barrier. */
#include "shards/request/incremental.h"

#include "core/base/attr.h"
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/io/io.h"
#include "core/resp/resp_write.h"
#include "shards/request/deferred.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"
#include "shards/runtime/task.h"
#include "shards/runtime/yield.h"

struct incremental {
    struct task task;
    struct lock_waiter waiter;
    struct deferred *deferred;
    struct exec_task *rest;
};

/* Runs until the deadline. Returns true if work remains. */
static bool incremental_run(struct shard *shard, struct incremental *p, int64_t deadline_ns) {
    struct resp_out out;
    resp_out_init(&out, &p->deferred->reply, p->deferred->request.proto);
    deferred_resume(p->deferred);
    while (!p->rest->step(&shard->engine, p->rest, &out)) {
        YIELD_POINT();
        if (io_fresh_ns(shard->io) >= deadline_ns) {
            deferred_pause(p->deferred);
            return true;
        }
    }
    p->deferred->part = p->rest->part;
    p->rest->part = (struct exec_part){0};
    deferred_reply(shard, p->deferred);
    bool has_key = p->rest->keeps_key;
    p->rest->free(p->rest);
    if (has_key) {
        key_locks_leave(&shard->locks, &p->waiter);
        key_locks_run_ready(shard, &shard->locks);
    }
    mem_free(p);
    return false;
}

static void incremental_on_barrier(struct shard *shard, struct lock_waiter *waiter) {
    struct incremental *p = CONTAINER_OF(waiter, struct incremental, waiter);
    key_locks_leave(&shard->locks, waiter); /* no key can be lent before this returns */
    if (incremental_run(shard, p, io_fresh_ns(shard->io) + TASK_SLICE_NS))
        task_add(shard, &p->task);
}

static bool incremental_step(struct shard *shard, struct task *task, int64_t deadline_ns) {
    struct incremental *p = CONTAINER_OF(task, struct incremental, task);
    if (p->rest->keeps_key || key_locks_may_pass(&shard->locks, LOCK_PASS_TO_LIST))
        return incremental_run(shard, p, deadline_ns);
    p->waiter = (struct lock_waiter){.on_ready = incremental_on_barrier, .passing = LOCK_PASS_TO_LIST};
    key_locks_enter(&shard->locks, &p->waiter, NULL, 0, shard->engine.now_ms);
    key_locks_run_ready(shard, &shard->locks);
    return false;
}

static void incremental_on_key(struct shard *shard, struct lock_waiter *waiter) {
    task_add(shard, &CONTAINER_OF(waiter, struct incremental, waiter)->task);
}

void incremental_start(void *ctx, struct exec *x, struct exec_task *rest) {
    struct shard *shard = ctx;
    struct incremental *p = mem_zalloc(sizeof *p);
    p->task.step = incremental_step;
    p->rest = rest;
    p->deferred = deferred_begin(x);
    deferred_pause(p->deferred);
    if (rest->keeps_key) {
        if (shard
                ->has_lsns) /* it takes effect now; later, a failed AOF or a demotion would not hold its reply */
            p->deferred->lsn = shard->server->hooks->await_all(shard, &p->deferred->request);
        p->waiter.on_ready = incremental_on_key;
        p->waiter.use = command_may_write(x->command) ? LOCK_USE_REARRANGE : LOCK_USE_READ;
        uint64_t hash = keyhash_hash(x->argv[1], shard->engine.hash_seed) + INJECTED(NO_KEPT_LOCK);
        key_locks_keep(&shard->locks, &p->waiter, hash, shard->engine.now_ms);
    }
    if (!rest->keeps_key || p->waiter.is_running)
        task_add(shard, &p->task);
}
