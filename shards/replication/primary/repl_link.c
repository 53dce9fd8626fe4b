/* repl_link.c: the messages between a replica's session on shard 0 and its connection on any shard.
 *
 *   I1  messages name the other side by connection ID, never by pointer, so either side may go away at any time.
 *   I2  the receiver frees a message. */
#include "shards/replication/primary/repl_link.h"

#include "core/base/mem.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_commit.h"
#include "shards/replication/primary/repl_primary.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_sender.h"
#include "shards/replication/primary/repl_sync.h"
#include "shards/request/gate/gate_cause.h"

/* ---- to the connection ---- */

struct output {
    struct message message;
    uint64_t conn_id;
    struct buf data;
    bool is_last;    /* close after sending it */
    bool must_close; /* close at once */
};

static void on_output(struct shard *shard, struct message *message) {
    struct output *output = CONTAINER_OF(message, struct output, message);
    struct conn *conn = shard_find_conn(shard, output->conn_id); /* I1 */
    if (conn != NULL && output->must_close) {
        shard_conn_of(conn)->repl_link->must_close = true;
    } else if (conn != NULL) {
        shard_conn_of(conn)->repl_link->is_sending = true;
        conn_push(conn, buf_bytes(&output->data));
        if (output->is_last)
            conn_close_after_reply(conn, CONN_CLOSED_BY_QUIT);
    }
    buf_deinit(&output->data);
    mem_free(output);
    repl_wake(shard);
}

void repl_link__send(struct shard *shard, struct repl_session *session) {
    struct output *output = mem_alloc_uncounted(sizeof *output);
    *output = (struct output){
        .message.run = on_output,
        .conn_id = session->conn_id,
        .data = session->out,
        .is_last = session->replica.state == REPL_STATE_CLOSING,
        .must_close = session->is_dropped,
    };
    dcheck(!session->is_sending || output->is_last || output->must_close); /* I2 of repl_primary.c */
    buf_init(&session->out);
    session->is_sending = true;
    shard_send(shard, session->home, &output->message);
}

/* ---- to the session ---- */

struct progress {
    struct message message;
    uint64_t conn_id;
    struct repl_ack ack;
    bool has_input; /* an acknowledgement, or the newline that a loading replica sends */
    bool has_ack;
    bool has_sent; /* the last output */
    bool is_blocked;
    bool is_closed;
};

/* True if the report only says that a replica which keeps up has been sent all there is. */
static bool is_final_receipt(const struct server *server, const struct repl_session *session,
                             const struct progress *progress) {
    const struct repl_replica *replica = &session->replica;
    return progress->has_sent && !progress->has_input && !progress->is_blocked && replica->is_current &&
           replica->offset == server->repl.history->backlog.end && replica->descriptors.len == 0 &&
           session->out.len == 0;
}

static void apply_progress(struct shard *shard, struct repl_session *session,
                           const struct progress *progress) {
    if (progress->is_closed) {
        logger_log(&shard->server->logger, LOGLEVEL_NOTICE, "Connection with replica %s:%d lost.",
                   session->replica.peer.host, session->replica.peer.port);
        repl_sync__note_closed(shard, session);
        repl_primary_drop(shard, session, NULL);
        return;
    }
    bool is_done = is_final_receipt(shard->server, session, progress);
    repl_replica_note_blocked(&session->replica, progress->is_blocked, repl_now_ms(shard));
    if (progress->has_sent) {
        session->is_sending = false;
        repl_replica_note_sent(&session->replica, &shard->server->repl.history->backlog);
    }
    if (progress->has_ack)
        session->replica.is_awaiting_ack = false;
    /* During a transfer only reading counts, or a stuck replica could keep the snapshot open for ever. */
    if (progress->has_input && session->replica.state != REPL_STATE_SENDING) {
        if (progress->ack.applied > session->replica.ack.applied &&
            session->replica.ack.applied < shard->server->repl.history->backlog.write_end) {
            gate_cause_note_progress(shard->server, GATE_CAUSE_ROLE_CHANGE);
            gate_cause_note_progress(shard->server, GATE_CAUSE_FINAL_SYNC);
        }
        session->replica.ack = progress->ack;
        session->replica.alive_ms = repl_now_ms(shard);
        shard->server->repl.primary->has_news = true;
    }
    if (is_done) /* a visitor can do what is left, which saves a lone write one wake-up */
        repl_commit__advance_sent(shard);
    else
        repl_wake(shard);
}

static void on_progress(struct shard *shard, struct message *message) {
    struct progress *progress = CONTAINER_OF(message, struct progress, message);
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        if (session->conn_id == progress->conn_id) /* I1 */
            apply_progress(shard, session, progress);
    }
    LINK_FOR_EACH_SAFE (struct repl_session, session, &shard->server->repl.primary->parked, link) {
        if (progress->is_closed && session->conn_id == progress->conn_id)
            apply_progress(shard, session, progress);
    }
    mem_free(progress);
}

static void send_progress(const struct repl_link *link, struct progress progress) {
    struct progress *copy = mem_alloc_uncounted(sizeof *copy);
    *copy = progress;
    copy->message.run = on_progress;
    copy->conn_id = link->conn->id;
    copy->ack = link->ack;
    shard_send(link->conn->host->ctx, 0, &copy->message);
}

static void report_link_progress(struct repl_link *link) {
    const struct conn *conn = link->conn;
    bool is_queued = io_stream_is_borrowing(&conn->stream); /* the kernel gets it in the next poll */
    if (is_queued && link->is_sending)
        repl_wake(conn->host->ctx);
    struct progress progress = {
        .has_input = link->has_new_ack || conn->activity.net_in_bytes != link->reported_input_bytes,
        .has_ack = link->has_new_ack,
        .has_sent = link->is_sending && !is_queued &&
                    conn->out.len + conn->waiting.bytes + conn->order.stored_bytes == 0,
        .is_blocked = !io_stream_can_send(&conn->stream) && !io_stream_has_sent(&conn->stream),
    };
    bool has_changed = progress.is_blocked != link->is_blocked;
    link->is_blocked = progress.is_blocked;
    link->has_new_ack = false;
    link->reported_input_bytes = conn->activity.net_in_bytes;
    link->is_sending &= !progress.has_sent;
    if (progress.has_input || progress.has_sent || has_changed)
        send_progress(link, progress);
}

void repl_link_run(struct shard *shard) {
    LINK_FOR_EACH_SAFE (struct repl_link, link, &shard->as_primary->links, link) {
        if (link->must_close)
            conn_close(link->conn, CONN_CLOSED_BY_KILL);
        else
            report_link_progress(link);
    }
}

void repl_link_conn_gone(struct conn *conn) {
    struct repl_link *link = shard_conn_of(conn)->repl_link;
    if (link == NULL)
        return;
    if (link_is_linked(&link->link))
        send_progress(link, (struct progress){.is_closed = true});
    link_remove(&link->link);
    repl_sender__free(link->senders);
    mem_free(link);
    shard_conn_of(conn)->repl_link = NULL;
}
