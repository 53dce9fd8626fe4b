/* multi.c: a connection's queued commands and watched keys.
 *
 *   I1  shard_conn.multi exists exactly while MULTI is open or a key is watched.
 *   I2  A command that unwatches by message waits until the owners have registered each earlier WATCH
 *       (ROUTE_WATCHES). Such a message therefore cannot overtake it.
 *   I3  EXEC carries the watched keys and unwatches them where it runs. Every other path sends unwatch messages.
 *   I4  Keys of the connection's own shard are unwatched at once. A WATCH of such a key does not pass through the
 *       inbox, so it could overtake an unwatch message, which would then remove the new watch.
 *
 * Queued commands count towards client-query-buffer-limit with their allocated size, so tiny ones reach it about twice
 * as early as in Redis. */
#include "shards/execute/multi/multi.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/command/command_id.h"
#include "shards/execute/owner/watch.h"
#include "shards/request/inflight/key_list.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/stats/monitor.h"
#include "shards/runtime/server.h"

enum { MULTI_WATCH_BYTES = 64 }; /* approximate memory per watched key, excluding its name */

struct multi {
    struct multi_batch *queue; /* NULL: not between MULTI and EXEC */
    bool is_aborted;           /* a command was refused */
    int db;                    /* the database that is selected after the queued commands */
    struct key_list watched;   /* owns the key names */
    size_t watched_bytes;      /* what the watched keys add to conn->feature_bytes */
    bool is_watching;          /* the connection is counted in watching_clients */
};

/* ---- queueing ---- */

static struct multi *multi_get(struct conn *conn) {
    if (!shard_conn_of(conn)->multi)
        shard_conn_of(conn)->multi = mem_zalloc(sizeof *shard_conn_of(conn)->multi);
    return shard_conn_of(conn)->multi;
}

/* Updates what the connection and its shard record of the state, and frees the state if it is empty (I1). */
static void multi_sync_conn(struct conn *conn) {
    struct multi *multi = shard_conn_of(conn)->multi;
    shard_conn_of(conn)->is_queueing = multi->queue != NULL;
    conn->multi_bytes = multi->queue ? multi->queue->bytes : 0;
    ((struct shard *)conn->host->ctx)->watch->watching_clients +=
        (unsigned)(multi->watched.count != 0) - (unsigned)multi->is_watching;
    multi->is_watching = multi->watched.count != 0;
    if (!multi->is_watching) {
        conn->feature_bytes -= multi->watched_bytes;
        multi->watched_bytes = 0;
    }
    if (multi->queue || multi->watched.count)
        return;
    key_list_deinit(&multi->watched);
    mem_free(multi);
    shard_conn_of(conn)->multi = NULL;
}

enum multi_action multi_action_of(const struct command *command) {
    switch (command->id) {
    case COMMAND_MULTI: return MULTI_OPENS;
    case COMMAND_EXEC: return MULTI_EXECUTES;
    case COMMAND_DISCARD:
    case COMMAND_RESET: return MULTI_DISCARDS;
    case COMMAND_WATCH: return MULTI_WATCHES;
    case COMMAND_UNWATCH: return MULTI_UNWATCHES;
    case COMMAND_SELECT: return MULTI_SELECTS;
    default: return MULTI_NO_ACTION;
    }
}

struct request multi_request_of(struct multi_batch *batch, const struct request *model) {
    static const struct bytes name = {"exec", sizeof "exec" - 1};
    struct request r = *model;
    r.command = command_get(COMMAND_EXEC);
    r.argc = 1;
    r.argv = &name;
    r.multi = batch;
    r.flags |= REQUEST_IS_UNCOUNTED;
    if (batch->flags & (CMD_WRITE | CMD_MAY_WRITE | CMD_MAY_REPLICATE))
        r.flags |= REQUEST_MAY_WRITE;
    return r;
}

bool multi_should_queue(const struct conn *conn, const struct command *command) {
    return shard_conn_of(conn)->is_queueing && !command_has(command, TRAIT_NOT_QUEUED);
}

int multi_db_after(const struct shard *shard, const struct command *command, const struct bytes *argv,
                   int db) {
    int64_t selected;
    bool selects =
        command->id == COMMAND_SELECT && num_parse_range(argv[1], 0, shard->engine.db_count - 1, &selected);
    return selects ? (int)selected : db;
}

void multi_queue(struct conn *conn, const struct command *command, int argc, const struct bytes *argv) {
    const struct shard *shard = conn->host->ctx;
    shard_conn_of(conn)->multi->db = multi_db_after(shard, command, argv, multi_db(conn));
    if (shard_conn_of(conn)->multi->is_aborted) /* EXEC will abort anyway */
        return;
    multi_batch_add(shard_conn_of(conn)->multi->queue, command, argc, argv, shard->run->arg_blobs);
    multi_sync_conn(conn);
}

int multi_db(const struct conn *conn) {
    return shard_conn_of(conn)->is_queueing ? shard_conn_of(conn)->multi->db : conn->db;
}

bool multi_is_aborted(const struct conn *conn) {
    return shard_conn_of(conn)->is_queueing && shard_conn_of(conn)->multi->is_aborted;
}

void multi_mark_aborted(struct conn *conn) {
    if (UNLIKELY(shard_conn_of(conn)->is_queueing))
        shard_conn_of(conn)->multi->is_aborted = true;
}

const struct multi_batch *multi_executed(const struct conn *conn, const struct command *command) {
    return UNLIKELY(shard_conn_of(conn)->is_queueing) && command->id == COMMAND_EXEC
               ? shard_conn_of(conn)->multi->queue
               : NULL;
}

uint32_t multi_flags(const struct conn *conn, const struct command *command) {
    const struct multi_batch *queue = multi_executed(conn, command);
    return command->flags | (queue != NULL ? queue->flags : 0);
}

bool multi_open(struct conn *conn) {
    if (shard_conn_of(conn)->is_queueing)
        return false;
    multi_get(conn)->queue = multi_batch_new();
    shard_conn_of(conn)->multi->db = conn->db;
    multi_sync_conn(conn);
    return true;
}

/* ---- UNWATCH and DISCARD ---- */

void multi_unwatch(struct conn *conn) {
    struct multi *multi = shard_conn_of(conn)->multi;
    if (!multi || multi->watched.count == 0)
        return;
    watch_forget(conn->host->ctx, conn, &multi->watched); /* I2, I4 */
    multi_sync_conn(conn);
}

bool multi_discard(struct conn *conn) {
    if (!shard_conn_of(conn)->is_queueing)
        return false;
    multi_batch_free(shard_conn_of(conn)->multi->queue);
    shard_conn_of(conn)->multi->queue = NULL;
    shard_conn_of(conn)->multi->is_aborted = false;
    multi_sync_conn(conn);
    multi_unwatch(conn);
    return true;
}

void multi_free(struct conn *conn) {
    if (!multi_discard(conn))
        multi_unwatch(conn);
}

void multi_monitor(struct shard *shard, const struct conn *conn, const struct command *command, int argc,
                   const struct bytes *argv) {
    const struct multi_batch *queue = multi_executed(conn, command);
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

unsigned multi_watch_count(const struct conn *conn) {
    const struct multi *multi = shard_conn_of(conn)->multi;
    return multi != NULL ? multi->watched.count : 0;
}

void multi_watch(struct shard *shard, struct conn *conn, const struct request *r) {
    struct multi *multi = multi_get(conn);
    for (int i = 1; i < r->argc; i++) {
        if (multi_is_watched(multi, r->argv[i], r->db))
            continue;
        char *name = mem_alloc(r->argv[i].len + 1);
        memcpy(name, r->argv[i].ptr, r->argv[i].len);
        key_list_add(&multi->watched, shard->server, bytes_of(name, r->argv[i].len), r->db);
        size_t bytes = MULTI_WATCH_BYTES + 2 * r->argv[i].len;
        multi->watched_bytes += bytes;
        conn->feature_bytes += bytes;
    }
    multi_sync_conn(conn);
}

/* ---- EXEC ---- */

const struct multi_batch *multi_queued(const struct conn *conn) {
    return shard_conn_of(conn)->multi->queue;
}

struct multi_batch *multi_take(struct conn *conn, int db) {
    struct multi *multi = shard_conn_of(conn)->multi;
    if (multi->is_aborted) {
        multi_discard(conn);
        return NULL;
    }
    struct multi_batch *batch = multi->queue;
    batch->db = db;
    batch->watched = multi->watched; /* I3 */
    batch->watcher = batch->watched.count ? conn : NULL;
    multi->queue = NULL;
    key_list_init(&multi->watched);
    multi_sync_conn(conn);
    return batch;
}
