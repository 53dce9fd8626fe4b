/* repl_stream.c: parses the primary's commands and matches them with their replies. */
#include "cluster/replication/repl_stream.h"

#include "cluster/replication/repl_descriptor.h"
#include "cluster/replication/repl_relay.h"
#include "cluster/replication/repl_types.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/command/command_id.h"
#include "core/exec/exec.h"
#include "core/resp/reply_err.h"
#include "core/resp/resp_parse_fast.h"
#include "core/resp/resp_read.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

enum { INPUT_KEEP_BYTES = 1 << 20, NAME_BYTES_MAX = 40, REPLY_BYTES_MAX = 200 };

struct repl_pending_command {
    size_t bytes;
    enum repl_command_kind kind;
    unsigned excluded_levels;
    bool needs_basalt, is_store;
    int db; /* that it selects; -1: it is no SELECT */
};

/* The primary has accepted these commands, so the limits for clients do not apply. */
static const struct resp_limits limits = {
    .bulk_max_bytes = UINT32_MAX, .args_max = INT32_MAX, .inline_max_bytes = 64 << 10, .authenticated = true};

void repl_stream_init(struct repl_stream *s) {
    *s = (struct repl_stream){0};
    resp_parser_init(&s->parser);
}

void repl_stream_deinit(struct repl_stream *s) {
    buf_deinit(&s->input);
    DYNARRAY_DEINIT(&s->pending);
    resp_parser_deinit(&s->parser);
}

void repl_stream_feed(struct repl_stream *s, struct bytes data) {
    if (s->applied > s->input.len / 2) { /* moving the rest more often would take quadratic time */
        buf_consume(&s->input, s->applied);
        s->answered -= s->applied;
        s->routed -= s->applied;
        s->applied = 0;
        if (s->input.len == 0)
            buf_clear(&s->input, INPUT_KEEP_BYTES);
    }
    buf_put_bytes(&s->input, data);
    s->is_starved = false;
}

static struct bytes input_from(const struct repl_stream *s, size_t at) {
    return at == s->input.len ? BYTES_LIT("") : bytes_after(buf_bytes(&s->input), at);
}

struct bytes repl_stream_unread(const struct repl_stream *s) {
    return input_from(s, s->routed);
}

struct bytes repl_stream_unapplied(const struct repl_stream *s) {
    return input_from(s, s->applied);
}

size_t repl_stream_routed_count(const struct repl_stream *s) {
    return s->pending.count;
}

bool repl_stream_is_answered(const struct repl_stream *s) {
    return s->answered == s->routed;
}

size_t repl_stream_bytes_through(const struct repl_stream *s, const struct conn_request *request) {
    return request->end - s->applied;
}

void repl_stream_insert(struct repl_stream *s, struct bytes data) {
    struct buf input = {0};
    must(s->applied == s->routed);
    buf_reserve(&input, data.len + s->input.len - s->routed);
    buf_put_bytes(&input, data);
    buf_put_bytes(&input, repl_stream_unread(s));
    buf_deinit(&s->input);
    s->input = input;
    s->applied = s->answered = s->routed = 0;
    s->is_starved = false;
    resp_parser_deinit(&s->parser); /* it may be inside the command that was first */
}

void repl_stream_skip(struct repl_stream *s, size_t count) {
    must(s->applied == s->routed);
    s->applied = s->answered = s->routed += count;
}

/* The parser owns the arguments, so such a command is alone in its window. */
static void parse_large(struct repl_stream *s, struct conn_window *window) {
    struct bytes rest = repl_stream_unread(s);
    size_t used = 0;
    enum resp_status status = RESP_MORE;
    if (rest.len != 0)
        status = rest.ptr[0] == '*' ? resp_parse(&s->parser, &limits, rest, &used) : RESP_ERROR;
    if (status == RESP_MORE)
        s->is_starved = true;
    else if (status == RESP_ERROR || s->parser.argc == 0)
        s->is_corrupt = true;
    else
        window->requests[window->count++] =
            (struct conn_request){.argc = s->parser.argc, .argv = s->parser.argv, .end = s->routed + used};
}

void repl_stream_parse(struct repl_stream *s, struct conn_window *window) {
    size_t at = s->routed, used;
    window->count = window->arg_count = 0;
    while (at < s->input.len && !resp_parser_is_midway(&s->parser) && window->count < CONN_WINDOW &&
           window->arg_count + RESP_PARSE_FAST_ARGS_MAX <= CONN_WINDOW_ARGS) {
        struct bytes *args = &window->args[window->arg_count];
        int argc = resp_parse_fast(input_from(s, at), args, &used);
        if (argc == 0)
            break;
        at += used;
        window->arg_count += argc;
        window->requests[window->count++] = (struct conn_request){.argc = argc, .argv = args, .end = at};
    }
    if (window->count == 0)
        parse_large(s, window);
}

struct bytes repl_stream_take_command(struct resp_parser *parser, struct bytes *rest) {
    size_t used;
    if (rest->len == 0 || rest->ptr[0] != '*' || resp_parse(parser, &limits, *rest, &used) != RESP_COMMAND ||
        parser->argc == 0)
        return BYTES_NONE;
    struct bytes command = bytes_of(rest->ptr, used);
    *rest = bytes_of(rest->ptr + used, rest->len - used);
    return command;
}

struct repl_walk repl_stream_walk(struct bytes commands, int64_t db) {
    struct repl_walk walk = {.rest = commands, .db = db};
    resp_parser_init(&walk.parser);
    return walk;
}

bool repl_stream_next(struct repl_walk *w) {
    if ((w->command = repl_stream_take_command(&w->parser, &w->rest)).len == 0) {
        resp_parser_deinit(&w->parser);
        return false;
    }
    struct bytes name = w->parser.argv[0];
    w->is_signal = bytes_is_word(name, "ping") || bytes_is_word(name, "replconf");
    w->has_effect = false;
    if (bytes_is_word(name, "select") && w->parser.argc == 2 && num_parse_int(w->parser.argv[1], &w->db))
        w->select = w->command;
    else if (bytes_is_word(name, "multi") || bytes_is_word(name, "exec"))
        w->multi = bytes_is_word(name, "multi") ? w->command : BYTES_NONE;
    else
        w->has_effect = !w->is_signal;
    return true;
}

int64_t repl_stream_received_bytes(const struct repl_stream *s) {
    struct repl_descriptor descriptor;
    int64_t bytes = (int64_t)repl_stream_unapplied(s).len;
    for (struct repl_walk w = repl_stream_walk(repl_stream_unread(s), 0); repl_stream_next(&w);)
        if (repl_descriptor_matches(w.parser.argc, w.parser.argv) &&
            repl_descriptor_parse(w.parser.argc, w.parser.argv, SHARDS_MAX, &descriptor))
            bytes += descriptor.extent.bytes - (int64_t)w.command.len;
    return bytes;
}

void repl_stream_put_select(struct buf *out, int64_t db) {
    buf_printf(out, "*2\r\n$6\r\nSELECT\r\n$%zu\r\n%" PRId64 "\r\n", NUM_TEXT(db).len, db);
}

void repl_stream_copy_writes(const struct repl_stream *s, int db, struct buf *out) {
    struct repl_walk w = repl_stream_walk(repl_stream_unapplied(s), db);
    size_t end = out->len;
    repl_stream_put_select(out, db);
    while (repl_stream_next(&w) && !repl_descriptor_matches(w.parser.argc, w.parser.argv)) {
        if (w.is_signal)
            continue;
        buf_put_bytes(out, w.command);
        if (w.multi.len == 0 && w.command.ptr != w.select.ptr)
            end = out->len;
    }
    out->len = end;
    resp_parser_deinit(&w.parser);
}

void repl_stream_translate(const struct engine *engine, enum repl_names_peer writer, struct buf *commands,
                           size_t start) {
    struct buf translated = {0};
    if (engine->names == NULL || writer == REPL_NAMES_PEER_OTHER)
        return;
    struct repl_walk w = repl_stream_walk(bytes_after(buf_bytes(commands), start), 0);
    while (repl_stream_next(&w)) {
        struct bytes name = repl_names_translate(engine, writer, w.parser.argc, w.parser.argv);
        const char *after_name = w.parser.argv[0].ptr + w.parser.argv[0].len;
        buf_printf(&translated, "*%d\r\n$%zu\r\n", w.parser.argc, name.len);
        buf_put_bytes(&translated, name);
        buf_put(&translated, after_name, (size_t)(w.rest.ptr - after_name));
    }
    commands->len = start;
    buf_put_bytes(commands, buf_bytes(&translated));
    buf_deinit(&translated);
}

void repl_stream_remove_db(struct buf *commands, int db) {
    struct buf kept = {0};
    for (struct repl_walk w = repl_stream_walk(buf_bytes(commands), -1); repl_stream_next(&w);) {
        const struct command *command = command_find(w.parser.argc, w.parser.argv);
        if (w.db != db || (command != NULL && command->keyspec_count == 0))
            buf_put_bytes(&kept, w.command);
    }
    buf_deinit(commands);
    *commands = kept;
}

static bool next_write(struct repl_walk *w) {
    while (repl_stream_next(w))
        if (w->has_effect)
            return true;
    return false;
}

/* Equal commands have the same keys, and so come from the same shard. `commands` has a prefix of each shard's writes,
 * so the first match is the right one. */
void repl_stream_subtract(struct buf *commands, size_t *start, struct bytes applied) {
    struct repl_walk own = repl_stream_walk(bytes_after(buf_bytes(commands), *start), 0);
    struct repl_walk other = repl_stream_walk(applied, 0);
    struct buf kept = {0};
    bool has_write = next_write(&own);
    while (has_write && next_write(&other))
        if (bytes_equal(own.command, other.command))
            has_write = next_write(&own);
    if (!has_write) {
        buf_deinit(commands);
        *start = 0;
    } else { /* those in force have preceded the write, so they fit */
        buf_put_bytes(&kept, own.select);
        buf_put_bytes(&kept, own.multi);
        *start = (size_t)(own.command.ptr - commands->ptr) - kept.len;
        if (kept.len != 0)
            memcpy(commands->ptr + *start, kept.ptr, kept.len);
    }
    buf_deinit(&kept);
    resp_parser_deinit(&own.parser);
    resp_parser_deinit(&other.parser);
}

bool repl_stream_parse_one(struct resp_parser *parser, struct bytes data, struct bytes *fast_args,
                           struct conn_request *request_out) {
    size_t used;
    int argc = resp_parse_fast(data, fast_args, &used);
    *request_out = (struct conn_request){.argc = argc, .argv = fast_args};
    if (LIKELY(argc != 0))
        return used == data.len;
    bool is_command = repl_stream_take_command(parser, &data).len != 0;
    *request_out = (struct conn_request){.argc = parser->argc, .argv = parser->argv};
    if (!is_command)
        resp_parser_deinit(parser);
    return is_command && data.len == 0;
}

void repl_stream_note_routed(struct repl_stream *s, const struct conn_request *request,
                             enum repl_command_kind kind) {
    struct repl_pending_command command = {.bytes = request->end - s->routed, .kind = kind, .db = -1};
    int64_t db;
    if (s->engine != NULL && UNLIKELY(s->engine->names != NULL))
        command.needs_basalt = !repl_names_can_relay(s->engine, request);
    if (request->command != NULL && command_arity_ok(request->command, request->argc)) {
        enum repl_level level =
            s->engine != NULL ? repl_types_level_of_call(s->engine->config, request->command, request->argv)
                              : REPL_LEVEL_REDIS_7;
        command.needs_basalt |= level == REPL_LEVEL_BASALT;
        command.excluded_levels = repl_relay_excluded_levels(request->command, request->argc, request->argv) |
                                  repl_level_excluded_by(level);
        if (request->command->id == COMMAND_SELECT && num_parse_range(request->argv[1], 0, INT32_MAX, &db))
            command.db = (int)db;
    }
    command.is_store = command.excluded_levels != 0 && repl_relay_is_store(request->command);
    DYNARRAY_PUSH(&s->pending, command);
    s->routed = request->end;
}

size_t repl_stream_drop(struct repl_stream *s, const struct conn_request *request) {
    size_t bytes = request->end - s->routed;
    repl_stream_skip(s, bytes);
    return bytes;
}

static struct bytes take_reply(struct bytes *replies) {
    struct bytes reply = bytes_of(replies->ptr, resp_reply_skip(*replies));
    must(reply.len != 0 && reply.len != RESP_REPLY_BROKEN);
    *replies = bytes_of(replies->ptr + reply.len, replies->len - reply.len);
    return reply;
}

/* MISCONF means that the command has run but the AOF lacks it. */
struct bytes repl_stream_take_error(struct bytes *replies, bool is_exec) {
    struct bytes reply = take_reply(replies);
    if (is_exec && reply.ptr[0] == '*') {
        struct bytes elements = reply;
        (void)bytes_take_field(&elements, '\n');
        while (elements.len != 0 && !resp_reply_is_error(reply))
            reply = take_reply(&elements);
    }
    bool has_failed = resp_reply_is_error(reply) && !bytes_starts_with(reply, BYTES_LIT("-MISCONF"));
    return has_failed ? bytes_of(reply.ptr + 1, reply.len - 3) : BYTES_NONE;
}

void repl_stream_describe(char *text_out, struct bytes name, int64_t offset, struct bytes error) {
    bool lacks_db = bytes_equal(error, reply_err_text(REPLY_ERR_DB_INDEX));
    snprintf(text_out, REPL_ERROR_SIZE, "cannot apply '%.*s' after offset %" PRId64 ": %.*s%s",
             (int)MIN_OF(name.len, NAME_BYTES_MAX), name.ptr, offset, (int)MIN_OF(error.len, REPLY_BYTES_MAX),
             error.ptr, lacks_db ? "; restart this server with as many `databases` as the primary has" : "");
    for (char *c = text_out; *c != '\0'; c++)
        *c = isprint((unsigned char)*c) ? *c : '?';
}

static void describe_failure(struct repl_stream *s, struct bytes error, int64_t offset) {
    struct repl_walk w = repl_stream_walk(input_from(s, s->answered), 0);
    must(repl_stream_next(&w));
    repl_stream_describe(s->error, w.parser.argv[0], offset, error);
    resp_parser_deinit(&w.parser);
}

/* Tells the backlog of a command whose transaction has succeeded, and ends at offset `end`. */
static void note_applied(struct repl_backlog *backlog, const struct repl_pending_command *command,
                         int64_t end) {
    if (command->db >= 0)
        backlog->db = command->db;
    if (command->needs_basalt)
        backlog->level_end[REPL_LEVEL_BASALT] = end;
    if (command->is_store)
        backlog->store_end = end;
    for (unsigned level = 0; command->excluded_levels >> level != 0; level++)
        if (command->excluded_levels >> level & 1)
            backlog->excluded_end[level] = end;
}

void repl_stream_confirm(struct repl_stream *s, struct bytes replies, struct repl_backlog *backlog) {
    size_t from = s->applied, taken = 0;
    while (replies.len != 0 && s->error[0] == '\0') {
        must(taken + s->queued_count < s->pending.count);
        struct repl_pending_command command = s->pending.items[taken + s->queued_count];
        struct bytes error = repl_stream_take_error(&replies, command.kind == REPL_COMMAND_EXEC);
        if (error.ptr != NULL) {
            describe_failure(s, error, backlog->end + (int64_t)(s->applied - from));
            if (command.kind == REPL_COMMAND_FATAL || s->may_skip == NULL || !s->may_skip(s->ctx, s->error))
                break;
            s->error[0] = '\0';
        }
        s->answered += command.bytes;
        s->is_ack_due |= command.kind == REPL_COMMAND_GETACK;
        s->queued_count++;
        if (command.kind == REPL_COMMAND_QUEUED)
            continue;
        s->applied = s->answered;
        for (; s->queued_count != 0; s->queued_count--)
            note_applied(backlog, &s->pending.items[taken++], backlog->end + (int64_t)(s->applied - from));
    }
    if (taken == 0)
        return;
    DYNARRAY_DROP_FRONT(&s->pending, taken);
    repl_backlog_append(backlog, bytes_of(s->input.ptr + from, s->applied - from));
    backlog->write_end = backlog->end;
}
