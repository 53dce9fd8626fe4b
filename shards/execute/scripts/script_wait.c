/* script_wait.c: each shard publishes its running script in an atomic word, and the commands that wait poll these
 * words once a millisecond.
 *
 * While all scripts are fast, server->slow_scripts is 0, and other commands need not read the words. A waiting
 * connection stores in conn->activity.last_ms the latest start time of the scripts that it waits for. It ignores
 * scripts that start later, so a stream of scripts cannot delay it forever.
 *
 * Killing a script at once would end short ones that Redis lets finish. Asking all shards about scripts before each
 * write would double its messages. */
#include "shards/execute/scripts/script_wait.h"

#include "shards/execute/multi/multi.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"
#include "shards/storage/health/health.h"

/* The bits of script_wait.running. The start time, in milliseconds, is above them. */
enum {
    RUNNING_IS_ON = 1,
    RUNNING_IS_SLOW = 2,
    RUNNING_IS_GLOBAL = 4, /* the script uses keys of other shards */
    RUNNING_TIME_SHIFT = 3,
};

static uint64_t running_of(const struct shard *shard) {
    return atomic_load_explicit(&shard->scripting->wait.running, memory_order_relaxed);
}

static void set_running(struct shard *shard, uint64_t word) {
    atomic_store_explicit(&shard->scripting->wait.running, word, memory_order_relaxed);
}

void script_wait_begin(struct shard *shard, const struct exec *x) {
    if (UNLIKELY(running_of(shard) != 0)) /* the EXEC around it is slow */
        return;
    set_running(shard, (uint64_t)shard->host.now_ms << RUNNING_TIME_SHIFT | RUNNING_IS_ON |
                           (x->engines != NULL || x->lent != NULL ? RUNNING_IS_GLOBAL : 0));
}

void script_wait_note_slow(struct shard *shard, const struct exec *x) {
    script_wait_begin(shard, x);
    if (running_of(shard) & RUNNING_IS_SLOW)
        return;
    set_running(shard, running_of(shard) | RUNNING_IS_SLOW);
    atomic_fetch_add_explicit(&shard->server->slow_scripts, 1, memory_order_relaxed);
}

void script_wait_end(struct shard *shard) {
    if (UNLIKELY(running_of(shard) & RUNNING_IS_SLOW))
        atomic_fetch_sub_explicit(&shard->server->slow_scripts, 1, memory_order_relaxed);
    set_running(shard, 0);
}

/* Returns the shards whose slow scripts the request must wait for. The set is empty if a command needs only one shard,
 * because that shard can still refuse it with -BUSY when a script becomes busy. */
static struct shard_set find_needed_shards(struct shard *shard, const struct conn *conn,
                                           const struct request *r) {
    struct shard_set needed = {{0}};
    if (r->command->scope != SCOPE_MULTI) {
        script_busy_add_shards(shard, r, &needed);
        return shard_set_count(&needed) > 1 ? needed : (struct shard_set){{0}};
    }
    /* The command is EXEC. WATCH has the same scope, but is allowed while busy and so does not get here. */
    const struct multi_batch *batch = shard_conn_of(conn)->is_queueing ? multi_queued(conn) : r->multi;
    for (unsigned i = 0; batch != NULL && i < batch->count; i++) {
        const struct multi_batch_item *item = &batch->items[i];
        script_busy_add_shards(
            shard, &(struct request){.command = item->command, .argc = item->argc, .argv = item->argv},
            &needed);
    }
    return needed;
}

/* Returns the latest start time of the scripts to wait for, or -1 if there is none. These are the scripts that have
 * `flag` and are global or run on a shard in `needed` (NULL: any shard). */
static int64_t find_awaited_ms(const struct shard *shard, const struct shard_set *needed, uint64_t flag) {
    int64_t horizon_ms = shard->scripting->wait.horizon_ms, latest_ms = -1;
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        uint64_t word = running_of(shard->server->shards[i]);
        int64_t start_ms = (int64_t)(word >> RUNNING_TIME_SHIFT);
        if ((word & flag) && (needed == NULL || shard_set_has(needed, i) || (word & RUNNING_IS_GLOBAL)) &&
            (horizon_ms == 0 || start_ms <= horizon_ms) && start_ms > latest_ms)
            latest_ms = start_ms;
    }
    return latest_ms;
}

/* Suspends a PING while there is a delay (health.h), and returns true if it did. The PING waits only for the oldest
 * delay to end. Overlapping delays on several shards are just load, and must not make the server look dead. The
 * horizon stays, or the PING and another command of its pipeline could take turns at waiting for ever. */
static bool postpone_ping(struct shard *shard, struct conn *conn) {
    struct script_wait *wait = &shard->scripting->wait;
    int64_t since_ms = health_delay_since_ms(shard->server);
    if (LIKELY(since_ms == 0) || wait->is_delay_over)
        return false;
    if (wait->delay_ms == 0)
        wait->delay_ms = since_ms;
    conn->activity.last_ms = wait->horizon_ms != 0 ? wait->horizon_ms : shard->host.now_ms;
    conn_suspend(conn, SUSPEND_SCRIPT);
    return true;
}

/* Suspends the connection and returns true, if find_awaited_ms finds a script. */
static bool postpone_for_scripts(struct shard *shard, struct conn *conn, const struct shard_set *needed,
                                 uint64_t flag) {
    int64_t awaited_ms =
        needed != NULL && shard_set_is_empty(needed) ? -1 : find_awaited_ms(shard, needed, flag);
    if (awaited_ms < 0)
        return false;
    conn->activity.last_ms = awaited_ms;
    conn_suspend(conn, SUSPEND_SCRIPT);
    return true;
}

bool script_wait_postpone(struct shard *shard, struct conn *conn, const struct request *r, bool is_busy) {
    if (UNLIKELY(health_is_probe(r->command)))
        return !shard_conn_of(conn)->is_queueing && postpone_ping(shard, conn);
    bool allows_busy = r->command->flags & CMD_ALLOW_BUSY;
    bool is_about_scripts = allows_busy && r->command->group == GROUP_SCRIPTING;
    if (LIKELY(!is_about_scripts &&
               atomic_load_explicit(&shard->server->slow_scripts, memory_order_relaxed) == 0) ||
        multi_should_queue(conn, r->command))
        return false;
    if (allows_busy)
        return is_about_scripts && !is_busy && postpone_for_scripts(shard, conn, NULL, RUNNING_IS_ON);
    struct shard_set needed = find_needed_shards(shard, conn, r);
    return postpone_for_scripts(shard, conn, &needed, RUNNING_IS_SLOW);
}

bool script_wait_postpone_ahead(struct shard *shard, struct conn *conn, const struct request *r,
                                bool is_queued) {
    if (health_is_probe(r->command))
        return !is_queued && postpone_ping(shard, conn);
    if ((r->command->flags & CMD_ALLOW_BUSY) || r->command->scope == SCOPE_MULTI)
        return false;
    struct shard_set needed = {{0}};
    script_busy_add_shards(shard, r, &needed);
    return (is_queued || shard_set_count(&needed) > 1) &&
           postpone_for_scripts(shard, conn, &needed, RUNNING_IS_SLOW);
}

bool script_wait_is_possible(const struct shard *shard) {
    return atomic_load_explicit(&shard->server->slow_scripts, memory_order_relaxed) != 0 ||
           health_delay_since_ms(shard->server) != 0;
}

/* Connections leave the list one by one: one may start a busy script, whose nested loop must find the others. */
void script_wait_poll(struct shard *shard) {
    struct script_wait *wait = &shard->scripting->wait;
    if (wait->polled_ms == shard->host.now_ms || atomic_load(&shard->server->is_stopping))
        return;
    wait->polled_ms = shard->host.now_ms;
    int64_t outer_ms = wait->horizon_ms;
    struct conn *conn;
    wait->is_delay_over = wait->delay_ms != 0 && wait->delay_ms != health_delay_since_ms(shard->server);
    wait->delay_ms = 0;
    for (unsigned left = conn_suspend_count(shard, SUSPEND_SCRIPT);
         left > 0 && (conn = conn_suspend_take(shard, SUSPEND_SCRIPT)) != NULL; left--) {
        wait->horizon_ms = conn->activity.last_ms;
        conn_resume(conn);
    }
    wait->horizon_ms = outer_ms;
    wait->is_delay_over = false;
}
