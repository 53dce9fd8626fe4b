/* route_wait.c: the waits that follow from a command's row, and from the hazards of the outstanding commands. */
#include "shards/frontend/route/route_wait.h"

#include "shards/execute/multi/multi.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/frontend/route/solo.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/runtime/shard.h"
#include "shards/search/definitions/definitions.h"
#include "shards/storage/health/health.h"

bool route_wait_would_divide(const struct conn *conn, const struct conn_request *parsed) {
    return conn_is_in_short_pipeline(conn) &&
           (route_wait_would_interrupt(conn, parsed) ||
            (parsed->command != NULL && gate_request_is_held_by_solo(parsed->command)));
}

bool route_wait_holds_later(const struct request *r) {
    if (r->command->scope == SCOPE_ALL)
        return !command_has(r->command, TRAIT_UNORDERED) || (r->flags & REQUEST_FROM_PRIMARY);
    if (command_is_ordered(r->command))
        return true;
    if (LIKELY(!(r->command->flags & CMD_BLOCKING)))
        return false;
    return r->command->keyspec_count == 0 || command_keys_may_block(r->command, r->argc, r->argv);
}

bool route_wait_is_ordered(const struct conn *conn, const struct command *command) {
    const struct multi_batch *queued = multi_executed(conn, command);
    return queued != NULL ? queued->is_ordered
                          : (command_is_ordered(command) && !multi_should_queue(conn, command)) ||
                                definitions_takes(conn, command);
}

/* True for a script or function that may publish, unless it stops all shards and so follows all earlier events. */
static bool route_wait_may_publish(struct shard *shard, const struct command *command, int argc,
                                   const struct bytes *argv) {
    struct scripting_plan plan = scripting_plan(shard, command, argc, argv);
    return plan.retry_subject != 0 && !plan.needs_all_shards;
}

/* True if the command may publish while earlier commands of its connection may still cause keyspace events. Key owners
 * publish those events when a command runs, and a PUBLISH pipelined after that command must not overtake them. */
static bool route_may_overtake_events(struct shard *shard, struct conn *conn,
                                      const struct conn_request *parsed, const struct command *command) {
    if (LIKELY(conn->order.head >= shard_conn_of(conn)->route.until[ROUTE_EMITS_EVENTS]))
        return false;
    if (command->group == GROUP_SCRIPTING)
        return route_wait_may_publish(shard, command, parsed->argc, parsed->argv);
    const struct multi_batch *queued = multi_executed(conn, command);
    for (unsigned i = 0; queued != NULL && i < queued->count; i++)
        if (route_wait_may_publish(shard, queued->items[i].command, queued->items[i].argc,
                                   queued->items[i].argv))
            return true;
    return (multi_flags(conn, command) & CMD_MAY_REPLICATE) != 0;
}

bool route_wait_for_earlier(struct shard *shard, struct conn *conn, const struct conn_request *parsed,
                            const struct command *command) {
    return route_wait_is_ordered(conn, command) ||
           (UNLIKELY(command->group == GROUP_SCRIPTING) &&
            scripting_must_wait(shard, command, parsed->argc, parsed->argv)) ||
           route_may_overtake_events(shard, conn, parsed, command);
}

/* True if the command's short pipeline has begun before backpressure did. */
static bool route_wait_is_under_way(const struct conn *conn, const struct conn_request *parsed) {
    if (solo_includes(conn, parsed))
        return !solo_is_throttled(conn);
    return conn_is_in_short_pipeline(conn) && !conn->host->window.pipeline->is_throttled;
}

/* While a script or file operation delays the server (health.h), further scripts wait like writes. Read-only scripts
 * that kept overlapping would never let the writes resume. */
struct gate_request route_wait_gate_request(const struct shard *shard, const struct conn *conn,
                                            const struct conn_request *parsed) {
    const struct command *command = parsed->command;
    bool prolongs_delay = command->group == GROUP_SCRIPTING && !(command->flags & CMD_ALLOW_BUSY) &&
                          health_delay_since_ms(shard->server) != 0;
    return (struct gate_request){.command = command,
                                 .argc = parsed->argc,
                                 .argv = parsed->argv,
                                 .added_flags = prolongs_delay ? CMD_MAY_WRITE : 0,
                                 .is_under_way = route_wait_is_under_way(conn, parsed)};
}

bool route_wait_unwatches(const struct command *command) {
    return multi_action_of(command) == MULTI_DISCARDS || multi_action_of(command) == MULTI_UNWATCHES;
}

bool route_wait_for_watch(struct conn *conn, const struct command *command, bool is_rejected) {
    if (LIKELY(conn->order.head >= shard_conn_of(conn)->route.until[ROUTE_WATCHES]) || command == NULL)
        return false;
    if (multi_action_of(command) == MULTI_EXECUTES ? !is_rejected && !multi_is_aborted(conn)
                                                   : !route_wait_unwatches(command))
        return false;
    conn->wait_position = conn->order.next;
    return true;
}
