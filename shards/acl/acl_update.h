/* acl_update.h: how users change, on shard 0.
 *
 * server->acl->users is the newest table of users. A change makes another, and every shard is given it
 * (acl_enforce_install); the old one is freed when the last shard has the new one. Commands that change users answer
 * only then, so what they say is in force everywhere when the client reads the reply. */
#pragma once

#include "core/acl/acl_users.h"

struct exec;
struct scatter_gather;
struct server;
struct shard;

/* Per shard; owned by its thread. */
struct acl_shard {
    uint64_t users_version; /* of host.users (acl_update.c) */
};

/* Before there are shards: the user `default`, with the password of requirepass. */
void acl_update_init(struct server *server);
void acl_update_deinit(struct server *server);

/* Before the shards run: the users of the configuration, or of the aclfile. False: the log says what is wrong. */
bool acl_update_load(struct server *server) ATTR_MUST_USE;

/* Is there an aclfile? */
bool acl_update_has_file(const struct server *server);

/* What rules mean at the moment. */
struct acl_rules acl_update_rules(const struct server *server);

/* For a handler: takes the table in place of server->acl->users and gives it to all shards. Answers +OK, or `count` if
 * that is not negative, when all have it. The connection that has sent the command is closed after its reply if its
 * user is gone. */
void acl_update_publish(struct exec *x, struct acl_users *users, int64_t count);

/* requirepass has changed: makes and sends the table. */
void acl_update_password(struct server *server);

/* Inside the finish of a gather (scatter_gather.h): answers +OK when all shards have the tables that were sent so
 * far. */
void acl_update_reply_when_installed(struct shard *shard, struct scatter_gather *gather);

/* Notes the users in server->config, for CONFIG REWRITE; none if there is an aclfile. */
void acl_update_put_config(struct server *server);

/* Gives the users that the aclfile names. NULL: `errors` has a line that says why. */
struct acl_users *acl_update_read_file(const struct server *server, struct buf *errors);
