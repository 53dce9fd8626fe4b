/* incremental.c: runs the remainder of a long command in time slices.
 *
 * The command's execution time is the sum of its slices. There are two kinds of command.
 *
 * A command such as KEYS lists the keys of one moment while other commands change them (keyspace_listing.h). It locks
 * nothing (TASK_CLASS_QUERY).
 *
 * A command such as VADD or VSIM keeps its key locked from its handler to its last slice. Later requests for the key
 * wait, as for a lent key. A read that can resume *gives way* to them after each slice, by moving to the end of the
 * key's queue. If they change its value, the read restarts as a new request, which is possible because its connection
 * waits for it. After INCREMENTAL_RESTARTS_MAX restarts it keeps the lock, so that it ends even under a stream of
 * changes. request.retry_count counts the restarts.
 *
 * A long write takes effect before its first slice, and the slices only choose links in lists that are already
 * allocated. So it holds no place open in the logs, and cannot fail later. In MULTI and scripts, a long command runs in
 * one piece.
 *
 * The searches of one vector set use one core, and a connection has one long command in flight. FLUSHALL or a drain
 * waits for a long write, and so do all later commands of the shard. */
#include "shards/execute/owner/incremental.h"

#include "core/base/attr.h"
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/io/io.h"
#include "core/resp/resp_write.h"
#include "shards/execute/command/commit_command.h"
#include "shards/execute/owner/lock_wait.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/request/gate/gate_request.h"
#include "shards/request/inflight/deferred.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/server.h"
#include "shards/runtime/task.h"

enum { INCREMENTAL_RESTARTS_MAX = 2 };

struct incremental {
    struct task task;
    struct lock_waiter waiter; /* in use if the command keeps its key locked */
    struct deferred *deferred;
    struct exec_task *rest;
    uint64_t hash; /* the hash of the key that is kept locked */
};

static void incremental_free(struct shard *shard, struct incremental *p) {
    bool has_key = p->rest->keeps_key;
    p->rest->free(p->rest);
    if (has_key) {
        key_locks_leave(&shard->locks, &p->waiter);
        key_locks_run_ready(shard, &shard->locks);
    }
    mem_free(p);
}

/* Runs until the budget ends. Returns true if work remains. */
static bool incremental_run(struct shard *shard, struct incremental *p, struct budget *budget) {
    deferred_resume(p->deferred);
    if (!p->rest->step(&shard->engine, p->rest, &p->deferred->out, budget)) {
        deferred_pause(p->deferred);
        return true;
    }
    p->deferred->part = p->rest->part;
    p->rest->part = (struct exec_part){0};
    deferred_reply(shard, p->deferred);
    incremental_free(shard, p);
    return false;
}

static bool incremental_can_resume(const struct incremental *p) {
    return p->rest->resume != NULL && lock_wait_is_unordered(&p->deferred->request);
}

/* True if a read must let the requests behind it run. During a pause, such as that of a shutdown or a failover, it
 * gives way even after its last restart, because the pause ends the stream of changes. */
static bool incremental_must_give_way(struct shard *shard, const struct incremental *p) {
    const struct request *r = &p->deferred->request;
    return key_locks_has_ordered_follower(&shard->locks, &p->waiter) &&
           (r->retry_count < INCREMENTAL_RESTARTS_MAX ||
            gate_request_check(shard, GATE_FOR_UNORDERED, r, NULL) != GATE_RUN);
}

/* Runs one slice of a read that can resume, and that now holds its lock. Returns true if the task must stay
 * runnable. */
static bool incremental_read(struct shard *shard, struct incremental *p, struct budget *budget) {
    struct request *r = &p->deferred->request;
    const struct keyspace *ks = engine_find_db(&shard->engine, r->db);
    if (atomic_load_explicit(&r->to.conn->is_abandoned, memory_order_relaxed)) {
        BUF_PUT_LIT(&p->deferred->reply, "-" DEFERRED_ERROR_ABANDONED "\r\n");
        deferred_reply(shard, p->deferred);
        incremental_free(shard, p);
    } else if (!p->rest->resume(p->rest, ks != NULL ? keyspace_find(ks, r->argv[1], p->hash) : NULL)) {
        if (r->retry_count < INCREMENTAL_RESTARTS_MAX)
            r->retry_count++;
        txn_retry_as_planned(shard, r);
        deferred_free(p->deferred);
        incremental_free(shard, p);
    } else if (incremental_run(shard, p, budget)) {
        if (!incremental_must_give_way(shard, p))
            return true;
        key_locks_leave(&shard->locks, &p->waiter);
        key_locks_enter(&shard->locks, &p->waiter, &p->hash, 1, shard->host.now_ms);
        key_locks_run_ready(shard, &shard->locks);
    }
    return false;
}

static bool incremental_step(struct shard *shard, struct task *task, struct budget *budget) {
    struct incremental *p = CONTAINER_OF(task, struct incremental, task);
    if (incremental_can_resume(p))
        return incremental_read(shard, p, budget);
    return incremental_run(shard, p, budget);
}

static void incremental_on_key(struct shard *shard, struct lock_waiter *waiter) {
    task_add(shard, &CONTAINER_OF(waiter, struct incremental, waiter)->task);
}

void incremental_start(void *ctx, struct exec *x, struct exec_task *rest) {
    struct shard *shard = ctx;
    struct incremental *p = mem_zalloc_uncounted(sizeof *p);
    p->task.step = incremental_step;
    p->task.task_class = rest->keeps_key ? TASK_CLASS_COMMAND : TASK_CLASS_QUERY;
    p->rest = rest;
    p->deferred = deferred_begin(x);
    deferred_pause(p->deferred);
    if (!rest->keeps_key) {
        task_add(shard, &p->task);
        return;
    }
    /* The command takes effect now, so it takes its LSN now. Later, a failed AOF or a demotion would not hold its
     * reply. */
    if (shard->has_lsns)
        p->deferred->lsn = commit_await_all(shard, &p->deferred->request);
    p->waiter.on_ready = incremental_on_key;
    p->waiter.use = incremental_can_resume(p) ? LOCK_USE_READ : LOCK_USE_REARRANGE;
    p->hash = keyhash_hash(x->argv[1], shard->engine.hash_seed);
    key_locks_keep(&shard->locks, &p->waiter, p->hash, shard->host.now_ms);
    if (p->waiter.is_running)
        task_add(shard, &p->task);
}
