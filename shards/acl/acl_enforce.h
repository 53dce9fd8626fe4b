/* acl_enforce.h: ACL permission checks.
 *
 * Every shard has an immutable user table (host.users), which is replaced by message (acl_update.h). A command is
 * checked on its connection's shard before routing. Commands nested in EXEC or a script are checked on the executing
 * shard, for request->user. A command that takes effect after a change could have been drained (drain.h) is checked
 * again: a blocked client, a retry, a subscription, MIGRATE and the next shard of SCAN. */
#pragma once

#include "core/acl/acl_check.h"
#include "core/acl/acl_users.h"
#include "core/config/config.h"
#include "shards/runtime/request.h"

#include <pthread.h>
#include <stdatomic.h>

struct exec;
struct io_stream;
struct shard;

/* The context of a command; selects the error text. */
enum acl_context {
    ACL_CONTEXT_TOPLEVEL,
    ACL_CONTEXT_QUEUED, /* being queued after MULTI */
    ACL_CONTEXT_EXEC,   /* about to run in EXEC */
    ACL_CONTEXT_SCRIPT,
    ACL_CONTEXT_COUNT
};

/* A command to check. Its arity must be valid. */
struct acl_request {
    enum acl_context context;
    const struct command *command;
    int argc;
    const struct bytes *argv;
    int db; /* selected when the command runs */
};

/* Per server. Any thread may use the catalog and the atomic fields; the others belong to shard 0. */
struct acl_shared {
    struct acl_catalog catalog;
    struct acl_users *users; /* the latest table (acl_update.h) */
    pthread_mutex_t mutex;   /* held to replace `users`, and by another thread while it reads that table */
    atomic_uint_fast64_t next_log_id;
    atomic_uint_fast64_t log_order;
};

/* True if acl_enforce_check would record a denial. Changes nothing. */
bool acl_enforce_would_deny(const struct shard *shard, const struct conn *conn,
                            const struct acl_request *request);

/* Returns true if the connection may run the command; always if conn->acl_user_id is 0. Otherwise appends the error
 * line, without CR LF, to `error` and records the denial in ACL LOG. On the connection's own thread. */
bool acl_enforce_check(struct shard *shard, const struct conn *conn, const struct acl_request *request,
                       struct buf *error) ATTR_MUST_USE;

/* Like acl_enforce_check, for a request that was admitted earlier and is about to take effect. On its coordinator. */
bool acl_enforce_recheck(struct shard *shard, const struct request *request, struct buf *error) ATTR_MUST_USE;

/* The same on shard 0, against the latest table, which the shards may not have yet. */
bool acl_enforce_check_latest(struct shard *shard, const struct request *request,
                              struct buf *error) ATTR_MUST_USE;

/* Like acl_enforce_check, for a command nested in `outer`, which this shard runs. Always true if outer->user is 0. */
bool acl_enforce_check_nested(struct shard *shard, const struct request *outer,
                              const struct acl_request *request, struct buf *error) ATTR_MUST_USE;

/* Checks against this shard's table, without an error text or an ACL LOG entry. Always true for user 0. */
bool acl_enforce_is_allowed(const struct shard *shard, uint32_t user_id, const struct acl_request *request);

/* The ID of the request's user, also if it is unrestricted; see conn_user_get_id. On its coordinator, in a global
 * transaction, or in a part of a SCOPE_ALL command. */
uint32_t acl_enforce_user_id(const struct request *request);

/* Identifies a user together with its rules. */
struct acl_version {
    uint32_t id;         /* conn_user_get_id */
    uint64_t rules_hash; /* 0 if there is no such user */
};

/* That of the request's user now, also if it is unrestricted. On its coordinator. */
struct acl_version acl_enforce_version(const struct shard *shard, const struct request *request);

static inline bool acl_version_is_same(struct acl_version a, struct acl_version b) {
    return a.id == b.id && a.rules_hash == b.rules_hash;
}

/* True if `users` allow the client to run x->command, and to read, or write, every key with a prefix. Records a denial
 * in ACL LOG. */
bool acl_enforce_may_use_prefix(struct shard *shard, const struct acl_users *users, const struct exec *x,
                                struct bytes prefix, bool is_write);

/* conn_host.on_auth_failure: records a failed AUTH or HELLO in ACL LOG. */
void acl_enforce_on_auth_failure(struct conn *conn, struct bytes word, struct bytes user);

/* Returns the first enabled user that `field` of the peer's certificate names, or NULL. Sets `name` to the last name
 * that it has tried, if any. Requires a completed handshake. Any thread that may read `users`. */
const struct acl_user *acl_enforce_find_certified(const struct acl_users *users,
                                                  const struct io_stream *stream, enum tls_user_field field,
                                                  struct buf *name);

/* conn_host.on_secured: applies tls-auth-clients-user. */
void acl_enforce_on_secured(struct conn *conn);

/* The step from one user table to the next. */
struct acl_change {
    const struct acl_users *users;   /* the new table */
    struct acl_user_ids changed_ids; /* the users that it has replaced or removed */
    uint64_t caller_id;              /* the connection that has asked for the change, or 0 */
};

/* True if the shard has a connection of a changed user. */
bool acl_enforce_affects_conns(const struct shard *shard, const struct acl_change *change);

/* Switches the shard from the previous table to the new one, which it borrows until the next call. Closes connections
 * whose user was deleted or lost access to a subscribed channel; the caller's connection gets its reply first. Blocked
 * clients that lost a needed permission get NOPERM. On the shard's own thread if acl_enforce_affects_conns. */
void acl_enforce_install(struct shard *shard, const struct acl_change *change);
