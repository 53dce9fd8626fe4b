/* admission.c: the checks before a command, in Redis's order: existence, arity, ACL, memory, persistence errors.
 * Once admitted, a part of the command on another shard cannot fail for these reasons.
 *
 * Commands of one pipeline run on their shards at the same time. So if one write fills the server and a DEL then makes
 * room, a later write on another shard can still get the OOM error.
 *
 * During FAILOVER, a REDIRECT waits until the target is the primary (GATE_FOR_REDIRECT). */
#include "shards/frontend/route/admission.h"
#include "cluster/migration/slot_task.h"
#include "core/base/num.h"
#include "core/command/command_id.h"
#include "core/config/sections/security.h"

#include "core/base/min_max.h"
#include "core/command/command_absent.h"
#include "core/command/command_names.h"
#include "core/exec/databases.h"
#include "net/conn_user.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/multi/multi.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/frontend/clients/accept.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/search/definitions/definitions.h"
#include "shards/storage/health/health.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/memory_reclaim.h"

enum {
    ADMISSION_QUOTE_MAX = 128,
    ADMISSION_GROWTH_ESTIMATE_BYTES = 1 << 20, /* memory that a command in flight is assumed to add */
};

static void admission_unknown_subcommand(const struct command *container, struct bytes name,
                                         struct buf *error) {
    buf_printf(error, "ERR unknown subcommand '%.*s'. Try ", (int)MIN_OF(name.len, ADMISSION_QUOTE_MAX),
               name.ptr);
    for (const char *p = container->name; *p != '\0'; p++)
        buf_put_char(error, (char)(*p >= 'a' && *p <= 'z' ? *p - 'a' + 'A' : *p));
    BUF_PUT_LIT(error, " HELP.");
}

static void admission_unknown(const struct shard *shard, const struct conn_request *request,
                              struct buf *error) {
    int argc = request->argc;
    const struct bytes *argv = request->argv;
    const struct command *container = command_names_find(shard->engine.names, 1, argv);
    if (container != NULL && argc > 1) {
        admission_unknown_subcommand(container, argv[1], error);
        return;
    }
    if (command_absent_is_search(argv[0])) {
        buf_printf(error, "SEARCH_UNSUPPORTED %.*s is not supported", (int)argv[0].len, argv[0].ptr);
        return;
    }
    buf_printf(error, "ERR unknown command '%.*s'", (int)MIN_OF(argv[0].len, ADMISSION_QUOTE_MAX),
               argv[0].ptr);
    if (argc > 1)
        BUF_PUT_LIT(error, ", with args beginning with: ");
    size_t from = error->len;
    for (int i = 1; i < argc && error->len - from < ADMISSION_QUOTE_MAX; i++) {
        size_t room = ADMISSION_QUOTE_MAX - (error->len - from);
        buf_printf(error, "'%.*s' ", (int)MIN_OF(argv[i].len, room), argv[i].ptr);
    }
}

/* Enforces enable-debug-command. */
static bool admission_debug(const struct shard *shard, const struct conn *conn, const struct command *command,
                            struct buf *error) {
    if (command->id != COMMAND_DEBUG && command->parent != COMMAND_DEBUG)
        return true;
    switch (config_security(shard->engine.config)->enable_debug_command) {
    case PROTECTED_ACTION_YES: return true;
    case PROTECTED_ACTION_LOCAL:
        if (conn_is_local(conn))
            return true;
        break;
    case PROTECTED_ACTION_NO: break;
    }
    BUF_PUT_LIT(error,
                "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you "
                "can run it from a local connection, otherwise you need to set this option in the "
                "configuration file, and then restart the server.");
    return false;
}

bool admission_check_subscriber(const struct conn *conn, const struct command *command, struct buf *error) {
    if (LIKELY(!conn_is_subscribed(conn)) || conn->proto != 2 || command_has(command, TRAIT_WHILE_SUBSCRIBED))
        return true;
    buf_printf(error,
               "ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
               "allowed in this context",
               command->fullname);
    return false;
}

/* A replica gets no replies, because they would corrupt its stream. As in Redis, one that expects any is closed. */
static bool admission_replica(struct shard *shard, struct conn *conn, const struct command *command,
                              struct buf *error) {
    if (command && command_has(command, TRAIT_FROM_REPLICA))
        return true;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "Disconnecting replica %s: it sent '%s' on its replication link", conn->addr,
               command ? command->fullname : "an unknown command");
    conn_close_after_reply(conn, CONN_CLOSED_BY_PROTOCOL);
    BUF_PUT_LIT(error, "ERR Not allowed on a replication link");
    return false;
}

/* Asks the gate (gate.h) about the one flag `asked`. Redis makes its other checks between those of the gate, so
 * admission asks three times: about CMD_LOADING, about CMD_WRITE and about CMD_STALE. Each time it passes the request's
 * value of that flag, and for the other two the value that is never refused. */
static bool admission_gate_refuses(const struct shard *shard, uint32_t asked, uint32_t flags,
                                   struct buf *error) {
    uint32_t harmless = CMD_LOADING | CMD_STALE;
    return gate_refuses(shard, GATE_FOR_COMMAND, (flags & asked) | (harmless & ~asked), error);
}

static bool admission_is_node_login(const struct conn_request *request) {
    return command_has(request->command, TRAIT_LOGS_IN) && request->argc == 3 &&
           bytes_equal(request->argv[1], CONN_USER_INTERNAL);
}

static const struct command *admission_check_command(struct shard *shard, struct conn *conn,
                                                     const struct conn_request *request, struct buf *error) {
    const struct command *command = request->command;
    if (UNLIKELY(conn->client_class == CONFIG_CLASS_REPLICA) &&
        !admission_replica(shard, conn, command, error))
        return NULL;
    if (UNLIKELY(!command)) {
        conn->activity.last_command = "NULL";
        admission_unknown(shard, request, error); /* also before AUTH, as in Redis */
        return NULL;
    }
    conn->activity.last_command = command->fullname;
    if (UNLIKELY(!command_arity_ok(command, request->argc))) {
        buf_printf(error, "ERR wrong number of arguments for '%s' command", command->fullname);
        return NULL;
    }
    if (UNLIKELY(command->flags & CMD_ADMIN) && !admission_debug(shard, conn, command, error))
        return NULL;
    if (UNLIKELY(shard_conn_of(conn)->is_queueing) && (command->flags & CMD_NO_MULTI)) {
        BUF_PUT_LIT(error, "ERR Command not allowed inside a transaction");
        return NULL;
    }
    if (UNLIKELY(conn->acl_user_id)) {
        if (conn->login.admission == CONN_ADMISSION_OVER_LIMIT && !admission_is_node_login(request))
            return NULL;
        enum acl_context context =
            shard_conn_of(conn)->is_queueing ? ACL_CONTEXT_QUEUED : ACL_CONTEXT_TOPLEVEL;
        struct acl_request acl_request = {context, command, request->argc, request->argv, multi_db(conn)};
        if (!acl_enforce_check(shard, conn, &acl_request, error))
            return NULL;
    }
    if (UNLIKELY(command->id == COMMAND_CLUSTER_SYNCSLOTS) && shard->slots && !conn->is_internal) {
        if (bytes_is_word(request->argv[2], "establish"))
            BUF_PUT_LIT(error, SLOT_TASK_VALKEY_ERROR);
        else
            BUF_PUT_LIT(error, "ERR CLUSTER SYNCSLOTS subcommands are only allowed for internal clients");
        return NULL;
    }
    if (UNLIKELY(conn->is_monitor) && (command->flags & (CMD_WRITE | CMD_READONLY | CMD_MAY_REPLICATE))) {
        BUF_PUT_LIT(error, "ERR Replica can't interact with the keyspace");
        return NULL;
    }
    if (admission_gate_refuses(shard, CMD_LOADING, command->flags, error))
        return NULL;
    return command;
}

bool admission_postpones_denial(const struct shard *shard, struct conn *conn,
                                const struct conn_request *parsed) {
    struct acl_request request = {ACL_CONTEXT_TOPLEVEL, parsed->command, parsed->argc, parsed->argv,
                                  multi_db(conn)};
    if (!parsed->command || !command_arity_ok(parsed->command, parsed->argc) ||
        !acl_enforce_would_deny(shard, conn, &request))
        return false;
    conn->wait_position = conn->order.next;
    return true;
}

const struct command *admission_check_client(struct shard *shard, struct conn *conn,
                                             const struct conn_request *request, struct buf *error) {
    const struct command *command = admission_check_command(shard, conn, request, error);
    if (UNLIKELY(command == NULL) && accept_awaits_node(conn)) { /* maxclients outranks every other error */
        error->len = 0;
        accept_dismiss(shard, conn, error);
    }
    return command;
}

/* Command flags of a request and, for EXEC, of its queued commands. Those of a script depend on its own flags. */
struct admission_flags {
    uint32_t of_any; /* the flags that at least one command has */
    uint32_t of_all; /* the flags that every command has */
};

static struct admission_flags admission_find_flags(struct shard *shard, const struct conn *conn,
                                                   const struct conn_request *request) {
    uint32_t own = scripting_command_flags(shard, request->command, request->argv);
    struct admission_flags flags = {own, own};
    const struct multi_batch *queue = multi_executed(conn, request->command);
    for (unsigned i = 0; queue != NULL && i < queue->count; i++) {
        uint32_t queued = scripting_command_flags(shard, queue->items[i].command, queue->items[i].argv);
        flags.of_any |= queued;
        flags.of_all &= queued;
    }
    return flags;
}

/* Looking up a script's flags is needed only for a client that may read from a replica: that client is redirected if
 * the script declares writes. */
uint32_t admission_redirect_flags(struct shard *shard, const struct conn *conn,
                                  const struct conn_request *request) {
    return conn->options.is_readonly ? admission_find_flags(shard, conn, request).of_any
                                     : multi_flags(conn, request->command);
}

bool admission_check_role(struct shard *shard, const struct conn *conn, uint32_t flags, struct buf *error) {
    uint32_t redirected = conn->options.is_readonly ? CMD_WRITE : CMD_WRITE | CMD_READONLY;
    return !(flags & redirected) || !server_put_redirect(shard->server, error);
}

static bool admission_may_grow(const struct command *command) {
    return (command->flags & CMD_DENYOOM) || command->id == COMMAND_EXEC || command->group == GROUP_SCRIPTING;
}

/* Admission waits for the connection's earlier commands, so that its check of maxmemory is accurate. A full
 * server must not refuse a write for which an earlier DEL makes room. And owners cannot refuse their part of a
 * multi-key command or transaction. The closer memory is to a limit that eviction cannot keep, the fewer commands may
 * therefore be in flight before one of those. */
bool admission_may_wait_for_memory(struct shard *shard, int db, const struct command *command, bool is_queued,
                                   uint64_t in_flight) {
    uint64_t unseen = is_queued || command->scope == SCOPE_KEY ? 0 : in_flight;
    return shard->server->shard_count > 1 &&
           (is_queued || admission_may_grow(command)) && /* a full server queues no command at all */
           !eviction_has_headroom(memory_limits_of(shard, db), unseen * ADMISSION_GROWTH_ESTIMATE_BYTES);
}

bool admission_postpones_for_memory(struct shard *shard, struct conn *conn, const struct command *command) {
    if (memory_limits_must_wait(shard, multi_db(conn), conn, command, admission_may_grow(command)))
        return true;
    if (reply_order_is_idle(&conn->order) ||
        !admission_may_wait_for_memory(shard, multi_db(conn), command, multi_should_queue(conn, command),
                                       conn->in_flight))
        return false;
    conn->wait_position = conn->order.next;
    return true;
}

/* Applies the memory limits to a request with these flags. With limits of databases, each command of an EXEC is judged
 * by its own. Unlike maxmemory, such a limit also refuses a single write that is larger than all of it. */
static bool admission_memory(struct shard *shard, const struct conn *conn, const struct conn_request *request,
                             uint32_t flags, struct buf *error) {
    if (LIKELY(!memory_limits_has_dbs(shard)) || !(flags & CMD_DENYOOM))
        return memory_limits_admit(shard, conn->db, flags, error);
    const struct multi_batch *queue = multi_executed(conn, request->command);
    int db =
        queue != NULL ? conn->db : multi_db_after(shard, request->command, request->argv, multi_db(conn));
    for (unsigned i = 0; queue != NULL && i < queue->count; i++) {
        const struct multi_batch_item *item = &queue->items[i];
        db = multi_db_after(shard, item->command, item->argv, db);
        if (!memory_limits_admit(shard, db, scripting_command_flags(shard, item->command, item->argv), error))
            return false;
    }
    uint64_t own_limit = databases_own_limit(&shard->engine, db);
    if (queue != NULL || own_limit == 0 || !(request->command->flags & CMD_DENYOOM) ||
        !memory_limits_apply(shard) || stats_command_bytes(request->argc, request->argv) <= own_limit)
        return queue != NULL || memory_limits_admit(shard, db, flags, error);
    buf_put_bytes(error, reply_err_text(REPLY_ERR_OOM_DB));
    return false;
}

static bool admission_allows_write(struct shard *shard, const struct conn *conn,
                                   const struct conn_request *request, uint32_t flags, struct buf *error) {
    /* Nothing can be evicted during CLIENT PAUSE. As in Redis, maxmemory is applied to a write when the pause has
     * ended. */
    return (UNLIKELY(gate_stops_lazy_expiry(shard)) ||
            admission_memory(shard, conn, request, flags, error)) &&
           !admission_gate_refuses(shard, CMD_WRITE | CMD_COPIES, flags, error);
}

/* Applies maxmemory and the gate to a write. Scripts are looked up only while some writes are refused.
 * As in Redis, a script that declares writes counts as a write even under EVAL_RO, which will not run it. */
static bool admission_write(struct shard *shard, const struct conn *conn, const struct conn_request *request,
                            struct buf *error) {
    enum { RUNS_SCRIPT = CMD_MAY_WRITE | CMD_NO_MANDATORY_KEYS }; /* EVAL_RO has only the second */
    uint32_t flags = multi_flags(conn, request->command);
    if (definitions_takes(conn, request->command)) /* each primary makes these checks */
        return true;
    if (LIKELY(!(flags & RUNS_SCRIPT)))
        return admission_allows_write(shard, conn, request, flags, error);
    if (admission_allows_write(shard, conn, request, CMD_WRITE | CMD_DENYOOM, error))
        return true;
    buf_deinit(error);
    return admission_allows_write(shard, conn, request, admission_find_flags(shard, conn, request).of_any,
                                  error);
}

/* Refuses reads too on a stale replica or a superseded primary, and looks up scripts only in those states. A script
 * that could not start is refused here, because on its shard even that error might have to wait for replicas
 * (commit.h). A stale replica answers CLUSTER COUNTKEYSINSLOT and GETKEYSINSLOT, as in Redis. A superseded primary
 * refuses them like scripts, because a tool would conclude from its answer that a slot has no keys to move. For the
 * same reason it moves no slots. */
static bool admission_stale(struct shard *shard, const struct conn *conn, const struct conn_request *request,
                            struct buf *error) {
    if (LIKELY(!admission_gate_refuses(shard, CMD_STALE, 0, NULL)) ||
        (request->command->id == COMMAND_PSYNC && replication_is_fetching(conn)))
        return true;
    if (admission_gate_refuses(shard, CMD_STALE, admission_find_flags(shard, conn, request).of_all, error))
        return false;
    const struct command *command = request->command;
    bool reads_data = command_has(command, TRAIT_SCRIPT_SOURCE | TRAIT_SCRIPT_SHA | TRAIT_CALLS_FUNCTION) ||
                      (command->scope == SCOPE_ALL && !(command->flags & CMD_ADMIN));
    bool moves_slots = command->id == COMMAND_CLUSTER_SETSLOT ||
                       (command->id == COMMAND_CLUSTER_SYNCSLOTS && !INJECTED(EXPORT_UNCHECKED));
    return !(reads_data || moves_slots) || !gate_refuses(shard, GATE_FOR_SCRIPT, CMD_STALE, error);
}

/* EXEC checks its commands again, because an older replica may have attached since they were queued. */
static bool admission_readers(const struct shard *shard, const struct conn *conn,
                              const struct conn_request *request, struct buf *error) {
    const struct multi_batch *queue = multi_executed(conn, request->command);
    for (unsigned i = 0; queue != NULL && i < queue->count; i++)
        if (gate_refuses_for_readers(shard, queue->items[i].command, queue->items[i].argc,
                                     queue->items[i].argv, error))
            return false;
    return !gate_refuses_for_readers(shard, request->command, request->argc, request->argv, error);
}

bool admission_check_server(struct shard *shard, struct conn *conn, const struct conn_request *request,
                            struct buf *error) {
    if (UNLIKELY(health_is_probe(request->command)) && !health_admit_ping(shard, error))
        return false;
    return admission_write(shard, conn, request, error) && admission_readers(shard, conn, request, error) &&
           admission_check_subscriber(conn, request->command, error) &&
           admission_stale(shard, conn, request, error);
}

ATTR_LINK_INLINE bool admission_allows_fast_path(const struct shard *shard, const struct conn *conn) {
    const struct server *server = shard->server;
    return !shard_conn_of(conn)->is_queueing && !shard_conn_of(conn)->is_asking && !conn->acl_user_id &&
           conn->client_class == CONFIG_CLASS_NORMAL && !conn->is_monitor &&
           !(conn->options.follows_redirects &&
             atomic_load_explicit(&server->is_replica, memory_order_relaxed)) &&
           gate_is_open(shard);
}
