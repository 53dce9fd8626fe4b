/* acl_update.h: publishes changes to the ACL users. Call these functions on shard 0, or before the shards start.
 *
 * server->acl->users is the latest user table. A change builds a new table and installs it on every shard. Its reply
 * waits until the commands that were admitted under the old table have run, so nothing that the change forbids takes
 * effect after the reply. acl_update.c has an example. */
#pragma once

#include "core/acl/acl_users.h"

struct exec;
struct scatter_gather;
struct server;
struct shard;

/* Creates the `default` user with the requirepass password. Call before creating the shards. */
void acl_update_init(struct server *server);
void acl_update_deinit(struct server *server);

/* Loads the users from the configuration or aclfile, before the shards start. If `default` has `nopass` there, or
 * is missing, it gets `requirepass`; otherwise its declaration wins. The log says which. On failure appends a line for
 * each error. */
bool acl_update_load(struct server *server, struct buf *errors_out) ATTR_MUST_USE;

/* What an operator should know about valid declarations, as lines of text without passwords. */
struct acl_update_notes {
    struct buf doubts;     /* lines of the aclfile that look mistyped */
    struct buf overridden; /* `requirepass` and the declaration of `default` disagree */
};

/* Like acl_update_load, but appends to `notes` instead of logging them. */
bool acl_update_load_noting(struct server *server, struct acl_update_notes *notes,
                            struct buf *errors_out) ATTR_MUST_USE;

/* True if an aclfile is configured. */
bool acl_update_has_file(const struct server *server);

/* Returns the context for parsing rules: the command catalog, acl-pubsub-default and the latest table. */
struct acl_rules acl_update_rules(const struct server *server);

/* Checks the running command against the latest user table. Returns false, after replying with an error, if its client
 * has lost the permission since the command was admitted. A handler that changes users or passwords must call this, or
 * the client could use its last command to restore the permission. */
bool acl_update_admits(struct exec *x) ATTR_MUST_USE;

/* Takes the table `users` from a command handler and, if acl_update_admits, installs it on all shards. The reply
 * follows later: the integer `count`, or +OK if `count` is negative. If the new table lacks the caller's own user, the
 * caller's connection closes after the reply. `counted_before` is mem_counted_bytes from before `users` was built: the
 * new table counts towards maxmemory only once the old one is freed. */
void acl_update_publish(struct exec *x, struct acl_users *users, int64_t count, int64_t counted_before);

/* Publishes a new table after requirepass has changed. */
void acl_update_password(struct server *server);

/* For a scatter-gather `finish` callback: replies +OK once all shards have installed the tables published so far. */
void acl_update_reply_when_installed(struct shard *shard, struct scatter_gather *gather);

/* Adds the roles and users to server->config->acl_lines for CONFIG REWRITE, unless there is an aclfile. The caller
 * clears the lines afterwards. `file` is the text to be rewritten. A start refuses a name that is declared twice, so
 * those that external lines declare (config_find_external) are left out. If a start would then not restore the current
 * users, the reason is put into the empty buffer `conflict`. */
void acl_update_put_config(struct server *server, struct bytes file, struct buf *conflict);

/* True if CONFIG REWRITE saves the `default` user with `nopass`. */
bool acl_update_saves_no_password(const struct server *server);

/* Parses the aclfile into a table that the caller owns, and treats `requirepass` as acl_update_load does. Returns NULL
 * and appends a message to `errors` on failure. */
struct acl_users *acl_update_read_file(const struct server *server, struct buf *errors);
