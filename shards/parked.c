/* parked.c: requests that wait, and their way home. */
#include "shards/parked.h"

#include "core/base/mem.h"
#include "shards/fanout_clock.h"
#include "shards/reply.h"
#include "shards/run.h"
#include "shards/server.h"
#include "shards/shard_log.h"

struct parked *parked_new(struct shard *shard, const struct request *request) {
    struct parked *p = mem_zalloc(sizeof *p);
    p->request = *request;
    p->owner = shard->index;
    p->request.argv = p->argv = request_copy_args(request->argc, request->argv);
    return p;
}

void parked_free(struct parked *p) {
    buf_deinit(&p->reply);
    mem_free(p->argv);
    mem_free(p);
}

static void parked_deliver(struct shard *shard, struct message *message) {
    struct parked *p = CONTAINER_OF(message, struct parked, message);
    reply_deliver(shard, &p->request.to, buf_bytes(&p->reply), p->owner, p->ticket);
    parked_free(p);
}

bool parked_serve(struct shard *shard, struct message *message) {
    if (message->run != parked_deliver)
        return false;
    parked_deliver(shard, message);
    return true;
}

void parked_answer(struct shard *shard, struct parked *p) {
    dcheck(p->owner == shard->index);
    p->message.run = parked_deliver;
    shard_send(shard, p->request.to.coordinator, &p->message);
}

struct parked *parked_defer(struct exec *x) {
    struct shard *shard = x->host;
    must(shard->current != NULL && !x->is_deferred);
    x->is_deferred = true;
    struct parked *p = parked_new(shard, shard->current);
    p->request.log_slot = NULL; /* its run fills that one */
    return p;
}
