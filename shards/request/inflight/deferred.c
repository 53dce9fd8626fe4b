/* deferred.c: copies deferred requests and delivers their replies. */
#include "shards/request/inflight/deferred.h"

#include "core/base/mem.h"
#include "shards/request/inflight/fanout_clock.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"

struct deferred *deferred_new(struct shard *shard, const struct request *request) {
    struct deferred *p = mem_zalloc_uncounted(sizeof *p);
    p->request = *request;
    p->owner = shard->index;
    p->request.argv = p->argv =
        request_share_args(request->argc, request->argv, shard->run->arg_blobs, &p->blobs);
    return p;
}

void deferred_pause(struct deferred *p) {
    if (p->resumed_at != 0)
        p->ticks += cycles_now() - p->resumed_at;
    p->resumed_at = 0;
}

void deferred_resume(struct deferred *p) {
    if (p->resumed_at == 0)
        p->resumed_at = cycles_now();
}

void deferred_free(struct deferred *p) {
    DYNARRAY_DEINIT(&p->part.expiring);
    buf_deinit(&p->reply);
    blob_list_deinit(&p->blobs);
    mem_free(p->argv);
    mem_free(p);
}

static void deferred_deliver(struct shard *shard, struct message *message) {
    struct deferred *p = CONTAINER_OF(message, struct deferred, message);
    shard_conn_note_delivered(p->request.to.conn, p->undelivered_bytes);
    if (p->ticks != 0)
        turn_learn(shard, &p->request, p->ticks);
    reply_deliver(shard, &p->request.to, buf_span_all(&p->reply), p->owner, p->lsn);
    deferred_free(p);
}

/* Counts the command and completes its reply, as call_run does for a command that replies at once. */
static void deferred_end_call(struct shard *shard, struct deferred *p) {
    deferred_pause(p);
    resp_end(&p->out, 0);
    stats_record_deferred(shard, &p->request, &p->reply, p->ticks);
    if (shard->has_lsns && p->lsn == 0 && (p->request.command->flags & (CMD_READONLY | CMD_WRITE)))
        p->lsn = shard->server->hooks->await_all(shard, &p->request);
    if (p->request.flags & REQUEST_IS_PART)
        fanout_clock_append(&p->part, p->ticks, &p->reply);
}

void deferred_reply(struct shard *shard, struct deferred *p) {
    dcheck(p->owner == shard->index);
    if (p->is_call)
        deferred_end_call(shard, p);
    p->message.run = deferred_deliver;
    p->message.run_while_busy = shard_run_while_busy;
    shard_send(shard, p->request.to.coordinator, &p->message);
}

void deferred_reply_merged(struct shard *shard, struct deferred *p, const struct reply_source *sources,
                           unsigned source_count) {
    const struct reply_to *to = &p->request.to;
    dcheck(to->coordinator == shard->index);
    deferred_end_call(shard, p);
    turn_note_ticks(shard, to->conn, p->ticks);
    reply_deliver_merged(shard, to->conn, to->position, buf_span_all(&p->reply), sources, source_count);
    deferred_free(p);
}

void deferred_reply_now(struct exec *x, struct deferred *deferred) {
    x->is_deferred = false;
    struct bytes reply = buf_bytes(&deferred->reply);
    if (reply.len != 0 && reply.ptr[0] == '-') /* resp_error also counts the error */
        resp_error(x->out, bytes_of(reply.ptr + 1, reply.len - 1));
    else
        resp_put_piece(x->out, &deferred->out);
    deferred_free(deferred);
}

static size_t deferred_limit_bytes(const struct resp_client *client) {
    return CONTAINER_OF(client, const struct deferred, client)->limit_bytes;
}

struct deferred *deferred_begin(struct exec *x) {
    struct shard *shard = x->host;
    must(shard->run->request != NULL && !x->is_deferred);
    x->is_deferred = true;
    struct deferred *p = deferred_new(shard, shard->run->request);
    p->is_call = true;
    p->limit_bytes = x->out->client != NULL ? x->out->client->limit_bytes(x->out->client) : SIZE_MAX;
    p->client.limit_bytes = deferred_limit_bytes;
    resp_out_init(&p->out, &p->reply, x->out->proto);
    p->out.client = &p->client;
    p->resumed_at = x->begun_ticks;
    return p;
}

struct deferred *deferred_hold_reply(struct exec *x, size_t mark) {
    struct deferred *p = deferred_begin(x);
    buf_put(&p->reply, x->out->buf->ptr + mark, x->out->buf->len - mark);
    p->out.dropped_bytes = x->out->dropped_bytes;
    resp_undo(x->out, mark);
    x->out->errors = 0; /* deferred_reply counts it */
    return p;
}
