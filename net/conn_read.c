/* conn_read.c: parses a connection's input into commands.
 *
 * Input is parsed in the receive buffer. Only the unprocessed remainder is copied to conn->input.query, and parsing
 * continues there until it is empty. Complete commands are parsed a window at a time (struct conn_window),
 * prefetched and then run, so that the cache misses of a pipeline overlap.
 *
 *   I1  If query is not empty, it holds all unparsed input, in order, except for the large arguments of its
 *       first command (large_args.h).
 *   I2  While is_blocked, nothing is parsed and new input is appended to query. The socket is paused, except that a
 *       client in BLPOP or CLIENT PAUSE is read up to a limit, to detect a disconnect. So is one that waits for its
 *       turn, because pausing and resuming would cost more than a short pipeline does.
 *   I3  A long script may poll for other clients. Events on its own connection are deferred until the outer read
 *       returns.
 *   I4  A command is judged by the limits in force when all earlier ones have run, although it is parsed before: AUTH,
 *       RESET and CONFIG SET change them. Only resp_parse has limits. If it fails, or the client logs in or out, the
 *       input after the last command that ran is parsed again. */
#include "net/conn_read.h"

#include "core/base/min_max.h"
#include "core/resp/resp_parse_fast.h"

enum {
    QUERY_KEEP_BYTES = 32 * 1024,
    PARSER_KEEP_ARGS = 4096,
    /* A short receive is enough to see the header of a large argument before most of its data is received. */
    SHORT_READ_BYTES = 4096,
    SHORT_READS = 16, /* how many receives stay short after each large argument */
};

static_assert((int)RESP_PARSE_FAST_ARGS_MAX <= (int)CONN_WINDOW_ARGC_MAX,
              "a window has room for the next command");

static_assert(RESP_PARSE_FAST_ARGS_MAX * (RESP_PARSE_FAST_ARG_BYTES_MAX + 16) < CONN_LARGE_REQUEST_BYTES,
              "only the general parser sees large requests");

static void conn_close_over_query_limit(struct conn *conn) {
    if (conn->close_asap)
        return;
    if (conn->host->on_client_error)
        conn->host->on_client_error(conn, CONN_ERROR_QUERY_LIMIT, "");
    conn_close(conn, CONN_CLOSED_BY_LIMIT);
}

/* True if the input that has not run yet, including the MULTI queue, exceeds client-query-buffer-limit. */
static bool conn_is_over_query_limit(const struct conn *conn) {
    size_t limit = conn->host->query_max_bytes;
    if (!conn->is_authenticated)
        limit = MIN_OF(limit, CONN_UNAUTH_QUERY_MAX_BYTES);
    return conn->input.query.len + conn_large_arg_bytes(conn) + conn->multi_bytes > limit;
}

static void conn_read_protocol_error(struct conn *conn) {
    if (conn->input.parser.is_silent) {
        conn_close_over_query_limit(conn);
        return;
    }
    conn->host->protocol_errors++;
    if (conn->host->on_client_error)
        conn->host->on_client_error(conn, CONN_ERROR_PROTOCOL, conn->input.parser.error);
    struct buf text;
    buf_init(&text);
    buf_printf(&text, "-ERR %s\r\n", conn->input.parser.error);
    uint64_t position = reply_order_open(&conn->order, false);
    if (reply_order_fill(&conn->order, position, buf_span_all(&text), 0, &conn->out))
        conn_schedule_flush(conn);
    buf_deinit(&text);
    conn_close_after_reply(conn, CONN_CLOSED_BY_PROTOCOL);
}

/* Parses a command that resp_parse_fast declined and copies argv to `args`. Inline commands and those with many
 * arguments keep the parser's argv, which is valid only until the next parse. */
static enum resp_status conn_parse_slow(struct conn *conn, struct bytes data, struct bytes *args,
                                        struct conn_request *r, size_t *used_out) {
    const struct resp_parser *p = &conn->input.parser;
    conn->host->limits.authenticated = conn->is_authenticated;
    conn->host->window.has_slow_parse = true;
    enum resp_status status = resp_parse(&conn->input.parser, &conn->host->limits, data, used_out);
    if (status != RESP_COMMAND)
        return status;
    conn->host->window.may_be_large |= *used_out >= CONN_LARGE_REQUEST_BYTES;
    r->argc = p->argc;
    r->argv = p->argv;
    if (data.ptr[0] != '*' || p->argc > CONN_WINDOW_ARGC_MAX)
        return status;
    for (int i = 0; i < p->argc; i++) {
        args[i] = p->argv[i];
        if (args[i].len >= LARGE_ARGS_MIN_BYTES)
            conn->input.short_reads = SHORT_READS;
    }
    r->argv = args;
    return status;
}

static bool conn_window_has_room(const struct conn_window *w, const struct conn_request *next,
                                 const struct bytes *next_args) {
    return next < w->requests + CONN_WINDOW && next_args <= w->args + CONN_WINDOW_ARGS - CONN_WINDOW_ARGC_MAX;
}

static inline void conn_request_init(struct conn_request *r, int argc, const struct bytes *argv, size_t end) {
    r->argc = argc;
    r->argv = argv;
    r->end = end;
    r->has_hash = r->is_simple = false;
}

/* Adds commands to the window for as long as resp_parse_fast accepts them. Returns the offset past the last one. This
 * loop makes no calls, so its state stays in registers. */
ATTR_NOINLINE static size_t conn_parse_fast(struct conn_window *w, struct bytes data, size_t at) {
    struct conn_request *r = &w->requests[w->count];
    struct bytes *args = &w->args[w->arg_count];
    const char *end = data.ptr + data.len;
    size_t left = data.len - at;
    int room = (CONN_WINDOW_ARGS - w->arg_count) / RESP_PARSE_FAST_ARGS_MAX;
    for (room = MIN_OF(room, CONN_WINDOW - w->count); room > 0; room--) {
        size_t used;
        int argc = resp_parse_fast(bytes_of(end - left, left), args, &used);
        if (argc == 0)
            break;
        left -= used;
        conn_request_init(r++, argc, args, data.len - left);
        args += argc;
    }
    w->count = (int)(r - w->requests);
    w->arg_count = (int)(args - w->args);
    return data.len - left;
}

/* Parses from offset *at_out until the window is full, the input ends or is invalid, or a command must run before
 * the next is parsed. Returns the last parser status and advances *at_out past the last command. */
static enum resp_status conn_read_window(struct conn *conn, struct bytes data, size_t *at_out) {
    struct conn_window *w = &conn->host->window;
    w->count = w->arg_count = 0;
    w->has_slow_parse = false;
    for (;;) {
        if (!resp_parser_is_midway(&conn->input.parser))
            *at_out = conn_parse_fast(w, data, *at_out);
        if (*at_out == data.len)
            return RESP_MORE;
        struct conn_request *r = &w->requests[w->count];
        struct bytes *args = &w->args[w->arg_count];
        if (!conn_window_has_room(w, r, args))
            return RESP_COMMAND;
        size_t used;
        conn_request_init(r, 0, args, 0);
        enum resp_status status =
            conn_parse_slow(conn, bytes_of(data.ptr + *at_out, data.len - *at_out), args, r, &used);
        if (status != RESP_COMMAND)
            return status;
        r->end = *at_out += used;
        w->count += r->argc != 0;
        if (r->argv != args)
            return RESP_COMMAND;
        w->arg_count += r->argc;
    }
}

/* Forgets a partly parsed command. The caller offers its input again. */
static void conn_restart_parser(struct conn *conn) {
    resp_parser_deinit(&conn->input.parser);
    resp_parser_init(&conn->input.parser);
}

/* Raises reply_bytes_estimate to the size of the window's largest command. A command is copied while it waits for
 * another shard, so its size limits the number in flight, as that of a reply does. */
static void conn_note_request_sizes(struct conn *conn, size_t from) {
    const struct conn_window *w = &conn->host->window;
    for (int i = 0; i < w->count; from = w->requests[i++].end) {
        size_t bytes = w->requests[i].end - from + (i == 0 ? conn_large_arg_bytes(conn) : 0);
        if (bytes > conn->reply_bytes_estimate)
            conn->reply_bytes_estimate = (uint32_t)MIN_OF(bytes, UINT32_MAX);
    }
}

/* Routes the window's commands, which lie between the offsets `from` and `at`. Returns the offset past the last one
 * accepted; one that must wait is parsed again. Stops early if the limits may have changed, and sets *status to
 * RESP_COMMAND so that parsing continues there (I4). */
ATTR_HOT_INLINE size_t conn_run_window(struct conn *conn, size_t from, size_t at, bool is_large,
                                       enum resp_status *status) {
    struct conn_window *w = &conn->host->window;
    dcheck(!conn->is_blocked); /* I2 */
    bool was_authenticated = conn->is_authenticated;
    conn->host->on_prefetch(conn, w);
    for (int i = 0; i < w->count && !conn_is_closing(conn);) {
        conn->input.taken_bytes = w->requests[i].end - from;
        int accepted = (is_large ? conn->host->on_large_commands
                                 : conn->host->on_commands)(conn, &w->requests[i], w->count - i);
        if (accepted == 0) {
            conn->is_blocked = true; /* I2 */
            conn_restart_parser(conn);
            return w->pipeline->is_retracted ? 0 : from;
        }
        i += accepted;
        from = w->requests[i - 1].end;
        if (accepted > 1)
            conn->input.taken_bytes = from - w->requests[i - 2].end;
        if (UNLIKELY(conn->is_authenticated != was_authenticated ||
                     (*status == RESP_ERROR && i == w->count))) {
            conn_restart_parser(conn);
            *status = RESP_COMMAND;
            return from;
        }
    }
    return at;
}

/* conn_run_window for a window in which resp_parse was used, so that the first command may have large arguments. */
ATTR_NOINLINE static size_t conn_run_slow_window(struct conn *conn, size_t from, size_t at,
                                                 enum resp_status *status) {
    struct conn_window *w = &conn->host->window;
    conn_note_request_sizes(conn, from);
    if (!conn->input.large_args)
        return conn_run_window(conn, from, at, false, status);
    w->may_be_large = true;
    large_args_resolve(conn->input.large_args,
                       w->requests[0].argv == w->args ? w->args : conn->input.parser.argv);
    at = conn_run_window(conn, from, at, true, status);
    if (at != from) {
        large_args_free(conn->input.large_args);
        conn->input.large_args = NULL;
    }
    return at;
}

ATTR_HOT_INLINE size_t conn_read_windows(struct conn *conn, struct bytes data) {
    const struct conn_window *w = &conn->host->window;
    size_t at = 0;
    while (at < data.len && !conn->is_blocked) {
        size_t from = at;
        enum resp_status status = conn_read_window(conn, data, &at);
        w->pipeline->unparsed = bytes_of(data.ptr + at, data.len - at);
        if (w->count != 0)
            at = LIKELY(!w->has_slow_parse && !conn->input.large_args)
                     ? conn_run_window(conn, from, at, false, &status)
                     : conn_run_slow_window(conn, from, at, &status);
        if (conn_is_closing(conn))
            return data.len;
        if (conn->is_blocked || status == RESP_MORE)
            break;
        if (status != RESP_ERROR) {
            conn->is_blocked =
                at < data.len && conn->host->on_more_input != NULL && !conn->host->on_more_input(conn);
            continue;
        }
        if (!conn_is_before_wait_position(conn)) {
            conn_read_protocol_error(conn);
            return data.len;
        }
        /* I4: parse again after the outstanding reply, which resumes the connection */
        conn->is_blocked = true;
        conn_restart_parser(conn);
    }
    return at;
}

/* Parses and routes commands from the front of data; returns how many bytes are used up. */
static size_t conn_read_commands(struct conn *conn, struct bytes data) {
    struct conn_window *w = &conn->host->window;
    struct conn_pipeline *outer = w->pipeline; /* I3: a command may run the event loop */
    w->pipeline = &(struct conn_pipeline){.commands_before = conn->activity.commands,
                                          .bytes = data.len,
                                          .is_short = data.len <= CONN_SHORT_PIPELINE_BYTES};
    size_t used = conn_read_windows(conn, data);
    w->pipeline = outer;
    return used;
}

/* Drops executed input. A short remainder does not keep a large buffer alive. */
static void conn_consume_query(struct conn *conn, size_t used) {
    struct buf old = conn->input.query;
    if (used == 0 || old.cap <= QUERY_KEEP_BYTES || old.len - used > old.cap / 4) {
        buf_consume(&conn->input.query, used);
        return;
    }
    buf_init(&conn->input.query);
    buf_put(&conn->input.query, old.ptr + used, old.len - used);
    buf_deinit(&old);
}

/* Buffers input. A large argument that is being received takes its part first. */
static void conn_keep_input(struct conn *conn, struct bytes data) {
    struct large_args *args = conn->input.large_args;
    if (UNLIKELY(args != NULL) && args->missing_bytes != 0) {
        if (!large_args_feed(args, &data) || conn_is_over_query_limit(conn))
            conn_close_over_query_limit(conn);
        else if (args->missing_bytes == 0)
            BUF_PUT_LIT(&conn->input.query, "$0\r\n\r\n");
    }
    buf_put_bytes(&conn->input.query, data);
}

static bool conn_is_at_large_arg(const struct conn *conn) {
    return resp_parser_pending_bytes(&conn->input.parser) >= LARGE_ARGS_MIN_BYTES && !conn_is_closing(conn);
}

/* Moves the pending argument of the incomplete `command` to a blob. Returns the length of the text before it. */
static size_t conn_begin_large_arg(struct conn *conn, struct bytes command) {
    struct resp_pending_arg arg = resp_parser_unread_arg(&conn->input.parser, command);
    large_args_begin(&conn->input.large_args, arg);
    conn->input.short_reads = SHORT_READS;
    struct bytes received = bytes_of(command.ptr + arg.data_at, command.len - arg.data_at);
    if (!large_args_feed(conn->input.large_args, &received))
        conn_close_over_query_limit(conn);
    return arg.header_at;
}

/* Lets the kernel write a large argument straight to its blob. A client that has sent one is likely to send more. */
ATTR_NOINLINE static void conn_plan_receive(struct conn *conn) {
    size_t bytes = SHORT_READ_BYTES;
    if (conn->is_blocked || conn->close_asap || conn->input.deferred.len != 0)
        return;
    char *to = conn->input.large_args ? large_args_room(conn->input.large_args, &bytes) : NULL;
    if (to == NULL)
        conn->input.short_reads--;
    io_stream_plan_receive(&conn->stream, to, bytes);
}

/* Parses and routes the commands in conn->input.query, and drops the input that they have used. */
static void conn_read_query(struct conn *conn) {
    size_t used = conn->input.query_start;
    if (used < conn->input.query.len)
        used +=
            conn_read_commands(conn, bytes_of(conn->input.query.ptr + used, conn->input.query.len - used));
    conn->input.query_start = 0;
    if (UNLIKELY(conn_is_at_large_arg(conn)))
        conn->input.query.len = used + conn_begin_large_arg(conn, bytes_of(conn->input.query.ptr + used,
                                                                           conn->input.query.len - used));
    if (used == conn->input.query.len)
        buf_clear(&conn->input.query, QUERY_KEEP_BYTES);
    else if (conn->is_blocked && used < conn->input.query.len / 2)
        conn->input.query_start = used; /* moving a long backlog at every resume would take quadratic time */
    else
        conn_consume_query(conn, used);
    if (conn_is_over_query_limit(conn) && !conn->is_blocked)
        conn_close_over_query_limit(conn);
}

/* Returns true after deferring the buffered command until client eviction has run, if maxmemory-clients is exceeded. A
 * client's memory use peaks when such a command is complete. */
static bool conn_defer_for_eviction(struct conn *conn) {
    if (LIKELY(conn->host->on_memory_change == NULL) || !conn->host->on_memory_change(conn))
        return false;
    conn->is_blocked = true;
    conn->host->on_deferred(conn);
    return true;
}

/* How much input a connection that takes no commands may buffer (I2). */
static size_t conn_read_ahead_bytes(const struct conn *conn) {
    if (conn->blocked_client)
        return conn->host->query_max_bytes;
    if (conn->postponement == CONN_POSTPONED &&
        !conn_is_over_query_limit(conn)) /* which is low before a login */
        return conn->host->query_max_bytes;
    if (conn->is_waiting_for_turn)
        return CONN_TURN_READ_AHEAD_BYTES;
    bool is_postponed = conn->postponement != CONN_NOT_POSTPONED;
    return is_postponed || conn_is_before_wait_position(conn) ? CONN_READ_AHEAD_MAX_BYTES : 0;
}

static void conn_note_held(struct conn *conn) {
    if (conn->host->on_held != NULL)
        conn->host->on_held(conn);
}

void conn_apply_backpressure(struct conn *conn) {
    if (conn->is_blocked) {
        io_stream_expect_backlog(&conn->stream);
        conn_note_held(conn);
    }
    if (conn->is_blocked && conn->input.query.len - conn->input.query_start + conn_large_arg_bytes(conn) >=
                                conn_read_ahead_bytes(conn))
        io_stream_pause(conn_host_io(conn->host), &conn->stream);
    else
        io_stream_resume(conn_host_io(conn->host), &conn->stream);
}

void conn_read_ahead(struct conn *conn) {
    if (conn->is_blocked && !conn_is_closing(conn) && !conn_is_over_query_limit(conn))
        io_stream_resume(conn_host_io(conn->host), &conn->stream);
}

/* Runs the commands in newly received `data`, directly from there if no earlier input is buffered (I1). */
static void conn_take_data(struct conn *conn, struct bytes data) {
    if (conn_is_closing(conn))
        return;
    conn->activity.last_ms = conn->host->now_ms;
    conn->is_reading = true;
    if (conn->out.cap == 0 && conn->host->spare_count) {
        conn->out = conn->host->spares[--conn->host->spare_count];
        conn->host->spare_bytes -= conn->out.cap;
    }
    if (conn->input.query.len == 0 && !conn->is_blocked) {
        size_t used = conn_read_commands(conn, data);
        struct bytes rest = bytes_of(data.ptr + used, data.len - used);
        if (rest.len != 0) { /* I1 */
            conn->activity.empty_reads += used == 0;
            buf_put(&conn->input.query, rest.ptr,
                    conn_is_at_large_arg(conn) ? conn_begin_large_arg(conn, rest) : rest.len);
        }
    } else {
        uint64_t commands = conn->activity.commands;
        conn_keep_input(conn, data);
        if (!conn->is_blocked && conn->input.query.len >= conn->input.parser.need_bytes) {
            if (!conn_defer_for_eviction(conn))
                conn_read_query(conn);
        } else if (conn_is_over_query_limit(conn) && !conn->is_blocked) {
            conn_close_over_query_limit(conn);
        }
        conn->activity.empty_reads += conn->activity.commands == commands;
    }
    conn->is_reading = false;
    if (UNLIKELY(conn->is_blocked))
        conn_apply_backpressure(conn);
    if (conn->out.len >= CONN_LONG_OUTPUT_BYTES)
        conn_note_long_output(conn);
    if (UNLIKELY(conn->host->on_memory_change != NULL))
        conn->host->on_memory_change(conn);
}

/* Moves the input that arrived during the outer read to `query` (I3). It runs in a later iteration, after the inbox
 * messages that preceded it. */
static void conn_queue_deferred_input(struct conn *conn) {
    if (!conn_is_closing(conn)) {
        conn_keep_input(conn, buf_bytes(&conn->input.deferred));
        buf_deinit(&conn->input.deferred);
        conn->is_blocked = true;
        conn->host->on_deferred(conn);
        conn_note_held(conn);
    }
}

/* Handles what happened to the connection while its commands ran. It may be freed afterwards. */
static inline void conn_end_reading(struct conn *conn) {
    if (UNLIKELY(conn->input.deferred.len))
        conn_queue_deferred_input(conn);
    if (UNLIKELY(conn->input.parser.args_cap > PARSER_KEEP_ARGS))
        resp_parser_trim(&conn->input.parser);
    if (UNLIKELY(conn->input.query.cap != 0 || conn->multi_bytes != 0 || conn->counted.has_input)) {
        conn_recount(conn);
        if (conn->multi_bytes > conn->host->query_max_bytes)
            conn_close_over_query_limit(conn);
    }
    if (UNLIKELY(conn_has_peer_left(conn)))
        conn_check_end(conn);
    conn_check_gone(conn);
}

void conn_read_data(struct io_stream *stream, struct bytes data) {
    struct conn *conn = CONTAINER_OF(stream, struct conn, stream);
    conn->host->reads++;
    conn->activity.reads++;
    conn->host->net_in_bytes += data.len;
    conn->activity.net_in_bytes += data.len;
    conn_usage_add(conn->usage, CONN_USAGE_IN_BYTES, data.len);
    if (UNLIKELY(conn->is_reading)) {
        buf_put_bytes(&conn->input.deferred, data);
        if (conn->input.deferred.len > CONN_READ_AHEAD_MAX_BYTES)
            io_stream_pause(conn_host_io(conn->host), stream);
        return;
    }
    conn_take_data(conn, data);
    if (UNLIKELY(conn->input.short_reads != 0))
        conn_plan_receive(conn);
    conn_end_reading(conn);
}

void conn_skip_input(struct conn *conn, uint64_t offset) {
    must(conn->is_blocked && !conn->is_reading && conn->input.large_args == NULL);
    conn->input.query_start += offset - conn_input_offset(conn);
    must(conn->input.query_start <= conn->input.query.len);
}

/* Asks conn_host.try_leave at once. By the time of the flush, the host may have a new reason to refuse, every time. */
ATTR_COLD static void conn_resume_leaving(struct conn *conn) {
    if (!conn->close_asap && reply_order_is_idle(&conn->order))
        (void)conn_try_leave(conn);
    conn_schedule_flush(conn);
}

void conn_resume(struct conn *conn) {
    if (!conn->is_blocked || conn->is_reading || conn->close_asap)
        return;
    conn->is_blocked = conn->is_waiting_for_turn = false;
    conn->postponement = CONN_NOT_POSTPONED;
    conn->activity.last_ms = conn->host->now_ms;
    conn->is_reading = true;
    conn_read_query(conn);
    conn->is_reading = false;
    if (UNLIKELY(conn->close_after_reply))
        conn_resume_leaving(conn);
    conn_apply_backpressure(conn);
    conn_end_reading(conn);
}
