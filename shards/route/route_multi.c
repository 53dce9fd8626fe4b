/* route_multi.c: routes WATCH and EXEC, and decides where a MULTI transaction runs.
 *
 * From the scopes of the queued commands it picks the cheapest mode that can access everything. */
#include "shards/route/route.h"

#include "core/base/num.h"
#include "core/base/shard_set.h"
#include "core/handlers/generic/sort_plan.h"
#include "shards/durability/aof_state.h"
#include "shards/migration/migration.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/key_list.h"
#include "shards/request/multi_batch.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/scripting/scripting.h"
#include "shards/suspend/client_pause.h"
#include "shards/txn/escalations.h"
#include "shards/txn/himport.h"
#include "shards/txn/multi.h"
#include "shards/txn/txn_global.h"
#include "shards/txn/txn_lend.h"
#include "shards/txn/txn_one_phase.h"
#include "shards/txn/txn_publishing.h"

/* In order of increasing cost. */
enum exec_mode {
    EXEC_MODE_SINGLE_SHARD, /* on the owner of all keys */
    EXEC_MODE_ONE_PHASE,    /* each command on its own shard */
    EXEC_MODE_LENT,         /* on the coordinator */
    EXEC_MODE_PUBLISHING,   /* like SINGLE_SHARD or LENT, with subscribers on other shards */
    EXEC_MODE_GLOBAL,
};

/* What the queued commands need. */
struct exec_needs {
    struct shard_set owners;
    struct shard_set subscribers;
    bool all_shards;
    bool own_thread;     /* a script is not known to be fast */
    bool conn;           /* they read or change connection state, so later commands must wait for EXEC */
    bool several_owners; /* within one command */
};

static void exec_add_scope(struct exec_needs *needs, const struct shard *shard,
                           const struct multi_batch_item *item) {
    struct shard_set subscribers;
    switch ((enum command_scope)item->command->scope) {
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND:
        needs->all_shards |= sort_plan_has_patterns(item->command, item->argc, item->argv);
        needs->conn |= himport_is_set(item->command);
        break;
    case SCOPE_CONN:
        needs->all_shards |= command_queries_all_shards(item->command);
        needs->conn = true;
        break;
    case SCOPE_SUBSCRIBERS:
        (void)pubsub_find_shards(shard, item->command, item->argv[1], &subscribers);
        shard_set_add_all(&needs->subscribers, &subscribers);
        break;
    case SCOPE_ALL:
    case SCOPE_NODE:
    case SCOPE_MULTI: needs->all_shards = true; break;
    }
}

/* Also fills batch->keys and batch->retry_subject. */
static struct exec_needs exec_find_needs(struct shard *shard, struct multi_batch *batch, bool has_acl) {
    struct exec_needs needs = {0};
    int64_t db = batch->db, selected;
    for (unsigned i = 0; i < batch->count; i++) {
        const struct multi_batch_item *item = &batch->items[i];
        exec_add_scope(&needs, shard, item);
        struct scripting_plan plan = scripting_plan(shard, item->command, item->argc, item->argv);
        needs.own_thread |= plan.may_be_long;
        if (plan.retry_subject > batch->retry_subject)
            batch->retry_subject = plan.retry_subject;
        if (item->command->id == COMMAND_SELECT && num_parse_int(item->argv[1], &selected) && selected >= 0 &&
            selected < shard->engine.db_count)
            db = selected;
        /* EXEC checks permissions again. If it denies this SELECT, later commands use keys of another database. */
        needs.all_shards |= has_acl && item->command->id == COMMAND_SELECT;
        unsigned first = batch->keys.count;
        key_list_add_command(&batch->keys, shard->server, item->command, item->argc, item->argv, (int)db);
        for (unsigned k = first + 1; k < batch->keys.count; k++)
            needs.several_owners |= batch->keys.items[k].owner != batch->keys.items[first].owner;
    }
    for (unsigned i = 0; i < batch->watched.count; i++)
        key_list_add(&batch->keys, shard->server, batch->watched.items[i].name, batch->watched.items[i].db);
    for (unsigned k = 0; k < batch->keys.count; k++)
        shard_set_add(&needs.owners, batch->keys.items[k].owner);
    if (batch->subscribes) /* not while another transaction counts them */
        shard_set_add(&needs.subscribers, shard->index);
    if (batch->retry_subject != 0) {
        batch->retry_subject ^= 2; /* an escalation of the transaction does not apply to the script alone */
        needs.all_shards |= escalations_has(shard, batch->retry_subject, multi_batch_first_key(batch));
        escalations_get_subscribers(shard, batch->retry_subject, multi_batch_first_key(batch),
                                    &needs.subscribers);
    }
    return needs;
}

/* `owner` is that of the first key, or the coordinator. */
static enum exec_mode exec_plan(const struct shard *shard, const struct multi_batch *batch,
                                const struct exec_needs *needs, unsigned owner) {
    bool fits_owner = shard_set_count(&needs->owners) <= 1 && (!needs->conn || owner == shard->index);
    bool has_other_subscribers =
        shard_set_count(&needs->subscribers) > shard_set_has(&needs->subscribers, owner);
    bool may_retry = batch->retry_subject != 0;
    if (shard->server->shard_count == 1)
        return EXEC_MODE_SINGLE_SHARD;
    /* A rollback restores neither the connection's state nor the watches on other shards. */
    if (needs->all_shards || (may_retry && (needs->conn || (batch->watcher && !fits_owner))))
        return EXEC_MODE_GLOBAL;
    if (fits_owner && !has_other_subscribers)
        return EXEC_MODE_SINGLE_SHARD;
    if (fits_owner && (shard->slots || batch->subscribes))
        return EXEC_MODE_PUBLISHING;
    if (shard->slots) /* keys stay on their owner, where slots are checked and counted */
        return EXEC_MODE_GLOBAL;
    /* Only a transaction that runs on one shard keeps the order of its messages and keyspace events. */
    bool has_events = shard->engine.ops.on_event != NULL && !shard_set_is_empty(&needs->subscribers) &&
                      !INJECTED(ONE_PHASE_EVENTS);
    if (!batch->watcher && !needs->conn && !needs->several_owners && !may_retry && !has_events)
        return EXEC_MODE_ONE_PHASE;
    return shard_set_is_empty(&needs->subscribers) ? EXEC_MODE_LENT : EXEC_MODE_PUBLISHING;
}

static void multi_send(struct shard *shard, struct conn *conn, struct request *r, struct multi_batch *batch) {
    struct exec_needs needs = exec_find_needs(shard, batch, r->user != 0 || (batch->flags & CMD_NO_AUTH));
    unsigned owner = batch->keys.count != 0 ? batch->keys.items[0].owner : shard->index;
    enum exec_mode mode = exec_plan(shard, batch, &needs, owner);
    /* The event of a later command does not wait for the subscribers' lock. */
    bool may_be_overtaken = mode == EXEC_MODE_PUBLISHING && shard->engine.ops.on_event != NULL;
    bool is_barrier =
        needs.conn || may_be_overtaken || (batch->retry_subject != 0 && mode != EXEC_MODE_GLOBAL);
    struct bytes argv[2] = {r->argv[0], bytes_of(&batch, sizeof batch)};
    r->argv = argv;
    r->argc = 2;
    if (batch->flags & (CMD_WRITE | CMD_MAY_WRITE | CMD_MAY_REPLICATE))
        r->flags |= REQUEST_MAY_WRITE;
    if (needs.own_thread)
        r->flags |= REQUEST_MAY_BE_LONG;
    uint64_t slot = mode == EXEC_MODE_SINGLE_SHARD ? 0 : route_open_ordered_slot(shard, conn);
    struct txn_publishing how = {r, &batch->keys, needs.subscribers, needs.conn};
    switch (mode) { /* routing may free the batch */
    case EXEC_MODE_SINGLE_SHARD: route_to(shard, conn, owner, r); break;
    case EXEC_MODE_ONE_PHASE:
        shard_set_add_all(&needs.owners, &needs.subscribers);
        txn_one_phase_begin(shard, conn, slot, r, &needs.owners);
        break;
    case EXEC_MODE_LENT: txn_lend_begin(shard, conn, slot, r, &batch->keys); break;
    case EXEC_MODE_PUBLISHING: txn_publishing_begin(shard, conn, slot, &how); break;
    case EXEC_MODE_GLOBAL: txn_global_begin(shard, conn, slot, r); break;
    }
    if (is_barrier)
        conn->barrier = conn->order.next;
}

static void route_exec(struct shard *shard, struct conn *conn, struct request *r) {
    if (!conn->is_queueing) {
        route_fail(shard, conn, r->command, "ERR EXEC without MULTI");
        return;
    }
    struct multi_batch *batch = multi_take(conn, r->db);
    if (batch)
        multi_send(shard, conn, r, batch);
    else
        route_fail(shard, conn, r->command, "EXECABORT Transaction discarded because of previous errors.");
}

void route_multi(struct shard *shard, struct conn *conn, struct request *r) {
    if (r->command->id == COMMAND_EXEC) {
        route_exec(shard, conn, r);
    } else if (conn->is_queueing) {
        route_fail(shard, conn, r->command, "ERR WATCH inside MULTI is not allowed");
    } else {
        multi_watch(shard, conn, r);
        route_keys(shard, conn, r);
        conn->barrier = conn->order.next; /* I2 of multi.c */
    }
}

static bool exec_may_write(struct shard *shard, const struct multi_batch *batch) {
    for (unsigned i = 0; i < batch->count; i++)
        if (scripting_may_write(shard, batch->items[i].command, batch->items[i].argv))
            return true;
    return false;
}

bool route_may_write(struct shard *shard, const struct conn *conn, const struct conn_request *request) {
    if (!conn->is_queueing || request->command->id != COMMAND_EXEC)
        return scripting_may_write(shard, request->command, request->argv);
    return exec_may_write(shard, multi_queued(conn));
}

bool route_postpones_retry(struct shard *shard, const struct request *r) {
    const struct conn *conn = r->to.conn;
    const struct multi_batch *batch =
        r->command->id == COMMAND_EXEC ? multi_batch_of(r->argc, r->argv) : NULL;
    if ((r->flags & REQUEST_FROM_PRIMARY) || INJECTED(RETRY_IN_PAUSE) ||
        (conn->close_asap && atomic_load(&shard->server->is_stopping)))
        return false;
    bool is_paused = client_pause_applies(shard, conn, true) ||
                     atomic_load(&shard->server->aof->repl_pause_count) != 0 ||
                     migration_is_paused(shard, batch, r->command, r->argc, r->argv);
    return is_paused &&
           (batch ? exec_may_write(shard, batch) : scripting_may_write(shard, r->command, r->argv));
}
