/* nested_call.c: checks what a nested command can access, and runs it.
 *
 *   - On a key owner: the outer command's keys, and any other unlocked key of that shard.
 *   - In a cross-shard transaction: the lent keys.
 *   - In a global transaction, or with a single shard: everything.
 *
 * Whole-keyspace commands run once per shard, synchronously, and their replies are merged like a fan-out's
 * (fanout.h). SCAN walks over the engines itself. */
#include "shards/txn/nested_call.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/lent.h"
#include "core/handlers/generic/sort_plan.h"
#include "net/cmd_conn.h"
#include "shards/pubsub/notify.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/fanout.h"
#include "shards/request/fanout_clock.h"
#include "shards/request/fanout_merge.h"
#include "shards/request/key_list.h"
#include "shards/request/port_request.h"
#include "shards/request/undo_log.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/stats/stats.h"
#include "shards/txn/himport.h"

static bool nested_can_access_key(const struct shard *shard, const struct exec *outer,
                                  const struct key_ref *key) {
    if (outer->lent != NULL)
        return lent_set_find(outer->lent, key->db, key->name) != NULL;
    if (key->owner != shard->index)
        return false;
    if (LIKELY(key_locks_is_empty(&shard->locks)) || (shard->holder != NULL && shard->holder->is_barrier))
        return true;
    uint64_t hash = keyhash_hash(key->name, shard->engine.hash_seed);
    return !key_locks_is_locked(&shard->locks, hash) ||
           (shard->holder != NULL && key_locks_is_held_by(&shard->locks, hash, shard->holder));
}

/* True if all keys of the call are accessible and, for a write, saved in the undo log. */
static bool nested_can_access_keys(const struct shard *shard, const struct exec *outer,
                                   const struct nested_call *call) {
    if (sort_plan_has_patterns(call->command, call->argc, call->argv))
        return false;
    struct key_list keys;
    key_list_init(&keys);
    key_list_add_command(&keys, shard->server, call->command, call->argc, call->argv, *call->db);
    bool is_accessible = true;
    for (unsigned i = 0; i < keys.count && is_accessible; i++)
        is_accessible = nested_can_access_key(shard, outer, &keys.items[i]);
    /* PFCOUNT writes too. A script's own calls save its keys. */
    if (is_accessible && outer->undo != NULL && command_may_write(call->command) &&
        call->command->group != GROUP_SCRIPTING)
        is_accessible = undo_save_keys(outer->undo, &keys);
    key_list_deinit(&keys);
    return is_accessible;
}

static bool nested_can_run(const struct shard *shard, const struct exec *outer,
                           const struct nested_call *call) {
    if (outer->engines != NULL || (shard->server->shard_count == 1 && outer->lent == NULL))
        return true;
    switch ((enum command_scope)call->command->scope) {
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND: return nested_can_access_keys(shard, outer, call);
    case SCOPE_CONN: return !command_queries_all_shards(call->command);
    case SCOPE_SUBSCRIBERS: return true;
    case SCOPE_ALL:
    case SCOPE_NODE:
    case SCOPE_MULTI: break;
    }
    return false;
}

static struct exec nested_exec(const struct exec *outer, const struct nested_call *call,
                               struct resp_out *out) {
    /* A rollback discards effects and events, but restores only the keys of write commands. */
    bool may_lose_effects = outer->undo != NULL && !(call->command->flags & CMD_WRITE);
    return (struct exec){
        .engine = outer->engine,
        .engines = outer->engines,
        .command = call->command,
        .argc = call->argc,
        .argv = call->argv,
        .out = out,
        .db = *call->db,
        .is_no_touch = outer->is_no_touch,
        .is_from_primary = outer->is_from_primary,
        .is_lazy_expiry_paused = outer->is_lazy_expiry_paused || may_lose_effects,
        .is_nested = true,
        .omitted_sinks = outer->omitted_sinks,
        .lent = outer->lent,
        .undo = outer->undo,
        .conn = outer->conn,
        .host = outer->host,
    };
}

/* Runs a whole-keyspace command or PUBLISH inside a global transaction. */
static void nested_run_all(const struct exec *outer, const struct nested_call *call, struct resp_out *out) {
    const struct shard *shard = outer->host;
    unsigned count = outer->engine->shard_count;
    struct fanout f = {.command = call->command, .proto = out->proto, .part_count = count};
    f.parts = mem_zalloc(count * sizeof *f.parts);
    for (unsigned i = 0; i < count; i++) {
        struct resp_out part_out;
        struct exec_part part = {0};
        resp_out_init(&part_out, &f.parts[i].reply, out->proto);
        struct exec x = nested_exec(outer, call, &part_out);
        struct shard *host = shard->server->shards[i];
        const struct request *current = host->current;
        host->current = shard->current;
        x.engine = outer->engines[i];
        x.host = host;
        x.part = &part;
        exec_run(&x);
        x.engine->stats.errors -= part_out.errors; /* the merged reply counts instead */
        host->current = current;
        fanout_clock_append(&part, outer->engine->now_ms, &f.parts[i].reply);
        f.parts[i].text = buf_bytes(&f.parts[i].reply);
    }
    fanout_merge(&f, out, &outer->engine->rng);
    outer->engine->stats.errors += out->errors;
    for (unsigned i = 0; i < count; i++)
        buf_deinit(&f.parts[i].reply);
    mem_free(f.parts);
}

/* Subscribers that are out of reach cause a retry. Without an undo log this is a command of EXEC, which was routed to
 * all that had subscribed by then (route_multi.c). */
static void nested_publish(const struct exec *outer, const struct nested_call *call, struct resp_out *out) {
    struct shard *shard = outer->host;
    struct exec x = nested_exec(outer, call, out);
    struct shard_set later_subscribers = {{0}};
    if (!shard->server->gossip)
        effect_put_for_replicas(&x, (struct effect){.db = x.db, .argc = x.argc, .argv = x.argv});
    else if (outer->undo == NULL) /* otherwise notify_release_held does it */
        shard->server->hooks->publish_to_cluster(shard->server, x.command, x.argv[1], x.argv[2]);
    if (outer->engines != NULL) {
        nested_run_all(outer, call, out);
    } else if (outer->undo != NULL) {
        resp_int(out,
                 (int64_t)publish_txn_count(outer, x.command, x.argv[1], &outer->undo->missed_subscribers));
        notify_hold_message(outer->undo, x.command, x.argv);
    } else {
        resp_int(out, (int64_t)publish_txn_count(outer, x.command, x.argv[1], &later_subscribers));
        publish_txn_send(outer, x.command, x.argv[1], x.argv[2]);
    }
}

/* HIMPORT SET. Its transaction runs on the connection's shard, which holds the fieldsets. */
static void nested_import(const struct exec *outer, const struct nested_call *call, struct resp_out *out) {
    struct himport import = himport_open(outer->conn, call->argc, call->argv);
    if (import.error) {
        resp_errorf(out, "%s", import.error);
        outer->engine->stats.errors += out->errors; /* as exec_run does */
    } else {
        struct exec x = nested_exec(outer, call, out);
        x.argc = import.argc;
        x.argv = import.argv;
        exec_run(&x);
    }
    himport_close(&import);
}

/* Records the keys that the command has read, for client tracking. */
static void nested_track(const struct exec *outer, const struct request *r) {
    struct key_list keys;
    const struct server *server = ((const struct shard *)outer->host)->server;
    key_list_init(&keys);
    key_list_add_command(&keys, server, r->command, r->argc, r->argv, r->db);
    for (unsigned i = 0; i < keys.count; i++) {
        const struct key_ref *key = &keys.items[i];
        struct lent_key *lent = outer->lent ? lent_set_find(outer->lent, key->db, key->name) : NULL;
        uint64_t hash = keyhash_hash(key->name, outer->engine->hash_seed);
        if (lent)
            lent->is_read = true;
        else
            tracking_note_key(server->shards[key->owner], tracking_reader(r), key->name, hash);
    }
    key_list_deinit(&keys);
}

enum nested_result nested_run(struct exec *outer, const struct nested_call *call, struct buf *reply) {
    struct shard *shard = outer->host;
    if (UNLIKELY(!nested_can_run(shard, outer, call)))
        return NESTED_NEEDS_GLOBAL;
    struct resp_out out;
    resp_out_init(&out, reply, call->proto);
    size_t reply_at = reply->len;
    if (reply == outer->out->buf && outer->out->client != NULL) { /* part of the reply to EXEC */
        out.client = outer->out->client;
        out.begin = outer->out->begin;
    }
    struct request request = *shard->current;
    request.command = call->command;
    request.argc = call->argc;
    request.argv = call->argv;
    request.db = *call->db;
    request.flags &= (uint16_t)~REQUEST_IS_PART;
    bool is_node = call->command->scope == SCOPE_NODE && outer->engines != NULL;
    struct shard *host = is_node ? shard->server->shards[0] : shard;
    const struct request *current = host->current;
    host->current = &request;
    uint64_t begun = cycles_now();
    bool needs_retry = false;
    if (call->command->scope == SCOPE_SUBSCRIBERS) {
        nested_publish(outer, call, &out);
    } else if (call->command->id == COMMAND_SELECT) {
        /* Scripts have no connection, and EXEC has one only on the coordinator. */
        cmd_conn_select(outer->engine, call->argv[1], call->db, &out);
        outer->engine->stats.errors += out.errors; /* as exec_run does */
    } else if (himport_is_set(call->command)) {
        nested_import(outer, call, &out);
    } else if (outer->engines != NULL && call->command->scope == SCOPE_ALL &&
               call->command->merge != MERGE_CURSOR &&
               !(port_request_is(&request) && port_request_is_local(call->command))) {
        nested_run_all(outer, call, &out);
    } else {
        struct exec x = nested_exec(outer, call, &out);
        x.engine = is_node ? outer->engines[0] : outer->engine;
        x.host = host;
        exec_run(&x);
        needs_retry = x.needs_retry;
    }
    if (UNLIKELY(outer->engines != NULL))
        mem_use_heap(shard->engine.heap); /* opening a key has selected its owner's heap */
    stats_record_nested(shard, &request, &out, cycles_now() - begun, reply_at,
                        outer->command->id != COMMAND_EXEC);
    if (UNLIKELY(request.flags & REQUEST_TRACK) && tracking_is_read(call->command))
        nested_track(outer, &request);
    host->current = current;
    return needs_retry ? NESTED_NEEDS_GLOBAL : NESTED_DONE;
}
