/* acl_enforce.c: checks permissions, formats denials and installs new user tables.
 *
 * core/acl decides whether a user's rules allow a command. This file finds the user, turns a denial into the error that
 * Redis gives in that context, and records it in ACL LOG.
 *
 * A container command without a known subcommand, such as CONFIG FOO, is always allowed, because it only returns an
 * error. */
#include "shards/execute/acl/acl_enforce.h"

#include "core/config/sections/tls.h"
#include "core/handlers/generic/sort_plan.h"
#include "net/conn_user.h"
#include "shards/execute/acl/acl_log.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/pubsub/topics.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/stats/user_stats.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/output_limit.h"

/* ---- error texts ---- */

static const char *acl_enforce_exec_reason(enum acl_verdict verdict) {
    static const char *const texts[ACL_VERDICT_COUNT] = {
        [ACL_DENIED_DATABASE] = "no permission to access the database",
        [ACL_DENIED_COMMAND] = "no permission to execute the command or subcommand",
        [ACL_DENIED_KEY] = "no permission to touch the specified keys",
        [ACL_DENIED_CHANNEL] = "no permission to access one of the channels used as arguments",
    };
    return texts[verdict];
}

/* Appends the reason for a denial. The text names no key or channel, because it may end up in the client's logs. */
static void acl_enforce_put_reason(const struct command *command, const struct acl_denial *denial,
                                   struct buf *error) {
    static const char *const objects[ACL_VERDICT_COUNT] = {
        [ACL_DENIED_DATABASE] = "database", [ACL_DENIED_KEY] = "a key", [ACL_DENIED_CHANNEL] = "a channel"};
    if (denial->reason == ACL_DENIED_COMMAND)
        buf_printf(error, "User %.*s has no permissions to run the '%s' command", (int)denial->user.len,
                   denial->user.ptr, command_visible(command)->fullname);
    else
        buf_printf(error, "No permissions to access %s", objects[denial->reason]);
    if (denial->reason == ACL_DENIED_COMMAND && acl_find_underlying(command) != NULL)
        buf_printf(error, ", which also needs '%s'", acl_find_underlying(command)->fullname);
}

static void acl_enforce_put_error(const struct command *command, const struct acl_denial *denial,
                                  struct buf *error) {
    switch (denial->context) {
    case ACL_CONTEXT_TOPLEVEL:
    case ACL_CONTEXT_QUEUED:
        BUF_PUT_LIT(error, "NOPERM ");
        acl_enforce_put_reason(command, denial, error);
        break;
    case ACL_CONTEXT_EXEC:
        buf_printf(
            error,
            "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC "
            "call. This command is no longer allowed for the following reason: %s",
            acl_enforce_exec_reason(denial->reason));
        break;
    case ACL_CONTEXT_SCRIPT:
        BUF_PUT_LIT(error, "ERR ACL failure in script: ");
        acl_enforce_put_reason(command, denial, error);
        break;
    case ACL_CONTEXT_COUNT: break;
    }
}

/* ---- checks ---- */

static struct acl_call acl_enforce_call(const struct shard *shard, const struct acl_request *request) {
    return (struct acl_call){request->command, request->argc, request->argv, request->db,
                             shard->engine.db_count};
}

/* Checks the BY and GET patterns of SORT. They read keys that the command does not declare, so the user must be allowed
 * to read all keys. A syntax error before the first pattern is left to the handler. */
static bool acl_enforce_check_patterns(const struct acl_user *user, const struct acl_call *call,
                                       struct buf *error) {
    struct sort_plan plan;
    (void)!sort_plan_parse(&plan, call->command, call->argc, call->argv, NULL);
    int get_at = plan.get_count ? plan.gets[0] : 0;
    bool has_patterns = plan.by_at || get_at;
    bool is_by = plan.by_at && (!get_at || plan.by_at < get_at);
    sort_plan_deinit(&plan);
    if (!has_patterns || acl_may_read_all(user, call))
        return true;
    buf_printf(error, "ERR %s option of SORT denied due to insufficient ACL permissions.",
               is_by ? "BY" : "GET");
    return false;
}

/* Checks a command for `user`, which is NULL if the user has been deleted. On a denial, logs it, appends the error line
 * and returns false. */
static bool acl_enforce_check_user(struct shard *shard, const struct conn *conn, const struct acl_user *user,
                                   const struct acl_request *request, struct buf *error) {
    int at = 0;
    if (command_is_container(request->command))
        return true;
    struct acl_call call = acl_enforce_call(shard, request);
    enum acl_verdict verdict = user ? acl_check(user, &call, &at) : ACL_DENIED_COMMAND;
    if (verdict == ACL_ALLOWED) { /* as in Redis, patterns are checked when the command runs */
        return !command_has(request->command, TRAIT_KEY_PATTERNS) || request->context == ACL_CONTEXT_QUEUED ||
               acl_enforce_check_patterns(user, &call, error);
    }
    struct acl_denial denial = {
        .reason = verdict,
        .context = request->context,
        .object = at ? request->argv[at] : bytes_cstr(command_visible(request->command)->fullname),
        .user = user ? acl_user_name(user) : BYTES_LIT(""),
    };
    acl_log_record(shard, conn, &denial);
    acl_enforce_put_error(request->command, &denial, error);
    return false;
}

bool acl_enforce_would_deny(const struct shard *shard, const struct conn *conn,
                            const struct acl_request *request) {
    int at;
    struct acl_call call = acl_enforce_call(shard, request);
    return conn->acl_user_id != 0 && !command_is_container(request->command) &&
           (!conn->user || acl_check(conn->user, &call, &at) != ACL_ALLOWED);
}

bool acl_enforce_check(struct shard *shard, const struct conn *conn, const struct acl_request *request,
                       struct buf *error) {
    if (conn->acl_user_id == 0)
        return true;
    if (!conn->is_authenticated && !(request->command->flags & CMD_NO_AUTH)) {
        buf_put_bytes(error, reply_err_text(REPLY_ERR_NOAUTH));
        return false;
    }
    return acl_enforce_check_user(shard, conn, conn->user, request, error);
}

bool acl_enforce_recheck(struct shard *shard, const struct request *r, struct buf *error) {
    struct acl_request request = {ACL_CONTEXT_TOPLEVEL, r->command, r->argc, r->argv, r->db};
    return acl_enforce_check(shard, r->to.conn, &request, error);
}

bool acl_enforce_check_latest(struct shard *shard, const struct request *r, struct buf *error) {
    if (r->user == 0)
        return true;
    struct acl_request request = {ACL_CONTEXT_TOPLEVEL, r->command, r->argc, r->argv, r->db};
    const struct acl_user *user = acl_users_find_id(shard->server->acl->users, r->user);
    return acl_enforce_check_user(shard, r->to.conn, user, &request, error);
}

bool acl_enforce_check_nested(struct shard *shard, const struct request *outer,
                              const struct acl_request *request, struct buf *error) {
    if (outer->user == 0)
        return true;
    const struct acl_user *user = acl_users_find_id(shard->host.users, outer->user);
    return acl_enforce_check_user(shard, outer->to.conn, user, request, error);
}

bool acl_enforce_is_allowed(const struct shard *shard, uint32_t user_id, const struct acl_request *request) {
    if (user_id == 0)
        return true;
    const struct acl_user *user = acl_users_find_id(shard->host.users, user_id);
    int at;
    struct acl_call call = acl_enforce_call(shard, request);
    return user && acl_check(user, &call, &at) == ACL_ALLOWED;
}

bool acl_enforce_would_admit(const struct shard *shard, uint32_t user_id, const struct acl_request *request) {
    if (!acl_enforce_is_allowed(shard, user_id, request))
        return false;
    if (user_id == 0 || !command_has(request->command, TRAIT_KEY_PATTERNS))
        return true;
    struct acl_call call = acl_enforce_call(shard, request);
    struct buf error = {};
    bool is_allowed =
        acl_enforce_check_patterns(acl_users_find_id(shard->host.users, user_id), &call, &error);
    buf_deinit(&error);
    return is_allowed;
}

uint32_t acl_enforce_user_id(const struct request *r) {
    return r->user != 0 ? r->user : conn_user_get_id(r->to.conn);
}

struct acl_version acl_enforce_version(const struct shard *shard, const struct request *r) {
    uint32_t id = acl_enforce_user_id(r);
    const struct acl_user *user = acl_users_find_id(shard->host.users, id);
    uint64_t hash = user ? keyhash_hash(acl_user_rules(user), shard->engine.hash_seed) : 0;
    for (size_t i = 0; user && i < user->roles.count; i++)
        hash += keyhash_hash(acl_user_rules(user->roles.items[i]), shard->engine.hash_seed);
    return (struct acl_version){id, hash};
}

/* Logs the denial of a key that is not among the command's arguments. If the user may not run the command at all, logs
 * that instead. Always returns false. */
static bool acl_enforce_deny_key(struct shard *shard, const struct acl_user *user, const struct exec *x,
                                 struct bytes key) {
    const struct request *r = shard->run->request;
    /* A command that runs on every shard is logged only once. */
    if (x->part != NULL && shard->index != r->to.coordinator)
        return false;
    struct acl_call call = {x->command, x->argc, x->argv, x->db, shard->engine.db_count};
    bool is_command = user != NULL && acl_check(user, &call, &(int){0}) == ACL_DENIED_COMMAND;
    acl_log_record(shard, r->to.conn,
                   &(struct acl_denial){.reason = is_command ? ACL_DENIED_COMMAND : ACL_DENIED_KEY,
                                        .context = x->is_in_script ? ACL_CONTEXT_SCRIPT
                                                   : x->is_in_exec ? ACL_CONTEXT_EXEC
                                                                   : ACL_CONTEXT_TOPLEVEL,
                                        .object = is_command ? bytes_cstr(x->command->fullname) : key,
                                        .user = user ? acl_user_name(user) : BYTES_LIT("")});
    return false;
}

bool acl_enforce_may_use_prefix(struct shard *shard, const struct acl_users *users, const struct exec *x,
                                struct bytes prefix, bool is_write) {
    if (shard->run->request->user == 0)
        return true;
    const struct acl_user *user = acl_users_find_id(users, shard->run->request->user);
    struct acl_call call = {x->command, x->argc, x->argv, x->db, shard->engine.db_count};
    return (user != NULL && acl_may_use_prefix(user, &call, prefix, is_write)) ||
           acl_enforce_deny_key(shard, user, x, prefix);
}

void acl_enforce_on_auth_failure(struct conn *conn, struct bytes word, struct bytes user) {
    struct acl_denial denial = {
        .reason = ACL_DENIED_LOGIN, .context = ACL_CONTEXT_TOPLEVEL, .object = word, .user = user};
    acl_log_record(conn->host->ctx, conn, &denial);
}

/* Sets `name` to the n-th user name that the certificate offers. If there is no such name, returns false and leaves
 * `name` unchanged. */
static bool acl_enforce_certified_name(const struct io_stream *stream, enum tls_user_field field, unsigned n,
                                       struct buf *name) {
    struct buf next = {0};
    bool is_found = field == TLS_USER_URI
                        ? io_stream_peer_uri(stream, n, &next)
                        : field == TLS_USER_CN && n == 0 && io_stream_peer_name(stream, &next);
    if (is_found) {
        buf_deinit(name);
        *name = next;
    }
    return is_found;
}

const struct acl_user *acl_enforce_find_certified(const struct acl_users *users,
                                                  const struct io_stream *stream, enum tls_user_field field,
                                                  struct buf *name) {
    for (unsigned n = 0; acl_enforce_certified_name(stream, field, n, name); n++) {
        const struct acl_user *user = acl_users_find(users, buf_bytes(name));
        if (user != NULL && user->is_on)
            return user;
    }
    return NULL;
}

void acl_enforce_on_secured(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    struct buf name = {0};
    const struct acl_user *user = acl_enforce_find_certified(
        conn->host->users, &conn->stream, config_tls(shard->engine.config)->tls_auth_clients_user, &name);
    if (user != NULL)
        conn_user_login_certified(conn, user);
    else if (name.len != 0)
        acl_log_record(shard, conn,
                       &(struct acl_denial){.reason = ACL_DENIED_CERTIFICATE,
                                            .context = ACL_CONTEXT_TOPLEVEL,
                                            .object = BYTES_LIT(""),
                                            .user = buf_bytes(&name)});
    buf_deinit(&name);
}

/* ---- installing a user table ---- */

/* True if the connection may keep its subscriptions under the table `users`, in which conn->user has replaced the
 * version `before`. A subscription that conn->user does not allow was made as another user, before AUTH. It lasts until
 * conn->user may have lost a channel, as in Redis 8.8, or until that other user loses this one, as in Redis 8.12. */
static bool acl_enforce_allows_subscriptions(const struct conn *conn, const struct acl_user *before,
                                             const struct acl_users *users) {
    static const enum topic_kind kinds[] = {TOPIC_CHANNELS, TOPIC_PATTERNS, TOPIC_SHARD_CHANNELS};
    bool keeps_channels = before == conn->user || acl_keeps_channels(before, conn->user);
    if (keeps_channels && !conn->login.has_switched)
        return true;
    for (size_t k = 0; k < COUNT_OF(kinds) && conn->acl_user_id; k++) {
        for (uint32_t i = 0; i < topics_count(conn, kinds[k]); i++) {
            struct bytes name = topic_name(topics_at(conn, kinds[k], i));
            bool is_pattern = kinds[k] == TOPIC_PATTERNS;
            if (acl_may_subscribe(conn->user, name, is_pattern))
                continue;
            const struct acl_user *maker = acl_users_find_id(users, topics_user_id_at(conn, kinds[k], i));
            if (!keeps_channels || maker == NULL || !acl_may_subscribe(maker, name, is_pattern))
                return false;
        }
    }
    return true;
}

/* Rechecks a blocked client's command against the new permissions. */
static void acl_enforce_recheck_blocked(struct shard *shard, const struct conn *conn) {
    if (!conn->blocked_client || !conn->acl_user_id)
        return;
    struct buf error;
    buf_init(&error);
    if (!acl_enforce_recheck(shard, &conn->blocked_client->request, &error))
        blocking_refuse(shard, conn->blocked_client, buf_bytes(&error), true);
    buf_deinit(&error);
}

/* Returns a connection that still points to the old version of the nth changed user, or NULL. Only the first connection
 * in the user's list needs a look, because conn_user_rebind moves a connection to the end of that list. */
static struct conn *acl_enforce_find_stale(const struct shard *shard, const struct acl_change *change,
                                           size_t nth) {
    uint32_t id = change->changed_ids.items[nth];
    struct conn *conn = conn_user_first(&shard->host, id);
    return conn != NULL && conn->user != acl_users_find_id(change->users, id) ? conn : NULL;
}

bool acl_enforce_affects_conns(const struct shard *shard, const struct acl_change *change) {
    for (size_t i = 0; i < change->changed_ids.count; i++)
        if (acl_enforce_find_stale(shard, change, i) != NULL)
            return true;
    return change->users != NULL && conn_user_first(&shard->host, CONN_USER_SWITCHED) != NULL;
}

/* Points the connection to its user in the new table, or closes it if the user is gone or has lost a subscribed
 * channel. */
static void acl_enforce_rebind(struct shard *shard, const struct acl_change *change, struct conn *conn) {
    const struct acl_user *before = conn->user;
    tracking_flush(shard); /* under the old permissions */
    if (conn_user_rebind(conn, change->users) &&
        acl_enforce_allows_subscriptions(conn, before, change->users)) {
        acl_enforce_recheck_blocked(shard, conn);
        return;
    }
    if (conn->blocked_client) /* unblock it, so that closing does not wait for the owner of its key */
        blocking_refuse(shard, conn->blocked_client, reply_err_text(REPLY_ERR_UNBLOCKED), false);
    if (conn->id == change->caller_id)
        conn_close_after_reply(conn, CONN_CLOSED_BY_KILL);
    else
        conn_close(conn, CONN_CLOSED_BY_KILL);
}

void acl_enforce_install(struct shard *shard, const struct acl_change *change) {
    for (size_t left = conn_user_count(&shard->host, CONN_USER_SWITCHED); left != 0; left--)
        acl_enforce_rebind(shard, change, conn_user_first(&shard->host, CONN_USER_SWITCHED));
    for (size_t i = 0; i < change->changed_ids.count; i++)
        for (struct conn *conn; (conn = acl_enforce_find_stale(shard, change, i)) != NULL;)
            acl_enforce_rebind(shard, change, conn);
    shard->host.users = change->users;
    for (size_t i = 0; i < change->changed_ids.count; i++)
        if (acl_users_find_id(change->users, change->changed_ids.items[i]) == NULL)
            user_stats_forget(shard, change->changed_ids.items[i]);
    output_limit_configure(shard);
}
