/* conn_read.c: cuts commands out of a connection's byte stream.
 *
 * Bytes are parsed where the kernel put them. Only what is left of an unfinished command is copied, to conn->query;
 * the next bytes are appended there and parsing goes on in that buffer until it is empty again. So a client that
 * sends whole commands never pays for a copy, and a value of many megabytes is copied once.
 *
 * Commands are taken in windows (struct conn_window): all complete ones, up to a limit, are cut out first, then the
 * host is told about them so that it can prefetch, then they run. With pipelines the cache misses of a window overlap
 * instead of adding up: measured with 100 k keys and pipelines of 16, they were a third of all server time.
 *
 *   I1  if query is not empty, all unparsed bytes are in it, in order.
 *   I2  while is_blocked, nothing is parsed; what still arrives is appended to query. The socket is paused, but for a
 *       client whose command waits (BLPOP, CLIENT PAUSE): it may wait for ever, and its end must be noticed, so it
 *       is read until its input is too much.
 *   I3  a command that runs for long may let others be read meanwhile (shards/server/busy_loop.h). What then happens to
 *       the very connection whose command it is, is late: it waits until that has been read. */
#include "net/conn_read.h"

#include "core/resp/resp_parse_fast.h"

enum { QUERY_KEEP_BYTES = 32 * 1024, PARSER_KEEP_ARGS = 4096 };

_Static_assert((int)RESP_PARSE_FAST_ARGS_MAX <= (int)CONN_WINDOW_ARGC_MAX,
               "a window has room for the next command");

static void conn_read_too_much(struct conn *conn) {
    if (conn->host->on_misuse)
        conn->host->on_misuse(conn, CONN_MISUSE_QUERY_LIMIT, "");
    conn_close(conn, CONN_CLOSED_BY_LIMIT);
}

/* The unfinished input is more than one client may have. */
static bool conn_read_is_too_much(const struct conn *conn) {
    size_t limit = conn->host->query_max_bytes;
    if (!conn->is_authenticated && limit > CONN_STRANGER_QUERY_MAX_BYTES)
        limit = CONN_STRANGER_QUERY_MAX_BYTES;
    return conn->query.len > limit;
}

static void conn_read_protocol_error(struct conn *conn) {
    if (conn->parser.is_silent) {
        conn_read_too_much(conn);
        return;
    }
    conn->host->protocol_errors++;
    if (conn->host->on_misuse)
        conn->host->on_misuse(conn, CONN_MISUSE_PROTOCOL, conn->parser.error);
    struct buf text;
    buf_init(&text);
    buf_printf(&text, "-ERR %s\r\n", conn->parser.error);
    uint64_t slot = reply_order_open(&conn->order, false);
    if (reply_order_fill(&conn->order, slot, buf_bytes(&text), 0, &conn->out))
        conn_has_output(conn);
    buf_deinit(&text);
    conn_close_after_reply(conn, CONN_CLOSED_BY_PROTOCOL);
}

/* Parses what resp_parse_fast has refused. The arguments are in args if the command remains valid while others are
 * parsed: not an inline one, whose words lie in the parser's scratch, nor one with many arguments. */
static enum resp_status conn_read_other(struct conn *conn, struct bytes data, struct bytes *args,
                                        struct conn_request *r, size_t *used_out) {
    const struct resp_parser *p = &conn->parser;
    enum resp_status status = resp_parse(&conn->parser, &conn->host->limits, data, used_out);
    if (status != RESP_COMMAND)
        return status;
    r->argc = p->argc;
    r->argv = p->argv;
    if (data.ptr[0] != '*' || p->argc > CONN_WINDOW_ARGC_MAX)
        return status;
    for (int i = 0; i < p->argc; i++)
        args[i] = p->argv[i];
    r->argv = args;
    return status;
}

/* Cuts complete commands out of data from `at` on, until the window is full or something else must be done first: the
 * input ends or is broken, or a command is there that does not stay valid and must run before the next is parsed.
 * Returns the parser's last word; *at_out is the offset behind the last command. */
static enum resp_status conn_read_window(struct conn *conn, struct bytes data, size_t *at_out) {
    struct conn_window *w = &conn->host->window;
    w->count = w->arg_count = 0;
    bool is_midway = resp_parser_is_midway(&conn->parser);
    while (*at_out < data.len) {
        size_t used;
        struct bytes rest = bytes_of(data.ptr + *at_out, data.len - *at_out);
        struct bytes *args = &w->args[w->arg_count];
        struct conn_request *r = &w->requests[w->count];
        *r = (struct conn_request){.argv = args};
        r->argc = is_midway ? 0 : resp_parse_fast(rest, args, &used);
        if (UNLIKELY(r->argc == 0)) {
            enum resp_status status = conn_read_other(conn, rest, args, r, &used);
            if (status != RESP_COMMAND)
                return status;
        }
        is_midway = false;
        *at_out += used;
        r->end = *at_out;
        w->count += r->argc != 0;
        if (UNLIKELY(r->argv != args))
            return RESP_COMMAND;
        w->arg_count += r->argc;
        if (w->count == CONN_WINDOW || w->arg_count + CONN_WINDOW_ARGC_MAX > CONN_WINDOW_ARGS ||
            !conn->is_authenticated)
            return RESP_COMMAND;
    }
    return RESP_MORE;
}

/* Routes the window's commands. Returns the offset behind the last one taken; `at` if all were. */
static size_t conn_run_window(struct conn *conn, size_t from, size_t at) {
    struct conn_window *w = &conn->host->window;
    if (w->count == 0)
        return at;
    conn->host->on_peek(conn, w);
    for (int i = 0; i < w->count && !conn->close_asap && !conn->close_after_reply; i++) {
        conn->taken_bytes = w->requests[i].end - from;
        if (!conn->host->on_command(conn, &w->requests[i])) {
            conn->is_blocked = true; /* I2 */
            /* What was parsed behind this command will be parsed again. */
            resp_parser_deinit(&conn->parser);
            resp_parser_init(&conn->parser);
            return from;
        }
        from = w->requests[i].end;
    }
    return at;
}

/* Parses and routes commands from the front of data; returns how many bytes are used up. */
static size_t conn_read_commands(struct conn *conn, struct bytes data) {
    size_t at = 0;
    while (at < data.len && !conn->is_blocked) {
        size_t from = at;
        enum resp_status status = conn_read_window(conn, data, &at);
        at = conn_run_window(conn, from, at);
        if (conn->close_asap || conn->close_after_reply)
            return data.len;
        if (conn->is_blocked)
            break;
        if (status == RESP_ERROR) {
            conn_read_protocol_error(conn);
            return data.len;
        }
        if (status == RESP_MORE)
            break;
    }
    return at;
}

/* Drops executed input. A short remainder does not keep a large buffer alive. */
static void conn_consume_query(struct conn *conn, size_t used) {
    struct buf old = conn->query;
    if (used == 0 || old.cap <= QUERY_KEEP_BYTES || old.len - used > old.cap / 4) {
        buf_consume(&conn->query, used);
        return;
    }
    buf_init(&conn->query);
    buf_put(&conn->query, old.ptr + used, old.len - used);
    buf_deinit(&old);
}

static void conn_read_query(struct conn *conn) {
    size_t used = conn->query_start;
    if (used < conn->query.len)
        used += conn_read_commands(conn, bytes_of(conn->query.ptr + used, conn->query.len - used));
    conn->query_start = 0;
    if (used == conn->query.len)
        buf_clear(&conn->query, QUERY_KEEP_BYTES);
    else if (conn->is_blocked && used < conn->query.len / 2)
        conn->query_start = used; /* moving a long backlog at every resume would take quadratic time */
    else
        conn_consume_query(conn, used);
    if (conn_read_is_too_much(conn) && !conn->is_blocked)
        conn_read_too_much(conn);
}

/* A command that came in pieces is complete, and weighs most at this moment. If clients have too much memory now, it
 * is run in the next turn: when the heaviest, perhaps this one, have been closed. */
static bool conn_read_is_too_heavy(struct conn *conn) {
    if (LIKELY(conn->host->on_weigh == NULL) || !conn->host->on_weigh(conn))
        return false;
    conn->is_blocked = true;
    conn->host->on_late(conn);
    return true;
}

/* Keeps input that no command has taken yet. A long value's length is known when its beginning has come; from the
 * half on, the buffer gets that length, and not the next power of two. */
static void conn_keep_input(struct conn *conn, struct bytes data) {
    size_t len = conn->query.len + data.len;
    size_t need = conn->parser.need_bytes;
    if (len > conn->query.cap && need > len && need / 2 <= len)
        buf_reserve(&conn->query, need);
    buf_put_bytes(&conn->query, data);
}

/* How much input a connection that takes no commands may buffer (I2). */
static size_t conn_read_ahead_bytes(const struct conn *conn) {
    if (conn->waiter)
        return conn->host->query_max_bytes;
    return conn->is_postponed || conn_is_behind_barrier(conn) ? CONN_BEHIND_QUERY_MAX_BYTES : 0;
}

void conn_apply_backpressure(struct conn *conn) {
    if (conn->is_blocked && conn->query.len - conn->query_start >= conn_read_ahead_bytes(conn))
        io_stream_pause(conn->host->io, &conn->stream);
    else
        io_stream_resume(conn->host->io, &conn->stream);
}

static void conn_take_data(struct conn *conn, struct bytes data) {
    if (conn->close_asap || conn->close_after_reply)
        return;
    conn->last_ms = conn->host->now_ms;
    conn->host->limits.authenticated = conn->is_authenticated;
    conn->is_reading = true;
    if (conn->out.cap == 0 && conn->host->spare_count) {
        conn->out = conn->host->spares[--conn->host->spare_count];
        conn->host->spare_bytes -= conn->out.cap;
    }
    if (conn->query.len == 0 && !conn->is_blocked) {
        size_t used = conn_read_commands(conn, data);
        if (used < data.len)
            conn_keep_input(conn, bytes_of(data.ptr + used, data.len - used)); /* I1 */
    } else {
        conn_keep_input(conn, data);
        if (!conn->is_blocked && conn->query.len >= conn->parser.need_bytes) {
            if (!conn_read_is_too_heavy(conn))
                conn_read_query(conn);
        } else if (conn_read_is_too_much(conn) && !conn->is_blocked) {
            conn_read_too_much(conn);
        }
    }
    conn->is_reading = false;
    if (UNLIKELY(conn->is_blocked))
        conn_apply_backpressure(conn);
    if (conn->out.len >= CONN_LONG_OUTPUT_BYTES)
        conn_note_long_output(conn);
    if (UNLIKELY(conn->host->on_weigh != NULL))
        conn->host->on_weigh(conn);
}

/* I3. The bytes run in another turn, when all messages that came before them have been run. */
static void conn_take_late(struct conn *conn) {
    if (!conn->close_asap && !conn->close_after_reply) {
        buf_put_bytes(&conn->query, buf_bytes(&conn->late));
        buf_deinit(&conn->late);
        conn->is_blocked = true;
        conn->host->on_late(conn);
    }
}

/* Handles what happened to the connection while its commands ran. It may be freed afterwards. */
static void conn_end_reading(struct conn *conn) {
    if (UNLIKELY(conn->late.len))
        conn_take_late(conn);
    if (UNLIKELY(conn->parser.args_cap > PARSER_KEEP_ARGS))
        resp_parser_trim(&conn->parser);
    conn_recount(conn);
    conn_check_end(conn);
    conn_check_gone(conn);
}

void conn_read_data(struct io_stream *stream, struct bytes data) {
    struct conn *conn = CONTAINER_OF(stream, struct conn, stream);
    conn->host->reads++;
    conn->host->senders += conn->read_span != conn->host->span;
    conn->read_span = conn->host->span;
    conn->host->net_in_bytes += data.len;
    conn->net_in_bytes += data.len;
    if (UNLIKELY(conn->is_reading)) {
        buf_put_bytes(&conn->late, data);
        if (conn->late.len > CONN_BEHIND_QUERY_MAX_BYTES)
            io_stream_pause(conn->host->io, stream);
        return;
    }
    conn_take_data(conn, data);
    conn_end_reading(conn);
}

void conn_resume(struct conn *conn) {
    if (!conn->is_blocked || conn->is_reading || conn->close_asap)
        return;
    conn->is_blocked = conn->is_postponed = false;
    conn->last_ms = conn->host->now_ms;
    conn->host->limits.authenticated = conn->is_authenticated;
    conn->is_reading = true;
    conn_read_query(conn);
    conn->is_reading = false;
    conn_apply_backpressure(conn);
    conn_end_reading(conn);
}
