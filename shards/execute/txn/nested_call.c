/* nested_call.c: checks what a nested command can access, and runs it.
 *
 * What is accessible depends on where the outer command runs:
 *
 *   - On a key owner: the outer command's keys, and any other unlocked key of that shard.
 *   - In a cross-shard transaction: the lent keys.
 *   - In a global transaction: the keys of the shards that it has stopped.
 *   - With all shards stopped, or a single shard: everything.
 *
 * Whole-keyspace commands run once per shard, synchronously, and their replies are merged like a fan-out's
 * (fanout.h). SCAN walks over the engines itself. */
#include "shards/execute/txn/nested_call.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/lent.h"
#include "shards/execute/command/call.h"
#include "shards/execute/txn/himport.h"
#include "shards/execute/txn/nested_memory.h"
#include "shards/execute/txn/txn_retry.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/fanout_merge.h"
#include "shards/request/inflight/key_list.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/port_request.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/request/slots/slot_check.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/held_usage.h"

/* True if a request that runs on this shard's own keys may use what the lock guards. One that has waited for single
 * keys precedes, in the logs, the later changes of all other keys. */
static bool nested_can_pass_lock(const struct shard *shard, uint64_t hash) {
    if (shard->holder == NULL)
        return !key_locks_is_locked(&shard->locks, hash);
    return shard->holder->is_shard_lock || key_locks_is_held_by(&shard->locks, hash, shard->holder);
}

static bool nested_can_access_key(const struct shard *shard, const struct exec *outer,
                                  const struct key_ref *key) {
    if (outer->lent != NULL)
        return lent_set_find(outer->lent, key->db, key->name) != NULL;
    if (outer->engines != NULL)
        return outer->engines[key->owner] != NULL;
    return key->owner == shard->index &&
           (LIKELY(key_locks_is_empty(&shard->locks)) ||
            nested_can_pass_lock(shard, keyhash_hash(key->name, shard->engine.hash_seed)));
}

/* How a call can run. */
enum access {
    ACCESS_HERE,      /* the call can run here */
    ACCESS_SOME_KEYS, /* only some of its keys are accessible */
    ACCESS_NO_KEYS,   /* none of its keys is accessible */
    ACCESS_NEEDS_ALL, /* the call must stop all shards */
};

/* Finds how a call with keys can run. If the result is ACCESS_HERE, the keys of a write have been saved in the undo
 * log. */
static enum access nested_access_keys(const struct shard *shard, const struct exec *outer,
                                      const struct nested_call *call) {
    struct undo *undo = outer->undo;
    if (undo == NULL && outer->lent != NULL)
        return ACCESS_HERE; /* the request has declared all its keys, which opening each one asserts */
    if (undo == NULL && outer->part != NULL)
        return ACCESS_HERE; /* a one-phase EXEC has given the command to the owner of its keys */
    if (undo != NULL && linked_keys_find(shard, call->command, call->argc, call->argv) == LINKED_NEW)
        return ACCESS_NEEDS_ALL; /* linking keys also needs the clients held back */
    struct key_list keys;
    key_list_init(&keys);
    key_list_add_command(&keys, shard->server, call->command, call->argc, call->argv, *call->db);
    unsigned accessible = 0;
    for (unsigned i = 0; i < keys.count; i++) {
        accessible += nested_can_access_key(shard, outer, &keys.items[i]);
        if (undo != NULL)
            shard_set_add(&undo->shards, keys.items[i].owner);
    }
    enum access access = accessible == keys.count ? ACCESS_HERE
                         : accessible != 0        ? ACCESS_SOME_KEYS
                                                  : ACCESS_NO_KEYS;
    /* command_may_write also covers PFCOUNT. A script is left out, because its own calls save its keys. */
    if (access == ACCESS_HERE && undo != NULL && command_may_write(call->command) &&
        call->command->group != GROUP_SCRIPTING)
        access = undo->has_diverged            ? ACCESS_NO_KEYS
                 : undo_save_keys(undo, &keys) ? ACCESS_HERE
                                               : ACCESS_NEEDS_ALL;
    key_list_deinit(&keys);
    return access;
}

static bool nested_can_access_all(const struct shard *shard, const struct exec *outer) {
    return shard_stops_all(shard) || (shard->server->shard_count == 1 && outer->lent == NULL);
}

static enum exec_reach nested_reach(struct shard *shard, struct exec *x, struct key_ref ref, bool is_write) {
    if (nested_can_access_all(shard, x))
        return EXEC_REACH_HERE;
    bool is_here = nested_can_access_key(shard, x, &ref);
    if (x->undo != NULL) {
        if (x->undo->has_diverged)
            return EXEC_REACH_NEVER; /* the reply is a guess */
        is_here = is_here && (!is_write || undo_save_keys(x->undo, &(struct key_list){&ref, 1, 1}));
        return is_here ? EXEC_REACH_HERE : EXEC_REACH_RETRY;
    }
    /* A request that has waited for single keys has an earlier AOF position than later changes to this key, so it must
     * not use the key. */
    if (is_here &&
        (x->lent != NULL || x->engines != NULL || shard->holder == NULL || shard->holder->is_shard_lock))
        return EXEC_REACH_HERE;
    if (!x->may_retry)
        return EXEC_REACH_NEVER;
    txn_retry_add_shard(shard, ref.owner);
    return EXEC_REACH_RETRY;
}

enum exec_reach nested_reach_key(void *ctx, struct exec *x, struct bytes key, bool is_write) {
    struct shard *shard = ctx;
    if (x->host == NULL) /* loading, with all keys in one engine */
        return EXEC_REACH_HERE;
    struct key_ref ref = {.name = key, .db = x->db, .owner = shard_of_key(shard->server, key)};
    enum exec_reach reach = nested_reach(shard, x, ref, is_write);
    /* A command would conclude from a key that has been migrated that the keys are no longer linked. */
    bool is_split = reach == EXEC_REACH_HERE && !x->is_from_primary &&
                    slot_check_may_be_elsewhere(shard->server->shards[ref.owner], key);
    return is_split ? EXEC_REACH_NEVER : reach;
}

/* True if the command may use other shards than the owners of its keys. */
static bool nested_needs_all(const struct command *command, int argc, const struct bytes *argv) {
    switch ((enum command_scope)command->scope) {
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND: return request_needs_all_shards(command, argc, argv);
    case SCOPE_CONN: return command_queries_all_shards(command);
    case SCOPE_SUBSCRIBERS: return false;
    case SCOPE_ALL:
    case SCOPE_NODE:
    case SCOPE_MULTI: break;
    }
    return true;
}

static enum access nested_access(const struct shard *shard, const struct exec *outer,
                                 const struct nested_call *call) {
    if (nested_can_access_all(shard, outer))
        return ACCESS_HERE;
    if (outer->undo != NULL && !undo_may_hold_messages(outer->undo))
        return ACCESS_NEEDS_ALL;
    if (nested_needs_all(call->command, call->argc, call->argv))
        return ACCESS_NEEDS_ALL;
    if (call->command->scope == SCOPE_SUBSCRIBERS && outer->undo != NULL && outer->lent == NULL &&
        outer->engines == NULL && !nested_can_pass_lock(shard, KEY_LOCKS_SUBSCRIBERS)) {
        shard_set_add(&outer->undo->shards, shard->index);
        return ACCESS_NO_KEYS;
    }
    bool has_keys = call->command->scope != SCOPE_CONN && call->command->scope != SCOPE_SUBSCRIBERS;
    return has_keys ? nested_access_keys(shard, outer, call) : ACCESS_HERE;
}

/* Produces a guessed reply (nested_call.h): runs the call on lent keys that do not exist, and discards them. The
 * rollback discards the rest. */
static void nested_guess(struct shard *shard, struct call call) {
    const struct request *r = call.request;
    struct key_list keys;
    key_list_init(&keys);
    key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
    struct lent_set set;
    struct lent_size size = {keys.count, 1};
    void *memory = mem_zalloc(lent_set_bytes(size));
    lent_set_init(&set, size, memory, shard->engine.hash_seed);
    for (unsigned i = 0; i < keys.count; i++)
        (void)lent_set_add(&set, keys.items[i].db, keys.items[i].name, 0);
    struct exec outer = *call.outer;
    outer.engines = NULL;
    outer.lent = &set;
    outer.undo->has_diverged = true;
    call.outer = &outer;
    (void)call_run(shard, &call);
    for (unsigned i = 0; i < set.key_count; i++)
        entry_free(set.keys[i].entry);
    buf_deinit(&set.effects->text);
    mem_free(memory);
    key_list_deinit(&keys);
}

/* Records that the attempt has failed because this call cannot run here, and decides whether a script may go on. */
ATTR_NOINLINE static enum nested_result nested_fail(struct shard *shard, struct call call, enum access access,
                                                    bool may_guess) {
    struct undo *undo = call.outer->undo;
    /* A command without an undo log can access everything, or is proven to use only its declared keys
     * (script_keys.h). */
    must(undo != NULL);
    bool may_skip =
        access == ACCESS_NO_KEYS || (access == ACCESS_SOME_KEYS && !command_may_write(call.request->command));
    if (may_skip && INJECTED(IGNORE_SKIPPED) && call.outer->engines != NULL &&
        command_may_write(call.request->command))
        return NESTED_SKIPPED;
    undo->has_missed_keys = true;
    undo->needs_all_shards = access == ACCESS_NEEDS_ALL && !undo->has_diverged;
    if (shard_set_count(&undo->shards) == shard->server->shard_count || access == ACCESS_NEEDS_ALL)
        return NESTED_FAILED; /* there is nothing more to learn */
    if (!may_guess || shard->current->stop_count != TXN_RETRY_GUESSING_STOP)
        return may_skip ? NESTED_SKIPPED : NESTED_FAILED;
    nested_guess(shard, call);
    return NESTED_DONE;
}

/* Runs a whole-keyspace command inside a global transaction. */
static void nested_run_all(struct shard *shard, const struct call *whole) {
    struct request r = *whole->request;
    unsigned count = shard->server->shard_count;
    struct fanout f = {.command = r.command, .proto = r.proto, .part_count = count, .has_copies = true};
    struct buf *replies = mem_zalloc(count * sizeof *replies);
    f.parts = mem_zalloc(count * sizeof *f.parts);
    r.flags |= REQUEST_IS_PART;
    for (r.to.part = 0; r.to.part < (uint16_t)count; r.to.part++) {
        struct fanout_part *part = &f.parts[r.to.part];
        part->copy = &replies[r.to.part];
        struct call call = {
            .request = &r, .reply = part->copy, .outer = whole->outer, .is_oom_out = whole->is_oom_out};
        must(call_run(shard->server->shards[r.to.part], &call) == CALL_DONE);
        fanout_note_reply(&f, part, buf_span_all(part->copy).text); /* it may be a gap */
    }
    struct resp_out out;
    resp_out_init(&out, whole->reply, r.proto);
    uint64_t begun = cycles_now();
    fanout_merge(&f, &out, &shard->engine.rng);
    stats_record_merged(shard, whole->request, (struct stats_merged){f.ticks, cycles_now() - begun, NULL});
    if (whole->outer->command->group != GROUP_SCRIPTING)
        commandlog_measure_reply(shard, whole->request, whole->reply, out.begin);
    for (unsigned i = 0; i < count; i++)
        buf_deinit(&replies[i]);
    mem_free(replies);
    mem_free(f.parts);
}

/* Runs the call on the shards that its scope asks for. Only a global transaction can reach others than this one. */
static enum call_result nested_dispatch(struct shard *shard, const struct call *call) {
    const struct request *r = call->request;
    bool is_global = call->outer->engines != NULL;
    enum call_result result = CALL_DONE;
    if (is_global && nested_needs_all(r->command, r->argc, r->argv))
        held_usage_note_all(shard);
    if (is_global && r->command->scope == SCOPE_ALL && r->command->merge != MERGE_CURSOR &&
        !(port_request_is(r) && port_request_is_local(shard, r->command)))
        nested_run_all(shard, call);
    else
        result =
            call_run(is_global && r->command->scope == SCOPE_NODE ? shard->server->shards[0] : shard, call);
    if (UNLIKELY(is_global))
        mem_use_heap(shard->engine.heap); /* opening a key has selected its owner's heap */
    return result;
}

/* Runs a call that can access its keys. `r` is the call's request. */
static enum nested_result nested_run_here(struct shard *shard, const struct call *call, struct request *r) {
    if (LIKELY(!himport_is_set(r->command))) {
        if (LIKELY(nested_dispatch(shard, call) != CALL_RETRY))
            return NESTED_DONE;
        return r->command->group == GROUP_SCRIPTING ? NESTED_FAILED
                                                    : nested_fail(shard, *call, ACCESS_NEEDS_ALL, false);
    }
    /* A transaction with HIMPORT SET runs on the connection's shard, which holds the fieldsets. */
    struct request sent = *r;
    struct fieldsets owner = call->outer->command->group == GROUP_SCRIPTING
                                 ? fieldsets_of_script(&shard->engine)
                                 : fieldsets_of_conn(call->outer->conn);
    struct himport import = himport_open(owner, r->argc, r->argv);
    if (import.error) {
        struct resp_out out;
        resp_out_init(&out, call->reply, r->proto);
        resp_error(&out, bytes_cstr(import.error));
        stats_record_failure(shard, r->command, bytes_cstr(import.error));
    } else {
        r->argc = import.argc;
        r->argv = import.argv;
        (void)nested_dispatch(shard, call);
    }
    himport_close(&import);
    *r = sent;
    return NESTED_DONE;
}

/* Like nested_run_here, for a write under maxmemory (nested_memory.h). */
ATTR_NOINLINE static enum nested_result nested_run_limited(struct shard *shard, struct call *call,
                                                           struct request *r) {
    enum nested_result end = NESTED_DONE;
    enum nested_memory_verdict verdict = nested_memory_admit(call->outer, r);
    bool is_refused = verdict != NESTED_MEMORY_RUN;
    if (LIKELY(!is_refused)) {
        call->is_oom_out =
            &is_refused; /* the reply cannot tell, because it may be dropped over the output limit */
        end = nested_run_here(shard, call, r);
        call->is_oom_out = NULL;
    } else {
        const struct reply_err *error = verdict == NESTED_MEMORY_FULL ? REPLY_ERR_OOM : REPLY_ERR_OOM_EARLIER;
        struct resp_out out;
        resp_out_init(&out, call->reply, r->proto);
        resp_err(&out, error);
        stats_record_rejected(shard, r->command, reply_err_text(error));
    }
    nested_memory_record(call->outer, r, is_refused);
    struct undo *undo = call->outer->undo;
    if (LIKELY(!is_refused) || undo == NULL || !shard->nested_memory->has_written ||
        verdict == NESTED_MEMORY_DEPENDS)
        return end;
    /* The undo log keeps what the earlier writes have deleted. The write may fit in a retry, which has no undo log. */
    undo->has_refused = true;
    return nested_fail(shard, *call, ACCESS_NEEDS_ALL, false);
}

enum nested_result nested_run(struct exec *outer, const struct nested_call *nested, struct buf *reply) {
    struct shard *shard = outer->host;
    enum access access = nested_access(shard, outer, nested);
    struct request r = *shard->current;
    r.command = nested->command;
    r.argc = nested->argc;
    r.argv = nested->argv;
    r.db = *nested->db;
    r.proto = nested->proto;
    r.flags &= (uint16_t)~REQUEST_IS_PART;
    r.multi = NULL;
    struct call call = {.request = &r, .reply = reply, .outer = outer, .db = nested->db};
    if (UNLIKELY(access != ACCESS_HERE))
        return nested_fail(shard, call, access, nested->may_guess && !himport_is_set(r.command));
    return nested_memory_applies(outer, r.command) ? nested_run_limited(shard, &call, &r)
                                                   : nested_run_here(shard, &call, &r);
}
