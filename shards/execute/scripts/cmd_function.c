/* cmd_function.c: FUNCTION and its subcommands.
 *
 * The subcommands that change or list libraries run on shard 0. A change is written to the AOF in an idempotent form,
 * such as LOAD with REPLACE, because the snapshot before it may already contain the library. */
#include "core/config/sections/memory.h"
#include "core/config/sections/snapshots.h"
#include "core/ds/glob.h"
#include "core/handlers/cmd.h"
#include "core/handlers/scan_args.h"
#include "core/rdb/rdb_dump.h"
#include "core/script/script_flags.h"
#include "shards/execute/scripts/script_busy.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/request/inflight/port_request.h"
#include "shards/runtime/shard.h"
#include "shards/storage/script_store/function_store.h"
#include "shards/storage/script_store/script_store.h"

static struct function_store *function_store_of(struct exec *x) {
    return x->engine->functions;
}

static struct function_limits function_limits_of(struct exec *x) {
    const struct config *config = x->engine->config;
    return (struct function_limits){exec_is_replay(x), scripting_memory_limit(config),
                                    script_store_bytes_max(config_memory(config)->maxmemory), exec_budget(x)};
}

/* Replies with an error from the store. */
static void function_refuse(struct exec *x, const struct buf *error) {
    resp_errorf(x->out, "ERR %.*s", (int)error->len, error->ptr);
}

/* ---- changes ---- */

/* Call after trying a change. A cluster client sends such a command to every shard port, so all copies but the first
 * would fail. Returns true, and clears `error`, if the change has failed and the same command has succeeded on another
 * shard port (port_request.h). */
static bool function_is_repeat(const struct exec *x, bool is_done, struct buf *error) {
    if (is_done)
        port_request_note_done(x);
    bool is_repeat = !is_done && port_request_take_repeat(x);
    if (is_repeat && error)
        error->len = 0;
    return is_repeat;
}

void cmd_function_load(struct exec *x) {
    struct function_load how = {.limits = function_limits_of(x)};
    struct bytes text = x->argv[x->argc - 1];
    for (int i = 2; i < x->argc - 1; i++) {
        if (!bytes_is_word(x->argv[i], "replace")) {
            resp_errorf(x->out, "ERR Unknown option given: %.*s", (int)x->argv[i].len, x->argv[i].ptr);
            return;
        }
        how.is_replacing = true;
    }
    struct buf name, error;
    buf_init(&name);
    buf_init(&error);
    bool is_done = function_store_load(function_store_of(x), text, how, &name, &error);
    if (function_is_repeat(x, is_done, &error)) {
        how.is_repeat = true;
        name.len = 0;
        is_done = function_store_load(function_store_of(x), text, how, &name, &error);
    }
    if (is_done) {
        effect_put_global(x, 4, (struct bytes[]){x->argv[0], x->argv[1], BYTES_LIT("REPLACE"), text});
        resp_bulk(x->out, buf_bytes(&name));
    } else {
        function_refuse(x, &error);
    }
    buf_deinit(&name);
    buf_deinit(&error);
}

void cmd_function_delete(struct exec *x) {
    bool is_done = function_store_delete(function_store_of(x), x->argv[2]);
    if (is_done)
        effect_put_global(x, x->argc, x->argv);
    if (function_is_repeat(x, is_done, NULL) || is_done)
        resp_ok(x->out);
    else
        resp_error(x->out, BYTES_LIT("ERR Library not found"));
}

static void function_reply_arity(struct exec *x) {
    resp_errorf(x->out, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try FUNCTION HELP.",
                (int)x->argv[1].len, x->argv[1].ptr);
}

void cmd_function_flush(struct exec *x) {
    if (x->argc > 3) {
        function_reply_arity(x);
        return;
    }
    if (x->argc == 3 && !bytes_is_word(x->argv[2], "sync") && !bytes_is_word(x->argv[2], "async")) {
        resp_error(x->out, BYTES_LIT("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"));
        return;
    }
    function_store_flush(function_store_of(x));
    effect_put_global(x, 2, x->argv);
    resp_ok(x->out);
}

static const struct {
    const char *word;
    enum function_restore how;
} function_policies[] = {
    {"append", FUNCTION_RESTORE_APPEND},
    {"replace", FUNCTION_RESTORE_REPLACE},
    {"flush", FUNCTION_RESTORE_FLUSH},
};

void cmd_function_restore(struct exec *x) {
    if (x->argc > 4) {
        function_reply_arity(x);
        return;
    }
    size_t policy = 0;
    while (x->argc == 4 && policy < COUNT_OF(function_policies) &&
           !bytes_is_word(x->argv[3], function_policies[policy].word))
        policy++;
    if (policy == COUNT_OF(function_policies)) {
        resp_error(
            x->out,
            BYTES_LIT("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."));
        return;
    }
    enum function_restore how = function_policies[policy].how;
    struct buf error;
    buf_init(&error);
    bool is_done =
        function_store_restore(function_store_of(x), x->argv[2], how, function_limits_of(x), &error);
    if (how == FUNCTION_RESTORE_APPEND && function_is_repeat(x, is_done, &error))
        is_done = function_store_restore(function_store_of(x), x->argv[2], FUNCTION_RESTORE_REPEAT,
                                         function_limits_of(x), &error);
    if (is_done) {
        struct bytes again = how == FUNCTION_RESTORE_FLUSH ? BYTES_LIT("FLUSH") : BYTES_LIT("REPLACE");
        effect_put_global(x, 4, (struct bytes[]){x->argv[0], x->argv[1], x->argv[2], again});
        resp_ok(x->out);
    } else {
        function_refuse(x, &error);
    }
    buf_deinit(&error);
}

/* ---- queries ---- */

void cmd_function_dump(struct exec *x) {
    struct buf dump;
    struct rdb_writer w;
    buf_init(&dump);
    rdb_writer_init(&w, &dump, config_snapshots(x->engine->config)->rdbcompression);
    w.is_for_reply = true;
    function_store_save(function_store_of(x), &w);
    rdb_dump_put_footer(&dump, 0, RDB_VERSION_COMMON);
    resp_bulk(x->out, buf_bytes(&dump));
    buf_deinit(&dump);
}

static void function_reply_flags(struct resp_out *out, uint32_t flags) {
    uint32_t flag;
    size_t count = 0;
    for (unsigned i = 0; script_flags_name(i, &flag); i++)
        count += (flags & flag) != 0;
    resp_set(out, count);
    const char *word;
    for (unsigned i = 0; (word = script_flags_name(i, &flag)) != NULL; i++)
        if (flags & flag)
            resp_simple(out, bytes_cstr(word));
}

static void function_reply_library(struct resp_out *out, const struct function_library *library,
                                   bool has_code) {
    resp_map(out, has_code ? 4 : 3);
    resp_bulk_cstr(out, "library_name");
    resp_bulk(out, library->name);
    resp_bulk_cstr(out, "engine");
    resp_bulk_cstr(out, "LUA");
    resp_bulk_cstr(out, "functions");
    resp_array(out, (size_t)library->compiled.count);
    for (int i = 0; i < library->compiled.count; i++) {
        const struct script_function *f = &library->compiled.functions[i];
        resp_map(out, 3);
        resp_bulk_cstr(out, "name");
        resp_bulk(out, f->name);
        resp_bulk_cstr(out, "description");
        if (f->description.ptr)
            resp_bulk(out, f->description);
        else
            resp_null(out);
        resp_bulk_cstr(out, "flags");
        function_reply_flags(out, f->flags);
    }
    if (has_code) {
        resp_bulk_cstr(out, "library_code");
        resp_bulk(out, library->text);
    }
}

void cmd_function_list(struct exec *x) {
    bool has_code = false;
    const struct bytes *pattern = NULL;
    for (int i = 2; i < x->argc; i++) {
        if (!has_code && bytes_is_word(x->argv[i], "withcode")) {
            has_code = true;
        } else if (!pattern && bytes_is_word(x->argv[i], "libraryname")) {
            if (i == x->argc - 1) {
                resp_error(x->out, BYTES_LIT("ERR library name argument was not given"));
                return;
            }
            pattern = &x->argv[++i];
        } else {
            resp_errorf(x->out, "ERR Unknown argument %.*s", (int)x->argv[i].len, x->argv[i].ptr);
            return;
        }
    }
    if (pattern && !scan_args_check_pattern(x, *pattern))
        return;
    struct function_list list = function_store_list(function_store_of(x));
    size_t mark = resp_defer(x->out);
    size_t count = 0;
    for (size_t i = 0; i < list.count && !exec_is_stopped(x); i++) {
        if (pattern && !glob_match_spending(*pattern, list.items[i]->name, GLOB_NOCASE, exec_budget(x)))
            continue;
        function_reply_library(x->out, list.items[i], has_code);
        count++;
    }
    resp_defer_array(x->out, mark, count);
    function_list_deinit(&list);
}

void cmd_function_stats(struct exec *x) {
    const struct function_store *store = function_store_of(x);
    if (!script_busy_show(((struct shard *)x->host)->server, x->out))
        return;
    resp_bulk_cstr(x->out, "engines");
    resp_map(x->out, 1);
    resp_bulk_cstr(x->out, "LUA");
    resp_map(x->out, 2);
    resp_bulk_cstr(x->out, "libraries_count");
    resp_int(x->out, atomic_load_explicit(&store->library_count, memory_order_relaxed));
    resp_bulk_cstr(x->out, "functions_count");
    resp_int(x->out, atomic_load_explicit(&store->function_count, memory_order_relaxed));
}

void cmd_function_kill(struct exec *x) {
    struct shard *shard = x->host;
    script_busy_kill(shard->server, true, x->out);
}

void cmd_function_help(struct exec *x) {
    static const char *const lines[] = {
        "DELETE <library-name>",
        "    Delete a library and its functions.",
        "DUMP",
        "    Return all libraries as a payload for RESTORE.",
        "FLUSH [ASYNC|SYNC]",
        "    Delete all libraries.",
        "KILL",
        "    Kill the busy function, unless it has written.",
        "LIST [LIBRARYNAME <pattern>] [WITHCODE]",
        "    Show libraries and their functions.",
        "LOAD [REPLACE] <text>",
        "    Load a library and return its name.",
        "RESTORE <payload> [APPEND|REPLACE|FLUSH]",
        "    Add the libraries of a payload; the policy applies to existing libraries.",
        "STATS",
        "    Show the running function and the library and function counts.",
    };
    cmd_reply_help(x, "FUNCTION", lines, COUNT_OF(lines));
}
