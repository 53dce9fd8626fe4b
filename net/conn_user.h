/* conn_user.h: a connection's ACL user.
 *
 * conn->user points into the shard's current table (conn_host.users) and starts as `default`. conn->acl_user_id is 0
 * for authenticated, unrestricted users, so their ACL check is one comparison. Call on the connection's shard. */
#pragma once

#include "net/conn.h"

/* The ID of no user, who may do nothing. */
#define CONN_USER_NONE UINT32_MAX

/* A connection that may have subscriptions of an earlier user depends on several users. It is listed under this ID
 * instead of its user's. */
#define CONN_USER_SWITCHED (UINT32_MAX - 1)

/* The ID of the connection's user, also if it is unrestricted now. CONN_USER_NONE without authentication; 0 for the
 * primary and other nodes, to which no ACL ever applies. */
uint32_t conn_user_get_id(const struct conn *conn);

/* Add a connection that has a user to its host's list of that user's connections, and remove it. While it is listed, a
 * login or conn_user_rebind moves it to the end of the right list. */
void conn_user_list(struct conn *conn);
void conn_user_unlist(struct conn *conn);

/* The first connection in the list of a user, or NULL. The list of `default` includes the connections that have not
 * logged in. */
struct conn *conn_user_first(const struct conn_host *host, uint32_t user_id);

/* The length of a user's list, in linear time. */
size_t conn_user_count(const struct conn_host *host, uint32_t user_id);

/* Selects the default user, for a new connection or RESET. */
void conn_user_begin(struct conn *conn);

/* Authenticates for AUTH or HELLO; `command_name` is argv[0]. On failure calls host->on_auth_failure, changes
 * nothing and returns false. */
bool conn_user_login(struct conn *conn, struct bytes command_name, struct bytes name,
                     struct bytes password) ATTR_MUST_USE;

/* Authenticates as the user that the client's certificate names, an enabled one of the host's table. */
void conn_user_login_certified(struct conn *conn, const struct acl_user *user);

/* Rebinds the connection to its user in a new table. Returns false if the user was deleted, even if recreated; the
 * caller must then close the connection. */
bool conn_user_rebind(struct conn *conn, const struct acl_users *users) ATTR_MUST_USE;

/* True if the default user is enabled and nopass. */
bool conn_user_is_open(const struct acl_users *users);

/* The user name in the AUTH of another node. */
#define CONN_USER_INTERNAL BYTES_LIT("internal connection")

/* Authenticates another node by the cluster's secret, in cluster mode. On failure nothing changes. */
bool conn_user_login_internal(struct conn *conn, struct bytes secret) ATTR_MUST_USE;
