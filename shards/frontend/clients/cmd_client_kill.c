/* cmd_client_kill.c: CLIENT KILL and CLIENT UNBLOCK.
 *
 * Every shard closes its matching connections, on its own thread because that touches sockets. If the caller
 * matches, it is closed after its reply. A socket closes in a later poll, so inside EXEC it can stay open until the
 * transaction has ended, also that of a replication link.
 *
 * Connections move, so an ID does not name a shard, and both commands ask all shards. */
#include "core/base/mem.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/frontend/clients/client_filter.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/server.h"

struct kill_input {
    uint64_t self;    /* the caller's client id */
    bool is_old_form; /* CLIENT KILL ip:port, which replies +OK instead of a count */
    struct client_filter *filter;
};

struct kill_result {
    uint64_t count;
    bool is_self_hit; /* the caller matches the filter */
};

static bool is_closing(const struct conn *conn) {
    return conn->close_asap ||
           (conn->close_after_reply && conn_is_drained(conn) && conn->taker.on_sender == NULL) ||
           (conn->is_primary && conn->close_reason != CONN_OPEN);
}

/* True if CLIENT KILL must close the connection. The filter is tested first, because it rejects most connections after
 * reading one cache line. */
static bool kill_matches(const struct kill_input *f, const struct conn *conn) {
    return client_filter_matches(f->filter, conn) && !is_closing(conn);
}

static void kill_collect(struct shard *shard, const void *input, void *result) {
    const struct kill_input *f = input;
    struct kill_result *a = result;
    if (shard->primary_conn != NULL && kill_matches(f, shard->primary_conn)) {
        shard->primary_conn->close_reason = CONN_CLOSED_BY_KILL;
        atomic_store(&shard->server->is_link_up, false);
        a->count++;
    }
    LINK_FOR_EACH_SAFE (struct conn, conn, &shard->conns, all_link) {
        const struct conn *next = LINK_NEXT(struct conn, conn, &shard->conns, all_link);
        if (next != NULL)
            prefetch_line(next->addr);
        if (!kill_matches(f, conn))
            continue;
        a->count++;
        if (conn->id == f->self)
            a->is_self_hit = true;
        else
            conn_close(conn, CONN_CLOSED_BY_KILL);
        if (f->is_old_form)
            return;
    }
}

static void kill_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    const struct kill_input *f = scatter_gather_input(gather);
    uint64_t count = 0;
    (void)shard;
    for (unsigned i = 0; i < scatter_gather_count(gather); i++) {
        const struct kill_result *a = scatter_gather_result(gather, i);
        count += a->count;
        if (a->is_self_hit)
            conn_close_after_reply(scatter_gather_request(gather)->to.conn, CONN_CLOSED_BY_KILL);
    }
    if (!f->is_old_form)
        resp_int(out, (int64_t)count);
    else if (count)
        resp_ok(out);
    else
        resp_err(out, REPLY_ERR_NO_CLIENT);
}

static void kill_free(void *input) {
    mem_free(((struct kill_input *)input)->filter);
    mem_free(input);
}

static const struct scatter_gather_ops kill_ops = {
    .result_bytes = sizeof(struct kill_result),
    .collect = kill_collect,
    .finish = kill_finish,
    .free_input = kill_free,
    .needs_thread = true,
};

void cmd_client_kill(struct exec *x) {
    struct client_filter *filter = client_filter_parse(x);
    if (!filter)
        return;
    struct kill_input *input = mem_alloc_uncounted(sizeof *input);
    *input = (struct kill_input){.self = x->conn->id, .is_old_form = x->argc == 3, .filter = filter};
    scatter_gather_start(x, &kill_ops, input);
}

/* ---- CLIENT UNBLOCK ---- */

struct unblock_input {
    uint64_t id;
    bool is_error;
};

static void unblock_collect(struct shard *shard, const void *input, void *result) {
    const struct unblock_input *q = input;
    enum blocked_client_race *race = result;
    *race = blocking_unblock(shard, q->id, q->is_error);
}

static void unblock_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out);

static const struct scatter_gather_ops unblock_ops = {
    .result_bytes = sizeof(enum blocked_client_race),
    .collect = unblock_collect,
    .finish = unblock_finish,
    .free_input = mem_free,
};

/* Replies to CLIENT UNBLOCK. If the blocked client's command is being retried at this moment, the client may block
 * again, so all shards are asked once more. */
static void unblock_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    bool has_won = false;
    bool is_busy = false;
    for (unsigned i = 0; i < scatter_gather_count(gather); i++) {
        const enum blocked_client_race *race = scatter_gather_result(gather, i);
        has_won |= *race == BLOCKED_CLIENT_RACE_WON;
        is_busy |= *race == BLOCKED_CLIENT_RACE_BUSY;
    }
    if (!is_busy) {
        resp_int(out, has_won);
        return;
    }
    struct unblock_input *again = mem_alloc_uncounted(sizeof *again);
    *again = *(const struct unblock_input *)scatter_gather_input(gather);
    scatter_gather_again(shard, gather, &unblock_ops, again);
}

void cmd_client_unblock(struct exec *x) {
    int64_t id;
    if (x->argc > 4) {
        resp_errorf(x->out,
                    "ERR unknown subcommand or wrong number of arguments for 'UNBLOCK'. Try CLIENT HELP.");
        return;
    }
    bool is_error = x->argc == 4 && bytes_is_word(x->argv[3], "error");
    if (x->argc == 4 && !is_error && !bytes_is_word(x->argv[3], "timeout")) {
        resp_errorf(x->out, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
        return;
    }
    if (!num_parse_int(x->argv[2], &id)) {
        resp_err(x->out, REPLY_ERR_NOT_INT);
        return;
    }
    struct unblock_input *input = mem_alloc_uncounted(sizeof *input);
    *input = (struct unblock_input){(uint64_t)id, is_error};
    scatter_gather_start(x, &unblock_ops, input);
}
