/* route_write_steps.c: repeats a fan-out until every shard has finished its share of the work.
 *
 * A task (task.h) cannot do the rest of a write, because its effects would have no place in the serial order, the AOF
 * or the replication stream. So each slice of such a command is a *step*: an ordinary write on all shards. The
 * next step starts as a retry (txn_retry.h), which waits at the gate and checks the permissions again.
 *
 *   step 1    shard 0: more     shard 1: ready
 *   step 2    shard 0: ready    shard 1: ready
 *   step 3    the last one; its merged reply goes to the client */
#include "shards/frontend/route/route_write_steps.h"

#include "net/conn_user.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/reply.h"
#include "shards/runtime/server.h"
#include "shards/search/query/search_indexing.h"

bool route_write_steps_applies(const struct shard *shard, const struct conn *conn,
                               const struct request *request) {
    return command_has(request->command, TRAIT_WRITES_IN_STEPS) &&
           (!(request->flags & REQUEST_FROM_PRIMARY) || search_indexing_is_own_conn(shard, conn));
}

/* Reads the replies of exec_reply_write_step. Returns false if some part has replied otherwise. */
static bool find_next_step(const struct fanout *f, struct exec_write_step *next_out) {
    *next_out = (struct exec_write_step){.is_last = true};
    for (unsigned i = 0; i < f->part_count; i++) {
        struct bytes text = f->parts[i].text;
        int64_t number;
        if (text.len == 0 || text.ptr[0] != ':')
            return false;
        must(num_parse_int(bytes_of(text.ptr + 1, text.len - 3), &number));
        next_out->subject = (uint64_t)(number < 0 ? -number : number);
        next_out->is_last &= number > 0;
    }
    return true;
}

/* Implements fanout.repeat. The reply of the last step depends on later LSNs of the same shards, so it also
 * waits for the effects of this one. */
static bool repeat_step(struct shard *shard, struct fanout *f) {
    struct deferred *deferred = f->ctx;
    struct exec_write_step next;
    if (!find_next_step(f, &next)) {
        deferred_free(deferred);
        return false;
    }
    deferred->ticks = f->ticks;
    txn_retry_write_step(shard, deferred, next);
    return true;
}

/* The gate lets every retry of the internal connection pass, as it does for a replication stream. So the feature that
 * has sent the command is asked instead, and sends it again later if it must stop now. */
static bool may_repeat(struct shard *shard, const struct request *request, struct exec_write_step step) {
    return !atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed) &&
           (!(request->flags & REQUEST_FROM_PRIMARY) || search_indexing_may_go_on(shard, step.subject));
}

void route_write_steps_send(struct shard *shard, const struct request *request, struct exec_write_step step,
                            uint64_t earlier_ticks) {
    struct request r = *request;
    if (step.subject != 0 && !may_repeat(shard, &r, step)) {
        reply_deliver(shard, &r.to, buf_span_plain(BYTES_LIT("-ERR the command was interrupted\r\n")),
                      shard->index, 0);
        return;
    }
    r.user = conn_user_get_id(r.to.conn); /* for acl_enforce_user_id on the other shards */
    struct fanout *f = fanout_new(shard, &r, shard->server->shard_count, 0);
    f->ctx = deferred_new(shard, &r);
    f->repeat = repeat_step;
    f->write_step = step;
    f->ticks = earlier_ticks;
    for (unsigned i = 0; i < shard->server->shard_count; i++)
        (void)fanout_add_part(f, i);
    for (unsigned part = 0; part < f->part_count; part++)
        fanout_send(shard, f, part, &r);
}
