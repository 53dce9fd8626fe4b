/* nested_call.c: checks what a nested command can access, and runs it.
 *
 * What is accessible depends on where the keys of the outer command are (enum run_keys):
 *
 *   local      the outer command's keys and any other unlocked key of that shard; with a single shard, everything
 *   lent       the lent keys, but not a cold value that none of the commands has declared
 *   borrowed   any key, after a wait
 *   all        everything
 *
 * Whole-keyspace commands run once per shard, synchronously, and their replies are merged like a fan-out's
 * (fanout.h). SCAN walks over the engines itself. */
#include "shards/execute/multi/nested_call.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/lent.h"
#include "shards/execute/command/call.h"
#include "shards/execute/multi/himport.h"
#include "shards/execute/owner/keys.h"
#include "shards/execute/owner/nested_memory.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/txn/lend_key.h"
#include "shards/execute/txn/told_times.h"
#include "shards/execute/txn/txn_borrow.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/fanout_merge.h"
#include "shards/request/inflight/key_list.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/inflight/port_request.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/request/slots/slot_check.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/held_usage.h"

/* True if a request that runs on this shard's own keys may use what the lock guards. One that has waited for single
 * keys precedes, in the logs, the later changes of all other keys. */
static bool nested_can_pass_lock(const struct shard *shard, uint64_t hash) {
    const struct lock_waiter *holder = shard->run->holder;
    if (holder == NULL)
        return !key_locks_is_locked(&shard->locks, hash);
    return holder->is_shard_lock || key_locks_is_held_by(&shard->locks, hash, holder);
}

static bool nested_can_access_key(const struct shard *shard, const struct exec *outer,
                                  const struct key_ref *key) {
    if (outer->lent != NULL) {
        const struct lent_key *lent = lent_set_find(outer->lent, key->db, key->name);
        return lent != NULL && !(key->needs_value && lend_key_lacks_value(lent));
    }
    return key->owner == shard->index &&
           (LIKELY(key_locks_is_empty(&shard->locks)) ||
            nested_can_pass_lock(shard, keyhash_hash(key->name, shard->engine.hash_seed)));
}

/* What a request that does not borrow lacks to use a key now. One that can be retried does not wait for the device,
 * because its whole shard would wait too. */
static enum undo_failure nested_find_lack(const struct shard *shard, const struct exec *x,
                                          const struct key_ref *key) {
    if (!nested_can_access_key(shard, x, key))
        return x->lent == NULL && key->owner == shard->index ? UNDO_NEEDS_LOCK : UNDO_NEEDS_KEY;
    bool would_block = key->needs_value && x->lent == NULL && (undo_is_attempt(x->undo) || x->may_retry) &&
                       !x->is_from_primary && keys_would_block(shard, key->db, key->name);
    return would_block ? UNDO_NEEDS_KEY : UNDO_NOT_FAILED;
}

/* Gets access to keys for the attempt of `x`, and saves them if they may be written. Returns false if the attempt has
 * failed. */
static bool nested_get_keys(const struct shard *shard, struct exec *x, const struct key_list *keys,
                            bool is_write) {
    struct undo *undo = x->undo;
    if (undo->borrower != NULL && !txn_borrow_use_keys(undo->borrower, keys))
        return false;
    for (unsigned i = 0; undo->borrower == NULL && i < keys->count; i++)
        undo_fail(undo, nested_find_lack(shard, x, &keys->items[i]));
    return is_write ? undo_save_keys(undo, keys) : !undo_has_failed(undo);
}

static bool nested_can_access_all(const struct shard *shard, const struct exec *outer) {
    return !undo_is_attempt(outer->undo) &&
           (shard_stops_all(shard) || (shard->server->shard_count == 1 && outer->lent == NULL));
}

/* nested_reach_keys for a command without an undo log. It has changed nothing yet, so it can simply be run again. A
 * request that has waited for single keys has an earlier AOF position than later changes to other keys, so it must not
 * use those. */
static enum exec_reach nested_reach_alone(struct shard *shard, const struct exec *x,
                                          const struct key_list *keys) {
    bool may_use_others = x->lent != NULL || shard->run->holder == NULL || shard->run->holder->is_shard_lock;
    enum exec_reach reach = EXEC_REACH_HERE;
    for (const struct key_ref *key = keys->items; key < keys->items + keys->count; key++) {
        if (may_use_others && nested_find_lack(shard, x, key) == UNDO_NOT_FAILED)
            continue;
        if (!x->may_retry)
            return EXEC_REACH_NEVER;
        txn_retry_add_key(shard, x, key);
        reach = EXEC_REACH_RETRY;
    }
    return reach;
}

enum exec_reach nested_reach_keys(void *ctx, struct exec *x, const struct bytes *names, size_t count,
                                  bool is_write) {
    struct shard *shard = ctx;
    if (x->host == NULL) /* loading, with all keys in one engine */
        return EXEC_REACH_HERE;
    struct key_list keys;
    key_list_init(&keys);
    for (size_t i = 0; i < count; i++) {
        key_list_add(&keys, shard->server, names[i], x->db);
        keys.items[i].needs_value = command_has(x->command, TRAIT_KEY_PATTERNS);
    }
    enum exec_reach reach = EXEC_REACH_HERE;
    if (undo_is_attempt(x->undo)) {
        struct undo_caller caller = {x, x->undo->callers};
        x->undo->callers = &caller;
        reach = nested_get_keys(shard, x, &keys, is_write) ? EXEC_REACH_HERE : EXEC_REACH_RETRY;
        x->undo->callers = caller.outer;
    } else if (x->engines == NULL && (x->may_retry || !nested_can_access_all(shard, x))) {
        reach = nested_reach_alone(shard, x, &keys);
    }
    if (x->undo != NULL && x->undo->is_guard && is_write && reach == EXEC_REACH_HERE &&
        !undo_save_keys(x->undo, &keys))
        reach = EXEC_REACH_RETRY;
    /* A command would conclude from a key that has been migrated that the keys are no longer linked. No key of an open
     * slot is lent. */
    bool may_be_split =
        x->lent == NULL && !x->is_from_primary && command_has(x->command, TRAIT_FOLLOWS_LINKS);
    for (unsigned i = 0; may_be_split && reach == EXEC_REACH_HERE && i < keys.count; i++)
        if (slot_check_may_be_elsewhere(shard->server->shards[keys.items[i].owner], names[i]))
            reach = EXEC_REACH_NEVER;
    key_list_deinit(&keys);
    return reach;
}

/* True if the command may use any shard, and cannot say which keys it needs. */
static bool nested_needs_all(const struct command *command) {
    switch (command->scope) {
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND: return command_has(command, TRAIT_FINDS_KEYS);
    case SCOPE_CONN: return command_queries_all_shards(command);
    case SCOPE_SUBSCRIBERS: return false;
    case SCOPE_ALL:
    case SCOPE_NODE:
    case SCOPE_MULTI: break;
    }
    return true;
}

/* True if the command needs only the subscribers of the channels that it names. On a shard port, PUBSUB reports on the
 * port's shard instead. */
static bool nested_names_channels(const struct shard *shard, const struct command *command) {
    return command->scope == SCOPE_SUBSCRIBERS ||
           (command->attempt == ATTEMPT_COUNTS_SUBSCRIBERS && !port_request_is_running(shard));
}

/* The keys of a call. Most calls have one, for which nothing is allocated. */
struct nested_keys {
    struct key_list list;
    struct key_ref only;
};

static void nested_keys_init(struct nested_keys *keys, const struct shard *shard,
                             const struct nested_call *call) {
    keys->list = (struct key_list){.items = &keys->only, .count = 1};
    if (key_list_find_only(&keys->only, shard->server, call->command, call->argc, call->argv, *call->db))
        return;
    key_list_init(&keys->list);
    key_list_add_command(&keys->list, shard->server, call->command, call->argc, call->argv, *call->db);
}

static void nested_keys_deinit(struct nested_keys *keys) {
    if (keys->list.items != &keys->only)
        key_list_deinit(&keys->list);
}

/* Gets an attempt what its next call needs. Returns false if the attempt has failed. */
static bool nested_prepare(const struct shard *shard, struct exec *outer, const struct nested_call *call) {
    struct undo *undo = outer->undo;
    const struct command *command = call->command;
    bool names_channels = nested_names_channels(shard, command);
    /* Linking keys also needs the clients held back. */
    if ((nested_needs_all(command) && !names_channels) ||
        linked_keys_find(shard, command, call->argc, call->argv) == LINKED_NEW)
        undo_fail(undo, UNDO_NEEDS_ALL_SHARDS);
    if (names_channels && outer->lent == NULL && !nested_can_pass_lock(shard, KEY_LOCKS_SUBSCRIBERS))
        undo_fail(undo, UNDO_NEEDS_LOCK);
    if (!undo_may_hold_messages(undo))
        return false;
    /* A script is left out, because its own calls get its keys. */
    if (command->scope == SCOPE_CONN || command->scope == SCOPE_SUBSCRIBERS ||
        command->group == GROUP_SCRIPTING)
        return true;
    struct nested_keys keys;
    nested_keys_init(&keys, shard, call);
    bool has_keys =
        nested_get_keys(shard, outer, &keys.list, command_may_write(command)); /* as PFCOUNT does */
    nested_keys_deinit(&keys);
    return has_keys;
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
    stats_record_merged(shard, whole->request,
                        (struct stats_merged){f.ticks, cycles_now() - begun, NULL, true});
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
    if (is_global && nested_needs_all(r->command))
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
static void nested_run_here(struct shard *shard, const struct call *call, struct request *r) {
    if (LIKELY(!himport_is_set(r->command))) {
        if (UNLIKELY(nested_dispatch(shard, call) == CALL_RETRY))
            must(call->outer->undo != NULL && undo_has_failed(call->outer->undo));
        return;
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
}

/* Like nested_run_here, for a write or a message of a checked request (nested_memory.h). */
ATTR_NOINLINE static void nested_run_checked(struct shard *shard, struct call *call, struct request *r) {
    bool is_refused = false; /* the reply cannot tell, because it may be dropped over the output limit */
    if (!nested_memory_before(shard, r->command, r->db))
        return;
    call->is_oom_out = &is_refused;
    nested_run_here(shard, call, r);
    call->is_oom_out = NULL;
    if (call->outer->undo == NULL || !undo_has_failed(call->outer->undo))
        nested_memory_after(shard, r->command, is_refused);
}

ATTR_COLD static void nested_refuse(struct shard *shard, const struct request *r, struct buf *reply) {
    struct resp_out out;
    resp_out_init(&out, reply, r->proto);
    resp_err(&out, REPLY_ERR_OOM);
    stats_record_rejected(shard, r->command, reply_err_text(REPLY_ERR_OOM));
}

static void nested_run_prepared(struct exec *outer, const struct nested_call *nested, struct buf *reply) {
    struct shard *shard = outer->host;
    struct request r = *shard->run->request;
    r.command = nested->command;
    r.argc = nested->argc;
    r.argv = nested->argv;
    r.db = *nested->db;
    r.proto = nested->proto;
    r.flags &= (uint16_t)~REQUEST_IS_PART;
    r.multi = NULL;
    struct call call = {.request = &r, .reply = reply, .outer = outer, .db = nested->db};
    const struct nested_memory *memory = shard->run->nested_memory;
    if (UNLIKELY(memory->lacks_room) && (r.command->flags & CMD_WRITE))
        nested_refuse(shard, &r, reply);
    else if (memory->mode == NESTED_MEMORY_CHECKED && nested_memory_covers(r.command))
        nested_run_checked(shard, &call, &r);
    else
        nested_run_here(shard, &call, &r);
}

/* True if a request without an undo log can run the call. Such a request can access everything, or has
 * declared all its keys, or is a script that is proven to use only those (script_keys.h). */
static bool nested_is_provided(const struct exec *outer, const struct nested_call *call) {
    const struct shard *shard = outer->host;
    if (nested_can_access_all(shard, outer) || outer->part != NULL)
        return true;
    bool is_provided = !nested_needs_all(call->command);
    if (call->command->scope == SCOPE_CONN || call->command->scope == SCOPE_SUBSCRIBERS)
        return is_provided;
    struct nested_keys keys;
    nested_keys_init(&keys, shard, call);
    for (unsigned i = 0; i < keys.list.count; i++)
        is_provided &= nested_can_access_key(shard, outer, &keys.list.items[i]);
    nested_keys_deinit(&keys);
    return is_provided;
}

/* Notes a call of TIME, or the keys of a later call. A borrower records its keys when it commits. */
ATTR_NOINLINE static void nested_note_time(struct exec *outer, const struct nested_call *call) {
    const struct shard *shard = outer->host;
    if (shard->run->keys == RUN_KEYS_BORROWED) {
        if (call->command->scope == SCOPE_CONN)
            txn_borrow_note_time(outer->undo->borrower);
        return;
    }
    if (!told_times_are_recorded(shard->server->told_times))
        return;
    shard->borrowers->told_us = shard->engine.now_us; /* each request reads the clock anew */
    struct key_list keys;
    key_list_init(&keys);
    key_list_add_command(&keys, shard->server, call->command, call->argc, call->argv, *call->db);
    for (unsigned i = 0; i < keys.count; i++)
        told_times_record(shard->server->told_times,
                          keyhash_hash(keys.items[i].name, shard->engine.hash_seed), shard->engine.now_us);
    key_list_deinit(&keys);
}

/* nested_run for a checked request that is not an attempt. */
ATTR_NOINLINE static bool nested_run_guarded(struct exec *outer, const struct nested_call *call,
                                             struct buf *reply) {
    struct shard *shard = outer->host;
    const struct nested_memory *memory = shard->run->nested_memory;
    struct undo *guard = nested_memory_guard(shard, call->command);
    bool is_saved = true;
    if (guard != NULL && command_may_write(call->command)) {
        struct nested_keys keys;
        nested_keys_init(&keys, shard, call);
        is_saved = undo_save_keys(guard, &keys.list);
        nested_keys_deinit(&keys);
    }
    outer->undo = guard;
    if (is_saved && memory->cause == NULL)
        nested_run_prepared(outer, call, reply);
    outer->undo = NULL;
    if (memory->has_guard && UNLIKELY(undo_has_failed(&memory->guard)) && memory->cause == NULL)
        nested_memory_stop(shard, NULL); /* a value could not be saved */
    return memory->cause == NULL;
}

bool nested_run(struct exec *outer, const struct nested_call *nested, struct buf *reply) {
    const struct shard *shard = outer->host;
    struct undo *undo = outer->undo;
    if (UNLIKELY(shard->borrowers->told_us == shard->engine.now_us ||
                 (nested->command->scope == SCOPE_CONN && command_has(nested->command, TRAIT_USES_CLOCK))))
        nested_note_time(outer, nested);
    if (undo == NULL) {
        must(outer->lent != NULL || nested_is_provided(outer, nested)); /* opening a lent key asserts it */
        if (shard->run->nested_memory->mode == NESTED_MEMORY_CHECKED)
            return nested_run_guarded(outer, nested, reply);
        nested_run_prepared(outer, nested, reply);
        return true;
    }
    struct undo_caller caller = {outer, undo->callers};
    undo->callers = &caller;
    if (nested_prepare(shard, outer, nested))
        nested_run_prepared(outer, nested, reply);
    undo->callers = caller.outer;
    return !undo_has_failed(undo);
}

bool nested_run_item(struct exec *outer, struct multi_batch_item *item, const struct nested_call *call) {
    if (UNLIKELY(item->is_killed)) {
        resp_error(outer->out, BYTES_LIT(TXN_RETRY_KILLED));
        return true;
    }
    bool has_run = nested_run(outer, call, outer->out->buf);
    if (UNLIKELY(outer->undo != NULL && outer->undo->is_killed)) {
        item->is_killed = true;
        outer->undo->is_killed = false;
    }
    return has_run;
}
