/* busy_commands.c: runs a command on its connection's shard, without the routing that could make it wait.
 *
 * A SCRIPT KILL that is sent before busy-reply-threshold can wait until then. */
#include "shards/server/busy/busy_commands.h"

#include "core/log/logger.h"
#include "shards/execute/command/call.h"
#include "shards/frontend/route/route.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/server/process/shutdown.h"
#include "shards/storage/persistence/rdb_save.h"

/* Handles SHUTDOWN while a script is busy. Only NOSAVE is allowed, since saving would wait for the script. ABORT works
 * only on shard 0, which tracks a pending shutdown. */
static void busy_commands_shutdown(struct shard *shard, struct conn *conn, const struct request *r) {
    unsigned options;
    if (!shutdown_parse_options(r->argc, r->argv, &options)) {
        route_fail(shard, conn, r->command, "ERR syntax error");
    } else if ((options & SHUTDOWN_ABORT) && shard->index == 0) {
        const char *error = shutdown_cancel(shard);
        if (error == NULL)
            route_reply(shard, conn, buf_span_plain(BYTES_LIT("+OK\r\n")), 0);
        else
            route_fail(shard, conn, r->command, error);
    } else if (!(options & CONFIG_SHUTDOWN_NOSAVE)) {
        struct buf error;
        buf_init(&error);
        busy_put_error(shard->server, &error);
        route_reject(shard, conn, r->command, &error);
    } else if (shutdown_is_unsafe(shard, options)) {
        route_fail(shard, conn, r->command, "ERR Errors trying to SHUTDOWN. This node owns slots.");
    } else {
        logger_log(&shard->server->logger, LOGLEVEL_WARNING, "User requested shutdown...");
        shutdown_while_busy(shard->server);
    }
}

void busy_commands_run(struct shard *shard, struct conn *conn, struct request *r) {
    if (command_has(r->command, TRAIT_STOPS_SERVER)) {
        busy_commands_shutdown(shard, conn, r);
        return;
    }
    struct buf reply;
    buf_init(&reply);
    r->to = (struct reply_to){.conn = conn, .coordinator = (uint16_t)shard->index};
    shard->ticks = cycles_now();
    must(call_run(shard, &(struct call){.request = r, .reply = &reply}) == CALL_DONE);
    route_reply(shard, conn, buf_span_all(&reply), 0);
    buf_deinit(&reply);
}

bool busy_commands_takes(struct shard *shard, struct conn *conn, struct request *r, bool is_busy) {
    conn->activity.has_sent_shutdown |= command_has(r->command, TRAIT_STOPS_SERVER);
    if (is_busy)
        busy_commands_run(shard, conn, r);
    else if (shutdown_is_nosave(r->command, r->argc, r->argv))
        atomic_store(&shard->server->shutdown->has_nosave_request, true);
    return is_busy;
}
