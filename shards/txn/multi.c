/* multi.c: what a connection has queued and watches.
 *
 *   I1  conn->multi exists exactly while something is queued or watched, or MULTI is open; conn->multi_count and
 *       watch_count say so to those who describe connections.
 *   I2  WATCH is a barrier: when anything behind it is routed, its marks stand with their owners. So a message that
 *       takes marks back cannot overtake the command that made them.
 *   I3  marks go with EXEC: whoever runs it takes them away. All other ends send messages. */
#include "shards/txn/multi.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/request/exec_batch.h"
#include "shards/request/key_list.h"
#include "shards/runtime/server.h"
#include "shards/stats/monitor.h"
#include "shards/txn/watch.h"

enum { MULTI_WATCH_BYTES = 64 }; /* about what a watched key costs here and at its owner, besides its name */

struct multi {
    struct exec_batch *queue; /* NULL: not between MULTI and EXEC */
    bool is_broken;           /* a command was refused */
    struct key_list watched;  /* names are ours */
};

/* ---- queueing ---- */

static struct multi *multi_get(struct conn *conn) {
    if (!conn->multi)
        conn->multi = mem_zalloc(sizeof *conn->multi);
    return conn->multi;
}

/* I1 */
static void multi_settle(struct conn *conn) {
    struct multi *multi = conn->multi;
    conn->is_queueing = multi->queue != NULL;
    conn->multi_count = multi->queue ? (int)multi->queue->count : 0;
    conn->multi_bytes = multi->queue ? multi->queue->bytes : 0;
    ((struct shard *)conn->host->ctx)->watch->watching_clients +=
        (unsigned)(multi->watched.count != 0) - (unsigned)(conn->watch_count != 0);
    conn->watch_count = (int)multi->watched.count;
    if (conn->watch_count == 0)
        conn->watched_bytes = 0;
    if (multi->queue || multi->watched.count)
        return;
    key_list_deinit(&multi->watched);
    mem_free(multi);
    conn->multi = NULL;
}

bool multi_should_queue(const struct conn *conn, const struct command *command) {
    if (!conn->is_queueing)
        return false;
    switch (command->id) {
    case COMMAND_MULTI:
    case COMMAND_EXEC:
    case COMMAND_DISCARD:
    case COMMAND_WATCH:
    case COMMAND_QUIT:
    case COMMAND_RESET: return false;
    default: return true;
    }
}

void multi_queue(struct conn *conn, const struct command *command, int argc, const struct bytes *argv) {
    if (conn->multi->is_broken) /* nothing of it will run */
        return;
    exec_batch_add(conn->multi->queue, command, argc, argv);
    multi_settle(conn);
}

void multi_mark_aborted(struct conn *conn) {
    if (UNLIKELY(conn->is_queueing))
        conn->multi->is_broken = true;
}

uint32_t multi_flags(const struct conn *conn, const struct command *command) {
    if (LIKELY(!conn->is_queueing))
        return command->flags;
    if (command->id == COMMAND_EXEC)
        return command->flags | conn->multi->queue->flags;
    /* A queue takes memory, whatever is in it. */
    return command->flags | (multi_should_queue(conn, command) ? CMD_DENYOOM : 0);
}

bool multi_open(struct conn *conn) {
    if (conn->is_queueing)
        return false;
    multi_get(conn)->queue = exec_batch_new();
    multi_settle(conn);
    return true;
}

/* ---- giving up ---- */

struct multi_farewell {
    struct message message;
    struct exec_batch *bundle; /* what is no longer watched, of one owner */
};

static void multi_farewell_arrive(struct shard *shard, struct message *message) {
    struct multi_farewell *farewell = CONTAINER_OF(message, struct multi_farewell, message);
    (void)watch_take_all(farewell->bundle, shard);
    exec_batch_free(farewell->bundle);
    mem_free(farewell);
}

void multi_unwatch(struct conn *conn) {
    struct multi *multi = conn->multi;
    if (!multi || multi->watched.count == 0)
        return;
    struct shard *shard = conn->host->ctx;
    struct exec_batch **of_owner = mem_zalloc(shard->server->shard_count * sizeof(struct exec_batch *));
    for (unsigned i = 0; i < multi->watched.count; i++) {
        const struct key_ref *place = &multi->watched.items[i];
        if (!of_owner[place->owner]) {
            of_owner[place->owner] = exec_batch_new();
            of_owner[place->owner]->watcher = conn;
        }
        key_list_add(&of_owner[place->owner]->watched, shard->server, place->name, place->db);
    }
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        if (!of_owner[i])
            continue;
        struct multi_farewell *farewell = mem_zalloc(sizeof *farewell);
        farewell->message.run = multi_farewell_arrive;
        farewell->bundle = of_owner[i];
        shard_send(shard, i, &farewell->message); /* I2 */
    }
    mem_free(of_owner);
    multi->watched.count = 0;
    multi_settle(conn);
}

bool multi_discard(struct conn *conn) {
    if (!conn->is_queueing)
        return false;
    exec_batch_free(conn->multi->queue);
    conn->multi->queue = NULL;
    conn->multi->is_broken = false;
    multi_settle(conn);
    multi_unwatch(conn);
    return true;
}

void multi_free(struct conn *conn) {
    if (!multi_discard(conn))
        multi_unwatch(conn);
}

void multi_monitor(struct shard *shard, const struct conn *conn, const struct command *command, int argc,
                   const struct bytes *argv) {
    const struct exec_batch *queue = conn->multi && command->id == COMMAND_EXEC ? conn->multi->queue : NULL;
    for (unsigned i = 0; queue && i < queue->count; i++)
        monitor_feed(shard, conn, queue->items[i].command, queue->items[i].argc, queue->items[i].argv);
    monitor_feed(shard, conn, command, argc, argv);
}

/* ---- WATCH ---- */

static bool multi_is_watched(const struct multi *multi, struct bytes name, int db) {
    for (unsigned i = 0; i < multi->watched.count; i++)
        if (multi->watched.items[i].db == db && bytes_equal(multi->watched.items[i].name, name))
            return true;
    return false;
}

void multi_watch(struct shard *shard, struct conn *conn, const struct request *r) {
    struct multi *multi = multi_get(conn);
    for (int i = 1; i < r->argc; i++) {
        if (multi_is_watched(multi, r->argv[i], r->db))
            continue;
        char *name = mem_alloc(r->argv[i].len + 1);
        memcpy(name, r->argv[i].ptr, r->argv[i].len);
        key_list_add(&multi->watched, shard->server, bytes_of(name, r->argv[i].len), r->db);
        conn->watched_bytes += MULTI_WATCH_BYTES + 2 * r->argv[i].len;
    }
    multi_settle(conn);
}

/* ---- EXEC ---- */

const struct exec_batch *multi_queued(const struct conn *conn) {
    return conn->multi->queue;
}

struct exec_batch *multi_take(struct conn *conn, int db) {
    struct multi *multi = conn->multi;
    if (multi->is_broken) {
        multi_discard(conn);
        return NULL;
    }
    struct exec_batch *bundle = multi->queue;
    bundle->db = db;
    bundle->watched = multi->watched; /* I3 */
    bundle->watcher = bundle->watched.count ? conn : NULL;
    multi->queue = NULL;
    key_list_init(&multi->watched);
    multi_settle(conn);
    return bundle;
}
