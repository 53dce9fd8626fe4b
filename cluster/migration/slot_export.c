/* slot_export.c: converts RDB records to commands, and filters commands by slot.
 *
 * A record's type and body are already a DUMP payload, so values are not decoded. */
#include "cluster/migration/slot_export.h"

#include "cluster/migration/slot_task.h"
#include "cluster/replication/repl_names.h"
#include "cluster/replication/repl_relay.h"
#include "cluster/replication/repl_types.h"
#include "core/base/min_max.h"
#include "core/rdb/rdb_dump.h"
#include "core/rdb/rdb_file_reader.h"
#include "core/rdb/rdb_file_writer.h"
#include "core/rdb/rdb_skip.h"

#include <stdio.h>

enum { PAYLOAD_FRAME_BYTES = 11 }; /* type and footer */

void slot_export_put_counts(const size_t *key_counts, struct buf *out) {
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++) {
        if (key_counts[slot] == 0)
            continue;
        char text[2 * NUM_INT_TEXT_MAX];
        snprintf(text, sizeof text, "%u:%zu:0", slot, key_counts[slot]);
        struct resp_out resp = slot_task_put_command(out, "CONF", 2);
        resp_bulk_cstr(&resp, "SLOT-INFO");
        resp_bulk_cstr(&resp, text);
    }
}

/* Each function below reads one item. If the item is incomplete, the reader fails and the caller discards the
 * output. */

static void copy_string(struct rdb_reader *r, struct resp_out *out) {
    struct rdb_string text;
    rdb_reader_string(r, &text);
    resp_bulk(out, text.bytes);
    rdb_string_deinit(&text);
}

static void convert_string(struct rdb_reader *r, int64_t expire_ms, struct resp_out *out) {
    resp_array(out, expire_ms == 0 ? 3 : 5);
    resp_bulk(out, BYTES_LIT("SET"));
    copy_string(r, out);
    copy_string(r, out);
    if (expire_ms != 0) {
        resp_bulk(out, BYTES_LIT("PXAT"));
        resp_bulk_int(out, expire_ms);
    }
}

static void convert_collection(struct rdb_window *w, enum rdb_type type, int64_t expire_ms,
                               struct resp_out *out) {
    resp_array(out, 5);
    resp_bulk(out, BYTES_LIT("RESTORE"));
    copy_string(&w->reader, out);
    resp_bulk_int(out, expire_ms);
    const unsigned char *body = w->reader.at;
    unsigned version = rdb_version_of(type);
    rdb_value_skip(w, type);
    if (rdb_reader_has_failed(&w->reader))
        return;
    size_t body_bytes = (size_t)(w->reader.at - body);
    buf_printf(out->buf, "$%zu\r\n", body_bytes + PAYLOAD_FRAME_BYTES);
    size_t from = out->buf->len;
    buf_put_char(out->buf, (char)type);
    buf_put(out->buf, body, body_bytes);
    rdb_dump_put_footer(out->buf, from, MAX_OF(version, RDB_VERSION_COMMON));
    BUF_PUT_LIT(out->buf, "\r\n$6\r\nABSTTL\r\n");
}

static void convert_key(struct rdb_window *w, enum rdb_type type, int64_t expire_ms, struct rdb_access marks,
                        struct resp_out *out) {
    struct rdb_reader key;
    rdb_reader_init(&key, bytes_of(w->reader.at, rdb_reader_left(&w->reader)));
    if (type == RDB_STRING)
        convert_string(&w->reader, expire_ms, out);
    else
        convert_collection(w, type, expire_ms, out);
    if (marks.is_blessed) {
        struct rdb_reader copy = key;
        BUF_PUT_LIT(out->buf, "*4\r\n$5\r\nBLESS\r\n$3\r\nSET\r\n");
        copy_string(&copy, out);
        resp_bulk(out, BYTES_LIT("NO-EVICT"));
    }
    if (marks.skip_mark != 0) { /* last, because any other write ends the skipping */
        BUF_PUT_LIT(out->buf, "*4\r\n$9\r\nPEXPIREAT\r\n");
        copy_string(&key, out);
        resp_bulk_int(out, marks.skip_mark);
        resp_bulk(out, BYTES_LIT("GT"));
    }
}

static void convert_item(struct rdb_window *w, struct resp_out *out) {
    int64_t expire_ms = 0;
    struct rdb_access marks = {0};
    for (;;) {
        unsigned opcode = rdb_reader_byte(&w->reader); /* RDB_STRING after a failure */
        switch (opcode) {
        case RDB_OP_EXPIRE_MS: expire_ms = rdb_reader_time(&w->reader); break;
        case RDB_OP_IDLE: rdb_skip(w, "l"); break;
        case RDB_OP_FREQ: rdb_skip(w, "1"); break;
        case RDB_OP_NO_EVICT: marks.is_blessed = true; break;
        case RDB_OP_SELECT_DB: rdb_skip(w, "l"); return;
        case RDB_OP_RESIZE_DB: rdb_skip(w, "ll"); return;
        case RDB_OP_AUX:
            if (rdb_file_take_skip_mark(&w->reader, &marks))
                break;
            rdb_skip(w, "ss");
            return;
        case RDB_OP_END: rdb_skip(w, "8"); return;
        case RDB_OP_FUNCTION:
            BUF_PUT_LIT(out->buf, "*4\r\n$8\r\nFUNCTION\r\n$4\r\nLOAD\r\n$7\r\nREPLACE\r\n");
            copy_string(&w->reader, out);
            return;
        default: convert_key(w, (enum rdb_type)opcode, expire_ms, marks, out); return;
        }
    }
}

void slot_export_convert(struct slot_export_snapshot *snapshot, bool is_complete, struct buf *out) {
    struct buf *input = &snapshot->input;
    struct resp_out resp = {.buf = out, .proto = 2};
    struct rdb_window w = {0};
    size_t used = snapshot->has_magic ? 0 : RDB_FILE_MAGIC_BYTES;
    if (!is_complete && input->len <= used + snapshot->wanted_bytes)
        return;
    snapshot->has_magic = true;
    rdb_reader_init(&w.reader, bytes_of(input->ptr + used, input->len - used));
    while (used < input->len) {
        size_t mark = out->len;
        convert_item(&w, &resp);
        if (rdb_reader_has_failed(&w.reader)) {
            out->len = mark;
            break;
        }
        used = input->len - rdb_reader_left(&w.reader);
    }
    buf_consume(input, used);
    snapshot->wanted_bytes = 2 * input->len; /* keeps the total work linear */
    if (is_complete) {
        must(input->len == 0);
        slot_task_put_command(out, "SNAPSHOT-EOF", 0);
    }
}

/* In cluster mode all keys of a command have one slot. An index covers all slots. */
static bool writes_to(const struct engine *engine, const struct slot_set *slots, bool has_indexes,
                      const struct conn_request *request) {
    const struct command *command =
        repl_names_find(engine, REPL_NAMES_PEER_SAME, request->argc, request->argv);
    if (command != NULL && command->group == GROUP_SEARCH)
        return has_indexes;
    struct command_keys keys;
    command_keys_init(&keys);
    bool is_match = command != NULL && command->scope != SCOPE_SUBSCRIBERS &&
                    command_keys_find(command, request->argc, request->argv, &keys) && keys.count != 0 &&
                    slot_set_has(slots, keyhash_slot(request->argv[keys.index[0]]));
    command_keys_deinit(&keys);
    return is_match;
}

void slot_export_filter(const struct engine *engine, struct repl_stream *stream, const struct slot_set *slots,
                        bool has_indexes, struct buf *out) {
    struct conn_window window;
    while (!stream->is_starved) {
        repl_stream_parse(stream, &window);
        must(!stream->is_corrupt);
        for (int i = 0; i < window.count; i++) {
            const char *text = repl_stream_unread(stream).ptr;
            size_t bytes = repl_stream_drop(stream, &window.requests[i]);
            if (writes_to(engine, slots, has_indexes, &window.requests[i]))
                buf_put(out, text, bytes);
        }
    }
}

static const char *why_unknown(const struct engine *engine, enum repl_level level,
                               const struct conn_request *r) {
    bool is_valid = r->command != NULL && command_arity_ok(r->command, r->argc);
    if (is_valid && !repl_level_can_apply(level, REPL_LEVEL_REDIS_8_12) &&
        repl_relay_excluded_levels(r->command, r->argc, r->argv) ==
            repl_level_excluded_by(REPL_LEVEL_REDIS_8_12))
        return "which here needs Basalt, or Redis 8.12 and repl-redis8-version 8.12";
    if (engine->names != NULL && !repl_names_can_relay(engine, r))
        return "which rename-command has changed here; see repl-command-names";
    if (is_valid && repl_types_level_of_call(engine->config, r->command, r->argv) == REPL_LEVEL_BASALT)
        return "with a module type that is not in repl-redis-modules";
    return NULL;
}

const struct command *slot_export_find_unknown(const struct engine *engine, enum repl_level level,
                                               struct bytes commands, const char **why_out) {
    const struct command *unknown = NULL;
    *why_out = NULL;
    struct repl_stream stream;
    struct conn_window window;
    repl_stream_init(&stream);
    repl_stream_feed(&stream, commands);
    while (unknown == NULL && !stream.is_starved) {
        repl_stream_parse(&stream, &window);
        must(!stream.is_corrupt);
        for (struct conn_request *r = window.requests; r < window.requests + window.count; r++) {
            r->command = repl_names_find(engine, REPL_NAMES_PEER_SAME, r->argc, r->argv);
            if (unknown == NULL && (*why_out = why_unknown(engine, level, r)) != NULL)
                unknown = r->command;
            (void)repl_stream_drop(&stream, r);
        }
    }
    repl_stream_deinit(&stream);
    return unknown;
}
