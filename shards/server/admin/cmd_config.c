/* cmd_config.c: CONFIG GET, SET, RESETSTAT and REWRITE, on shard 0.
 *
 * CONFIG SET changes the master copy of the configuration, and sends every shard a new immutable copy of it
 * (server->snapshot; see live_config.h). Once all shards have installed the new copy, the old one is freed and the
 * reply is sent. Concurrent CONFIG SETs reach every shard in the same order, because shard 0 sends each copy in the
 * step that makes it (scatter_gather.h).
 *
 * A failover by Basalt's sentinels saves no directive that has been edited, in the file or in an included one
 * (config_digest_index). If a changed user or role is declared in an included file or on the command line, it saves no
 * users or roles at all, and logs that.
 *
 * A change of min-replicas-to-write or requirepass replies only when the writes in flight have ended. */
#include "shards/server/admin/cmd_config.h"

#include "core/base/mem.h"
#include "core/base/text/text_lines.h"
#include "core/ds/glob.h"
#include "core/handlers/cmd.h"
#include "core/os/whole_file.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/acl/acl_update.h"
#include "shards/replication/role/repl_sentinels.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/hooks.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/cmd_debug_state.h"
#include "shards/server/admin/config_warnings.h"
#include "shards/server/admin/live_config.h"
#include "shards/server/process/shutdown.h"

#include <errno.h>
#include <limits.h>
#include <unistd.h>

/* ---- GET ---- */

struct config_reply {
    struct resp_out *out;
    size_t count;
};

static void config_reply_row(void *context, struct bytes name, struct bytes value) {
    struct config_reply *reply = context;
    resp_bulk(reply->out, name);
    resp_bulk(reply->out, value);
    reply->count++;
}

void cmd_config_get(struct exec *x) {
    const struct shard *shard = x->host;
    struct config_reply reply = {x->out, 0};
    size_t mark = resp_defer(x->out);
    config_get(shard->server->config, x->argv + 2, (size_t)x->argc - 2, config_reply_row, &reply);
    resp_defer_map(x->out, mark, reply.count);
}

/* ---- SET ---- */

struct config_change {
    struct config *before; /* the copy that is replaced; owned */
    const struct config *after;
    struct mem_exemption exemption; /* only one of the two copies counts towards maxmemory */
    bool changes_admission; /* the reply must follow a drain, and the ACL update that a new password causes */
};

static void config_swap_collect(struct shard *shard, const void *input, void *result) {
    (void)result;
    live_config_install(shard, ((const struct config_change *)input)->after);
}

static void config_swap_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    const struct config_change *change = scatter_gather_input(gather);
    if (change)
        shard->server->hooks->run_features(FEATURE_CONFIGURED,
                                           (struct feature_args){.server = shard->server, .shard = shard});
    if (!out)
        return;
    if (change && change->changes_admission)
        acl_update_reply_when_installed(shard, gather);
    else
        resp_ok(out);
}

static void config_change_free(void *input) {
    struct config_change *change = input;
    config_free(change->before);
    mem_exemption_end(&change->exemption);
    mem_free(change);
}

static const struct scatter_gather_ops config_swap = {
    .collect = config_swap_collect,
    .finish = config_swap_finish,
    .free_input = config_change_free,
};

/* Replaces `dir` by the absolute path of the working directory, which is what CONFIG GET dir must return. */
static void config_resolve_dir(struct io_fs *fs, struct config *config) {
    char path[PATH_MAX];
    struct buf error;
    if (io_fs_realpath(fs, ".", path) != ERR_OK)
        return;
    buf_init(&error);
    (void)config_put(config, config_id_of("dir"), bytes_cstr(path), &error);
    buf_deinit(&error);
}

static bool config_ids_is_empty(const struct config_ids *ids) {
    for (size_t i = 0; i < COUNT_OF(ids->words); i++)
        if (ids->words[i])
            return false;
    return true;
}

static void config_log_notes(const struct server *server, const struct config_ids *changed) {
    struct buf line = {0};
    for (unsigned id = 0; id < config_id_end; id++) {
        line.len = 0;
        if (config_ids_has(changed, id) && config_print_note(server->config, id, &line))
            logger_log(&server->logger, LOGLEVEL_WARNING, "%.*s", (int)line.len, line.ptr);
    }
    buf_deinit(&line);
    config_warnings_log(server, changed);
}

/* Once ACL SETUSER has removed the password of `default`, even an unchanged `requirepass` is a change. */
static void config_restore_password(struct server *server, const struct config_pair *pairs, size_t count,
                                    struct config_ids *changed) {
    unsigned id = config_id_of("requirepass");
    for (size_t i = 0; i < count; i++) {
        if (config_find(pairs[i].name) != id || pairs[i].value.len == 0 ||
            !acl_users_default(server->acl->users)->is_nopass)
            continue;
        acl_update_password(server);
        config_ids_add(changed, id);
    }
}

/* The result of CONFIG SET on shard 0. */
struct config_outcome {
    struct buf error;             /* the reply, if it failed */
    struct config_change *change; /* to send to the shards; NULL if nothing changed */
};

/* Runs CONFIG SET on the master copy. The connection may belong to another shard, but its address may be read here: the
 * address is constant, and the connection exists until it gets the reply. */
static void config_change_master(struct shard *shard, const struct conn *conn, const struct bytes *words,
                                 int word_count, struct config_outcome *outcome) {
    struct server *server = shard->server;
    struct config_ids changed;
    size_t count = (size_t)word_count / 2;
    struct config_pair *pairs = mem_alloc(count * sizeof *pairs);
    for (size_t i = 0; i < count; i++)
        pairs[i] = (struct config_pair){words[2 * i], words[2 * i + 1]};
    struct config_apply apply = {
        .owner = server, .apply = live_config_apply, .caller_is_local = conn && conn_is_local(conn)};
    bool is_set = config_set(server->config, pairs, count, &apply, &changed, &outcome->error);
    live_config_finish(server, is_set);
    if (is_set)
        config_restore_password(server, pairs, count, &changed);
    if (is_set && !config_ids_is_empty(&changed)) {
        config_log_notes(server, &changed);
        for (size_t i = 0; conn && i < COUNT_OF(changed.words); i++)
            server->config_file->unsaved.words[i] |= changed.words[i];
        if (config_ids_has(&changed, config_id_of("dir")))
            config_resolve_dir(server->fs, server->config);
        int64_t counted_before = mem_counted_bytes();
        outcome->change = mem_zalloc(sizeof *outcome->change);
        outcome->change->before = server->snapshot;
        outcome->change->after = server->snapshot = config_clone(server->config);
        mem_exemption_add(&outcome->change->exemption, counted_before);
        outcome->change->changes_admission = config_ids_has(&changed, config_id_of("requirepass")) ||
                                             config_ids_has(&changed, config_id_of("min-replicas-to-write"));
    }
    mem_free(pairs);
}

void cmd_config_set_one(struct shard *shard, struct bytes name, struct bytes value) {
    struct config_outcome outcome = {0};
    config_change_master(shard, NULL, (struct bytes[]){name, value}, 2, &outcome);
    must(outcome.error.len == 0);
    if (outcome.change)
        scatter_gather_start_silent(shard, &config_swap, outcome.change);
}

/* Applies a change that needs shard 0's own thread. Does nothing on other shards. */
static void config_thread_collect(struct shard *shard, const void *input, void *result) {
    const struct request *r = input;
    struct config_outcome *outcome = result;
    if (shard->index != 0)
        return;
    config_change_master(shard, r->to.conn, r->argv + 2, r->argc - 2, outcome);
    if (outcome->change) /* send the new copy at once, or a later CONFIG SET could send its copy first */
        scatter_gather_start_silent(shard, &config_swap, outcome->change);
}

static void config_thread_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    struct config_outcome *outcome = scatter_gather_result(gather, 0);
    if (outcome->error.len)
        resp_error(out, buf_bytes(&outcome->error));
    else /* that scatter-gather also reaches each shard after the new configuration */
        acl_update_reply_when_installed(shard, gather);
    buf_deinit(&outcome->error);
}

static const struct scatter_gather_ops config_thread = {
    .result_bytes = sizeof(struct config_outcome),
    .collect = config_thread_collect,
    .finish = config_thread_finish,
    .needs_thread = true,
};

static bool config_needs_thread(const struct exec *x) {
    for (int i = 2; i + 1 < x->argc; i += 2) {
        unsigned id = config_find(x->argv[i]);
        if (id != config_id_end && live_config_needs_thread(id))
            return true;
    }
    return false;
}

/* True if CONFIG SET must fail with -LOADING. Clients retry on that error, so it takes precedence over others. */
static bool config_is_denied_while_loading(const struct exec *x) {
    const struct shard *shard = x->host;
    if (LIKELY(!gate_is_loading(shard->server)))
        return false;
    for (int i = 2; i + 1 < x->argc; i += 2) {
        unsigned id = config_find(x->argv[i]);
        if (id == config_id_of("appendonly") && replication_info(shard->server).is_syncing)
            continue; /* the AOF is recreated after a full sync anyway */
        if (id != config_id_end && (config_flags(id) & CONFIG_AFTER_LOADING))
            return true;
    }
    return false;
}

void cmd_config_set_directives(struct exec *x, const struct bytes *words, int word_count) {
    struct shard *shard = x->host;
    struct config_outcome outcome = {0};
    config_change_master(shard, shard->run->request->to.conn, words, word_count, &outcome);
    if (outcome.error.len)
        resp_error(x->out, buf_bytes(&outcome.error));
    else if (outcome.change)
        scatter_gather_start(x, &config_swap, outcome.change);
    else
        resp_ok(x->out);
    buf_deinit(&outcome.error);
}

void cmd_config_set(struct exec *x) {
    struct shard *shard = x->host;
    if (x->argc & 1) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if (config_is_denied_while_loading(x)) {
        resp_err(x->out, REPLY_ERR_LOADING);
        return;
    }
    if (!acl_update_admits(x))
        return;
    if (shard->server->shard_count > 1 && config_needs_thread(x)) {
        scatter_gather_start_with_request(x, &config_thread);
        return;
    }
    cmd_config_set_directives(x, x->argv + 2, x->argc - 2);
}

/* ---- RESETSTAT ---- */

static void config_reset_collect(struct shard *shard, const void *input, void *result) {
    (void)input;
    (void)result;
    struct feature_args args = {.server = shard->server, .shard = shard};
    shard->server->hooks->run_features(FEATURE_RESET_STATS, args);
}

static const struct scatter_gather_ops config_reset = {.collect = config_reset_collect,
                                                       .finish = config_swap_finish};

void cmd_config_resetstat(struct exec *x) {
    scatter_gather_start(x, &config_reset, NULL);
}

/* ---- REWRITE ---- */

/* Returns false if there is no file that can be read again, as with a pipe. */
static bool config_read_digests(const struct server *server, struct config_digests *digests_out) {
    const char *path = server->config->config_file;
    struct buf text = {0};
    bool is_read = path && io_fs_is_regular(server->fs, path) && whole_file_read(server->fs, path, &text);
    if (is_read)
        config_digest_file(server->config, buf_bytes(&text), digests_out);
    buf_deinit(&text);
    return is_read;
}

void cmd_config_file_init(struct server *server) {
    (void)config_read_digests(server, &server->config_file->digests);
}

/* Makes the new text of the file, or returns false with the reason in `error`. If the scope is that of a failover,
 * users that cannot be saved only drop out of it. */
static bool config_render(struct server *server, struct config_scope *scope, struct bytes before,
                          struct buf *after, struct buf *error) {
    unsigned line;
    const char *unreadable = text_lines_check_encoding(before, &line);
    if (unreadable != NULL) {
        buf_printf(error, "line %u: %s", line, unreadable);
        return false;
    }
    if (scope->has_users)
        acl_update_put_config(server, before, error);
    if (error->len != 0 && scope->ids != NULL) {
        logger_log(&server->logger, LOGLEVEL_WARNING, "CONFIG REWRITE saves no users or roles: %.*s",
                   (int)error->len, error->ptr);
        scope->has_users = false;
        error->len = 0;
    }
    scope->has_no_password = scope->has_users && acl_update_saves_no_password(server);
    config_rewrite(server->config, *scope, before, after);
    config_lines_clear(&server->config->acl_lines);
    bool is_whole = scope->ids == NULL && error->len == 0;
    if (is_whole && scope->has_no_password && config_requires_password(server->config, buf_bytes(after)))
        BUF_PUT_LIT(error,
                    "the user 'default' has no password, but a restart would give it the requirepass of an "
                    "included file or of the command line. Remove that, or give the user a password");
    return error->len == 0;
}

/* An edit of a line outside the scope still waits for a restart, so that line keeps its old digest. */
static void config_note_saved(struct server *server, struct config_scope scope, struct bytes text) {
    struct config_digests now;
    unsigned users = config_id_of("requirepass");
    config_digest_file(server->config, text, &now);
    for (unsigned id = 0; id < config_id_end; id++)
        if (scope.ids == NULL || config_ids_has(scope.ids, id) || (id == users && scope.has_users))
            server->config_file->digests.of[config_digest_index(id)] = now.of[config_digest_index(id)];
    server->config_file->unsaved = (struct config_ids){{0}};
    server->acl->is_unsaved = false;
    if (scope.ids == NULL)
        replication_note_configured_role(server);
}

static void config_rewrite_file(struct exec *x, struct config_scope scope) {
    const struct shard *shard = x->host;
    struct server *server = shard->server;
    const char *path = server->config->config_file;
    if (!path) {
        resp_errorf(x->out, "ERR The server is running without a config file");
        return;
    }
    if (io_fs_exists(server->fs, path) && !io_fs_is_regular(server->fs, path)) {
        resp_errorf(x->out, "ERR Rewriting config file: it is not a regular file");
        return;
    }
    struct buf before = {0}, after = {0}, conflict = {0};
    bool is_read =
        whole_file_read(server->fs, path, &before) || errno == ENOENT; /* a missing file is created */
    if (is_read && !config_render(server, &scope, buf_bytes(&before), &after, &conflict)) {
        logger_log(&server->logger, LOGLEVEL_WARNING, "CONFIG REWRITE failed: %.*s", (int)conflict.len,
                   conflict.ptr);
        resp_errorf(x->out, "ERR Rewriting config file: %.*s", (int)conflict.len, conflict.ptr);
    } else if (is_read && whole_file_replace(server->fs, path, buf_bytes(&after))) {
        config_note_saved(server, scope, buf_bytes(&after));
        logger_log(&server->logger, LOGLEVEL_NOTICE, "CONFIG REWRITE executed with success.");
        resp_ok(x->out);
    } else {
        int error = errno;
        logger_log(&server->logger, LOGLEVEL_WARNING, "CONFIG REWRITE failed: %s: %s", path,
                   err_explain_errno(error));
        resp_errorf(x->out, "ERR Rewriting config file: %s", strerror(error));
    }
    buf_deinit(&before);
    buf_deinit(&after);
    buf_deinit(&conflict);
}

/* The scope of what commands have changed, apart from what has been edited in the files. It refers to `ids_out`. */
static struct config_scope config_find_unsaved(const struct server *server, struct config_ids *ids_out) {
    const struct config_file_state *file = server->config_file;
    struct config_scope scope = {ids_out,
                                 .has_users = server->acl->is_unsaved && !acl_update_has_file(server)};
    struct config_digests now;
    *ids_out = (struct config_ids){{0}};
    if ((!scope.has_users && config_ids_is_empty(&file->unsaved)) || !config_read_digests(server, &now))
        return (struct config_scope){.ids = ids_out};
    for (unsigned id = 0; id < config_id_end; id++) {
        unsigned at = config_digest_index(id);
        if (config_ids_has(&file->unsaved, id) && now.of[at] == file->digests.of[at])
            config_ids_add(ids_out, id);
    }
    unsigned users = config_id_of("requirepass");
    scope.has_users &= now.of[users] == file->digests.of[users];
    return scope;
}

/* For a Basalt sentinel, the role goes to the node's state file, and only the changes by commands to the configuration
 * file. That may have edits that wait for a restart, and that restart is what causes a handover. As in Redis, the node
 * that is stopping saves no changes. A node that cannot write to `dir` does as Redis does. */
void cmd_config_rewrite(struct exec *x) {
    struct server *server = ((struct shard *)x->host)->server;
    if (!repl_sentinels_is_caller(x->host) || io_fs_access(server->fs, ".", W_OK) != ERR_OK) {
        config_rewrite_file(x, CONFIG_SCOPE_SERVER);
        return;
    }
    replication_keep_role(server);
    struct config_ids ids;
    struct config_scope scope = config_find_unsaved(server, &ids);
    if (server->shutdown->draining == NULL && (scope.has_users || !config_ids_is_empty(&ids)))
        config_rewrite_file(x, scope);
    else
        resp_ok(x->out);
}

void cmd_config_rewrite_all(struct exec *x) {
    config_rewrite_file(x, (struct config_scope){.has_users = true, .has_defaults = true});
}

void cmd_config_help(struct exec *x) {
    static const char *const lines[] = {
        "GET <pattern> [<pattern> ...]",
        "    Show the directives that match the patterns, with their values.",
        "SET <directive> <value> [<directive> <value> ...]",
        "    Change one or more directives atomically.",
        "RESETSTAT",
        "    Set the counters that INFO shows to zero.",
        "REWRITE",
        "    Write the running configuration into the configuration file.",
    };
    cmd_reply_help(x, "CONFIG", lines, COUNT_OF(lines));
}
