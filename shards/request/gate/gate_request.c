/* gate_request.c: removes the reasons that do not concern a request, then looks up the rest in the gate's table.
 *
 *   I1  A connection is on the list of a reason only while is_blocked, that is, while it has a postponed command.
 *   I2  A client cannot observe a hold. Unlike a paused one, it does not count as blocked, and its commands run even
 *       if it has disconnected.
 *   I3  A client that leaves during a pause that Redis has too loses its waiting commands, as in Redis. Behind any
 *       other wait they run, because Redis would have run them, and the client may only have ended its input. The
 *       exception is a blocking pop with nothing after it: its element would be lost, and stays in its key instead. */
#include "shards/request/gate/gate_request.h"

#include "shards/request/gate/client_pause.h"
#include "shards/request/gate/gate_state.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"

/* The reasons that any thread may open. Each shard polls for their end. */
#define SERVER_PAUSES                                                                                        \
    (GATE_BIT(GATE_BACKPRESSURE) | GATE_BIT(GATE_SEALED) | GATE_BIT(GATE_STREAM_PAUSED) |                    \
     GATE_BIT(GATE_FAILOVER) | GATE_BIT(GATE_PROMOTION))

/* The reasons that concern only some keys. */
#define KEY_PAUSES (GATE_BIT(GATE_KEYS_MOVING) | GATE_BIT(GATE_SLOTS_MOVING))

/* WATCH counts as a read, although Redis gives it no such flag. So does EXEC, which checks the watched keys. */
static uint32_t find_row_flags(const struct command *command) {
    return command->flags | (command->scope == SCOPE_MULTI ? CMD_READONLY : 0);
}

bool gate_request_is_held_by_solo(const struct command *command) {
    return gate__select(GATE_BIT(GATE_SOLO), GATE_FOR_COMMAND, find_row_flags(command), GATE_WAIT) != 0;
}

/* The flags by which the gate judges one command. A script has CMD_MAY_REPLICATE if its own flags let it write.
 * Otherwise it is a read, like EVAL_RO. */
static uint32_t find_command_flags(struct shard *shard, const struct command *command,
                                   const struct bytes *argv) {
    if (shard->server->hooks->may_write(shard, command, argv))
        return command->flags | CMD_MAY_REPLICATE;
    uint32_t flags = find_row_flags(command) & ~(uint32_t)(CMD_MAY_REPLICATE | CMD_MAY_WRITE);
    return command->flags & CMD_MAY_WRITE ? flags | CMD_READONLY : flags;
}

static uint32_t find_flags(struct shard *shard, const struct gate_request *request) {
    const struct multi_batch *queue = request->queue;
    uint32_t flags = request->added_flags | find_command_flags(shard, request->command, request->argv);
    for (unsigned i = 0; queue != NULL && i < queue->count; i++)
        flags |= find_command_flags(shard, queue->items[i].command, queue->items[i].argv);
    return flags;
}

/* True if the command may write a key that is being migrated. A command with undeclared keys may change any key. */
static bool command_may_change_moving_keys(struct shard *shard, const struct command *command, int argc,
                                           const struct bytes *argv) {
    if (!command_may_write(command))
        return false;
    /* A new library could turn a function that has passed as no-writes into one that writes. */
    bool changes_library = command->group == GROUP_SCRIPTING && command->scope == SCOPE_NODE;
    if (command->scope == SCOPE_ALL || changes_library ||
        linked_keys_find(shard, command, argc, argv) != LINKED_NONE ||
        (command->group == GROUP_SCRIPTING && !shard->server->hooks->has_declared_keys(shard, command, argv)))
        return true;
    struct command_keys keys;
    bool is_moving = false;
    command_keys_init(&keys);
    if (command_keys_find(command, argc, argv, &keys))
        for (int i = 0; i < keys.count && !is_moving; i++)
            is_moving = shard->gate->is_moving(shard, argv[keys.index[i]]);
    command_keys_deinit(&keys);
    return is_moving;
}

static bool may_change_moving_keys(struct shard *shard, const struct gate_request *request) {
    const struct multi_batch *queue = request->queue;
    if (request->ignores_moving_keys)
        return false;
    if (queue == NULL)
        return command_may_change_moving_keys(shard, request->command, request->argc, request->argv);
    for (const struct multi_batch_item *item = queue->items; item != queue->items + queue->count; item++)
        if (command_may_change_moving_keys(shard, item->command, item->argc, item->argv))
            return true;
    return false;
}

/* The reasons for which the request must wait, apart from those in `exempt`. */
static uint32_t find_waits(struct shard *shard, enum gate_caller caller, const struct gate_request *request,
                           uint32_t exempt) {
    uint32_t reasons = gate__select(gate__find_reasons(shard) & ~exempt, caller, UINT32_MAX, GATE_WAIT);
    if (reasons == 0) /* no flags would make it wait, so scripts need not be looked up */
        return 0;
    uint32_t waits = gate__select(reasons, caller, find_flags(shard, request), GATE_WAIT);
    if ((waits & KEY_PAUSES) && !may_change_moving_keys(shard, request))
        waits &= ~KEY_PAUSES;
    return waits;
}

/* ---- new commands ---- */

/* Where a connection waits, and what becomes of its command if the client leaves meanwhile. */
struct gate_wait {
    enum suspend_reason list;
    enum conn_postponement postponement;
};

/* The pauses that Redis has come first, so that the command is cancelled exactly while one of them lasts (I3). */
static struct gate_wait choose_wait(uint32_t waits, const struct command *command) {
    if (waits & GATE_CLIENT_PAUSES)
        return (struct gate_wait){SUSPEND_PAUSE, CONN_POSTPONED};
    if (waits & GATE_BIT(GATE_FAILOVER))
        return (struct gate_wait){SUSPEND_FAILOVER, CONN_POSTPONED};
    if (waits & GATE_BIT(GATE_SLOTS_MOVING))
        return (struct gate_wait){SUSPEND_MIGRATION, CONN_POSTPONED};
    enum conn_postponement postponement =
        command_has(command, TRAIT_BLOCKING_POP) ? CONN_POSTPONED_IF_LAST : CONN_NOT_POSTPONED;
    if (waits & SERVER_PAUSES)
        return (struct gate_wait){SUSPEND_WRITE_BUFFER, postponement};
    if (waits & GATE_BIT(GATE_HOLD))
        return (struct gate_wait){SUSPEND_HOLD, CONN_NOT_POSTPONED}; /* I2: a hold cannot be observed */
    if (waits & GATE_BIT(GATE_SOLO))
        return (struct gate_wait){SUSPEND_SOLO, postponement};
    return (struct gate_wait){SUSPEND_MIGRATION, postponement};
}

bool gate_request_has_backpressure(const struct shard *shard) {
    return gate_is_closed(shard->server, GATE_BACKPRESSURE);
}

bool gate_request_postpone(struct shard *shard, struct conn *conn, enum gate_caller caller,
                           const struct gate_request *request) {
    uint32_t exempt =
        shard_conn_of(conn)->is_exempt_from_pause ? GATE_CLIENT_PAUSES | GATE_BIT(GATE_HOLD) : 0;
    /* The server's pauses and a hold may last as long as a busy script does. Clients get BUSY instead of waiting, and
     * must be able to kill the script. */
    if (busy_is_any(shard->server))
        exempt |= SERVER_PAUSES | GATE_BIT(GATE_HOLD) | GATE_BIT(GATE_SOLO);
    if (request->is_solo)
        exempt |= GATE_BIT(GATE_SOLO);
    if (request->is_under_way)
        exempt |= GATE_BIT(GATE_BACKPRESSURE);
    if (request->is_ahead)
        exempt |= GATE_CLIENT_PAUSES | GATE_BIT(GATE_FAILOVER) | GATE_BIT(GATE_SLOTS_MOVING);
    /* A hold waits for every shard, so it would keep the operator from ending a server that has a stuck one. */
    if (command_has(request->command, TRAIT_LOGS_IN | TRAIT_STOPS_SERVER) && busy_is_any_stuck(shard->server))
        exempt |= GATE_BIT(GATE_HOLD);
    uint32_t waits = find_waits(shard, caller, request, exempt);
    if (waits == 0)
        return false;
    struct gate_wait wait = choose_wait(waits, request->command);
    conn->postponement = wait.postponement;
    conn_suspend(conn, wait.list); /* I1 */
    /* A solo depends on no client, so the connection's debts do not expire meanwhile (intake_debt.h). */
    conn->is_waiting_for_turn = wait.list == SUSPEND_SOLO && wait.postponement == CONN_NOT_POSTPONED;
    return true;
}

void gate_request_resume(struct shard *shard) {
    if (conn_suspend_has_any(shard, SUSPEND_FAILOVER) && !gate_is_closed(shard->server, GATE_FAILOVER))
        conn_suspend_end(shard, SUSPEND_FAILOVER);
    if (conn_suspend_has_any(shard, SUSPEND_WRITE_BUFFER) && !(gate__find_reasons(shard) & SERVER_PAUSES))
        conn_suspend_end(shard, SUSPEND_WRITE_BUFFER);
    client_pause_resume_held(shard);
}

/* ---- admitted requests ---- */

/* The reasons that do not make this retry wait. */
static uint32_t find_retry_exemptions(const struct shard *shard, const struct request *r) {
    const struct conn *conn = r->to.conn;
    /* A request inside a global transaction is the one that has placed the hold. */
    uint32_t exempt = shard_stops_all(shard) ? GATE_BIT(GATE_HOLD) : 0;
    if ((r->flags & REQUEST_FROM_PRIMARY) || (conn->close_asap && atomic_load(&shard->server->is_stopping)))
        return exempt | ~GATE_BIT(GATE_HOLD);
    if (shard_conn_of(conn)->solo != NULL || !shard->gate->is_solo_granted)
        exempt |= GATE_BIT(GATE_SOLO);
    /* A transaction with MIGRATE has paused its keys itself, until it has run. */
    if (shard_conn_of(conn)->migrate_job != NULL)
        exempt |= GATE_BIT(GATE_KEYS_MOVING);
    return shard_conn_of(conn)->is_exempt_from_pause ? exempt | GATE_CLIENT_PAUSES : exempt;
}

enum gate_verdict gate_request_check(struct shard *shard, enum gate_caller caller, const struct request *r,
                                     struct buf *error) {
    dcheck(caller == GATE_FOR_RETRY || caller == GATE_FOR_UNORDERED);
    struct gate_request request = {
        .command = r->command, .argc = r->argc, .argv = r->argv, .queue = r->multi};
    uint32_t exempt = caller == GATE_FOR_RETRY ? find_retry_exemptions(shard, r) : 0;
    /* A further write step is a new write that the server starts. So the reasons that stop a delayed action stop it
     * too. */
    bool is_write_step = (r->flags & REQUEST_IS_REPEATED) != 0;
    if (find_waits(shard, caller, &request, exempt) != 0)
        return GATE_WAIT;
    if (r->flags & REQUEST_FROM_PRIMARY)
        return GATE_RUN;
    if (is_write_step && (gate_refuses(shard, caller, r->command->flags, error) ||
                          gate_refuses(shard, GATE_FOR_DELAYED, r->command->flags, error)))
        return GATE_REFUSE;
    if (is_write_step)
        return find_waits(shard, GATE_FOR_DELAYED, &request, exempt) != 0 ? GATE_WAIT : GATE_RUN;
    /* Loading waits for the requests in flight, so they may finish. Only an unordered one is refused, because it could
     * start again without end. */
    uint32_t flags = r->command->flags | (command_has(r->command, TRAIT_WAITS_UNORDERED) ? 0 : CMD_LOADING);
    return gate_refuses(shard, caller, flags, error) ? GATE_REFUSE : GATE_RUN;
}

#undef SERVER_PAUSES
#undef KEY_PAUSES
