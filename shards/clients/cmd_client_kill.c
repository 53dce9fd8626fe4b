/* cmd_client_kill.c: CLIENT KILL and CLIENT UNBLOCK.
 *
 * Every shard closes its matching connections, on its own thread because that touches sockets. If the caller
 * matches, it is closed after its reply. */
#include "core/base/mem.h"
#include "net/conn_describe.h"
#include "shards/blocking/blocked_client.h"
#include "shards/blocking/blocking.h"
#include "shards/request/scatter_gather.h"
#include "shards/runtime/server.h"

struct kill_filter {
    uint64_t self; /* the caller's client id */
    bool is_old_form;
    bool is_skipping_self;
    bool is_primary_only; /* TYPE master */
    bool has_class;
    enum config_client_class client_class;
    uint64_t id;       /* 0: any */
    int64_t age_min_s; /* 0: any */
    struct bytes addr; /* NULL: any; these three point into `text` */
    struct bytes laddr;
    struct bytes user;
    char text[];
};

struct kill_result {
    uint64_t count;
    bool is_self_hit;
};

static bool kill_matches(const struct kill_filter *f, const struct conn *conn) {
    if (conn->close_asap || (conn->close_after_reply && conn_is_drained(conn)))
        return false;
    if (conn->is_primary && (f->has_class || f->user.ptr || conn->close_reason != CONN_OPEN))
        return false;
    if ((f->is_primary_only && !conn->is_primary) || (f->is_skipping_self && conn->id == f->self))
        return false;
    if (f->id && f->id != conn->id)
        return false;
    if (f->addr.ptr && !bytes_equal(f->addr, bytes_cstr(conn->addr)))
        return false;
    if (f->laddr.ptr && !bytes_equal(f->laddr, bytes_cstr(conn->laddr)))
        return false;
    if (f->user.ptr && !bytes_equal(f->user, acl_user_name(conn->user)))
        return false;
    if (f->has_class && conn->client_class != f->client_class)
        return false;
    return f->age_min_s == 0 || (conn->host->now_ms - conn->created_ms) / 1000 >= f->age_min_s;
}

static void kill_collect(struct shard *shard, const void *input, void *result) {
    const struct kill_filter *f = input;
    struct kill_result *a = result;
    if (shard->primary_conn != NULL && kill_matches(f, shard->primary_conn)) {
        shard->primary_conn->close_reason = CONN_CLOSED_BY_KILL;
        atomic_store(&shard->server->is_link_up, false);
        a->count++;
    }
    for (struct link *node = shard->conns.next, *next; node != &shard->conns; node = next) {
        struct conn *conn = CONTAINER_OF(node, struct conn, all_link);
        next = node->next;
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
    const struct kill_filter *f = scatter_gather_input(gather);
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

static const struct scatter_gather_ops kill_ops = {
    .result_bytes = sizeof(struct kill_result),
    .collect = kill_collect,
    .finish = kill_finish,
    .free_input = mem_free,
    .needs_thread = true,
};

/* ---- arguments ---- */

/* Parses a positive integer. Returns false after replying with `error`. */
static bool kill_read_positive(struct exec *x, int i, const char *error, int64_t *value_out) {
    *value_out = 0;
    if (num_parse_int(x->argv[i], value_out) && *value_out > 0)
        return true;
    resp_errorf(x->out, "ERR %s", error);
    return false;
}

static bool kill_read_type(struct exec *x, int i, struct kill_filter *f) {
    if (bytes_is_word(x->argv[i], "master")) {
        f->is_primary_only = true;
        return true;
    }
    f->has_class = true;
    if (conn_class_from_name(x->argv[i], &f->client_class))
        return true;
    resp_errorf(x->out, "ERR Unknown client type '%.*s'", (int)x->argv[i].len, x->argv[i].ptr);
    return false;
}

static bool kill_read_user(struct exec *x, int i, struct kill_filter *f) {
    f->user = x->argv[i];
    if (acl_users_find(x->conn->host->users, f->user))
        return true;
    resp_errorf(x->out, "ERR No such user '%.*s'", (int)x->argv[i].len, x->argv[i].ptr);
    return false;
}

static bool kill_read_age(struct exec *x, int i, struct kill_filter *f) {
    if (!num_parse_int(x->argv[i], &f->age_min_s)) {
        resp_errorf(x->out, "ERR maxage is not an integer or out of range");
        return false;
    }
    return kill_read_positive(x, i, "maxage should be greater than 0", &f->age_min_s);
}

/* Parses the option at argv[i] and its value. Returns false after replying with an error. */
static bool kill_read_option(struct exec *x, int i, struct kill_filter *f) {
    struct bytes word = x->argv[i];
    struct bytes value = i + 1 < x->argc ? x->argv[i + 1] : BYTES_NONE;
    if (i + 1 == x->argc) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return false;
    }
    if (bytes_is_word(word, "id")) {
        int64_t id;
        if (!kill_read_positive(x, i + 1, "client-id should be greater than 0", &id))
            return false;
        f->id = (uint64_t)id;
        return true;
    }
    if (bytes_is_word(word, "maxage"))
        return kill_read_age(x, i + 1, f);
    if (bytes_is_word(word, "type"))
        return kill_read_type(x, i + 1, f);
    if (bytes_is_word(word, "user"))
        return kill_read_user(x, i + 1, f);
    if (bytes_is_word(word, "addr")) {
        f->addr = value;
        return true;
    }
    if (bytes_is_word(word, "laddr")) {
        f->laddr = value;
        return true;
    }
    bool is_yes = bytes_is_word(value, "yes");
    if (!bytes_is_word(word, "skipme") || (!is_yes && !bytes_is_word(value, "no"))) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return false;
    }
    f->is_skipping_self = is_yes;
    return true;
}

/* Copies `text` to *at, points it at the copy and advances *at. */
static void kill_move(struct bytes *text, char **at) {
    if (text->len)
        memcpy(*at, text->ptr, text->len);
    if (text->ptr)
        text->ptr = *at;
    *at += text->len;
}

/* Returns a deep copy in one allocation, because the filter outlives the command's arguments. */
static struct kill_filter *kill_copy(const struct kill_filter *f) {
    struct kill_filter *copy = mem_alloc(sizeof *f + f->addr.len + f->laddr.len + f->user.len + 1);
    *copy = *f;
    char *at = copy->text;
    kill_move(&copy->addr, &at);
    kill_move(&copy->laddr, &at);
    kill_move(&copy->user, &at);
    return copy;
}

void cmd_client_kill(struct exec *x) {
    struct kill_filter f = {
        .self = x->conn->id, .is_skipping_self = x->argc > 3, .is_old_form = x->argc == 3};
    if (f.is_old_form)
        f.addr = x->argv[2];
    for (int i = 2; i < x->argc && !f.is_old_form; i += 2)
        if (!kill_read_option(x, i, &f))
            return;
    scatter_gather_start(x, &kill_ops, kill_copy(&f));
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

/* A client whose command is being retried right now may block again, so the request is repeated. */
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
    struct unblock_input *again = mem_alloc(sizeof *again);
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
    struct unblock_input *input = mem_alloc(sizeof *input);
    *input = (struct unblock_input){(uint64_t)id, is_error};
    scatter_gather_start(x, &unblock_ops, input);
}
