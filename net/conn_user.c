/* conn_user.c: authentication state.
 *
 * An unauthenticated client gains access when `default` becomes nopass, and loses it again when a password is set
 * (is_provisional). A client that logged in, or connected while no password was needed, stays authenticated. */
#include "net/conn_user.h"

void conn_user_unlist(struct conn *conn) {
    link_groups_remove(&conn->host->conns_by_user, &conn->login.link);
}

void conn_user_list(struct conn *conn) {
    conn_user_unlist(conn);
    link_groups_add(&conn->host->conns_by_user,
                    conn->login.has_switched ? CONN_USER_SWITCHED : conn->user->id, &conn->login.link);
}

struct conn *conn_user_first(const struct conn_host *host, uint32_t user_id) {
    struct link *head = link_groups_find(&host->conns_by_user, user_id);
    return head != NULL ? LINK_FIRST(struct conn, head, login.link) : NULL;
}

size_t conn_user_count(const struct conn_host *host, uint32_t user_id) {
    const struct link *head = link_groups_find(&host->conns_by_user, user_id);
    size_t count = 0;
    for (const struct link *at = head; at != NULL && at->next != head; at = at->next)
        count++;
    return count;
}

static void conn_user_set(struct conn *conn, const struct acl_user *user, bool is_authenticated) {
    is_authenticated &= conn->login.admission != CONN_ADMISSION_OVER_LIMIT || conn->is_internal;
    conn->login.has_switched =
        conn_is_subscribed(conn) && (conn->login.has_switched || user->id != conn->user->id);
    conn->user = user;
    conn->is_authenticated = is_authenticated;
    conn->acl_user_id = is_authenticated && user->is_unlimited ? 0 : conn_user_get_id(conn);
    if (link_is_linked(&conn->login.link))
        conn_user_list(conn);
    conn_usage_follow_user(conn);
}

uint32_t conn_user_get_id(const struct conn *conn) {
    if (conn->is_internal || conn->is_primary)
        return 0;
    return conn->is_authenticated ? conn->user->id : CONN_USER_NONE;
}

bool conn_user_is_open(const struct acl_users *users) {
    const struct acl_user *user = acl_users_default(users);
    return user->is_on && user->is_nopass;
}

void conn_user_begin(struct conn *conn) {
    const struct acl_users *users = conn->host->users;
    conn->login.is_provisional = conn->is_internal = false;
    conn_user_set(conn, acl_users_default(users), conn_user_is_open(users));
}

bool conn_user_login(struct conn *conn, struct bytes command_name, struct bytes name, struct bytes password) {
    const struct acl_user *user = acl_users_find(conn->host->users, name);
    if (!user || !acl_user_authenticate(user, password)) {
        if (conn->host->on_auth_failure)
            conn->host->on_auth_failure(conn, command_name, name);
        return false;
    }
    conn->login.is_provisional = conn->is_internal = false;
    conn_user_set(conn, user, true);
    return true;
}

void conn_user_login_certified(struct conn *conn, const struct acl_user *user) {
    conn->login.is_provisional = false;
    conn_user_set(conn, user, true);
}

bool conn_user_login_internal(struct conn *conn, struct bytes secret) {
    if (!conn->host->is_cluster_secret(conn, secret))
        return false;
    conn->login.is_provisional = false;
    conn->is_internal = true;
    conn_user_set(conn, acl_users_default(conn->host->users), true);
    return true;
}

bool conn_user_rebind(struct conn *conn, const struct acl_users *users) {
    const struct acl_user *user = acl_users_find(users, acl_user_name(conn->user));
    bool was_authenticated = conn->is_authenticated && !conn->login.is_provisional;
    if (!user || user->id != conn->user->id) {
        conn->login.is_provisional = conn->is_internal = false;
        conn_user_set(conn, acl_users_default(users), false);
        return false;
    }
    conn->login.is_provisional =
        !was_authenticated && conn_user_is_open(users) && conn->close_reason != CONN_CLOSED_BY_KILL;
    conn_user_set(conn, user, was_authenticated || conn->login.is_provisional);
    return true;
}
