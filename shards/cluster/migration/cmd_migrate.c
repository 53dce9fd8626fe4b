/* cmd_migrate.c: MIGRATE on the client's shard, and its handler.
 *
 * The command is admitted again before it deletes anything, so it respects a CLIENT PAUSE or a failover that began
 * during the transfer.
 *
 *   I1  shard_conn.migrate_job changes only while no command is in flight, so the handler may read it on any shard. */
#include "core/base/mem.h"
#include "core/command/command_id.h"
#include "core/config/sections/cluster.h"
#include "core/handlers/cmd.h"
#include "net/conn_user.h"
#include "shards/cluster/migration/migrate_internal.h"
#include "shards/execute/multi/multi.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/slots/slots.h"
#include "shards/request/waiting/conn_suspend.h"

enum { EXEC_COMMANDS_MAX = 1024 };

static void detach(struct conn *conn) {
    shard_conn_of(conn)->migrate_job->conn = NULL;
    shard_conn_of(conn)->migrate_job = NULL;
}

/* Creates the job for one MIGRATE and appends it after `last`, which may be NULL. Returns the new last job. Invalid
 * arguments get no job. */
static struct migrate_job *add_job(struct shard *shard, struct conn *conn, struct migrate_job *last, int argc,
                                   const struct bytes *argv) {
    struct key_transfer_options options;
    struct bytes *copy = request_copy_args(argc, argv);
    if (key_transfer_parse(argc, copy, &options).ptr != NULL) { /* the handler replies with the error */
        mem_free(copy);
        return last;
    }
    struct migrate_job *job = mem_alloc_uncounted(sizeof *job);
    *job = (struct migrate_job){
        .argc = argc,
        .argv = copy,
        .user = conn_user_get_id(conn),
        .home = shard->index,
        .db = conn->db,
        .first = last ? last->first : job,
        .previous = last,
        .queued_argv = shard_conn_of(conn)->is_queueing ? argv : NULL,
    };
    key_transfer_init(&job->transfer, &options, shard->engine.hash_seed);
    job->transfer.is_asking = config_cluster(shard->engine.config)->cluster_enabled;
    if (last != NULL)
        last->next = job;
    return job;
}

static void start_job(struct shard *shard, struct conn *conn, const struct conn_request *request) {
    const struct multi_batch *queue = shard_conn_of(conn)->is_queueing ? multi_queued(conn) : NULL;
    struct migrate_job *last = queue ? NULL : add_job(shard, conn, NULL, request->argc, request->argv);
    for (unsigned i = 0; queue != NULL && i < queue->count; i++)
        if (queue->items[i].command->id == COMMAND_MIGRATE)
            last = add_job(shard, conn, last, queue->items[i].argc, queue->items[i].argv);
    if (last == NULL)
        return;
    struct migrate_job *job = shard_conn_of(conn)->migrate_job = last->first;
    job->conn = conn;
    job->message.run = migrate_queue__add;
    link_push_back(&shard->migration->jobs, &job->home_link);
    shard_send(shard, 0, &job->message);
}

/* The keys can be sent ahead only if the transaction is certain to run, and changes nothing else. */
bool migration_is_migrate_exec(const struct conn *conn) {
    const struct multi_batch *queue = multi_queued(conn);
    if (!(queue->flags & CMD_WRITE) || queue->count > EXEC_COMMANDS_MAX)
        return false;
    for (unsigned i = 0; i < queue->count; i++) {
        const struct command *command = queue->items[i].command;
        if (command->id != COMMAND_MIGRATE && (command_may_write(command) || command->id == COMMAND_SELECT))
            return false;
    }
    return multi_watch_count(conn) == 0 && !multi_is_aborted(conn);
}

bool migration_postpone_migrate(struct shard *shard, struct conn *conn, const struct conn_request *request) {
    if (!reply_order_is_idle(&conn->order)) {
        conn->wait_position = conn->order.next;
        return true;
    }
    if (shard_conn_of(conn)->migrate_job == NULL)
        start_job(shard, conn, request);
    return shard_conn_of(conn)->migrate_job != NULL && !shard_conn_of(conn)->migrate_job->is_sent;
}

void cmd_migrate__on_sent(struct shard *shard, struct message *message) {
    struct migrate_job *job = CONTAINER_OF(message, struct migrate_job, message);
    job->is_sent = true;
    if (job->conn != NULL && !job->conn->close_asap)
        conn_resume_soon(job->conn);
    migration__wake(shard);
}

void migration_forget_finished(struct conn *conn) {
    if (shard_conn_of(conn)->migrate_job != NULL && shard_conn_of(conn)->migrate_job->is_routed &&
        !conn_is_before_wait_position(conn))
        detach(conn);
}

void migration_note_routed(struct conn *conn) {
    shard_conn_of(conn)->migrate_job->is_routed = true;
    conn->wait_position = conn->order.next; /* I1 */
}

void migration_conn_gone(struct conn *conn) {
    if (shard_conn_of(conn)->migrate_job != NULL)
        detach(conn);
    mem_free(shard_conn_of(conn)->slot_peer);
}

void cmd_migrate__run(struct shard *shard) {
    struct link *jobs = &shard->migration->jobs;
    LINK_FOR_EACH_SAFE (struct migrate_job, job, jobs, home_link) {
        if (job->conn != NULL)
            migration_forget_finished(job->conn);
        if (job->conn != NULL || !job->is_sent)
            continue;
        link_remove(&job->home_link);
        job->message.run = migrate_queue__end;
        shard_send(shard, 0, &job->message);
    }
}

/* Returns the job of the running MIGRATE, or NULL if its keys have not been sent. */
static const struct migrate_job *find_job(const struct exec *x) {
    const struct shard *shard = x->host;
    const struct migrate_job *job =
        exec_is_replay(x) ? NULL : shard_conn_of(shard->run->request->to.conn)->migrate_job; /* I1 */
    while (job != NULL && x->is_nested && job->queued_argv != x->argv)
        job = job->next;
    return job;
}

/* Deletes the keys that the target has accepted. A key that has changed since it was sent is kept, and the result is
 * then false. */
static bool delete_accepted(struct exec *x, const struct key_transfer *transfer) {
    const struct server *server = ((const struct shard *)x->host)->server;
    bool is_complete = true;
    for (const struct transfer_key *key = transfer->keys; key < transfer->keys + transfer->key_count; key++) {
        struct key_view kv;
        if (key->state != TRANSFER_KEY_ACCEPTED || !key_open_write(x, key->name, &kv))
            continue;
        if (key->is_modified)
            is_complete = false;
        else
            cmd_delete(&kv);
        struct slots *slots = server->shards[shard_of_key(server, key->name)]->slots;
        if (slots != NULL) /* keys are never lent in cluster mode, so this thread has their shard's baton */
            slots->departures++;
    }
    return is_complete;
}

/* MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key ...] */
void cmd_migrate(struct exec *x) {
    struct key_transfer_options options;
    struct bytes error = key_transfer_parse(x->argc, x->argv, &options);
    const struct migrate_job *job = find_job(x);
    if (error.ptr == NULL && job == NULL)
        error = BYTES_LIT("ERR MIGRATE cannot run in a script, or in a transaction with WATCH, SELECT, other "
                          "writes or over 1024 commands; send it on its own");
    if (error.ptr != NULL) {
        resp_error(x->out, error);
        return;
    }
    const struct key_transfer *transfer = &job->transfer;
    x->begun_ticks -= job->transfer_ticks;
    bool is_complete = options.is_copy || delete_accepted(x, transfer);
    if (transfer->error.len != 0)
        resp_error(x->out, buf_bytes(&transfer->error));
    else if (key_transfer_count(transfer, TRANSFER_KEY_UNREADABLE) != 0)
        resp_err(x->out, REPLY_ERR_FLASH_UNREADABLE);
    else if (!is_complete)
        resp_errorf(x->out,
                    "TRYAGAIN A key was modified during the transfer and was kept; repeat with REPLACE");
    else if (key_transfer_count(transfer, TRANSFER_KEY_ACCEPTED) == 0)
        RESP_SIMPLE_LIT(x->out, "NOKEY");
    else
        resp_ok(x->out);
}
