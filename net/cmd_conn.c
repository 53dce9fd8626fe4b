/* cmd_conn.c: commands about the connection itself: PING, ECHO, SELECT, QUIT, RESET, AUTH, HELLO, MONITOR.
 *
 * They run on the connection's own shard and touch no key. HELLO's reply says "redis" and the compatible version,
 * because clients decide by them what they may use. */
#include <limits.h>

#include "core/base/mem.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/process.h"
#include "core/config/version.h"
#include "core/exec/exec.h"
#include "core/exec/modules.h"
#include "net/conn.h"
#include "net/conn_name.h"
#include "net/conn_user.h"
#include "net/fieldsets.h"

void cmd_ping(struct exec *x) {
    if (x->argc > 2) {
        resp_errorf(x->out, "ERR wrong number of arguments for 'ping' command");
        return;
    }
    struct bytes text = x->argc == 2 ? x->argv[1] : BYTES_NONE;
    if (x->conn && x->out->proto == 2 && conn_is_subscribed(x->conn)) {
        resp_array(x->out, 2); /* RESP2 subscribers receive only arrays */
        resp_bulk_cstr(x->out, "pong");
        resp_bulk(x->out, text);
    } else if (x->argc == 2) {
        resp_bulk(x->out, text);
    } else {
        RESP_SIMPLE_LIT(x->out, "PONG");
    }
}

void cmd_echo(struct exec *x) {
    resp_bulk(x->out, x->argv[1]);
}

/* Inside EXEC or a script, the caller takes the database from x->db: there may be no connection. */
void cmd_select(struct exec *x) {
    int64_t db;
    if (!num_parse_int(x->argv[1], &db)) {
        resp_err(x->out, REPLY_ERR_NOT_INT);
    } else if (db < INT_MIN || db > INT_MAX) {
        resp_errorf(x->out, "ERR value is out of range, value must between %d and %d", INT_MIN, INT_MAX);
    } else if (db < 0 || db >= x->engine->db_count) {
        resp_err(x->out, config_cluster(x->engine->config)->cluster_enabled ? REPLY_ERR_CLUSTER_SELECT
                                                                            : REPLY_ERR_DB_INDEX);
    } else {
        x->db = (int)db;
        if (!x->is_nested)
            x->conn->db = x->db;
        resp_ok(x->out);
    }
}

void cmd_quit(struct exec *x) {
    resp_ok(x->out);
    conn_close_after_reply(x->conn, CONN_CLOSED_BY_QUIT);
}

void cmd_reset(struct exec *x) {
    struct conn *conn = x->conn;
    conn->login.has_logged_out |= conn->is_authenticated;
    conn->db = 0;
    conn->proto = x->out->proto = 2;
    if (conn->reply_mode != CONN_REPLY_SKIP) /* that applies to RESET itself */
        conn->reply_mode = CONN_REPLY_ON;
    conn->options.is_no_touch = conn->options.is_readonly = false;
    conn->options.is_no_evict = false;
    conn_user_begin(conn);
    conn_leave_monitor(conn);
    (void)fieldsets_drop_all(fieldsets_of_conn(conn));
    if (conn->host->on_reset)
        conn->host->on_reset(conn);
    conn_set_text(&conn->labels.name, BYTES_NONE);
    RESP_SIMPLE_LIT(x->out, "RESET");
}

static void auth_internal(struct exec *x) {
    if (x->conn->host->is_cluster_secret == NULL)
        resp_errorf(x->out, "ERR Cannot authenticate as an internal connection on non-cluster instances");
    else if (conn_user_login_internal(x->conn, x->argv[2]))
        resp_ok(x->out);
    else
        resp_errorf(x->out, "WRONGPASS invalid internal password");
}

void cmd_auth(struct exec *x) {
    if (x->argc > 3) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if (x->argc == 2 && acl_users_default(x->conn->host->users)->is_nopass) {
        resp_errorf(x->out,
                    "ERR AUTH <password> called without any password configured for the default user. "
                    "Are you sure your configuration is correct?");
        return;
    }
    struct bytes user = x->argc == 3 ? x->argv[1] : BYTES_LIT("default");
    if (bytes_equal(user, CONN_USER_INTERNAL))
        auth_internal(x);
    else if (conn_user_login(x->conn, x->argv[0], user, x->argv[x->argc - 1]))
        resp_ok(x->out);
    else
        resp_err(x->out, REPLY_ERR_WRONGPASS);
}

struct hello {
    int64_t proto;
    bool has_auth;
    struct bytes user, password;
    bool has_name;
    struct bytes name;
};

static bool hello_parse(struct exec *x, struct hello *h) {
    *h = (struct hello){.proto = x->conn->proto};
    if (x->argc < 2)
        return true;
    if (!num_parse_int(x->argv[1], &h->proto)) {
        resp_errorf(x->out, "ERR Protocol version is not an integer or out of range");
        return false;
    }
    if (h->proto != 2 && h->proto != 3) {
        resp_err(x->out, REPLY_ERR_NOPROTO);
        return false;
    }
    for (int i = 2; i < x->argc; i++) {
        int more = x->argc - i - 1;
        if (bytes_is_word(x->argv[i], "AUTH") && more >= 2) {
            h->has_auth = true;
            h->user = x->argv[++i];
            h->password = x->argv[++i];
        } else if (bytes_is_word(x->argv[i], "SETNAME") && more >= 1) {
            h->has_name = true;
            h->name = x->argv[++i];
        } else {
            resp_errorf(x->out, "ERR Syntax error in HELLO option '%.*s'", (int)x->argv[i].len,
                        x->argv[i].ptr);
            return false;
        }
    }
    return true;
}

void cmd_hello(struct exec *x) {
    struct conn *conn = x->conn;
    struct hello h;
    if (!hello_parse(x, &h))
        return;
    if (h.has_name && !conn_name_is_valid(h.name)) {
        resp_errorf(x->out, "ERR Client names cannot contain spaces, newlines or special characters.");
        return;
    }
    if (h.has_auth && !conn_user_login(conn, x->argv[0], h.user, h.password)) {
        resp_err(x->out, REPLY_ERR_WRONGPASS);
        return;
    }
    if (!conn->is_authenticated) {
        resp_err(x->out, REPLY_ERR_NOAUTH_HELLO);
        return;
    }
    if (h.has_name)
        conn_set_text(&conn->labels.name, h.name);
    conn->proto = x->out->proto = (uint8_t)h.proto;
    bool is_sentinel = x->engine->config->is_sentinel;
    const char *zone = config_process(x->engine->config)->availability_zone;
    resp_map(x->out, (is_sentinel ? 6U : 7U) + (zone != NULL));
    resp_bulk_cstr(x->out, "server");
    resp_bulk_cstr(x->out, "redis");
    resp_bulk_cstr(x->out, "version");
    resp_bulk_cstr(x->out, COMPATIBLE_REDIS_VERSION);
    resp_bulk_cstr(x->out, "proto");
    resp_int(x->out, h.proto);
    resp_bulk_cstr(x->out, "id");
    resp_int(x->out, (int64_t)conn->id);
    resp_bulk_cstr(x->out, "mode");
    resp_bulk_cstr(x->out, config_mode_name(x->engine->config, conn->is_shard_port));
    if (!is_sentinel) {
        resp_bulk_cstr(x->out, "role");
        resp_bulk_cstr(x->out, x->engine->is_replica ? "replica" : "master");
    }
    resp_bulk_cstr(x->out, "modules");
    modules_reply_list(x);
    if (zone) {
        resp_bulk_cstr(x->out, "availability_zone");
        resp_bulk_cstr(x->out, zone);
    }
}

/* MONITOR lasts until RESET, QUIT or a disconnect. */
void cmd_monitor(struct exec *x) {
    struct conn *conn = x->conn;
    if (x->is_nested) {
        resp_errorf(x->out, "ERR MONITOR isn't allowed for DENY BLOCKING client");
        return;
    }
    if (!conn->is_monitor) {
        conn->is_monitor = true;
        if (conn->host->on_monitor)
            conn->host->on_monitor(conn, true);
    }
    resp_ok(x->out);
}
