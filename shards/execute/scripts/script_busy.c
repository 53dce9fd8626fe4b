/* script_busy.c: makes a long script or command *busy*, and lets another client kill it.
 *
 * Work becomes busy when it has run for busy-reply-threshold. From then on, each of its periodic checks runs a
 * restricted event loop (busy_loop.h), which replies -BUSY and accepts SCRIPT KILL. That command may arrive on any
 * shard, so the state is one atomic word per shard (busy.h), with a run number, flags and one of these states:
 *
 *   0 -> MAY_BE_KILLED            the threshold has passed
 *   0 -> HAS_WRITTEN              the threshold has passed, and the script has written before
 *   MAY_BE_KILLED -> HAS_WRITTEN  the script's first write
 *   MAY_BE_KILLED -> KILLED       SCRIPT KILL
 *   HAS_WRITTEN <-> MAY_BE_KILLED  only for a command: whether a kill could stop any of its remaining work
 *   any -> 0                      the script ends
 *
 * The word describes the running script once that script alone has run for the threshold. Otherwise it describes the
 * client's command, which may be EXEC. So many short scripts or commands in one EXEC add up. Only a script's own time
 * counts for the server's health: a long command is load, which a failover would only move (health.h).
 *
 * A script or command in a global transaction holds the batons of all shards. It periodically
 * yields to them (txn_global_yield), so that they can receive SCRIPT KILL. They access no keys meanwhile.
 *
 * A write to several shards that arrived in a script's first milliseconds waits for its end. A report such as CLIENT
 * LIST that arrived then gets its normal reply, or waits behind such a write or a script with keys on several shards.
 * While a script is busy, SHUTDOWN ABORT works only on a connection of shard 0.
 *
 * A kill of a script inside a transaction fails only that script. SORT counts as a write even without STORE, and
 * SORT_RO does not. A transaction that writes on several shards makes all of them busy. Before the threshold, a
 * shard that has ended its part goes on serving, and shows the transaction's writes; with the AOF or replicas, a
 * reply that depends on them waits for the whole transaction.
 *
 *   I1  Only the running work changes the word from or to 0, and server->busy_shards counts the nonzero words.
 *   I2  The first write and the kill both compare-and-swap the whole word, including the run number. So a script is
 *       never killed after it has written, and a kill never hits the next script.
 *
 * A killed transaction still runs its writes, and starts its scripts that may write. From one threshold after the kill,
 * a script that has not written is stopped at its second check. Only scripts that are known to be fast run during a
 * visit; if one turns out slow, both shards stall and reply BUSY. */
#include "shards/execute/scripts/script_busy.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/scripts.h"
#include "shards/execute/owner/lock_wait.h"
#include "shards/execute/scripts/busy_log.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/execute/txn/txn_global.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/key_list.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"
#include "shards/storage/health/health.h"
#include "shards/storage/persistence/aof.h"

enum {
    BUSY_CHECK_US = 5000,    /* the time after which a check is due */
    BUSY_HOLD_LOG_MS = 1000, /* how long an attempt's redis.log lines wait for its commit */
    /* After this time, requests for several shards wait for a command as they do for a slow script (script_wait.h). */
    BUSY_SLOW_COMMAND_MS = 100,
    BUSY_YIELD_INTERVAL_NS = 200 * NS_PER_MS,
    BUSY_YIELD_NS = 20 * NS_PER_MS, /* long enough for threads that share CPUs */
};

static struct script_busy *busy_of(struct shard *shard) {
    return &shard->scripting->busy;
}

/* ---- the shard that runs the script or command ---- */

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
        if (i == shard->index || shard_stops_all(shard)) {
            lock_wait_refuse_all(server->shards[i]);
            continue;
        }
        struct message *message = mem_zalloc(sizeof *message);
        message->run = busy_refuse_arrive;
        message->run_while_busy = shard_run_while_busy;
        shard_send(shard, i, message);
    }
}

/* Marks the shard as busy. `flags` has the state and the kind of work (enum busy_state). */
static void busy_announce(struct shard *shard, const struct exec *x, uint64_t flags) {
    struct script_busy *busy = busy_of(shard);
    const struct run *run = ((const struct shard *)x->host)->run;
    dcheck(atomic_load(&shard->busy->word) == 0); /* I1 */
    busy->host = shard->server->hooks->busy_loop.begin(shard);
    atomic_store_explicit(&shard->busy->client, (uintptr_t)run->request->to.conn, memory_order_relaxed);
    uint64_t word = ++busy->run << BUSY_RUN_SHIFT | flags;
    /* The other shards of a writing transaction may have ended their parts, but cannot commit without this one. A
     * nested command lacks REQUEST_IS_PART, but has the fan-out of its transaction. */
    bool holds_up_commits = run->request->to.fanout != NULL && request_may_write(run->request);
    if (run->keys != RUN_KEYS_LOCAL || holds_up_commits)
        word |= BUSY_IS_GLOBAL;
    atomic_store_explicit(&shard->busy->word, word, memory_order_release);
    atomic_fetch_add_explicit(&shard->server->busy_shards, 1, memory_order_relaxed);
    busy_refuse_waiting(shard);
}

static void busy_note_kill(struct shard *shard) {
    if (busy_of(shard)->killed_ns == 0)
        busy_of(shard)->killed_ns = io_fresh_ns(shard->io);
}

/* Undoes busy_announce, if that has been called. If the client's command has been killed, is_command_killed remembers
 * it. */
static void busy_withdraw(struct shard *shard) {
    struct script_busy *busy = busy_of(shard);
    uint64_t word = atomic_exchange_explicit(&shard->busy->word, 0, memory_order_acq_rel);
    if (word == 0)
        return;
    if ((word & BUSY_STATE_BITS) == BUSY_KILLED) {
        busy_note_kill(shard);
        busy->is_command_killed |= (word & BUSY_IS_COMMAND) != 0;
    }
    if (busy->host)
        shard->server->hooks->busy_loop.end(busy->host, shard);
    busy->host = NULL;
    pthread_mutex_lock(&shard->server->scripting->busy_mutex);
    buf_deinit(&busy->description);
    pthread_mutex_unlock(&shard->server->scripting->busy_mutex);
    atomic_fetch_sub_explicit(&shard->server->busy_shards, 1, memory_order_relaxed);
}

static void busy_announce_script(struct shard *shard, const struct script_run *run, int64_t elapsed_ms) {
    if (run->is_function)
        busy_describe(shard, run);
    busy_announce(shard, run->x,
                  (run->has_written ? BUSY_HAS_WRITTEN : BUSY_MAY_BE_KILLED) |
                      (run->is_function ? BUSY_IS_FUNCTION : 0) | (run->x->is_in_exec ? BUSY_MAY_WRITE : 0));
    busy_log_script(shard, run, elapsed_ms);
}

/* Sets the state of a busy command, unless it has been killed. */
static void busy_set_command_state(struct shard *shard, enum busy_state state) {
    uint_fast64_t word = atomic_load_explicit(&shard->busy->word, memory_order_relaxed);
    if ((word & BUSY_IS_COMMAND) && (word & BUSY_STATE_BITS) != BUSY_KILLED)
        (void)atomic_compare_exchange_strong_explicit(&shard->busy->word, &word, /* I2 */
                                                      (word & ~(uint_fast64_t)BUSY_STATE_BITS) | state,
                                                      memory_order_acq_rel, memory_order_relaxed);
}

static void busy_announce_command(struct shard *shard, const struct exec *x, enum busy_state state,
                                  int64_t elapsed_ms) {
    const struct request *r = ((const struct shard *)x->host)->run->request;
    /* A nested command does not know the rest of its transaction. */
    bool may_write = x->is_in_exec || request_may_write(r);
    busy_announce(shard, x, state | BUSY_IS_COMMAND | (may_write ? BUSY_MAY_WRITE : 0));
    busy_log_command(shard, x, state == BUSY_MAY_BE_KILLED, elapsed_ms);
}

struct yield_timer {
    struct shard *shard;
    int64_t until_ns;
};

static bool yield_is_over(const void *ctx) {
    const struct yield_timer *yield_timer = ctx;
    return io_fresh_ns(yield_timer->shard->io) >= yield_timer->until_ns;
}

bool script_busy_is_due(struct shard *shard) {
    struct script_busy *busy = &shard->scripting->busy;
    uint64_t now = cycles_now();
    uint64_t since = MAX_OF(busy->polled_ticks, shard->ticks);
    if (LIKELY(now - since < (uint64_t)(shard->server->ticks_per_us * BUSY_CHECK_US)))
        return false;
    busy->polled_ticks = now;
    YIELD_SPIN(); /* an endless script waits for SCRIPT KILL */
    return true;
}

/* Serves the clients of a busy shard once. Returns true if the script or command has been killed. */
static bool busy_serve(struct shard *shard, const struct exec *x, int64_t now_ns) {
    struct script_busy *busy = busy_of(shard);
    busy->is_serving = true;
    if (busy->host)
        shard->server->hooks->busy_loop.poll(busy->host, shard);
    /* While a transaction serves blocked clients, the other threads must not change their wait queues. */
    if (x->engines != NULL && !x->is_block_retry && now_ns >= busy->next_yield_ns) {
        struct yield_timer yield_timer = {shard, now_ns + BUSY_YIELD_NS};
        txn_global_yield(shard, yield_is_over, &yield_timer);
        busy->next_yield_ns = now_ns + BUSY_YIELD_INTERVAL_NS;
    }
    busy->is_serving = false;
    if ((atomic_load_explicit(&shard->busy->word, memory_order_acquire) & BUSY_STATE_BITS) != BUSY_KILLED)
        return false;
    busy_note_kill(shard);
    return true;
}

/* Returns the milliseconds since the first check. At the first check, stores the time in *seen_ns. */
static int64_t busy_elapsed_ms(int64_t *seen_ns, int64_t now_ns) {
    if (*seen_ns == 0)
        *seen_ns = now_ns;
    return (now_ns - *seen_ns) / NS_PER_MS;
}

/* True if a script may be stopped because the server is stopping, when no client can send SCRIPT KILL any more. It may
 * not if that could leave the script or its transaction half applied. Such a script stops serving clients instead, so
 * that the watchdog ends the process if it is endless. */
static bool busy_may_stop_for_shutdown(const struct script_run *run) {
    return !run->has_written && !(run->x->is_in_exec && command_may_write(run->x->command));
}

/* True if the transaction must be killed again. It goes on with its next command after a kill. If it then runs for
 * another busy-reply-threshold, it is killed without a second SCRIPT KILL. */
static bool busy_is_kill_repeated(struct shard *shard, int64_t now_ns) {
    int64_t killed_ns = busy_of(shard)->killed_ns;
    return killed_ns != 0 &&
           (now_ns - killed_ns) / NS_PER_MS >= config_scripts(shard->engine.config)->busy_reply_threshold;
}

/* The periodic check of the client's command as a whole. Makes the command busy once it has run for the threshold, and
 * from then on serves the shard's clients. Returns true if the command has been killed. A shutdown signal also kills a
 * busy command, so that the shutdown can begin. `may_stop` says whether a kill would stop `x` itself. */
static bool busy_is_command_killed(struct shard *shard, const struct exec *x, bool may_stop, int64_t now_ns) {
    const struct server *server = shard->server;
    int64_t elapsed_ms = busy_elapsed_ms(&busy_of(shard)->seen_ns, now_ns);
    int64_t threshold_ms = config_scripts(shard->engine.config)->busy_reply_threshold;
    if (atomic_load_explicit(&server->is_stopping, memory_order_relaxed))
        return true;
    if (threshold_ms > 0 && elapsed_ms >= BUSY_SLOW_COMMAND_MS)
        script_wait_note_slow(shard, x);
    if (threshold_ms == 0 || elapsed_ms < threshold_ms)
        return false;
    may_stop |= x->is_in_exec && shard->engine.work.may_stop_later;
    enum busy_state state = may_stop ? BUSY_MAY_BE_KILLED : BUSY_HAS_WRITTEN;
    if (atomic_load_explicit(&shard->busy->word, memory_order_relaxed) == 0)
        busy_announce_command(shard, x, state, elapsed_ms);
    else
        busy_set_command_state(shard, state);
    return busy_serve(shard, x, now_ns) || busy_is_kill_repeated(shard, now_ns) ||
           atomic_load_explicit(&server->stop_signal, memory_order_relaxed) != 0;
}

bool script_busy_must_stop(struct shard *shard, struct script_run *run) {
    struct script_busy *busy = busy_of(shard);
    int64_t now_ns = io_fresh_ns(shard->io);
    if (UNLIKELY(atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed)))
        return busy_may_stop_for_shutdown(run);
    bool is_first_check = busy->script_seen_ns == 0;
    int64_t elapsed_ms = busy_elapsed_ms(&busy->script_seen_ns, now_ns);
    (void)busy_elapsed_ms(&busy->seen_ns, now_ns);
    if (is_first_check)
        return false;
    if (!run->has_written && busy_is_kill_repeated(shard, now_ns))
        return true;
    uint64_t word = atomic_load_explicit(&shard->busy->word, memory_order_relaxed);
    int64_t threshold_ms = config_scripts(shard->engine.config)->busy_reply_threshold;
    health_note_script(shard, elapsed_ms);
    if (run->x->undo != NULL && (word != 0 || elapsed_ms >= BUSY_HOLD_LOG_MS))
        undo_write_log_lines(run->x->undo); /* the attempt may never end */
    if (word != 0 && !(word & BUSY_IS_COMMAND))
        return busy_serve(shard, run->x, now_ns);
    if (threshold_ms > 0 && elapsed_ms >= SCRIPT_WAIT_SLOW_MS)
        script_wait_note_slow(shard, run->x);
    if (threshold_ms > 0 && elapsed_ms >= threshold_ms) {
        busy_withdraw(shard);
        busy_announce_script(shard, run, elapsed_ms);
    } else if (run->x->is_in_exec) {
        busy->is_command_killed |= busy_is_command_killed(shard, run->x, !run->has_written, now_ns);
    }
    return false;
}

/* The periodic check of a long command that a script has called. The script, and not the command, becomes busy and can
 * be killed. Returns true if it has been. */
static bool busy_is_call_killed(struct shard *shard, const struct exec *x) {
    struct script_run *run = busy_of(shard)->script;
    run->has_written |= (x->command->flags & CMD_WRITE) != 0;
    run->is_due |= script_busy_must_stop(shard, run); /* so that the script ends right after the call */
    return run->is_due;
}

bool script_busy_check_command(void *ctx, struct exec *x, bool may_stop) {
    struct shard *shard = shard_runner(ctx); /* the coordinator keeps the busy state of all shards */
    struct script_busy *busy = busy_of(shard);
    bool is_killed = false;
    if (UNLIKELY(script_busy_is_due(shard)) && x->host != NULL) {
        struct heap *heap = mem_use_heap(shard->engine.heap);
        is_killed = busy->script != NULL ? busy_is_call_killed(shard, x)
                                         : busy_is_command_killed(shard, x, may_stop, io_fresh_ns(shard->io));
        mem_use_heap(heap);
    }
    if (busy->script != NULL)
        return !is_killed;
    busy->is_command_killed |= is_killed;
    return !busy->is_command_killed;
}

void script_busy_end_command(void *ctx) {
    struct shard *shard = shard_runner(ctx);
    struct script_busy *busy = busy_of(shard);
    if (LIKELY(busy->seen_ns == 0) || busy->is_serving)
        return;
    busy_withdraw(shard);
    script_wait_end(shard);
    busy->seen_ns = busy->killed_ns = busy->next_yield_ns = 0;
    busy->is_command_killed = false;
}

bool script_busy_may_write(struct shard *shard) {
    uint_fast64_t word = atomic_load_explicit(&shard->busy->word, memory_order_relaxed);
    if (word == 0 || (word & BUSY_IS_COMMAND))
        return true;
    uint_fast64_t written = (word & ~(uint_fast64_t)BUSY_STATE_BITS) | BUSY_HAS_WRITTEN;
    return (word & BUSY_STATE_BITS) == BUSY_HAS_WRITTEN ||
           ((word & BUSY_STATE_BITS) == BUSY_MAY_BE_KILLED &&
            atomic_compare_exchange_strong_explicit(&shard->busy->word, &word, written, memory_order_acq_rel,
                                                    memory_order_relaxed));
}

void script_busy_end(struct shard *shard, struct exec *x) {
    busy_of(shard)->script_seen_ns = 0;
    /* The checks of scripts must not displace those of a surrounding EXEC. */
    busy_of(shard)->polled_ticks = 0;
    x->out->needs_review = true; /* so that script_busy_end_command is called */
    health_end_script(shard);
    if (!(atomic_load_explicit(&shard->busy->word, memory_order_relaxed) & BUSY_IS_COMMAND))
        busy_withdraw(shard);
}

bool script_busy_pause(struct shard *shard, struct script_busy_paused *paused_out) {
    struct script_busy *busy = busy_of(shard);
    *paused_out = (struct script_busy_paused){busy->script, busy->seen_ns, busy->script_seen_ns, 0};
    if (UNLIKELY(busy->seen_ns != 0)) {
        if (atomic_load_explicit(&shard->busy->word, memory_order_relaxed) != 0 || busy->killed_ns != 0 ||
            busy->is_command_killed)
            return false;
        paused_out->paused_ns = io_fresh_ns(shard->io);
        health_end_script(shard);
    }
    script_wait_end(shard);
    busy->script = NULL;
    busy->seen_ns = busy->script_seen_ns = 0;
    return true;
}

void script_busy_continue(struct shard *shard, const struct script_busy_paused *paused) {
    struct script_busy *busy = busy_of(shard);
    busy->script = paused->script;
    if (paused->script != NULL)
        script_wait_begin(shard, paused->script->x);
    if (LIKELY(paused->seen_ns == 0))
        return;
    int64_t waited_ns = io_fresh_ns(shard->io) - paused->paused_ns;
    busy->seen_ns = paused->seen_ns + waited_ns;
    busy->script_seen_ns = paused->script_seen_ns != 0 ? paused->script_seen_ns + waited_ns : 0;
}

/* ---- other shards ---- */

/* Kills the work that `word` describes (I2). Returns false if it has written, or if the word has changed. */
static bool busy_kill(struct shard *shard, uint_fast64_t word) {
    if ((word & BUSY_STATE_BITS) != BUSY_MAY_BE_KILLED)
        return (word & BUSY_STATE_BITS) == BUSY_KILLED;
    uint_fast64_t killed = (word & ~(uint_fast64_t)BUSY_STATE_BITS) | BUSY_KILLED;
    return atomic_compare_exchange_strong_explicit(&shard->busy->word, &word, killed, memory_order_acq_rel,
                                                   memory_order_relaxed);
}

void script_busy_kill(struct server *server, bool is_function, struct resp_out *out) {
    uint64_t other_kind = 0;
    uint64_t unkillable = 0;
    bool is_killed = false;
    for (unsigned i = 0; i < server->shard_count; i++) {
        uint_fast64_t word = atomic_load_explicit(&server->shards[i]->busy->word, memory_order_acquire);
        if (word == 0)
            continue;
        if (((word & BUSY_IS_FUNCTION) != 0) != is_function)
            other_kind = word;
        else if (busy_kill(server->shards[i], word))
            is_killed = true;
        else
            unkillable = word;
    }
    if (is_killed)
        resp_ok(out);
    else if (unkillable != 0)
        resp_err(out, unkillable & BUSY_IS_COMMAND ? REPLY_ERR_UNKILLABLE_COMMAND : REPLY_ERR_UNKILLABLE);
    else if (other_kind != 0)
        resp_err(out, busy_word_error(other_kind));
    else
        resp_err(out, REPLY_ERR_NOTBUSY);
}

/* A transaction is not killed. If its script were, the rest of the transaction could reach the AOF before the exit. */
bool script_busy_kill_all(struct server *server) {
    bool has_written = false;
    for (unsigned i = 0; i < server->shard_count; i++) {
        uint_fast64_t word = atomic_load_explicit(&server->shards[i]->busy->word, memory_order_acquire);
        has_written |= word != 0 && ((word & BUSY_MAY_WRITE) || !busy_kill(server->shards[i], word));
    }
    return !has_written;
}

bool script_busy_show(struct server *server, struct resp_out *out) {
    uint64_t word = busy_any_word(server);
    if (word != 0 && !(word & BUSY_IS_FUNCTION)) {
        resp_err(out, busy_word_error(word));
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
        resp_raw(out, buf_bytes(&shown->description));
        resp_bulk_cstr(out, "duration_ms");
        resp_int(out, (io_fresh_ns(server->shards[0]->io) - shown->script_seen_ns) / NS_PER_MS);
    } else {
        resp_null(out);
    }
    pthread_mutex_unlock(&server->scripting->busy_mutex);
    return true;
}

void script_busy_add_shards(struct shard *shard, const struct request *r, struct shard_set *shards) {
    struct shard_set subscribed;
    struct key_list keys;
    switch (r->command->scope) {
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

/* Returns the word of a busy shard that the request needs, or 0. Connection commands check all shards, so they get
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

/* True if the request gets -BUSY although it needs no busy shard. Busy work holds back the replication stream
 * (health.h) and the epoch markers of the AOF (aof_epoch.c), which can close the gate for writes. Those writes are
 * rejected instead of waiting. A primary with replicas then rejects reads too, because it may have been replaced
 * without knowing. */
static bool busy_stops_all_shards(const struct shard *shard, const struct request *r) {
    return gate_check(shard, GATE_FOR_BUSY, effect_log_is_on(shard) ? CMD_WRITE : r->command->flags, NULL) !=
           GATE_RUN;
}

/* True if the command may run while some shard is busy. A sentinel counts -BUSY as no reply. So PING gets it only while
 * a script is busy, as in Redis, and not for a long command. */
static bool busy_allows(const struct server *server, const struct command *command) {
    if (!health_is_probe(command))
        return (command->flags & CMD_ALLOW_BUSY) != 0;
    for (unsigned i = 0; i < server->shard_count; i++) {
        uint64_t word = atomic_load_explicit(&server->shards[i]->busy->word, memory_order_relaxed);
        if (word != 0 && !(word & BUSY_IS_COMMAND))
            return false;
    }
    return true;
}

bool script_busy_admit(struct shard *shard, const struct command *command, struct buf *error) {
    if (busy_allows(shard->server, command))
        return !health_is_probe(command) || health_admit_ping(shard, error);
    busy_put_error(shard->server, error);
    return false;
}

bool script_busy_refuses(struct shard *shard, const struct request *request, struct buf *error) {
    if (busy_allows(shard->server, request->command))
        return false;
    uint64_t word = busy_stops_all_shards(shard, request) ? busy_any_word(shard->server)
                                                          : busy_word_for_request(shard, request);
    if (word != 0)
        busy_put_word_error(word, error);
    return word != 0;
}
