/* acl_enforce.h: checks whether a client's user may run a command.
 *
 * Every shard has an immutable table of users (shard->host.users), which acl_update.c replaces. There are three kinds
 * of check:
 *
 *   - A client's command is checked on the shard of its connection (the coordinator), before it is routed.
 *   - A command inside EXEC or a script is checked on the shard that runs it, for the user in request->user.
 *   - Some commands take effect long after they were admitted, and ACL SETUSER does not wait for them (drain.h). These
 *     are checked again: a blocked command, a retry, a subscription, MIGRATE, and SCAN on its next shard.
 *
 * In a connection or a request, the user ID 0 means "unrestricted", and skips all checks. */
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

/* Where a command was issued. This selects the error text, and the `context` field of ACL LOG. */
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
    struct acl_catalog catalog; /* the commands of each ACL category */
    struct acl_users *users;    /* the latest table (acl_update.h) */
    pthread_mutex_t mutex;      /* held to replace `users`, and by another thread while it reads that table */
    bool is_unsaved;            /* `users` has changed since the configuration file was read or written */
    atomic_uint_fast64_t next_log_id; /* the entry-id of the next new ACL LOG entry */
    atomic_uint_fast64_t log_order;   /* counts the logged denials, to order those of different shards */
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

/* Like acl_enforce_recheck, but on shard 0 and against the latest user table, which the shards may not have yet. */
bool acl_enforce_check_latest(struct shard *shard, const struct request *request,
                              struct buf *error) ATTR_MUST_USE;

/* Like acl_enforce_check, for a command nested in `outer`, which this shard runs. Always true if outer->user is 0. */
bool acl_enforce_check_nested(struct shard *shard, const struct request *outer,
                              const struct acl_request *request, struct buf *error) ATTR_MUST_USE;

/* Checks against this shard's table, without an error text or an ACL LOG entry. Always true for user 0. */
bool acl_enforce_is_allowed(const struct shard *shard, uint32_t user_id, const struct acl_request *request);

/* Like acl_enforce_is_allowed, and also checks the patterns of SORT. For a command that gets no other check. */
bool acl_enforce_would_admit(const struct shard *shard, uint32_t user_id, const struct acl_request *request);

/* Returns the real ID of the request's user, even if that user is unrestricted and request->user is therefore 0 (see
 * conn_user_get_id). Call it on the request's coordinator, in a global transaction, or in a part of a SCOPE_ALL
 * command. */
uint32_t acl_enforce_user_id(const struct request *request);

/* Identifies a user together with its rules. Long work, such as a search cursor, compares two versions to notice that
 * the permissions have changed meanwhile. */
struct acl_version {
    uint32_t id;         /* conn_user_get_id */
    uint64_t rules_hash; /* covers the rules of the user's roles too; 0 if there is no such user */
};

/* Returns the current version of the request's user, even if that user is unrestricted. On the request's
 * coordinator. */
struct acl_version acl_enforce_version(const struct shard *shard, const struct request *request);

static inline bool acl_version_is_same(struct acl_version a, struct acl_version b) {
    return a.id == b.id && a.rules_hash == b.rules_hash;
}

/* True if the table `users` allows the current request's client to run x->command, and to read every key that begins
 * with `prefix` (with `is_write`: to write it). Records a denial in ACL LOG. */
bool acl_enforce_may_use_prefix(struct shard *shard, const struct acl_users *users, const struct exec *x,
                                struct bytes prefix, bool is_write);

/* conn_host.on_auth_failure: records a failed AUTH or HELLO in ACL LOG. */
void acl_enforce_on_auth_failure(struct conn *conn, struct bytes word, struct bytes user);

/* Returns the first enabled user that `field` of the peer's certificate names, or NULL. Sets `name` to the last name
 * that was tried, if any, so that the caller can log it. The TLS handshake must be complete. Any thread that may read
 * `users`. */
const struct acl_user *acl_enforce_find_certified(const struct acl_users *users,
                                                  const struct io_stream *stream, enum tls_user_field field,
                                                  struct buf *name);

/* conn_host.on_secured: after the TLS handshake, logs the client in as the user that its certificate names, if
 * tls-auth-clients-user is set. */
void acl_enforce_on_secured(struct conn *conn);

/* The difference between one user table and the next. */
struct acl_change {
    const struct acl_users *users;   /* the new table */
    struct acl_user_ids changed_ids; /* the users that it has replaced or removed */
    uint64_t caller_id;              /* the connection that has asked for the change, or 0 */
};

/* True if the shard has a connection of a changed user, or one that depends on several users. */
bool acl_enforce_affects_conns(const struct shard *shard, const struct acl_change *change);

/* Switches the shard from the previous table to the new one, which it borrows until the next call. Closes each
 * connection whose user was deleted, or may no longer use a channel that the connection subscribes to; the connection
 * that asked for the change gets its reply first. A blocked client that has lost a needed permission gets NOPERM. The
 * caller holds the shard's baton, and must be the shard's own thread if acl_enforce_affects_conns is true. */
void acl_enforce_install(struct shard *shard, const struct acl_change *change);
