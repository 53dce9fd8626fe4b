/* room.c: a question to all other shards, and the connections that wait for the answers.
 *
 * What a shard tells of the keys that it evicts goes into the same inboxes as its answer, and before it: so the
 * client has it first. An answer may take long (a script, a slow command); then the command runs without it, as the
 * others will evict in their own time. */
#include "shards/room.h"

#include "core/base/mem.h"
#include "shards/evict_loop.h"
#include "shards/server.h"

enum { ROOM_TICKS_MAX = 2 };

struct room_call {
    struct message message;
    unsigned from;
    bool has_evicted;
};

void room_init(struct room *room) {
    *room = (struct room){0};
    link_init_head(&room->waiting);
}

static void room_answer_arrive(struct shard *shard, struct message *message) {
    struct room_call *call = CONTAINER_OF(message, struct room_call, message);
    struct room *room = &shard->room;
    room->has_come |= call->has_evicted;
    mem_free(call);
    if (--room->outstanding != 0)
        return;
    room->is_resting |= !room->has_come && !evict_loop_fits(shard, shard->engine.config->maxmemory);
    link_move_all(&shard->resume, &room->waiting);
}

static void room_call_arrive(struct shard *shard, struct message *message) {
    struct room_call *call = CONTAINER_OF(message, struct room_call, message);
    uint64_t evicted = shard->engine.stats.evicted;
    evict_loop_keep(shard);
    evict_loop_publish(shard);
    call->has_evicted = shard->engine.stats.evicted != evicted;
    call->message.run = room_answer_arrive;
    shard_send(shard, call->from, &call->message);
}

static void room_ask(struct shard *shard) {
    struct room *room = &shard->room;
    room->has_come = false;
    room->ticks = 0;
    for (unsigned to = 0; to < shard->server->shard_count; to++) {
        if (to == shard->index)
            continue;
        struct room_call *call = mem_zalloc(sizeof *call);
        *call = (struct room_call){.message.run = room_call_arrive, .from = shard->index};
        room->outstanding++;
        shard_send(shard, to, &call->message);
    }
}

bool room_must_wait(struct shard *shard, struct conn *conn) {
    struct room *room = &shard->room;
    if (shard->server->shard_count == 1 || room->is_resting || busy_is_any(shard->server) ||
        !evict_loop_is_stuck(shard))
        return false;
    if (room->outstanding == 0)
        room_ask(shard);
    link_remove(&conn->paused_link);
    link_push_back(&room->waiting, &conn->paused_link);
    return true;
}

void room_tick(struct shard *shard) {
    struct room *room = &shard->room;
    room->is_resting = room->outstanding != 0 && ++room->ticks >= ROOM_TICKS_MAX;
    if (room->is_resting)
        link_move_all(&shard->resume, &room->waiting);
}
