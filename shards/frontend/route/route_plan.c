/* route_plan.c: finds what a multi-key command, script or EXEC needs, and starts it the way that plan.h chooses. */
#include "shards/frontend/route/route.h"

#include "core/base/keyhash.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/base/optimization.h"
#include "core/command/command_id.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/blocking/txn_serve.h"
#include "shards/execute/multi/himport.h"
#include "shards/execute/owner/escalations.h"
#include "shards/execute/owner/lock_wait.h"
#include "shards/execute/owner/txn_one_phase.h"
#include "shards/execute/owner/txn_publishing.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/execute/txn/txn_borrow.h"
#include "shards/execute/txn/txn_global.h"
#include "shards/execute/txn/txn_lend.h"
#include "shards/frontend/route/plan.h"
#include "shards/frontend/route/route_scan.h"
#include "shards/frontend/route/route_write_steps.h"
#include "shards/pubsub/event_order.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/key_list.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/memory_limits.h"

/* A *subject* identifies a script in escalations.h, and is odd. Flipping this bit distinguishes a transaction with the
 * script from the script alone. Requests that find keys through patterns or links share one subject. */
enum { SUBJECT_IN_EXEC = 2, SUBJECT_NO_SCRIPT = 1 };

/* A request being planned. */
struct planned {
    struct request *request;
    struct plan_needs needs;
    struct command_keys keys;  /* the keys of a single command; those of EXEC are in its batch */
    struct retry_needs *retry; /* what a failed attempt has said, or NULL */
    uint64_t subject;  /* for escalations.h, if the request may need keys that it does not name; else 0 */
    uint64_t hint_id;  /* with a subject: see borrow_hints.h */
    bool is_predicted; /* the script is tried on `expected`, and not on its declared keys */
    struct expected_keys expected; /* valid with is_predicted */
};

/* ---- what a request needs ---- */

/* Adds what recent calls of a subject have turned out to need. */
static void add_escalations(const struct shard *shard, struct planned *p, uint64_t subject,
                            struct bytes first_key) {
    struct plan_needs *needs = &p->needs;
    p->subject = subject;
    needs->may_retry = true;
    /* A primary's script may link keys without holding back the clients. */
    needs->may_link |= (p->request->flags & REQUEST_FROM_PRIMARY) != 0;
    needs->all_shards |= escalations_has(shard, subject, first_key);
    p->hint_id = borrow_hints_id(subject, first_key);
    const struct borrow_hint *hint = borrow_hints_find(&shard->borrowers->hints, p->hint_id);
    needs->borrows = hint != NULL && hint->credit != 0 && !(p->request->flags & REQUEST_FROM_PRIMARY);
}

/* Plans the attempt of a script on the keys that its hint expects, if that predicts any. */
static void add_prediction(const struct shard *shard, struct planned *p, bool has_undo_log) {
    struct plan_needs *needs = &p->needs;
    struct borrow_hint *hint = borrow_hints_find(&shard->borrowers->hints, p->hint_id);
    if (hint == NULL || hint->templates.count == 0 || needs->borrows ||
        (p->request->flags & REQUEST_FROM_PRIMARY))
        return;
    borrow_hints_expect(shard, hint, p->request, (unsigned)p->keys.count, &p->expected);
    unsigned owner = 0;
    bool has_one_owner = key_list_has_one_owner(&p->expected.list, &owner);
    if (p->expected.predicted.len != 0 &&
        (!has_one_owner || needs->has_other_owners || owner != needs->owner)) {
        /* In cluster mode no key is lent, and the owner of the declared keys checks their slot. */
        bool may_move = has_undo_log && (shard->slots == NULL || (has_one_owner && p->keys.count == 0));
        p->is_predicted = may_move && borrow_hints_may_attempt(shard, hint);
        needs->borrows = !p->is_predicted;
    }
    if (!p->is_predicted) {
        borrow_hints_free_expected(&p->expected);
        return;
    }
    needs->owner = p->expected.list.items[0].owner;
    needs->has_other_owners = !has_one_owner;
}

/* Returns the subject of a SORT with patterns, and 0 for any other command. A primary's commands are not retried, and a
 * command that finds keys by itself cannot name them. Both need all shards. */
static uint64_t add_patterns(struct planned *p, const struct command *command, int argc,
                             const struct bytes *argv) {
    if (LIKELY(!request_finds_keys(command, argc, argv)) || p->needs.has_all_keys)
        return 0;
    bool can_name = command_has(command, TRAIT_KEY_PATTERNS) && !(p->request->flags & REQUEST_FROM_PRIMARY);
    p->needs.all_shards |= !can_name;
    return can_name ? SUBJECT_NO_SCRIPT : 0;
}

/* Adds what a command needs because of linked keys (linked_keys.h). Returns true if it may have to be retried with keys
 * of other shards. */
ATTR_NOINLINE static bool add_links(const struct shard *shard, struct planned *p,
                                    const struct command *command, int argc, const struct bytes *argv) {
    struct request *r = p->request;
    struct plan_needs *needs = &p->needs;
    if (needs->shard_count == 1 || (r->flags & REQUEST_IS_STREAMED))
        return false;
    enum linked linked = linked_keys_route(shard, command, argc, argv);
    /* An earlier command of the transaction may create the key, and so link it by default. A primary's transaction
     * cannot borrow. */
    if (linked == LINKED_REMOTE && r->multi != NULL &&
        (command_has(command, TRAIT_MOVES_LINKS) || (r->flags & REQUEST_FROM_PRIMARY)))
        linked = LINKED_NEW;
    needs->uses_owners |= linked == LINKED_LOCAL;
    needs->may_link |= linked >= LINKED_REMOTE;
    needs->all_shards |= linked == LINKED_NEW;
    if (linked == LINKED_NEW && !(r->flags & REQUEST_FROM_PRIMARY)) /* a primary is the only writer */
        r->flags |= REQUEST_HOLDS_CLIENTS;
    return linked == LINKED_REMOTE;
}

/* Finds the needs of a single command or script. Without valid keys, the command runs on the coordinator, where its
 * handler reports the error. */
static void find_command_needs(struct shard *shard, struct planned *p) {
    struct request *r = p->request;
    struct plan_needs *needs = &p->needs;
    if (command_keys_find(r->command, r->argc, r->argv, &p->keys) && p->keys.count != 0) {
        /* With SCOPE_KEY, the hash stands for argv[1] as the only key. See also route_linked. */
        if (LIKELY(!command_has(r->command, TRAIT_FOLLOWS_LINKS)) && r->command->parent == COMMAND_NONE)
            r->hash = keyhash_hash(r->argv[p->keys.index[0]], shard->engine.hash_seed);
        needs->owner = shard_of_key(shard->server, r->argv[p->keys.index[0]]);
    }
    needs->all_shards = r->command->scope == SCOPE_NODE;
    if (needs->has_all_keys)
        return;
    for (int k = 1; k < p->keys.count && !needs->has_other_owners; k++)
        needs->has_other_owners = shard_of_key(shard->server, r->argv[p->keys.index[k]]) != needs->owner;
    if (UNLIKELY(add_patterns(p, r->command, r->argc, r->argv) != 0)) {
        r->flags |= REQUEST_MAY_RETRY;
        add_escalations(shard, p, SUBJECT_NO_SCRIPT, r->argv[1]);
    }
    if (UNLIKELY(command_has(r->command, TRAIT_FOLLOWS_LINKS)) &&
        add_links(shard, p, r->command, r->argc, r->argv)) {
        needs->may_retry = true;
        r->flags |= REQUEST_MAY_RETRY;
    }
    if (r->command->merge != MERGE_NONE)
        needs->split = PLAN_FAN_OUT;
    if (LIKELY(r->command->group != GROUP_SCRIPTING))
        return;
    struct scripting_plan script = scripting_plan(shard, r->command, r->argc, r->argv);
    r->flags |= script.may_be_long ? REQUEST_MAY_BE_LONG : 0;
    needs->all_shards |= script.needs_all_shards;
    if (script.retry_subject == 0)
        return;
    add_escalations(shard, p, script.retry_subject, script.first_key);
    add_prediction(shard, p, script.has_undo_log);
}

/* Adds the needs that follow from the scope of one queued command. */
static void add_scope(const struct shard *shard, struct plan_needs *needs,
                      const struct multi_batch_item *item) {
    struct shard_set subscribers;
    switch (item->command->scope) {
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND:
        if (UNLIKELY(himport_is_set(item->command)))
            needs->conn = needs->is_irreversible = true;
        break;
    case SCOPE_CONN:
        needs->all_shards |= command_queries_all_shards(item->command);
        needs->is_irreversible |= item->command->attempt == ATTEMPT_IRREVERSIBLE;
        needs->conn = true;
        break;
    case SCOPE_SUBSCRIBERS:
        (void)pubsub_find_shards(shard, item->command, item->argv[1], &subscribers);
        shard_set_add_all(&needs->subscribers, &subscribers);
        break;
    case SCOPE_NODE: needs->all_shards = needs->conn = true; break;
    case SCOPE_ALL:
    case SCOPE_MULTI: needs->all_shards = true; break;
    }
}

/* Fills batch->keys, with the databases that queued SELECTs give them. */
static void add_exec_keys(const struct shard *shard, struct plan_needs *needs, const struct request *r) {
    struct multi_batch *batch = r->multi;
    struct key_list *keys = &batch->keys;
    int64_t db = batch->db, selected;
    bool has_script = false;
    keys->count = 0;
    needs->split = PLAN_ONE_PHASE;
    for (struct multi_batch_item *item = batch->items; item != NULL && item < batch->items + batch->count;
         item++) {
        if (item->command->id == COMMAND_SELECT) {
            if (num_parse_int(item->argv[1], &selected) && selected >= 0 && selected < shard->engine.db_count)
                db = selected;
            /* EXEC checks permissions again. If it denies SELECT, later commands use keys of another database.
             * Only an attempt can still get those. */
            needs->all_shards |= (r->user != 0 && batch->retry_subject == 0) || (batch->flags & CMD_NO_AUTH);
        }
        has_script |= item->command->group == GROUP_SCRIPTING;
        unsigned first = keys->count;
        key_list_add_command(keys, shard->server, item->command, item->argc, item->argv, (int)db);
        item->key_count = keys->count - first;
        for (unsigned k = first + 1; k < keys->count; k++)
            if (keys->items[k].owner != keys->items[first].owner)
                needs->split = PLAN_ONE_SHARD;
    }
    for (unsigned i = 0; i < batch->watched.count; i++)
        key_list_add(keys, shard->server, batch->watched.items[i].name, batch->watched.items[i].db);
    for (unsigned k = 0; has_script && k < keys->count; k++)
        keys->items[k].needs_value = true; /* a script can open every lent key */
    if (keys->count != 0)
        needs->has_other_owners = !key_list_has_one_owner(keys, &needs->owner);
    if (needs->has_other_owners)
        needs->owner = keys->items[0].owner;
}

/* True if the commands of an EXEC need no permission check when they run: each is allowed now, and none calls others
 * or asks for more. Only then can the EXEC be split, because shards get a new ACL at different times and its parts
 * could disagree. */
static bool is_allowed_in_advance(const struct shard *shard, const struct request *r) {
    for (unsigned i = 0; r->user != 0 && i < r->multi->count; i++) {
        const struct multi_batch_item *item = &r->multi->items[i];
        struct acl_request request = {ACL_CONTEXT_EXEC, item->command, item->argc, item->argv, r->multi->db};
        if (item->command->group == GROUP_SCRIPTING || command_has(item->command, TRAIT_ASKS_PERMISSION) ||
            !acl_enforce_is_allowed(shard, r->user, &request))
            return false;
    }
    return true;
}

/* The most that a command other than a script can add beyond about the size of its arguments; UINT32_MAX: unknown. */
static uint32_t estimate_growth(const struct command *command, int argc, const struct bytes *argv) {
    int64_t offset = 0;
    if (!(command->flags & CMD_AMPLIFIES))
        return 0;
    if (command->id == COMMAND_SETBIT || command->id == COMMAND_SETRANGE) {
        (void)num_parse_int(argv[2], &offset);
        return (uint32_t)CLAMP(offset / (command->id == COMMAND_SETBIT ? 8 : 1), 0, UINT32_MAX);
    }
    if (command->group != GROUP_JSON)
        return UINT32_MAX;
    for (int at = 2; at < argc; at += command->id == COMMAND_JSON_MSET ? 3 : argc)
        if (command_path_is_query(argv[at])) /* only such a path has several matches */
            return UINT32_MAX;
    return 0;
}

/* True if the transaction could pass the ceiling of a memory limit, so that it must be checked in one place
 * (nested_memory.h). */
static bool may_add_much(struct shard *shard, const struct multi_batch *batch) {
    enum { UNCHECKED_GROWTH_BYTES_MAX = 1 << 20 };
    if (!memory_limits_may_grow(memory_limits_of(shard, batch->db)) ||
        (batch->uses_conn && memory_limits_has_full_db(shard)))
        return true; /* cmd_memory_may_drain may refuse one of its commands */
    uint64_t bytes = 0;
    for (const struct multi_batch_item *item = batch->items; item < batch->items + batch->count; item++) {
        if (item->command->id == COMMAND_MOVE && !memory_limits_has_dbs(shard))
            continue; /* the value stays under the same limit */
        bytes += estimate_growth(item->command, item->argc, item->argv);
        if (bytes > UNCHECKED_GROWTH_BYTES_MAX ||
            (item->command->group == GROUP_SCRIPTING && (item->command->flags & CMD_MAY_WRITE)))
            return true;
    }
    return false;
}

static void find_exec_needs(struct shard *shard, struct planned *p) {
    struct request *r = p->request;
    struct multi_batch *batch = r->multi;
    struct plan_needs *needs = &p->needs;
    uint64_t subject = batch->is_pipeline ? SUBJECT_NO_SCRIPT : 0; /* a pipeline is always an attempt */
    bool has_missing_script = false, has_migrate = false;
    for (unsigned i = 0; i < batch->count; i++) {
        const struct multi_batch_item *item = &batch->items[i];
        add_scope(shard, needs, item);
        if (UNLIKELY(command_has(item->command, TRAIT_FOLLOWS_LINKS)) &&
            add_links(shard, p, item->command, item->argc, item->argv))
            subject = MAX_OF((uint64_t)SUBJECT_NO_SCRIPT, subject);
        struct scripting_plan script = scripting_plan(shard, item->command, item->argc, item->argv);
        r->flags |= script.may_be_long ? REQUEST_MAY_BE_LONG : 0;
        needs->all_shards |= script.needs_all_shards;
        subject = MAX_OF(script.retry_subject, subject);
        if (item->command->scope != SCOPE_CONN) {
            uint64_t of_patterns = add_patterns(p, item->command, item->argc, item->argv);
            subject = MAX_OF(of_patterns, subject);
        }
        /* A rollback does not unload a script, so a retry could find the missing one. */
        needs->is_irreversible |= has_missing_script && (command_has(item->command, TRAIT_SCRIPT_SOURCE) ||
                                                         item->command->attempt == ATTEMPT_LOADS_SCRIPT);
        has_missing_script |= script.is_missing;
        has_migrate |= item->command->id == COMMAND_MIGRATE;
    }
    r->flags |= batch->flags & CMD_ADMIN ? REQUEST_HOLDS_CLIENTS : 0;
    /* A BCAST client is told of the changes before an AUTH as its old user. Lent keys would report them too late. */
    needs->all_shards |= (batch->flags & CMD_NO_AUTH) && request_may_write(r) &&
                         pubsub_count_topics(shard->server, TOPIC_PREFIXES) != 0;
    /* MIGRATE would mistake a script's rollback for a concurrent write. A primary's commands cannot borrow. */
    needs->is_irreversible |= has_migrate || (needs->conn && (r->flags & REQUEST_FROM_PRIMARY));
    if (subject != 0)
        batch->retry_subject = subject ^ SUBJECT_IN_EXEC;
    add_exec_keys(shard, needs, r);
    batch->may_add_much = (batch->flags & (CMD_WRITE | CMD_MAY_WRITE)) && !batch->is_pipeline &&
                          memory_limits_apply(shard) && !(r->flags & REQUEST_FROM_PRIMARY) &&
                          may_add_much(shard, batch);
    if (needs->split == PLAN_ONE_PHASE &&
        (batch->may_add_much || !OPTIMIZATION(one_phase_exec) || !is_allowed_in_advance(shard, r)))
        needs->split = PLAN_ONE_SHARD;
    needs->watches = batch->watcher != NULL;
    needs->keeps_keys = shard->slots != NULL;
    if (batch->has_several_slots) /* only a borrower gets keys of several slots */
        needs->conn = needs->has_other_owners = true;
    if (batch->subscribes) /* subscriptions must not change while another transaction counts them */
        shard_set_add(&needs->subscribers, shard->index);
    /* Links within a shard need no undo log, unless the transaction cannot run on the owners of its keys. */
    if (UNLIKELY(needs->uses_owners) && batch->retry_subject == 0 && !(r->flags & REQUEST_FROM_PRIMARY) &&
        plan_choose(needs).method == PLAN_GLOBAL)
        batch->retry_subject = SUBJECT_NO_SCRIPT ^ SUBJECT_IN_EXEC;
    if (batch->retry_subject == 0)
        return;
    needs->uses_owners = false; /* an attempt that lacks a linked key is retried */
    /* An administrative command holds back the clients of all shards, so its transaction must stop them. */
    needs->all_shards |= (batch->flags & CMD_ADMIN) != 0;
    add_escalations(shard, p, batch->retry_subject, multi_batch_first_key(batch));
}

/* Fills `p` for the request. Call planned_deinit afterwards. */
static void find_needs(struct shard *shard, struct request *r, struct planned *p) {
    p->request = r;
    p->retry = NULL;
    p->is_predicted = false;
    p->subject = p->hint_id = 0;
    p->needs = (struct plan_needs){.shard_count = shard->server->shard_count,
                                   .coordinator = shard->index,
                                   .owner = shard->index,
                                   .has_all_keys = engine_has_all_keys(&shard->engine),
                                   .emits_events = shard->engine.ops.on_event != NULL};
    p->needs.orders_events = UNLIKELY(p->needs.emits_events) && request_may_write(r) &&
                             !(r->flags & REQUEST_IS_STREAMED) && event_order_is_observed(shard);
    command_keys_init(&p->keys);
    if (r->multi != NULL)
        find_exec_needs(shard, p);
    else
        find_command_needs(shard, p);
}

static inline void planned_deinit(struct planned *p) {
    command_keys_deinit(&p->keys);
    if (UNLIKELY(p->is_predicted))
        borrow_hints_free_expected(&p->expected);
}

/* ---- starting ---- */

/* True if a script that stops all shards may link keys. It has no undo log then, so nothing keeps it from doing so. */
static bool script_may_link(const struct shard *shard, const struct planned *p) {
    return (p->subject & ~(uint64_t)SUBJECT_IN_EXEC) > SUBJECT_NO_SCRIPT && shard->slots == NULL &&
           !shard->engine.is_replica && request_may_write(p->request);
}

static void start_global(struct shard *shard, const struct planned *p) {
    struct request *r = p->request;
    bool may_link = script_may_link(shard, p) && !(r->flags & REQUEST_HOLDS_CLIENTS);
    bool is_linking = may_link && linked_keys_begin_script(shard->server);
    if (may_link && !is_linking)
        r->flags |= REQUEST_HOLDS_CLIENTS;
    txn_global_begin(shard, r, p->retry != NULL ? &p->retry->random : NULL, is_linking);
}

/* Sends the request in this iteration's multicast. Its reply position must be open. This may free the request's
 * multi_batch. */
static void start(struct shard *shard, struct planned *p, enum plan_method method) {
    struct request *r = p->request;
    if ((method == PLAN_PUBLISHING || method == PLAN_LEND) && !shard_set_is_empty(&p->needs.subscribers))
        r->publish = publish_txn_new(&p->needs.subscribers);
    switch (method) {
    case PLAN_ONE_SHARD: lock_wait_send(shard, p->needs.owner, deferred_new(shard, r), 0); break;
    case PLAN_FAN_OUT: fanout_split(shard, r, p->keys.count); break;
    case PLAN_ONE_PHASE:
        r->user = 0; /* the parts check no permissions; see is_allowed_in_advance */
        txn_one_phase_begin(shard, r, &p->needs.subscribers);
        break;
    case PLAN_PUBLISHING: txn_publishing_begin(shard, r, p->needs.owner); break;
    case PLAN_LEND:
        if (p->is_predicted && p->retry == NULL)
            txn_lend_begin_attempt(shard, r, &p->expected.list);
        else
            txn_lend_begin(shard, r, p->retry);
        break;
    case PLAN_BORROW:
        txn_borrow_begin(shard, r,
                         (struct txn_borrow_options){p->subject, p->hint_id, p->retry, scripting_suspend,
                                                     scripting_run_bytes});
        break;
    case PLAN_GLOBAL: start_global(shard, p); break;
    }
}

static void add_woken_keys(const struct shard *shard, const struct key_list *keys, struct wake_plan *wakes) {
    for (unsigned i = 0; i < keys->count; i++)
        wake_plan_add_key(wakes, shard->server, keyhash_hash(keys->items[i].name, shard->engine.hash_seed));
}

/* Finds the blocked clients' keys that the request may fill. A global transaction serves them itself, and a borrower
 * knows them only when it takes its place. */
static void find_woken(const struct shard *shard, const struct planned *p, enum plan_method method,
                       struct wake_plan *wakes) {
    wake_plan_init(wakes);
    if (method == PLAN_GLOBAL || method == PLAN_BORROW || !request_may_write(p->request))
        return;
    wake_plan_add_request(wakes, shard, p->request);
    if (UNLIKELY(p->is_predicted))
        add_woken_keys(shard, &p->expected.list, wakes);
    if (LIKELY(p->retry == NULL))
        return;
    struct key_list lent = {};
    txn_retry_list_keys(&p->retry->keys, shard->server, &lent);
    add_woken_keys(shard, &lent, wakes);
    key_list_deinit(&lent);
}

/* Like start, and has the clients served that the request may wake. */
static void start_and_serve(struct shard *shard, struct planned *p, enum plan_method method) {
    struct conn *conn = p->request->to.conn;
    struct wake_plan wakes;
    find_woken(shard, p, method, &wakes);
    (void)txn_serve_prepare(shard, conn, p->request, &wakes);
    start(shard, p, method);
    txn_serve_follow(shard, conn, &wakes);
}

void route_planned(struct shard *shard, struct conn *conn, struct request *r) {
    struct planned p;
    find_needs(shard, r, &p);
    struct plan plan = plan_choose(&p.needs);
    struct wake_plan wakes;
    find_woken(shard, &p, plan.method, &wakes);
    if (txn_serve_prepare(shard, conn, r, &wakes))
        route_note_ordered(shard, conn);
    if (plan.method == PLAN_ONE_SHARD) {
        route_to(shard, conn, p.needs.owner, r);
    } else {
        route_open_ordered(shard, conn, r);
        start(shard, &p, plan.method);
        if (plan.method != PLAN_BORROW) /* the connection waits for it */
            turn_note_txn(shard, r, p.needs.owner);
        plan.sets_wait_position |= (r->flags & REQUEST_HOLDS_CLIENTS) != 0;
    }
    txn_serve_follow(shard, conn, &wakes);
    if (plan.sets_wait_position)
        conn->wait_position = conn->order.next;
    planned_deinit(&p);
}

bool route_planned_pipeline(struct shard *shard, struct conn *conn, struct request *r) {
    struct planned p;
    find_needs(shard, r, &p);
    enum plan_method method = plan_choose(&p.needs).method;
    if (method != PLAN_GLOBAL) {
        route_open_ordered(shard, conn, r);
        start_and_serve(shard, &p, method);
    }
    planned_deinit(&p);
    return method != PLAN_GLOBAL;
}

void route_to_all(struct shard *shard, struct conn *conn, struct request *r) {
    struct shard_set all = server_all_shards(shard->server);
    struct wake_plan wakes;
    wake_plan_init(&wakes);
    wake_plan_add_request(&wakes, shard, r);
    (void)txn_serve_prepare(shard, conn, r, &wakes);
    route_open_ordered(shard, conn, r);
    fanout_multicast(shard, r, &all);
    txn_serve_follow(shard, conn, &wakes);
}

static void start_again(struct shard *shard, struct txn_retry *retry) {
    struct planned p;
    find_needs(shard, &retry->deferred->request, &p);
    p.needs.split = PLAN_ONE_SHARD;
    p.retry = &retry->needs;
    shard_set_add_all(&p.needs.subscribers, &retry->needs.subscribers);
    p.needs.all_shards |= retry->needs.method == RETRY_STOP;
    p.needs.borrows = retry->needs.method == RETRY_BORROW;
    p.needs.lends = retry->needs.method == RETRY_LEND;
    /* An attempt has lacked a key. The calls that arrive before this one has succeeded need not fail too. */
    if (p.needs.borrows && retry->needs.age == 0)
        borrow_hints_get(&shard->borrowers->hints, p.hint_id)->credit = BORROW_HINTS_CREDIT;
    enum plan_method method = retry->needs.method == RETRY_STOP ? PLAN_GLOBAL : plan_choose(&p.needs).method;
    if (method == PLAN_GLOBAL && p.request->multi != NULL && p.request->multi->is_pipeline)
        reply_deliver(shard, &p.request->to, buf_span_plain(BYTES_NONE), shard->index, 0);
    else
        start_and_serve(shard, &p, method);
    planned_deinit(&p);
}

void route_retry_due(struct shard *shard) {
    struct txn_retry *retry;
    while (UNLIKELY((retry = txn_retry_take_due(shard)) != NULL)) {
        const struct request *r = &retry->deferred->request;
        route_note_ordered(shard, r->to.conn);
        if (r->command->merge == MERGE_CURSOR)
            route_scan_resume(shard, r);
        else if (r->flags & REQUEST_IS_REPEATED)
            route_write_steps_send(shard, r, retry->write_step, retry->deferred->ticks);
        else
            start_again(shard, retry);
        txn_retry_free(retry);
    }
}
