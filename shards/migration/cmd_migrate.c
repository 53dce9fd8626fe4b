/* cmd_migrate.c: MIGRATE on the client's shard, and its handler.
 *
 * The command is admitted again before it deletes anything, so it respects a CLIENT PAUSE or a failover that began
 * during the transfer.
 *
 *   I1  conn->migrate_job is constant while the command is in flight, so the handler may read it on any shard. */
#include "core/base/mem.h"
#include "core/cmd/cmd.h"
#include "shards/migration/migrate_internal.h"

static void detach(struct conn *conn) {
    conn->migrate_job->conn = NULL;
    conn->migrate_job = NULL;
}

static void start_job(struct shard *shard, struct conn *conn, const struct conn_request *request) {
    struct key_transfer_options options;
    struct bytes *argv = request_copy_args(request->argc, request->argv);
    if (key_transfer_parse(request->argc, argv, &options).ptr != NULL) { /* the handler reports it */
        mem_free(argv);
        return;
    }
    struct migrate_job *job = conn->migrate_job = mem_alloc(sizeof *job);
    *job = (struct migrate_job){
        .message.run = migrate_queue__add, .argv = argv, .home = shard->index, .db = conn->db, .conn = conn};
    key_transfer_init(&job->transfer, &options, shard->engine.hash_seed);
    job->transfer.is_asking = shard->engine.config->cluster_enabled;
    link_push_back(&shard->migration->jobs, &job->home_link);
    shard_send(shard, 0, &job->message);
}

bool migration_postpone_migrate(struct shard *shard, struct conn *conn, const struct conn_request *request) {
    if (!reply_order_is_idle(&conn->order)) {
        conn->barrier = conn->order.next;
        return true;
    }
    if (conn->migrate_job != NULL && conn->migrate_job->is_routed)
        detach(conn);
    if (conn->migrate_job == NULL)
        start_job(shard, conn, request);
    return conn->migrate_job != NULL && !conn->migrate_job->is_sent;
}

void cmd_migrate__on_sent(struct shard *shard, struct message *message) {
    struct migrate_job *job = CONTAINER_OF(message, struct migrate_job, message);
    job->is_sent = true;
    if (job->conn != NULL && !job->conn->close_asap && !link_is_linked(&job->conn->paused_link))
        link_push_back(&shard->resume, &job->conn->paused_link);
    migration__wake(shard);
}

void migration_note_routed(struct conn *conn) {
    if (conn->migrate_job->is_routed) { /* a later command has passed the barrier */
        detach(conn);
        return;
    }
    conn->migrate_job->is_routed = true;
    conn->barrier = conn->order.next; /* I1 */
}

void migration_conn_gone(struct conn *conn) {
    if (conn->migrate_job != NULL)
        detach(conn);
}

void cmd_migrate__run(struct shard *shard) {
    struct link *jobs = &shard->migration->jobs;
    for (struct link *node = jobs->next, *next; node != jobs; node = next) {
        struct migrate_job *job = CONTAINER_OF(node, struct migrate_job, home_link);
        next = node->next;
        if (job->conn != NULL && job->is_routed && !conn_is_behind_barrier(job->conn))
            detach(job->conn);
        if (job->conn != NULL || !job->is_sent)
            continue;
        link_remove(node);
        job->message.run = migrate_queue__end;
        shard_send(shard, 0, &job->message);
    }
}

/* Returns false if it kept a key that differs from what the target has received. */
static bool delete_accepted(struct exec *x, const struct key_transfer *transfer) {
    bool is_complete = true;
    for (const struct transfer_key *key = transfer->keys; key < transfer->keys + transfer->key_count; key++) {
        struct key_view kv;
        if (key->state != TRANSFER_KEY_ACCEPTED || !key_open_write(x, key->name, &kv))
            continue;
        if (key->is_modified)
            is_complete = false;
        else
            cmd_delete(&kv);
    }
    return is_complete;
}

/* MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key ...] */
void cmd_migrate(struct exec *x) {
    struct key_transfer_options options;
    struct bytes error = key_transfer_parse(x->argc, x->argv, &options);
    if (error.ptr == NULL && (x->is_nested || exec_is_replay(x)))
        error = BYTES_LIT("ERR MIGRATE waits for another server and cannot run in a transaction or script; "
                          "send it on its own, with KEYS for several keys");
    if (error.ptr != NULL) {
        resp_error(x->out, error);
        return;
    }
    const struct shard *shard = x->host;
    const struct key_transfer *transfer = &shard->current->to.conn->migrate_job->transfer; /* I1 */
    bool is_complete = options.is_copy || delete_accepted(x, transfer);
    if (transfer->error.len != 0)
        resp_error(x->out, buf_bytes(&transfer->error));
    else if (!is_complete)
        resp_errorf(x->out,
                    "TRYAGAIN A key was modified during the transfer and was kept; repeat with REPLACE");
    else if (key_transfer_count(transfer, TRANSFER_KEY_ACCEPTED) == 0)
        RESP_SIMPLE_LIT(x->out, "NOKEY");
    else
        resp_ok(x->out);
}
