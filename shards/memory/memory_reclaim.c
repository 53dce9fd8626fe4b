/* memory_reclaim.c: sends eviction requests to all other shards and resumes the waiting clients.
 *
 * A shard's eviction notifications precede its response in the same inbox, so the client receives them first. If a
 * response is late (a script, a slow command), the command runs anyway and that shard evicts later. */
#include "shards/memory/memory_reclaim.h"

#include "core/base/mem.h"
#include "shards/memory/eviction.h"
#include "shards/request/busy.h"
#include "shards/runtime/server.h"

enum { MEMORY_RECLAIM_TICKS_MAX = 2 };

struct memory_reclaim_call {
    struct message message;
    unsigned from;
    bool has_evicted;
};

void memory_reclaim_init(struct memory_reclaim *reclaim) {
    *reclaim = (struct memory_reclaim){0};
    link_init_head(&reclaim->waiting);
}

static void memory_reclaim_on_response(struct shard *shard, struct message *message) {
    struct memory_reclaim_call *call = CONTAINER_OF(message, struct memory_reclaim_call, message);
    struct memory_reclaim *reclaim = shard->reclaim;
    reclaim->has_evicted |= call->has_evicted;
    mem_free(call);
    if (--reclaim->outstanding != 0)
        return;
    reclaim->is_backing_off |=
        !reclaim->has_evicted && !eviction_fits(shard, shard->engine.config->maxmemory);
    link_move_all(&shard->resume, &reclaim->waiting);
}

static void memory_reclaim_on_request(struct shard *shard, struct message *message) {
    struct memory_reclaim_call *call = CONTAINER_OF(message, struct memory_reclaim_call, message);
    uint64_t evicted = shard->engine.stats.evicted;
    eviction_enforce(shard);
    eviction_publish(shard);
    call->has_evicted = shard->engine.stats.evicted != evicted;
    call->message.run = memory_reclaim_on_response;
    shard_send(shard, call->from, &call->message);
}

static void memory_reclaim_ask(struct shard *shard) {
    struct memory_reclaim *reclaim = shard->reclaim;
    reclaim->has_evicted = false;
    reclaim->ticks = 0;
    for (unsigned to = 0; to < shard->server->shard_count; to++) {
        if (to == shard->index)
            continue;
        struct memory_reclaim_call *call = mem_zalloc(sizeof *call);
        *call = (struct memory_reclaim_call){.message.run = memory_reclaim_on_request, .from = shard->index};
        reclaim->outstanding++;
        shard_send(shard, to, &call->message);
    }
}

bool memory_reclaim_must_wait(struct shard *shard, struct conn *conn) {
    struct memory_reclaim *reclaim = shard->reclaim;
    if (shard->server->shard_count == 1 || reclaim->is_backing_off || busy_is_any(shard->server) ||
        !eviction_is_stuck(shard))
        return false;
    if (reclaim->outstanding == 0)
        memory_reclaim_ask(shard);
    link_remove(&conn->paused_link);
    link_push_back(&reclaim->waiting, &conn->paused_link);
    return true;
}

void memory_reclaim_tick(struct shard *shard) {
    struct memory_reclaim *reclaim = shard->reclaim;
    reclaim->is_backing_off = reclaim->outstanding != 0 && ++reclaim->ticks >= MEMORY_RECLAIM_TICKS_MAX;
    if (reclaim->is_backing_off)
        link_move_all(&shard->resume, &reclaim->waiting);
}
