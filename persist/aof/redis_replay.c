/* redis_replay.c: runs the commands of a Redis or Valkey AOF in order.
 *
 * The engine acts as the only shard, so multi-key commands find all their keys. An AOF holds only commands that
 * succeeded; an error reply therefore means that a write would be lost, and stops the load unless the
 * caller's aof_skipper decides otherwise. */
#include "persist/aof/redis_replay.h"

#include <inttypes.h>
#include <stdio.h>

enum { REPLY_KEEP_BYTES = 64 * 1024 };

struct replay {
    struct engine *engine;
    const struct command_names *names;
    struct buf reply;
    int db;
    struct aof_skipper skipper;
    char *why;
    size_t why_size;
    /* The engine's state before the replay. */
    struct engine_saved_stats stats;
    bool effects_on, is_replaying;
};

static void replay_begin(struct replay *r) {
    engine_save_stats(r->engine, &r->stats);
    r->effects_on = r->engine->effects_on;
    r->is_replaying = r->engine->is_replaying;
    r->engine->effects_on = false;
    r->engine->is_replaying = true;
    r->why[0] = '\0';
}

static void replay_end(struct replay *r) {
    r->engine->effects_on = r->effects_on;
    r->engine->is_replaying = r->is_replaying;
    engine_restore_stats(r->engine, &r->stats);
    buf_deinit(&r->reply);
}

static bool is_skipped(struct replay *r) {
    if (!aof_command_is_skipped(r->skipper, r->why))
        return false;
    r->why[0] = '\0';
    return true;
}

static bool replay_command(struct replay *r, struct aof_command *c) {
    const struct command *command;
    c->db = r->db;
    switch (aof_command_classify(c, r->names, &command, r->why, r->why_size)) {
    case AOF_ACTION_RUN: break;
    case AOF_ACTION_SELECT: return aof_command_select(c, r->engine->db_count, &r->db, r->why, r->why_size);
    case AOF_ACTION_IGNORE: return true;
    case AOF_ACTION_REFUSE: return is_skipped(r);
    }
    struct resp_out out;
    buf_clear(&r->reply, REPLY_KEEP_BYTES);
    resp_out_init(&out, &r->reply, 2);
    struct exec x = {
        .engine = r->engine, .command = command, .argc = c->argc, .argv = c->argv, .out = &out, .db = r->db};
    exec_run(&x);
    if (out.errors != 0)
        aof_command_report_error(c, command, buf_bytes(&r->reply), r->why, r->why_size);
    return out.errors == 0 || (aof_command_may_skip(buf_bytes(&r->reply)) && is_skipped(r));
}

/* Calls on_chunk, so that the caller can serve clients, and frees in steps what the last command has deleted. Returns
 * false after setting aof->fault. */
static bool replay_pause(struct redis_aof *aof, struct engine *engine) {
    do
        aof->fault = aof->on_chunk ? aof->on_chunk(aof->ctx, aof->valid) : ERR_OK;
    while (aof->fault == ERR_OK && engine_has_garbage(engine) &&
           !engine_free_step(engine, BUDGET_FIXED(BUDGET_ALLOWANCE)));
    return aof->fault == ERR_OK;
}

enum redis_aof_result redis_replay(struct redis_aof *aof, struct engine *engine, struct aof_skipper skipper,
                                   uint64_t *commands_out, char *why, size_t why_size) {
    struct replay r = {.engine = engine, .skipper = skipper, .why = why, .why_size = why_size};
    enum redis_aof_result found;
    r.names = aof->has_original_names ? NULL : engine->names;
    *commands_out = 0;
    replay_begin(&r);
    while ((found = redis_aof_next(aof)) == REDIS_AOF_COMMAND) {
        if (!replay_command(&r, &aof->command)) {
            found = REDIS_AOF_BAD;
            break;
        }
        ++*commands_out;
        if (!replay_pause(aof, engine)) {
            found = REDIS_AOF_FAULT;
            break;
        }
    }
    replay_end(&r);
    return found;
}

bool redis_replay_item(struct rdb_file_reader *f, struct engine *engine, struct aof_skipper skipper) {
    struct replay r = {
        .engine = engine, .db = (int)f->db, .skipper = skipper, .why = f->why, .why_size = sizeof f->why};
    uint64_t offset = rdb_window_tell(&f->window) - f->value.bytes.len;
    struct resp_parser parser;
    size_t used;
    bool ok = false;
    resp_parser_init(&parser);
    replay_begin(&r);
    if (f->db >= (uint64_t)engine->db_count)
        snprintf(r.why, r.why_size,
                 "it has more databases than are configured. Raise the 'databases' directive");
    else if (aof_command_parse(&parser, f->value.bytes, &used) != RESP_COMMAND)
        snprintf(r.why, r.why_size, "a command is corrupt (at offset %" PRIu64 ")", offset);
    else
        ok = bytes_is_word(parser.argv[0], "multi") || /* a file is loaded completely or not at all */
             replay_command(
                 &r, &(struct aof_command){.argv = parser.argv, .argc = parser.argc, .offset = offset});
    if (ok && r.db != (int)f->db) { /* the file's own opcode selects the database of the next command */
        snprintf(r.why, r.why_size, "a command selects another database (at offset %" PRIu64 ")", offset);
        ok = false;
    }
    replay_end(&r);
    resp_parser_deinit(&parser);
    return ok;
}
