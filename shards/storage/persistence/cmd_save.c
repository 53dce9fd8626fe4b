/* cmd_save.c: SAVE, BGSAVE and BGREWRITEAOF. SAVE replies when the save ends, BGSAVE when it starts. A save and a
 * rewrite never run together.
 *
 * SAVE waits for a running rewrite. FLUSHALL with save points saves before it replies, as in Redis, but replies first
 * inside MULTI or a script, and during a rewrite or SAVE. */
#include "core/handlers/cmd.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/port_request.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/rdb_save.h"

/* Replies with an error if the server is stopping, because nothing would wait for the snapshot then. It also does so if
 * the files hold the data set and memory does not. */
static bool refuse_snapshot(struct exec *x) {
    const struct server *server = ((struct shard *)x->host)->server;
    if (atomic_load(&server->is_stopping)) {
        resp_errorf(x->out, "ERR The server is shutting down");
        return true;
    }
    bool is_emptied = server->save->hold == RDB_SAVE_HOLD_EMPTIED;
    if (is_emptied)
        resp_errorf(x->out,
                    "ERR A failed full sync has emptied this replica, and saving would overwrite its old "
                    "data. Wait for the next sync, or restart to load that data.");
    return is_emptied;
}

void cmd_save(struct exec *x) {
    struct shard *shard = x->host;
    if (refuse_snapshot(x))
        return;
    if (!rdb_save_can_request(shard->server))
        resp_errorf(x->out, "ERR Background save already in progress");
    else
        rdb_save_request(shard, RDB_SAVE_FOREGROUND, deferred_begin(x), false);
}

/* Replies that the work is already in progress. A cluster client may send one command to every shard port
 * (port_request.h); such a repetition gets the success reply `started` instead. */
static void reply_in_progress(struct exec *x, const char *started, const char *what) {
    if (port_request_take_repeat(x))
        resp_simple(x->out, bytes_cstr(started));
    else
        resp_errorf(x->out, "ERR Background %s already in progress", what);
}

static void bgsave_cancel(struct exec *x) {
    const char *reply = rdb_save_cancel(((struct shard *)x->host)->server);
    if (reply)
        resp_simple(x->out, bytes_cstr(reply));
    else
        resp_errorf(x->out, "ERR Background saving is currently not in progress or scheduled");
}

void cmd_bgsave(struct exec *x) {
    struct shard *shard = x->host;
    bool may_wait = x->argc == 2 && bytes_is_word(x->argv[1], "schedule");
    if (x->argc == 2 && bytes_is_word(x->argv[1], "cancel")) {
        bgsave_cancel(x);
    } else if (x->argc > 1 && !may_wait) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
    } else if (refuse_snapshot(x)) {
        return;
    } else if (shard->server->rewrite->run == NULL && !rdb_save_can_request(shard->server)) {
        reply_in_progress(x, "Background saving started", "save");
    } else if (shard->server->rewrite->run == NULL && shard->server->save->sync_snapshot == NULL) {
        port_request_note_done(x);
        rdb_save_request(shard, RDB_SAVE_BACKGROUND, x->is_nested ? NULL : deferred_begin(x), false);
        if (x->is_nested) /* replies cannot be deferred inside EXEC */
            RESP_SIMPLE_LIT(x->out, "Background saving started");
    } else if (may_wait) {
        if (rdb_save_can_request(shard->server))
            rdb_save_request(shard, RDB_SAVE_BACKGROUND, NULL, false);
        RESP_SIMPLE_LIT(x->out, "Background saving scheduled");
    } else {
        resp_errorf(
            x->out,
            "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in "
            "order to schedule a BGSAVE whenever possible.");
    }
}

void cmd_bgrewriteaof(struct exec *x) {
    struct shard *shard = x->host;
    struct server *server = shard->server;
    if (refuse_snapshot(x))
        return;
    bool is_later = server->rewrite->run == NULL && (!rdb_save_is_idle(server) || x->is_nested);
    if (is_later) {
        server->rewrite->is_scheduled = true;
        RESP_SIMPLE_LIT(x->out, "Background append only file rewriting scheduled");
    } else if (aof_rewrite_request(shard)) {
        port_request_note_done(x);
        RESP_SIMPLE_LIT(x->out, "Background append only file rewriting started");
    } else {
        reply_in_progress(x, "Background append only file rewriting started", "append only file rewriting");
    }
}
