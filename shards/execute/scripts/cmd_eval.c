/* cmd_eval.c: EVAL, EVALSHA, their read-only variants, and SCRIPT. */
#include "core/exec/exec.h"
#include "core/handlers/cmd.h"
#include "shards/execute/scripts/script_busy.h"
#include "shards/execute/scripts/script_cache.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/runtime/server.h"
#include "shards/storage/script_store/script_store.h"

static bool eval_read_keys(struct exec *x, struct scripting_call *call_out) {
    return scripting_read_keys(x, call_out, BYTES_LIT("ERR value is not an integer or out of range"));
}

static void eval_run(struct exec *x, struct script_entry *entry, struct scripting_call *call,
                     bool is_read_only) {
    struct script_run run = {
        .x = x,
        .name = bytes_of(entry->text->sha, SHA1_HEX_BYTES),
        .flags = entry->text->flags,
        .is_read_only = is_read_only,
    };
    struct scripting *scripting = ((struct shard *)x->host)->scripting;
    if (!script_cache_begin_run(&scripting->cache, entry, x->out))
        return;
    call->vm = scripting->vm;
    call->function = entry->function;
    call->text = entry->text;
    scripting_run(x->host, &run, call);
    script_cache_end_run(entry);
}

static void eval_text(struct exec *x, bool is_read_only) {
    struct scripting_call call = {0};
    if (!eval_read_keys(x, &call))
        return;
    struct buf error;
    buf_init(&error);
    struct script_entry *entry =
        script_cache_get(&scripting_of(x->host)->cache, x, x->argv[1], false, &error);
    if (entry)
        eval_run(x, entry, &call, is_read_only);
    else
        resp_error(x->out, buf_bytes(&error));
    buf_deinit(&error);
}

static void eval_sha(struct exec *x, bool is_read_only) {
    struct scripting_call call = {0};
    if (x->argv[1].len != SHA1_HEX_BYTES) {
        resp_err(x->out, REPLY_ERR_NOSCRIPT);
        return;
    }
    if (!eval_read_keys(x, &call))
        return;
    struct script_entry *entry = script_cache_find(&scripting_of(x->host)->cache, x->argv[1]);
    if (entry)
        eval_run(x, entry, &call, is_read_only);
    else
        resp_err(x->out, REPLY_ERR_NOSCRIPT);
}

void cmd_eval(struct exec *x) {
    eval_text(x, false);
}

void cmd_eval_ro(struct exec *x) {
    eval_text(x, true);
}

void cmd_evalsha(struct exec *x) {
    eval_sha(x, false);
}

void cmd_evalsha_ro(struct exec *x) {
    eval_sha(x, true);
}

/* ---- SCRIPT ---- */

void cmd_script_load(struct exec *x) {
    struct buf error;
    buf_init(&error);
    struct script_entry *entry = script_cache_get(&scripting_of(x->host)->cache, x, x->argv[2], true, &error);
    if (entry)
        resp_bulk(x->out, bytes_of(entry->text->sha, SHA1_HEX_BYTES));
    else
        resp_error(x->out, buf_bytes(&error));
    buf_deinit(&error);
}

void cmd_script_exists(struct exec *x) {
    struct script_cache *cache = &scripting_of(x->host)->cache;
    resp_array(x->out, (size_t)x->argc - 2);
    for (int i = 2; i < x->argc; i++)
        resp_int(x->out, script_cache_find(cache, x->argv[i]) != NULL);
}

void cmd_script_flush(struct exec *x) {
    if (x->argc > 3 ||
        (x->argc == 3 && !bytes_is_word(x->argv[2], "sync") && !bytes_is_word(x->argv[2], "async"))) {
        resp_error(x->out, BYTES_LIT("ERR SCRIPT FLUSH only support SYNC|ASYNC option"));
        return;
    }
    struct shard *shard = x->host;
    script_store_flush(shard->server->scripts);
    scripting_tick(shard);
    resp_ok(x->out);
}

void cmd_script_kill(struct exec *x) {
    struct shard *shard = x->host;
    script_busy_kill(shard->server, false, x->out);
}

/* There is no debugger, but SCRIPT DEBUG NO succeeds. */
void cmd_script_debug(struct exec *x) {
    if (bytes_is_word(x->argv[2], "no"))
        resp_ok(x->out);
    else if (bytes_is_word(x->argv[2], "yes") || bytes_is_word(x->argv[2], "sync"))
        resp_error(x->out, BYTES_LIT("ERR The script debugger is not available"));
    else
        resp_error(x->out, BYTES_LIT("ERR Use SCRIPT DEBUG YES/SYNC/NO"));
}

/* SCRIPT SHOW, which Valkey has and Redis lacks. */
void cmd_script_show(struct exec *x) {
    struct script_entry *entry = script_cache_find(&scripting_of(x->host)->cache, x->argv[2]);
    if (entry)
        resp_bulk(x->out, entry->text->text);
    else
        resp_err(x->out, REPLY_ERR_NOSCRIPT);
}

void cmd_script_help(struct exec *x) {
    static const char *const lines[] = {
        "DEBUG NO",
        "    Accepted; there is no debugger to turn on.",
        "EXISTS <sha1> [<sha1> ...]",
        "    Report for each SHA-1 whether the script is cached.",
        "FLUSH [ASYNC|SYNC]",
        "    Remove all cached scripts.",
        "KILL",
        "    Kill the busy script, unless it has written.",
        "LOAD <script>",
        "    Cache a script without running it and return its SHA-1.",
        "SHOW <sha1>",
        "    Return the source of a script.",
    };
    cmd_reply_help(x, "SCRIPT", lines, COUNT_OF(lines));
}
