/* conn_describe.c: uses the fields and order of Redis's CLIENT LIST, because tools parse this line.
 *
 * obl counts output ready to send; omem counts output waiting for the socket or for earlier replies. */
#include "net/conn_describe.h"

#include "core/base/time_units.h"

#include <inttypes.h>
#include <string.h>

bool conn_class_from_name(struct bytes name, enum config_client_class *class_out) {
    static const struct {
        const char *name;
        enum config_client_class client_class;
    } names[] = {
        {"normal", CONFIG_CLASS_NORMAL},
        {"replica", CONFIG_CLASS_REPLICA},
        {"slave", CONFIG_CLASS_REPLICA},
        {"pubsub", CONFIG_CLASS_PUBSUB},
    };
    *class_out = CONFIG_CLASS_NORMAL;
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (bytes_is_word(name, names[i].name)) {
            *class_out = names[i].client_class;
            return true;
        }
    }
    return false;
}

void conn_describe_flags(const struct conn *conn, struct buf *text) {
    size_t before = text->len;
    if (conn->is_primary)
        buf_put_char(text, 'M');
    if (conn->is_monitor)
        buf_put_char(text, 'O');
    if (conn->client_class == CONFIG_CLASS_REPLICA)
        buf_put_char(text, 'S');
    if (conn->client_class == CONFIG_CLASS_PUBSUB)
        buf_put_char(text, 'P');
    if (conn->is_queueing)
        buf_put_char(text, 'x');
    if (conn->blocked_client || (link_is_linked(&conn->paused_link) && !conn->turn.is_waiting))
        buf_put_char(text, 'b');
    if (conn->tracking)
        buf_put_char(text, 't');
    if (conn->tracking & CONN_TRACKING_BROKEN)
        buf_put_char(text, 'R');
    if (conn->tracking & CONN_TRACKING_BROADCAST)
        buf_put_char(text, 'B');
    if (conn->close_after_reply)
        buf_put_char(text, 'c');
    if (conn->close_asap)
        buf_put_char(text, 'A');
    if (conn->is_unix)
        buf_put_char(text, 'U');
    if (conn->is_readonly)
        buf_put_char(text, 'r');
    if (conn->is_no_evict)
        buf_put_char(text, 'e');
    if (conn->is_no_touch)
        buf_put_char(text, 'T');
    if (text->len == before)
        buf_put_char(text, 'N');
}

static bool conn_is_running(const struct conn *conn) {
    return conn->is_reading || !reply_order_is_idle(&conn->order);
}

/* The qbuf field: unparsed input, or else the size of the running command, which is parsed in place. A blocked
 * command has been copied and does not count. */
static size_t conn_input_bytes(const struct conn *conn) {
    if (conn->query.len)
        return conn->query.len - conn->query_start - conn->parser.at + conn_large_arg_bytes(conn);
    return conn_is_running(conn) && !conn->blocked_client ? conn->taken_bytes : 0;
}

static const char *conn_text(const char *text) {
    return text ? text : "";
}

void conn_describe(const struct conn *conn, struct buf *text) {
    const struct conn_host *host = conn->host;
    /* After a short send, all output is waiting. */
    size_t fresh = conn->stream.unsent_bytes ? 0 : conn->out.len;
    size_t waiting = conn_output_bytes(conn) - fresh;
    size_t shared = out_queue_shared_bytes(&conn->waiting) + buf_size(&conn->out) - conn->out.len;
    buf_printf(text, "id=%" PRIu64 " addr=%s laddr=%s fd=%d name=%s age=%" PRId64 " idle=%" PRId64 " flags=",
               conn->id, conn->addr, conn->laddr, conn->stream.fd, conn_text(conn->name),
               (host->now_ms - conn->created_ms) / MS_PER_S, (host->now_ms - conn->last_ms) / MS_PER_S);
    conn_describe_flags(conn, text);
    buf_printf(text, " db=%d sub=%u psub=%u ssub=%u multi=%d watch=%d", conn->db,
               conn->subscribed[CONN_CHANNELS], conn->subscribed[CONN_PATTERNS],
               conn->subscribed[CONN_SHARD_CHANNELS], conn->is_queueing ? conn->multi_count : -1,
               conn->watch_count);
    buf_printf(text, " qbuf=%zu qbuf-free=%zu argv-mem=%zu multi-mem=%zu rbs=%zu rbp=%zu",
               conn_input_bytes(conn), conn->query.cap - conn->query.len,
               resp_parser_memory(&conn->parser) + conn->parser.at, conn->multi_bytes, conn->out.cap,
               conn->out.cap);
    buf_printf(text, " obl=%zu oll=%u omem=%zu omem-shared=%zu omem-unshared=%zu tot-mem=%zu events=%s%s",
               fresh, waiting ? 1U + conn->waiting.count : 0U, waiting, shared, waiting - shared,
               conn_memory(conn), conn->is_blocked ? "" : "r", conn->stream.unsent_bytes ? "w" : "");
    buf_printf(text, " cmd=%s user=%s redir=%" PRId64 " resp=%d lib-name=%s lib-ver=%s io-thread=%u",
               conn->last_command, conn->user ? conn->user->name : "(superuser)", conn_redirect(conn),
               conn->proto, conn_text(conn->lib_name), conn_text(conn->lib_ver), host->index);
    buf_printf(text, " tot-net-in=%" PRIu64 " tot-net-out=%" PRIu64 " tot-cmds=%" PRIu64, conn->net_in_bytes,
               conn->net_out_bytes, conn->commands - (conn->commands != 0 && conn_is_running(conn)));
    buf_printf(text,
               " read-events=%" PRIu64 " avg-pipeline-len-sum=%" PRIu64 " avg-pipeline-len-cnt=%" PRIu64,
               conn->reads, conn->commands, conn->reads - conn->empty_reads);
}

void conn_describe_for_log(const struct conn *conn, const struct config *config, struct buf *text) {
    if (config->hide_user_data_from_log)
        buf_printf(text, "id=%" PRIu64 " addr=%s laddr=%s", conn->id, conn->addr, conn->laddr);
    else
        conn_describe(conn, text);
}
