/* aof_verify.c: runs each command against an empty engine.
 *
 * Only handlers know the option grammars, so the handler runs and its result is discarded. A valid command may fail
 * because its key is missing; therefore only errors about the form of the command count. */
#include "persist/aof/aof_verify.h"

#include "core/resp/resp_parse.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>

enum { VERIFY_REPLY_KEEP_BYTES = 4096, VERIFY_STRING_BYTES_MAX = 1024 };

void aof_verify_init(struct aof_verifier *v, exec_handler *const *handlers) {
    config_init_defaults(&v->config);
    v->config.proto_max_bulk_len =
        VERIFY_STRING_BYTES_MAX; /* SETBIT and SETRANGE allocate up to their offset */
    engine_init(&v->engine, &v->config, 1, 0, 1, handlers);
    engine_set_clock(&v->engine, 1000000);
    v->engine.effects_on = false;
    v->engine.is_replaying = true;
    v->engine.replay_string_bytes_max = VERIFY_STRING_BYTES_MAX;
    buf_init(&v->reply);
}

void aof_verify_deinit(struct aof_verifier *v) {
    buf_deinit(&v->reply);
    engine_deinit(&v->engine);
    config_deinit(&v->config);
}

static bool is_syntax_error(struct bytes reply) {
    static const char *const prefixes[] = {
        "-ERR syntax error",
        "-ERR wrong number of arguments",
        "-ERR unknown ",
        "-ERR Unsupported option",
        "-ERR Invalid stream ID",
        "-ERR DUMP payload",
        "-ERR Bad data format",
        "-ERR value is not",
        "-ERR missing ranges",
        "-ERR invalid number of ranges",
        "-ERR Invalid or out of range slot",
        "-ERR start slot number",
    };
    for (size_t i = 0; i < COUNT_OF(prefixes); i++)
        if (reply.len >= strlen(prefixes[i]) && memcmp(reply.ptr, prefixes[i], strlen(prefixes[i])) == 0)
            return true;
    return false;
}

static bool dry_run(struct aof_verifier *v, const struct aof_command *c, const struct command *command) {
    struct resp_out out;
    buf_clear(&v->reply, VERIFY_REPLY_KEEP_BYTES);
    resp_out_init(&out, &v->reply, 2);
    struct exec x = {.engine = &v->engine, .command = command, .argc = c->argc, .argv = c->argv, .out = &out};
    exec_run(&x);
    engine_drop_db(&v->engine, 0);
    while (!engine_free_step(&v->engine, BUDGET_FIXED(1024 * BUDGET_BLOCK_WORK))) {
    }
    if (out.errors == 0 || !is_syntax_error(buf_bytes(&v->reply)))
        return true;
    aof_command_report_error(c, buf_bytes(&v->reply), v->why, sizeof v->why);
    return false;
}

bool aof_verify_command(struct aof_verifier *v, const struct aof_command *c) {
    const struct command *command;
    int db;
    switch (aof_command_classify(c, NULL, &command, v->why, sizeof v->why)) {
    case AOF_ACTION_RUN: /* the engine has no function store */
        return command->parent == COMMAND_FUNCTION || dry_run(v, c, command);
    case AOF_ACTION_SELECT: return aof_command_select(c, INT_MAX, &db, v->why, sizeof v->why);
    case AOF_ACTION_IGNORE: return true;
    case AOF_ACTION_REFUSE: break;
    }
    return false;
}

static bool verify_next_frame(struct aof_verifier *v, struct segment_reader *r, struct resp_parser *parser) {
    enum err fault;
    size_t used;
    if (segment_reader_next(r, false, &fault) != SEGMENT_READ_FRAME) {
        snprintf(v->why, sizeof v->why, "cannot read the frame at offset %" PRIu64, r->next);
        return false;
    }
    for (struct bytes rest = r->payload; rest.len > 0; rest = bytes_of(rest.ptr + used, rest.len - used)) {
        uint64_t offset = r->next - rest.len;
        if (aof_command_parse(parser, rest, &used) != RESP_COMMAND) {
            snprintf(v->why, sizeof v->why, "no RESP command at offset %" PRIu64, offset);
            return false;
        }
        if (!aof_verify_command(v, &(struct aof_command){parser->argv, parser->argc, offset}))
            return false;
    }
    return true;
}

bool aof_verify_segment(struct aof_verifier *v, struct segment_reader *r, uint64_t end) {
    struct resp_parser parser;
    bool ok = true;
    resp_parser_init(&parser);
    segment_reader_seek(r, r->first);
    while (ok && r->next < end)
        ok = verify_next_frame(v, r, &parser);
    resp_parser_deinit(&parser);
    return ok;
}
