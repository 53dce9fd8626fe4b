/* conn_user.c: who was a stranger and is let in because `default` needs no password any more, is a stranger again
 * when it needs one; who came while it needed none, or has logged in, stays. */
#include "net/conn_user.h"

static void conn_user_set(struct conn *conn, const struct acl_user *user, bool is_authenticated) {
    conn->user = user;
    conn->is_authenticated = is_authenticated;
    conn->limited_as = is_authenticated && user->is_unlimited ? 0 : user->id;
}

bool conn_user_is_open(const struct acl_users *users) {
    const struct acl_user *user = acl_users_default(users);
    return user->is_on && user->is_nopass;
}

void conn_user_begin(struct conn *conn) {
    const struct acl_users *users = conn->host->users;
    conn->is_guest = false;
    conn_user_set(conn, acl_users_default(users), conn_user_is_open(users));
}

bool conn_user_login(struct conn *conn, struct bytes word, struct bytes name, struct bytes password) {
    const struct acl_user *user = acl_users_find(conn->host->users, name);
    if (!user || !acl_user_authenticate(user, password)) {
        if (conn->host->on_wrong_login)
            conn->host->on_wrong_login(conn, word, name);
        return false;
    }
    conn->is_guest = false;
    conn_user_set(conn, user, true);
    return true;
}

bool conn_user_follow(struct conn *conn, const struct acl_users *users) {
    const struct acl_user *user = acl_users_find(users, acl_user_name(conn->user));
    bool has_stayed = conn->is_authenticated && !conn->is_guest;
    if (!user || user->id != conn->user->id) {
        conn->is_guest = false;
        conn_user_set(conn, acl_users_default(users), false);
        return false;
    }
    conn->is_guest = !has_stayed && conn_user_is_open(users);
    conn_user_set(conn, user, has_stayed || conn->is_guest);
    return true;
}
