/* conn_describe.c: uses the fields and order of Redis's CLIENT LIST, because tools parse this line.
 *
 * obl counts output ready to send; omem counts output waiting for the socket or for earlier replies. */
#include "net/conn_describe.h"

#include "core/base/time_units.h"
#include "core/config/sections/process.h"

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

static struct conn_features conn_get_features(const struct conn *conn) {
    return conn->host->get_features ? conn->host->get_features(conn) : (struct conn_features){0};
}

void conn_describe_flags(const struct conn *conn, struct buf *text) {
    struct conn_features features = conn_get_features(conn);
    size_t before = text->len;
    if (conn->is_primary)
        buf_put_char(text, 'M');
    if (conn->is_monitor)
        buf_put_char(text, 'O');
    if (conn->client_class == CONFIG_CLASS_REPLICA)
        buf_put_char(text, 'S');
    if (conn->client_class == CONFIG_CLASS_PUBSUB)
        buf_put_char(text, 'P');
    if (features.is_in_multi)
        buf_put_char(text, 'x');
    if (conn->blocked_client || (link_is_linked(&conn->paused_link) && !conn->is_waiting_for_turn))
        buf_put_char(text, 'b');
    if (features.is_tracking)
        buf_put_char(text, 't');
    if (features.is_redirect_broken)
        buf_put_char(text, 'R');
    if (features.is_broadcast)
        buf_put_char(text, 'B');
    if (conn->close_after_reply)
        buf_put_char(text, 'c');
    if (conn->close_asap)
        buf_put_char(text, 'A');
    if (conn->is_unix)
        buf_put_char(text, 'U');
    if (conn->options.is_readonly)
        buf_put_char(text, 'r');
    if (conn->options.is_no_evict)
        buf_put_char(text, 'e');
    if (conn->options.is_no_touch)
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
    if (conn->input.query.len)
        return conn->input.query.len - conn->input.query_start - conn->input.parser.at +
               conn_large_arg_bytes(conn);
    return conn_is_running(conn) && !conn->blocked_client ? conn->input.taken_bytes : 0;
}

static const char *conn_text(const char *text) {
    return text ? text : "";
}

void conn_describe(const struct conn *conn, int label_bytes_max, struct buf *text) {
    const struct conn_host *host = conn->host;
    struct conn_features features = conn_get_features(conn);
    /* After a short send, all output is waiting. */
    size_t fresh = conn->stream.unsent_bytes ? 0 : conn->out.len;
    size_t waiting = conn_output_bytes(conn) - fresh;
    size_t shared = out_queue_shared_bytes(&conn->waiting) + buf_size(&conn->out) - conn->out.len;
    buf_printf(text,
               "id=%" PRIu64 " addr=%s laddr=%s fd=%d name=%.*s age=%" PRId64 " idle=%" PRId64 " flags=",
               conn->id, conn->addr, conn->laddr, conn->stream.fd, label_bytes_max,
               conn_text(conn->labels.name), (host->now_ms - conn->activity.created_ms) / MS_PER_S,
               (host->now_ms - conn->activity.last_ms) / MS_PER_S);
    conn_describe_flags(conn, text);
    buf_printf(text, " db=%d sub=%u psub=%u ssub=%u multi=%d watch=%u", conn->db, features.channels,
               features.patterns, features.shard_channels,
               features.is_in_multi ? (int)features.queued_commands : -1, features.watched_keys);
    buf_printf(text, " qbuf=%zu qbuf-free=%zu argv-mem=%zu multi-mem=%zu rbs=%zu rbp=%zu",
               conn_input_bytes(conn), conn->input.query.cap - conn->input.query.len,
               resp_parser_memory(&conn->input.parser) + conn->input.parser.at, conn->multi_bytes,
               conn->out.cap, conn->out.cap);
    buf_printf(text, " obl=%zu oll=%u omem=%zu omem-shared=%zu omem-unshared=%zu tot-mem=%zu events=%s%s",
               fresh, waiting ? 1U + conn->waiting.count : 0U, waiting, shared, waiting - shared,
               conn_memory(conn), conn->is_blocked ? "" : "r", conn->stream.unsent_bytes ? "w" : "");
    buf_printf(text, " cmd=%s user=%s redir=%" PRId64 " resp=%d lib-name=%.*s lib-ver=%.*s io-thread=%u",
               conn->activity.last_command, conn->user ? conn->user->name : "(superuser)",
               features.is_tracking ? (int64_t)features.redirect : -1, conn->proto, label_bytes_max,
               conn_text(conn->labels.lib_name), label_bytes_max, conn_text(conn->labels.lib_ver),
               host->index);
    buf_printf(text, " tot-net-in=%" PRIu64 " tot-net-out=%" PRIu64 " tot-cmds=%" PRIu64,
               conn->activity.net_in_bytes, conn->activity.net_out_bytes,
               conn->activity.commands - (conn->activity.commands != 0 && conn_is_running(conn)));
    buf_printf(
        text, " read-events=%" PRIu64 " avg-pipeline-len-sum=%" PRIu64 " avg-pipeline-len-cnt=%" PRIu64,
        conn->activity.reads, conn->activity.commands, conn->activity.reads - conn->activity.empty_reads);
}

void conn_describe_for_log(const struct conn *conn, const struct config *config, struct buf *text) {
    if (config_process(config)->hide_user_data_from_log)
        buf_printf(text, "id=%" PRIu64 " addr=%s laddr=%s", conn->id, conn->addr, conn->laddr);
    else
        conn_describe(conn, CONN_LOGGED_LABEL_BYTES, text);
}
