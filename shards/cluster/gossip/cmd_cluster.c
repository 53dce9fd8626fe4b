/* cmd_cluster.c: passes CLUSTER subcommands to the state machine, and delays their replies until the state that they
 * saw is in force on all shards (I3 of gossip_internal.h).
 *
 * Queries run on the client's shard. Changes run on shard 0, after each shard has reported whether it has keys that
 * forbid the change.
 *
 * A SETSLOT NODE that gives away a slot which is not MIGRATING pauses all shards until nodes.conf is saved. That
 * form, and a SETSLOT inside MULTI, reply without waiting for the replicas. After UNCONFIRMED, a change may still
 * take effect, unless a later SETSLOT replaces it. */
#include "core/base/mem.h"
#include "core/command/command_id.h"
#include "core/config/sections/replication.h"
#include "core/exec/hidden_slots.h"
#include "core/handlers/cmd.h"
#include "shards/cluster/gossip/gossip_internal.h"
#include "shards/cluster/migration/migration.h"
#include "shards/replication/role/replication.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/slots/shard_ports.h"
#include "shards/request/slots/slots.h"

/* A command whose reply is written but not yet sent. */
struct gossip_call {
    struct message message;
    struct link link;
    struct deferred *deferred;
    uint64_t version;
    uint64_t revision; /* of the slot record, until that is confirmed; otherwise 0 */
    int64_t since_ms;
};

/* Returns the host of the cluster state. Outside cluster mode, replies with an error and returns NULL. */
static struct gossip_host *host_of(struct exec *x) {
    const struct shard *shard = x->host;
    if (!shard->server->gossip)
        shard_ports_refuse(x);
    return shard->server->gossip;
}

static struct gossip_request request_of(const struct exec *x) {
    return (struct gossip_request){.id = x->command->id, .argc = x->argc, .argv = x->argv, .out = x->out};
}

/* ---- held replies ---- */

static void on_released(struct shard *shard, struct message *message) {
    struct gossip_call *call = CONTAINER_OF(message, struct gossip_call, message);
    deferred_reply(shard, call->deferred);
    mem_free(call);
}

/* True if the shards have the current version of the state. The caller holds the mutex. */
static bool is_applied(const struct gossip_host *host) {
    return gossip_version(host->gossip) <= host->applied_version;
}

static void hold_reply(struct gossip_host *host, struct deferred *deferred, uint64_t revision) {
    struct gossip_call *call = mem_alloc_uncounted(sizeof *call);
    *call = (struct gossip_call){.message.run = on_released,
                                 .deferred = deferred,
                                 .version = gossip_version(host->gossip),
                                 .revision = revision,
                                 .since_ms = gossip_host__now_ms(host)};
    link_push_back(&host->waiting, &call->link);
}

void cmd_cluster__release(struct shard *shard, uint64_t version) {
    struct gossip_host *host = shard->server->gossip;
    struct link due;
    link_init_head(&due);
    gossip_host__lock(host);
    dcheck(host->is_stopped || version <= host->saved_version); /* I2 of gossip_internal.h */
    host->applied_version = version;
    LINK_FOR_EACH_SAFE (struct gossip_call, call, &host->waiting, link) {
        if (call->version > version || call->revision != 0)
            continue;
        link_remove(&call->link);
        link_push_back(&due, &call->link);
    }
    gossip_host__unlock(host);
    LINK_POP_EACH (struct gossip_call, call, &due, link)
        shard_send(shard, call->deferred->owner, &call->message);
}

void cmd_cluster__note_confirmed(struct shard *shard, uint64_t revision) {
    struct gossip_host *host = shard->server->gossip;
    uint64_t version = gossip_version(gossip_host__lock(host));
    LINK_FOR_EACH (struct gossip_call, call, &host->waiting, link) {
        if (call->revision == 0 || call->revision > revision)
            continue;
        call->revision = 0;
        call->version = version;
        host->unconfirmed_count--;
    }
    gossip_host__unlock(host);
    cmd_cluster__release(shard, host->applied_version);
}

/* Without min-replicas-to-ack the change is in force already, so the reply stays. */
void cmd_cluster__give_up(struct shard *shard, uint64_t version) {
    struct gossip_host *host = shard->server->gossip;
    if (LIKELY(host->unconfirmed_count == 0))
        return;
    const struct config *config = shard->engine.config;
    int64_t overdue_ms = gossip_host__now_ms(host) - config_replication(config)->min_replicas_ack_timeout;
    gossip_host__lock(host);
    LINK_FOR_EACH (struct gossip_call, call, &host->waiting, link) {
        if (call->revision == 0 || (call->version > version && call->since_ms > overdue_ms))
            continue;
        call->revision = 0;
        host->unconfirmed_count--;
        if (config_replication(config)->min_replicas_to_ack == 0)
            continue;
        call->deferred->reply.len = 0;
        BUF_PUT_LIT(&call->deferred->reply,
                    "-UNCONFIRMED The outcome is unknown: too few replicas have acknowledged the change "
                    "(min-replicas-to-ack); repeat the command on the shard's primary\r\n");
    }
    gossip_host__unlock(host);
    cmd_cluster__release(shard, host->applied_version);
}

/* ---- queries ---- */

void cmd_cluster_query(struct exec *x) {
    const struct shard *shard = x->host;
    struct gossip_host *host = shard->server->gossip;
    struct gossip_request request = request_of(x);
    size_t start = resp_defer(x->out);
    if (!host) {
        shard_ports_describe(x);
        return;
    }
    struct buf extra_info = {0};
    if (request.id == COMMAND_CLUSTER_INFO)
        migration_describe(host->server, &extra_info);
    const struct conn *conn = shard->run->request ? shard->run->request->to.conn : NULL;
    request.is_tls = conn && conn->is_tls; /* a constant field, so any shard may read it */
    request.extra_info = buf_bytes(&extra_info);
    gossip_command(gossip_host__lock(host), &request);
    buf_deinit(&extra_info);
    if (!is_applied(host) && !x->is_nested)
        hold_reply(host, deferred_hold_reply(x, start), 0);
    gossip_host__unlock(host);
}

/* ---- changes ---- */

/* This shard's part of gossip_request.has_keys: for SETSLOT, whether it has keys in that slot, and otherwise whether it
 * has any. */
static bool has_keys(struct shard *shard, const struct command *command, const struct bytes *argv) {
    unsigned slot;
    if (command->id != COMMAND_CLUSTER_SETSLOT)
        return hidden_slots_visible_keys(&shard->engine, 0) != 0;
    return slot_parse(argv[2], &slot) && hidden_slots_visible_in_slot(&shard->engine, slot) != 0;
}

static bool changes_moving_slot(const struct server *server, const struct gossip_request *request) {
    unsigned slot;
    return request->id == COMMAND_CLUSTER_SETSLOT && slot_parse(request->argv[2], &slot) &&
           migration_is_moving(server->shards[0], slot);
}

/* Runs a subcommand that changes the state, unless a shutdown, a slot migration or replication forbids it. The caller
 * holds the mutex. */
static void run_change(struct gossip_host *host, const struct gossip_request *request) {
    if (host->state == GOSSIP_BUS_STOPPED)
        resp_errorf(request->out, "ERR The server is shutting down");
    else if (changes_moving_slot(host->server, request))
        resp_errorf(
            request->out,
            "ERR The slot is in an active atomic slot migration; end it first with CLUSTER MIGRATION CANCEL");
    else if (request->id != COMMAND_CLUSTER_FAILOVER ||
             replication_admit_promotion(host->server, request->out))
        gossip_command(host->gossip, request);
    gossip_host__wake(host);
}

static void check_keys(struct shard *shard, const void *input, void *result) {
    const struct deferred *deferred = input;
    *(bool *)result = has_keys(shard, deferred->request.command, deferred->argv);
}

static void on_keys_checked(struct shard *shard, struct scatter_gather *gather,
                            [[maybe_unused]] struct resp_out *unused) {
    struct gossip_host *host = shard->server->gossip;
    struct deferred *deferred = scatter_gather_input(gather);
    const struct request *r = &deferred->request;
    struct resp_out out;
    struct gossip_request request = {.id = r->command->id, .argc = r->argc, .argv = r->argv, .out = &out};
    resp_out_init(&out, &deferred->reply, r->proto);
    for (unsigned i = 0; i < scatter_gather_count(gather); i++)
        request.has_keys |= *(const bool *)scatter_gather_result(gather, i);
    gossip_host__lock(host);
    run_change(host, &request);
    bool is_setslot = request.id == COMMAND_CLUSTER_SETSLOT && deferred->reply.ptr[0] == '+';
    uint64_t revision = is_setslot ? gossip_moves_revision(host->gossip) : 0;
    bool is_held = !is_applied(host) || revision != 0;
    host->unconfirmed_count += revision != 0;
    if (is_held)
        hold_reply(host, deferred, revision);
    gossip_host__unlock(host);
    if (!is_held)
        deferred_reply(shard, deferred);
}

/* Runs a change inside a global transaction, which holds all batons and cannot defer its reply. It blocks until the bus
 * thread has saved the change, and installs the view directly. A new role takes effect only after the transaction. */
static void change_now(struct exec *x, struct gossip_host *host) {
    struct gossip_request request = request_of(x);
    struct cluster_view *view = NULL;
    for (unsigned i = 0; i < host->server->shard_count; i++)
        request.has_keys |= has_keys(host->server->shards[i], x->command, x->argv);
    gossip_host__lock(host);
    atomic_store(&host->is_in_transaction, true);
    run_change(host, &request);
    pthread_cond_broadcast(&host->changed);
    io_wake(host->server->shards[0]->io); /* for gossip_host_run */
    for (uint64_t version = gossip_version(host->gossip);
         host->saved_version < version && host->state != GOSSIP_BUS_STOPPED;)
        pthread_cond_wait(&host->changed, &host->mutex);
    if (host->saved.role.serial == host->role_serial ||
        (request.id == COMMAND_CLUSTER_SETSLOT && host->saved.role.is_replica)) {
        view = host->saved.view;
        host->saved.view = NULL;
    }
    gossip_host__unlock(host);
    if (view)
        slots_install_now(host->server, view);
}

/* True for a SETSLOT NODE that gives away a slot which is not MIGRATING. Such a slot accepts new keys, so no write may
 * run between the check for keys and the new view. The command is therefore retried as a global transaction. */
static bool gives_away_writable_slot(const struct exec *x) {
    const struct cluster_view *view = slots_view(x->host);
    unsigned slot;
    return x->command->id == COMMAND_CLUSTER_SETSLOT && x->argc == 5 && bytes_is_word(x->argv[3], "node") &&
           slot_parse(x->argv[2], &slot) && view->owner[slot] == CLUSTER_VIEW_MYSELF &&
           view->migrating_to[slot] == CLUSTER_VIEW_NONE &&
           !bytes_equal(x->argv[4], bytes_cstr(view->nodes[CLUSTER_VIEW_MYSELF].id));
}

/* Valkey sends SETSLOT to its replicas, which need not be in cluster mode. */
static void follow_setslot(struct exec *x) {
    struct gossip_host *host = ((const struct shard *)x->host)->server->gossip;
    resp_ok(x->out);
    if (!host)
        return;
    gossip_follow_setslot(gossip_host__lock(host), x->argc, x->argv);
    gossip_host__unlock_and_wake(host);
}

void cmd_cluster_change(struct exec *x) {
    static const struct scatter_gather_ops ops = {
        .result_bytes = sizeof(bool), .collect = check_keys, .finish = on_keys_checked};
    if (x->is_from_primary) {
        follow_setslot(x);
        return;
    }
    struct gossip_host *host = host_of(x);
    if (host && x->is_nested) {
        change_now(x, host);
    } else if (host && gives_away_writable_slot(x)) {
        x->needs_retry = true;
    } else if (host) {
        scatter_gather_start_silent(x->host, &ops, deferred_begin(x));
    }
}

void gossip_host_debug(struct exec *x) {
    struct gossip_host *host = host_of(x);
    struct gossip_request request = request_of(x);
    if (!host)
        return;
    gossip_debug(gossip_host__lock(host), &request);
    gossip_host__unlock_and_wake(host);
}

void cmd_cluster_help(struct exec *x) {
    static const char *const lines[] = {
        "INFO | NODES | SHARDS | SLOTS | LINKS",
        "    Describe the cluster's state, its nodes, their slots, or this node's bus connections.",
        "MYID | MYSHARDID",
        "    Return the ID of this node or of its shard.",
        "REPLICAS <node-id> | COUNT-FAILURE-REPORTS <node-id>",
        "    List a primary's replicas, or count the primaries that cannot reach a node.",
        "KEYSLOT <key> | COUNTKEYSINSLOT <slot> | GETKEYSINSLOT <slot> <count>",
        "    Return a key's slot, or count or list the keys in a slot.",
        "SLOT-STATS SLOTSRANGE <first> <last> | SLOT-STATS ORDERBY <metric> [LIMIT <count>] [ASC|DESC]",
        "    Return usage statistics by slot.",
        "MEET <ip> <port> [<bus-port>] | FORGET <node-id>",
        "    Add a node to the cluster, or remove one.",
        "RESET [SOFT|HARD]",
        "    Forget all nodes and slots. HARD also replaces the ID and clears the epochs.",
        "REPLICATE <node-id>",
        "    Become a replica of that primary.",
        "FAILOVER [FORCE|TAKEOVER]",
        "    Replace the primary. FORCE does not wait for it; TAKEOVER also skips the election.",
        "ADDSLOTS <slot> ... | ADDSLOTSRANGE <first> <last> ...",
        "    Take unassigned slots.",
        "DELSLOTS <slot> ... | DELSLOTSRANGE <first> <last> ... | FLUSHSLOTS",
        "    Unassign slots in this node's view. FLUSHSLOTS unassigns all of its own.",
        "SETSLOT <slot> (IMPORTING <node-id> | MIGRATING <node-id> | NODE <node-id> | STABLE)",
        "    Start, finish or cancel moving a slot key by key.",
        "MIGRATION IMPORT <first> <last> ... | MIGRATION (STATUS | CANCEL) (ID <task-id> | ALL)",
        "    Move slots to this node atomically, or report on or cancel such a task.",
        "BUMPEPOCH | SET-CONFIG-EPOCH <epoch>",
        "    Take the highest config epoch, or set that of a new node.",
        "SAVECONFIG",
        "    Write the cluster configuration file.",
    };
    if (host_of(x))
        cmd_reply_help(x, "CLUSTER", lines, COUNT_OF(lines));
}
