/* cmd_client.c: CLIENT subcommands that affect only the calling connection. The others are in shards/. */
#include "core/exec/exec.h"
#include "net/conn.h"
#include "net/conn_describe.h"
#include "net/conn_name.h"

void cmd_client_id(struct exec *x) {
    resp_int(x->out, (int64_t)x->conn->id);
}

void cmd_client_getname(struct exec *x) {
    if (x->conn->labels.name)
        resp_bulk_cstr(x->out, x->conn->labels.name);
    else
        resp_null(x->out);
}

void cmd_client_setname(struct exec *x) {
    if (!conn_name_is_valid(x->argv[2])) {
        resp_errorf(x->out, "ERR Client names cannot contain spaces, newlines or special characters.");
        return;
    }
    conn_set_text(&x->conn->labels.name, x->argv[2]);
    resp_ok(x->out);
}

void cmd_client_setinfo(struct exec *x) {
    struct bytes what = x->argv[2];
    char **field;
    if (bytes_is_word(what, "lib-name")) {
        field = &x->conn->labels.lib_name;
    } else if (bytes_is_word(what, "lib-ver")) {
        field = &x->conn->labels.lib_ver;
    } else {
        resp_errorf(x->out, "ERR Unrecognized option '%.*s'", (int)what.len, what.ptr);
        return;
    }
    if (!conn_name_is_valid(x->argv[3])) {
        resp_errorf(x->out, "ERR %.*s cannot contain spaces, newlines or special characters.", (int)what.len,
                    what.ptr);
        return;
    }
    conn_set_text(field, x->argv[3]);
    resp_ok(x->out);
}

void cmd_client_info(struct exec *x) {
    struct buf line;
    buf_init(&line);
    conn_describe(x->conn, INT_MAX, &line);
    buf_put_char(&line, '\n');
    resp_verbatim(x->out, "txt", buf_bytes(&line));
    buf_deinit(&line);
}

/* Unknown capabilities are ignored. As in Valkey, RESET keeps the known ones. */
void cmd_client_capa(struct exec *x) {
    for (int i = 2; i < x->argc; i++)
        x->conn->options.follows_redirects |= bytes_is_word(x->argv[i], "redirect");
    resp_ok(x->out);
}

/* Answers like a Valkey server without import-mode, which Basalt refuses. */
void cmd_client_import_source(struct exec *x) {
    if (bytes_is_word(x->argv[2], "off"))
        resp_ok(x->out);
    else
        resp_errorf(
            x->out,
            "ERR Server is not in import mode, which Basalt does not support; use replication instead");
}

/* Parses argv[2] as ON or OFF into *is_on and replies. */
static void client_switch(struct exec *x, bool *is_on) {
    bool enable = bytes_is_word(x->argv[2], "on");
    if (!enable && !bytes_is_word(x->argv[2], "off")) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    *is_on = enable;
    resp_ok(x->out);
}

void cmd_client_no_evict(struct exec *x) {
    bool is_on = x->conn->options.is_no_evict;
    client_switch(x, &is_on);
    x->conn->options.is_no_evict = is_on;
}

void cmd_client_no_touch(struct exec *x) {
    client_switch(x, &x->conn->options.is_no_touch);
}

/* The router applies the new mode, including to this reply. SKIP has no effect while replies are off. */
void cmd_client_reply(struct exec *x) {
    struct conn *conn = x->conn;
    if (bytes_is_word(x->argv[2], "on")) {
        conn->reply_mode = CONN_REPLY_ON;
    } else if (bytes_is_word(x->argv[2], "off")) {
        conn->reply_mode = CONN_REPLY_OFF;
    } else if (bytes_is_word(x->argv[2], "skip")) {
        if (conn->reply_mode != CONN_REPLY_OFF)
            conn->reply_mode = CONN_REPLY_SKIP_NEXT;
    } else {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    resp_ok(x->out);
}
