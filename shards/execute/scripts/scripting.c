/* scripting.c: admits and runs a script, and implements redis.call for it.
 *
 * A script must be atomic, but it may compute the names of its keys, so nobody knows in advance which shards it needs.
 * Stopping all shards for every script would be too slow. A script therefore runs as an *attempt* that can be rolled
 * back. At first it does so where its declared keys are:
 *
 *   EVAL "redis.call('SET', KEYS[1], 1); return redis.call('GET', 'other')" 1 a
 *
 *   1. The script runs on shard 0, which owns `a`. Before the SET, the old value goes into an undo log (undo_log.h).
 *   2. `other` belongs to shard 3, so the GET cannot run. The attempt ends, and the SET is undone.
 *   3. The coordinator runs the script again, and borrows each key when the script needs it (txn_borrow.h). The next
 *      calls of this script skip steps 1 and 2.
 *
 * A script needs no undo log if its source proves that it uses only its declared keys (script_keys.h), or if the server
 * has one shard and no flash tier.
 *
 * A command that redis.call may not run gets an ordinary error reply: redis.call raises it, and redis.pcall returns it.
 *
 * The scripts of a shard share one interpreter, and its functions another. A run starts with at least half of
 * script-memory-limit free. To ensure that, an interpreter that keeps more than a quarter after a collection is
 * replaced. Nothing is lost by that, because these interpreters hold no state: **a run that changes what later runs
 * see of Lua is never an attempt.** An attempt that turns out to change a library's variables (functions.h) or the
 * settings of cjson (script_state.h) fails, and runs again with all shards stopped.
 *
 *   I1  A script without an undo log can reach every key that it uses. nested_call.c asserts this.
 *   I2  An attempt publishes nothing until it commits. Its messages, keyspace events and redis.log lines wait in the
 *       undo log. Only the log lines of a long attempt are written early (script_busy.c).
 *   I3  Errors about memory and the disk apply only until the script's first write. After that it must run to its end,
 *       or its writes would stay half done. A script that would pass the ceiling of a memory limit is rolled
 *       back (nested_memory.h).
 *
 * Reads in an attempt hide an expired key, and leave its deletion to a later command or to active expiry. A retry
 * repeats the log lines that were written early. */
#include "shards/execute/scripts/scripting.h"

#include "core/base/keyhash.h"
#include "core/base/min_max.h"
#include "core/config/config_locale.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/scripts.h"
#include "core/config/version.h"
#include "core/exec/databases.h"
#include "core/exec/lent.h"
#include "core/os/fiber.h"
#include "net/fieldsets.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/multi/nested_call.h"
#include "shards/execute/owner/escalations.h"
#include "shards/execute/owner/nested_memory.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/scripts/functions.h"
#include "shards/execute/scripts/script_busy.h"
#include "shards/execute/scripts/script_cache.h"
#include "shards/execute/txn/txn_borrow.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/stats/monitor.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/held_usage.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/script_store/function_store.h"
#include "shards/storage/script_store/script_state.h"
#include "shards/storage/script_store/script_store.h"

enum {
    SCRIPTING_MEMORY_MIN = 1 << 20, /* a lower script-memory-limit counts as this */
    /* By default the limit is maxmemory divided by MEMORY_LUA_DIVISOR, within these bounds. */
    SCRIPTING_DEFAULT_MIN = 128 << 20,
    SCRIPTING_DEFAULT_MAX = 1 << 30,
};

/* Without maxmemory, the default is its upper bound, 1 GiB. */
size_t scripting_memory_limit(const struct config *config) {
    uint64_t bytes = config_scripts(config)->script_memory_limit;
    uint64_t maxmemory = config_memory(config)->maxmemory;
    if (bytes != 0)
        return MAX_OF(bytes, SCRIPTING_MEMORY_MIN);
    if (maxmemory == 0)
        return SCRIPTING_DEFAULT_MAX;
    return CLAMP(maxmemory / MEMORY_LUA_DIVISOR, SCRIPTING_DEFAULT_MIN, SCRIPTING_DEFAULT_MAX);
}

/* The free memory beyond the default limit, which a run may use too. Loading a library may not: it must also load
 * when the server is full. */
static size_t scripting_spare_bytes(const struct shard *shard) {
    const struct config *config = shard->engine.config;
    uint64_t maxmemory = config_memory(config)->maxmemory, limit = scripting_memory_limit(config);
    if (config_scripts(config)->script_memory_limit != 0 || limit == SCRIPTING_DEFAULT_MAX)
        return 0;
    uint64_t taken = eviction_published_bytes(shard->server) + limit;
    return maxmemory > taken ? MIN_OF(maxmemory - taken, SCRIPTING_DEFAULT_MAX - limit) : 0;
}

/* Returns the size of the effects that wait for the end of the running request, for the AOF and the replicas.
 * It includes earlier effects, so only the difference between two calls has a meaning. */
static size_t scripting_effect_bytes(struct shard *shard, const struct exec *x) {
    size_t bytes = effect_log_savepoint(shard) + effect_log_value_bytes(shard);
    if (x->engines != NULL) {
        bytes += (size_t)held_usage_update(shard).effect_bytes;
    } else if (x->lent != NULL) {
        for (unsigned i = 0; i < x->lent->owner_count; i++)
            bytes += x->lent->effects[i].text.len;
    } else {
        bytes += x->engine->effects.len;
    }
    return bytes;
}

/* Call before each write. True if the script's effects exceed script-memory-limit. They are propagated as one unit, so
 * a loop that overwrites one key would otherwise fill the memory. What the client has sent does not count. */
static bool scripting_has_too_many_effects(struct shard *shard, const struct script_run *run) {
    size_t bytes = scripting_effect_bytes(shard, run->x),
           *before = &shard->scripting->run.effect_bytes_before;
    if (!run->has_written || bytes < *before) /* a busy shard flushes the effects of earlier requests */
        *before = bytes;
    size_t limit = scripting_memory_limit(shard->engine.config) + run->spare_bytes;
    for (int i = 0; i < run->x->argc && bytes - *before > limit; i++)
        limit += 2 * run->x->argv[i].len; /* once for the AOF and once for the replicas */
    return bytes - *before > limit;
}

/* True if the limit of the script's present database refuses writes. After a SELECT, that may be another limit than the
 * one that was checked when the script began. */
static bool scripting_is_full(struct shard *shard, const struct script_run *run) {
    if (LIKELY(memory_limits_of(shard, run->db) == memory_limits_of(shard, run->x->db)))
        return shard->scripting->run.is_full;
    return !exec_is_replay(run->x) && memory_limits_room_bytes(shard, run->db, 0, 0) == 0;
}

/* Returns true, with the error in `error`, if the script may not call this command now (I3). */
static bool scripting_refuses(struct shard *shard, const struct script_run *run,
                              const struct command *command, struct buf *error) {
    if ((command->flags & CMD_WRITE) && effect_is_wanted(&shard->engine) && !exec_is_replay(run->x) &&
        UNLIKELY(scripting_has_too_many_effects(shard, run))) {
        const char *cause = "ERR the script has written too much; write less, or raise script-memory-limit";
        if (shard->run->nested_memory->mode == NESTED_MEMORY_CHECKED)
            nested_memory_stop(shard, cause);
        buf_put_bytes(error, bytes_cstr(cause));
        return true;
    }
    if (run->has_written)
        return false;
    if (gate_refuses(shard, GATE_FOR_SCRIPT_CALL, command->flags, error))
        return true;
    if (script_busy_is_noticed(&shard->scripting->busy) && (command->flags & CMD_WRITE) &&
        !script_busy_may_write(shard)) {
        BUF_PUT_LIT(error, "ERR Script killed by user with SCRIPT KILL...");
        return true;
    }
    if (!(command->flags & CMD_DENYOOM) || (run->flags & SCRIPT_ALLOW_OOM) || !scripting_is_full(shard, run))
        return false;
    buf_put_bytes(error, reply_err_text(databases_oom_error(&shard->engine, run->db)));
    return true;
}

static bool scripting_serves_slot(const struct script_run *run, const struct acl_request *call,
                                  struct buf *error) {
    const struct shard *shard = run->x->host;
    if (LIKELY(!shard->slots) || run->x->is_from_primary)
        return true;
    struct request r = {.command = call->command, .argc = call->argc, .argv = call->argv};
    return slot_check_script_call(run->x, &shard->scripting->run.slots, &r, error);
}

/* Records the slots of a write that redis.set_repl keeps from the AOF or the replicas. */
static void note_unpropagated_write(struct server *server, const struct nested_call *call) {
    struct command_keys keys;
    command_keys_init(&keys);
    bool has_keys = command_keys_find(call->command, call->argc, call->argv, &keys) && keys.count != 0;
    for (int i = 0; has_keys && i < keys.count; i++)
        server_note_unpropagated_write(server, keyhash_slot(call->argv[keys.index[i]]));
    for (unsigned slot = 0; !has_keys && slot < KEYHASH_SLOT_COUNT; slot++) /* such as SWAPDB */
        server_note_unpropagated_write(server, slot);
    command_keys_deinit(&keys);
}

size_t scripting_reply_limit(const struct resp_client *client) {
    const struct shard *shard = CONTAINER_OF(client, const struct shard, script_client);
    return scripting_memory_limit(shard->engine.config) + scripting_spare_bytes(shard);
}

/* Replaces a reply that has exceeded scripting_reply_limit, and so has been dropped, by an error. */
ATTR_COLD static void scripting_replace_gap(struct shard *shard, const struct nested_call *call,
                                            struct buf *reply) {
    struct bytes error =
        BYTES_LIT("ERR the reply is too large for a script; ask for less, or raise script-memory-limit");
    struct resp_out out;
    buf_deinit(reply);
    resp_out_init(&out, reply, call->proto);
    resp_error(&out, error);
    stats_record_rejected(shard, call->command, error);
}

/* script_host.call: runs one command for redis.call or redis.pcall, and appends its reply. Returns false if the attempt
 * has failed. */
static bool scripting_call(void *ctx, struct script_run *run, const struct command *command, int argc,
                           const struct bytes *argv, struct buf *reply) {
    struct shard *shard = ctx;
    if ((command->flags & (CMD_WRITE | CMD_DENYOOM)) ||
        UNLIKELY(shard->run->request->user != 0 || shard->engine.is_replica || shard->slots ||
                 !gate_is_open(shard))) {
        struct acl_request acl_request = {ACL_CONTEXT_SCRIPT, command, argc, argv, run->db};
        struct buf error;
        buf_init(&error);
        if (UNLIKELY(!acl_enforce_check_nested(shard, shard->run->request, &acl_request, &error) ||
                     gate_refuses_for_readers(shard, command, argc, argv, &error) ||
                     scripting_refuses(shard, run, command, &error) ||
                     !scripting_serves_slot(run, &acl_request, &error))) {
            struct resp_out out;
            resp_out_init(&out, reply, run->proto);
            resp_error(&out, buf_bytes(&error));
            stats_record_rejected(shard, command, buf_bytes(&error));
            buf_deinit(&error);
            return shard->run->nested_memory->cause == NULL &&
                   (run->x->undo == NULL || !undo_has_failed(run->x->undo));
        }
    }
    if (UNLIKELY(atomic_load_explicit(&shard->server->stats->monitor_count, memory_order_relaxed)))
        monitor_feed_script_call(shard, run->db, command, argc, argv);
    struct nested_call call = {command, argc, argv, &run->db, run->proto};
    struct nested_memory *memory = shard->run->nested_memory;
    if ((command->flags & CMD_WRITE) && memory->mode == NESTED_MEMORY_UNCHECKED &&
        memory_limits_is_any_set(shard) &&
        (run->x->undo != NULL || !(run->has_written || run->x->is_in_exec)))
        nested_memory_note_write(run->x, argc, argv);
    if (UNLIKELY(run->repl != EFFECT_SINK_ALL) && effect_is_wanted(&shard->engine) &&
        (command->flags & CMD_WRITE))
        note_unpropagated_write(shard->server, &call);
    run->x->omitted_sinks = run->repl ^ EFFECT_SINK_ALL;
    bool has_run = nested_run(run->x, &call, reply);
    run->x->omitted_sinks = 0;
    memory->handled_bytes += reply->len;
    if (UNLIKELY(run->repl == EFFECT_SINK_AOF) && has_run && (command->flags & CMD_WRITE))
        server_note_aof_only_write(shard->server);
    if (UNLIKELY(reply->refs != NULL))
        scripting_replace_gap(shard, &call, reply);
    if (UNLIKELY(script_busy_is_due(shard))) {
        run->is_due = true;
        /* A long script's keyspace events must not pile up in the inbox of a sleeping shard. */
        outbox_wake(shard);
    }
    run->has_written |= has_run && (command->flags & CMD_WRITE);
    return has_run;
}

static bool scripting_may_call(void *ctx, struct script_run *run, const struct command *command, int argc,
                               const struct bytes *argv) {
    const struct shard *shard = ctx;
    struct acl_request acl_request = {ACL_CONTEXT_SCRIPT, command, argc, argv, run->db};
    return acl_enforce_is_allowed(shard, shard->run->request->user, &acl_request);
}

static int scripting_collate(void *ctx, const char *a, const char *b) {
    return config_locale_compare(((const struct shard *)ctx)->engine.config, a, b);
}

static void scripting_log(void *ctx, int level, struct bytes text) {
    const struct shard *shard = ctx;
    enum loglevel loglevel = (enum loglevel)(LOGLEVEL_DEBUG + level);
    if (undo_is_attempt(shard->run->undo))
        undo_hold_log_line(shard->run->undo, loglevel, text);
    else
        logger_log(&shard->server->logger, loglevel, "%.*s", (int)text.len, text.ptr);
}

static bool scripting_must_stop(void *ctx, struct script_run *run) {
    const struct undo *undo = run->x->undo;
    if (undo == NULL || undo->borrower == NULL || txn_borrow_check(undo->borrower))
        return script_busy_must_stop(ctx, run);
    run->stop = SCRIPT_NEEDS_RETRY;
    return true;
}

static bool scripting_is_due(void *ctx) {
    return script_busy_is_due(ctx);
}

static void scripting_refused(void *ctx, const struct command *command, struct bytes error) {
    stats_record_rejected(ctx, command, error);
}

/* A retry starts from the same state as its attempt. */
static uint64_t scripting_take_random(void *ctx) {
    struct shard *shard = ctx;
    uint64_t random = script_state_take_random(shard->server->script_state, &shard->engine.rng);
    if (shard->run->undo != NULL)
        shard->run->undo->random.script = random;
    return random;
}

static struct script_host scripting_host(struct shard *shard) {
    return (struct script_host){
        .ctx = shard,
        .random = &shard->script_random,
        .take_random = scripting_take_random,
        .call = scripting_call,
        .may_call = scripting_may_call,
        .collate = scripting_collate,
        .log = scripting_log,
        .must_stop = scripting_must_stop,
        .is_due = scripting_is_due,
        .refused = scripting_refused,
    };
}

struct script_vm *scripting_new_vm(struct shard *shard) {
    struct script_host host = scripting_host(shard);
    return script_vm_new(&host, COMPATIBLE_REDIS_VERSION, scripting_memory_limit(shard->engine.config));
}

void scripting_move_vm(struct shard *shard, struct script_vm *vm) {
    struct script_host host = scripting_host(shard);
    script_vm_move(vm, &host, scripting_memory_limit(shard->engine.config));
}

struct scripting *scripting_of(struct shard *shard) {
    struct scripting *scripting = shard->scripting;
    if (LIKELY(scripting->vm != NULL &&
               script_vm_set_limit(scripting->vm, scripting_memory_limit(shard->engine.config))))
        return scripting;
    scripting_deinit(shard); /* the scripts are compiled again when they are used */
    scripting->vm = scripting_new_vm(shard);
    script_cache_init(&scripting->cache, shard->server->scripts, scripting->vm, &shard->engine);
    return scripting;
}

void scripting_deinit(struct shard *shard) {
    if (!shard->scripting->vm)
        return;
    script_cache_deinit(&shard->scripting->cache);
    script_vm_free(shard->scripting->vm);
}

void scripting_tick(struct shard *shard) {
    struct scripting *scripting = shard->scripting;
    if (scripting->vm != NULL)
        script_cache_tick(&scripting->cache, shard->host.now_ms);
    script_vm_trim(scripting->vm);
    unsigned flushes = atomic_load_explicit(&shard->server->scripts->flushes, memory_order_acquire);
    if (LIKELY(flushes == scripting->flushes))
        return;
    scripting->flushes = flushes;
    scripting_deinit(shard);
    scripting->vm = NULL;
}

int64_t scripting_due_ms(const struct shard *shard) {
    const struct scripting *scripting = shard->scripting;
    return due_now_if(
        scripting->flushes != atomic_load_explicit(&shard->server->scripts->flushes, memory_order_relaxed) ||
        (scripting->vm != NULL &&
         (script_cache_needs_sweep(&scripting->cache) || script_cache_is_over_budget(&scripting->cache))));
}

/* Applies the script's flags in cluster mode. Returns false after replying with an error. */
static bool scripting_admit_in_cluster(struct shard *shard, const struct script_run *run) {
    const struct request *r = shard->run->request;
    shard->scripting->run.slots = (struct slot_check_script){
        .slot = r->slot_check ? (int)request_slot(r) : -1,
        .allows_cross_slot = !(run->flags & SCRIPT_HAS_FLAGS) || (run->flags & SCRIPT_ALLOW_CROSS_SLOT),
    };
    bool is_write = (run->flags & (SCRIPT_HAS_FLAGS | SCRIPT_NO_WRITES)) == SCRIPT_HAS_FLAGS;
    const struct shard *owner = shard->server->shards[shard_of_slot(shard->server, request_slot(r))];
    struct buf error;
    buf_init(&error);
    if (run->flags & SCRIPT_NO_CLUSTER)
        BUF_PUT_LIT(&error, "ERR Can not run script on cluster, 'no-cluster' flag is set.");
    else if (!is_write || slot_check_is_served(owner, r, CMD_WRITE, &error))
        return true;
    resp_error(run->x->out, buf_bytes(&error));
    buf_deinit(&error);
    return false;
}

/* Asks the gate (shards/request/gate) whether the script as a whole may run, by the flags that it declares. Returns
 * false after replying with an error. */
static bool scripting_pass_gate(struct shard *shard, const struct script_run *run) {
    uint32_t flags = run->flags & SCRIPT_ALLOW_STALE ? CMD_STALE : 0;
    if ((run->flags & (SCRIPT_HAS_FLAGS | SCRIPT_NO_WRITES)) == SCRIPT_HAS_FLAGS)
        flags |= run->is_read_only ? CMD_MAY_WRITE : CMD_WRITE; /* under EVAL_RO it never gets to write */
    struct buf error = {0};
    if (LIKELY(!gate_refuses(shard, GATE_FOR_SCRIPT, flags, &error)))
        return true;
    resp_error(run->x->out, buf_bytes(&error));
    buf_deinit(&error);
    return false;
}

/* True if the script's EXEC began while the script's limit was not full. */
static bool scripting_is_admitted_with_exec(struct shard *shard, const struct exec *x) {
    const struct nested_memory *memory = x->is_in_exec ? shard->run->nested_memory : NULL;
    return memory != NULL && memory->was_admitted &&
           memory_limits_of(shard, x->db) == memory_limits_of(shard, memory->x->db);
}

/* Makes the checks that Redis makes before a script runs, which depend on the script's flags. Returns false after
 * replying with an error. */
static bool scripting_admit(struct shard *shard, struct script_run *run) {
    struct resp_out *out = run->x->out;
    shard->scripting->run.is_full =
        !memory_limits_may_add(shard, run->x->db) && !scripting_is_admitted_with_exec(shard, run->x);
    if (!scripting_pass_gate(shard, run))
        return false;
    if (!(run->flags & SCRIPT_HAS_FLAGS))
        return true;
    if (run->flags & SCRIPT_NO_WRITES) {
        run->is_read_only = true;
        return true;
    }
    if (run->is_read_only) {
        resp_error(out, BYTES_LIT("ERR Can not execute a script with write flag using *_ro command."));
        return false;
    }
    shard->scripting->run.is_full &=
        !run->x->is_nested; /* as in Redis, admission has decided for all of EXEC */
    if (shard->scripting->run.is_full && !(run->flags & SCRIPT_ALLOW_OOM)) {
        resp_err(out, databases_oom_error(&shard->engine, run->x->db));
        return false;
    }
    return true;
}

bool scripting_read_keys(struct exec *x, struct scripting_call *call_out, struct bytes not_a_number) {
    enum { KEYS_AT = 3 };
    int64_t count;
    if (!num_parse_int(x->argv[KEYS_AT - 1], &count)) {
        resp_error(x->out, not_a_number);
        return false;
    }
    if (count > x->argc - KEYS_AT) {
        resp_error(x->out, BYTES_LIT("ERR Number of keys can't be greater than number of args"));
        return false;
    }
    if (count < 0) {
        resp_error(x->out, BYTES_LIT("ERR Number of keys can't be negative"));
        return false;
    }
    call_out->key_count = (int)count;
    call_out->keys = x->argv + KEYS_AT;
    call_out->arg_count = x->argc - KEYS_AT - (int)count;
    call_out->args = call_out->keys + count;
    return true;
}

/* Returns the nonzero number under which escalations.h remembers the retries of a script. `name` is the SHA-1 of a
 * script, or the name of a function as the call spells it. */
static uint64_t scripting_subject(const struct shard *shard, struct bytes name) {
    return keyhash_hash(name, shard->engine.hash_seed) | 1;
}

/* Logs a script whose error, at `reply_at` in its output, names script-memory-limit. Redis has no such error, and
 * applications may ignore it. */
ATTR_COLD static void scripting_report_limit(struct shard *shard, const struct script_run *run,
                                             size_t reply_at) {
    const struct buf *reply = run->x->out->buf;
    struct bytes remedy = BYTES_LIT("raise script-memory-limit");
    if (reply->len > reply_at &&
        memmem(reply->ptr + reply_at, reply->len - reply_at, remedy.ptr, remedy.len) != NULL &&
        escalations_may_log(shard))
        logger_log(
            &shard->server->logger, LOGLEVEL_WARNING,
            "%s %.*s has failed for lack of memory, and its earlier writes stay. Raise script-memory-limit.",
            run->is_function ? "Function" : "Script", (int)run->name.len, run->name.ptr);
}

/* True if the script is known to use only its declared keys. `text` is NULL for a function, which never is. */
static bool has_proof(const struct shard *shard, const struct script_text *text) {
    return text != NULL && (text->proof == SCRIPT_PROOF_FULL ||
                            (text->proof == SCRIPT_PROOF_WITHOUT_LINKS && !linked_keys_may_exist(shard)));
}

bool scripting_is_attempt(const struct exec *x, const struct script_text *text) {
    return x->undo != NULL || (!x->is_nested && txn_retry_is_possible(x->host) && !has_proof(x->host, text));
}

/* Runs the script with the server's settings of cjson, and keeps its changes to them. */
static void scripting_run_in_vm(struct shard *shard, struct script_run *run,
                                const struct scripting_call *call) {
    const struct server *server = shard->server;
    struct script_settings *settings =
        run->is_function ? &server->script_state->of_functions : &server->script_state->of_scripts;
    unsigned flushes =
        atomic_load(run->is_function ? &server->functions->flushes : &server->scripts->flushes);
    if (settings->flushes == flushes) {
        run->settings = buf_bytes(&settings->cjson);
        run->settings_version = settings->version;
    }
    run->keeps_settings = call->text != NULL && call->text->proof != SCRIPT_PROOF_NONE;
    run->is_attempt = run->x->undo != NULL;
    run->stop = SCRIPT_NEEDS_RETRY;
    if (LIKELY(call->vm != NULL))
        script_vm_run(call->vm, run, call->function, call->key_count, call->keys, call->arg_count,
                      call->args);
    /* The variables of a library that has its own VM are not compared. */
    shard->run->nested_memory->has_lasting_change |= run->is_function && run->variables == 0;
    if (LIKELY(call->vm != NULL && !run->has_changed_variables && run->new_settings.len == 0))
        return;
    shard->run->nested_memory->has_lasting_change = true;
    if (run->is_attempt) {
        /* The retry stops all shards. If the run was cut short, it might still have restored the settings. */
        if (run->stop != SCRIPT_KILLED && !undo_has_failed(run->x->undo))
            undo_fail(run->x->undo, UNDO_NEEDS_ROOM);
        buf_deinit(&run->new_settings);
    } else if (run->new_settings.len != 0) {
        must(shard_stops_all(shard) || server->shard_count == 1);
        buf_deinit(&settings->cjson);
        *settings = (struct script_settings){run->new_settings, settings->version + 1, flushes};
    }
}

void scripting_run(struct shard *shard, struct script_run *run, const struct scripting_call *call) {
    if ((shard->slots && !scripting_admit_in_cluster(shard, run)) || !scripting_admit(shard, run))
        return;
    struct exec *x = run->x;
    if (!x->is_nested)
        shard_update_clock(shard);
    struct undo undo;
    bool has_undo = x->undo == NULL && scripting_is_attempt(x, call->text);
    if (has_undo)
        undo_begin(&undo, x, scripting_subject(shard, run->is_function ? x->argv[1] : run->name));
    if (!x->is_in_exec)
        x->engine->work.query_ns = 0;
    script_wait_begin(shard, x);
    struct nested_memory memory;
    bool adds_little =
        call->text != NULL && !shard->scripting->run.is_full && nested_memory_may_copy(x, call->text->copies);
    nested_memory_begin(&memory, x, adds_little ? NESTED_MEMORY_UNCHECKED : NESTED_MEMORY_CHECKED);
    run->spare_bytes = scripting_spare_bytes(shard);
    size_t reply_at = x->out->buf->len;
    shard->scripting->busy.script = run;
    shard->scripting->run.call = call;
    run->may_suspend = shard->run->keys == RUN_KEYS_BORROWED;
    shard->engine.script_fieldsets.bytes_max = scripting_memory_limit(shard->engine.config);
    scripting_run_in_vm(shard, run, call);
    (void)fieldsets_drop_all(fieldsets_of_script(&shard->engine));
    shard->scripting->busy.script = NULL;
    shard->scripting->run.call = NULL;
    if (UNLIKELY(x->out->errors != 0))
        scripting_report_limit(shard, run, reply_at);
    nested_memory_end(&memory, x);
    script_wait_end(shard);
    bool was_quick = !script_busy_is_noticed(&shard->scripting->busy);
    if (UNLIKELY(!was_quick))
        script_busy_end(shard, x);
    if (call->text)
        script_text_note_run(call->text, was_quick);
    if (UNLIKELY(run->stop == SCRIPT_KILLED) && x->undo != NULL)
        x->undo->is_killed = true;
    if (x->undo == NULL)
        script_state_return_random(shard->server->script_state, &shard->script_random);
    if (has_undo)
        txn_retry_end_attempt(&undo, call->key_count ? call->keys[0] : BYTES_NONE);
    else if (x->undo != NULL) /* the undo log is that of the surrounding EXEC or borrower */
        x->needs_retry = run->stop == SCRIPT_NEEDS_RETRY;
    else
        monitor_flush(shard);
}

/* Like scripting_suspend, from inside a script. */
static bool scripting_suspend_script(struct shard *shard, struct fiber *fiber, const struct script_run *run) {
    struct scripting *scripting = shard->scripting;
    struct scripting_run own = scripting->run;
    struct script_thread *thread = script_vm_suspend(own.call->vm);
    if (thread == NULL)
        return false;
    size_t effect_bytes = scripting_effect_bytes(shard, run->x);
    struct engine_fieldsets fieldsets = shard->engine.script_fieldsets;
    shard->engine.script_fieldsets = (struct engine_fieldsets){0};
    scripting->run.call = NULL;
    fiber_suspend(fiber);
    shard->engine.script_fieldsets = fieldsets;
    own.effect_bytes_before +=
        scripting_effect_bytes(shard, run->x) - effect_bytes; /* those of other commands */
    scripting->run = own;
    script_vm_resume(own.call->vm, thread);
    return true;
}

bool scripting_suspend(struct shard *shard, struct fiber *fiber) {
    struct script_busy_paused paused;
    if (!script_busy_pause(shard, &paused))
        return false;
    bool may_go_on = true;
    if (paused.script != NULL)
        may_go_on = scripting_suspend_script(shard, fiber, paused.script);
    else
        fiber_suspend(fiber);
    script_busy_continue(shard, &paused);
    return may_go_on;
}

size_t scripting_run_bytes(const struct shard *shard) {
    const struct scripting_call *call = shard->scripting->run.call;
    return call != NULL ? script_vm_run_bytes(call->vm) : 0;
}

/* ---- routing ---- */

/* The script that the arguments name, if it is known. */
static const struct script_text *scripting_find(struct shard *shard, const struct command *command,
                                                const struct bytes *argv) {
    struct script_cache *cache = &scripting_of(shard)->cache;
    struct script_entry *entry = command_has(command, TRAIT_SCRIPT_SHA)
                                     ? script_cache_find(cache, argv[1])
                                     : script_cache_prepare(cache, argv[1]);
    return entry ? entry->text : NULL;
}

/* True if the script's random numbers may be expected to follow those of the script before it. */
static bool scripting_follows_seed(const struct shard *shard, const struct script_text *text) {
    return text->may_seed || (text->may_draw && atomic_load(&shard->server->script_state->random.is_seeded));
}

struct scripting_plan scripting_plan(struct shard *shard, const struct command *command, int argc,
                                     const struct bytes *argv) {
    struct scripting_plan plan = {0};
    int64_t keys;
    for (int i = 2; UNLIKELY(command->attempt == ATTEMPT_FINDS_SCRIPTS) && i < argc; i++)
        plan.is_missing |= script_cache_find(&scripting_of(shard)->cache, argv[i]) == NULL;
    if (command->group != GROUP_SCRIPTING || command->scope != SCOPE_LEND || !txn_retry_is_possible(shard) ||
        argc < 3 || !num_parse_int(argv[2], &keys) || keys < 0 || keys > argc - 3)
        return plan; /* with an invalid numkeys it fails without running */
    plan.first_key = keys != 0 ? argv[3] : BYTES_NONE;
    bool is_function = command_has(command, TRAIT_CALLS_FUNCTION);
    const struct script_text *text = is_function ? NULL : scripting_find(shard, command, argv);
    plan.is_missing = text == NULL && command_has(command, TRAIT_SCRIPT_SHA);
    plan.has_undo_log = is_function || (text != NULL && text->proof == SCRIPT_PROOF_NONE);
    plan.needs_all_shards = is_function && functions_has_state(shard, argv[1]);
    plan.may_be_long = text != NULL && !script_text_is_quick(text);
    if (text == NULL) /* an unknown script fails, unless it is loaded before it runs */
        plan.retry_subject = scripting_subject(shard, argv[1]);
    else if ((text->proof == SCRIPT_PROOF_WITHOUT_LINKS && !linked_keys_rely(shard)) ||
             !has_proof(shard, text) || scripting_follows_seed(shard, text))
        plan.retry_subject = scripting_subject(shard, bytes_of(text->sha, SHA1_HEX_BYTES));
    return plan;
}

bool scripting_is_declared(struct shard *shard, const struct command *command, const struct bytes *argv) {
    if (command->group != GROUP_SCRIPTING || command->scope != SCOPE_LEND)
        return true;
    if (command_has(command, TRAIT_CALLS_FUNCTION))
        return false;
    return has_proof(shard, scripting_find(shard, command, argv));
}

/* Returns the flags (enum script_flag) of the script or function that the command runs. Returns 0 if it is unknown, or
 * if the command runs none. */
static uint32_t scripting_flags(struct shard *shard, const struct command *command,
                                const struct bytes *argv) {
    if (command_has(command, TRAIT_CALLS_FUNCTION))
        return functions_flags(shard, argv[1]);
    if (!command_has(command, TRAIT_SCRIPT_SOURCE | TRAIT_SCRIPT_SHA))
        return 0;
    const struct script_text *text = scripting_find(shard, command, argv);
    return text ? text->flags : 0;
}

bool scripting_may_write(struct shard *shard, const struct command *command, const struct bytes *argv) {
    return (command->flags & (CMD_WRITE | CMD_MAY_WRITE | CMD_MAY_REPLICATE)) &&
           !(scripting_flags(shard, command, argv) & SCRIPT_NO_WRITES);
}

uint32_t scripting_command_flags(struct shard *shard, const struct command *command,
                                 const struct bytes *argv) {
    uint32_t script = scripting_flags(shard, command, argv);
    if (!(script & SCRIPT_HAS_FLAGS))
        return command->flags;
    uint32_t flags = script & SCRIPT_ALLOW_STALE ? command->flags : command->flags & ~(uint32_t)CMD_STALE;
    if (!(script & SCRIPT_NO_WRITES))
        flags |= script & SCRIPT_ALLOW_OOM ? CMD_WRITE : CMD_WRITE | CMD_DENYOOM;
    return flags;
}

bool scripting_may_publish(struct shard *shard, const struct command *command, int argc,
                           const struct bytes *argv) {
    if (argc < 2 || !command_has(command, TRAIT_SCRIPT_SOURCE | TRAIT_SCRIPT_SHA | TRAIT_CALLS_FUNCTION))
        return false;
    if (command_has(command, TRAIT_CALLS_FUNCTION))
        return functions_may_publish(shard, argv[1]);
    struct script_cache *cache = &scripting_of(shard)->cache;
    bool is_source = command_has(command, TRAIT_SCRIPT_SOURCE);
    const struct script_entry *entry =
        is_source ? script_cache_peek(cache, argv[1]) : script_cache_find(cache, argv[1]);
    return entry != NULL ? entry->text->may_publish : is_source && script_store_may_publish(argv[1]);
}

bool scripting_must_wait(struct shard *shard, const struct command *command, int argc,
                         const struct bytes *argv) {
    return command_has(command, TRAIT_SCRIPT_SHA) && argc > 1 && !scripting_find(shard, command, argv);
}
