/* aof_load.c: parses and executes effects.
 *
 * Payloads are parsed in the reader's buffer and handlers copy what they keep, so only entries are allocated.
 * Effects run in small windows: parse, look up the commands, prefetch the keys, execute. This overlaps the cache
 * misses.
 *
 * An effect that fails was invalid when written or has met different data. Continuing would silently change the data
 * set, so the load stops unless the caller's aof_skipper decides otherwise. */
#include "persist/aof/aof_load.h"

#include "core/base/keyhash.h"
#include "core/command/command_id.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    AOF_REPLY_KEEP_BYTES = 64 * 1024,
    AOF_WINDOW = 16,
    AOF_WINDOW_ARGC_MAX = 8, /* effects with more arguments run alone */
};

/* An effect that is ready to run. */
struct aof_effect {
    const struct command *command;
    struct aof_command source;
    uint64_t hash; /* of the effect's first key; 0: unknown */
};

struct aof_loader {
    struct engine *engine;
    struct resp_parser parser;
    struct buf reply;
    int db;
    unsigned count; /* effects in the window */
    struct aof_effect window[AOF_WINDOW];
    struct bytes args[AOF_WINDOW][AOF_WINDOW_ARGC_MAX];
    struct engine_saved_stats stats; /* without the replayed commands */
    struct aof_load_host host;
    char *why;
    size_t why_size;
};

static enum err aof_refuse(struct aof_loader *l, const char *what, uint64_t offset) {
    snprintf(l->why, l->why_size, "%s at offset %" PRIu64 ". Restore the AOF directory from a backup", what,
             offset);
    return ERR_CORRUPT;
}

/* Calls on_progress. Replayed commands must not count in the statistics, but the clients' commands that the callback
 * serves must, so the counters are restored before the call and saved after it. */
static void aof_report(struct aof_loader *l, const struct aof_effect *effect) {
    engine_restore_stats(l->engine, &l->stats);
    if (l->host.on_progress)
        l->host.on_progress(l->host.ctx, effect->source.offset);
    engine_save_stats(l->engine, &l->stats);
}

static enum err aof_run(struct aof_loader *l, const struct aof_effect *effect) {
    struct resp_out out;
    buf_clear(&l->reply, AOF_REPLY_KEEP_BYTES);
    resp_out_init(&out, &l->reply, 2);
    struct exec x = {
        .engine = l->engine,
        .command = effect->command,
        .argc = effect->source.argc,
        .argv = effect->source.argv,
        .out = &out,
        .db = effect->source.db,
        .first_key_hash = effect->hash,
        .is_own_effect = true,
    };
    exec_run(&x);
    while (UNLIKELY(engine_has_garbage(l->engine)) &&
           !engine_free_step(l->engine, BUDGET_FIXED(BUDGET_ALLOWANCE)))
        aof_report(l, effect);
    if (out.errors == 0)
        return ERR_OK;
    aof_command_report_error(&effect->source, effect->command, buf_bytes(&l->reply), l->why, l->why_size);
    return aof_command_may_skip(buf_bytes(&l->reply)) && aof_command_is_skipped(l->host.skipper, l->why)
               ? ERR_OK
               : ERR_CORRUPT;
}

/* Prefetches the window's keys. They are nearly always in one database. */
static void aof_prefetch(const struct aof_loader *l) {
    struct keyspace *ks = l->count ? engine_find_db(l->engine, l->window[0].source.db) : NULL;
    if (ks == NULL)
        return;
    struct keyspace_plan plan;
    keyspace_plan_init(&plan);
    for (unsigned i = 0; i < l->count; i++)
        if (l->window[i].hash != 0 && l->window[i].source.db == l->window[0].source.db)
            keyspace_plan_add(&plan, l->window[i].hash, false);
    keyspace_prefetch_batch(ks, &plan);
}

/* True if the command takes time in proportion to its length, so that on_progress need not check the clock after it. */
static bool aof_is_quick(const struct command *command) {
    return (command->flags & CMD_FAST) || command->id == COMMAND_SET;
}

static enum err aof_run_window(struct aof_loader *l) {
    enum err e = ERR_OK;
    engine_save_stats(l->engine, &l->stats);
    aof_prefetch(l);
    for (unsigned i = 0; i < l->count && e == ERR_OK; i++) {
        e = aof_run(l, &l->window[i]);
        if (e != ERR_OK || i + 1 == l->count || !aof_is_quick(l->window[i].command))
            aof_report(l, &l->window[i]);
    }
    l->count = 0;
    return e;
}

/* Adds the parsed effect to the window. Runs the window if it is full or the effect has too many arguments. */
static enum err aof_enqueue(struct aof_loader *l, uint64_t offset) {
    const struct bytes *argv = l->parser.argv;
    int argc = l->parser.argc;
    struct aof_effect effect = {.source = {argv, argc, offset, l->db}};
    switch (aof_command_classify(&effect.source, NULL, &effect.command, l->why, l->why_size)) {
    case AOF_ACTION_RUN: break;
    case AOF_ACTION_SELECT:
        return aof_command_select(&effect.source, l->engine->db_count, &l->db, l->why, l->why_size)
                   ? ERR_OK
                   : ERR_CORRUPT;
    case AOF_ACTION_IGNORE: return aof_refuse(l, "a command that is not a write", offset);
    case AOF_ACTION_REFUSE: return aof_command_is_skipped(l->host.skipper, l->why) ? ERR_OK : ERR_CORRUPT;
    }
    const struct command *command = effect.command;
    dcheck(command != NULL);
    if (l->db < 0)
        return aof_refuse(l, "missing SELECT before the command", offset);
    if (argc > AOF_WINDOW_ARGC_MAX) {
        enum err e = aof_run_window(l);
        l->window[l->count++] = effect;
        return e == ERR_OK ? aof_run_window(l) : e;
    }
    struct bytes *args = l->args[l->count];
    memcpy(args, argv, (size_t)argc * sizeof *args);
    effect.source.argv = args;
    if (argc > 1 && command->keyspec_count && command->keys[0].first == 1)
        effect.hash = keyhash_hash(args[1], l->engine->hash_seed);
    l->window[l->count++] = effect;
    return l->count == AOF_WINDOW ? aof_run_window(l) : ERR_OK;
}

/* Each payload selects its database itself. `end` is the file offset after the payload. */
static enum err aof_load_payload(struct aof_loader *l, struct bytes payload, uint64_t end,
                                 uint64_t *effects) {
    l->db = -1;
    while (payload.len > 0) {
        size_t used;
        if (aof_command_parse(&l->parser, payload, &used) != RESP_COMMAND)
            return aof_refuse(l, "no RESP command", end - payload.len);
        enum err e = aof_enqueue(l, end - payload.len);
        if (e != ERR_OK)
            return e;
        payload = bytes_of(payload.ptr + used, payload.len - used);
        ++*effects;
    }
    return aof_run_window(l);
}

static enum err aof_load_frames(struct aof_loader *l, struct segment_reader *r, uint64_t end,
                                struct aof_load_stats *stats) {
    while (r->next < end) {
        enum err fault;
        enum segment_read found = segment_reader_next(r, false, &fault);
        if (found == SEGMENT_READ_FAULT)
            return fault;
        if (found != SEGMENT_READ_FRAME)
            return aof_refuse(l, "the file has changed while it was being loaded", r->next);
        bool is_input_frame = r->frame.kind == SEGMENT_RECEIVED;
        if ((is_input_frame || r->frame.applied != 0) && l->host.on_replica_frame)
            l->host.on_replica_frame(l->host.ctx);
        fault = aof_load_payload(l, is_input_frame ? BYTES_NONE : r->payload, r->next, &stats->effects);
        if (fault != ERR_OK)
            return fault;
        stats->frames++;
    }
    return ERR_OK;
}

enum err aof_load(struct segment_reader *r, uint64_t end, struct engine *engine, struct aof_load_host host,
                  struct aof_load_stats *stats_out, char *why, size_t why_size) {
    struct aof_loader l = {.engine = engine, .host = host, .why = why, .why_size = why_size};
    bool effects_on = engine->effects_on;
    bool is_replaying = engine->is_replaying;
    *stats_out = (struct aof_load_stats){0};
    resp_parser_init(&l.parser);
    buf_init(&l.reply);
    engine->effects_on = false;
    engine->is_replaying = true;
    segment_reader_seek(r, r->first);
    enum err e = aof_load_frames(&l, r, end, stats_out);
    stats_out->bytes = r->next - r->first;
    engine->effects_on = effects_on;
    engine->is_replaying = is_replaying;
    resp_parser_deinit(&l.parser);
    buf_deinit(&l.reply);
    if (e != ERR_OK && e != ERR_CORRUPT)
        snprintf(why, why_size, "cannot be read: %s", err_explain(e));
    return e;
}
