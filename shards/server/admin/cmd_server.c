/* cmd_server.c: TIME, LASTSAVE, LOLWUT, MODULE, SHUTDOWN. */
#include "core/base/time_units.h"
#include "core/config/version.h"
#include "core/exec/modules.h"
#include "core/handlers/cmd.h"
#include "shards/replication/primary/repl_primary.h"
#include "shards/request/inflight/deferred.h"
#include "shards/runtime/server.h"
#include "shards/server/process/shutdown.h"
#include "shards/storage/persistence/rdb_save.h"

/* TIME returns the clock by which keys expire, so no later command runs at an earlier time. That clock stands still
 * during a script or EXEC, as in Redis 8.8. */
void cmd_time(struct exec *x) {
    if (!x->is_nested)
        shard_update_clock(x->host);
    int64_t now_us = x->engine->now_us;
    resp_array(x->out, 2);
    resp_bulk_int(x->out, now_us / US_PER_S);
    resp_bulk_int(x->out, now_us % US_PER_S);
}

/* Before the first save, LASTSAVE returns the time of start-up. */
void cmd_lastsave(struct exec *x) {
    const struct shard *shard = x->host;
    resp_int(x->out, atomic_load(&shard->server->save->last_save_s));
}

/* ---- LOLWUT ---- */

enum { LOLWUT_WIDTH = 60, LOLWUT_HEIGHT = 9, LOLWUT_COLUMN = 5 };

/* Basalt columns seen from the side: each breaks off at its own height, and its top shows as a hexagon's edge. */
static void lolwut_draw(struct rng *rng, struct buf *text) {
    unsigned tops[LOLWUT_WIDTH / LOLWUT_COLUMN];
    for (size_t i = 0; i < COUNT_OF(tops); i++) {
        unsigned rise = (unsigned)(i < COUNT_OF(tops) / 2 ? i : COUNT_OF(tops) - 1 - i);
        tops[i] = 1 + rise + (unsigned)rng_below(rng, 3);
    }
    for (unsigned row = LOLWUT_HEIGHT; row-- > 0;) {
        for (size_t i = 0; i < COUNT_OF(tops); i++) {
            if (row > tops[i])
                BUF_PUT_LIT(text, "     ");
            else if (row == tops[i])
                BUF_PUT_LIT(text, " ___ ");
            else if (row + 1 == tops[i])
                BUF_PUT_LIT(text, "/   \\");
            else
                BUF_PUT_LIT(text, "|   |");
        }
        buf_put_char(text, '\n');
    }
}

void cmd_lolwut(struct exec *x) {
    int64_t version = 1;
    if (x->argc >= 3 && bytes_is_word(x->argv[1], "VERSION") && !cmd_arg_int(x, 2, &version))
        return;
    struct buf text;
    buf_init(&text);
    lolwut_draw(&x->engine->rng, &text);
    buf_printf(&text, "Basalt ver. %s, compatible with Redis ver. %s\n", BASALT_VERSION,
               COMPATIBLE_REDIS_VERSION);
    resp_verbatim(x->out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

/* ---- MODULE: Basalt has no module API ---- */

void cmd_module_list(struct exec *x) {
    modules_reply_list(x);
}

/* MODULE LOAD and MODULE LOADEX */
void cmd_module_load(struct exec *x) {
    const struct shard *shard = x->host;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "MODULE LOAD failed: Basalt does not support modules. Keep the data that needs this module on "
               "Redis.");
    resp_errorf(x->out, "ERR Error loading the extension. Please check the server logs.");
}

void cmd_module_unload(struct exec *x) {
    const struct data_type_module *module = modules_of(x->engine->config);
    while (module->name != NULL && !bytes_equal_nocase(x->argv[2], bytes_cstr(module->name)))
        module++;
    resp_errorf(x->out, "ERR Error unloading module: %s",
                module->name != NULL ? "the module can't be unloaded" : "no such module with that name");
}

void cmd_module_help(struct exec *x) {
    static const char *const lines[] = {
        "LIST",
        "    The Redis modules whose types are built in.",
        "LOAD <path> [<arg> ...]",
        "    Fails: Basalt does not support modules.",
        "LOADEX <path> [CONFIG <name> <value> ...] [ARGS <arg> ...]",
        "    Fails likewise.",
        "UNLOAD <name>",
        "    Fails: what is built in cannot be unloaded.",
    };
    cmd_reply_help(x, "MODULE", lines, COUNT_OF(lines));
}

/* ---- SHUTDOWN ---- */

static void shutdown_abort(struct exec *x) {
    const char *error = shutdown_cancel(x->host);
    if (error == NULL)
        resp_ok(x->out);
    else
        resp_errorf(x->out, "%s", error);
}

void cmd_shutdown(struct exec *x) {
    struct shard *shard = x->host;
    unsigned options;
    if (!shutdown_parse_options(x->argc, x->argv, &options)) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if (options & SHUTDOWN_ABORT) {
        shutdown_abort(x);
        return;
    }
    if ((options & CONFIG_SHUTDOWN_FAILOVER) && !shard->server->gossip &&
        !repl_primary_has_online_replica(shard->server)) {
        resp_errorf(x->out,
                    "ERR SHUTDOWN FAILOVER is only supported in cluster mode, or with a connected replica.");
        return;
    }
    logger_log(&shard->server->logger, LOGLEVEL_WARNING, "User requested shutdown...");
    shutdown_by_command(shard, options, deferred_begin(x));
}
