/* memory_reclaim.c: a question to all other shards, and the connections that wait for the answers.
 *
 * What a shard tells of the keys that it evicts goes into the same inboxes as its answer, and before it: so the
 * client has it first. An answer may take long (a script, a slow command); then the command runs without it, as the
 * others will evict in their own time. */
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

void memory_reclaim_init(struct memory_reclaim *room) {
    *room = (struct memory_reclaim){0};
    link_init_head(&room->waiting);
}

static void memory_reclaim_answer_arrive(struct shard *shard, struct message *message) {
    struct memory_reclaim_call *call = CONTAINER_OF(message, struct memory_reclaim_call, message);
    struct memory_reclaim *room = shard->reclaim;
    room->has_come |= call->has_evicted;
    mem_free(call);
    if (--room->outstanding != 0)
        return;
    room->is_resting |= !room->has_come && !eviction_fits(shard, shard->engine.config->maxmemory);
    link_move_all(&shard->resume, &room->waiting);
}

static void memory_reclaim_call_arrive(struct shard *shard, struct message *message) {
    struct memory_reclaim_call *call = CONTAINER_OF(message, struct memory_reclaim_call, message);
    uint64_t evicted = shard->engine.stats.evicted;
    eviction_enforce(shard);
    eviction_publish(shard);
    call->has_evicted = shard->engine.stats.evicted != evicted;
    call->message.run = memory_reclaim_answer_arrive;
    shard_send(shard, call->from, &call->message);
}

static void memory_reclaim_ask(struct shard *shard) {
    struct memory_reclaim *room = shard->reclaim;
    room->has_come = false;
    room->ticks = 0;
    for (unsigned to = 0; to < shard->server->shard_count; to++) {
        if (to == shard->index)
            continue;
        struct memory_reclaim_call *call = mem_zalloc(sizeof *call);
        *call = (struct memory_reclaim_call){.message.run = memory_reclaim_call_arrive, .from = shard->index};
        room->outstanding++;
        shard_send(shard, to, &call->message);
    }
}

bool memory_reclaim_must_wait(struct shard *shard, struct conn *conn) {
    struct memory_reclaim *room = shard->reclaim;
    if (shard->server->shard_count == 1 || room->is_resting || busy_is_any(shard->server) ||
        !eviction_is_stuck(shard))
        return false;
    if (room->outstanding == 0)
        memory_reclaim_ask(shard);
    link_remove(&conn->paused_link);
    link_push_back(&room->waiting, &conn->paused_link);
    return true;
}

void memory_reclaim_tick(struct shard *shard) {
    struct memory_reclaim *room = shard->reclaim;
    room->is_resting = room->outstanding != 0 && ++room->ticks >= MEMORY_RECLAIM_TICKS_MAX;
    if (room->is_resting)
        link_move_all(&shard->resume, &room->waiting);
}
