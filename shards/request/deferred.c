/* deferred.c: copies deferred requests and delivers their replies. */
#include "shards/request/deferred.h"

#include "core/base/mem.h"
#include "shards/request/reply.h"
#include "shards/runtime/shard.h"

struct deferred *deferred_new(struct shard *shard, const struct request *request) {
    struct deferred *p = mem_zalloc(sizeof *p);
    p->request = *request;
    p->owner = shard->index;
    p->request.argv = p->argv =
        request_share_args(request->argc, request->argv, shard->host.arg_blobs, &p->blobs);
    return p;
}

void deferred_free(struct deferred *p) {
    buf_deinit(&p->reply);
    blob_list_deinit(&p->blobs);
    mem_free(p->argv);
    mem_free(p);
}

static void deferred_deliver(struct shard *shard, struct message *message) {
    struct deferred *p = CONTAINER_OF(message, struct deferred, message);
    conn_note_delivered(p->request.to.conn, p->undelivered_bytes);
    reply_deliver(shard, &p->request.to, buf_span_all(&p->reply), p->owner, p->lsn);
    deferred_free(p);
}

void deferred_reply(struct shard *shard, struct deferred *p) {
    dcheck(p->owner == shard->index);
    p->message.run = deferred_deliver;
    p->message.run_while_busy = shard_run_while_busy;
    shard_send(shard, p->request.to.coordinator, &p->message);
}

struct deferred *deferred_begin(struct exec *x) {
    struct shard *shard = x->host;
    must(shard->current != NULL && !x->is_deferred);
    x->is_deferred = true;
    return deferred_new(shard, shard->current);
}
