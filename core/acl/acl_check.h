/* acl_check.h: ACL permission checks. Pure functions, usable from any thread.
 *
 * A call is allowed if a single selector permits the command, every database, the required access to every key, and
 * every channel. */
#pragma once

#include "core/acl/acl_user.h"

/* If selectors deny a call for different reasons, the highest value is reported. */
enum acl_verdict {
    ACL_ALLOWED,
    ACL_DENIED_DATABASE,
    ACL_DENIED_COMMAND,
    ACL_DENIED_KEY,
    ACL_DENIED_CHANNEL,
    ACL_DENIED_LOGIN,       /* failed authentication; never returned by acl_check */
    ACL_DENIED_CERTIFICATE, /* a client's certificate names no usable user; never returned by acl_check */
    ACL_VERDICT_COUNT
};

/* A command to check. Its arity must be valid. */
struct acl_call {
    const struct command *command;
    int argc;
    const struct bytes *argv;
    int db;       /* the selected database */
    int db_count; /* the number of databases of the server */
};

/* Checks whether the user may make the call. Sets *at_out to the argv index of the denied database, key or channel, or
 * to 0. */
enum acl_verdict acl_check(const struct acl_user *user, const struct acl_call *call,
                           int *at_out) ATTR_MUST_USE;

/* True if one selector allows both this call and reading any key, as SORT with BY or GET patterns requires. */
bool acl_may_read_all(const struct acl_user *user, const struct acl_call *call) ATTR_MUST_USE;

/* Appends, as packed texts (core/base/pack.h), the patterns of the keys that this call may read without naming them:
 * those of the selectors that allow the call. If it may read all keys, the only pattern is `*`. */
void acl_list_readable(const struct acl_user *user, const struct acl_call *call, struct buf *patterns);

/* True if a key pattern matches every key with this prefix. Returns false if it is too complex to tell. */
bool acl_pattern_covers_prefix(struct bytes pattern, struct bytes prefix) ATTR_MUST_USE;

/* True if one selector allows both this call and access to every key with this prefix: writing if `is_write` is set,
 * and otherwise reading. Returns false if the key patterns are too complex to tell. */
bool acl_may_use_prefix(const struct acl_user *user, const struct acl_call *call, struct bytes prefix,
                        bool is_write) ATTR_MUST_USE;

/* True if one selector allows both this call and writing `key`, which the call does not name. */
bool acl_may_write_key(const struct acl_user *user, const struct acl_call *call,
                       struct bytes key) ATTR_MUST_USE;

/* True if one selector has both the database and a pattern that allows reading `key`, whatever its commands. */
bool acl_may_read_key(const struct acl_user *user, int db, struct bytes key) ATTR_MUST_USE;

/* Returns the command whose work `command` does, or NULL. A user needs the permission for both. Otherwise a tenant with
 * +@search could lift the limits of all queries through FT.CONFIG, and one with -scan could list keys with BLESS
 * SCAN. */
const struct command *acl_find_underlying(const struct command *command);

/* True if the user may subscribe to this channel or pattern. */
bool acl_may_subscribe(const struct acl_user *user, struct bytes channel, bool is_pattern) ATTR_MUST_USE;

/* True if changing a user from `before` to `after` needs no check of its subscriptions: `after` has all channels, or
 * `before` had none. After any other change the subscriptions are checked, as in Redis 8.8. */
bool acl_keeps_channels(const struct acl_user *before, const struct acl_user *after) ATTR_MUST_USE;
