/* cmd_slot_migration.c: CLUSTER MIGRATION for operators, and CLUSTER SYNCSLOTS from other nodes. On shard 0.
 *
 * Valkey's CLUSTER MIGRATESLOTS is refused, but a replica can follow a Valkey primary that uses it. Such a replica
 * also keeps the open slots of a move key by key through a failover, because Valkey sends it each SETSLOT. */
#include "cluster/replication/repl_names.h"
#include "core/base/mem.h"
#include "core/handlers/cmd.h"
#include "shards/cluster/migration/slot_internal.h"
#include "shards/request/inflight/deferred.h"

/* Returns the state of the slot migrations. Outside cluster mode and during shutdown, replies with an error and returns
 * NULL. */
static struct slot_tasks *tasks_of(struct exec *x) {
    const struct shard *shard = x->host;
    if (shard->migration->tasks == NULL)
        resp_err(x->out, REPLY_ERR_CLUSTER_OFF);
    else if (atomic_load(&shard->server->is_stopping))
        resp_errorf(x->out, "ERR The server is shutting down");
    else
        return shard->migration->tasks;
    return NULL;
}

/* Parses the slot ranges from argv[first] on into the task, and makes their owner the task's source. Returns that
 * owner, or CLUSTER_VIEW_NONE after replying with an error. */
static unsigned read_slots(struct exec *x, int first, struct slot_task *task) {
    const struct cluster_view *view = slots_view(x->host);
    char error[SLOT_TASK_ERROR_SIZE];
    unsigned owner = CLUSTER_VIEW_NONE;
    if (x->argc <= first || (x->argc - first) % 2 != 0)
        cmd_reply_arity(x);
    else if (repl_names_are_exchanged(x->engine))
        resp_errorf(x->out, "ERR " REPL_NAMES_EXCHANGED_ERROR);
    else if (!slot_task_parse_ranges(x->argc - first, x->argv + first, &task->slots, error) ||
             (owner = slot_task_find_owner(&task->slots, view, error)) == CLUSTER_VIEW_NONE)
        resp_errorf(x->out, "ERR %s", error);
    else
        memcpy(task->source, view->nodes[owner].id, sizeof task->source);
    return owner;
}

/* ---- CLUSTER MIGRATION ---- */

static void run_migration_import(struct exec *x, struct slot_tasks *tasks) {
    struct slot_task task = {.is_import = true};
    unsigned owner = read_slots(x, 3, &task);
    if (owner == CLUSTER_VIEW_MYSELF)
        resp_errorf(x->out, "ERR this node is already the owner of the slot range");
    if (owner == CLUSTER_VIEW_MYSELF || owner == CLUSTER_VIEW_NONE)
        return;
    if (tasks->current != NULL && tasks->current->state == SLOT_TASK_FAILED)
        (void)slot_tasks__cancel(x->host, "new import requested");
    if (tasks->current != NULL) {
        resp_errorf(x->out, "ERR another ASM task is already in progress");
        return;
    }
    server_make_id(task.id);
    memcpy(task.dest, slots_view(x->host)->nodes[CLUSTER_VIEW_MYSELF].id, sizeof task.dest);
    resp_bulk_cstr(x->out, slot_tasks__add(x->host, &task)->id);
}

static bool is_selected(const struct exec *x, const struct slot_task *task) {
    return task != NULL && (x->argc == 4 || bytes_equal(x->argv[4], bytes_cstr(task->id)));
}

static void reply_status(struct exec *x, const struct slot_tasks *tasks) {
    const struct slot_task *archive = tasks->archive.items;
    size_t archived = tasks->archive.count, mark = resp_defer(x->out), count = 0;
    for (size_t i = 0; i <= archived; i++) {
        const struct slot_task *task = i == 0 ? tasks->current : &archive[archived - i];
        if (is_selected(x, task)) {
            slot_task_put_status(task, x->out);
            count++;
        }
    }
    resp_defer_array(x->out, mark, count);
}

static void run_migration(struct exec *x, struct slot_tasks *tasks) {
    bool is_cancel = bytes_is_word(x->argv[2], "cancel");
    int argc = bytes_is_word(x->argv[3], "all") ? 4 : bytes_is_word(x->argv[3], "id") ? 5 : 0;
    if (bytes_is_word(x->argv[2], "import"))
        run_migration_import(x, tasks);
    else if (argc == 0 || !(is_cancel || bytes_is_word(x->argv[2], "status")))
        resp_errorf(x->out, "ERR unknown argument");
    else if (x->argc != argc)
        cmd_reply_arity(x);
    else if (is_cancel)
        resp_int(x->out, is_selected(x, tasks->current) && slot_tasks__cancel(x->host, "user request"));
    else
        reply_status(x, tasks);
}

/* CLUSTER MIGRATION IMPORT first last [first last ...] | (CANCEL | STATUS) (ID id | ALL)
 *
 * If the current attempt has ended, the reply waits for its cleanup. So a client that learns of the end can start the
 * next task at once. */
void cmd_cluster_migration(struct exec *x) {
    struct slot_tasks *tasks = tasks_of(x);
    size_t mark = resp_defer(x->out);
    if (tasks == NULL)
        return;
    run_migration(x, tasks);
    if (x->is_nested || !(tasks->importer || tasks->exporter) || !slot_task_has_ended(tasks->current))
        return;
    link_push_back(&tasks->replies, &deferred_hold_reply(x, mark)->link);
}

/* CLUSTER MIGRATESLOTS, GETSLOTMIGRATIONS and CANCELSLOTMIGRATIONS */
void cmd_cluster_valkey_migration(struct exec *x) {
    resp_errorf(x->out, SLOT_TASK_VALKEY_ERROR);
}

/* ---- CLUSTER SYNCSLOTS from a destination ---- */

static const struct request *request_of(const struct exec *x) {
    return ((const struct shard *)x->host)->run->request;
}

/* SYNCSLOTS CONF stores the peer's options in its connection, which may belong to another shard. That shard does not
 * access the options meanwhile, because the connection's later commands wait for this reply. */
static void on_conf(struct exec *x, [[maybe_unused]] struct slot_tasks *tasks) {
    struct shard_conn *state = shard_conn_of(request_of(x)->to.conn);
    if (state->slot_peer == NULL)
        state->slot_peer = mem_zalloc(sizeof *state->slot_peer);
    for (int i = 3; i + 1 < x->argc; i += 2) {
        if (bytes_is_word(x->argv[i], "capa") && bytes_is_word(x->argv[i + 1], REPL_LEVEL_CAPABILITY))
            state->slot_peer->is_basalt = true;
        if (bytes_is_word(x->argv[i], "node-id") &&
            !slot_task_parse_id(x->argv[i + 1], state->slot_peer->node_id)) {
            resp_errorf(x->out, "ERR Invalid node id");
            return;
        }
    }
    if (state->slot_peer->is_basalt)
        RESP_SIMPLE_LIT(x->out, "OK basalt");
    else
        resp_ok(x->out);
}

/* Makes room for the next attempt of the node `caller`. A destination that has lost its power closes no connection, so
 * its export would otherwise hold up its successor's until repl-timeout. */
static void end_abandoned_export(struct shard *shard, struct slot_tasks *tasks, const char *caller) {
    if (tasks->exporter == NULL || slot_task_is_committed(tasks->current))
        return;
    if (strcmp(caller, tasks->current->dest) == 0)
        slot_task_fail(tasks->current, "the destination has started again");
    else if (slot_exporter__is_stalled(shard, tasks->exporter))
        slot_task_fail(tasks->current, "no progress within cluster-node-timeout, and another node waits");
}

static void on_sync(struct exec *x, struct slot_tasks *tasks) {
    struct slot_task task = {.state = SLOT_TASK_WAIT_RDBCHANNEL};
    unsigned owner = read_slots(x, 4, &task);
    if (owner == CLUSTER_VIEW_NONE)
        return;
    const struct slot_peer *peer = shard_conn_of(request_of(x)->to.conn)->slot_peer;
    if (!slot_task_parse_id(x->argv[3], task.id) || peer == NULL ||
        !slot_task_parse_id(bytes_cstr(peer->node_id), task.dest)) {
        resp_errorf(x->out, "ERR Invalid task id, or no SYNCSLOTS CONF NODE-ID");
    } else if (owner != CLUSTER_VIEW_MYSELF) {
        resp_errorf(x->out, "ERR This node is not the owner of the slots");
    } else if (!slot_tasks__knows_dest(x->host, &task)) {
        resp_errorf(x->out, "ERR Unknown destination node; add it with CLUSTER MEET");
    } else if (tasks->exporter != NULL || slots_view(x->host)->paused_for != CLUSTER_VIEW_NONE) {
        end_abandoned_export(x->host, tasks, task.dest);
        resp_errorf(x->out, "NOTREADY Another slot migration is in progress");
    } else if (tasks->current != NULL) {
        /* The error is not NOTREADY, which would leave two nodes that import from each other waiting. */
        resp_errorf(x->out, "ERR another ASM task is already in progress");
    } else {
        tasks->exporter =
            slot_exporter__new(x->engine->config, slot_tasks__add(x->host, &task), request_of(x));
        RESP_SIMPLE_LIT(x->out, "RDBCHANNELSYNCSLOTS");
    }
}

static void on_rdbchannel(struct exec *x, struct slot_tasks *tasks) {
    if (tasks->exporter == NULL || tasks->current->state != SLOT_TASK_WAIT_RDBCHANNEL ||
        !bytes_equal(x->argv[3], bytes_cstr(tasks->current->id))) {
        resp_errorf(x->out, "ERR No slot migration task waits for this channel");
        return;
    }
    slot_exporter__attach(tasks->exporter, request_of(x));
    RESP_SIMPLE_LIT(x->out, "SLOTSSNAPSHOT");
}

/* SYNCSLOTS ACK gets an empty reply, because its connection carries the stream of writes. */
static void on_ack(struct exec *x, struct slot_tasks *tasks) {
    int64_t offset;
    if (tasks->exporter != NULL && num_parse_int(x->argv[4], &offset))
        slot_exporter__acknowledge(tasks->exporter, request_of(x), offset);
    deferred_reply(x->host, deferred_begin(x));
}

/* ---- CLUSTER SYNCSLOTS from a source ---- */

/* SYNCSLOTS RENOUNCE source first last [first last ...]; see slot_pause.c. An attempt that is still connecting cannot
 * be the one that the source has paused for, because a paused source accepts none. */
static void on_renounce(struct exec *x, struct slot_tasks *tasks) {
    struct slot_task asked = {0};
    if (x->argc % 2 != 0 || !slot_task_parse_id(x->argv[3], asked.source) ||
        !slot_task_parse_ranges(x->argc - 4, x->argv + 4, &asked.slots, asked.last_error)) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    struct slot_change change = {
        .kind = SLOT_CHANGE_RENOUNCE, .slots = &asked.slots, .peer_id = asked.source};
    uint64_t revision = tasks->renouncing == NULL ? slot_tasks__change(x->host, change) : 0;
    if (revision == 0) {
        resp_int(x->out, 0);
        return;
    }
    SLOT_SET_EACH(slot, &asked.slots) {
        if (tasks->importer != NULL && tasks->current->state != SLOT_TASK_CONNECTING &&
            slot_set_has(&tasks->current->slots, slot))
            slot_task_fail(tasks->current, "the source has given up the hand-over");
    }
    tasks->renounced_revision = revision;
    tasks->renouncing = deferred_begin(x);
}

/* ---- CLUSTER SYNCSLOTS from this node's primary ---- */

/* Redis sends CONF ASM-TASK text. Valkey sends ESTABLISH SOURCE id NAME job SLOTSRANGE first last ..., and later
 * FINISH STATE SUCCESS|FAILED .... The other subcommands do not concern a replica. */
static void follow_primary(struct exec *x, const struct slot_tasks *tasks) {
    struct slot_task task = {.is_import = true};
    bool is_known = false;
    if (x->argc == 5 && bytes_is_word(x->argv[3], "asm-task")) {
        migration_follow_task(x->host, x->argv[4]);
    } else if (x->argc > 9 && bytes_is_word(x->argv[2], "establish")) {
        is_known = slot_task_parse_ranges(x->argc - 8, x->argv + 8, &task.slots, task.last_error);
    } else if (x->argc > 4 && bytes_is_word(x->argv[2], "finish") && tasks->primary_task != NULL) {
        is_known = true;
        task.slots = tasks->primary_task->slots;
        task.state = bytes_is_word(x->argv[4], "success") ? SLOT_TASK_COMPLETED : SLOT_TASK_FAILED;
    }
    if (is_known)
        slot_tasks__follow(x->host, &task);
}

/* CLUSTER SYNCSLOTS. Only other nodes and this node's primary get here; admission refuses ordinary clients. */
void cmd_cluster_syncslots(struct exec *x) {
    static const struct {
        const char *name;
        int argc_min;
        void (*run)(struct exec *x, struct slot_tasks *tasks);
    } subcommands[] = {{"conf", 5, on_conf},
                       {"sync", 6, on_sync},
                       {"rdbchannel", 4, on_rdbchannel},
                       {"ack", 5, on_ack},
                       {"renounce", 6, on_renounce}};
    struct shard *shard = x->host;
    if (x->is_from_primary) {
        if (shard->migration->tasks != NULL && slots_view(shard)->primary != CLUSTER_VIEW_NONE)
            follow_primary(x, shard->migration->tasks);
        resp_ok(x->out);
        return;
    }
    struct slot_tasks *tasks = tasks_of(x);
    if (tasks == NULL)
        return;
    migration__wake(shard);
    for (size_t i = 0; i < COUNT_OF(subcommands) && !x->is_nested; i++) {
        if (bytes_is_word(x->argv[2], subcommands[i].name) && x->argc >= subcommands[i].argc_min) {
            subcommands[i].run(x, tasks);
            return;
        }
    }
    resp_err(x->out, REPLY_ERR_SYNTAX);
}
