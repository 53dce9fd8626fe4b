/* busy_log.c: writes two lines about busy work, because its connection may belong to another thread.
 *
 * The ID and the address of a connection never change, and the connection is not freed before it has its reply. So the
 * shard that runs the work logs those two at once. The name and the user can change at any time, so the connection's
 * own shard logs them in a second line. That line is missing if the client has disconnected.
 *
 * hide-user-data-from-log leaves out the second line too.
 *
 * The lines are also all that an operator has while the work runs, because SLOWLOG and CLIENT LIST can get BUSY. The
 * name is the client's own choice (CLIENT SETNAME), so ACL SETUSER with it would only create a new user. */
#include "shards/execute/scripts/busy_log.h"

#include "core/base/mem.h"
#include "core/config/sections/process.h"
#include "core/script/script_vm.h"
#include "shards/runtime/server.h"

#include <inttypes.h>

#define BUSY_LOG_UNKILLABLE "It writes, so it cannot be killed: wait for it, or run SHUTDOWN NOSAVE."

struct busy_log_question {
    struct message message;
    uint64_t conn_id;
};

/* On the connection's shard. */
static void busy_log_identity(struct shard *shard, uint64_t conn_id) {
    const struct conn *conn = shard_find_conn(shard, conn_id);
    if (conn == NULL || conn->user == NULL || config_process(shard->engine.config)->hide_user_data_from_log)
        return;
    struct buf text = {0};
    buf_printf(&text, "id=%" PRIu64 " addr=%s name=", conn->id, conn->addr);
    buf_put_quoted(&text, bytes_cstr(conn->labels.name ? conn->labels.name : ""));
    buf_printf(&text, " user=");
    buf_put_quoted(&text, bytes_cstr(conn->user->name));
    logger_log(&shard->server->logger, LOGLEVEL_WARNING, "The client of the slow script or command is: %.*s",
               (int)text.len, buf_bytes(&text).ptr);
    buf_deinit(&text);
}

static void busy_log_on_question(struct shard *shard, struct message *message) {
    struct busy_log_question *question = CONTAINER_OF(message, struct busy_log_question, message);
    busy_log_identity(shard, question->conn_id);
    mem_free(question);
}

/* Logs the first line, and has the shard of the connection log the second. */
static void busy_log_work(struct shard *shard, const struct exec *x, bool is_script, const char *advice,
                          struct bytes name, int64_t elapsed_ms) {
    const struct reply_to *to = &((const struct shard *)x->host)->run->request->to;
    struct buf client = {0};
    if (to->conn != NULL)
        buf_printf(&client, " Client: id=%" PRIu64 " addr=%s", to->conn->id, to->conn->addr);
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "%s: still in execution after %lld milliseconds. %s %s name is: %.*s.%.*s",
               is_script ? "Slow script detected" : "Slow command detected", (long long)elapsed_ms, advice,
               is_script ? "Script" : "Command", (int)name.len, name.ptr, (int)client.len,
               client.len ? buf_bytes(&client).ptr : "");
    buf_deinit(&client);
    if (to->conn == NULL)
        return;
    if (to->coordinator == shard->index || shard_stops_all(shard)) {
        busy_log_identity(shard->server->shards[to->coordinator], to->conn->id);
        return;
    }
    struct busy_log_question *question = mem_zalloc(sizeof *question);
    question->message.run = busy_log_on_question;
    question->message.run_while_busy = shard_run_while_busy;
    question->conn_id = to->conn->id;
    shard_send(shard, to->coordinator, &question->message);
}

void busy_log_script(struct shard *shard, const struct script_run *run, int64_t elapsed_ms) {
    const char *kill = run->is_function ? "You can try killing the script using the FUNCTION KILL command."
                                        : "You can try killing the script using the SCRIPT KILL command.";
    busy_log_work(shard, run->x, true, run->has_written ? BUSY_LOG_UNKILLABLE : kill, run->name, elapsed_ms);
}

void busy_log_command(struct shard *shard, const struct exec *x, bool may_be_killed, int64_t elapsed_ms) {
    const char *kill = "You can try killing it using the SCRIPT KILL command.";
    busy_log_work(shard, x, false, may_be_killed ? kill : BUSY_LOG_UNKILLABLE,
                  bytes_cstr(x->is_in_exec ? "exec" : x->command->fullname), elapsed_ms);
}
