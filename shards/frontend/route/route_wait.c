/* route_wait.c: the waits that follow from a command's row, and from the hazards of the outstanding commands. */
#include "shards/frontend/route/route_wait.h"

#include "shards/execute/scripts/scripting.h"
#include "shards/execute/txn/multi.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/runtime/shard.h"
#include "shards/search/definitions/definitions.h"

/* True for TIME, which uses nothing but the coordinator's clock. */
static bool is_time(const struct command *command) {
    return command->scope == SCOPE_CONN && command_has(command, TRAIT_USES_CLOCK) &&
           !command_queries_all_shards(command);
}

bool route_wait_holds_later(const struct request *r) {
    if (is_time(r->command)) /* it has run */
        return false;
    if (r->command->scope == SCOPE_ALL)
        return !command_has(r->command, TRAIT_UNORDERED) || (r->flags & REQUEST_FROM_PRIMARY);
    if (command_is_ordered(r->command))
        return true;
    if (LIKELY(!(r->command->flags & CMD_BLOCKING)))
        return false;
    if (r->command->keys[0].find != KEYFIND_STREAMS)
        return true;
    for (int i = 1; i < r->argc; i++)
        if (bytes_is_word(r->argv[i], "block"))
            return true;
    return false;
}

bool route_wait_is_ordered(const struct conn *conn, const struct command *command) {
    const struct multi_batch *queued = multi_executed(conn, command);
    return queued != NULL ? queued->is_ordered
                          : (command_is_ordered(command) && !multi_should_queue(conn, command)) ||
                                definitions_takes(conn, command);
}

/* True if the command may publish while earlier commands of its connection may still cause keyspace events. Key owners
 * publish those events when a command runs, and a PUBLISH pipelined after that command must not overtake them. */
static bool route_may_overtake_events(struct shard *shard, struct conn *conn,
                                      const struct conn_request *parsed, const struct command *command) {
    return UNLIKELY(conn->order.head < shard_conn_of(conn)->route.until[ROUTE_EMITS_EVENTS]) &&
           (multi_flags(conn, command) & CMD_MAY_REPLICATE) &&
           (command->group != GROUP_SCRIPTING ||
            scripting_plan(shard, command, parsed->argc, parsed->argv).retry_subject != 0);
}

/* True for a TIME that need not wait, because no outstanding command reads the clock. At the end of a pipeline it
 * waits all the same, which lets a client measure the commands before it. */
static bool route_time_may_pass(const struct conn *conn, const struct conn_request *parsed) {
    return is_time(parsed->command) && route_wait_would_interrupt(conn, parsed) &&
           conn->order.head >= shard_conn_of(conn)->route.until[ROUTE_READS_CLOCK];
}

bool route_wait_for_earlier(struct shard *shard, struct conn *conn, const struct conn_request *parsed,
                            const struct command *command) {
    return (route_wait_is_ordered(conn, command) && !route_time_may_pass(conn, parsed)) ||
           (UNLIKELY(command->group == GROUP_SCRIPTING) &&
            scripting_must_wait(shard, command, parsed->argc, parsed->argv)) ||
           route_may_overtake_events(shard, conn, parsed, command);
}

bool route_wait_uses_clock(const struct conn *conn, const struct request *r) {
    const struct multi_batch *queued = multi_executed(conn, r->command);
    for (unsigned i = 0; queued != NULL && i < queued->count; i++)
        if (command_uses_clock(queued->items[i].command, queued->items[i].argc))
            return true;
    return r->command->scope != SCOPE_CONN && command_uses_clock(r->command, r->argc);
}

void route_wait_note_clock(struct conn *conn, const struct conn_request *first,
                           const struct conn_request *end) {
    while (first != end && !command_uses_clock(first->command, first->argc))
        first++;
    if (first != end)
        shard_conn_of(conn)->route.until[ROUTE_READS_CLOCK] = conn->order.next;
}
