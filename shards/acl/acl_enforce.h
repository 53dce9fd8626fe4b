/* acl_enforce.h: whether somebody may run a command, by the rights of its user.
 *
 * Every shard has a table of all users that never changes (host.users), and is given a newer one by a message
 * (acl_update.h). A command is judged by the shard that its connection lives on, before it is sent anywhere.
 * Commands that run inside others (in EXEC, in a script) are judged by the shard that runs them: request->user says
 * for whom. */
#pragma once

#include "core/acl/acl_check.h"
#include "core/acl/acl_users.h"
#include "shards/runtime/request.h"

#include <stdatomic.h>

struct shard;

/* Where the command was to run; decides the text of the refusal. */
enum acl_context {
    ACL_CONTEXT_TOPLEVEL,
    ACL_CONTEXT_QUEUED, /* between MULTI and EXEC: it is not queued */
    ACL_CONTEXT_EXEC,   /* it was queued, and is about to run */
    ACL_CONTEXT_SCRIPT,
    ACL_CONTEXT_COUNT
};

/* A command that somebody wants to run; its arity is right. */
struct acl_request {
    enum acl_context context;
    const struct command *command;
    int argc;
    const struct bytes *argv;
};

/* Per server. Any thread may use the catalog and the atomic fields; the others belong to shard 0. */
struct acl_shared {
    struct acl_catalog catalog;
    struct acl_users *users; /* the newest (acl_update.h) */
    uint64_t users_version;  /* how many were published */
    atomic_uint_fast64_t next_log_id;
    atomic_uint_fast64_t log_order;
};

/* May the connection do this? False: the error reply is in `error` (the whole line, without CR LF), and the refusal
 * is counted and stands in ACL LOG. True at once if conn->acl_user_id is 0. On the connection's own thread. */
bool acl_enforce_check(struct shard *shard, const struct conn *conn, const struct acl_request *wish,
                       struct buf *error) ATTR_MUST_USE;

/* The same for a command inside the request `outer`, which this shard runs. True at once if outer->user is 0. */
bool acl_enforce_check_nested(struct shard *shard, const struct request *outer,
                              const struct acl_request *wish, struct buf *error) ATTR_MUST_USE;

/* The same as a question: a refusal is neither told nor noted. */
bool acl_enforce_is_allowed(const struct shard *shard, const struct request *outer,
                            const struct acl_request *wish);

/* conn_host.on_auth_failure */
void acl_enforce_on_auth_failure(struct conn *conn, struct bytes word, struct bytes user);

/* The shard judges by this table from now on; borrowed until the next call. Closes connections whose user is gone or
 * may no longer hear what they listen to, that of `caller_id` after its reply; and ends waits for what their users
 * may not have any more. On the shard's own thread. */
void acl_enforce_install(struct shard *shard, const struct acl_users *users, uint64_t caller_id);
