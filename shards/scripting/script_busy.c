/* script_busy.c: one atomic word per shard, holding run << 4 | state.
 *
 *   0 -> MAY_BE_KILLED            the threshold has passed
 *   MAY_BE_KILLED -> HAS_WRITTEN  the first write
 *   MAY_BE_KILLED -> KILLED       SCRIPT KILL
 *   any -> 0                      the script ends
 *
 * The write and the kill both compare-and-swap the whole word, so a script is never killed after writing, and a kill
 * never hits the next script.
 *
 * A script in a global transaction holds its shards' batons. It periodically yields to them (txn_global_yield),
 * so that they, without accessing keys, can receive SCRIPT KILL. */
#include "shards/scripting/script_busy.h"

#include "cluster/replication/repl_log.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "shards/durability/aof.h"
#include "shards/gate/gate.h"
#include "shards/health/health.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/key_list.h"
#include "shards/request/undo_log.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/scripting/scripting.h"
#include "shards/suspend/busy.h"
#include "shards/txn/lock_wait.h"
#include "shards/txn/txn_global.h"

enum {
    BUSY_CHECK_US = 5000,    /* time in redis.call between two checks */
    BUSY_HOLD_LOG_MS = 1000, /* for the redis.log lines of an attempt */
    BUSY_YIELD_INTERVAL_NS = 200 * NS_PER_MS,
    BUSY_YIELD_NS = 20 * NS_PER_MS, /* long enough for threads that share CPUs */
};

static struct script_busy *busy_of(struct shard *shard) {
    return &shard->scripting->busy;
}

/* ---- the shard that runs the script ---- */

/* Publishes the function's name and command for FUNCTION STATS. */
static void busy_describe(struct shard *shard, const struct script_run *run) {
    struct resp_out out;
    pthread_mutex_lock(&shard->server->scripting->busy_mutex);
    resp_out_init(&out, &busy_of(shard)->description, 2);
    resp_bulk_cstr(&out, "name");
    resp_bulk(&out, run->name);
    resp_bulk_cstr(&out, "command");
    resp_array(&out, (size_t)run->x->argc);
    for (int i = 0; i < run->x->argc; i++)
        resp_bulk(&out, run->x->argv[i]);
    pthread_mutex_unlock(&shard->server->scripting->busy_mutex);
}

static void busy_refuse_arrive(struct shard *shard, struct message *message) {
    mem_free(message);
    if (atomic_load_explicit(&shard->server->busy_shards, memory_order_relaxed))
        lock_wait_refuse_all(shard);
}

/* Rejects the requests already waiting for key locks. Later ones are rejected in lock_wait_begin. */
static void busy_refuse_waiting(struct shard *shard) {
    struct server *server = shard->server;
    for (unsigned i = 0; i < server->shard_count; i++) {
        if (i == shard->index || shard_is_held_with(shard, i)) {
            lock_wait_refuse_all(server->shards[i]);
            continue;
        }
        struct message *message = mem_zalloc(sizeof *message);
        message->run = busy_refuse_arrive;
        message->run_while_busy = shard_run_while_busy;
        shard_send(shard, i, message);
    }
}

static void busy_announce(struct shard *shard, const struct script_run *run, int64_t elapsed_ms) {
    struct script_busy *busy = busy_of(shard);
    busy->host = shard->server->hooks->busy_loop.begin(shard);
    if (run->is_function)
        busy_describe(shard, run);
    atomic_store_explicit(&shard->busy->client, (uintptr_t)shard->current->to.conn, memory_order_relaxed);
    uint64_t word =
        ++busy->run << BUSY_RUN_SHIFT | (run->has_written ? BUSY_HAS_WRITTEN : BUSY_MAY_BE_KILLED);
    if (run->is_function)
        word |= BUSY_IS_FUNCTION;
    if (run->x->engines != NULL || run->x->lent != NULL)
        word |= BUSY_IS_GLOBAL;
    atomic_store_explicit(&shard->busy->word, word, memory_order_release);
    atomic_fetch_add_explicit(&shard->server->busy_shards, 1, memory_order_relaxed);
    logger_log(
        &shard->server->logger, LOGLEVEL_WARNING,
        "Slow script detected: still in execution after %lld milliseconds. You can try killing the script "
        "using the %s command. Script name is: %.*s.",
        (long long)elapsed_ms, run->is_function ? "FUNCTION KILL" : "SCRIPT KILL", (int)run->name.len,
        run->name.ptr);
    busy_refuse_waiting(shard);
}

struct yield_timer {
    struct shard *shard;
    int64_t until_ns;
};

/* The yield lasts longer if another script has meanwhile started on the thread of a stopped shard. */
static bool yield_is_over(const void *ctx) {
    const struct yield_timer *yield_timer = ctx;
    struct shard *shard = yield_timer->shard;
    int64_t late_ns = io_fresh_ns(shard->io) - yield_timer->until_ns;
    if (late_ns >= BUSY_YIELD_NS && busy_of(shard)->host != NULL)
        shard->server->hooks->busy_loop.poll(busy_of(shard)->host, shard);
    return late_ns >= 0;
}

bool script_busy_is_due(struct shard *shard) {
    struct script_busy *busy = &shard->scripting->busy;
    uint64_t now = cycles_now();
    uint64_t since = busy->polled_ticks > shard->ticks ? busy->polled_ticks : shard->ticks;
    if (LIKELY(now - since < (uint64_t)(shard->server->ticks_per_us * BUSY_CHECK_US)))
        return false;
    busy->polled_ticks = now;
    return true;
}

bool script_busy_must_stop(struct shard *shard, struct script_run *run) {
    struct script_busy *busy = busy_of(shard);
    int64_t now_ns = io_fresh_ns(shard->io);
    if (UNLIKELY(atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed)) &&
        !run->has_written)
        return true; /* no client can send SCRIPT KILL any more */
    if (busy->seen_ns == 0) {
        busy->seen_ns = now_ns;
        return false;
    }
    uint64_t word = atomic_load_explicit(&shard->busy->word, memory_order_relaxed);
    int64_t threshold_ms = shard->engine.config->busy_reply_threshold;
    int64_t elapsed_ms = (now_ns - busy->seen_ns) / NS_PER_MS;
    health_note_script(shard, elapsed_ms);
    if (run->x->undo != NULL && (word != 0 || elapsed_ms >= BUSY_HOLD_LOG_MS))
        undo_write_log_lines(run->x->undo); /* it may never end */
    if (word == 0) {
        if (threshold_ms > 0 && elapsed_ms >= SCRIPT_WAIT_SLOW_MS)
            script_wait_note_slow(shard);
        if (threshold_ms > 0 && elapsed_ms >= threshold_ms)
            busy_announce(shard, run, elapsed_ms);
        return false;
    }
    if (busy->host)
        shard->server->hooks->busy_loop.poll(busy->host, shard);
    if (run->x->engines != NULL && now_ns >= busy->next_yield_ns) {
        struct yield_timer yield_timer = {shard, now_ns + BUSY_YIELD_NS};
        txn_global_yield(shard, yield_is_over, &yield_timer);
        busy->next_yield_ns = now_ns + BUSY_YIELD_INTERVAL_NS;
    }
    word = atomic_load_explicit(&shard->busy->word, memory_order_acquire);
    return (word & BUSY_STATE_BITS) == BUSY_KILLED;
}

bool script_busy_may_write(struct shard *shard) {
    uint_fast64_t word = atomic_load_explicit(&shard->busy->word, memory_order_relaxed);
    if (word == 0)
        return true;
    uint_fast64_t written = (word & ~(uint_fast64_t)BUSY_STATE_BITS) | BUSY_HAS_WRITTEN;
    return (word & BUSY_STATE_BITS) == BUSY_HAS_WRITTEN ||
           ((word & BUSY_STATE_BITS) == BUSY_MAY_BE_KILLED &&
            atomic_compare_exchange_strong_explicit(&shard->busy->word, &word, written, memory_order_acq_rel,
                                                    memory_order_relaxed));
}

void script_busy_end(struct shard *shard) {
    struct script_busy *busy = busy_of(shard);
    if (UNLIKELY(busy->seen_ns != 0))
        health_end_script(shard);
    busy->seen_ns = 0;
    busy->next_yield_ns = 0;
    if (atomic_exchange_explicit(&shard->busy->word, 0, memory_order_acq_rel) == 0)
        return;
    if (busy->host)
        shard->server->hooks->busy_loop.end(busy->host, shard);
    busy->host = NULL;
    pthread_mutex_lock(&shard->server->scripting->busy_mutex);
    buf_deinit(&busy->description);
    pthread_mutex_unlock(&shard->server->scripting->busy_mutex);
    atomic_fetch_sub_explicit(&shard->server->busy_shards, 1, memory_order_relaxed);
}

/* ---- other shards ---- */

static bool busy_kill(struct shard *shard, uint_fast64_t word) {
    if ((word & BUSY_STATE_BITS) != BUSY_MAY_BE_KILLED)
        return (word & BUSY_STATE_BITS) == BUSY_KILLED;
    uint_fast64_t killed = (word & ~(uint_fast64_t)BUSY_STATE_BITS) | BUSY_KILLED;
    return atomic_compare_exchange_strong_explicit(&shard->busy->word, &word, killed, memory_order_acq_rel,
                                                   memory_order_relaxed);
}

void script_busy_kill(struct server *server, bool is_function, struct resp_out *out) {
    bool is_other_kind = false;
    bool has_written = false;
    bool is_killed = false;
    for (unsigned i = 0; i < server->shard_count; i++) {
        uint_fast64_t word = atomic_load_explicit(&server->shards[i]->busy->word, memory_order_acquire);
        if (word == 0)
            continue;
        if (((word & BUSY_IS_FUNCTION) != 0) != is_function)
            is_other_kind = true;
        else if (busy_kill(server->shards[i], word))
            is_killed = true;
        else
            has_written = true;
    }
    if (is_killed)
        resp_ok(out);
    else if (has_written)
        resp_err(out, REPLY_ERR_UNKILLABLE);
    else if (is_other_kind)
        resp_err(out, is_function ? REPLY_ERR_BUSY_SCRIPT : REPLY_ERR_BUSY_FUNCTION);
    else
        resp_err(out, REPLY_ERR_NOTBUSY);
}

bool script_busy_kill_all(struct server *server) {
    bool has_written = false;
    for (unsigned i = 0; i < server->shard_count; i++) {
        uint_fast64_t word = atomic_load_explicit(&server->shards[i]->busy->word, memory_order_acquire);
        has_written |= word != 0 && !busy_kill(server->shards[i], word);
    }
    return !has_written;
}

bool script_busy_show(struct server *server, struct resp_out *out) {
    uint64_t word = busy_any_word(server);
    if (word != 0 && !(word & BUSY_IS_FUNCTION)) {
        resp_err(out, REPLY_ERR_BUSY_SCRIPT);
        return false;
    }
    resp_map(out, 2);
    resp_bulk_cstr(out, "running_script");
    pthread_mutex_lock(&server->scripting->busy_mutex);
    const struct script_busy *shown = NULL;
    for (unsigned i = 0; i < server->shard_count && !shown; i++)
        if (server->shards[i]->scripting->busy.description.len)
            shown = &server->shards[i]->scripting->busy;
    if (shown) {
        resp_map(out, 3);
        buf_put_bytes(out->buf, buf_bytes(&shown->description));
        resp_bulk_cstr(out, "duration_ms");
        resp_int(out, (io_fresh_ns(server->shards[0]->io) - shown->seen_ns) / NS_PER_MS);
    } else {
        resp_null(out);
    }
    pthread_mutex_unlock(&server->scripting->busy_mutex);
    return true;
}

void script_busy_add_shards(struct shard *shard, const struct request *r, struct shard_set *shards) {
    struct shard_set subscribed;
    struct key_list keys;
    switch ((enum command_scope)r->command->scope) {
    case SCOPE_SUBSCRIBERS:
        (void)pubsub_find_shards(shard, r->command, r->argv[1], &subscribed);
        shard_set_add_all(shards, &subscribed);
        return;
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND:
        key_list_init(&keys);
        key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
        for (unsigned i = 0; i < keys.count; i++)
            shard_set_add(shards, keys.items[i].owner);
        key_list_deinit(&keys);
        return;
    case SCOPE_CONN:
        if (!command_queries_all_shards(r->command))
            return;
        break;
    case SCOPE_NODE:
    case SCOPE_ALL:
    case SCOPE_MULTI: break;
    }
    for (unsigned i = 0; i < shard->server->shard_count; i++)
        shard_set_add(shards, i);
}

/* Returns the word of a busy shard that the request needs, or 0. Connection commands check all shards, so PING gets
 * -BUSY as in Redis. */
static uint64_t busy_word_for_request(struct shard *shard, const struct request *r) {
    if (r->command->scope == SCOPE_CONN)
        return busy_any_word(shard->server);
    struct shard_set needed = {{0}};
    script_busy_add_shards(shard, r, &needed);
    uint64_t word = 0;
    for (unsigned i = shard_set_next(&needed, 0); i < SHARDS_MAX && word == 0;
         i = shard_set_next(&needed, i + 1))
        word = busy_word(shard->server, i);
    return word;
}

/* Writes are rejected instead of waiting, for the replication stream (health.h) or for AOF markers that incomplete work
 * holds back (aof_epoch.c). A primary with replicas rejects reads too: it may have been replaced without knowing. */
static bool busy_stops_all_shards(const struct shard *shard, const struct request *r) {
    return gate_check(shard, GATE_FOR_BUSY, shard->repl_log->is_on ? CMD_WRITE : r->command->flags, NULL) !=
           GATE_RUN;
}

bool script_busy_refuses(struct shard *shard, const struct request *request, struct buf *error) {
    if (request->command->flags & CMD_ALLOW_BUSY)
        return false;
    uint64_t word = busy_stops_all_shards(shard, request) ? busy_any_word(shard->server)
                                                          : busy_word_for_request(shard, request);
    if (word != 0)
        busy_put_word_error(word, error);
    return word != 0;
}
